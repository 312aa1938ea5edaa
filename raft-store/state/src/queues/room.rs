//! Shares the memory of all queues, so that a queue that nobody reads hurts only itself.
//!
//! These rules drop messages only if the queues cannot [use the disk](Queues::uses_disk).
//!
//! Queues grow freely up to the *mark*. Beyond it the largest ones drop a slice, and the size at which they end becomes
//! the *ceiling* of all queues until the pressure ends. Nodes refuse publishers only when the whole room is used, so
//! the space above the mark serves the clients that keep up.

use super::fields::{Fields, Malformed, put_u64};
use super::largest::Largest;
use super::messages::Messages;
use super::{DropPolicy, Effects, Loss, Queue, Queues, SessionId};

/// The limit that a claim of an earlier protocol version states in the place of `auto`.
pub const WAITING_MAX_BEFORE_AUTO: u32 = 1_000;

/// The mark lies above the budget's warning at 80 %, so that the warning comes before the first loss.
const MARK_PERCENT: u64 = 90;
/// A slice is this part of the room. Finding the largest queues reads all their sizes, so it is not done for each message.
const SLICES: u64 = 64;
/// Bounds the time for which one record holds the lock.
const SLICE_BYTES_MAX: u64 = 2 << 20;
/// Bounds that time when the queues share their messages, so that a drop frees only its delivery.
pub(super) const SHRINKS_MAX: usize = 8_192;
/// A queue drops at least this part of itself at once, because finding the messages can read all of it.
pub(super) const STEPS_MAX: u64 = 256;
/// A client that keeps up is spared while its queue has at most this part of the room.
const SPARED_PARTS: u64 = 8;
/// Messages that cannot be dropped later may take this multiple of the space that remains below the mark.
const FREE_FACTOR: u64 = 4;
/// The memory of a queue without its deliveries: itself, a short client identifier, and its entry in the map. An empty
/// queue of an offline client takes half of it. The value decides which messages are dropped, so it cannot change.
const QUEUE_BYTES: u64 = 256;

/// The settings of the leader that all nodes apply to the queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    /// The limit of [`Queues::bytes`].
    pub bytes: u64,
    /// Whether a queue with [`Unstated`](super::Growth::Unstated) growth and [`WAITING_MAX_BEFORE_AUTO`] gets
    /// [`Auto`](super::Growth::Auto).
    pub grows: bool,
    /// Whether a queue with [`Unstated`](super::Growth::Unstated) growth gets [`DropPolicy::Refuse`].
    pub refuses: bool,
    /// Whether a job of a share group stays with a member that is full.
    pub pins: bool,
}

impl Room {
    fn usual_mark(self) -> u64 {
        self.bytes / 100 * MARK_PERCENT
    }

    fn slice(self) -> u64 {
        (self.bytes / SLICES).min(SLICE_BYTES_MAX)
    }

    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        put_u64(out, self.bytes);
        out.extend([self.grows, self.refuses, self.pins].map(u8::from));
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Room, Malformed> {
        Ok(Room {
            bytes: from.u64()?,
            grows: from.u8()? != 0,
            refuses: from.u8()? != 0,
            pins: from.u8()? != 0,
        })
    }
}

/// The room, and what the queues have done to stay within it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pressure {
    pub room: Room,
    /// The least that the queues have held since the room changed or an import added messages. Nothing is dropped to
    /// get below it, so a node that starts with less memory loses nothing.
    kept_bytes: u64,
    /// The size beyond which no queue grows; 0: none.
    ceiling: u64,
    /// After a search that found too little to drop, the next one waits until the queues have this size.
    retry_bytes: u64,
}

impl Pressure {
    #[inline]
    fn mark(&self) -> u64 {
        let usual = self.room.usual_mark();
        usual.max(self.kept_bytes.saturating_add(self.room.slice()))
    }

    #[inline]
    fn has_ended_at(&self, bytes: u64) -> bool {
        bytes + 2 * self.room.slice() < self.mark()
    }

    #[inline]
    fn shortage_at(&self, bytes: u64) -> Shortage {
        Shortage {
            ceiling: Some(self.ceiling).filter(|most| *most != 0 && !self.has_ended_at(bytes)),
            free_bytes: self.mark().saturating_sub(bytes),
            spared_bytes: self.room.bytes / SPARED_PARTS,
            slice: self.room.slice(),
        }
    }

    pub fn append_to(&self, out: &mut Vec<u8>) {
        self.room.append_to(out);
        for number in [self.kept_bytes, self.ceiling, self.retry_bytes] {
            put_u64(out, number);
        }
    }

    pub fn read(from: &mut Fields<'_>) -> Result<Pressure, Malformed> {
        Ok(Pressure {
            room: Room::read(from)?,
            kept_bytes: from.u64()?,
            ceiling: from.u64()?,
            retry_bytes: from.u64()?,
        })
    }
}

/// The sizes that a queue may reach while memory is short.
#[derive(Clone, Copy)]
pub(super) struct Shortage {
    ceiling: Option<u64>,
    free_bytes: u64,
    spared_bytes: u64,
    pub slice: u64,
}

