//! Gives the will of a CONNECT its final topic, and checks it.

use super::authorize::Refusal;
use crate::{
    access::identity::ClientIdentity,
    shard::{ShardRef, policy::retain_limits::ignores_retain},
};
use raftmq_mqtt::{codec::ReasonCode, topic};
use raftmq_net::{connect_request::ConnectRequest, engine_settings::EngineSettings};
use raftmq_plugin_api::AccessRequest;
use raftmq_telemetry::log_limit::LogLimit;
use std::time::Instant;

/// Rate-limited, because refused clients retry at once.
static DENIED_WILLS: LogLimit = LogLimit::new(10);

/// Applies the topic rewrite rules to the will, as for a PUBLISH of the same client.
pub(super) fn rewrite_will(shard: &ShardRef, request: &mut ConnectRequest) {
    let shard = shard.lock();
    let will = request.will.as_mut().and_then(|will| will.message.as_mut());
    let rules = shard.extensions.get().rewrite.as_ref();
    let Some((rules, message)) = rules.zip(will) else {
        return;
    };
    let user_name = request.user_name.as_deref();
    let rewritten = rules.name(&message.topic, &request.client_id, user_name);
    if let Some(topic) = rewritten.filter(|topic| shard.engine.settings.allows_levels(topic)) {
        message.topic = topic;
    }
}

/// Applies `mqtt.add_publisher_properties` to the will. The client is gone when its will is published.
pub(super) fn sign_will(
    request: &mut ConnectRequest,
    identity: &ClientIdentity,
    settings: &EngineSettings,
) {
    let message = request.will.as_mut().and_then(|will| will.message.as_mut());
    if let Some(message) = message.filter(|_| settings.adds_publisher_properties) {
        let provenance = identity.provenance(&request.client_id);
        message.properties = provenance.added_to(&message.properties).into();
    }
}

/// A will needs the same permission as a PUBLISH. The check runs at CONNECT, because the client is gone when its will
/// is published.
pub(super) fn check_will_access(
    shard: &ShardRef,
    request: &mut ConnectRequest,
    identity: &ClientIdentity,
) -> Result<(), Refusal> {
    let Some(message) = request.will.as_ref().and_then(|w| w.message.as_ref()) else {
        return Ok(());
    };
    let shard = shard.lock();
    let extensions = shard.extensions.get();
    let access = extensions.access.as_ref();
    let will = AccessRequest::publish(&message.topic, request.will_qos, message.retain);
    if identity.may_set_will(&request.client_id, extensions, &will) {
        return Ok(());
    }
    if access.is_some_and(|rules| rules.drops_denied_wills) {
        request.will = None;
        return Ok(());
    }
    if let Some(left_out) = DENIED_WILLS.admit(Instant::now()) {
        let left_out = Some(left_out).filter(|count| *count > 0);
        tracing::info!(
            client_id = request.client_id,
            topic = message.topic,
            left_out,
            "a client was refused: access rules deny the topic of its will"
        );
    }
    let why = "access rules do not allow the topic of the will";
    Err(Refusal::new(ReasonCode::NotAuthorized, why))
}

/// Clears RETAIN of the will, if the node does so for a PUBLISH.
pub(super) fn clear_ignored_retain(shard: &ShardRef, request: &mut ConnectRequest) {
    let message = request.will.as_mut().and_then(|will| will.message.as_mut());
    if let Some(message) = message.filter(|message| message.retain) {
        let shard = shard.lock();
        message.retain = !ignores_retain(&shard.engine, shard.extensions.get());
    }
}

/// An empty topic stays empty, so that it is refused.
pub(super) fn mount_will(request: &mut ConnectRequest, settings: &EngineSettings) {
    let message = request.will.as_mut().and_then(|will| will.message.as_mut());
    if let Some(message) = message.filter(|message| !message.topic.is_empty()) {
        message.topic.insert_str(0, &settings.mount_point);
    }
}

/// Puts the topic prefix of the client's role between the listener's mount point and the topic of the will.
pub(super) fn prefix_will(
    request: &mut ConnectRequest,
    identity: &ClientIdentity,
    settings: &EngineSettings,
) -> Result<(), Refusal> {
    let message = request.will.as_mut().and_then(|will| will.message.as_mut());
    let Some((message, mount_point)) = message.zip(identity.prefixed_mount_point()) else {
        return Ok(());
    };
    message
        .topic
        .replace_range(..settings.mount_point.len(), mount_point);
    check_will(request, settings, true)
}

pub(super) fn check_will(
    request: &ConnectRequest,
    settings: &EngineSettings,
    retain_available: bool,
) -> Result<(), Refusal> {
    let Some(message) = request.will.as_ref().and_then(|w| w.message.as_ref()) else {
        return Ok(());
    };
    if topic::validate_name(&message.topic).is_err() || !settings.allows_levels(&message.topic) {
        return Err(Refusal::new(
            ReasonCode::TopicNameInvalid,
            "the topic of the will is invalid or has more levels than mqtt.max_topic_levels",
        ));
    }
    if settings.refuses_text(&message.topic, &message.properties) {
        let why = "the will has a control character (mqtt.refuse_control_characters)";
        return Err(Refusal::new(ReasonCode::TopicNameInvalid, why));
    }
    if message.payload.len() > settings.payload_bytes_max {
        let why = "the payload of the will is larger than mqtt.max_payload_size";
        return Err(Refusal::new(ReasonCode::PacketTooLarge, why));
    }
    if request.will_qos > settings.max_qos {
        return Err(Refusal::new(
            ReasonCode::QosNotSupported,
            "the QoS of the will is above mqtt.max_qos [MQTT-3.2.2-12]",
        ));
    }
    if settings.check_payload_format && request.will_breaks_its_format {
        return Err(Refusal::new(
            ReasonCode::PayloadFormatInvalid,
            "the payload of the will is not UTF-8, though the will says so (§3.1.3.2.3)",
        ));
    }
    if message.retain && !retain_available {
        return Err(Refusal::new(
            ReasonCode::RetainNotSupported,
            "retained wills are switched off (mqtt.retain_available, rmqtt-retainer) [MQTT-3.2.2-13]",
        ));
    }
    Ok(())
}
