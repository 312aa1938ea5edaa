//! The place of deliveries in the files.

use std::ops::Range;

use super::super::fields::{Fields, Malformed, put_u32, put_u64};

/// The place of a list or directory in the files. It stays valid when its file is thinned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Address {
    pub file: u32,
    pub offset: u32,
}

/// The two runs of extents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    /// An earlier connection was sent these deliveries. They keep packet identifier and stage, and never expire here.
    Begun = 0,
    Waiting = 1,
}

/// Consecutive places of a spill. Its entry may begin with earlier places, which have left the spill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub at: Address,
    pub first: u64,
    pub count: u32,
    /// 0: the entry is a list of deliveries. Otherwise it is a directory of extents one level below.
    pub level: u8,
    pub section: Section,
}

impl Extent {
    pub fn places(self) -> Range<u64> {
        self.first..self.first + u64::from(self.count)
    }

    /// The part from `place` on. `None`: it is empty.
    pub fn starting_at(self, place: u64) -> Option<Extent> {
        let first = place.max(self.first);
        let count = self.places().end.saturating_sub(first) as u32;
        (count > 0).then_some(Extent {
            first,
            count,
            ..self
        })
    }

    pub fn append_to(self, out: &mut Vec<u8>) {
        put_u32(out, self.at.file);
        put_u32(out, self.at.offset);
        put_u64(out, self.first);
        put_u32(out, self.count);
        out.extend([self.level, self.section as u8]);
    }

    pub fn read(from: &mut Fields<'_>) -> Result<Extent, Malformed> {
        Ok(Extent {
            at: Address {
                file: from.u32()?,
                offset: from.u32()?,
            },
            first: from.counter()?,
            count: from.u32()?,
            level: from.u8()?,
            section: match from.u8()? {
                0 => Section::Begun,
                1 => Section::Waiting,
                _ => return Err(Malformed),
            },
        })
    }
}
