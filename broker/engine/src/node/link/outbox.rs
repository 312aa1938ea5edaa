//! The sending end of a link, as the shards see it.

use super::{framing::LARGE_BYTES, host::Inboxes, transmitter::Transmitter, vitals::Vitals};
use crate::node::{ids::ShardId, visit_budget::Budget};
use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_proto::v1;
use raftmq_store::PeerChannel;
use std::{
    collections::VecDeque,
    sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    time::{Duration, Instant},
};
use tokio::sync::Notify;
use tonic::transport::Channel;

/// A batch takes no more chunks once it has this size.
const BATCH_BYTES: usize = 256 * 1024;

/// Publications that one shard staged in one turn.
pub struct Chunk {
    /// The shard.
    pub shard: ShardId,
    /// The shard's sequence number of the last publication in the chunk.
    pub upto: u64,
    /// The applied log index of the table by which the publications were routed.
    pub routed_at: u64,
    /// A log index at which the publishers were connected to this node; 0: the publications are relayed.
    pub owned_at: u64,
    /// The publications, back to back.
    pub frames: Vec<u8>,
}

/// A batch in flight.
struct Batch {
    seq: u64,
    routed_at: u64,
    owned_at: u64,
    frames: Bytes,
    /// The shard and the `upto` of each chunk. The acknowledgement advances the shards to these positions.
    parts: Vec<(ShardId, u64)>,
    /// The time at which the batch was last handed to the stream.
    sent_at: Instant,
}

impl Batch {
    fn message(&self) -> v1::LinkBatch {
        v1::LinkBatch {
            seq: self.seq,
            frames: self.frames.clone(),
            routed_at: self.routed_at,
            owned_at: self.owned_at,
        }
    }
}

/// Totals of the batches that are sent and not acknowledged.
pub(super) struct Unacknowledged {
    pub bytes: usize,
    pub batches: usize,
    /// Age of the oldest batch.
    pub oldest: Duration,
}

#[derive(Default)]
struct Queues {
    waiting: VecDeque<Chunk>,
    unacknowledged: VecDeque<Batch>,
    last_seq: u64,
    /// The log index at which the peer was last down. Late chunks that were routed before it are dropped.
    down_at: u64,
}

/// The link to one peer.
pub struct Link {
    peer: u64,
    /// The peer's address, and the channel for requests to it. `None` until first use.
    way: Mutex<Option<(String, PeerChannel)>>,
    /// The peer is not a member (any more).
    rests: AtomicBool,
    is_standby: AtomicBool,
    /// Names this process's sequence numbers, which continue through all its lives. An incarnation would not do: a new
    /// data directory repeats those of the old one, and the peer would drop its batches as duplicates.
    pub(super) numbering: u64,
    window_bytes: usize,
    queues: Mutex<Queues>,
    /// Bytes waiting or not acknowledged.
    held_bytes: AtomicUsize,
    /// The part of them that belongs to unusually large messages. Each acknowledged byte lowers it.
    large_bytes: AtomicUsize,
    /// `None` while the link is down. Locked before `queues`.
    pub(super) transmitter: Mutex<Option<Transmitter>>,
    /// Wakes the link's task.
    pub(super) wake: Notify,
    pub(super) vitals: Vitals,
    /// Per shard: the number of its last publication that the peer has acknowledged.
    acknowledged: Vec<AtomicU64>,
    /// Per shard: the number of its last publication whose acknowledgement it waits for.
    awaited: Vec<AtomicU64>,
    /// Per shard: number of its last publication that was handed over.
    sent: Vec<AtomicU64>,
    /// Publications that were dropped because the peer went down.
    given_up: AtomicU64,
    inboxes: Inboxes,
}

