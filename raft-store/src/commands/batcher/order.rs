//! Decides which commands may overtake others.
//!
//! The commands of one client must be applied in order: for example two retained messages on one topic, or SUBSCRIBE
//! and UNSUBSCRIBE. Concurrent commands of different clients are unordered.

use std::collections::VecDeque;

use raftmq_proto::v1::{Op, op::Kind};

use super::queue::Queued;

/// Lets the leader declare a silent node down ahead of its own backlog. Until then, the fence holds all answers on all nodes.
pub(super) fn put_node_down_first(waiting: &mut VecDeque<Queued>) {
    let is_node_down = |op: &Op| matches!(op.kind, Some(Kind::NodeDown(_)));
    let at = waiting
        .iter()
        .position(|queued| queued.only_in_term != 0 && queued.ops.iter().any(is_node_down));
    if let Some(urgent) = at.and_then(|at| waiting.remove(at)) {
        waiting.push_front(urgent);
    }
}

/// The client on whose behalf `op` is proposed; `None` for internal and administrative commands.
pub fn client_of(op: &Op) -> Option<&str> {
    let client_id = match op.kind.as_ref()? {
        Kind::ClaimSession(op) => &op.client_id,
        Kind::ReleaseSession(op) => &op.client_id,
        Kind::EndSession(op) => &op.client_id,
        Kind::Suspend(op) => &op.client_id,
        Kind::DropWill(op) => &op.client_id,
        Kind::Subscribe(op) => &op.client_id,
        Kind::Unsubscribe(op) => &op.client_id,
        Kind::SetRetained(op) => &op.message.as_ref()?.client_id,
        Kind::DelayPublish(op) => &op.message.as_ref()?.client_id,
        Kind::NodeUp(_)
        | Kind::NodeDown(_)
        | Kind::Tick(_)
        | Kind::ExtendSessions(_)
        | Kind::Checkpoint(_)
        | Kind::SetDrain(_)
        | Kind::SetAutomaticDrain(_)
        | Kind::EnterStandby(_)
        | Kind::Fingerprints(_)
        | Kind::ReportPluginLoads(_)
        | Kind::NodeSettings(_)
        | Kind::ForgetNode(_)
        | Kind::SetBan(_)
        | Kind::LiftBan(_)
        | Kind::ChangeAccounts(_)
        | Kind::NoteLogin(_)
        | Kind::SetStream(_)
        | Kind::DeleteStream(_)
        | Kind::SetConnector(_)
        | Kind::DeleteConnector(_)
        | Kind::ClaimConnector(_)
        | Kind::EndDelayed(_)
        | Kind::DeleteDelayed(_)
        | Kind::Part(_)
        | Kind::LastPart(_)
        | Kind::DropParts(_)
        | Kind::FormQueues(_)
        | Kind::ForgetOutgoing(_)
        | Kind::UseProtocol(_)
        | Kind::Restore(_) => return None,
    };
    (!client_id.is_empty()).then_some(client_id)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raftmq_proto::v1::NodeDown;

    use super::*;
    use crate::commands::batcher::ProposalQueue;
    use crate::config::Limits;

    #[test]
    fn only_the_leaders_node_down_overtakes() {
        let (queue, mut taker) = ProposalQueue::new(&Limits::default(), Duration::from_secs(1));
        let down = Some(Kind::NodeDown(NodeDown::default()));
        // A stopping node proposes its own NodeDown without a term, behind its last commands.
        for (kind, term) in [(None, 1), (down.clone(), 0), (down, 2)] {
            drop(queue.propose_in_term(Op { kind }, 1, term));
        }
        let mut waiting = std::iter::from_fn(|| taker.try_take()).collect();
        put_node_down_first(&mut waiting);
        assert!(
            waiting
                .iter()
                .map(|queued| queued.only_in_term)
                .eq([2, 1, 0])
        );
    }
}
