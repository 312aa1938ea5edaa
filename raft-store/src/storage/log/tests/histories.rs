//! Any history of appends, truncations, purges and segment changes leaves a log that opens with exactly its entries.

use std::collections::BTreeMap;

use super::*;
use crate::storage::log::memory::Memory;

const GROUPS: [u32; 2] = [0, 1];

/// A log on disk beside the content that it must have.
struct History {
    dir: TempDir,
    /// `None` while the log is closed.
    disk: Option<LogDisk>,
    groups: [Expected; 2],
}

#[derive(Default)]
struct Expected {
    /// The term of each entry, including the purged ones.
    terms: Vec<u64>,
    /// The number of purged entries.
    purged: u64,
    /// Each truncation begins a new term.
    term: u64,
}

impl Expected {
    fn next(&self) -> u64 {
        self.terms.len() as u64
    }

    fn before(&self, index: u64) -> Option<LogId> {
        let last = index.checked_sub(1)?;
        Some(id(self.terms[last as usize], last))
    }
}

impl History {
    fn new() -> Result<Self, Box<dyn std::error::Error>> {
        let mut history = Self {
            // Flushes to a real disk would only slow the test down.
            dir: tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())?,
            disk: None,
            groups: Default::default(),
        };
        history.reopen()?;
        Ok(history)
    }

    /// Changes the log, and then writes and tidies it as the writer does.
    fn change(
        &mut self,
        group: u32,
        change: impl FnOnce(&mut LogDisk, &mut Expected) -> io::Result<()>,
    ) -> TestResult {
        let disk = self.disk.as_mut().ok_or("the log is closed")?;
        change(disk, &mut self.groups[group as usize])?;
        disk.commit()?;
        Ok(disk.roll_and_trim(crate::segments::SEGMENT_BYTES, 1)?)
    }

    fn append(&mut self, group: u32, count: u64) -> TestResult {
        self.change(group, |disk, log| {
            for _ in 0..count {
                disk.stage_entry(group, &entry(log.term, log.next(), 10));
                log.terms.push(log.term);
            }
            Ok(())
        })
    }

    fn truncate(&mut self, group: u32, since: u64) -> TestResult {
        self.change(group, |disk, log| {
            log.terms.truncate(since as usize);
            log.term += 1;
            disk.stage_truncation(group, since, log.before(since))
        })
    }

    /// A received snapshot can end beyond the last entry.
    fn purge(&mut self, group: u32, upto: u64) -> TestResult {
        self.change(group, |disk, log| {
            log.purged = upto + 1;
            log.terms
                .resize(log.next().max(log.purged) as usize, log.term);
            disk.purge(group, id(log.terms[upto as usize], upto))
        })
    }

    fn begin_segment(&mut self) -> TestResult {
        self.change(0, |disk, _| disk.begin_segment().map(drop))
    }

    fn open(&mut self) -> Result<BTreeMap<u32, Memory>, LogOpenError> {
        self.disk = None;
        let dir = self.dir.path();
        let (disk, memories) = LogDisk::open(&dir.join(RAFT_DIR), dir, owner(), &GROUPS)?;
        self.disk = Some(disk);
        Ok(memories)
    }

    fn reopen(&mut self) -> TestResult {
        let memories = self.open()?;
        for (memory, log) in memories.values().zip(&self.groups) {
            let found = (0..memory.next_index()).filter_map(|index| memory.term_of(index));
            let is_equal = found.eq(log.terms[log.purged as usize..].iter().copied());
            if !is_equal || memory.last() != log.before(log.next()) {
                return Err("the entries differ".into());
            }
        }
        Ok(())
    }

    fn step(&mut self, rng: &mut StdRng) -> TestResult {
        let group = rng.random_range(0..2);
        let log = &self.groups[group as usize];
        let (first, next) = (log.purged, log.next());
        match rng.random_range(0..16) {
            0..=2 if first < next => self.truncate(group, rng.random_range(first..next)),
            3..=6 => self.purge(group, rng.random_range(first..=next)),
            7..=9 => self.begin_segment(),
            10 => self.reopen(),
            _ => self.append(group, rng.random_range(1..4)),
        }
    }

    /// Loses the oldest segments, up to the first one with an entry that is needed. `false`: there is none.
    fn lose_needed_segment(&mut self) -> Result<bool, Box<dyn std::error::Error>> {
        let memories = self.open()?;
        let Some(needed) = memories.values().filter_map(Memory::first_segment).min() else {
            return Ok(false);
        };
        let raft = self.dir.path().join(RAFT_DIR);
        for number in numbers(&raft)?
            .into_iter()
            .filter(|number| *number <= needed)
        {
            std::fs::remove_file(path_of(&raft, number))?;
        }
        Ok(true)
    }
}

#[test]
fn a_log_opens_when_its_oldest_segment_begins_amid_truncated_entries() -> TestResult {
    let mut history = History::new()?;
    history.append(0, 13)?;
    history.begin_segment()?;
    history.append(0, 1)?;
    history.truncate(0, 12)?;
    history.append(0, 3)?;
    history.purge(0, 11)?;
    assert_eq!(numbers(&history.dir.path().join(RAFT_DIR))?, [2]);
    history.reopen()
}

#[test]
fn a_large_purge_removes_one_segment_between_two_batches() -> TestResult {
    let mut history = History::new()?;
    for _ in 0..5 {
        history.append(0, 1)?;
        history.begin_segment()?;
    }
    history.purge(0, 4)?;
    for first in 2..=6 {
        assert_eq!(
            numbers(&history.dir.path().join(RAFT_DIR))?,
            Vec::from_iter(first..=6)
        );
        assert_eq!(
            history.disk.as_ref().map(LogDisk::has_obsolete),
            Some(first < 6)
        );
        history.append(0, 1)?;
    }
    history.reopen()
}

#[test]
fn a_log_that_lacks_its_first_entries_is_refused_with_the_file() -> TestResult {
    let mut history = History::new()?;
    history.append(0, 13)?;
    history.begin_segment()?;
    history.append(0, 1)?;
    history.purge(0, 11)?;
    assert!(history.lose_needed_segment()?);
    let refused = history.open().err().ok_or("it was opened")?.to_string();
    assert!(
        refused.ends_with("0000000002.seg has entry 13 where 12 is due"),
        "{refused}"
    );
    Ok(())
}

#[test]
fn after_any_history_an_intact_log_opens_and_one_without_a_needed_segment_does_not() -> TestResult {
    for seed in 0..60 {
        let (mut history, mut rng) = (History::new()?, StdRng::seed_from_u64(seed));
        let mut run = || -> TestResult {
            (0..60).try_for_each(|_| history.step(&mut rng))?;
            history.reopen()?;
            match history.lose_needed_segment()? && history.open().is_ok() {
                true => Err("a lost segment was not missed".into()),
                false => Ok(()),
            }
        };
        run().map_err(|error| format!("seed {seed}: {error}"))?;
    }
    Ok(())
}
