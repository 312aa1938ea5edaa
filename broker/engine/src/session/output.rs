//! Output that the shard stages during a turn. At the end of the turn, the flusher writes or hands over each buffer
//! once.

mod answers;
pub(crate) mod turn_budget;

use super::{
    connection::Connection,
    entries::{SessionKey, Sessions},
};
use crate::node::{
    ids::ShardId,
    link::{Chunk, Inbox, Link, LinkList, Links},
    mailbox::Mailbox,
    visit_budget::{Budget, PlaceInTurn, VISITING_PAYLOAD_BYTES},
};
use answers::Answers;
use raftmq_mqtt::codec::USUAL_PACKET_SIZE_MAX;
use raftmq_mqtt::{codec::QoS, publication::Publication};
use raftmq_telemetry::counters::LossReason;
use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
    task::Waker,
};
use turn_budget::TurnBudget;

/// The most that a buffer of publications reserves in advance.
const RESERVED_BYTES_MAX: usize = 1 << 20;
/// Copying a payload of this size costs more than a write of its own.
pub(crate) const LARGE_PAYLOAD_BYTES: usize = 64 << 10;
/// The number of connections that may keep a large out-buffer between two writes.
const LARGE_BUFFERS_MAX: usize = 32;

/// The staged output of a turn.
pub(crate) struct Output {
    id: ShardId,
    mailboxes: Vec<Arc<Mailbox>>,
    /// The links as of this turn, by link index.
    peers: LinkList,
    /// Connections with bytes to be written.
    dirty: Vec<SessionKey>,
    pub answers: Answers,
    pub turn: TurnBudget,
    /// The connections that may keep a large out-buffer, the oldest first.
    large_buffers: VecDeque<SessionKey>,
    /// Publications for the other shards, by shard.
    shards: Vec<ForShard>,
    /// Publications for the other nodes, by link.
    links: Vec<Staged>,
    has_staged: bool,
    /// The log index of the table state that routed all staged publications.
    routed_at: u64,
    /// A log index at which the table has all connected clients of the shard on this node. 0 while the shard relays.
    owned_at: u64,
    /// The `owned_at` of all staged publications.
    staged_owned_at: u64,
    /// The budget of the visits up to the next hand-over, and in it.
    budget: Budget,
    flusher: Option<Waker>,
}

/// A QoS 0 message was not staged, for this reason. The caller reports the loss.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Full(pub LossReason);

#[derive(Default)]
struct Staged {
    frames: Frames,
    /// Number of the last publication staged for this link, counted from 1.
    position: u64,
    /// The last position that a pending acknowledgement waits for.
    awaited: u64,
}

#[derive(Clone, Default)]
struct ForShard {
    frames: Frames,
    /// Publications before the frames are in the shard's out-buffers already, and wait for the end of a turn.
    has_delivered: bool,
}

/// Publications back to back. If the buffer leaves the shard, the next one gets the size of the last.
#[derive(Clone, Default)]
struct Frames {
    bytes: Vec<u8>,
    last_len: usize,
}

impl Frames {
    #[inline]
    fn append(&mut self, publication: &Publication<'_>, turn: &mut TurnBudget) {
        if self.bytes.is_empty() {
            self.bytes.reserve(self.last_len);
        }
        let before = self.bytes.len();
        publication.append_to(&mut self.bytes);
        turn.charge_staged(self.bytes.len() - before);
    }

    /// The buffer for the caller to empty, unless it is empty.
    fn filled(&mut self) -> Option<&mut Vec<u8>> {
        if self.bytes.is_empty() {
            return None;
        }
        self.last_len = self.bytes.len().min(RESERVED_BYTES_MAX);
        Some(&mut self.bytes)
    }
}

impl Output {
    pub fn new(id: ShardId, mailboxes: &[Arc<Mailbox>]) -> Output {
        Output {
            dirty: Vec::new(),
            answers: Answers::default(),
            turn: TurnBudget::default(),
            large_buffers: VecDeque::new(),
            shards: vec![ForShard::default(); mailboxes.len()],
            id,
            mailboxes: mailboxes.to_vec(),
            peers: LinkList::default(),
            links: Vec::new(),
            has_staged: false,
            routed_at: 0,
            owned_at: 0,
            staged_owned_at: 0,
            budget: Budget::default(),
            flusher: None,
        }
    }