impl Shortage {
    /// Whether a queue is too large for `bytes` more with this QoS.
    pub fn stops(
        self,
        queue: &Queue,
        bytes: u64,
        qos: u8,
        now_ms: u64,
        messages: &Messages,
    ) -> bool {
        let is_in_window = queue.delivery_count() < queue.in_flight();
        let is_for_good = queue.limits().policy == DropPolicy::Refuse || (qos == 2 && is_in_window);
        let most = self
            .ceiling
            .or(is_for_good.then(|| self.free_bytes.saturating_mul(FREE_FACTOR)));
        most.is_some_and(|most| queue.bytes() + bytes > most)
            && !self.spares(queue, now_ms, messages)
    }

    /// An import checks the room itself, so a queue that awaits one is spared too.
    fn spares(self, queue: &Queue, now_ms: u64, messages: &Messages) -> bool {
        let is_small = queue.bytes() <= self.spared_bytes || queue.delivery_count() == 1;
        queue.epoch() == 0 || (is_small && queue.is_up_to_date(now_ms, messages))
    }
}

impl Queues {
    /// The room of the latest [`Record::Room`](super::Record::Room).
    pub fn room(&self) -> Option<Room> {
        self.pressure.map(|pressure| pressure.room)
    }

    /// The memory that counts against the room. Equal on all nodes.
    ///
    /// The queues themselves and the readers of streams count for at most half of it. Only the table can refuse a
    /// session, and sessions alone must not stop all messages.
    #[inline]
    pub fn bytes(&self) -> u64 {
        let most = self
            .pressure
            .as_ref()
            .map_or(0, |pressure| pressure.room.bytes / 2);
        self.message_bytes()
            + self.broadcasts.bytes()
            + self.bytes_of_spills()
            + self.unreleased_bytes()
            + super::KEY_BYTES * self.key_count()
            + most.min(QUEUE_BYTES * self.sessions.len() as u64 + self.streams.readers_bytes)
    }

    /// Whether the client is connected, takes its messages promptly, and has few of them.
    pub(super) fn keeps_up(&self, queue: &Queue, now_ms: u64) -> bool {
        let shortage = self
            .pressure
            .map(|pressure| pressure.shortage_at(self.bytes()));
        shortage.is_none_or(|shortage| shortage.spares(queue, now_ms, &self.messages))
    }

    /// Whether the queues are beyond the mark. Another [`Record::Room`](super::Record::Room) then drops what has become
    /// droppable since the last message.
    pub fn is_beyond_mark(&self) -> bool {
        self.pressure
            .as_ref()
            .is_some_and(|pressure| self.bytes() > pressure.mark())
    }

    /// Whether the queues are more than a write-out beyond the mark, even without a message of `bytes`.
    pub(super) fn is_far_beyond_mark(&self, bytes: u64) -> bool {
        self.pressure.as_ref().is_some_and(|pressure| {
            self.bytes().saturating_sub(bytes) > pressure.mark() + 2 * pressure.room.slice()
        })
    }

    /// Whether a few thousand more deliveries could make the largest queues drop.
    pub fn is_near_mark(&self) -> bool {
        self.pressure
            .as_ref()
            .is_some_and(|pressure| !pressure.has_ended_at(self.bytes()))
    }

    /// Like [`Queues::is_near_mark`], but a room that has shrunk does not raise this mark. Nodes refuse publishers in such
    /// a room, so it cannot protect withheld deliveries.
    pub(super) fn is_crowded(&self) -> bool {
        self.room()
            .is_some_and(|room| self.bytes() + 2 * room.slice() >= room.usual_mark())
    }

    pub(super) fn set_room(&mut self, room: Room, now_ms: u64, effects: &mut dyn Effects) {
        if self.pressure.is_none() {
            self.sessions.change_all(|queue| {
                if queue.epoch() != 0 {
                    queue.limits = room.complete(queue.limits);
                }
            });
        }
        let pressure = self.pressure.get_or_insert_default();
        let is_resized = std::mem::replace(&mut pressure.room, room).bytes != room.bytes;
        pressure.retry_bytes = 0;
        self.has_refusing |= room.refuses;
        if is_resized {
            self.keep_all();
        }
        self.drop_beyond_mark(now_ms, effects);
    }

    /// Protects the messages that the queues have now from [`Queues::drop_beyond_mark`].
    pub(super) fn keep_all(&mut self) {
        let kept_bytes = self.bytes();
        if let Some(pressure) = &mut self.pressure {
            (pressure.kept_bytes, pressure.ceiling) = (kept_bytes, 0);
        }
    }

    /// Notes the memory that was freed since the last message.
    #[inline]
    pub(super) fn note_freed_memory(&mut self) {
        let bytes = self.bytes();
        if let Some(pressure) = &mut self.pressure {
            pressure.kept_bytes = pressure.kept_bytes.min(bytes);
            if pressure.ceiling != 0 && pressure.has_ended_at(bytes) {
                (pressure.ceiling, pressure.retry_bytes) = (0, 0);
            }
        }
    }