impl Link {
    /// A link to `peer` that holds at most about `window_bytes`.
    pub(crate) fn new(peer: u64, window_bytes: usize, inboxes: Inboxes) -> Link {
        Link {
            peer,
            way: Mutex::default(),
            rests: AtomicBool::new(false),
            is_standby: AtomicBool::new(false),
            numbering: rand::random(),
            window_bytes,
            queues: Mutex::default(),
            held_bytes: AtomicUsize::new(0),
            large_bytes: AtomicUsize::new(0),
            transmitter: Mutex::default(),
            wake: Notify::new(),
            vitals: Vitals::default(),
            sent: inboxes.iter().map(|_| AtomicU64::new(0)).collect(),
            acknowledged: inboxes.iter().map(|_| AtomicU64::new(0)).collect(),
            awaited: inboxes.iter().map(|_| AtomicU64::new(0)).collect(),
            given_up: AtomicU64::new(0),
            inboxes,
        }
    }

    /// Node at the other end.
    pub fn peer(&self) -> u64 {
        self.peer
    }

    /// The peer's last known address as "host:port". Empty until first use.
    pub fn address(&self) -> String {
        let way = self.way.lock();
        way.as_ref().map_or_else(String::new, |(at, _)| at.clone())
    }

    /// The connection to the peer at `address`. Creates a new one if the address has changed. `None` if the address is
    /// invalid.
    pub(super) fn channel_to(
        &self,
        address: &str,
        make: impl FnOnce(&str) -> Result<PeerChannel, tonic::transport::Error>,
    ) -> Option<Channel> {
        let mut way = self.way.lock();
        if way.as_ref().is_none_or(|(at, _)| at != address) {
            *way = Some((address.to_owned(), make(address).ok()?));
        }
        way.as_ref().map(|(_, channel)| channel.current())
    }

    /// Resolves the peer's name again, because the wrong node may have answered.
    pub(super) fn redial(&self) {
        if let Some((_, channel)) = &*self.way.lock() {
            channel.redial();
        }
    }

    /// Whether the peer is not a member.
    pub fn rests(&self) -> bool {
        self.rests.load(Ordering::Relaxed)
    }

    pub(super) fn set_rests(&self, rests: bool) {
        self.rests.store(rests, Ordering::Relaxed);
    }

    /// Whether the window is full. Then QoS 0 messages are dropped, and QoS 1 and 2 messages wait.
    pub fn is_full(&self) -> bool {
        self.held_bytes.load(Ordering::Relaxed) > self.window_bytes
    }

    /// Whether the window would be full without its large messages. One of them can fill it, and must not cost other
    /// publishers their QoS 0 messages.
    pub fn is_full_without_large(&self) -> bool {
        let large_bytes = self.large_bytes.load(Ordering::Relaxed);
        self.held_bytes().saturating_sub(large_bytes) > self.window_bytes
    }

    /// Announces the payload of an unusually large message.
    pub fn note_large(&self, bytes: usize) {
        self.large_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn release(&self, bytes: usize) {
        self.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.release_large(bytes);
    }

    fn release_large(&self, bytes: usize) {
        let lower = |large: usize| (large > 0).then(|| large.saturating_sub(bytes));
        _ = self
            .large_bytes
            .try_update(Ordering::Relaxed, Ordering::Relaxed, lower);
    }

    /// Bytes waiting or not acknowledged.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes.load(Ordering::Relaxed)
    }

    /// The number of publications handed to the link and not yet acknowledged.
    pub fn under_way(&self) -> u64 {
        let shards = self.sent.iter().zip(&self.acknowledged);
        let under_way = shards.map(|(sent, taken)| {
            // Read the acknowledged position first, so that it never exceeds the sent one.
            let taken = taken.load(Ordering::Acquire);
            sent.load(Ordering::Acquire).saturating_sub(taken)
        });
        under_way.sum()
    }

    /// The number of publications given up because the peer went down before acknowledging them.
    pub fn given_up(&self) -> u64 {
        self.given_up.load(Ordering::Relaxed)
    }

    /// The size above which the link is full.
    pub fn window_bytes(&self) -> usize {
        self.window_bytes
    }

    /// Whether the peer is on standby. No publisher waits for it then: its subscribers are offline, and get only QoS 0 this way.
    #[inline]
    pub(crate) fn is_standby(&self) -> bool {
        self.is_standby.load(Ordering::Acquire)
    }

