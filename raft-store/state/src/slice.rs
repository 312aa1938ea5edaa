//! The amount of work that is done at once under the lock of the table or of the queues.
//!
//! Messages wait for these locks, and for the thread that applies the logs. So a job that grows with the number of
//! sessions does one slice, keeps its place, and lets others run before the next slice.

/// The steps that are left of one slice. A step reads or changes one item, and takes a few microseconds at most.
#[derive(Debug)]
pub struct Slice {
    steps_left: usize,
}

impl Slice {
    /// The steps of a slice. Applying the table depends on this number, so another one needs a new protocol version.
    pub const STEPS: usize = 2_048;

    /// A slice that is never full, for work that must be complete within one log entry.
    pub(crate) fn unlimited() -> Slice {
        Slice {
            steps_left: usize::MAX,
        }
    }

    /// Whether another item may begin. The last item can exceed the slice, so that a large one is done, too.
    pub fn has_room(&self) -> bool {
        self.steps_left > 0
    }

    /// Counts the steps of an item.
    pub fn spend(&mut self, steps: usize) {
        self.steps_left = self.steps_left.saturating_sub(steps);
    }

    /// Counts the steps of an item, and returns whether the slice had room for it.
    pub fn admit(&mut self, steps: usize) -> bool {
        let had_room = self.has_room();
        self.spend(steps);
        had_room
    }
}

impl Default for Slice {
    fn default() -> Slice {
        Slice {
            steps_left: Slice::STEPS,
        }
    }
}
