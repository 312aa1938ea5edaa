//! The settings of the MQTT engine, converted to its internal units.

use crate::connect_request::{self, ConnectRequest};
use raftmq_config::{
    Compatibility, Config, Durability, ListenerConfig, MqttConfig, ProxyProtocol, QueueDrop,
    QueueLength, SocketKind,
};
use raftmq_mqtt::{
    codec::{QoS, ReasonCode, Version},
    session::{self, OutboundLimits, QueuedQos0, WindowLimits},
    topic::SharedFilter,
};
use std::{net::IpAddr, time::Duration};

/// Session Expiry Interval that means "never" (MQTT 5 §3.1.2.11.2).
pub const EXPIRY_NEVER: u32 = u32::MAX;

/// The settings that apply to listeners, connections and sessions.
#[derive(Clone, Debug)]
pub struct EngineSettings {
    /// See `mqtt.max_packet_size`; bytes.
    pub max_packet_size: u32,
    /// See `mqtt.max_payload_size`.
    pub payload_bytes_max: usize,
    /// A listener's `mount_point`, or an empty text.
    pub mount_point: String,
    /// See `mqtt.connect_timeout`.
    pub connect_timeout: Duration,
    /// See `mqtt.max_inflight`.
    pub max_inflight: u16,
    /// See `mqtt.min_inflight`.
    pub min_inflight: Option<u16>,
    /// Whether `queue_drop` has its default. Any other value asks for a queue that is full at its number.
    pub has_default_queue_drop: bool,
    /// See `mqtt.max_queued_disk`; `None` stands for `auto`.
    pub max_queued_disk_bytes: Option<u64>,
    /// Whether `mqtt.queue_drop` is `refuse`.
    pub refuses_when_full: bool,
    /// See `mqtt.max_queued_messages`.
    pub outbound_limits: OutboundLimits,
    /// See `mqtt.max_queue_time`; zero: no limit.
    pub max_queue_time: Duration,
    /// See `mqtt.sessions`.
    pub durability: Durability,
    /// See `mqtt.max_qos`.
    pub max_qos: QoS,
    /// See `mqtt.retain_available`.
    pub retain_available: bool,
    /// See `mqtt.delayed_publish`.
    pub delayed_publish: bool,
    /// See `mqtt.max_delayed_messages`.
    pub delayed_messages_max: u64,
    /// See `mqtt.limited_subscriptions`.
    pub limited_subscriptions: bool,
    /// See `mqtt.wildcard_subscription_available`.
    pub wildcard_subscription_available: bool,
    /// See `mqtt.shared_subscription_available`.
    pub shared_subscription_available: bool,
    /// See `mqtt.subscription_identifier_available`.
    pub subscription_identifier_available: bool,
    /// See `mqtt.topic_alias_max`.
    pub topic_alias_max: u16,
    full_topic_aliases: bool,
    /// See `mqtt.response_information`.
    pub response_information: Option<String>,
    /// See `mqtt.check_payload_format`.
    pub check_payload_format: bool,
    /// See `mqtt.refuse_control_characters`.
    pub refuses_control_characters: bool,
    /// See `mqtt.add_publisher_properties`.
    pub adds_publisher_properties: bool,
    /// See `mqtt.closed`.
    pub is_closed: bool,
    /// See `mqtt.max_client_id_3_1`; characters.
    pub client_id_chars_max_3_1: usize,
    max_topic_levels: usize,
    /// See `mqtt.max_subscriptions`; 0: no limit.
    pub max_subscriptions: usize,
    /// See `mqtt.out_buffer`.
    pub out_buffer_bytes: usize,
    /// See `mqtt.allow_anonymous`.
    pub allow_anonymous: Option<bool>,
    /// See `mqtt.require_login`.
    pub requires_login: bool,
    /// See `mqtt.bind_sessions_to_users`.
    pub bind_sessions_to_users: bool,
    /// See `mqtt.revocation_grace`.
    pub revocation_grace: Duration,
    /// See `node.compatibility`.
    pub compatibility: Compatibility,
    /// See `mqtt.send_disconnect_at_stop`.
    pub disconnect_at_stop: bool,
    /// See `cluster.partition_grace`.
    pub partition_grace: Duration,
    /// See `cluster.commit_delay`.
    pub commit_delay: Duration,
    proxy_protocol: ProxyProtocol,
    proxy_trusted: Vec<ipnet::IpNet>,
    min_keep_alive_seconds: u16,
    max_keep_alive_seconds: u16,
    refuse_long_keep_alive: bool,
    keep_alive_multiplier: f64,
    /// The expiry interval of a persistent session of MQTT 3.1 or 3.1.1.
    pub session_expiry_default_seconds: u32,
    /// Whether the operator has not chosen that interval.
    pub is_default_expiry_built_in: bool,
    /// See `mqtt.max_session_expiry`.
    pub session_expiry_seconds_max: u32,
}

