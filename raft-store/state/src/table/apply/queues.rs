//! Commands that concern the group of the queues: its founding, and the outbox that feeds it.

use raftmq_proto::v1;

use super::super::{DueWill, Epoch, Outcome, OutgoingKind, QueuesFormed};
use super::Run;

impl Run<'_> {
    /// The sessions already have the ids and kinds that they keep from here on: see `persistence`.
    pub(super) fn form_queues(&mut self, epoch: Epoch, op: &v1::FormQueues) -> Outcome {
        if self.table.queues_formed.is_none() {
            let membership = self.to_keep(&op.membership);
            self.table.queues_formed = Some(QueuesFormed { epoch, membership });
            // The kind of a session may have changed since it subscribed.
            for session in self.table.sessions.unordered() {
                for subscription in &session.subscriptions {
                    (self.table.subscribers).add(subscription.route(session), true);
                }
            }
            // These became due while there was no outbox. They include the wills of restarted nodes.
            let due = self.table.delayed.due_where(|_| true);
            self.put_delayed_into_outbox(&due);
            self.applied.changed.everything = true;
        }
        Outcome::QueuesFormed
    }

    pub(super) fn forget_outgoing(&mut self, op: &v1::ForgetOutgoing) -> Outcome {
        self.table.outbox.forget(op.upto);
        Outcome::OutgoingForgotten
    }

    /// Puts a will into the outbox, for its streams, its persistent subscribers and its chosen persistent members.
    pub(super) fn put_will_into_outbox(&mut self, will: &mut DueWill, user: &str) {
        // The claim that has made the will due can begin a new session, which has not subscribed yet.
        let routed_at = self.index.saturating_sub(1);
        let targets = self
            .table
            .queue_targets(&will.message, user, routed_at, &mut will.chosen);
        let outbox = &mut self.table.outbox;
        outbox.push(will.message.clone(), OutgoingKind::Will, &targets);
    }

    /// Puts delayed messages into the outbox when they become due. Their assigned nodes serve the share groups.
    pub(super) fn put_delayed_into_outbox(&mut self, ids: &[u64]) {
        for id in ids {
            let Some(delayed) = self.table.delayed.get(*id) else {
                continue;
            };
            let kind = match (delayed.is_will, delayed.by_api) {
                (true, _) => OutgoingKind::Will,
                (false, false) => OutgoingKind::Delayed,
                (false, true) => OutgoingKind::DelayedByApi,
            };
            let message = delayed.message.clone();
            let targets =
                self.table
                    .queue_targets(&message, &delayed.user, self.index, &mut Vec::new());
            self.table.outbox.push(message, kind, &targets);
        }
    }
}
