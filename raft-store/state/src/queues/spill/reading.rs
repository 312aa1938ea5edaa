//! Finds the next deliveries of a spill in the files. The caller reads the entries, and holds no lock meanwhile.

use bytes::Bytes;

use super::super::fields::{Fields, Malformed};
use super::super::streams::StreamId;
use super::super::{ImportedDelivery, Queues, SessionId, Stage};
use super::entries::{Directory, FileEntry, Item, Kind, List, Table};
use super::extent::{Extent, Section};
use super::files::{FileIds, first_id_of};
use super::parts::{FRONT_PLACES, Spill, SpillId};
use super::tally::{Class, Tally};

/// One load passes at most so many places, and reads at most this much of expired messages.
const PASSED_PLACES_MAX: u64 = 65_536;
const EXPIRED_BYTES_MAX: u64 = 4 << 20;
/// Bodies that are at most this far apart share one read of the disk.
const READ_GAP_BYTES_MAX: u64 = 8 << 10;

/// Reads the shared files.
pub trait ReadEntry {
    /// Why an entry cannot be read at present.
    type Error;

    /// The entry at `offset`. The caller will soon want the bytes up to `until`, too. `None`: no member has it intact.
    ///
    /// # Errors
    /// The file awaits its repair, or no longer exists.
    fn entry_at(
        &mut self,
        file: StreamId,
        offset: u64,
        until: u64,
    ) -> Result<Option<FileEntry>, Self::Error>;
}

/// How much of a spill one load takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Portion {
    /// Deliveries for the head: at least one, and none more once they take this much memory.
    Deliveries(u64),
    /// The deliveries of the next list.
    List,
    /// Only the deliveries that a full queue has given up.
    Doomed,
    /// Waiting deliveries of about this size, which are dropped for lack of disk space.
    Evicted(u64),
}

/// A body that a load has read.
#[derive(Clone, Debug)]
pub(super) struct Body {
    /// Its file and offset.
    pub place: (StreamId, u32),
    pub at_ms: u64,
    pub frame: Bytes,
}

/// The deliveries that leave the front of one spill. [`Loads`](super::Loads) makes a record of several.
#[derive(Clone, Debug)]
pub struct Load {
    pub(super) session: SessionId,
    pub(super) spill: SpillId,
    pub(super) revision: u32,
    pub(super) first_place: u64,
    pub(super) place_count: u64,
    /// The doomed and expired deliveries, or the evicted ones.
    pub(super) passed: Tally,
    pub(super) is_eviction: bool,
    pub(super) damaged: Tally,
    /// The memory that the tail may fill in the head, if nothing is left on disk.
    pub(super) tail_bytes: u64,
    /// Encoded [`Item`]s, each with the body at its position.
    pub(super) items: Vec<u8>,
    pub(super) bodies: Vec<Body>,
    loaded_bytes: u64,
}

impl Load {
    /// Whether its record would change nothing.
    pub fn is_empty(&self) -> bool {
        self.place_count == 0 && self.tail_bytes == 0
    }

    /// Its deliveries, in order.
    pub fn deliveries(&self) -> impl Iterator<Item = ImportedDelivery<'_>> {
        let items = Item::read_all(Fields(&self.items)).expect("a load has encoded its items");
        let all = items.into_iter().flatten().zip(&self.bodies);
        all.map(|(item, body)| ImportedDelivery {
            stage: item.stage,
            packet_id: item.packet_id,
            options: item.options,
            at_ms: body.at_ms,
            frame: &body.frame,
        })
    }

    fn is_complete(&self, portion: Portion) -> bool {
        self.place_count >= PASSED_PLACES_MAX
            || match portion {
                Portion::Deliveries(bytes) => {
                    self.loaded_bytes >= bytes.max(1) || self.passed.bytes >= EXPIRED_BYTES_MAX
                }
                Portion::List => self.place_count > 0,
                Portion::Doomed => false,
                Portion::Evicted(bytes) => self.passed.bytes >= bytes,
            }
    }
}

/// One section of a spill, as the state had it. Each load continues behind the one before.
#[derive(Debug)]
pub struct SpillReader {
    session: SessionId,
    spill: SpillId,
    revision: u32,
    /// The extents that are left, the next one last.
    extents: Vec<Extent>,
    doomed: [u64; 2],
    /// Whether the tail follows these extents.
    reaches_tail: bool,
    files: FileIds,
    /// The table of the thinned file that was read last.
    table: Option<(StreamId, Bytes)>,
}