    /// Schedules a write for a connection whose `dirty` flag the caller has just set.
    pub fn add(&mut self, key: SessionKey) {
        self.dirty.push(key);
        self.wake();
    }

    /// Schedules a write for a connection with a new acknowledgement. A few may [wait](answers) for deliveries.
    #[inline]
    pub fn mark_answered(&mut self, key: SessionKey, connection: &mut Connection) {
        if connection.dirty {
            return;
        }
        if connection.out.len() > answers::WAITING_BYTES_MAX {
            connection.dirty = true;
            self.add(key);
        } else if !std::mem::replace(&mut connection.has_waiting_answers, true) {
            self.answers.add(key);
            self.wake();
        }
    }

    /// Whether the flusher was scheduled since it last ran.
    pub fn is_turn_open(&self) -> bool {
        self.flusher.is_none()
    }

    /// Schedules the flusher.
    pub(crate) fn wake(&mut self) {
        if let Some(flusher) = self.flusher.take() {
            flusher.wake();
        }
    }

    /// The number of connections that wait for a write.
    #[inline]
    pub fn dirty_count(&self) -> usize {
        self.dirty.len()
    }

    pub fn is_empty(&self) -> bool {
        self.dirty.is_empty() && !self.has_staged
    }

    /// Registers the flusher for the next call of [`Output::wake`].
    pub fn set_flusher(&mut self, flusher: &Waker) {
        self.flusher = Some(flusher.clone());
    }

    /// Unregisters the flusher. Returns `None` if it is already scheduled.
    pub fn take_flusher(&mut self) -> Option<Waker> {
        self.flusher.take()
    }

    #[inline(always)]
    pub fn links(&self) -> &[Arc<Link>] {
        &self.peers
    }

    /// Picks up the links that were created since the last call. Their list only ever grows.
    #[inline]
    pub fn refresh_links(&mut self, all: &Links) {
        if self.peers.len() < all.count() {
            self.peers = all.list();
            self.links.resize_with(self.peers.len(), Staged::default);
        }
    }

    /// The index of the link to a node. Creates the link if there is none.
    pub fn link_to(&mut self, node: u64, all: &Links) -> usize {
        let known = self.peers.iter().position(|link| link.peer() == node);
        known.unwrap_or_else(|| {
            let place = all.place_of(node);
            self.refresh_links(all);
            place
        })
    }

    /// The connections that the caller must write.
    #[must_use]
    pub fn take_dirty(&mut self) -> Vec<SessionKey> {
        std::mem::take(&mut self.dirty)
    }

    /// Reuses the allocation of a written list, unless the writes have made connections dirty again.
    pub fn recycle(&mut self, mut written: Vec<SessionKey>) {
        if self.dirty.is_empty() {
            written.clear();
            self.dirty = written;
        }
    }

    /// Stages a publication for another shard, or puts a large one into that shard's out-buffers.
    #[inline]
    pub fn stage_for_shard(
        &mut self,
        shard: ShardId,
        publication: &Publication<'_>,
        routed_at: u64,
    ) -> Result<(), Full> {
        if publication.qos == QoS::AtMostOnce && self.mailboxes[shard.index()].is_full() {
            return Err(Full(LossReason::ShardFull));
        }
        self.begin_staging(routed_at);
        let staged = &mut self.shards[shard.index()];
        let place = match staged.has_delivered {
            true => PlaceInTurn::Further,
            false => PlaceInTurn::First,
        };
        let is_delivered = publication.payload.len() >= VISITING_PAYLOAD_BYTES
            && staged.frames.bytes.is_empty()
            && self.mailboxes[shard.index()].try_deliver(
                publication,
                routed_at,
                place,
                &mut self.budget,
            );
        match is_delivered {
            true => staged.has_delivered = true,
            false => staged.frames.append(publication, &mut self.turn),
        }
        Ok(())
    }

