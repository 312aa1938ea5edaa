use std::path::Path;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tempfile::TempDir;

use super::{
    Format, Growth, Owner, Recovered, SegmentError, SegmentLog, fail_point, numbers, path_of,
    power_cut, recover,
};

const FORMAT: Format = Format {
    magic: *b"TEST",
    version: 3,
};

fn owner() -> Owner {
    Owner {
        node_id: 1,
        disk_id: "disk".into(),
    }
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

fn read(dir: &Path) -> Result<(Vec<String>, Recovered), SegmentError> {
    let mut read = Vec::new();
    let recovered = recover(dir, FORMAT, &owner(), |found| {
        read.push(String::from_utf8_lossy(found.records).into_owned());
        Ok(())
    })?;
    Ok((read, recovered))
}

fn open(dir: &Path) -> SegmentLog {
    let (_, recovered) = read(dir).expect("a whole log");
    SegmentLog::open(dir, FORMAT, owner(), recovered).expect("room")
}

fn write(log: &mut SegmentLog, records: &str) {
    log.staged().extend_from_slice(records.as_bytes());
    log.commit(Growth::Ahead).expect("room");
}

fn damage(dir: &Path) -> String {
    match read(dir) {
        Err(error @ SegmentError::Damaged { .. }) => error.to_string(),
        other => panic!("damage was not seen: {other:?}"),
    }
}

#[test]
fn batches_read_back_in_order_and_at_their_offsets() {
    let dir = folder();
    let mut log = open(dir.path());
    assert!(!log.has_staged());
    log.staged().extend_from_slice(b"first");
    let at = log.staged().len() as u64;
    log.staged().extend_from_slice(b"second");
    let place = log.commit(Growth::Ahead).expect("room");
    log.begin_segment().expect("room");
    write(&mut log, "third");
    assert_eq!(read(dir.path()).expect("whole").0, ["firstsecond", "third"]);
    let file = std::fs::read(path_of(dir.path(), place.segment)).expect("a segment");
    assert_eq!(&file[(place.offset + at) as usize..], b"second");
}

#[test]
fn a_log_continues_after_a_write_that_is_torn_at_any_byte() {
    let dir = folder();
    let mut log = open(dir.path());
    write(&mut log, "first");
    let before = log.bytes() as usize;
    write(&mut log, "second");
    drop(log);
    let path = path_of(dir.path(), 1);
    let whole = std::fs::read(&path).expect("a segment");
    for end in before..whole.len() {
        std::fs::write(&path, &whole[..end]).expect("written");
        write(&mut open(dir.path()), "third");
        let (found, recovered) = read(dir.path()).expect("it goes on");
        assert_eq!(found, ["first", "third"], "cut at {end}");
        assert_eq!(recovered.last_batch, 2, "cut at {end}");
        std::fs::remove_file(path_of(dir.path(), 2)).expect("removed");
    }
}

/// All data before the last batch was acknowledged, so any damage there is an error.
#[test]
fn damage_anywhere_but_at_the_end_is_refused() {
    let dir = folder();
    let mut log = open(dir.path());
    write(&mut log, "first");
    let end = log.bytes() as usize;
    write(&mut log, "second");
    drop(log);
    let path = path_of(dir.path(), 1);
    let whole = std::fs::read(&path).expect("a segment");
    for at in 0..end {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        std::fs::write(&path, damaged).expect("written");
        damage(dir.path());
        assert_eq!(std::fs::read(&path).expect("untouched").len(), whole.len());
    }
}

#[test]
fn a_missing_segment_and_one_of_another_kind_are_refused() {
    let dir = folder();
    let mut log = open(dir.path());
    write(&mut log, "first");
    for records in ["second", "third"] {
        log.begin_segment().expect("room");
        write(&mut log, records);
    }
    let other = Format {
        version: 4,
        ..FORMAT
    };
    let refused = recover(dir.path(), other, &owner(), |_| Ok(()));
    let refused = refused.expect_err("another version").to_string();
    assert!(refused.contains("has format version 3"), "{refused}");
    std::fs::remove_file(path_of(dir.path(), 2)).expect("removed");
    assert!(damage(dir.path()).contains("no predecessor"));
}

#[test]
fn segments_are_removed_oldest_first() {
    let dir = folder();
    let mut log = open(dir.path());
    for records in ["first", "second", "third"] {
        write(&mut log, records);
        log.begin_segment().expect("room");
    }
    log.remove_before(3).expect("removed");
    assert_eq!(numbers(dir.path()).expect("readable"), [3, 4]);
    assert_eq!(read(dir.path()).expect("whole").0, ["third"]);
}

/// The log also has to open after each power cut.
#[test]
fn acknowledged_batches_survive_a_power_cut_at_any_moment() {
    let dir = folder();
    let ((), changes) = power_cut::recorded(|| {
        let mut log = open(dir.path());
        for number in 1..=40_u64 {
            let records = format!("{number}:{}", "x".repeat((number as usize * 397) % 3000));
            write(&mut log, &records);
            power_cut::record(|| power_cut::Change::Acknowledged(number));
            if number % 8 == 0 {
                let segment = log.begin_segment().expect("room");
                log.remove_before(segment.saturating_sub(2))
                    .expect("removed");
            }
        }
    });
    for seed in 0..400 {
        let mut rng = StdRng::seed_from_u64(seed);
        let cut = &changes[..rng.random_range(0..=changes.len())];
        let left = folder();
        power_cut::write_crash_state(cut, dir.path(), left.path(), &mut rng).expect("written");
        let (found, _) = read(left.path()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let last = found
            .last()
            .and_then(|records| records.split(':').next()?.parse().ok());
        let acknowledged = power_cut::acknowledged(cut);
        assert!(
            last >= acknowledged,
            "seed {seed}: {last:?} of {acknowledged:?}"
        );
    }
}

#[test]
fn preallocated_zeros_are_removed_after_a_crash_a_new_segment_and_a_stop() {
    let dir = folder();
    let length = |number| {
        path_of(dir.path(), number)
            .metadata()
            .expect("a segment")
            .len()
    };
    let mut log = open(dir.path());
    // It does not fit into the block of the header, and so extends the file.
    let first = "1".repeat(5_000);
    write(&mut log, &first);
    let (before, second) = (length(1), "2".repeat(10_000));
    write(&mut log, &second);
    assert_eq!(length(1), before, "the second batch replaces zeros");
    // A crash runs no destructor.
    std::mem::forget(log);
    let mut log = open(dir.path());
    write(&mut log, "third");
    log.begin_segment().expect("room");
    write(&mut log, "fourth");
    let bytes = log.bytes();
    drop(log);
    assert_eq!((1..=3).map(length).sum::<u64>(), bytes);
    let (found, _) = read(dir.path()).expect("whole");
    assert_eq!(found, [&first, &second, "third", "fourth"]);
}

#[test]
fn a_batch_whose_flush_failed_is_not_recovered_from_the_page_cache() {
    let dir = folder();
    let mut log = open(dir.path());
    write(&mut log, "durable");
    let segment = path_of(dir.path(), 1);
    fail_point::fail_next_sync(segment.clone()).expect("a segment");
    log.staged().extend_from_slice(b"cached");
    assert!(log.commit(Growth::Ahead).is_err());
    std::mem::forget(log);
    let cached = std::fs::read(segment).expect("a segment");
    assert!(cached.windows(6).any(|bytes| bytes == b"cached"));
    assert_eq!(read(dir.path()).expect("a log").0, ["durable"]);
}
