//! Makes the last packets of a client's old connection take effect before its new CONNECT.
//!
//! A client may send DISCONNECT to one node and connect to another at once. The old node proposes the release and the
//! new node proposes the claim, so their order in the log is undefined. If the claim came first, it could resume a
//! session that the client has ended, or publish a will that the client has discarded. So if the table shows the client
//! as connected, the new node first asks the old node to *hear out* the old connection: to finish reading it.
//! [MQTT-3.14.4-3], [MQTT-3.1.2-10]
//!
//! Messages of the old connection that arrive after the claim are refused (G6). So a connection that has just ended is
//! heard out, too. `hear_out` has the old node's side.

use super::{lost_wills::LostWills, wait_until_serving::until_closed};
use crate::{
    node::engine::Engine,
    scheduler,
    session::connection::ConnectionId,
    shard::{ShardRef, connection::read_barrier},
};
use futures::FutureExt;
use raftmq_net::transport::Transport;
use raftmq_proto::v1;
use raftmq_telemetry::clock::steady_ms;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long to wait for an answer of the old node. After that the claim is proposed anyway. If the old node is dead, the fence
/// still waits for its lease to expire.
const OLD_CONNECTION_TIMEOUT: Duration = Duration::from_millis(500);
/// How long to ask again while the old node answers that messages are still on their way. The 64 MiB of large commands
/// that a node can hold take 2.5 s.
const BUSY_TIMEOUT: Duration = Duration::from_secs(3);
/// The messages of a connection that ended earlier than this have arrived, or are held up by a fault.
const JUST_ENDED_MS: u64 = 10_000;
/// Yields to the runtime that let a connection read the bytes already in the kernel. One pass polls the sockets, and
/// the next runs the woken tasks.
const YIELDS: u32 = 3;

/// The polling interval of the short waits before CONNACK.
pub(super) const ARRIVAL_POLL: Duration = Duration::from_millis(5);

/// The order of the shard's CONNECTs and connections.
#[derive(Default)]
pub(crate) struct Arrivals {
    last_connection_id: u32,
    /// For each client with waiting CONNECTs: the highest arrival number, and the count of those CONNECTs.
    waiting: HashMap<Arc<str>, (u64, u32)>,
    last_arrival: u64,
    pub(super) lost_wills: LostWills,
    pub(crate) checks: super::unfinished_checks::UnfinishedChecks,
}

impl Arrivals {
    /// Assigns an arrival number to a CONNECT. Later CONNECTs get higher numbers.
    pub fn number(&mut self) -> u64 {
        self.last_arrival += 1;
        self.last_arrival
    }

    /// Registers a CONNECT that is about to wait.
    fn waits(&mut self, client_id: &str, arrival: u64) {
        let (latest, count) = self.waiting.entry(client_id.into()).or_default();
        *latest = arrival.max(*latest);
        *count += 1;
    }

    /// Unregisters a CONNECT after its wait. Returns `false` if a later CONNECT of the same client has arrived.
    fn goes_on(&mut self, client_id: &str, arrival: u64) -> bool {
        let Some((latest, count)) = self.waiting.get_mut(client_id) else {
            return true;
        };
        *count -= 1;
        let (is_latest, is_last) = (*latest == arrival, *count == 0);
        if is_last {
            self.waiting.remove(client_id);
        }
        is_latest
    }

    pub fn connection_id(&mut self) -> ConnectionId {
        self.last_connection_id = self.last_connection_id.wrapping_add(1);
        ConnectionId(self.last_connection_id)
    }
}

/// Waits until the packets of the client's old connection, on any node, have taken effect. Returns `false` if a later
/// CONNECT of the client has reached this node meanwhile. The caller must not claim then, or the older CONNECT could
/// take over from the newer one.
pub(super) async fn finish_old_connection(shard: &ShardRef, client_id: &str, arrival: u64) -> bool {
    shard.lock().arrivals.waits(client_id, arrival);
    wait_for_old_connection(shard, client_id).await;
    let mut shard = shard.lock();
    shard.arrivals.goes_on(client_id, arrival)
        && shard
            .sessions
            .of_client(client_id)
            .is_none_or(|entry| !entry.ownership.has_claimed_since(arrival))
}

/// Whether the client has given this CONNECT up, and has a connection that began after this one was accepted. A busy node
/// can read a CONNECT after the client's next attempt has succeeded, here or on another node. A takeover would then
/// leave the client without a connection. Packets behind the CONNECT are handled, so they keep it valid.
pub(super) fn is_superseded(
    engine: &Engine,
    client_id: &str,
    accepted_at_ms: u64,
    (stream, rest): (&Transport, &mut Vec<u8>),
) -> bool {
    let table = engine.store.table().read();
    let has_newer = table.session(client_id).is_some_and(|session| {
        session.connected && session.attributes().connected_at_ms > accepted_at_ms
    });
    drop(table);
    has_newer && until_closed(stream, rest).now_or_never().is_some() && rest.is_empty()
}

