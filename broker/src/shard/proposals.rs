//! Batches commands for the replicated table.
//!
//! A shard proposes all commands of a turn together, and answers them together. A batch costs one wake-up, one check
//! for open pledges of other nodes, and one write for each connection.

use super::{
    Shard, ShardRef,
    publish::{pending_acks::Condition, retain::log_not_stored},
    sessions::SessionKey,
    subscribe::{request, unsubscribe},
};
use crate::{engine::Engine, router::PendingRequest};
use prost::Message;
use raftmq_proto::v1::{self, op::Kind};
use raftmq_store::{Pledge, ProposeError, client_of, table::Outcome};
use rustc_hash::{FxHashMap, FxHashSet};
use std::{
    cell::RefCell,
    rc::{Rc, Weak},
    sync::Arc,
};
use tokio::sync::oneshot;

/// A command with more encoded bytes is proposed alone, because the store may send it in parts.
const SHARED_BYTES_MAX: usize = 63 << 10;
/// A group with this many commands is proposed at once, before the turn ends.
const SHARED_OPS_MAX: usize = 2000;

/// The next step for a command when the table has decided.
pub(super) enum Continuation {
    Subscribe(request::Request, PendingRequest),
    Unsubscribe(unsubscribe::Request),
    Retain {
        /// The pending acknowledgement that waits for the table.
        waiting: Option<usize>,
        /// Held until the table has decided.
        pledge: Option<Rc<Pledge>>,
    },
    Delay {
        /// The pending acknowledgement that waits for the table.
        waiting: Option<usize>,
    },
    /// Sends the outcome to a waiting task.
    Reply(oneshot::Sender<Result<Outcome, ProposeError>>),
}

impl Continuation {
    /// The session that sent a SUBSCRIBE or UNSUBSCRIBE.
    fn subscriber(&self) -> Option<SessionKey> {
        match self {
            Self::Subscribe(request, _) => Some(request.key),
            Self::Unsubscribe(request) => Some(request.key),
            Self::Retain { .. } | Self::Delay { .. } | Self::Reply(_) => None,
        }
    }
}

/// The outcome of a command, or `None` if the request needed no command.
type Decision = Option<Result<Outcome, ProposeError>>;

/// The commands of a shard on their way to the table.
#[derive(Default)]
pub(super) struct Proposals {
    /// The unanswered SUBSCRIBE and UNSUBSCRIBE packets of all clients.
    pub requests: usize,
    staged: Group,
    /// The pledge that the retained messages of `staged` share.
    pledge: Weak<Pledge>,
    /// The number of undecided large commands of each client that has any.
    large_by_client: FxHashMap<Box<str>, usize>,
}

/// Commands that are proposed and answered together.
#[derive(Default)]
struct Group {
    ops: Vec<v1::Op>,
    /// The flag is set if the continuation has a command in `ops`.
    continuations: Vec<(Continuation, bool)>,
    /// The client, if this group is one large command.
    large_client: Option<Box<str>>,
}

impl Proposals {
    /// Whether the store will hold this command back until a large command of the same client is applied.
    fn is_behind_large(&self, op: &v1::Op) -> bool {
        client_of(op).is_some_and(|client| self.large_by_client.contains_key(client))
    }

    fn large_decided(&mut self, client: &str) {
        match self.large_by_client.get_mut(client) {
            Some(count @ 2..) => *count -= 1,
            _ => _ = self.large_by_client.remove(client),
        }
    }
}

impl Shard {
    /// Call this before looking up the route of a message that may be retained. Clients that subscribe later then wait
    /// until the table has the message.
    pub(super) fn pledge(&mut self) -> Rc<Pledge> {
        self.proposals.pledge.upgrade().unwrap_or_else(|| {
            let pledge = Rc::new(self.engine.store.pledge());
            self.proposals.pledge = Rc::downgrade(&pledge);
            pledge
        })
    }

    /// Proposes the command at the end of this turn.
    pub(super) fn propose(&mut self, mut op: Option<v1::Op>, continuation: Continuation) {
        if let Some(op) = op.take_if(|op| is_large(op) || self.proposals.is_behind_large(op)) {
            return self.propose_alone(op, continuation);
        }
        let staged = &mut self.proposals.staged;
        staged.continuations.push((continuation, op.is_some()));
        staged.ops.extend(op);
        match staged.ops.len() >= SHARED_OPS_MAX {
            true => self.propose_staged(),
            false => self.output.wake(),
        }
    }

    /// Proposes a command that will take long, so that other clients do not wait for it.
    fn propose_alone(&mut self, op: v1::Op, mut continuation: Continuation) {
        // Earlier commands are decided first.
        self.propose_staged();
        if let Continuation::Retain {
            pledge: Some(pledge),
            ..
        } = &mut continuation
            && let Some(Kind::SetRetained(set)) = &op.kind
            && let Some(message) = &set.message
            && let Some(narrow) = pledge.for_topic(&message.topic)
        {
            *pledge = Rc::new(narrow);
        }
        let large_client = client_of(&op).filter(|_| is_large(&op)).map(Box::from);
        if let Some(client) = large_client.clone() {
            *self.proposals.large_by_client.entry(client).or_default() += 1;
        }
        self.proposals.staged = Group {
            ops: vec![op],
            continuations: vec![(continuation, true)],
            large_client,
        };
        self.propose_staged();
    }

