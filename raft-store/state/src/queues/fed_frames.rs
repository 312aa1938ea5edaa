//! Holds a large message from a stream once, however many readers have it in their queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Frame;

/// A smaller frame is not worth an entry in the index.
pub(super) const SHARED_FRAME_BYTES_MIN: usize = 2 << 10;

/// The messages of all fed deliveries. It follows from them, so it is equal on all nodes and in no snapshot.
#[derive(Clone, Debug, Default)]
pub(super) struct FedFrames {
    /// The number of deliveries with each large frame.
    holders: BTreeMap<Arc<[u8]>, u32>,
    /// The sum of the deliveries' weights, in which each counts its whole frame.
    pub weight: u64,
    /// The part of `weight` that sharing saves.
    saved_bytes: u64,
}

impl FedFrames {
    /// The memory of the deliveries and their messages.
    pub fn bytes(&self) -> u64 {
        self.weight - self.saved_bytes
    }

    /// Counts a delivery of this weight. Replaces its frame if an equal one is known.
    pub fn add(&mut self, frame: &mut Frame, weight: u64) {
        self.weight += weight;
        if frame.len() < SHARED_FRAME_BYTES_MIN {
            return;
        }
        let entry = self.holders.entry(frame.detached());
        *frame = Frame::whole(Arc::clone(entry.key()));
        let holders = entry.or_default();
        self.saved_bytes += if *holders > 0 { frame.len() as u64 } else { 0 };
        *holders += 1;
    }

    #[inline(never)]
    pub fn subtract(&mut self, frame: &[u8], weight: u64) {
        self.weight -= weight;
        if frame.len() < SHARED_FRAME_BYTES_MIN {
            return;
        }
        match self.holders.get_mut(frame) {
            Some(holders @ 2..) => {
                *holders -= 1;
                self.saved_bytes -= frame.len() as u64;
            }
            _ => _ = self.holders.remove(frame),
        }
    }
}
