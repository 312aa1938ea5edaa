//! How other threads reach a shard.
//!
//! Senders hand over publications in batches, and wake the shard only if its mailbox was empty. Publications are
//! limited in bytes: while [`Mailbox::is_full`], QoS 1 and 2 publishers are paused and QoS 0 messages are dropped.
//! Control mail (connections, table events, queries) has no limit here, because each source has its own (accepted
//! sockets, proposals in flight, API requests).

use super::{table_events::SessionEvent, visit::Door};
use crate::{
    link::BatchGate,
    scheduler,
    shard::{
        Shard, ShardRef, Turn,
        connect::handshake::{self, AcceptedSocket, HandedOver},
    },
    stored::publication_in,
    visit_budget::Budget,
};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use raftmq_mqtt::publication::Publication;
use raftmq_store::queues::Message;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::Poll,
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
    /// A connection that was accepted elsewhere.
    Arrived(Box<dyn FnOnce() -> std::io::Result<AcceptedSocket> + Send>),
    /// A connection whose client identifier belongs to this shard.
    Adopt(Box<HandedOver>),
    /// A session changed in the replicated table.
    Session(SessionEvent),
    /// This entry of the table has moved clients between nodes.
    Moved { index: u64 },
    /// The replicated queues have applied records.
    Queues(Box<crate::queues::News>),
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
    fn message_bytes(&self) -> usize {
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
    mail: Mutex<Vec<Mail>>,
    waiting_bytes: AtomicUsize,
    /// `None`: no limit.
    bytes_max: Option<usize>,
    /// The mail that is not handled yet, including the batch that the shard has taken out.
    unopened: AtomicUsize,
    waker: AtomicWaker,
    pub(super) door: Door,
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
    pub(super) fn is_all_opened(&self) -> bool {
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

/// The task that handles the shard's mail. It never returns.
pub(in crate::shard) async fn receive_mail(shard: ShardRef, mailbox: Arc<Mailbox>) {
    let mut batch = Vec::new();
    loop {
        std::future::poll_fn(|cx| {
            mailbox.waker.register(cx.waker());
            std::mem::swap(&mut *mailbox.mail.lock(), &mut batch);
            if batch.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        // The batch shares one turn, as far as the budget allows.
        drop(Shard::enter(&shard));
        let count = batch.len();
        for mail in batch.drain(..) {
            let bytes = mail.message_bytes();
            if bytes > 0 {
                await_budget(&shard).await;
            }
            mailbox.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            open(&shard, mail).await;
        }
        mailbox.unopened.fetch_sub(count, Ordering::Relaxed);
        // Let the connections of this shard run between two batches. Yielding costs a system call.
        if !mailbox.mail.lock().is_empty() {
            scheduler::yield_now().await;
        }
    }
}

/// Lets the connections run if the turn is overdrawn. Mail does not wait in line, because CONNECT and all events of
/// the table would wait behind it.
async fn await_budget(shard: &ShardRef) {
    let is_overdrawn = shard.lock().output.turn.is_overdrawn();
    if is_overdrawn {
        scheduler::yield_now().await;
        Shard::enter(shard).output.turn.reset(0);
    }
}

async fn open(shard: &ShardRef, mail: Mail) {
    match mail {
        Mail::Publications {
            frames,
            routed_at,
            gate,
        } => {
            let mut rest = &frames[..];
            loop {
                let used = shard.lock().forwarded().deliver_frames(
                    rest,
                    routed_at,
                    &mut Budget::unlimited(),
                );
                rest = &rest[used..];
                if rest.is_empty() {
                    break;
                }
                await_budget(shard).await;
            }
            if let Some(gate) = gate {
                gate.taken();
            }
        }
        Mail::Arrived(arrive) => match arrive() {
            Ok(arrival) => {
                scheduler::spawn(handshake::handshake(shard.clone(), arrival));
            }
            Err(error) => tracing::debug!(%error, "connection lost on its way to a shard"),
        },
        Mail::Queues(news) => shard.lock().queues_changed(&news),
        Mail::Late(frames) => {
            let mut rest = &frames[..];
            while let Ok((publication, behind)) = Publication::parse(rest) {
                shard.lock().deliverer().lose_late(&publication);
                rest = behind;
            }
        }
        Mail::Unaddressed(messages) => {
            for publication in messages.iter().filter_map(publication_in) {
                shard.lock().deliverer().lose_unaddressed(&publication);
            }
        }
        Mail::Adopt(handed_over) => crate::shard::connect::establish::adopt(shard, *handed_over),
        Mail::Session(event) => shard.lock().session_event(event),
        Mail::Moved { index } => shard.lock().output.owns_clients_at(index),
        Mail::LostLife => shard.lock().lost_life(),
        Mail::LinksAcknowledged => shard.lock().publishing().links_acknowledged(),
        // All mail begins a turn.
        Mail::EndTurn => {}
        Mail::Run(run) => run(shard),
    }
}
