//! Moves an entry from a node that cannot connect to the remote broker to one that can.
//!
//! The runner shows its failure to all nodes by a second local client. While that is connected, the other nodes try the remote
//! broker, and one that succeeds claims the entry. So an outage of the remote broker moves nothing.

use super::{
    connecting,
    marker::{Fact, Marker},
    settings::Entry,
};
use raftmq_net::mqtt_client::SessionEnd;
use raftmq_plugin_api::Host;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep};

/// How long the runner must be without a connection, as for connectors.
const FAILING_TIME: Duration = Duration::from_secs(5);
/// The pause between two tries of another node.
const TRY_INTERVAL: Duration = Duration::from_secs(30);
/// After a successful try, the runner has its `reconnect_interval` to connect as well, within these bounds.
const GRACE_MIN: Duration = Duration::from_secs(2);
const GRACE_MAX: Duration = Duration::from_secs(60);
/// Each node waits this much longer than the one before it, so that usually only one claims.
const HEAD_START: Duration = Duration::from_secs(1);

/// The runner's side. Dropping it ends the marker.
#[derive(Default)]
pub(super) struct Distress {
    since: Option<Instant>,
    marker: Marker,
}

impl Distress {
    /// Call it while the remote broker is not connected.
    pub fn tick(&mut self, host: &Arc<dyn Host>, entry: &Entry, now: Instant) {
        if now - *self.since.get_or_insert(now) >= FAILING_TIME && host.nodes().len() > 1 {
            self.marker.show(Fact::Failing, host, entry);
        }
    }
}

/// The side of a node that stands by. Its tries run beside the election, which must stay quick.
#[derive(Default)]
pub(super) struct Relief {
    try_at: Option<Instant>,
    tries: usize,
    trying: JoinSet<bool>,
}

impl Relief {
    /// Whether this node is to take the entry from the node `runner` now.
    pub fn is_due(
        &mut self,
        host: &dyn Host,
        entry: &Arc<Entry>,
        runner: u64,
        now: Instant,
    ) -> bool {
        if Fact::Failing.shown_by(host, entry) != Some(runner) {
            *self = Relief::default();
            return false;
        }
        if self.trying.is_empty() && self.try_at.is_none_or(|at| now >= at) {
            let connecting = connecting::remote(entry.clone(), host.cluster_id(), self.tries);
            let rank = host
                .nodes()
                .iter()
                .filter(|node| node.id < host.node_id() && node.id != runner)
                .count();
            let grace = (entry.remote.reconnect_interval + GRACE_MIN).min(GRACE_MAX);
            self.try_at = Some(now + TRY_INTERVAL);
            self.tries += 1;
            self.trying.spawn(async move {
                sleep(HEAD_START * rank as u32).await;
                let Ok(accepted) = connecting.await else {
                    return false;
                };
                accepted.wire.disconnect(SessionEnd::AtExpiry).await;
                sleep(grace).await;
                true
            });
        }
        let is_due = matches!(self.trying.try_join_next(), Some(Ok(true)));
        if is_due {
            tracing::warn!(
                entry = entry.id,
                from = runner,
                "bridge: its node cannot connect, so this node takes over"
            );
        }
        is_due
    }
}
