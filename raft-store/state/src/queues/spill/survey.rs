//! Finds the part of a shared file that is still needed.
//!
//! The state counts no references. A list or directory is *live* while its spill has one of its places, and a body while
//! a live delivery names it. A spill never gets a place back, so an outdated view keeps too much, and never too little.

use std::collections::BTreeMap;
use std::ops::Range;

use super::super::fields::{Malformed, put_bytes, put_u64};
use super::super::{Queues, SessionId, Stage};
use super::entries::{Directory, FileEntry, Item, Kind, List, Owner, Table};
use super::parts::SpillId;
use super::tally::Tally;
use super::{ReadEntry, SpillFile, SpillRecord};

/// So many witnesses stand for the live part of a file.
const WITNESSES: u64 = 16;
/// About the size of a delivery in a list.
const ITEM_BYTES: u64 = 10;

/// Answers a survey's questions about the state. Each answer may come from a later state than the one before.
pub trait Judge {
    /// See [`Queues::first_live_place`].
    fn first_live_place(
        &mut self,
        session: SessionId,
        spill: SpillId,
        places: Range<u64>,
    ) -> Option<u64>;

    /// When a message that has arrived at `at_ms` expires in the queue of this session. `None`: never.
    fn expiry_ms(&mut self, session: SessionId, at_ms: u64, frame: &[u8]) -> Option<u64>;
}

/// A live delivery of a file. When it has gone, so has about an equal part of the file, which needs no read to know.
#[derive(Clone, Copy, Debug)]
pub struct Witness {
    session: SessionId,
    spill: SpillId,
    place: u64,
    expiry_ms: u64,
}

impl Queues {
    /// The first of these places that the spill still has.
    pub fn first_live_place(
        &self,
        session: SessionId,
        spill: SpillId,
        places: Range<u64>,
    ) -> Option<u64> {
        self.spill_named(session, spill)?.first_live_place(&places)
    }

    /// Whether the delivery of a witness is still in its spill at `now_ms`.
    pub fn is_live(&self, witness: &Witness, now_ms: u64) -> bool {
        let places = witness.place..witness.place + 1;
        let first = self.first_live_place(witness.session, witness.spill, places);
        first.is_some() && now_ms < witness.expiry_ms
    }
}

/// The findings about one file.
#[derive(Debug)]
pub struct Survey {
    file: SpillFile,
    /// The size that the file would have after thinning.
    pub live_bytes: u64,
    /// Evenly spread over the live part.
    pub witnesses: Vec<Witness>,
    /// The sessions that have expired deliveries in the file.
    pub expired_sessions: Vec<SessionId>,
    /// For each session whose deliveries here will expire: when the first one does.
    pub expiries: BTreeMap<SessionId, u64>,
    /// When the last of the deliveries expires that will.
    pub last_expiry_ms: Option<u64>,
    /// The entries of the thinned file, without its table.
    entries: Vec<Kept>,
    expired: Vec<u8>,
}

/// An entry of the thinned file.
#[derive(Debug)]
struct Kept {
    /// Its offset in the present file, and in the first file with this number.
    offset: u32,
    first_offset: u32,
    entry: FileEntry,
}

impl Survey {
    /// Reads the whole file, and judges it at `now_ms`. `None`: no member has it intact, so parts of it cannot be judged.
    ///
    /// # Errors
    /// Those of `files`.
    pub fn of<F: ReadEntry>(
        file: SpillFile,
        files: &mut F,
        judge: &mut impl Judge,
        now_ms: u64,
    ) -> Result<Option<Survey>, F::Error> {
        let mut entries = BTreeMap::new();
        let mut offset = 0;
        while offset < file.bytes {
            let Some(entry) = files.entry_at(file.id, offset, file.bytes)? else {
                return Ok(None);
            };
            let next = offset + entry.bytes();
            entries.insert(offset as u32, entry);
            offset = next;
        }
        let mut surveyor = Surveyor {
            entries: &entries,
            now_ms,
            kept: BTreeMap::new(),
            live: Vec::new(),
            survey: Survey {
                file,
                live_bytes: 0,
                witnesses: Vec::new(),
                expired_sessions: Vec::new(),
                expiries: BTreeMap::new(),
                last_expiry_ms: None,
                entries: Vec::new(),
                expired: Vec::new(),
            },
        };
        let judged = surveyor.judge_all(judge);
        Ok(judged.and_then(|()| surveyor.finish()).ok())
    }

