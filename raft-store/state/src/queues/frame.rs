//! The bytes of a message, which may share an allocation with the other messages of its proposal.

use std::ops::{Deref, Range};
use std::sync::Arc;

/// An encoded publication.
#[derive(Clone, Debug)]
pub struct Frame {
    block: Arc<[u8]>,
    range: Range<u32>,
}

impl Frame {
    /// A frame with memory of its own.
    pub fn copy_of(bytes: &[u8]) -> Frame {
        Frame::whole(bytes.into())
    }

    pub(super) fn whole(block: Arc<[u8]>) -> Frame {
        let range = 0..block.len() as u32;
        Frame { block, range }
    }

    /// `block` is a copy of `records`, and `bytes` is a part of `records`.
    pub(super) fn part_of(block: &Arc<[u8]>, records: &[u8], bytes: &[u8]) -> Frame {
        let part = records.subslice_range(bytes).expect("a part of them");
        Frame {
            block: Arc::clone(block),
            range: part.start as u32..part.end as u32,
        }
    }

    pub(super) fn is_part_of(&self, block: &Arc<[u8]>) -> bool {
        Arc::ptr_eq(&self.block, block)
    }

    /// Moves the bytes out of their block, so that a holder outside the state pins nothing else.
    pub fn detach(&mut self) {
        (self.block, self.range) = (self.detached(), 0..self.range.len() as u32);
    }

    /// The bytes in an allocation that holds nothing else, for a caller that keeps them.
    pub fn detached(&self) -> Arc<[u8]> {
        match self.range.len() == self.block.len() {
            true => Arc::clone(&self.block),
            false => Arc::from(&**self),
        }
    }
}

impl Deref for Frame {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.block[self.range.start as usize..self.range.end as usize]
    }
}