/// The result of looking for the entry of an extent.
enum Found {
    Entry(StreamId, FileEntry),
    /// Thinning has removed all its deliveries, and has counted them.
    Expired,
    Lost,
}

impl Queues {
    /// The reader of the deliveries that an earlier connection has begun.
    pub fn begun_reader(&self, spill: &Spill) -> SpillReader {
        self.reader_of(spill, Section::Begun)
    }

    /// The reader of the deliveries that wait on disk.
    pub fn waiting_reader(&self, spill: &Spill) -> SpillReader {
        self.reader_of(spill, Section::Waiting)
    }

    fn reader_of(&self, spill: &Spill, section: Section) -> SpillReader {
        let extents = spill.extents_of(section);
        let is_last = extents.len() == spill.extents().len();
        SpillReader {
            session: spill.session(),
            spill: spill.id(),
            revision: spill.revision(),
            extents: extents.iter().rev().copied().collect(),
            doomed: match section {
                Section::Begun => [0; 2],
                Section::Waiting => spill.doomed(),
            },
            reaches_tail: is_last,
            files: self.spills.files.ids(),
            table: None,
        }
    }
}

impl SpillReader {
    /// The session of its queue.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Whether no place is left.
    pub fn is_finished(&self) -> bool {
        self.extents.is_empty()
    }

    /// Reads the next deliveries. `has_expired` judges a waiting message by its time of arrival and its frame.
    ///
    /// # Errors
    /// Those of `files`. The reader is then of no further use.
    pub fn load<F: ReadEntry>(
        &mut self,
        portion: Portion,
        files: &mut F,
        has_expired: &dyn Fn(u64, &[u8]) -> bool,
    ) -> Result<Load, F::Error> {
        let mut load = Load {
            session: self.session,
            spill: self.spill,
            revision: self.revision,
            first_place: self.extents.last().map_or(0, |extent| extent.first),
            place_count: 0,
            passed: Tally::default(),
            is_eviction: matches!(portion, Portion::Evicted(_)),
            damaged: Tally::default(),
            tail_bytes: 0,
            items: Vec::new(),
            bodies: Vec::new(),
            loaded_bytes: 0,
        };
        while !load.is_complete(portion)
            && let Some(extent) = self.extents.pop()
        {
            let Found::Entry(file, entry) = self.find(extent, files)? else {
                load.place_count += u64::from(extent.count);
                continue;
            };
            let passed = match entry.kind {
                Kind::Directory => self.open_directory(extent, &entry).map(|()| None),
                _ => self.parse_list(extent, &entry).map(Some),
            };
            match passed {
                Ok(None) => {}
                Ok(Some(items)) => {
                    let count =
                        self.take((file, &items), portion, files, has_expired, &mut load)?;
                    load.place_count += count;
                    if let Some(rest) = extent.starting_at(extent.first + count) {
                        self.extents.push(rest);
                        break;
                    }
                }
                // The state counts these deliveries as damaged when it reaches the end of the section.
                Err(Malformed) => load.place_count += u64::from(extent.count),
            }
        }
        if let Portion::Deliveries(bytes) = portion
            && self.reaches_tail
            && self.is_finished()
        {
            load.tail_bytes = bytes.saturating_sub(load.loaded_bytes);
        }
        Ok(load)
    }

    /// The rank of the next list among those of all spills. `None`: no place is left.
    ///
    /// The lists of a spill have ascending addresses, but for those that have returned from its head. These rank first.
    pub(super) fn next_list<F: ReadEntry>(
        &mut self,
        files: &mut F,
    ) -> Result<Option<(bool, u32, u32)>, F::Error> {
        while let Some(extent) = self.extents.pop_if(|extent| extent.level > 0) {
            if let Found::Entry(_, entry) = self.find(extent, files)? {
                // The deliveries of a malformed directory are lost, as in a load.
                let _: Result<(), Malformed> = self.open_directory(extent, &entry);
            }
        }
        // The readers of a whole fleet wait for their turns, so none may keep a table.
        self.table = None;
        let rank = |it: &Extent| (it.first < FRONT_PLACES, it.at.file, it.at.offset);
        Ok(self.extents.last().map(rank))
    }