/// Waits until the table has the release of the client's old connection, if that has ended. Disturbs no other CONNECT.
pub(super) async fn until_released(shard: &ShardRef, client_id: &str) {
    wait_for_old_connection(shard, client_id).await;
    let is_releasing = || shard.lock().releases.awaited(client_id).is_some();
    while is_releasing() {
        tokio::time::sleep(ARRIVAL_POLL).await;
    }
}

pub(crate) async fn wait_for_old_connection(shard: &ShardRef, client_id: &str) {
    until_claimed(shard, client_id).await;
    let engine = shard.lock().engine.clone();
    match old_node(&engine, client_id) {
        None => {}
        // Reading is enough here, because the log keeps the order of one node's proposals.
        Some(node) if node == engine.node_id => {
            let _ = tokio::time::timeout(
                OLD_CONNECTION_TIMEOUT,
                read_received_bytes(shard, client_id),
            )
            .await;
            // A connection that has just ended proposes its release from a new task, which must run before the claim.
            if shard.lock().releases.awaited(client_id).is_some() {
                scheduler::yield_now().await;
            }
        }
        Some(node) => {
            let deadline = Instant::now() + BUSY_TIMEOUT;
            while request_hear_out(&engine, node, client_id).await.is_busy
                && Instant::now() < deadline
            {}
        }
    }
}

/// The node of the client's connection, or another running node on which its last connection has just ended.
fn old_node(engine: &Engine, client_id: &str) -> Option<u64> {
    let table = engine.store.table().read();
    let (node, ended_at_ms) = match table.session(client_id) {
        Some(session) if session.connected && table.is_node_up(session.node) => {
            return Some(session.node.into());
        }
        Some(session) => (session.node, session.disconnected_at_ms),
        None => engine.observed.moves.last_end(client_id)?,
    };
    let has_just_ended = steady_ms().saturating_sub(ended_at_ms) < JUST_ENDED_MS;
    (has_just_ended && node.0 != engine.node_id && table.is_node_up(node)).then_some(node.0)
}

/// Waits until the packets of the client's old connection on another node have taken effect, or that node is too slow.
pub(super) async fn request_hear_out(
    engine: &Engine,
    node: u64,
    client_id: &str,
) -> v1::HearOutReply {
    let asking = engine.links.hear_out(&engine.store, node, client_id);
    match tokio::time::timeout(OLD_CONNECTION_TIMEOUT, asking).await {
        Ok(Ok(reply)) => return reply,
        Ok(Err(error)) => {
            tracing::debug!(client_id, node, %error, "the client's old connection was not heard out")
        }
        Err(_) => {}
    }
    v1::HearOutReply::default()
}

/// Waits until the client has no claim in flight on this node.
async fn until_claimed(shard: &ShardRef, client_id: &str) {
    let is_claiming = || {
        let shard = shard.lock();
        let entry = shard.sessions.find(client_id);
        let entry = entry.and_then(|key| shard.sessions.get(key));
        entry.is_some_and(|entry| entry.ownership.is_claiming())
    };
    while is_claiming() {
        tokio::time::sleep(ARRIVAL_POLL).await;
    }
}

/// Lets the client's connection handle all bytes received so far, including packets held at the read barrier.
pub(super) async fn read_received_bytes(shard: &ShardRef, client_id: &str) {
    loop {
        for _ in 0..YIELDS {
            scheduler::yield_now().await;
        }
        if !read_barrier::holds(&shard.lock().sessions, client_id) {
            return;
        }
        tokio::time::sleep(ARRIVAL_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use crate::connect::old_connection::Arrivals;

    fn arrives(arrivals: &mut Arrivals, client_id: &str) -> u64 {
        let arrival = arrivals.number();
        arrivals.waits(client_id, arrival);
        arrival
    }

    #[test]
    fn connects_are_ordered_by_arrival_not_by_the_start_of_their_wait() {
        let mut arrivals = Arrivals::default();
        let [first, second] = [(); 2].map(|()| arrivals.number());
        arrivals.waits("a", second);
        arrivals.waits("a", first);
        assert!(!arrivals.goes_on("a", first));
        assert!(arrivals.goes_on("a", second));
    }

    #[test]
    fn only_the_latest_waiting_connect_of_a_client_proceeds() {
        let mut arrivals = Arrivals::default();
        let [first, second] = [(); 2].map(|()| arrives(&mut arrivals, "a"));
        assert!(!arrivals.goes_on("a", first));
        assert!(arrivals.goes_on("a", second));
        let other = arrives(&mut arrivals, "b");
        let third = arrives(&mut arrivals, "a");
        assert!(arrivals.goes_on("a", third));
        assert!(arrivals.goes_on("b", other));
        assert!(arrivals.waiting.is_empty());
    }

    #[test]
    fn an_earlier_connect_is_refused_after_the_latest_has_proceeded() {
        let mut arrivals = Arrivals::default();
        let [first, second] = [(); 2].map(|()| arrives(&mut arrivals, "a"));
        assert!(arrivals.goes_on("a", second));
        assert!(!arrivals.goes_on("a", first));
    }
}
