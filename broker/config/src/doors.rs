//! Combines the settings of all listeners for clients without a login, and for proxies.

use super::listener::ListenerConfig;
use super::settings::Config;
use super::types::{ClientCertificates, ProxyProtocol, SocketKind};
use crate::MQTT_LISTENER;

impl ListenerConfig {
    /// Whether the listener admits clients without a login, because it requires certificates or checks no logins.
    pub fn trusts_clients(&self) -> bool {
        self.client_certificates == ClientCertificates::Required || !self.check_logins
    }
}

impl Config {
    /// All listeners by name, first the one at `mqtt.addr` if it listens. Their `allow_anonymous` includes that of `[mqtt]`.
    pub fn all_listeners(&self) -> Vec<(&str, ListenerConfig)> {
        let plain = ListenerConfig {
            addr: Some(self.mqtt.addr),
            ..ListenerConfig::default()
        };
        let mut all = Vec::from_iter(self.mqtt.listen.then_some((MQTT_LISTENER, plain)));
        for (name, own) in &self.listeners {
            all.push((name, own.clone()));
        }
        for (_, own) in &mut all {
            own.allow_anonymous = own.allow_anonymous.or(self.mqtt.allow_anonymous);
        }
        all
    }

    /// The listeners on which no setting decides about clients without a login.
    pub fn listeners_by_default(&self) -> Vec<&str> {
        if self.mqtt.require_login {
            return Vec::new();
        }
        let all = self.all_listeners().into_iter();
        all.filter(|(_, own)| own.allow_anonymous.is_none() && !own.trusts_clients())
            .map(|(name, _)| name)
            .collect()
    }

    /// Whether `mqtt.proxy_trusted` matters: a listener on TCP takes PROXY headers.
    pub fn expects_proxy_headers(&self) -> bool {
        self.all_listeners().iter().any(|(_, own)| {
            let versions = own.proxy_protocol.unwrap_or(self.mqtt.proxy_protocol);
            own.transport.socket() == SocketKind::Tcp && versions != ProxyProtocol::Off
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_takes_a_listener_out_of_the_default() {
        type Change = fn(&mut ListenerConfig);
        let mut config = Config::default();
        let changes: [(&str, Change); 4] = [
            ("certified", |own| {
                own.client_certificates = ClientCertificates::Required;
            }),
            ("closed", |own| own.allow_anonymous = Some(false)),
            ("optional", |own| {
                own.client_certificates = ClientCertificates::Optional;
            }),
            ("unchecked", |own| own.check_logins = false),
        ];
        for (name, change) in changes {
            change(config.listeners.entry(name.to_owned()).or_default());
        }
        assert_eq!(config.listeners_by_default(), ["mqtt", "optional"]);
        let mut open = config.clone();
        open.mqtt.allow_anonymous = Some(true);
        assert!(open.listeners_by_default().is_empty());
        config.mqtt.require_login = true;
        assert!(config.listeners_by_default().is_empty());
    }

    #[test]
    fn only_a_listener_that_listens_expects_proxy_headers() {
        let mut config = Config::default();
        assert!(!config.expects_proxy_headers());
        config.mqtt.proxy_protocol = ProxyProtocol::V2;
        assert!(config.expects_proxy_headers());
        config.mqtt.listen = false;
        assert!(!config.expects_proxy_headers());
    }
}