impl EngineSettings {
    /// From the checked configuration.
    pub fn new(config: &Config) -> EngineSettings {
        let mqtt = &config.mqtt;
        EngineSettings {
            compatibility: config.node.compatibility,
            max_packet_size: u32::try_from(config.max_packet_size().get()).unwrap_or(u32::MAX),
            connect_timeout: mqtt.connect_timeout,
            payload_bytes_max: match mqtt.max_payload_size.get() {
                0 => usize::MAX,
                bytes => bytes,
            },
            mount_point: String::new(),
            refuse_long_keep_alive: mqtt.refuse_long_keep_alive,
            max_inflight: mqtt.max_inflight,
            min_inflight: mqtt.min_inflight,
            outbound_limits: outbound_limits(mqtt),
            has_default_queue_drop: mqtt.queue_drop == config.node.compatibility.queue_drop(),
            max_queued_disk_bytes: mqtt.max_queued_disk.fixed_bytes(),
            refuses_when_full: mqtt.queue_drop == QueueDrop::Refuse,
            max_queue_time: mqtt.max_queue_time,
            durability: mqtt.sessions,
            max_qos: QoS::from_number(mqtt.max_qos).unwrap_or(QoS::ExactlyOnce),
            retain_available: mqtt.retain_available,
            delayed_publish: mqtt.delayed_publish,
            delayed_messages_max: mqtt.max_delayed_messages,
            limited_subscriptions: mqtt.limited_subscriptions,
            wildcard_subscription_available: mqtt.wildcard_subscription_available,
            shared_subscription_available: mqtt.shared_subscription_available,
            subscription_identifier_available: mqtt.subscription_identifier_available,
            topic_alias_max: mqtt.topic_alias_max,
            full_topic_aliases: mqtt.full_topic_aliases,
            response_information: mqtt.response_information.clone(),
            check_payload_format: mqtt.check_payload_format,
            refuses_control_characters: mqtt.refuse_control_characters,
            adds_publisher_properties: mqtt.add_publisher_properties,
            is_closed: mqtt.closed,
            client_id_chars_max_3_1: mqtt.max_client_id_3_1,
            max_topic_levels: mqtt.max_topic_levels,
            max_subscriptions: mqtt.max_subscriptions,
            out_buffer_bytes: mqtt.out_buffer.get(),
            allow_anonymous: mqtt.allow_anonymous,
            requires_login: mqtt.require_login,
            bind_sessions_to_users: mqtt.bind_sessions_to_users,
            revocation_grace: mqtt.revocation_grace,
            disconnect_at_stop: mqtt.send_disconnect_at_stop,
            partition_grace: config.cluster.partition_grace,
            commit_delay: config.cluster.commit_delay,
            proxy_protocol: mqtt.proxy_protocol,
            proxy_trusted: mqtt.proxy_trusted.clone(),
            min_keep_alive_seconds: keep_alive(mqtt.min_keep_alive),
            max_keep_alive_seconds: keep_alive(mqtt.max_keep_alive),
            keep_alive_multiplier: mqtt.keep_alive_multiplier,
            session_expiry_default_seconds: seconds(config.session_expiry_default()),
            is_default_expiry_built_in: config.sessions_abandoned_after().is_some(),
            session_expiry_seconds_max: seconds(mqtt.max_session_expiry),
        }
    }