    pub(crate) fn set_standby(&self, is_standby: bool) {
        self.is_standby.store(is_standby, Ordering::Release);
    }

    /// Whether publishers of QoS 1 and 2 must wait for room.
    #[inline]
    pub(crate) fn pushes_back(&self) -> bool {
        self.is_full() && !self.is_standby()
    }

    /// The number of the shard's last publication that the peer has acknowledged.
    pub fn acknowledged(&self, shard: ShardId) -> &AtomicU64 {
        &self.acknowledged[shard.index()]
    }

    /// Asks for a visit or mail as the peer acknowledges the shard's publications up to this number. Call it before
    /// [`Link::send`].
    pub fn await_upto(&self, shard: ShardId, upto: u64) {
        self.awaited[shard.index()].store(upto, Ordering::Release);
    }

    fn is_awaited_by(&self, shard: ShardId) -> bool {
        self.awaited[shard.index()].load(Ordering::Acquire)
            > self.acknowledged(shard).load(Ordering::Acquire)
    }

    /// Sends the publications of one turn of a shard. If the peer has gone down since they were routed, drops them,
    /// because no stream would carry them.
    pub fn send(&self, chunk: Chunk) {
        self.sent[chunk.shard.index()].store(chunk.upto, Ordering::Release);
        let mut queues = self.queues.lock();
        if chunk.routed_at < queues.down_at {
            self.release_large(chunk.frames.len());
            self.give_up(&[(chunk.shard, chunk.upto)]);
            return;
        }
        self.held_bytes
            .fetch_add(chunk.frames.len(), Ordering::Relaxed);
        queues.waiting.push_back(chunk);
        drop(queues);
        self.write_now();
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queues.lock().waiting.is_empty()
    }

    /// Builds the next batch from queued chunks with the same log indexes, up to the size limit. `None` if
    /// the queue is empty.
    pub(super) fn next_batch(&self) -> Option<v1::LinkBatch> {
        let mut queues = self.queues.lock();
        let first = queues.waiting.pop_front()?;
        let (routed_at, owned_at) = (first.routed_at, first.owned_at);
        let mut parts = vec![(first.shard, first.upto)];
        let mut frames = first.frames;
        while frames.len() < BATCH_BYTES {
            let next = queues.waiting.front();
            if next.is_none_or(|next| {
                next.routed_at != routed_at
                    || next.owned_at != owned_at
                    || next.frames.len() >= LARGE_BYTES
            }) {
                break;
            }
            let Some(chunk) = queues.waiting.pop_front() else {
                break;
            };
            frames.extend_from_slice(&chunk.frames);
            parts.push((chunk.shard, chunk.upto));
        }
        queues.last_seq += 1;
        let batch = Batch {
            seq: queues.last_seq,
            routed_at,
            owned_at,
            frames: Bytes::from(frames),
            parts,
            sent_at: Instant::now(),
        };
        let message = batch.message();
        queues.unacknowledged.push_back(batch);
        Some(message)
    }

    /// An empty batch that probes an idle link. `None` if other traffic already shows the link's health.
    pub(super) fn probe(&self) -> Option<v1::LinkBatch> {
        let mut queues = self.queues.lock();
        if !queues.unacknowledged.is_empty() || !queues.waiting.is_empty() {
            return None;
        }
        queues.last_seq += 1;
        let batch = Batch {
            seq: queues.last_seq,
            routed_at: 0,
            owned_at: 0,
            frames: Bytes::new(),
            parts: Vec::new(),
            sent_at: Instant::now(),
        };
        let message = batch.message();
        queues.unacknowledged.push_back(batch);
        Some(message)
    }

