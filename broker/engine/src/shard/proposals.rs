//! Batches commands for the replicated table.
//!
//! A shard proposes all commands of a turn together, and answers them together. A batch costs one wake-up, one check
//! for open pledges of other nodes, and one write for each connection.

use super::{
    ShardRef,
    subscribe::{flow, unsubscribe},
};
use crate::{
    node::{engine::Engine, ids::AckId, mailbox::Handle, router::PendingRequest},
    runtime::event_loop::decisions::propose_group,
    scheduler,
    session::{connection::ConnectionId, entries::SessionKey},
};
use prost::Message;
use raftmq_proto::v1::{self, op::Kind};
use raftmq_store::{Pledge, ProposeError, client_of, table::Outcome};
use rustc_hash::FxHashMap;
use std::sync::{Arc, Weak};
use tokio::sync::oneshot;

/// A command with more encoded bytes is proposed alone, because the store may send it in parts.
const SHARED_BYTES_MAX: usize = 63 << 10;
/// A group with this many commands is proposed at once, before the turn ends.
const SHARED_OPS_MAX: usize = 2000;

/// The structures of a waiting command, and of each of its topic filters.
const WAITING_ITEM_BYTES: usize = 256;

/// The next step for a command when the table has decided.
pub(crate) enum Continuation {
    Subscribe(flow::Request, PendingRequest),
    Unsubscribe(unsubscribe::Request),
    Retain {
        /// The pending acknowledgement that waits for the table.
        ack: Option<AckId>,
        /// Held until the table has decided.
        pledge: Option<Arc<Pledge>>,
    },
    Delay {
        /// The pending acknowledgement that waits for the table.
        ack: Option<AckId>,
        /// The client to name if the message is lost.
        publisher: Box<str>,
    },
    /// Sends the outcome to a waiting task.
    Reply(oneshot::Sender<Result<Outcome, ProposeError>>),
}

impl Continuation {
    /// The session that sent a SUBSCRIBE or UNSUBSCRIBE.
    pub fn subscriber(&self) -> Option<SessionKey> {
        match self {
            Self::Subscribe(request, _) => Some(request.key),
            Self::Unsubscribe(request) => Some(request.key),
            Self::Retain { .. } | Self::Delay { .. } | Self::Reply(_) => None,
        }
    }
}

/// The outcome of a command, or `None` if the request needed no command.
pub(crate) type Decision = Option<Result<Outcome, ProposeError>>;

/// The commands of a shard on their way to the table.
#[derive(Default)]
pub(crate) struct Proposals {
    /// The unanswered SUBSCRIBE and UNSUBSCRIBE packets of all clients.
    requests: usize,
    /// The undecided retained messages of all clients.
    retained: usize,
    staged: Group,
    /// Keeps the order of the groups while they wait for permits.
    order: Arc<tokio::sync::Mutex<()>>,
    /// The pledge that the retained messages of `staged` share.
    pledge: Weak<Pledge>,
    /// The number of undecided large commands of each client that has any.
    large_by_client: FxHashMap<Box<str>, usize>,
    /// The requests of this turn that change nothing. They do not wait for the commands of other clients.
    unchanged: Vec<(Continuation, Decision)>,
    /// For each connection that has any, a lower bound on its unanswered requests that change nothing.
    unchanged_by_connection: FxHashMap<u32, u16>,
}

/// Commands that are proposed and answered together.
#[derive(Default)]
pub(crate) struct Group {
    pub ops: Vec<v1::Op>,
    pub continuations: Vec<(Continuation, Command)>,
    /// The client, if this group is one large command.
    pub large_client: Option<Box<str>>,
    /// [`waiting_bytes`] of the commands.
    bytes: u64,
}

/// Which command of its group decides a continuation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// The request needed none.
    None,
    Own,
    /// The command of the next continuation, which has replaced its own.
    Next,
}

impl Group {
    /// Drops the last command if `op` overwrites its retained message. A group is applied as a whole, so no reader could
    /// have seen that message.
    fn drop_overwritten(&mut self, op: &v1::Op) {
        if let Some(retained) = retained_by(op)
            && let Some((_, command @ Command::Own)) = self.continuations.last_mut()
            && self.ops.last().and_then(retained_by) == Some(retained)
        {
            *command = Command::Next;
            self.bytes -= self
                .ops
                .pop()
                .map_or(0, |old| waiting_bytes(&old, old.encoded_len()));
        }
    }
}

impl Proposals {
    /// Stages a command for the flusher, and proposes the groups that cannot wait for it.
    #[inline(always)]
    pub fn submit(
        &mut self,
        op: Option<v1::Op>,
        continuation: Continuation,
        engine: &Arc<Engine>,
        me: &Handle,
    ) {
        for group in self.stage(op, continuation) {
            self.send(group, engine, me);
        }
        // A larger group would get its permits in several steps, and later commands could overtake its end.
        if self.staged.ops.len() >= engine.proposer.permits_max {
            self.submit_staged(engine, me);
        }
    }

