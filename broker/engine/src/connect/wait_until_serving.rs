//! Holds a CONNECT while this node cannot serve, because it is draining or has no lease.
//!
//! Clients such as mosquitto_sub exit after a refusing CONNACK, but reconnect if the connection closes without one. So
//! the CONNECT waits for the node to serve again, and on timeout the connection closes without CONNACK. By then a load
//! balancer has seen `/ready` fail, and routes the client to another node. If the state lasts, the node closes its ports.

use super::{authorize::Refusal, handshake::receive};
use crate::node::engine::Engine;
use raftmq_mqtt::codec::Version;
use raftmq_net::transport::Transport;
use raftmq_store::health::NodeState;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The most CONNECTs that may wait on one node. Further connections are closed at once.
pub(crate) const HELD_MAX: usize = 1_000;
/// The longest wait, unless `mqtt.connect_timeout` is shorter. `deploy/haproxy.cfg` needs 2 s to see `/ready` fail.
const SERVING_TIMEOUT: Duration = Duration::from_secs(4);
/// The polling interval of a waiting CONNECT.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The limit for bytes read after a waiting CONNECT.
const REST_BYTES_MAX: usize = 16 * 1024;

/// The deadline that all waits of one CONNECT share.
pub(crate) struct ServingWait {
    until: Instant,
}

impl ServingWait {
    /// Begins when CONNECT has been read.
    pub fn new(engine: &Engine) -> ServingWait {
        ServingWait {
            until: Instant::now() + SERVING_TIMEOUT.min(engine.settings.connect_timeout),
        }
    }

    /// Waits until this node serves. Appends bytes received meanwhile to `rest`.
    pub async fn until_serving(
        &self,
        engine: &Engine,
        version: Version,
        stream: &Transport,
        rest: &mut Vec<u8>,
    ) -> Result<(), Refusal> {
        if engine.answers_connects() {
            return Ok(());
        }
        if let Some(refusal) = redirect(engine, version) {
            return Err(refusal);
        }
        if let Some(locked) = engine.entrance.lockouts.health()
            && locked.state == NodeState::Locked
        {
            let why = format!("this node takes no clients: {}", locked.problem);
            return Err(Refusal::try_again(why));
        }
        let Ok(_place) = engine.entrance.held_connects.try_acquire() else {
            return Err(Refusal::try_again(
                "too many clients wait until this node accepts clients",
            ));
        };
        let serving = async {
            while !engine.answers_connects() && !*engine.stopping.borrow() {
                sleep(POLL_INTERVAL).await;
            }
        };
        let waiting = async {
            tokio::select! {
                () = serving => false,
                () = until_closed(stream, rest) => true,
            }
        };
        if timeout_at(self.until, waiting).await == Ok(true) {
            return Err(Refusal::hung_up());
        }
        match engine.answers_connects() {
            true => Ok(()),
            false => Err(Refusal::try_again(
                "this node does not accept clients at the moment",
            )),
        }
    }
}

/// Returns when the client closes the connection. After `REST_BYTES_MAX` bytes it stops reading and never returns.
pub(super) async fn until_closed(stream: &Transport, rest: &mut Vec<u8>) {
    while rest.len() < REST_BYTES_MAX {
        if receive(stream, rest).await.is_none() {
            return;
        }
    }
    std::future::pending().await
}

/// Redirects an MQTT 5 client at once, if the node is draining and has a Server Reference for it (MQTT 5 §4.13).
fn redirect(engine: &Engine, version: Version) -> Option<Refusal> {
    if version != Version::V5 || !engine.redirects_clients() {
        return None;
    }
    let own = engine.node_id.into();
    let reference = engine.draining.next_server(&engine.store, own)?;
    Some(Refusal::use_another_server(reference))
}
