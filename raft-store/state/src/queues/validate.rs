//! Recomputes the sums and indexes of the state from its queues. Tests and the simulation call this; it reads everything.

use rustc_hash::FxHashMap;

use super::messages::Slot;
use super::{Delivery, Queue, Queues, SessionId, Stage};

/// An invariant that does not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the queues break an invariant: {0}")]
pub struct Broken(&'static str);

pub(super) fn require(holds: bool, invariant: &'static str) -> Result<(), Broken> {
    if holds {
        Ok(())
    } else {
        Err(Broken(invariant))
    }
}

impl Queues {
    /// Checks all sums, and the invariants between the parts of each queue.
    ///
    /// # Errors
    /// The first invariant that does not hold.
    pub fn validate(&self) -> Result<(), Broken> {
        let mut recounted = Queues::default();
        for (session, queue) in self.iter() {
            self.validate_queue(session, queue)?;
            recounted.sums.add(queue);
            recounted.unreleased.add(queue);
            recounted.withheld.add(session, queue);
        }
        self.request_keys.validate()?;
        let (sums, expected) = (&self.sums, &recounted.sums);
        require(sums.users == expected.users, "the bytes of each user")?;
        require(sums.spills == expected.spills, "the sums of the spills")?;
        let has_fed = sums.offline_fed_bytes == expected.offline_fed_bytes;
        require(has_fed, "the fed bytes of offline sessions")?;
        let has_ids = self.unreleased == recounted.unreleased;
        require(has_ids, "the sums of unreleased identifiers")?;
        let has_index = self.withheld == recounted.withheld;
        require(has_index, "the index of withheld deliveries")?;
        let counts_on = |queues: &Queues, node| {
            let mut all = queues.offline_by_node().iter();
            all.find(|it| it.0 == node).map_or_default(|it| it.1)
        };
        for (node, _) in [self, &recounted]
            .into_iter()
            .flat_map(Queues::offline_by_node)
        {
            let has_counts = counts_on(self, *node) == counts_on(&recounted, *node);
            require(has_counts, "the counts of offline sessions")?;
        }
        self.validate_files()?;
        self.validate_messages()
    }

    fn validate_queue(&self, session: SessionId, queue: &Queue) -> Result<(), Broken> {
        let withheld = queue.withheld().map(|withheld| &withheld.delivery);
        let weights = queue.after(0).chain(withheld);
        let bytes: u64 = weights.map(|it| self.messages.weight(it)).sum();
        require(queue.bytes() == bytes, "the bytes of a head")?;
        require(
            queue.has_true_shortcuts(),
            "a head's count of QoS 0, and its flag for a spill",
        )?;
        let fed_count = queue.after(0).filter(|it| it.is_fed()).count();
        require(queue.fed().count == fed_count, "the fed count of a head")?;
        let numbers = queue.after(0).map(|it| it.number);
        require(
            numbers.is_sorted_by(|a, b| a < b),
            "the numbers of a head ascend",
        )?;
        let has_own_spill = self.own_spill_of(queue).map(|spill| spill.session());
        let is_linked = has_own_spill == queue.has_own_spill().then_some(session);
        require(is_linked, "a queue and its own spill name each other")?;
        let Some(spill) = queue.spill() else {
            return Ok(());
        };
        require(spill.session() == session, "a spill names its queue")?;
        let is_begun = |delivery: &Delivery| delivery.stage != Stage::Waiting;
        require(
            spill.begun_count() == 0 || queue.after(0).all(is_begun),
            "no unsent delivery overtakes a begun one on disk",
        )?;
        spill.validate(&self.messages)
    }

    fn validate_files(&self) -> Result<(), Broken> {
        let ids = self.segment_lists().map(|list| list.id);
        require(ids.is_sorted_by(|a, b| a < b), "the ids of files ascend")?;
        let lists = self.segment_lists().filter(|list| list.id.is_spill());
        let sizes = lists.flat_map(|list| list.segments).map(|it| it.bytes);
        let has_sum = sizes.sum::<u64>() == self.spilled_file_bytes();
        require(has_sum, "the size of the files of spills")?;
        let is_needed = self.has_spills() || self.spills.file_bytes() == 0;
        require(is_needed, "the last spill takes all files with it")
    }

    fn validate_messages(&self) -> Result<(), Broken> {
        let of_queues = self.iter().flat_map(|(_, queue)| {
            let withheld = queue.withheld().map(|withheld| &withheld.delivery);
            let tail = queue.spill().into_iter().flat_map(|it| it.tail_after(0));
            queue.after(0).chain(withheld).chain(tail)
        });
        let copies = self.own_spills().iter().flat_map(|spill| spill.copies());
        let broadcasts = self.broadcasts.iter().map(|waiting| &waiting.delivery);
        let mut holders = FxHashMap::<Slot, u32>::default();
        let mut bytes = 0;
        for delivery in of_queues
            .chain(copies)
            .chain(broadcasts)
            .chain(self.orphans())
        {
            *holders.entry(delivery.slot).or_default() += 1;
            bytes += delivery.bytes();
        }
        require(
            self.messages.is_held_by(&holders, bytes),
            "the holders and the bytes of the messages",
        )
    }
}
