//! The two connections of an entry, from the socket to CONNACK.

use super::{
    last_will::CheckedWill,
    relay::Target,
    remote::Remote,
    settings::{Direction, Entry},
    two_way::StateTopic,
};
use raftmq_config::QueueLength;
use raftmq_mqtt::codec::{
    ConnAck, Connect, ConnectProperties, PACKET_SIZE_MAX, Packet, QoS, ReasonCode, UserProperties,
    Version,
};
use raftmq_net::{
    connect_request::BRIDGE_PROPERTY,
    engine_settings::EXPIRY_NEVER,
    mqtt_client::{Broken, SessionEnd, Wire, reach},
};
use raftmq_plugin_api::{Host, LocalClient};
use raftmq_telemetry::log_limit::LogLimit;
use std::{
    num::{NonZeroU16, NonZeroU32},
    sync::Arc,
    time::Duration,
};

static REASONS: LogLimit = LogLimit::every(Duration::from_secs(60));

/// Listener name of the local clients.
const LISTENER: &str = "bridge";
/// User name of the local clients.
const USER_NAME: &str = "$bridge";
/// Timeout for the local CONNACK. The node may have to wait for a new leader.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(15);

/// Begins the error for a connection that ends before CONNACK.
const UNANSWERED: &str = "no answer to CONNECT";

/// A connection that has been accepted.
pub(super) struct Accepted {
    pub wire: Wire,
    pub session_present: bool,
    /// The limits that apply to messages sent on this connection.
    pub target: Target,
    /// The broker's cluster identifier, if CONNACK contained one.
    pub cluster_id: Option<String>,
}

/// Connects to the local node.
///
/// # Errors
/// The connection failed or was refused.
pub(super) async fn local(host: &dyn Host, entry: &Entry) -> Result<Accepted, Broken> {
    let client_id = entry.local_client_id();
    let client = LocalClient {
        client_id: &client_id,
        listener: LISTENER,
        queue_length: entry
            .queue_messages_max
            .map_or(QueueLength::Auto, QueueLength::Fixed),
        queues_qos_0: entry.remote.queues_qos_0,
    };
    let stream = host
        .connect(client)
        .map_err(|error| Broken(error.to_string()))?;
    let is_source = entry.direction == Direction::Egress;
    let connect = Connect {
        version: Version::V5,
        is_bridge: false,
        // Only the source side needs a persistent session.
        clean_start: !is_source,
        keep_alive: 0,
        client_id: &client_id,
        will: entry
            .two_way
            .as_ref()
            .and_then(|two_way| two_way.local_state.as_ref())
            .map(StateTopic::will),
        user_name: Some(USER_NAME),
        password: None,
        properties: ConnectProperties {
            session_expiry_interval: is_source.then_some(EXPIRY_NEVER),
            receive_maximum: NonZeroU16::new(entry.remote.receive_maximum),
            // No Maximum Packet Size: this node would drop the larger messages of the backlog.
            ..ConnectProperties::default()
        },
    };
    let wire = Wire::new(Box::new(stream), Version::V5, PACKET_SIZE_MAX);
    tokio::time::timeout(LOCAL_TIMEOUT, handshake(wire, &connect))
        .await
        .unwrap_or_else(|_| Err(Broken("no answer to CONNECT".into())))
}

/// Connects a local client without a session, which only shows that it is there.
///
/// # Errors
/// As [`local`].
pub(super) async fn marker(host: &dyn Host, client_id: &str) -> Result<Accepted, Broken> {
    let client = LocalClient {
        client_id,
        listener: LISTENER,
        queue_length: QueueLength::Fixed(1),
        queues_qos_0: None,
    };
    let stream = host
        .connect(client)
        .map_err(|error| Broken(error.to_string()))?;
    let connect = Connect {
        version: Version::V5,
        is_bridge: false,
        clean_start: true,
        keep_alive: 0,
        client_id,
        will: None,
        user_name: Some(USER_NAME),
        password: None,
        properties: ConnectProperties::default(),
    };
    handshake(
        Wire::new(Box::new(stream), Version::V5, PACKET_SIZE_MAX),
        &connect,
    )
    .await
}

