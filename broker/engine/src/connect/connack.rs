//! CONNACK (MQTT 5 §3.2): the values granted to a client, and the node's limits and features.

use super::authorize::Proof;
use raftmq_mqtt::{
    codec::{ConnAck, ConnAckProperties, Diagnostics, QoS, ReasonCode, UserProperties, Version},
    topic,
};
use raftmq_net::{
    connect_request::{BRIDGE_PROPERTY, ConnectRequest},
    engine_settings::EngineSettings,
};
use raftmq_plugin_api::placeholder;
use std::num::{NonZeroU16, NonZeroU32};

/// The inputs for a successful CONNACK.
pub(crate) struct ConnAckInputs<'a> {
    pub request: &'a ConnectRequest,
    pub settings: &'a EngineSettings,
    pub session_present: bool,
    /// The session's lifetime behind this connection.
    pub expiry_seconds: u32,
    /// Whether messages can be retained now.
    pub retain_available: bool,
    /// The final data of an enhanced authentication [MQTT-4.12.0-5].
    pub proof: Option<&'a Proof>,
    /// The identifier of this cluster. Only bridges get it.
    pub cluster_id: Option<&'a str>,
}

impl ConnAckInputs<'_> {
    /// Appends CONNACK, if it respects the client's Maximum Packet Size [MQTT-3.1.2-24].
    pub fn write(&self, max_packet_size: u32, out: &mut Vec<u8>) -> Result<(), ConnAckTooLarge> {
        let response_information = self.response_information();
        let told = [(BRIDGE_PROPERTY, self.cluster_id.unwrap_or_default())];
        let connack = ConnAck {
            session_present: self.session_present,
            reason_code: ReasonCode::Success,
            properties: self.properties(response_information.as_deref()),
            diagnostics: Diagnostics {
                reason_string: None,
                user_properties: match self.cluster_id {
                    Some(_) => UserProperties::Pairs(&told),
                    None => UserProperties::default(),
                },
            },
        };
        connack
            .encode(self.request.version, max_packet_size, out)
            .map_err(|_| ConnAckTooLarge)
    }

    fn properties<'a>(&'a self, response_information: Option<&'a str>) -> ConnAckProperties<'a> {
        let (request, settings) = (self.request, self.settings);
        let expiry = self.expiry_seconds;
        let keep_alive = settings.keep_alive_seconds(request);
        let unless = |is_available: bool| (!is_available).then_some(false);
        ConnAckProperties {
            session_expiry_interval: (request.session_expiry_seconds != Some(expiry))
                .then_some(expiry),
            receive_maximum: NonZeroU16::new(settings.max_inflight),
            maximum_qos: (settings.max_qos < QoS::ExactlyOnce).then_some(settings.max_qos),
            retain_available: unless(self.retain_available),
            maximum_packet_size: NonZeroU32::new(settings.max_packet_size),
            assigned_client_identifier: request.is_assigned.then_some(&*request.client_id),
            // Without the property, Paho for Java would keep the maximum of its previous connection.
            topic_alias_maximum: Some(settings.offered_aliases(request)),
            wildcard_subscription_available: unless(settings.wildcard_subscription_available),
            subscription_identifier_available: unless(settings.subscription_identifier_available),
            shared_subscription_available: unless(settings.shared_subscription_available),
            server_keep_alive: (keep_alive != request.keep_alive_seconds).then_some(keep_alive),
            response_information,
            // [MQTT-4.12.0-6]
            authentication_method: self.proof.map(|proof| proof.method),
            authentication_data: self.proof.map(|proof| &*proof.data),
            ..ConnAckProperties::default()
        }
    }

    /// The prefix for the client's response topics, sent only on request [MQTT-3.1.2-28]. Returns `None` if the prefix
    /// is not a valid topic name, for example when the client identifier contains a wildcard.
    fn response_information(&self) -> Option<String> {
        let request = self.request;
        if !request.wants_response_information || request.version != Version::V5 {
            return None;
        }
        let template = self.settings.response_information.as_ref()?;
        let values = [
            ("${clientid}", Some(&*request.client_id)),
            ("${username}", request.user_name.as_deref()),
        ];
        placeholder::filled(template, &values).filter(|text| topic::validate_name(text).is_ok())
    }
}

