//! The form of a stored message's id. The queues keep only the numbers for it, and know nothing of ids.

use crate::streams::Salts;
use raftmq_mqtt::stream_filter::Salt;

impl Salts {
    /// The salt for the id of the message with this number and time.
    pub fn of(&self, sequence: u64, written_ms: u64) -> Salt {
        match self.number_of(sequence, written_ms) {
            0 => Salt::Absent,
            number if self.folded_from.is_some_and(|first| first <= sequence) => {
                Salt::Folded(number)
            }
            number => Salt::Separate(number),
        }
    }
}
