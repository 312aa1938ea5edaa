//! Puts a drained node on standby, once nothing on it relies on a current table.

use crate::node::engine::Engine;
use raftmq_proto::v1;
use raftmq_store::table::Drain;

/// Returns whether the drain is complete.
pub(super) async fn enter(engine: &Engine, drain: Drain) -> bool {
    if drain.is_standby {
        return true;
    }
    if runs_connector(engine) {
        return false;
    }
    // No claim begins during a drain, so a shard without clients stays so.
    for mailbox in &engine.mailboxes {
        if mailbox.ask(|shard| shard.inspector().has_clients()).await != Some(false) {
            return false;
        }
    }
    *engine.draining.finished.lock() = Some(drain.index);
    let command = v1::EnterStandby {
        drain_index: drain.index,
    };
    let kind = Some(v1::op::Kind::EnterStandby(command));
    // After a failure, the drain's next tick asks again.
    _ = engine.proposer.propose(v1::Op { kind }).await;
    engine
        .draining
        .order()
        .is_some_and(|drain| drain.is_standby)
}

fn runs_connector(engine: &Engine) -> bool {
    let table = engine.store.table().read();
    table.connectors().any(|row| {
        row.node_id == engine.node_id
            && table.is_up(row.node_id.into(), row.incarnation.into())
            && row
                .connector
                .as_ref()
                .is_some_and(|connector| !connector.is_paused)
    })
}