/// Connects to the remote broker. Each `attempt` prefers another address.
///
/// # Errors
/// The connection failed, was refused or timed out.
pub(super) async fn remote(
    entry: Arc<Entry>,
    cluster_id: String,
    attempt: usize,
) -> Result<Accepted, Broken> {
    let mut outcome = remote_at(
        &entry,
        &entry.remote,
        &cluster_id,
        attempt,
        SessionEnd::AtExpiry,
    )
    .await;
    for fallback in &entry.remote.fallbacks {
        if outcome.is_err() {
            outcome = remote_at(&entry, fallback, &cluster_id, attempt, SessionEnd::AtExpiry).await;
        }
    }
    outcome
}

/// Ends the remote session of a removed entry with MQTT 3, where it has no expiry and only a clean session ends it. An
/// exact client identifier stays, because the entry's successor may use it.
pub(super) async fn end_old_session(entry: &Entry, cluster_id: &str) {
    let remote = &entry.remote;
    let has_session = entry.direction == Direction::Ingress || entry.two_way.is_some();
    if remote.version != Version::V5
        && has_session
        && entry.remote_client_id(cluster_id).ends_with(&entry.id)
        && let Ok(accepted) = remote_at(entry, remote, cluster_id, 0, SessionEnd::Now).await
    {
        accepted.wire.disconnect(SessionEnd::AtExpiry).await;
    }
}

/// Connects to one server of the remote broker.
async fn remote_at(
    entry: &Entry,
    remote: &Remote,
    cluster_id: &str,
    attempt: usize,
    session: SessionEnd,
) -> Result<Accepted, Broken> {
    let limit = remote.connect_timeout;
    let two_way = entry.two_way.as_ref();
    let state = two_way.and_then(|two_way| two_way.remote_state.as_ref());
    let connecting = async {
        let is_source = entry.direction == Direction::Ingress || two_way.is_some();
        let client_id = entry.remote_client_id(cluster_id);
        let own = [(BRIDGE_PROPERTY, cluster_id)];
        let mut connect = Connect {
            version: remote.version,
            is_bridge: two_way.is_some_and(|two_way| two_way.announces_bridge),
            clean_start: remote.clean_start || !is_source || session == SessionEnd::Now,
            keep_alive: remote.keep_alive_seconds,
            client_id: &client_id,
            will: remote
                .will
                .as_ref()
                .map(CheckedWill::will)
                .or_else(|| state.map(StateTopic::will)),
            user_name: remote.user_name.as_deref(),
            password: remote.password.as_deref().map(str::as_bytes),
            properties: match remote.version {
                Version::V5 => properties(remote, is_source, UserProperties::Pairs(&own)),
                _ => ConnectProperties::default(),
            },
        };
        let mut answer = open(remote, &connect, attempt).await;
        if remote.version == Version::V5 && answer.as_ref().is_err_and(may_be_of_properties) {
            answer = without_properties(remote, &mut connect, attempt).await;
        }
        // A broker that does not know the bridge flag takes it for an unknown version.
        if connect.is_bridge
            && answer.as_ref().err() == Some(&refusal(ReasonCode::UnsupportedProtocolVersion))
        {
            connect.is_bridge = false;
            answer = open(remote, &connect, attempt).await;
        }
        let mut accepted = answer?;
        // MQTT 3.1.1 has no Receive Maximum, so apply the entry's own limit.
        let target = &mut accepted.target;
        target.receive_maximum = target.receive_maximum.min(remote.receive_maximum);
        remote.limits.apply_to(target);
        accepted.wire.skip_unreadable_messages();
        Ok(accepted)
    };
    tokio::time::timeout(limit, Box::pin(connecting))
        .await
        .unwrap_or_else(|_| Err(Broken("not connected within connect_timeout".into())))
}

async fn open(remote: &Remote, connect: &Connect<'_>, attempt: usize) -> Result<Accepted, Broken> {
    let stream = reach(&remote.host, remote.port, remote.tls.as_ref(), attempt).await?;
    handshake(
        Wire::new(stream, remote.version, remote.packet_bytes_max),
        connect,
    )
    .await
}

/// Connects to a broker that has ended a CONNECT with user properties, as Azure Event Grid does.
async fn without_properties(
    remote: &Remote,
    connect: &mut Connect<'_>,
    attempt: usize,
) -> Result<Accepted, Broken> {
    let own = std::mem::take(&mut connect.properties.user_properties);
    open(remote, connect, attempt)
        .await?
        .wire
        .disconnect(SessionEnd::AtExpiry)
        .await;
    // The broker may just have recovered. RaftMQ needs the property against loops.
    connect.properties.user_properties = own;
    if let Ok(accepted) = open(remote, connect, attempt).await {
        return Ok(accepted);
    }
    connect.properties.user_properties = UserProperties::default();
    open(remote, connect, attempt).await
}