    /// `None` while no queue can be too large. None is while the queues can use the disk.
    #[inline]
    pub(super) fn shortage(&self) -> Option<Shortage> {
        let (pressure, bytes) = (self.pressure.as_ref()?, self.bytes());
        (bytes > pressure.room.bytes / 2 && !self.uses_disk()).then(|| pressure.shortage_at(bytes))
    }

    /// The bytes that all queues together can gain before this one is short of memory, if it is the largest. It needs
    /// `margin` bytes to go on. `None`: it is spared, or the room is not set.
    pub(super) fn free_memory_for(&self, queue: &Queue, margin: u64, now_ms: u64) -> Option<u64> {
        let pressure = self.pressure.as_ref()?;
        let shortage = pressure.shortage_at(self.bytes());
        if shortage.spares(queue, now_ms, &self.messages) {
            return None;
        }
        let usable = shortage
            .free_bytes
            .saturating_sub(match queue.limits().policy {
                DropPolicy::Refuse => (queue.bytes() + margin) / FREE_FACTOR,
                _ => 0,
            });
        // A queue at the ceiling drops up to a slice at once.
        let below = |ceiling: u64| ceiling.saturating_sub(queue.bytes() + shortage.slice);
        Some(usable.min(shortage.ceiling.map_or(u64::MAX, below)))
    }

    /// Runs `work`. If the queues are beyond the mark although the largest have dropped, only the spared ones may grow
    /// meanwhile. A broadcast adds to a million small queues faster than they can drop, and would fill the whole room.
    pub(super) fn without_overshoot<T>(&mut self, work: impl FnOnce(&mut Queues) -> T) -> T {
        let usual = self.pressure;
        if self.is_beyond_mark()
            && let Some(pressure) = self.pressure.as_mut().filter(|it| it.retry_bytes != 0)
        {
            pressure.ceiling = 1;
        }
        let result = work(self);
        self.pressure = usual;
        result
    }

    /// Frees memory: by writing to disk, or else the largest queues drop messages beyond the mark. Withheld deliveries
    /// go before those.
    #[inline]
    pub(super) fn drop_beyond_mark(&mut self, now_ms: u64, effects: &mut dyn Effects) {
        self.write_out(effects);
        if self.can_evict() {
            self.evict_while_crowded(effects);
        }
        if let Some(shortage) = self.shortage()
            && !self.can_evict()
            && let Some(pressure) = self.pressure
            && self.bytes() > pressure.mark().max(pressure.retry_bytes)
        {
            let goal = pressure.mark() - shortage.slice;
            let goal = goal.max(self.bytes().saturating_sub(2 * SLICE_BYTES_MAX));
            let ceiling = self.shed(goal, shortage, now_ms, effects);
            let has_failed = self.bytes() > goal;
            self.pressure = Some(Pressure {
                ceiling: ceiling.max(1),
                retry_bytes: if has_failed {
                    self.bytes() + shortage.slice
                } else {
                    0
                },
                ..pressure
            });
        }
    }

    /// Drops from the largest queue, again and again, until all together have `goal` bytes. Returns the size at which
    /// the last of them has ended.
    #[cold]
    fn shed(
        &mut self,
        goal: u64,
        shortage: Shortage,
        now_ms: u64,
        effects: &mut dyn Effects,
    ) -> u64 {
        let mut largest = Largest::new(SHRINKS_MAX + 1);
        let (mut ceiling, mut shrinks) = (0, 0);
        while self.bytes() > goal
            && (shrinks < SHRINKS_MAX || !self.bounds_shrinks())
            && let Some(((bytes, session), next_bytes)) = largest.pop(&self.sessions, |queue| {
                !shortage.spares(queue, now_ms, &self.messages)
                    && self
                        .kept_head_bytes(queue)
                        .is_none_or(|kept| queue.bytes() > kept)
            })
        {
            shrinks += 1;
            let lead = bytes - next_bytes;
            let kept = self
                .queue(session)
                .and_then(|queue| self.kept_head_bytes(queue));
            // An earlier step may have left a head with so few messages that it keeps them all.
            if kept.is_some_and(|kept| bytes <= kept) {
                continue;
            }
            let step = lead.max(bytes / STEPS_MAX).min(self.bytes() - goal);
            let step = step.min(bytes - kept.unwrap_or(0));
            if let Some(left) = self.shrink(session, step, Loss::NoRoom, effects) {
                if kept.is_none_or(|kept| left > kept) {
                    largest.push((left, session));
                }
                ceiling = left.max(bytes - lead);
            }
        }
        ceiling
    }

    /// Drops at least one message of a queue, and about `bytes`. Returns its new size; `None`: it can drop nothing.
    pub(super) fn shrink(
        &mut self,
        session: SessionId,
        bytes: u64,
        loss: Loss,
        effects: &mut dyn Effects,
    ) -> Option<u64> {
        let freed = self.shrink_withheld(session, bytes, loss, effects);
        if freed >= bytes.max(1) {
            return self.queue(session).map(Queue::bytes);
        }
        let positions = self.queue(session)?.victims(bytes - freed, &self.messages);
        self.remove(session, &positions, Some(loss), effects);
        self.queue(session)
            .filter(|_| freed > 0 || !positions.is_empty())
            .map(Queue::bytes)
    }
}