/// The CONNACK exceeds the client's Maximum Packet Size.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConnAckTooLarge;

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_config::Config;
    use raftmq_mqtt::codec::{self, Connect, ConnectProperties, Packet};

    fn request(client_id: &str, asks: Option<bool>) -> ConnectRequest {
        ConnectRequest::new(&Connect {
            version: Version::V5,
            is_bridge: false,
            clean_start: true,
            keep_alive: 0,
            client_id,
            will: None,
            user_name: None,
            password: None,
            properties: ConnectProperties {
                request_response_information: asks,
                user_properties: UserProperties::default(),
                ..ConnectProperties::default()
            },
        })
    }

    fn written(config: &Config, request: &ConnectRequest) -> Vec<u8> {
        let mut out = Vec::new();
        let acceptance = ConnAckInputs {
            request,
            settings: &EngineSettings::new(config),
            session_present: false,
            expiry_seconds: 0,
            retain_available: true,
            proof: None,
            cluster_id: None,
        };
        acceptance.write(u32::MAX, &mut out).expect("it fits");
        out
    }

    fn properties(bytes: &[u8]) -> ConnAckProperties<'_> {
        let frame = codec::frame(bytes, u32::MAX)
            .expect("a frame")
            .expect("whole");
        match codec::decode(Version::V5, &frame) {
            Ok(Packet::ConnAck(connack)) => connack.properties,
            other => panic!("{other:?}"),
        }
    }

    /// [MQTT-3.1.2-28]
    #[test]
    fn response_information_is_sent_only_on_request() {
        let mut config = Config::default();
        config.mqtt.response_information = Some("response/${clientid}".into());
        for (asks, expected) in [
            (Some(true), Some("response/me")),
            (Some(false), None),
            (None, None),
        ] {
            let bytes = written(&config, &request("me", asks));
            assert_eq!(properties(&bytes).response_information, expected);
        }
    }

    #[test]
    fn response_information_is_omitted_unless_it_is_a_valid_topic_name() {
        let mut config = Config::default();
        config.mqtt.response_information = Some("response/${clientid}/${username}".into());
        let mut named = request("me", Some(true));
        let bytes = written(&config, &named);
        assert_eq!(
            properties(&bytes).response_information,
            None,
            "no user name"
        );
        named.user_name = Some("user".into());
        let bytes = written(&config, &named);
        assert_eq!(
            properties(&bytes).response_information,
            Some("response/me/user")
        );
        named.client_id = "a/#".into();
        let bytes = written(&config, &named);
        assert_eq!(properties(&bytes).response_information, None);
    }

    #[test]
    fn connack_lists_unavailable_features_and_omits_defaults() {
        let config = Config::default();
        let bytes = written(&config, &request("me", None));
        let told = properties(&bytes);
        assert_eq!(told.topic_alias_maximum, Some(32));
        assert_eq!(told.wildcard_subscription_available, None);
        assert_eq!(told.shared_subscription_available, None);
        assert_eq!(told.subscription_identifier_available, None);
        let mut config = config;
        config.mqtt.topic_alias_max = 0;
        config.mqtt.wildcard_subscription_available = false;
        config.mqtt.shared_subscription_available = false;
        config.mqtt.subscription_identifier_available = false;
        let bytes = written(&config, &request("me", None));
        let told = properties(&bytes);
        assert_eq!(told.topic_alias_maximum, Some(0));
        assert_eq!(told.wildcard_subscription_available, Some(false));
        assert_eq!(told.shared_subscription_available, Some(false));
        assert_eq!(told.subscription_identifier_available, Some(false));
    }

    #[test]
    fn a_client_that_can_resume_is_offered_no_aliases_by_default() {
        for (clean_start, expiry_seconds, is_full, offered) in [
            (true, 0, false, 32),
            (true, 60, false, 0),
            (false, 0, false, 0),
            (false, 60, false, 0),
            (false, 60, true, 32),
        ] {
            let mut config = Config::default();
            config.mqtt.full_topic_aliases = is_full;
            let mut request = request("me", None);
            request.clean_start = clean_start;
            request.session_expiry_seconds = Some(expiry_seconds);
            let bytes = written(&config, &request);
            assert_eq!(
                properties(&bytes).topic_alias_maximum,
                Some(offered),
                "{request:?}"
            );
        }
    }

    #[test]
    fn only_a_bridge_gets_the_cluster_id() {
        let config = Config::default();
        let request = request("me", None);
        for cluster_id in [None, Some("here")] {
            let acceptance = ConnAckInputs {
                request: &request,
                settings: &EngineSettings::new(&config),
                session_present: false,
                expiry_seconds: 0,
                retain_available: true,
                proof: None,
                cluster_id,
            };
            let mut bytes = Vec::new();
            acceptance.write(u32::MAX, &mut bytes).expect("it fits");
            let frame = codec::frame(&bytes, u32::MAX)
                .expect("a frame")
                .expect("whole");
            let Ok(Packet::ConnAck(connack)) = codec::decode(Version::V5, &frame) else {
                panic!("no CONNACK");
            };
            let mut told = connack.diagnostics.user_properties.iter();
            assert_eq!(told.next(), cluster_id.map(|id| (BRIDGE_PROPERTY, id)));
        }
    }

    /// [MQTT-3.1.2-24]
    #[test]
    fn a_connack_above_the_maximum_packet_size_is_not_written() {
        let config = Config::default();
        let request = request("me", None);
        let acceptance = ConnAckInputs {
            request: &request,
            settings: &EngineSettings::new(&config),
            session_present: false,
            expiry_seconds: 0,
            retain_available: true,
            proof: None,
            cluster_id: None,
        };
        let mut out = Vec::new();
        assert_eq!(acceptance.write(10, &mut out), Err(ConnAckTooLarge));
        assert!(out.is_empty());
    }
}