    /// Proposes the staged commands now.
    pub fn submit_staged(&mut self, engine: &Arc<Engine>, me: &Handle) {
        if let Some(group) = self.take_staged() {
            self.send(group, engine, me);
        }
    }

    #[inline(always)]
    pub fn take_unchanged(&mut self) -> Option<Vec<(Continuation, Decision)>> {
        (!self.unchanged.is_empty()).then(|| std::mem::take(&mut self.unchanged))
    }

    /// Stages a SUBSCRIBE or UNSUBSCRIBE that needs no command, with its outcome.
    pub fn stage_unchanged(&mut self, id: ConnectionId, request: Continuation, outcome: Outcome) {
        self.requests += 1;
        *self.unchanged_by_connection.entry(id.0).or_default() += 1;
        self.unchanged.push((request, Some(Ok(outcome))));
    }

    /// If this equals the connection's unanswered requests, none of them changes the table.
    pub fn unchanged_requests(&self, id: ConnectionId) -> u16 {
        let count = self.unchanged_by_connection.get(&id.0);
        count.copied().unwrap_or(0)
    }

    fn send(&mut self, group: Group, engine: &Arc<Engine>, me: &Handle) {
        let mut held = engine.proposer.memory.holding();
        held.set(group.bytes);
        let decided = propose_group(engine.clone(), me.clone(), group, self.order.clone());
        scheduler::spawn(async move {
            decided.await;
            drop(held);
        });
    }

    /// Whether the commands of this node take all the memory that they may.
    pub fn is_congested(&self, engine: &Engine) -> bool {
        !engine.proposer.memory.has_room_for(self.staged.bytes)
    }

    /// The pledge of this turn's retained messages. Clients that subscribe later wait until the table has them.
    pub fn pledge(&mut self, engine: &Engine) -> Arc<Pledge> {
        self.pledge.upgrade().unwrap_or_else(|| {
            let pledge = Arc::new(engine.store.pledge());
            self.pledge = Arc::downgrade(&pledge);
            pledge
        })
    }

    /// Whether the store will hold this command back until a large command of the same client is applied.
    fn is_behind_large(&self, op: &v1::Op) -> bool {
        client_of(op).is_some_and(|client| self.large_by_client.contains_key(client))
    }

    pub fn large_decided(&mut self, client: &str) {
        match self.large_by_client.get_mut(client) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = self.large_by_client.remove(client),
        }
    }

    /// Whether the table has yet to decide on a retained message.
    pub fn has_retained(&self) -> bool {
        self.retained > 0
    }

    pub fn retained_decided(&mut self) {
        self.retained -= 1;
    }

    pub fn requests(&self) -> usize {
        self.requests
    }

    /// Counts a SUBSCRIBE or UNSUBSCRIBE as answered.
    pub fn request_ended(&mut self, id: ConnectionId) {
        self.requests -= 1;
        match self.unchanged_by_connection.get_mut(&id.0) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = self.unchanged_by_connection.remove(&id.0),
        }
    }

    /// Stages a command. Returns the groups that the caller must propose now, in order. Usually there are none.
    #[must_use]
    fn stage(&mut self, mut op: Option<v1::Op>, continuation: Continuation) -> Vec<Group> {
        self.requests += usize::from(continuation.subscriber().is_some());
        self.retained += usize::from(matches!(continuation, Continuation::Retain { .. }));
        let encoded_bytes = op.as_ref().map_or(0, Message::encoded_len);
        if let Some(op) =
            op.take_if(|op| encoded_bytes > SHARED_BYTES_MAX || self.is_behind_large(op))
        {
            // Earlier commands are decided first.
            let mut groups = Vec::from_iter(self.take_staged());
            groups.push(self.alone(op, continuation));
            return groups;
        }
        op.iter().for_each(|op| self.staged.drop_overwritten(op));
        let command = op.as_ref().map_or(Command::None, |_| Command::Own);
        self.staged.continuations.push((continuation, command));
        if let Some(op) = op {
            self.staged.bytes += waiting_bytes(&op, encoded_bytes);
            self.staged.ops.push(op);
        }
        match self.staged.ops.len() >= SHARED_OPS_MAX {
            true => Vec::from_iter(self.take_staged()),
            false => Vec::new(),
        }
    }

    /// A group for one command that will take long, so that other clients do not wait for it.
    fn alone(&mut self, op: v1::Op, mut continuation: Continuation) -> Group {
        self.pledge = Weak::new();
        if let Continuation::Retain {
            pledge: Some(pledge),
            ..
        } = &mut continuation
            && let Some(Kind::SetRetained(set)) = &op.kind
            && let Some(message) = &set.message
            && let Some(narrow) = pledge.for_topic(&message.topic)
        {
            *pledge = Arc::new(narrow);
        }
        let encoded_bytes = op.encoded_len();
        let large_client = client_of(&op)
            .filter(|_| encoded_bytes > SHARED_BYTES_MAX)
            .map(Box::from);
        if let Some(client) = large_client.clone() {
            *self.large_by_client.entry(client).or_default() += 1;
        }
        Group {
            bytes: waiting_bytes(&op, encoded_bytes),
            ops: vec![op],
            continuations: vec![(continuation, Command::Own)],
            large_client,
        }
    }

    #[inline]
    pub fn take_staged(&mut self) -> Option<Group> {
        if self.staged.continuations.is_empty() {
            return None;
        }
        self.pledge = Weak::new();
        // A busy shard has groups of similar size, and a list that grows copies its commands.
        let next = Group {
            ops: Vec::with_capacity(self.staged.ops.len()),
            continuations: Vec::with_capacity(self.staged.continuations.len().min(SHARED_OPS_MAX)),
            ..Group::default()
        };
        Some(std::mem::replace(&mut self.staged, next))
    }
}

