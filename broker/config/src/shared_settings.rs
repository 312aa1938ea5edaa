//! Settings that have to be the same on every node, so that a client finds the same broker whichever node
//! the load balancer sends it to, and so that the nodes' leases and elections fit together.

use std::collections::BTreeMap;

use super::ProxyProtocol;
use super::listener::{LISTENER_SETTINGS, ListenerConfig};
use super::settings::{Config, Setting};

/// Excludes secrets and machine-specific settings (addresses, directories, buffer sizes).
const KEYS: [&str; 50] = [
    "node.compatibility",
    "mqtt.max_packet_size",
    "mqtt.max_payload_size",
    "mqtt.min_keep_alive",
    "mqtt.max_keep_alive",
    "mqtt.refuse_long_keep_alive",
    "mqtt.keep_alive_multiplier",
    "mqtt.max_inflight",
    "mqtt.min_inflight",
    "mqtt.max_queued_messages",
    "mqtt.max_queued_bytes",
    "mqtt.max_queued_disk",
    "mqtt.queue_drop",
    "mqtt.queue_qos0",
    "mqtt.max_queue_time",
    "mqtt.sessions",
    "mqtt.session_expiry_default",
    "mqtt.max_session_expiry",
    "mqtt.max_topic_levels",
    "mqtt.max_subscriptions",
    "mqtt.max_qos",
    "mqtt.retain_available",
    "mqtt.delayed_publish",
    "mqtt.max_delayed_messages",
    "mqtt.wildcard_subscription_available",
    "mqtt.shared_subscription_available",
    "mqtt.limited_subscriptions",
    "mqtt.subscription_identifier_available",
    "mqtt.topic_alias_max",
    "mqtt.full_topic_aliases",
    "mqtt.response_information",
    "mqtt.check_payload_format",
    "mqtt.refuse_control_characters",
    "mqtt.add_publisher_properties",
    "mqtt.max_client_id_3_1",
    "mqtt.proxy_protocol",
    "mqtt.allow_anonymous",
    "mqtt.require_login",
    "mqtt.bind_sessions_to_users",
    "mqtt.revocation_grace",
    "http.max_row_limit",
    "cluster.manage_members",
    "cluster.auto_drain",
    "cluster.heartbeat",
    "cluster.election_min",
    "cluster.election_max",
    "cluster.lease",
    "cluster.down_after",
    "cluster.partition_policy",
    "cluster.partition_grace",
];

/// The settings of a listener that decide whether a client works, and what it may do.
const LISTENER_KEYS: [&str; 20] = [
    "transport",
    "http_path",
    "allowed_origins",
    "tls_min_version",
    "client_certificates",
    "certificate_name",
    "certificate_use",
    "allow_anonymous",
    "check_logins",
    "allow_empty_client_id",
    "client_id_prefix",
    "user_name_as_client_id",
    "mount_point",
    "proxy_protocol",
    "max_packet_size",
    "max_qos",
    "max_queued_messages",
    "sessions",
    "min_keep_alive",
    "max_keep_alive",
];

impl ListenerConfig {
    /// As [`Config::shared_settings`], for one listener.
    pub fn shared_settings(&self) -> BTreeMap<String, String> {
        let mut listener = self.clone();
        let shared = LISTENER_SETTINGS
            .iter()
            .filter(|setting| LISTENER_KEYS.contains(&setting.name));
        let shown = shared.map(|setting| {
            let value = (setting.slot)(&mut listener).show();
            (setting.name.to_owned(), value.unwrap_or_default())
        });
        shown.collect()
    }
}

impl Config {
    /// The effective `cluster.auto_drain`. The PROXY protocol shows that a load balancer can lead clients elsewhere.
    pub fn drains_automatically(&self) -> bool {
        let inherited = self.mqtt.proxy_protocol;
        let named = self
            .listeners
            .values()
            .map(|listener| listener.proxy_protocol.unwrap_or(inherited));
        let mut protocols = named.chain(self.mqtt.listen.then_some(inherited));
        let has_proxy = protocols.any(|protocol| protocol != ProxyProtocol::Off);
        self.cluster.auto_drain.unwrap_or(has_proxy)
    }

    /// The settings that have to be the same on every node, by name, as they would be written in the file.
    ///
    /// `mqtt.allow_anonymous` and `mqtt.session_expiry_default` are absent unless they are given: their default is no value,
    /// and depends on the version.
    pub fn shared_settings(&self) -> BTreeMap<String, String> {
        let mut config = self.clone();
        config.cluster.auto_drain = Some(self.drains_automatically());
        config.mqtt.max_packet_size = crate::MemoryLimit::Fixed(self.max_packet_size());
        let shown = |key: &str| {
            let setting = Setting::find(key)?;
            let value = (setting.slot)(&mut config).show();
            Some((key.to_owned(), value.unwrap_or_default()))
        };
        let mut settings: BTreeMap<_, _> = KEYS.into_iter().filter_map(shown).collect();
        if self.mqtt.allow_anonymous.is_none() {
            settings.remove("mqtt.allow_anonymous");
        }
        if self.mqtt.session_expiry_default.is_none() {
            settings.remove("mqtt.session_expiry_default");
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_setting_exists_and_is_not_a_secret() {
        for key in KEYS {
            let setting = Setting::find(key).unwrap_or_else(|| panic!("no setting {key}"));
            let kind = (setting.slot)(&mut Config::default()).kind();
            assert!(!kind.contains("secret"), "{key}");
        }
        let mut config = Config::default();
        assert_eq!(config.shared_settings().len(), KEYS.len() - 2);
        config.mqtt.session_expiry_default = Some(std::time::Duration::from_secs(1));
        config.mqtt.allow_anonymous = Some(false);
        assert_eq!(config.shared_settings().len(), KEYS.len());
        assert_eq!(
            ListenerConfig::default().shared_settings().len(),
            LISTENER_KEYS.len()
        );
    }

    #[test]
    fn the_automatic_drain_needs_its_setting_or_a_proxy() {
        let mut config = Config::default();
        assert!(!config.drains_automatically());
        config.cluster.auto_drain = Some(true);
        assert!(config.drains_automatically());
        config.cluster.auto_drain = None;
        config.mqtt.proxy_protocol = ProxyProtocol::Any;
        assert!(config.drains_automatically());
        config.mqtt.proxy_protocol = ProxyProtocol::Off;
        let listener = crate::ListenerConfig {
            proxy_protocol: Some(ProxyProtocol::Any),
            ..Default::default()
        };
        config.listeners.insert("balanced".to_owned(), listener);
        assert!(config.drains_automatically());
        config.cluster.auto_drain = Some(false);
        assert!(!config.drains_automatically());
    }

    #[test]
    fn shared_settings_reflect_a_changed_value() {
        let mut config = Config::default();
        let before = config.shared_settings();
        config.mqtt.max_qos = 1;
        let after = config.shared_settings();
        assert_eq!(
            (&*before["mqtt.max_qos"], &*after["mqtt.max_qos"]),
            ("2", "1")
        );
    }
}