    /// Applies a listener's overrides.
    pub fn limited_by(mut self, listener: &ListenerConfig) -> EngineSettings {
        let packet = listener.max_packet_size;
        self.max_packet_size = packet.map_or(self.max_packet_size, |size| {
            u32::try_from(size.get()).unwrap_or(u32::MAX)
        });
        self.max_inflight = listener.max_inflight.unwrap_or(self.max_inflight);
        self.min_inflight = listener.min_inflight.or(self.min_inflight);
        self.max_qos = listener
            .max_qos
            .and_then(QoS::from_number)
            .unwrap_or(self.max_qos);
        self.topic_alias_max = listener.topic_alias_max.unwrap_or(self.topic_alias_max);
        self.full_topic_aliases = listener
            .full_topic_aliases
            .unwrap_or(self.full_topic_aliases);
        self.allow_anonymous = listener.allow_anonymous.or(self.allow_anonymous);
        self.mount_point = listener.mount_point.clone().unwrap_or_default();
        if let Some(length) = listener.max_queued_messages {
            self.outbound_limits.queue_messages_max = queue_messages_max(length);
            self.outbound_limits.grows = length == QueueLength::Auto;
        }
        if let Some(policy) = listener.queue_drop {
            self.outbound_limits.queue_drop = queue_drop(policy);
            self.has_default_queue_drop = policy == self.compatibility.queue_drop();
            self.refuses_when_full = policy == QueueDrop::Refuse;
        }
        self.max_queue_time = listener.max_queue_time.unwrap_or(self.max_queue_time);
        self.durability = listener.sessions.unwrap_or(self.durability);
        let levels = listener.max_topic_levels;
        self.max_topic_levels = levels.unwrap_or(self.max_topic_levels);
        self.proxy_protocol = match (listener.proxy_protocol, self.proxy_protocol) {
            (Some(own), _) => own,
            (None, ProxyProtocol::Off) => ProxyProtocol::Off,
            // Local programs and a load balancer may share a Unix socket.
            (None, _) if listener.transport.socket() == SocketKind::Unix => ProxyProtocol::Any,
            (None, inherited) => inherited,
        };
        let (shortest, longest) = (listener.min_keep_alive, listener.max_keep_alive);
        self.min_keep_alive_seconds = shortest.map_or(self.min_keep_alive_seconds, keep_alive);
        self.max_keep_alive_seconds = longest.map_or(self.max_keep_alive_seconds, keep_alive);
        self
    }

    /// Adapts the settings for a bridge's local client: its own queue settings, and no PROXY protocol header.
    /// Without `queues_qos_0`, `mqtt.queue_qos0` applies.
    pub fn for_bridge(
        mut self,
        queue_length: QueueLength,
        queues_qos_0: Option<bool>,
    ) -> EngineSettings {
        self.outbound_limits.queue_qos_0 = self.qos_0_of_bridge(queues_qos_0);
        self.outbound_limits.queue_messages_max = queue_messages_max(queue_length);
        self.outbound_limits.grows = queue_length == QueueLength::Auto;
        self.max_queue_time = Duration::ZERO;
        self.proxy_protocol = ProxyProtocol::Off;
        self
    }

    /// The largest packet before CONNACK.
    pub fn login_packet_size(&self) -> u32 {
        self.max_packet_size
            .min(raftmq_mqtt::codec::USUAL_PACKET_SIZE_MAX)
    }

    /// The Topic Alias Maximum of CONNACK. A client that can resume its session may resend a message with only the alias
    /// of its previous connection, and that message would be lost.
    pub fn offered_aliases(&self, request: &ConnectRequest) -> u16 {
        let may_resend = !request.clean_start || request.session_expiry_seconds != Some(0);
        if may_resend && !self.full_topic_aliases {
            0
        } else {
            self.topic_alias_max
        }
    }

    /// The number of topic aliases that the node may set towards a client.
    pub fn sent_aliases(&self, request: &ConnectRequest) -> u16 {
        if self.full_topic_aliases {
            request.topic_alias_maximum.min(self.topic_alias_max)
        } else {
            0
        }
    }