/// The memory of a command until it is decided. It exists decoded and encoded.
fn waiting_bytes(op: &v1::Op, encoded_bytes: usize) -> u64 {
    let filters = match &op.kind {
        Some(Kind::Subscribe(op)) => op.subscriptions.len(),
        Some(Kind::Unsubscribe(op)) => op.subscriptions.len(),
        _ => 0,
    };
    (2 * encoded_bytes + (1 + filters) * WAITING_ITEM_BYTES) as u64
}

/// Proposes a command with the other commands of this turn, and waits for its outcome.
pub(crate) async fn ask(shard: &ShardRef, op: v1::Op) -> Result<Outcome, ProposeError> {
    let (reply, decided) = oneshot::channel();
    {
        let shard = &mut *shard.lock();
        let continuation = Continuation::Reply(reply);
        shard
            .proposals
            .submit(Some(op), continuation, &shard.engine, &shard.me);
        shard.output.wake();
    }
    decided.await.unwrap_or(Err(ProposeError::Stopped))
}

/// The publisher, its epoch and the topic of a command that sets a retained message.
fn retained_by(op: &v1::Op) -> Option<(&str, u64, &str)> {
    let Some(Kind::SetRetained(set)) = &op.kind else {
        return None;
    };
    let message = set.message.as_ref()?;
    Some((&message.client_id, set.epoch, &message.topic))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::subscribe::removal::unsubscribe_op;

    /// Stages a command, and returns the sizes of the groups that are due.
    fn stage(proposals: &mut Proposals, client_id: &str, bytes: usize) -> Vec<usize> {
        let subscription = v1::Subscription {
            filter: "f".repeat(bytes),
            ..Default::default()
        };
        let op = unsubscribe_op(client_id, 1, vec![subscription]);
        let due = proposals.stage(
            Some(op),
            Continuation::Delay {
                ack: None,
                publisher: "".into(),
            },
        );
        due.iter().map(|group| group.ops.len()).collect()
    }

    #[test]
    fn a_large_command_follows_earlier_ones_and_delays_only_its_own_client() {
        let proposals = &mut Proposals::default();
        assert!(stage(proposals, "a", 1).is_empty());
        assert!(stage(proposals, "b", 1).is_empty());
        assert_eq!(stage(proposals, "a", SHARED_BYTES_MAX), [2, 1]);
        assert_eq!(stage(proposals, "a", 1), [1]);
        assert!(stage(proposals, "b", 1).is_empty());
        proposals.large_decided("a");
        assert!(stage(proposals, "a", 1).is_empty());
    }

    #[test]
    fn a_burst_of_retained_messages_on_one_topic_needs_one_command() {
        let retained = |topic: &str, payload: &'static str| {
            let message = Some(v1::Message {
                topic: topic.into(),
                payload: payload.into(),
                ..Default::default()
            });
            let kind = Some(Kind::SetRetained(v1::SetRetained { message, epoch: 0 }));
            v1::Op { kind }
        };
        let proposals = &mut Proposals::default();
        for (topic, payload) in [("a", "1"), ("a", "2"), ("a", "3"), ("b", "4")] {
            let op = Some(retained(topic, payload));
            let due = proposals.stage(
                op,
                Continuation::Delay {
                    ack: None,
                    publisher: "".into(),
                },
            );
            assert!(due.is_empty());
        }
        let group = proposals.take_staged().expect("a group");
        assert_eq!(group.ops, [retained("a", "3"), retained("b", "4")]);
        let commands = group.continuations.iter().map(|(_, command)| *command);
        assert!(commands.eq([Command::Next, Command::Next, Command::Own, Command::Own]));
    }

    #[test]
    fn a_full_group_does_not_wait_for_the_end_of_the_turn() {
        let proposals = &mut Proposals::default();
        let due = (0..SHARED_OPS_MAX).flat_map(|_| stage(proposals, "a", 1));
        assert_eq!(Vec::from_iter(due), [SHARED_OPS_MAX]);
        assert!(proposals.take_staged().is_none());
    }
}