    /// The queued bytes, and the totals of the unacknowledged batches.
    pub(super) fn waiting(&self) -> (usize, Unacknowledged) {
        let queues = self.queues.lock();
        let queued = queues.waiting.iter().map(|chunk| chunk.frames.len()).sum();
        let batches = &queues.unacknowledged;
        let unacknowledged = Unacknowledged {
            bytes: batches.iter().map(|batch| batch.frames.len()).sum(),
            batches: batches.len(),
            oldest: batches
                .front()
                .map_or(Duration::ZERO, |batch| batch.sent_at.elapsed()),
        };
        (queued, unacknowledged)
    }

    /// The lowest sequence number that may still be sent.
    pub(super) fn first_seq(&self) -> u64 {
        let queues = self.queues.lock();
        queues
            .unacknowledged
            .front()
            .map_or(queues.last_seq + 1, |batch| batch.seq)
    }

    /// The batches to resend to a receiver that has received everything up to `last_seq`.
    pub(super) fn unacknowledged_after(&self, last_seq: u64) -> Vec<v1::LinkBatch> {
        let mut queues = self.queues.lock();
        let now = Instant::now();
        let batches = queues.unacknowledged.iter_mut();
        let again = batches.filter(|batch| batch.seq > last_seq).map(|batch| {
            batch.sent_at = now;
            batch.message()
        });
        again.collect()
    }

    /// Handles an acknowledgement of all batches up to `seq`. Returns the round-trip time of the last one, or `None` if
    /// it was already acknowledged.
    pub(super) fn acknowledge(&self, seq: u64) -> Option<Duration> {
        let mut moved = Vec::new();
        let mut latest = None;
        {
            let mut queues = self.queues.lock();
            while queues
                .unacknowledged
                .front()
                .is_some_and(|batch| batch.seq <= seq)
            {
                let Some(batch) = queues.unacknowledged.pop_front() else {
                    break;
                };
                self.release(batch.frames.len());
                latest = Some(batch.sent_at);
                moved.extend(batch.parts);
            }
        }
        let mut budget = Budget::default();
        for (index, inbox) in self.inboxes.iter().enumerate() {
            // A shard's positions ascend.
            let Some(last) = moved.iter().rfind(|(shard, _)| shard.index() == index) else {
                continue;
            };
            let is_awaited = self.is_awaited_by(last.0);
            let count = self.advance(&[*last]);
            if is_awaited {
                inbox.confirm(count as usize, &mut budget);
            }
        }
        latest.map(|sent_at| sent_at.elapsed())
    }

    /// Marks the peer as down after the log entry `index`, and drops its pending publications. Their subscribers have
    /// lost their connections, and links carry no message that a persistent session has to keep.
    pub fn peer_is_down(&self, index: u64) {
        let mut queues = self.queues.lock();
        queues.down_at = queues.down_at.max(index);
        let (mut dropped, mut bytes) = (Vec::new(), 0);
        for batch in queues.unacknowledged.drain(..) {
            bytes += batch.frames.len();
            dropped.extend(batch.parts);
        }
        for chunk in queues.waiting.drain(..) {
            bytes += chunk.frames.len();
            dropped.push((chunk.shard, chunk.upto));
        }
        self.release(bytes);
        self.give_up(&dropped);
    }

    /// Counts publications as dropped, and releases the publishers that wait for them.
    fn give_up(&self, dropped: &[(ShardId, u64)]) {
        let count = self.advance(dropped);
        self.given_up.fetch_add(count, Ordering::Relaxed);
        self.tell(dropped);
    }

    /// Advances the shards' acknowledged positions, and returns by how many publications.
    fn advance(&self, moved: &[(ShardId, u64)]) -> u64 {
        let by = |(shard, upto): &(ShardId, u64)| {
            let before = self.acknowledged[shard.index()].fetch_max(*upto, Ordering::AcqRel);
            upto.saturating_sub(before)
        };
        moved.iter().map(by).sum()
    }

    fn tell(&self, moved: &[(ShardId, u64)]) {
        for (index, inbox) in self.inboxes.iter().enumerate() {
            if moved.iter().any(|(shard, _)| shard.index() == index) {
                inbox.release_publishers();
            }
        }
    }
}

#[cfg(test)]
mod tests;