    fn find<F: ReadEntry>(&mut self, extent: Extent, files: &mut F) -> Result<Found, F::Error> {
        let Some(&file) = self.files.get(&extent.at.file) else {
            return Ok(Found::Expired);
        };
        let mut offset = extent.at.offset;
        if file != first_id_of(extent.at.file) {
            let table = match self.table.take() {
                Some((known, table)) if known == file => table,
                _ => match files.entry_at(file, 0, 0)? {
                    Some(entry) => entry.content,
                    None => return Ok(Found::Lost),
                },
            };
            let moved = Table::parse(&table).offset_of(offset);
            self.table = Some((file, table));
            let Some(moved) = moved else {
                return Ok(Found::Expired);
            };
            offset = moved;
        }
        let entry = files.entry_at(file, offset.into(), 0)?;
        Ok(entry.map_or(Found::Lost, |entry| Found::Entry(file, entry)))
    }

    fn open_directory(&mut self, extent: Extent, entry: &FileEntry) -> Result<(), Malformed> {
        let directory = Directory::parse(&entry.content)?;
        let is_below = |child: &Extent| child.level < extent.level;
        if directory.owner.spill != self.spill
            || directory.places().end != extent.places().end
            || !directory.extents.iter().all(is_below)
        {
            return Err(Malformed);
        }
        let children = directory.extents.into_iter().rev();
        (self.extents).extend(children.filter_map(|child| child.starting_at(extent.first)));
        Ok(())
    }

    /// The items for the places of the extent.
    fn parse_list<'e>(
        &self,
        extent: Extent,
        entry: &'e FileEntry,
    ) -> Result<Vec<Option<Item<'e>>>, Malformed> {
        let mut list = List::parse(&entry.content)?;
        let places = list.places();
        if list.owner.spill != self.spill
            || places.end != extent.places().end
            || places.start > extent.first
        {
            return Err(Malformed);
        }
        list.items.drain(..(extent.first - places.start) as usize);
        Ok(list.items)
    }

    /// Adds the first items to the load. Returns how many places it has passed.
    fn take<F: ReadEntry>(
        &mut self,
        (file, items): (StreamId, &[Option<Item<'_>>]),
        portion: Portion,
        files: &mut F,
        has_expired: &dyn Fn(u64, &[u8]) -> bool,
        load: &mut Load,
    ) -> Result<u64, F::Error> {
        let mut read_until = 0;
        for (position, item) in items.iter().enumerate() {
            let Some(item) = item else {
                continue;
            };
            let tally = Tally::of(item.options, item.body_bytes as usize);
            let doomed = &mut self.doomed[Class::of(item.options.qos) as usize];
            if load.is_complete(portion) || (portion == Portion::Doomed && *doomed == 0) {
                return Ok(position as u64);
            }
            let bytes = match portion {
                Portion::Deliveries(bytes) => bytes,
                Portion::List => u64::MAX,
                Portion::Doomed | Portion::Evicted(_) => {
                    *doomed = doomed.saturating_sub(1);
                    load.passed.add(tally);
                    continue;
                }
            };
            if *doomed > 0 {
                *doomed -= 1;
                load.passed.add(tally);
                continue;
            }
            if !(u64::from(item.body)..=read_until).contains(&item.body_end()) {
                read_until = end_of_run(&items[position..], bytes);
            }
            match files.entry_at(file, item.body.into(), read_until)? {
                None => load.damaged.add(tally),
                Some(body)
                    if item.stage == Stage::Waiting && has_expired(body.at_ms, &body.content) =>
                {
                    load.passed.add(tally);
                }
                Some(body) => {
                    Item::append(Some(*item), &mut load.items);
                    load.loaded_bytes += tally.bytes;
                    load.bodies.push(Body {
                        place: (file, item.body),
                        at_ms: body.at_ms,
                        frame: body.content,
                    });
                }
            }
        }
        Ok(items.len() as u64)
    }
}

/// The offset up to which the bodies of these items follow each other closely, within about `bytes_max`.
fn end_of_run(items: &[Option<Item<'_>>], bytes_max: u64) -> u64 {
    let mut bodies = items.iter().flatten();
    let Some(first) = bodies.next() else {
        return 0;
    };
    let mut end = first.body_end();
    for item in bodies {
        let is_near = (end..end + READ_GAP_BYTES_MAX).contains(&item.body.into());
        if !is_near || end - u64::from(first.body) >= bytes_max {
            break;
        }
        end = item.body_end();
    }
    end
}
