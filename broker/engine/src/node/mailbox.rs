//! The ways into a shard: a [`Mailbox`] for other threads, and a [`Handle`] for its own tasks.
//!
//! Senders hand over publications in batches, and wake the shard only if its mailbox was empty. Publications are
//! limited in bytes: while [`Mailbox::is_full`], QoS 1 and 2 publishers are paused and QoS 0 messages are dropped.
//! Control mail (connections, table events, queries) has no limit here, because each source has its own (accepted
//! sockets, proposals in flight, API requests).

use super::link::BatchGate;
use crate::{
    scheduler::{self, Tasks},
    shard::{Shard, ShardRef, Turn},
};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use raftmq_store::{queues::Message, table::EndReason};
use raftmq_telemetry::event::ClaimName;
use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicUsize, Ordering},
};

/// Bytes of publications that may wait in one mailbox of a node with ample memory.
const MAILBOX_BYTES_MAX: u64 = 64 << 20;

/// A message from another thread to a shard.
pub(crate) enum Mail {
    /// Publications back to back, for this shard's own subscribers.
    Publications {
        frames: Vec<u8>,
        /// The log index of the table state that routed the publications.
        routed_at: u64,
        /// Set if another node waits for a confirmation.
        gate: Option<Arc<BatchGate>>,
    },
    /// A session changed in the replicated table.
    Session(SessionEvent),
    /// This entry of the table has moved clients between nodes.
    Moved { index: u64 },
    /// The replicated queues have applied records.
    Queues(Box<super::queue_news::News>),
    /// Publications back to back that arrived after their publisher had moved.
    Late(Vec<u8>),
    /// Messages of the table that have no receiver.
    Unaddressed(Vec<Message>),
    /// The node's life in the cluster ended: all connections end.
    LostLife,
    /// Links have acknowledged publications.
    LinksAcknowledged,
    /// The shard needs a turn: a visitor has left bytes in out-buffers, or the accounts have changed.
    EndTurn,
    /// Runs in a task of the shard.
    Run(Box<dyn FnOnce(&ShardRef) + Send>),
}

impl Mail {
    /// The bytes that count against the limit of a mailbox.
    pub(crate) fn message_bytes(&self) -> usize {
        match self {
            Mail::Publications { frames, .. } => frames.len(),
            Mail::Queues(news) => news
                .passed
                .iter()
                .map(|passed| passed.message.frame.len() + passed.targets.len())
                .sum(),
            _ => 0,
        }
    }
}

/// The inbound queue of one shard.
#[derive(Default)]
pub struct Mailbox {
    pub(crate) mail: Mutex<Vec<Mail>>,
    pub(crate) waiting_bytes: AtomicUsize,
    /// `None`: no limit.
    bytes_max: Option<usize>,
    /// The mail that is not handled yet, including the batch that the shard has taken out.
    pub(crate) unopened: AtomicUsize,
    pub(crate) waker: AtomicWaker,
    pub(crate) door: Door,
}

impl Mailbox {
    /// One mailbox for each shard. They divide their memory equally.
    pub fn for_shards(shards: usize, budget: &raftmq_mqtt::budget::Budget) -> Vec<Arc<Mailbox>> {
        let count = shards.max(1) as u64;
        let bytes_max = Some((budget.stage_bytes(MAILBOX_BYTES_MAX * count) / count) as usize);
        let mailbox = |_| {
            Arc::new(Mailbox {
                bytes_max,
                ..Mailbox::default()
            })
        };
        (0..shards).map(mailbox).collect()
    }

    /// The bytes of the publications that wait.
    #[inline(always)]
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// Appends mail, and wakes the shard if the mailbox was empty.
    pub(crate) fn put(&self, mail: Mail) {
        self.unopened.fetch_add(1, Ordering::Relaxed);
        self.waiting_bytes
            .fetch_add(mail.message_bytes(), Ordering::Relaxed);
        let was_empty = {
            let mut waiting = self.mail.lock();
            waiting.push(mail);
            waiting.len() == 1
        };
        if was_empty {
            self.waker.wake();
        }
    }

    /// Removes and returns all mail.
    #[cfg(test)]
    pub(crate) fn take(&self) -> Vec<Mail> {
        std::mem::take(&mut *self.mail.lock())
    }

    /// Whether the shard has handled all mail that was put in before this call. Call it with the shard locked.
    pub(crate) fn is_all_opened(&self) -> bool {
        self.unopened.load(Ordering::Relaxed) == 0
    }

    /// Whether no more publications should be put in for now.
    #[inline(always)]
    pub fn is_full(&self) -> bool {
        self.bytes_max.is_some_and(|max| self.waiting_bytes() > max)
    }

    /// Runs `question` in a task of the shard and returns its answer; `None` when the shard is gone.
    pub async fn ask<T: Send + 'static>(
        &self,
        question: impl FnOnce(&mut Turn<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let (answer, receiver) = tokio::sync::oneshot::channel();
        self.put(Mail::Run(Box::new(move |shard: &ShardRef| {
            let _ = answer.send(question(&mut Shard::enter(shard)));
        })));
        receiver.await.ok()
    }
}

/// A change in the table to a session that this node owned.
#[derive(Clone, Debug)]
pub(crate) struct SessionEvent {
    pub client_id: Arc<str>,
    /// The epoch under which this node owned the session.
    pub epoch: u64,
    pub change: SessionChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionChange {
    /// A later claim on this node: the connection is replaced, the session stays.
    TakenOverLocally { by: ClaimName },
    /// A claim on another node: the session moves there.
    MovedToOtherNode { by: ClaimName },
    /// A claim on another node started a new session.
    Replaced { by: ClaimName },
    /// An administrator ended the connection. The session continues.
    Kicked,
    /// The session ended.
    Ended { reason: EndReason },
}

/// The way into a shard for visitors.
#[derive(Default)]
pub(crate) struct Door(pub OnceLock<(Weak<Mutex<Shard>>, Tasks)>);

impl Door {
    pub fn attach(&self, shard: &ShardRef, tasks: Tasks) {
        let _ = self.0.set((Arc::downgrade(shard), tasks));
    }

    pub(crate) fn has_ready_tasks(&self) -> bool {
        self.0.get().is_some_and(|(_, tasks)| tasks.are_ready())
    }
}

/// A weak reference to the shard. It begins a turn on entry, so a task cannot see an old clock or old plugins, and its
/// output is flushed.
#[derive(Clone)]
pub(crate) struct Handle(Weak<Mutex<Shard>>);

impl Handle {
    pub fn new(shard: Weak<Mutex<Shard>>) -> Handle {
        Handle(shard)
    }

    /// Runs `work` in a turn of the shard, unless the shard has ended.
    pub fn enter(&self, work: impl FnOnce(&mut Shard)) {
        if let Some(shard) = self.0.upgrade() {
            work(&mut Shard::enter(&shard));
        }
    }

    /// Starts a task that begins its turns itself.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(ShardRef) -> F) {
        if let Some(shard) = self.0.upgrade() {
            scheduler::spawn(task(shard));
        }
    }
}