    /// The bounds of a client's window.
    pub fn window_limits(&self, request: &ConnectRequest) -> WindowLimits {
        WindowLimits {
            min_inflight: self.min_inflight,
            max_inflight: self.max_inflight,
            receive_maximum: request.receive_maximum,
            keep_alive_seconds: request.keep_alive_seconds,
        }
    }

    /// Whether the client's queue takes more than its number, because the node may keep its window too small.
    pub fn covers_window(&self, request: &ConnectRequest) -> bool {
        self.has_default_queue_drop && self.window_limits(request).adapts()
    }

    /// Limits for a session whose client has not connected here yet. A bridge has the limit `auto` until it
    /// connects with its own.
    pub fn outbound_limits_of(&self, client_id: &str) -> OutboundLimits {
        let own = self.outbound_limits;
        if !connect_request::is_reserved(client_id) {
            return own;
        }
        OutboundLimits {
            queue_messages_max: AUTO_QUEUE_MESSAGES_MIN,
            grows: true,
            queue_qos_0: self.qos_0_of_bridge(None),
            ..own
        }
    }

    fn qos_0_of_bridge(&self, is_queued: Option<bool>) -> QueuedQos0 {
        match is_queued.unwrap_or(self.outbound_limits.queue_qos_0 != QueuedQos0::Dropped) {
            true => QueuedQos0::Raised,
            false => QueuedQos0::Dropped,
        }
    }

    /// Whether `mqtt.max_topic_levels` is below the number of levels that a topic can have.
    pub fn limits_levels(&self) -> bool {
        self.max_topic_levels < raftmq_mqtt::topic::LEVELS_MAX
    }

    /// Whether a topic name or filter has no more levels than `mqtt.max_topic_levels`.
    pub fn allows_levels(&self, topic: &str) -> bool {
        !self.limits_levels()
            || topic.bytes().filter(|byte| *byte == b'/').count() < self.max_topic_levels
    }

    /// Whether `mqtt.refuse_control_characters` refuses a message with this topic and these encoded properties.
    #[inline]
    pub fn refuses_text(&self, topic: &str, properties: &[u8]) -> bool {
        self.refuses_control_characters
            && raftmq_mqtt::questionable::first_in(topic, properties).is_some()
    }

    /// The reason code for a filter that needs a disabled kind of subscription.
    pub fn not_offered(&self, filter: &SharedFilter<'_>) -> Option<ReasonCode> {
        if filter.share.is_some() && !self.shared_subscription_available {
            return Some(ReasonCode::SharedSubscriptionsNotSupported);
        }
        let has_wildcard = filter.filter.contains(['+', '#']);
        (has_wildcard && !self.wildcard_subscription_available)
            .then_some(ReasonCode::WildcardSubscriptionsNotSupported)
    }

    /// The PROXY protocol mode for a connection from `ip`. `None` is a Unix socket, which is always trusted.
    pub fn believed_proxy(&self, ip: Option<IpAddr>) -> ProxyProtocol {
        if ip.is_none_or(|ip| self.trusts_proxy(ip)) {
            self.proxy_protocol
        } else {
            ProxyProtocol::Off
        }
    }

    fn trusts_proxy(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        self.proxy_trusted.iter().any(|net| net.contains(&ip))
    }

    /// Whether the listener takes PROXY headers, but not from this address.
    pub fn distrusts_proxy(&self, ip: IpAddr) -> bool {
        self.proxy_protocol != ProxyProtocol::Off && !self.trusts_proxy(ip)
    }

    /// The line of the configuration that trusts this address, too.
    pub fn line_to_trust(&self, ip: IpAddr) -> String {
        let networks = self.proxy_trusted.iter().map(ToString::to_string);
        let networks = Vec::from_iter(networks.chain([ip.to_canonical().to_string()]));
        format!("mqtt.proxy_trusted = {networks:?}")
    }

