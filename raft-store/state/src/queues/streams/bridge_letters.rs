//! The dead letters of a bridge: the sequence numbers of the messages that it has skipped. The messages stay in the stream.
//!
//! One forbidden topic can make millions of them, so the numbers are bits in blocks of 64.

use super::super::fields::{Fields, Malformed, put_u64};
use super::LetterOrder;

const BLOCK_BITS: u64 = 64;
/// With this many blocks, which take 4 MiB, a bridge skips no further message.
const BLOCKS_MAX: usize = 1 << 18;

/// The dead letters of one bridge, and the operator's orders that it has yet to execute.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BridgeLetters {
    /// The first number of each block, ascending, and its bits. No block is empty.
    blocks: Vec<(u64, u64)>,
    /// One bit for each [`LetterOrder`].
    orders: u8,
    /// Whether the letters count as unread, so that a stream which refuses publishers keeps them. Only under protocol
    /// version 16.
    pub(super) are_kept: bool,
}

/// Encodes sequence numbers as the blocks of [`StreamRecord::BridgeLetters`](super::StreamRecord::BridgeLetters).
pub fn encode_letters(numbers: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    for number in numbers {
        put_u64(&mut out, number - number % BLOCK_BITS);
        put_u64(&mut out, 1 << (number % BLOCK_BITS));
    }
    out
}

/// Leaves out the blocks that no encoder writes.
fn decode(encoded: &[u8]) -> impl Iterator<Item = (u64, u64)> {
    let pairs = encoded.as_chunks::<8>().0.as_chunks::<2>().0.iter();
    pairs
        .map(|[first, bits]| (u64::from_le_bytes(*first), u64::from_le_bytes(*bits)))
        .filter(|(first, bits)| first.is_multiple_of(BLOCK_BITS) && *bits != 0)
}

impl BridgeLetters {
    fn blocks_from(&self, lowest: u64) -> impl ExactSizeIterator<Item = (u64, u64)> {
        let start = self
            .blocks
            .partition_point(|(first, _)| first / BLOCK_BITS < lowest / BLOCK_BITS);
        let blocks = self.blocks[start..].iter();
        blocks
            .map(move |(first, bits)| (*first, bits & (u64::MAX << lowest.saturating_sub(*first))))
    }

    /// The numbers from `lowest` on, ascending.
    pub fn numbers_from(&self, lowest: u64) -> impl Iterator<Item = u64> {
        self.blocks_from(lowest).flat_map(|(first, bits)| {
            let set = (0..BLOCK_BITS).filter(move |bit| bits & (1 << bit) != 0);
            set.map(move |bit| first + bit)
        })
    }

    /// The count of the numbers from `lowest` on.
    pub fn count_from(&self, lowest: u64) -> u64 {
        self.blocks_from(lowest)
            .map(|(_, bits)| u64::from(bits.count_ones()))
            .sum()
    }

    /// The number behind the highest one; 0: there is none.
    pub fn end(&self) -> u64 {
        self.blocks.last().map_or(0, |(first, bits)| {
            first.saturating_add(u64::from(bits.ilog2()) + 1)
        })
    }

    /// Whether the proposer must add no letter, in a stream that begins at `oldest`.
    pub fn is_full(&self, oldest: u64) -> bool {
        self.blocks_from(oldest).len() >= BLOCKS_MAX
    }

    /// Whether the bridge has yet to execute this order.
    pub fn has_order(&self, order: LetterOrder) -> bool {
        self.orders & order.bit() != 0
    }

    /// All numbers, in the form of [`encode_letters`].
    pub fn encoded(&self) -> Vec<u8> {
        let numbers = self.blocks.iter().flat_map(|(first, bits)| [first, bits]);
        numbers.flat_map(|number| number.to_le_bytes()).collect()
    }

    pub(super) fn bytes(&self) -> u64 {
        (size_of::<Self>() + size_of_val(&*self.blocks)) as u64
    }

    pub(super) fn order(&mut self, order: LetterOrder) {
        match order {
            LetterOrder::Discard => self.blocks = Vec::new(),
            LetterOrder::Resend | LetterOrder::Skip => self.orders |= order.bit(),
        }
    }

    pub(super) fn change(&mut self, added: &[u8], removed: &[u8], executed: u8) {
        self.orders &= !executed;
        for (first, bits) in decode(removed) {
            if let Ok(at) = self.blocks.binary_search_by_key(&first, |block| block.0) {
                self.blocks[at].1 &= !bits;
            }
        }
        if !removed.is_empty() {
            self.blocks.retain(|(_, bits)| *bits != 0);
        }
        for (first, bits) in decode(added) {
            match self.blocks.binary_search_by_key(&first, |block| block.0) {
                Ok(at) => self.blocks[at].1 |= bits,
                Err(at) => self.blocks.insert(at, (first, bits)),
            }
        }
    }

    /// Forgets the letters that the stream has dropped, and returns their count.
    pub(super) fn forget_below(&mut self, oldest: u64) -> u64 {
        if self
            .numbers_from(0)
            .next()
            .is_none_or(|lowest| lowest >= oldest)
        {
            return 0;
        }
        let before = self.count_from(0);
        self.blocks = self
            .blocks_from(oldest)
            .filter(|(_, bits)| *bits != 0)
            .collect();
        before - self.count_from(0)
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        out.extend([self.orders, self.are_kept.into()]);
        out.extend(self.encoded());
    }

    /// Reads all that is left of `from`.
    pub(super) fn read(from: &mut Fields<'_>) -> Result<BridgeLetters, Malformed> {
        let mut letters = BridgeLetters {
            orders: from.u8()?,
            are_kept: from.u8()? != 0,
            blocks: Vec::new(),
        };
        letters.change(std::mem::take(&mut from.0), &[], 0);
        Ok(letters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_letters_are_an_exact_set_that_outlasts_a_snapshot() {
        let mut letters = BridgeLetters::default();
        letters.change(&encode_letters(&[200, 1, 63, 64, 70, 64, 130]), &[], 0);
        letters.change(&[], &encode_letters(&[130, 2]), 0);
        assert_eq!(Vec::from_iter(letters.numbers_from(2)), [63, 64, 70, 200]);
        assert_eq!((letters.count_from(65), letters.end()), (2, 201));
        assert_eq!(letters.forget_below(65), 3);
        letters.order(LetterOrder::Resend);
        let mut bytes = Vec::new();
        letters.append_to(&mut bytes);
        assert_eq!(
            BridgeLetters::read(&mut Fields(&bytes)).as_ref(),
            Ok(&letters)
        );
        letters.change(&[], &[], LetterOrder::Resend.bit());
        assert!(!letters.has_order(LetterOrder::Resend));
    }

    #[test]
    fn dropped_letters_make_room() {
        let numbers = Vec::from_iter((0..BLOCKS_MAX as u64).map(|block| block * BLOCK_BITS));
        let mut letters = BridgeLetters::default();
        letters.change(&encode_letters(&numbers), &[], 0);
        assert!(letters.is_full(0) && !letters.is_full(BLOCK_BITS));
    }
}