    /// Stages a publication for another node. Returns the position that the link will confirm.
    #[inline]
    pub fn stage_for_link(
        &mut self,
        link: usize,
        publication: &Publication<'_>,
        routed_at: u64,
    ) -> Result<u64, Full> {
        let peer = &self.peers[link];
        let is_large = publication.payload.len() > USUAL_PACKET_SIZE_MAX as usize;
        if peer.is_full()
            && (publication.qos == QoS::AtMostOnce || peer.is_standby())
            && (is_large || peer.is_full_without_large())
        {
            peer.count_dropped();
            return Err(Full(LossReason::LinkFull));
        }
        if is_large {
            peer.note_large(publication.payload.len());
        }
        self.begin_staging(routed_at);
        let staged = &mut self.links[link];
        staged.frames.append(publication, &mut self.turn);
        staged.position += 1;
        Ok(staged.position)
    }

    /// Asks for a visit or mail when the link confirms the publication that was just staged for it.
    #[inline]
    pub fn await_link(&mut self, link: usize) {
        let staged = &mut self.links[link];
        staged.awaited = staged.position;
    }

    /// Lets a connection keep its large out-buffer. Returns the connection that must free its own instead.
    #[must_use]
    pub fn keep_large_buffer(&mut self, key: SessionKey) -> Option<SessionKey> {
        if self.large_buffers.contains(&key) {
            return None;
        }
        self.large_buffers.push_back(key);
        let is_over = self.large_buffers.len() > LARGE_BUFFERS_MAX;
        is_over.then(|| self.large_buffers.pop_front())?
    }

    /// Ends the oldest permission to keep a large out-buffer.
    pub fn take_large_buffer(&mut self) -> Option<SessionKey> {
        self.large_buffers.pop_front()
    }

    /// Notes that the table has all connected clients of the shard on this node at this log index.
    pub fn owns_clients_at(&mut self, index: u64) {
        self.owned_at = self.owned_at.max(index);
    }

    /// The next publications do not come from their publisher's connection, so no move makes them late. Pass the result
    /// to [`Output::owns_clients_at`] behind the last one.
    #[must_use]
    pub fn begin_relay(&mut self) -> u64 {
        std::mem::take(&mut self.owned_at)
    }

    /// Each link that has not confirmed all publications so far, with the position of the last.
    pub fn unconfirmed(&self) -> Vec<(Arc<Link>, u64)> {
        let all = self.peers.iter().zip(&self.links);
        all.filter(|(link, staged)| {
            link.acknowledged(self.id).load(Ordering::Acquire) < staged.position
                && !link.is_standby()
        })
        .map(|(link, staged)| (link.clone(), staged.position))
        .collect()
    }

    /// Hands over the staged frames if the table has changed, because a batch has only one `routed_at` and `owned_at`.
    #[inline]
    fn begin_staging(&mut self, routed_at: u64) {
        if self.routed_at != routed_at || self.staged_owned_at != self.owned_at {
            self.hand_over();
            (self.routed_at, self.staged_owned_at) = (routed_at, self.owned_at);
        }
        self.has_staged = true;
        self.wake();
    }

    /// Passes the staged publications to the links and the other shards.
    pub fn hand_over(&mut self) {
        if !std::mem::take(&mut self.has_staged) {
            return;
        }
        let routed_at = self.routed_at;
        for (link, staged) in self.peers.iter().zip(&mut self.links) {
            if let Some(frames) = staged.frames.filled().map(std::mem::take) {
                link.await_upto(self.id, staged.awaited);
                link.send(Chunk {
                    shard: self.id,
                    upto: staged.position,
                    routed_at,
                    owned_at: self.staged_owned_at,
                    frames,
                });
            }
        }
        self.hand_over_to_shards();
    }

