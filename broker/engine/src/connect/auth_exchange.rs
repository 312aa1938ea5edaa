//! Enhanced authentication (MQTT 5 §4.12): AUTH packets between CONNECT and CONNACK.
//!
//! The method, a plugin, keeps the state of an exchange and knows nothing of packets. This module handles the packets,
//! their order and the timeout. Each exchange must finish within `mqtt.connect_timeout`.

use super::{
    authorize::{Refusal, refused_by_plugin},
    handshake::receive,
};
use crate::{
    observe::reasons,
    shard::{Shard, ShardRef, connection::reauthenticate::answer},
};
use raftmq_mqtt::codec::{self, Packet, ReasonCode, Version};
use raftmq_net::{
    connect_request::ConnectRequest, connection_memory::ConnectionMemory, listener::Listener,
    transport::Transport,
};
use raftmq_plugin_api::{AuthenticationMethod, Exchange, Proven, Step};
use raftmq_telemetry::counters::Metric;
use tokio::time::timeout;

/// The socket of a CONNECT, with the bytes received after that packet.
pub(crate) struct ConnectStream<'a> {
    pub stream: &'a Transport,
    pub listener: &'a Listener,
    pub rest: &'a mut Vec<u8>,
}

/// The authentication method of a CONNECT, and the identity that the client has proved.
pub(crate) struct Outcome {
    pub method: &'static str,
    pub proven: Proven,
}

/// Runs the exchange that a CONNECT begins.
pub(super) async fn authenticate(
    shard: &ShardRef,
    request: &ConnectRequest,
    name: &str,
    connect_stream: ConnectStream<'_>,
) -> Result<Outcome, Refusal> {
    let (method, deadline) = {
        let shard = Shard::enter(shard);
        let deadline = shard.engine.settings.connect_timeout;
        (shard.extensions.get().method(name), deadline)
    };
    let Some(method) = method else {
        let why = "the authentication method is not offered [MQTT-4.12.0-1]";
        return Err(Refusal::new(ReasonCode::BadAuthenticationMethod, why));
    };
    let engine = shard.lock().engine.clone();
    let exchange = exchange(
        request,
        &*method,
        connect_stream,
        &engine.entrance.connection_memory,
    );
    match timeout(deadline, exchange).await {
        Ok(proven) => Ok(Outcome {
            method: method.name(),
            proven: proven?,
        }),
        Err(_) => {
            let counters = shard.lock().counters.clone();
            counters.add(Metric::ClientHandshakingTimeout, 1);
            let why = "the authentication took longer than mqtt.connect_timeout";
            Err(Refusal::new(ReasonCode::NotAuthorized, why))
        }
    }
}

async fn exchange(
    request: &ConnectRequest,
    method: &dyn AuthenticationMethod,
    connect_stream: ConnectStream<'_>,
    memory: &ConnectionMemory,
) -> Result<Proven, Refusal> {
    let max_packet_size = connect_stream.listener.settings.login_packet_size();
    let mut exchange = method.begin();
    let data = request.authentication_data.as_ref();
    let mut step = exchange.step(data.map(|data| &*data.0));
    loop {
        let data = match step {
            // [MQTT-4.12.0-2]
            Step::Continue(data) => data,
            Step::Done(proven) => return Ok(proven),
            // The client gets a refusing CONNACK and is disconnected [MQTT-4.12.0-4].
            Step::Failed(denial) => return Err(refused_by_plugin(denial)),
        };
        let auth = answer(method.name(), ReasonCode::ContinueAuthentication, &data);
        let mut out = Vec::new();
        let sent = match auth.encode(request.maximum_packet_size, &mut out) {
            Ok(()) => send(connect_stream.stream, &out).await,
            Err(_) => None,
        };
        if sent.is_none() {
            return Err(Refusal::hung_up());
        }
        let mut reserved = None;
        let len = loop {
            if let Ok(Some(total)) = codec::packet_len(connect_stream.rest, max_packet_size)
                && reserved.is_none()
            {
                reserved = memory.reserve(total).await.map_err(Refusal::try_again)?;
            }
            match codec::frame(connect_stream.rest, max_packet_size) {
                Ok(Some(frame)) => break frame.total_len,
                Ok(None) => {
                    let received = receive(connect_stream.stream, connect_stream.rest).await;
                    received.ok_or_else(Refusal::hung_up)?;
                }
                Err(error) => {
                    return Err(Refusal::new(
                        error.reason_code(),
                        reasons::of_login_packet(&error),
                    ));
                }
            }
        };
        let later = connect_stream.rest.split_off(len);
        let packet = std::mem::replace(connect_stream.rest, later);
        step = next_step(&packet, max_packet_size, method.name(), &mut *exchange)?;
    }
}

/// Handles the client's next packet, which must continue the exchange [MQTT-3.1.2-30], [MQTT-4.12.0-3].
fn next_step(
    packet: &[u8],
    max_packet_size: u32,
    method: &str,
    exchange: &mut dyn Exchange,
) -> Result<Step, Refusal> {
    let broken = |why: &str| Refusal::new(ReasonCode::ProtocolError, why);
    let Ok(Some(frame)) = codec::frame(packet, max_packet_size) else {
        return Err(broken("an AUTH packet was expected"));
    };
    let auth = match codec::decode(Version::V5, &frame) {
        Ok(Packet::Auth(auth)) => auth,
        Ok(Packet::Disconnect(_)) => return Err(Refusal::hung_up()),
        Ok(_) => {
            let why = "only AUTH and DISCONNECT may come before CONNACK [MQTT-3.1.2-30]";
            return Err(broken(why));
        }
        Err(error) => {
            return Err(Refusal::new(
                error.reason_code(),
                reasons::of_packet(&error),
            ));
        }
    };
    if auth.reason_code != ReasonCode::ContinueAuthentication {
        return Err(broken("AUTH has to continue the exchange [MQTT-4.12.0-3]"));
    }
    if auth.authentication_method != Some(method) {
        let why = "AUTH with another method than CONNECT [MQTT-4.12.0-5]";
        return Err(broken(why));
    }
    Ok(exchange.step(auth.authentication_data))
}

async fn send(stream: &Transport, mut bytes: &[u8]) -> Option<()> {
    while !bytes.is_empty() {
        stream.writable().await.ok()?;
        match stream.try_write(bytes) {
            Ok(written) => bytes = &bytes[written..],
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return None,
        }
    }
    Some(())
}