    /// The effective keep alive, in seconds. An MQTT 5 client gets a changed value in CONNACK. For older clients it is
    /// never shortened: they cannot be notified, and would be disconnected despite following the standard
    /// 3.1.1 [MQTT-3.1.2-24].
    pub fn keep_alive_seconds(&self, request: &ConnectRequest) -> u16 {
        let asked = request.keep_alive_seconds;
        let longest = match request.version {
            Version::V5 => self.max_keep_alive_seconds,
            Version::V3 | Version::V4 => u16::MAX,
        };
        match asked {
            0 if longest < u16::MAX => longest,
            0 => 0,
            _ => asked.max(self.min_keep_alive_seconds).min(longest),
        }
    }

    /// See `mqtt.refuse_long_keep_alive`.
    pub fn refuses_keep_alive(&self, request: &ConnectRequest) -> bool {
        self.refuse_long_keep_alive
            && request.version != Version::V5
            && !(1..=self.max_keep_alive_seconds).contains(&request.keep_alive_seconds)
    }

    /// The idle time after which a client is disconnected, in milliseconds; 0: never [MQTT-3.1.2-22]. [MQTT-3.2.2-22]
    pub fn keep_alive_timeout_ms(&self, request: &ConnectRequest) -> u32 {
        let keep_alive = f64::from(self.keep_alive_seconds(request));
        (keep_alive * self.keep_alive_multiplier * 1000.0) as u32
    }
}

fn keep_alive(duration: Duration) -> u16 {
    u16::try_from(duration.as_secs()).unwrap_or(u16::MAX)
}

/// The messages that a queue with the limit `auto` holds in any case.
pub const AUTO_QUEUE_MESSAGES_MIN: u32 = 1_000;

fn queue_messages_max(length: QueueLength) -> u32 {
    match length {
        QueueLength::Auto => AUTO_QUEUE_MESSAGES_MIN,
        QueueLength::Fixed(messages) => messages,
    }
}

fn queue_drop(policy: QueueDrop) -> session::QueueDrop {
    match policy {
        QueueDrop::Newest | QueueDrop::Refuse => session::QueueDrop::Newest,
        QueueDrop::Oldest => session::QueueDrop::Oldest,
    }
}

fn outbound_limits(mqtt: &MqttConfig) -> OutboundLimits {
    OutboundLimits {
        queue_messages_max: queue_messages_max(mqtt.max_queued_messages),
        grows: mqtt.max_queued_messages == QueueLength::Auto,
        queue_drop: queue_drop(mqtt.queue_drop),
        queue_qos_0: match mqtt.queue_qos0 {
            true => QueuedQos0::Kept,
            false => QueuedQos0::Dropped,
        },
    }
}

fn seconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_secs()).unwrap_or(EXPIRY_NEVER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_of_a_bridge_has_its_own_length_whatever_other_sessions_have() {
        let mut config = Config::default();
        config.mqtt.max_queued_messages = QueueLength::Fixed(10);
        let settings = EngineSettings::new(&config);
        assert!(settings.outbound_limits_of("$bridge:egress:b:0").grows);
        let limits = |length| settings.clone().for_bridge(length, None).outbound_limits;
        assert!(limits(QueueLength::Auto).grows);
        let fixed = limits(QueueLength::Fixed(5));
        assert_eq!((fixed.queue_messages_max, fixed.grows), (5, false));
    }

    #[test]
    fn only_loopback_may_send_a_proxy_header_until_the_printed_line_is_added() {
        let mut config = Config::default();
        config.mqtt.proxy_protocol = ProxyProtocol::Any;
        let settings = EngineSettings::new(&config);
        let address = |text: &str| text.parse::<IpAddr>().expect("an address");
        let believed = |text| settings.believed_proxy(Some(address(text)));
        for sender in ["127.0.0.2", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(believed(sender), ProxyProtocol::Any, "{sender}");
        }
        for sender in ["10.0.0.5", "172.17.0.1", "192.168.1.1", "fd00::1"] {
            assert_eq!(believed(sender), ProxyProtocol::Off, "{sender}");
        }
        assert_eq!(
            settings.line_to_trust(address("10.0.0.5")),
            r#"mqtt.proxy_trusted = ["127.0.0.0/8", "::1/128", "10.0.0.5"]"#
        );
    }
}