    /// Passes the staged publications to the other shards.
    pub fn hand_over_to_shards(&mut self) {
        let (mut budget, routed_at) = (std::mem::take(&mut self.budget), self.routed_at);
        for (mailbox, staged) in self.mailboxes.iter().zip(&mut self.shards) {
            let has_delivered = std::mem::take(&mut staged.has_delivered);
            match staged.frames.filled() {
                Some(frames) => mailbox.deliver(frames, routed_at, None, &mut budget),
                None if has_delivered => mailbox.end_turn(&mut budget),
                None => {}
            }
        }
    }

    /// Schedules a write at the end of this turn, if the connection's out-buffer is not empty.
    pub fn mark_dirty(&mut self, sessions: &mut Sessions, key: SessionKey) {
        let Some(entry) = sessions.get_mut(key) else {
            return;
        };
        let Some(connection) = entry.connection.as_deref_mut() else {
            return;
        };
        if !connection.out.is_empty() && !std::mem::replace(&mut connection.dirty, true) {
            self.add(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        node::mailbox::Mail,
        testing::{Wakes, keys, publication},
    };

    fn three_shards() -> (Output, [Arc<Mailbox>; 3]) {
        let all = Mailbox::for_shards(3, &raftmq_mqtt::budget::Budget::default());
        let mailboxes = std::array::from_fn(|shard| all[shard].clone());
        (Output::new(ShardId(0), &mailboxes), mailboxes)
    }

    #[test]
    fn a_batch_holds_only_messages_of_one_table_state() {
        let (mut output, mailboxes) = three_shards();
        let (wakes, waker) = Wakes::with_waker();
        output.set_flusher(&waker);
        let message = publication(QoS::AtLeastOnce);
        for (shard, routed_at) in [(1, 7), (2, 7), (1, 7), (1, 8)] {
            output
                .stage_for_shard(ShardId(shard), &message, routed_at)
                .expect("room");
        }
        output.hand_over();
        let routed_at = |mail| match mail {
            Mail::Publications { routed_at, .. } => routed_at,
            _ => panic!("other mail"),
        };
        let batches =
            mailboxes.map(|mailbox| Vec::from_iter(mailbox.take().into_iter().map(routed_at)));
        assert_eq!(batches, [vec![], vec![7, 8], vec![7]]);
        assert_eq!(wakes.count(), 1);
    }

    #[test]
    fn a_shard_that_has_woken_since_it_was_handed_a_message_is_asked_once_to_write_it() {
        let (mut output, mailboxes) = three_shards();
        output.shards[1].has_delivered = true;
        for expected in [1, 0] {
            output.begin_staging(0);
            output.hand_over();
            let mail = mailboxes[1].take();
            assert!(mail.len() == expected && mail.iter().all(|it| matches!(it, Mail::EndTurn)));
        }
    }

    #[test]
    fn only_the_latest_connections_keep_a_large_buffer() {
        let (mut output, _) = three_shards();
        let [kept @ .., new] = keys::<{ LARGE_BUFFERS_MAX + 1 }>();
        for key in kept.iter().chain(&kept) {
            assert_eq!(output.keep_large_buffer(*key), None);
        }
        assert_eq!(output.keep_large_buffer(new), Some(kept[0]));
    }

    #[test]
    fn a_full_mailbox_costs_only_its_own_qos_0_messages() {
        let (mut output, mailboxes) = three_shards();
        mailboxes[1].put(Mail::Publications {
            frames: vec![0; 65 << 20],
            routed_at: 0,
            gate: None,
        });
        let mut stage = |shard, qos| output.stage_for_shard(ShardId(shard), &publication(qos), 0);
        assert_eq!(stage(1, QoS::AtMostOnce), Err(Full(LossReason::ShardFull)));
        assert_eq!(stage(1, QoS::AtLeastOnce), Ok(()));
        assert_eq!(stage(2, QoS::AtMostOnce), Ok(()));
    }

    #[test]
    fn a_buffer_that_is_refilled_during_a_flush_is_written_in_the_next_turn() {
        let ((mut output, _), [refilled, other]) = (three_shards(), keys());
        output.add(refilled);
        output.add(other);
        let written = output.take_dirty();
        output.add(refilled);
        output.recycle(written);
        assert!(!output.is_empty());
        assert_eq!(output.take_dirty(), [refilled]);
    }
}
