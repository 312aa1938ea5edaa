//! Commands for delayed messages: storing, assigning and removing them.
//!
//! The `Tick` that makes a message due also assigns a node, which publishes it like any other message. The message
//! stays in the table until that node confirms the publication. If the node dies first, `NodeDown` assigns another
//! node. So no message is lost, but one that was in flight is published again. QoS 0 is the exception: it is removed
//! from the table before it is published.
//!
//! Persistent subscribers outside share groups get QoS 1 and 2 through the outbox instead, and so only once. Streams
//! get every QoS in that way.

use std::sync::Arc;

use raftmq_mqtt::topic;
use raftmq_proto::v1::{self, Message};

use super::super::delayed::{DelayedMessage, Due};
use super::super::{Epoch, NodeId, Outcome, Refusal, TableEvent};
use super::Run;

impl Run<'_> {
    pub(super) fn delay_publish(&mut self, epoch: Epoch, op: &v1::DelayPublish) -> Outcome {
        let Some(message) = &op.message else {
            return Outcome::Refused(Refusal::Malformed);
        };
        if topic::validate_name(&message.topic).is_err() {
            return Outcome::Refused(Refusal::InvalidTopic);
        }
        let of_user = (self.table.accounts).limit(&op.user, |it| it.delayed_messages.into());
        if self.table.delayed.len() as u64 >= op.messages_max
            || of_user.is_some_and(|max| self.table.delayed.count_of(&op.user) >= max)
        {
            return Outcome::Refused(Refusal::TooMany);
        }
        let kept = Message {
            payload: self.to_keep(&message.payload),
            properties: self.to_keep(&message.properties),
            ..message.clone()
        };
        self.table.delayed.insert(DelayedMessage {
            id: epoch.0,
            due_ms: op.due_ms,
            message: Arc::new(kept),
            by_api: op.by_api,
            is_will: false,
            user: op.user.as_str().into(),
            due: Due::Later,
        });
        Outcome::Delayed
    }

    /// Stores a will as a delayed message that is already due. `claim` is the epoch of its session.
    pub(super) fn store_will_as_delayed(&mut self, claim: Epoch, will: Arc<Message>, now_ms: u64) {
        self.table.delayed.insert(DelayedMessage {
            id: claim.0,
            due_ms: now_ms,
            message: will,
            by_api: false,
            is_will: true,
            user: Box::default(),
            due: Due::Now(None),
        });
        self.put_delayed_into_outbox(&[claim.0]);
    }

    pub(super) fn end_delayed(&mut self, proposer: NodeId, op: &v1::EndDelayed) -> Outcome {
        let was_its_own = op
            .ids
            .iter()
            .map(|id| self.table.delayed.remove_if(*id, Due::Now(Some(proposer))));
        Outcome::DelayedEnded {
            was_its_own: was_its_own.collect(),
        }
    }

    pub(super) fn delete_delayed(&mut self, op: &v1::DeleteDelayed) -> Outcome {
        let remove = |id: &u64| self.table.delayed.remove_if(*id, Due::Later);
        Outcome::DelayedDeleted {
            was_waiting: op.ids.iter().map(remove).collect(),
        }
    }

    /// Assigns a node to each message that has become due.
    pub(super) fn assign_due_delayed(&mut self, now_ms: u64) {
        let due = self.table.delayed.waiting_until(now_ms);
        self.put_delayed_into_outbox(&due);
        self.assign(&due);
    }

    /// Reassigns the due messages that have no node, or whose node is down.
    pub(super) fn reassign_delayed(&mut self) {
        let nodes = &self.table.nodes;
        let is_up = |node: NodeId| nodes.get(&node).is_some_and(|entry| entry.is_up);
        let left = self
            .table
            .delayed
            .due_where(|node| !node.is_some_and(is_up));
        self.assign(&left);
    }

    /// All messages of one publisher go to one node, which keeps their order.
    fn assign(&mut self, ids: &[u64]) {
        if ids.is_empty() {
            return;
        }
        let up = self
            .table
            .nodes
            .iter()
            .filter(|(_, entry)| entry.is_up && !entry.is_standby());
        let up: Vec<NodeId> = up.map(|(id, _)| *id).collect();
        for id in ids {
            self.table.delayed.set_due(*id, &up);
        }
        self.applied.events.push(TableEvent::DelayedDue);
    }
}