/// Whether a user property can be the cause of a failed CONNECT.
fn may_be_of_properties(broken: &Broken) -> bool {
    use ReasonCode::{
        ImplementationSpecificError, MalformedPacket, ProtocolError, UnspecifiedError,
    };
    let codes = [
        ImplementationSpecificError,
        MalformedPacket,
        ProtocolError,
        UnspecifiedError,
    ];
    codes.map(refusal).contains(broken) || broken.0.starts_with(UNANSWERED)
}

fn properties<'a>(
    remote: &Remote,
    is_source: bool,
    user_properties: UserProperties<'a>,
) -> ConnectProperties<'a> {
    ConnectProperties {
        session_expiry_interval: is_source.then_some(remote.session_expiry_seconds),
        receive_maximum: NonZeroU16::new(remote.receive_maximum),
        maximum_packet_size: NonZeroU32::new(remote.packet_bytes_max),
        user_properties,
        ..ConnectProperties::default()
    }
}

/// Sends CONNECT and waits for CONNACK.
async fn handshake(mut wire: Wire, connect: &Connect<'_>) -> Result<Accepted, Broken> {
    let lost = |error: std::io::Error| Broken(format!("{UNANSWERED}: {error}"));
    let mut bytes = Vec::new();
    connect
        .encode(PACKET_SIZE_MAX, &mut bytes)
        .map_err(|error| Broken(format!("CONNECT: {error}")))?;
    wire.outgoing.put(&mut bytes);
    while wire.outgoing.has_more() {
        wire.outgoing.send().await.map_err(lost)?;
    }
    let version = connect.version;
    loop {
        let mut answer = None;
        wire.packets(&mut answer, Option::is_none, |answer, packet| {
            *answer = Some(read_answer(version, connect.keep_alive, packet)?);
            Ok(())
        })?;
        if let Some((granted, keep_alive)) = answer {
            wire.set_keep_alive(keep_alive);
            return Ok(Accepted {
                wire,
                session_present: granted.session_present,
                target: granted.target,
                cluster_id: granted.cluster_id,
            });
        }
        wire.incoming.receive().await.map_err(lost)?;
    }
}

struct Granted {
    session_present: bool,
    target: Target,
    cluster_id: Option<String>,
}

/// Returns the values that CONNACK grants, and the effective keep alive.
fn read_answer(
    version: Version,
    keep_alive: u16,
    packet: &Packet<'_>,
) -> Result<(Granted, u16), Broken> {
    let Packet::ConnAck(connack) = packet else {
        return Err(Broken("the answer to CONNECT is not a CONNACK".into()));
    };
    if connack.reason_code != ReasonCode::Success {
        // The error reaches the read-only token, so the words of the other broker stay out of it.
        if let Some(reason) = connack.diagnostics.reason_string
            && REASONS.admit(std::time::Instant::now()).is_some()
        {
            tracing::warn!(
                reason,
                "the other broker of a bridge has refused its CONNECT"
            );
        }
        return Err(refusal(connack.reason_code));
    }
    let granted = Granted {
        session_present: connack.session_present,
        target: target_of(version, connack),
        cluster_id: cluster_of(connack),
    };
    let keep_alive = connack.properties.server_keep_alive.unwrap_or(keep_alive);
    Ok((granted, keep_alive))
}

fn refusal(code: ReasonCode) -> Broken {
    Broken(format!("CONNECT is refused, {code:?}"))
}

fn target_of(version: Version, connack: &ConnAck<'_>) -> Target {
    let granted = &connack.properties;
    Target {
        version,
        receive_maximum: granted.receive_maximum.map_or(u16::MAX, |n| n.get()),
        packet_bytes_max: granted
            .maximum_packet_size
            .map_or(PACKET_SIZE_MAX, |n| n.get()),
        qos_max: granted.maximum_qos.unwrap_or(QoS::ExactlyOnce),
        retain_available: granted.retain_available != Some(false),
        rate: None,
    }
}

fn cluster_of(connack: &ConnAck<'_>) -> Option<String> {
    let properties = connack.diagnostics.user_properties;
    let mut properties = properties.iter();
    let found = properties.find(|(name, value)| *name == BRIDGE_PROPERTY && !value.is_empty());
    found.map(|(_, cluster)| cluster.to_owned())
}