    /// Passes the record that thins the file to `take`.
    pub fn with_record<T>(&self, take: impl FnOnce(SpillRecord<'_>) -> T) -> T {
        let mut entries = Vec::with_capacity(self.live_bytes as usize);
        let mut push = |kind: Kind, at_ms, content: &[u8]| {
            entries.push(kind as u8);
            put_u64(&mut entries, at_ms);
            put_bytes(&mut entries, content);
        };
        let offsets = self.new_offsets();
        let mut table = Vec::new();
        for kept in self.indexes() {
            Table::append_row(kept.first_offset, offsets[&kept.offset], &mut table);
        }
        if !table.is_empty() {
            push(Kind::Table, 0, &table);
        }
        for Kept { entry, .. } in &self.entries {
            if entry.kind != Kind::List {
                push(entry.kind, entry.at_ms, &entry.content);
                continue;
            }
            let mut list = List::parse(&entry.content).expect("the survey has encoded it");
            for item in list.items.iter_mut().flatten() {
                item.body = offsets[&item.body];
            }
            push(Kind::List, 0, &list.encode());
        }
        take(SpillRecord::Thinned {
            file: self.file.id,
            bytes: self.file.bytes,
            entries: &entries,
            expired: &self.expired,
        })
    }

    /// The lists and directories.
    fn indexes(&self) -> impl Iterator<Item = &Kept> {
        self.entries.iter().filter(|it| it.entry.kind != Kind::Body)
    }

    fn table_bytes(&self) -> u64 {
        match self.indexes().count() {
            0 => 0,
            rows => Kind::Table.entry_bytes(rows * Table::ROW_BYTES),
        }
    }

    /// The offsets in the thinned file, by those in the present one.
    fn new_offsets(&self) -> BTreeMap<u32, u32> {
        let mut next = self.table_bytes();
        let place = |kept: &Kept| {
            let offset = next as u32;
            next += kept.entry.bytes();
            (kept.offset, offset)
        };
        self.entries.iter().map(place).collect()
    }
}

/// The state of a survey while it judges the entries.
struct Surveyor<'e> {
    /// By offset.
    entries: &'e BTreeMap<u32, FileEntry>,
    now_ms: u64,
    kept: BTreeMap<u32, FileEntry>,
    /// Each live delivery and directory, with its size.
    live: Vec<(Witness, u64)>,
    survey: Survey,
}

impl Surveyor<'_> {
    fn judge_all(&mut self, judge: &mut impl Judge) -> Result<(), Malformed> {
        for (&offset, entry) in self.entries {
            match entry.kind {
                Kind::Body | Kind::Table => {}
                Kind::List => self.judge_list(offset, entry, judge)?,
                Kind::Directory => {
                    let directory = Directory::parse(&entry.content)?;
                    let (owner, places) = (directory.owner, directory.places());
                    let first = judge.first_live_place(owner.session, owner.spill, places.clone());
                    if first.is_some() {
                        self.kept.insert(offset, entry.clone());
                        let witness = witness(owner, places.end - 1, None);
                        self.live.push((witness, entry.bytes()));
                    }
                }
            }
        }
        Ok(())
    }

    fn judge_list(
        &mut self,
        offset: u32,
        entry: &FileEntry,
        judge: &mut impl Judge,
    ) -> Result<(), Malformed> {
        let mut list = List::parse(&entry.content)?;
        let Owner { session, spill, .. } = list.owner;
        let Some(first_place) = judge.first_live_place(session, spill, list.places()) else {
            return Ok(());
        };
        list.items
            .drain(..(first_place - list.owner.first_place) as usize);
        list.owner.first_place = first_place;
        for (slot, place) in list.items.iter_mut().zip(first_place..) {
            let Some(item) = *slot else {
                continue;
            };
            let body = self.entries.get(&item.body).ok_or(Malformed)?;
            let expiry_ms = match item.stage {
                Stage::Waiting => judge.expiry_ms(session, body.at_ms, &body.content),
                _ => None,
            };
            if expiry_ms.is_some_and(|at_ms| at_ms <= self.now_ms) {
                self.note_expired(list.owner, place, item);
                *slot = None;
                continue;
            }
            if let Some(at_ms) = expiry_ms {
                let first_ms = self.survey.expiries.entry(session).or_insert(at_ms);
                *first_ms = at_ms.min(*first_ms);
                self.survey.last_expiry_ms = self.survey.last_expiry_ms.max(expiry_ms);
            }
            self.kept.entry(item.body).or_insert_with(|| body.clone());
            let witness = witness(list.owner, place, expiry_ms);
            self.live.push((witness, ITEM_BYTES + body.bytes()));
        }
        if list.items.iter().any(Option::is_some) {
            let content = list.encode().into();
            self.kept.insert(offset, FileEntry { content, ..*entry });
        }
        Ok(())
    }

    fn note_expired(&mut self, owner: Owner, first_place: u64, item: Item<'_>) {
        let survey = &mut self.survey;
        let owner = Owner {
            first_place,
            ..owner
        };
        owner.append_to(&mut survey.expired);
        Tally::of(item.options, item.body_bytes as usize).append_one(&mut survey.expired);
        if survey.expired_sessions.last() != Some(&owner.session) {
            survey.expired_sessions.push(owner.session);
        }
    }

    fn finish(self) -> Result<Survey, Malformed> {
        let mut survey = self.survey;
        let table = self.entries.get(&0).filter(|it| it.kind == Kind::Table);
        for (offset, entry) in self.kept {
            let first_offset = match table.filter(|_| entry.kind != Kind::Body) {
                Some(table) => Table::parse(&table.content).first_offset_of(offset),
                None => Some(offset),
            };
            survey.live_bytes += entry.bytes();
            survey.entries.push(Kept {
                offset,
                first_offset: first_offset.ok_or(Malformed)?,
                entry,
            });
        }
        survey.live_bytes += survey.table_bytes();
        let all_bytes: u64 = self.live.iter().map(|(_, bytes)| bytes).sum();
        let mut passed_bytes = 0;
        for (witness, bytes) in self.live {
            passed_bytes += bytes;
            let due = passed_bytes * WITNESSES / all_bytes;
            survey.witnesses.resize(due as usize, witness);
        }
        Ok(survey)
    }
}

fn witness(owner: Owner, place: u64, expiry_ms: Option<u64>) -> Witness {
    Witness {
        session: owner.session,
        spill: owner.spill,
        place,
        expiry_ms: expiry_ms.unwrap_or(u64::MAX),
    }
}
