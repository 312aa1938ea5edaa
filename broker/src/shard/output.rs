//! Output that the shard stages during a turn. At the end of the turn, the flusher writes or hands over each buffer
//! once.

use super::{
    Shard, ShardRef, connection::state::Written, event_loop::mailbox::Mail, sessions::SessionKey,
};
use crate::{engine::Engine, ids::ShardId, link::Chunk};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{codec::QoS, publication::Publication};
use std::task::{Poll, Waker};

/// The staged output of a turn.
pub(super) struct Output {
    /// Connections with bytes to be written.
    dirty: Vec<SessionKey>,
    /// Publications for the other shards, by shard.
    shards: Vec<Vec<u8>>,
    /// Publications for the other nodes, by link.
    links: Vec<Staged>,
    has_staged: bool,
    /// The log index of the table state that routed all staged publications.
    routed_at: u64,
    flusher: Option<Waker>,
}

#[derive(Default)]
struct Staged {
    frames: Vec<u8>,
    /// Number of the last publication staged for this link, counted from 1.
    position: u64,
}

impl Output {
    pub fn new(engine: &Engine) -> Output {
        Output {
            dirty: Vec::new(),
            shards: vec![Vec::new(); engine.mailboxes.len()],
            links: Vec::new(),
            has_staged: false,
            routed_at: 0,
            flusher: None,
        }
    }

    /// Schedules a write for a connection whose `dirty` flag the caller has just set.
    pub fn add(&mut self, key: SessionKey) {
        self.dirty.push(key);
        self.wake();
    }

    /// Adds buffers for new links. `links` is the new total.
    pub fn grow(&mut self, links: usize) {
        self.links.resize_with(links, Staged::default);
    }

    /// Schedules the flusher.
    pub(super) fn wake(&mut self) {
        if let Some(flusher) = self.flusher.take() {
            flusher.wake();
        }
    }

    fn is_empty(&self) -> bool {
        self.dirty.is_empty() && !self.has_staged
    }
}

/// The task that writes the output of each turn. The first output of a turn wakes it, so it runs after the tasks that
/// are already ready. It never returns.
pub(super) async fn flusher(shard: ShardRef) {
    std::future::poll_fn::<(), _>(|cx| {
        let mut shard = shard.borrow_mut();
        shard.propose_staged();
        if !shard.output.is_empty() || shard.records.staged_bytes() > 0 {
            shard.flush();
        }
        shard.hand_over_notices();
        // A fully written out-buffer is refilled from its session's queue. The next turn writes those bytes.
        if !shard.output.is_empty() || shard.records.staged_bytes() > 0 {
            cx.waker().wake_by_ref();
        }
        shard.output.flusher = Some(cx.waker().clone());
        Poll::Pending
    })
    .await;
}

impl Shard {
    /// Schedules a write at the end of this turn, if the connection's out-buffer is not empty.
    pub(super) fn mark_dirty(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            return;
        };
        if !connection.out.is_empty() && !std::mem::replace(&mut connection.dirty, true) {
            self.output.add(key);
        }
    }

    /// Stages a publication for another shard.
    pub(super) fn stage_for_shard(&mut self, shard: ShardId, publication: &Publication<'_>) {
        let full = self.engine.mailboxes[shard.index()].is_full();
        if full && publication.qos == QoS::AtMostOnce {
            self.counters.add(Metric::MessagesDropped, 1);
            self.report_drop_of(publication.publisher, publication, "shard_full");
            self.notify_lost(None, publication, "shard_full");
            return;
        }
        self.begin_staging();
        publication.append_to(&mut self.output.shards[shard.index()]);
        self.output.has_staged = true;
        self.output.wake();
    }

    /// Stages a publication for another node. The node's confirmation becomes a condition of the pending
    /// acknowledgement `waiting`.
    pub(super) fn stage_for_link(
        &mut self,
        link: usize,
        publication: &Publication<'_>,
        waiting: Option<usize>,
    ) {
        if publication.qos == QoS::AtMostOnce && self.links[link].is_full() {
            self.links[link].count_dropped();
            self.counters.add(Metric::MessagesDropped, 1);
            self.report_drop_of(publication.publisher, publication, "link_full");
            self.notify_lost(None, publication, "link_full");
            return;
        }
        self.begin_staging();
        let staged = &mut self.output.links[link];
        publication.append_to(&mut staged.frames);
        staged.position += 1;
        if let Some(waiting) = waiting {
            self.pending_acks.add_link(waiting, link, staged.position);
        }
        self.output.has_staged = true;
        self.output.wake();
    }

    /// Hands over the staged frames if the routes have changed, because a batch has only one `routed_at`.
    fn begin_staging(&mut self) {
        let routed_at = self.cache.routed_at();
        if self.output.routed_at != routed_at {
            self.hand_over();
            self.output.routed_at = routed_at;
        }
    }

    /// Resolves when all records so far are applied, and fails if one is lost.
    pub(crate) fn records_applied(&mut self) -> tokio::sync::oneshot::Receiver<()> {
        self.output.wake();
        self.records.barrier()
    }

    pub(super) fn flush(&mut self) {
        self.records.hand_over();
        self.hand_over();
        let mut dirty = std::mem::take(&mut self.output.dirty);
        for key in dirty.drain(..) {
            self.write(key);
        }
        // Usually the writes made no connection dirty again, so the list's allocation can be reused.
        if self.output.dirty.is_empty() {
            self.output.dirty = dirty;
        }
        self.hand_over_notices();
    }

    fn hand_over(&mut self) {
        if !std::mem::take(&mut self.output.has_staged) {
            return;
        }
        let routed_at = self.output.routed_at;
        for (mailbox, staged) in self.engine.mailboxes.iter().zip(&mut self.output.shards) {
            if !staged.is_empty() {
                mailbox.put(Mail::Publications {
                    frames: std::mem::take(staged),
                    routed_at,
                    gate: None,
                });
            }
        }
        for (link, staged) in self.links.iter().zip(&mut self.output.links) {
            if !staged.frames.is_empty() {
                link.send(Chunk {
                    shard: self.id,
                    upto: staged.position,
                    routed_at,
                    frames: std::mem::take(&mut staged.frames),
                });
            }
        }
    }

    /// Writes one connection's out-buffer. If the socket would block, the connection's task writes the rest later.
    pub(super) fn write(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            return;
        };
        connection.dirty = false;
        if connection.blocked {
            return;
        }
        match connection.write(self.records.applied()) {
            Ok(Written::Held) => self.records.held.push(key),
            Ok(Written::All) => {
                if connection.out.capacity() > OUT_KEPT_BYTES {
                    connection.out = Vec::new();
                }
                // Continue with the messages that the full buffer held back.
                if entry.has_pending() {
                    self.send_pending(key);
                }
            }
            Ok(Written::Blocked) => {
                connection.blocked = true;
                connection.wake();
            }
            Err(error) => {
                let why = format!("write: {error}");
                self.lost(key, &why);
            }
        }
    }
}

/// An empty out-buffer with a larger capacity is freed at once. The sweep frees smaller ones.
const OUT_KEPT_BYTES: usize = 16 * 1024;
