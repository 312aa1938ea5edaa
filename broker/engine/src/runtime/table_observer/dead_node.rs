//! Collects the lost clients of a dead node from a log entry, if this node is the one that reports them, and has the
//! shards report them.

use super::why_ended;
use crate::{
    observe::dead_node_clients::LostClient,
    scheduler,
    shard::{Shard, ShardRef},
};
use raftmq_store::{
    Phase,
    table::{self, Countable, EndReason, TableEvent},
};
use raftmq_telemetry::{clock::wall_clock_ms, event::EventClient};
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// By client identifier.
pub(super) type Lost = HashMap<Arc<str>, LostClient>;

/// The lost clients that this node has to report.
pub(super) fn lost_clients(own: u64, events: &[TableEvent], phase: Phase) -> Lost {
    let mut lost = Lost::new();
    for event in events {
        match event {
            TableEvent::ConnectionsLost {
                by,
                node,
                reason,
                clients,
                ..
            } if is_told_now(own, (*by).into(), (*node).into(), phase) => {
                let at_ms = wall_clock_ms();
                let clients = clients.iter().map(|client| LostClient {
                    node_id: (*node).into(),
                    at_ms,
                    client: named(client),
                    epoch: client.epoch.into(),
                    reason,
                    terminated: None,
                });
                lost.extend(clients.map(|lost| (lost.client.client_id.clone(), lost)));
            }
            // This event follows the `ConnectionsLost` of its node.
            TableEvent::Counted {
                by,
                what:
                    Countable::SessionTerminated {
                        session,
                        reason: EndReason::NodeDown,
                    },
            } if u64::from(*by) == own => {
                if let Some(lost) = lost.get_mut(&session.client_id) {
                    lost.terminated = Some(why_ended(session, EndReason::NodeDown));
                }
            }
            _ => {}
        }
    }
    lost
}

/// A restarted node learns of its previous life's clients while it catches up, and reports them. Events about other
/// nodes are stale in that phase.
fn is_told_now(own: u64, by: u64, of: u64, phase: Phase) -> bool {
    by == own && (phase == Phase::Live || of == own)
}

fn named(client: &table::LostClient) -> EventClient {
    EventClient {
        client_id: client.client_id.clone(),
        username: Some(&*client.username)
            .filter(|name| !name.is_empty())
            .map(Into::into),
        peer: client.peer_address.parse().ok(),
    }
}

/// One line for a dead node, whatever the number of its clients.
pub(super) fn log(own: u64, node: u64, clients: usize) {
    if node != own {
        tracing::warn!(
            clients,
            "node {node} is down: the cluster ended the connections of its clients, who can connect to other nodes"
        );
    } else if clients > 0 {
        tracing::warn!(
            clients,
            "this node did not stop properly: the cluster ended the connections that its clients had"
        );
    }
}

/// The polling interval while the plugins' queues are full.
const SPACE_POLL: Duration = Duration::from_millis(10);

/// The longest wait for space in the plugins' queues. After that, plugins drop and count the notices that do not fit.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(60);

/// Queues these clients, and starts to report them.
pub(crate) fn report_lost_clients(shard: &ShardRef, lost: Vec<LostClient>) {
    if Shard::enter(shard).reporter().queue_lost(lost) {
        scheduler::spawn(report_all(shard.clone()));
    }
}

async fn report_all(shard: ShardRef) {
    let engine = shard.lock().engine.clone();
    let mut patience = Instant::now() + SPACE_WAIT_MAX;
    loop {
        let have_room = shard.lock().extensions.get().listeners.have_room();
        let now = Instant::now();
        if have_room {
            patience = now + SPACE_WAIT_MAX;
        } else if now < patience {
            tokio::time::sleep(SPACE_POLL).await;
            continue;
        }
        if !Shard::enter(&shard).reporter().report_next_batch(&engine) {
            return;
        }
        scheduler::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(by: u64, node: u64) -> TableEvent {
        TableEvent::ConnectionsLost {
            by: by.into(),
            node: node.into(),
            reason: "its node went down",
            clients: vec![table::LostClient {
                client_id: "c".into(),
                epoch: 7.into(),
                username: String::new(),
                peer_address: "10.0.0.9:1234".into(),
            }],
            total: Some(1),
        }
    }

    #[test]
    fn one_node_reports_lost_clients_and_a_restarted_node_reports_only_its_own() {
        for (own, by, of, phase, is_told) in [
            (1, 1, 3, Phase::Live, true),
            (2, 1, 3, Phase::Live, false),
            (1, 1, 3, Phase::CatchingUp, false),
            (3, 3, 3, Phase::CatchingUp, true),
        ] {
            let lost = lost_clients(own, &[event(by, of)], phase);
            assert_eq!(lost.contains_key("c"), is_told, "{own} {by} {of} {phase:?}");
        }
    }
}