    /// Proposes the staged commands now.
    pub(super) fn propose_staged(&mut self) {
        if self.proposals.staged.continuations.is_empty() {
            return;
        }
        self.proposals.pledge = Weak::new();
        let group = std::mem::take(&mut self.proposals.staged);
        tokio::task::spawn_local(propose_group(self.engine.clone(), self.me.clone(), group));
    }

    fn decided(&mut self, continuation: Continuation, decision: Decision) {
        match continuation {
            Continuation::Reply(reply) => {
                // The client may be gone.
                let _ = reply.send(decision.unwrap_or(Err(ProposeError::Unknown)));
            }
            Continuation::Subscribe(request, _) => {
                self.request_ended(request.key, request.connection);
                self.subscribed(request, decision);
            }
            Continuation::Unsubscribe(request) => {
                self.request_ended(request.key, request.connection);
                self.unsubscribed(request, decision);
            }
            Continuation::Delay { waiting } => self.delay_decided(waiting, decision),
            Continuation::Retain { waiting, pledge } => {
                drop(pledge);
                let is_kept = matches!(decision, Some(Ok(_)));
                if let Some(Err(error)) = &decision {
                    log_not_stored(error);
                }
                if let Some(waiting) = waiting {
                    let part = if is_kept {
                        Condition::Kept
                    } else {
                        Condition::Failed
                    };
                    self.table_decided(waiting, part);
                }
            }
        }
    }
}

/// Proposes a command with the other commands of this turn, and waits for its outcome.
pub(super) async fn ask(shard: &ShardRef, op: v1::Op) -> Result<Outcome, ProposeError> {
    let (reply, decided) = oneshot::channel();
    shard
        .borrow_mut()
        .propose(Some(op), Continuation::Reply(reply));
    decided.await.unwrap_or(Err(ProposeError::Stopped))
}

fn is_large(op: &v1::Op) -> bool {
    op.encoded_len() > SHARED_BYTES_MAX
}

async fn propose_group(engine: Arc<Engine>, me: Weak<RefCell<Shard>>, group: Group) {
    let mut outcomes = engine.propose_all(group.ops).await.into_iter();
    if let (Some(client), Some(shard)) = (group.large_client, me.upgrade()) {
        shard.borrow_mut().proposals.large_decided(&client);
    }
    let decided = group
        .continuations
        .into_iter()
        .map(|(continuation, has_op)| {
            let decision = has_op.then(|| outcomes.next().unwrap_or(Err(ProposeError::Unknown)));
            (continuation, decision)
        });
    let (requests, others) =
        decided.partition(|(continuation, _)| continuation.subscriber().is_some());
    // These go first: they hold the group's pledges, and the group's own subscribers wait for those pledges to end.
    finish(&me, others);
    finish_subscriptions(&engine, &me, requests).await;
}

/// Answers SUBSCRIBE and UNSUBSCRIBE once the table has the retained messages that were routed without the new
/// subscriptions. A large message delays only the clients that subscribe to its topic.
async fn finish_subscriptions(
    engine: &Engine,
    me: &Weak<RefCell<Shard>>,
    requests: Vec<(Continuation, Decision)>,
) {
    let subscribes = requests
        .iter()
        .filter_map(|(continuation, _)| match continuation {
            Continuation::Subscribe(request, pending) => Some((request, pending)),
            _ => None,
        });
    for (_, pending) in subscribes.clone() {
        engine.pending.end(engine.store.table(), pending);
    }
    let mut large = match subscribes.clone().next() {
        Some(_) => engine.store.settled().await,
        None => Vec::new(),
    };
    large.retain(|large| {
        subscribes
            .clone()
            .any(|(request, _)| request.wants(&large.topic))
    });
    if large.is_empty() {
        return finish(me, requests);
    }
    let waiting: FxHashSet<_> = subscribes
        .filter(|(request, _)| large.iter().any(|large| request.wants(&large.topic)))
        .map(|(request, _)| Some(request.key))
        .collect();
    let (later, now) = requests
        .into_iter()
        .partition(|(continuation, _)| waiting.contains(&continuation.subscriber()));
    finish(me, now);
    engine.store.large_settled(&large).await;
    finish(me, later);
}

fn finish(me: &Weak<RefCell<Shard>>, decided: Vec<(Continuation, Decision)>) {
    let shard: Option<ShardRef> = me.upgrade().filter(|_| !decided.is_empty());
    let Some(shard) = shard else { return };
    let mut shard = shard.borrow_mut();
    shard.begin_turn();
    for (continuation, decision) in decided {
        shard.decided(continuation, decision);
    }
}
