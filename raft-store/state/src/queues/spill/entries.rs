//! The content of the shared files. Each [`Entry`] has its [`Kind`] in the place of the user name.
//!
//! ```text
//! body:      the frame of a message, with its time of arrival
//! list:      owner, then for each place: 0xFF if it has expired, or
//!            u8 stage, u16 packet identifier unless it waits, options, u32 offset and u32 length of the body
//! directory: owner, then the extents that it replaces
//! table:     pairs of u32: the first offset of a list or directory, and its offset in this file
//! owner:     u64 session, u64 spill, u64 first place
//! ```
//!
//! A list names only bodies of its own file, so a file can be judged alone. A thinned file begins with its table.

use std::ops::Range;

use bytes::Bytes;

use super::super::fields::{Fields, Malformed, put_u16, put_u32, put_u64};
use super::super::streams::Entry;
use super::super::{Options, SessionId, Stage};
use super::extent::Extent;
use super::parts::SpillId;

/// Stands in a list for a delivery that thinning has removed.
const GONE: u8 = 0xFF;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Body = 0,
    List = 1,
    Directory = 2,
    Table = 3,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Body, Kind::List, Kind::Directory, Kind::Table];

    pub fn label(self) -> &'static str {
        ["", "l", "d", "t"][self as usize]
    }

    /// The size in the file of an entry with so much content.
    pub fn entry_bytes(self, content_bytes: usize) -> u64 {
        Entry::OVERHEAD_BYTES + (self.label().len() + content_bytes) as u64
    }
}

/// An intact entry of a shared file.
#[derive(Clone, Debug)]
pub struct FileEntry {
    pub(super) kind: Kind,
    pub(super) at_ms: u64,
    pub(super) content: Bytes,
}

impl FileEntry {
    /// The entry with this user name, time and frame.
    ///
    /// # Errors
    /// It is not of a shared file.
    pub fn new(label: &str, at_ms: u64, content: Bytes) -> Result<FileEntry, Malformed> {
        let kind = Kind::ALL.into_iter().find(|kind| kind.label() == label);
        Ok(FileEntry {
            kind: kind.ok_or(Malformed)?,
            at_ms,
            content,
        })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.kind.entry_bytes(self.content.len())
    }
}

/// The beginning of a list or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub session: SessionId,
    pub spill: SpillId,
    pub first_place: u64,
}

impl Owner {
    pub fn append_to(self, out: &mut Vec<u8>) {
        for number in [self.session.0, self.spill.0, self.first_place] {
            put_u64(out, number);
        }
    }

    pub fn read(from: &mut Fields<'_>) -> Result<Owner, Malformed> {
        Ok(Owner {
            session: SessionId(from.u64()?),
            spill: SpillId(from.u64()?),
            first_place: from.counter()?,
        })
    }
}

/// One delivery of a list, or of a load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item<'a> {
    pub stage: Stage,
    pub packet_id: u16,
    pub options: Options<'a>,
    /// In a list, the offset of the body. In a load, its position among the bodies of the record.
    pub body: u32,
    pub body_bytes: u32,
}

impl<'a> Item<'a> {
    pub fn append(item: Option<Self>, out: &mut Vec<u8>) {
        let Some(item) = item else {
            return out.push(GONE);
        };
        out.push(item.stage as u8);
        if item.stage != Stage::Waiting {
            put_u16(out, item.packet_id);
        }
        item.options.append_to(out);
        put_u32(out, item.body);
        put_u32(out, item.body_bytes);
    }

    fn read(from: &mut Fields<'a>) -> Result<Option<Self>, Malformed> {
        if let [GONE, rest @ ..] = from.0 {
            from.0 = rest;
            return Ok(None);
        }
        let stage = Stage::read(from)?;
        Ok(Some(Item {
            stage,
            packet_id: if stage == Stage::Waiting {
                0
            } else {
                from.u16()?
            },
            options: Options::read(from)?,
            body: from.u32()?,
            body_bytes: from.u32()?,
        }))
    }

    pub fn read_all(mut from: Fields<'a>) -> Result<Vec<Option<Self>>, Malformed> {
        let mut items = Vec::new();
        while !from.is_empty() {
            items.push(Item::read(&mut from)?);
        }
        Ok(items)
    }

    /// The offset behind the entry of its body.
    pub fn body_end(self) -> u64 {
        u64::from(self.body) + Kind::Body.entry_bytes(self.body_bytes as usize)
    }
}

pub(super) struct List<'a> {
    pub owner: Owner,
    /// One for each place.
    pub items: Vec<Option<Item<'a>>>,
}

impl<'a> List<'a> {
    pub fn parse(content: &'a [u8]) -> Result<Self, Malformed> {
        let mut from = Fields(content);
        Ok(List {
            owner: Owner::read(&mut from)?,
            items: Item::read_all(from)?,
        })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.owner.append_to(&mut out);
        for item in &self.items {
            Item::append(*item, &mut out);
        }
        out
    }

    pub fn places(&self) -> Range<u64> {
        self.owner.first_place..self.owner.first_place + self.items.len() as u64
    }
}

pub(super) struct Directory {
    pub owner: Owner,
    pub extents: Vec<Extent>,
}

impl Directory {
    pub fn parse(content: &[u8]) -> Result<Self, Malformed> {
        let mut from = Fields(content);
        let owner = Owner::read(&mut from)?;
        let mut extents = Vec::new();
        while !from.is_empty() {
            extents.push(Extent::read(&mut from)?);
        }
        Ok(Directory { owner, extents })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.owner.append_to(&mut out);
        self.extents.iter().for_each(|it| it.append_to(&mut out));
        out
    }

    pub fn places(&self) -> Range<u64> {
        let last = self.extents.last();
        self.owner.first_place..last.map_or(0, |extent| extent.places().end)
    }
}

/// The rows of a table. Both columns ascend.
pub(super) struct Table<'a>(&'a [[u8; Table::ROW_BYTES]]);

impl<'a> Table<'a> {
    pub const ROW_BYTES: usize = 8;

    pub fn parse(content: &'a [u8]) -> Self {
        Table(content.as_chunks().0)
    }

    pub fn append_row(first_offset: u32, offset: u32, out: &mut Vec<u8>) {
        put_u64(out, u64::from(first_offset) << 32 | u64::from(offset));
    }

    fn row(bytes: [u8; Table::ROW_BYTES]) -> (u32, u32) {
        let row = u64::from_le_bytes(bytes);
        ((row >> 32) as u32, row as u32)
    }

    /// The present offset of the entry that was first written at this one. `None`: all its deliveries have expired.
    pub fn offset_of(&self, first_offset: u32) -> Option<u32> {
        let found = (self.0).binary_search_by_key(&first_offset, |row| Self::row(*row).0);
        Some(Self::row(self.0[found.ok()?]).1)
    }

    /// The inverse of [`Table::offset_of`].
    pub fn first_offset_of(&self, offset: u32) -> Option<u32> {
        let found = (self.0).binary_search_by_key(&offset, |row| Self::row(*row).1);
        Some(Self::row(self.0[found.ok()?]).0)
    }
}
