//! The folder `history-of-clients` in the data directory.
//!
//! A hash of the client identifier chooses one of a fixed number of small files, so a question about one client reads
//! little. Lost messages have files of their own, and so displace no login. A file is a line with the format, and frames
//! as in the file `history`. Each frame has one batch of rows. A file that reaches its limit is folded and rewritten.
//!
//! Appends are not synced, so a power cut loses the latest rows.

use super::file::{frame, framed};
use prost::Message;
use raftmq_engine::folded;
use raftmq_proto::v1::{ClientEvent, ClientEventKind, StoredClientEvents, StoredTraffic};
use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions},
    io::{self, Write},
    path::{Path, PathBuf},
};

const FOLDER: &str = "history-of-clients";
const FIRST_LINE: &[u8] = b"raftmq client history 1\n";
/// The file whose batch says when the folder was begun, or has last missed rows.
const GAPS: &str = "gaps";
/// The file with the largest publishers of the last days.
const TRAFFIC: &str = "traffic";
const FILE_BYTES_MAX: usize = 1 << 20;
/// A rewritten file has at most this size, so that many appends follow.
const FOLDED_BYTES_MAX: usize = FILE_BYTES_MAX / 4 * 3;
/// With less free space, the history leaves the disk to the messages.
const FREE_BYTES_MIN: u64 = 192 << 20;

/// The files for one kind of rows.
#[derive(Clone, Copy)]
pub(super) struct Series {
    name: &'static str,
    files: u32,
}

pub(super) const EVENTS: Series = Series {
    name: "events",
    files: 64,
};
pub(super) const LOSSES: Series = Series {
    name: "losses",
    files: 16,
};

impl Series {
    fn of(event: &ClientEvent) -> Series {
        match event.kind() {
            ClientEventKind::MessagesLost => LOSSES,
            _ => EVENTS,
        }
    }

    pub fn file_of(self, client_id: &str) -> String {
        self.file(crc32fast::hash(client_id.as_bytes()) % self.files)
    }

    pub fn all_files(self) -> impl Iterator<Item = String> {
        (0..self.files).map(move |number| self.file(number))
    }

    fn file(self, number: u32) -> String {
        format!("{}-{number:02}", self.name)
    }
}

/// Its methods block, and only one may run at a time.
pub(super) struct ClientFiles {
    folder: PathBuf,
}

/// The content of a file.
#[derive(Default)]
struct Content {
    rows: StoredClientEvents,
    /// Whether nothing follows its last whole frame.
    is_intact: bool,
}

impl ClientFiles {
    pub fn new(data_dir: &Path) -> ClientFiles {
        ClientFiles {
            folder: data_dir.join(FOLDER),
        }
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn delete(&self) -> io::Result<()> {
        match fs::remove_dir_all(&self.folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Writes new rows. `since_ms` is the time of the oldest row that is worth keeping.
    pub fn append(&self, batch: StoredClientEvents, since_ms: u64) -> io::Result<()> {
        self.check_space()?;
        if batch.forgotten_ms > 0 {
            fs::create_dir_all(&self.folder)?;
            self.note_gap(batch.forgotten_ms)?;
        }
        let mut by_file = BTreeMap::<String, StoredClientEvents>::new();
        for event in batch.events {
            let name = Series::of(&event).file_of(&event.client_id);
            by_file.entry(name).or_default().events.push(event);
        }
        for (name, rows) in by_file {
            let frame = framed(&rows.encode_to_vec())?;
            match self.append_frame(&name, &frame) {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
            let mut all = self.content(&name)?.rows;
            all.events.extend(rows.events);
            self.rewrite(&name, &folded(all, since_ms, FOLDED_BYTES_MAX))?;
        }
        Ok(())
    }

    /// `false`: the file has no room for the frame.
    fn append_frame(&self, name: &str, frame: &[u8]) -> io::Result<bool> {
        let mut file = OpenOptions::new()
            .append(true)
            .open(self.folder.join(name))?;
        let length = file.metadata()?.len();
        if length as usize + frame.len() > FILE_BYTES_MAX {
            return Ok(false);
        }
        // A part of a frame would hide all later ones.
        file.write_all(frame)
            .inspect_err(|_| drop(file.set_len(length)))?;
        Ok(true)
    }

    /// Deletes the rows of one file that have ended before `since_ms`, and a damaged end.
    pub fn tidy(&self, name: &str, since_ms: u64, now_ms: u64) -> io::Result<()> {
        let Content {
            mut rows,
            is_intact,
        } = self.content(name)?;
        if !is_intact {
            rows.forgotten_ms = now_ms;
        } else if rows.events.iter().all(|row| row.last_at_ms >= since_ms) {
            return Ok(());
        }
        self.rewrite(name, &folded(rows, since_ms, FOLDED_BYTES_MAX))
    }

    /// The folded rows of a file that are wanted.
    pub fn read(
        &self,
        name: &str,
        since_ms: u64,
        is_wanted: impl Fn(&ClientEvent) -> bool,
    ) -> io::Result<StoredClientEvents> {
        let mut rows = self.content(name)?.rows;
        rows.events.retain(is_wanted);
        Ok(folded(rows, since_ms, usize::MAX))
    }

    /// The time up to which the folder can lack rows of any client; 0: it is not begun.
    pub fn gap_ms(&self) -> io::Result<u64> {
        Ok(self.content(GAPS)?.rows.forgotten_ms)
    }

    /// A damaged file counts as empty.
    pub fn traffic(&self) -> io::Result<StoredTraffic> {
        let bytes = self.bytes(TRAFFIC)?.unwrap_or_default();
        let (payload, _) = bytes
            .strip_prefix(FIRST_LINE)
            .and_then(frame)
            .unwrap_or_default();
        Ok(StoredTraffic::decode(payload).unwrap_or_default())
    }

    pub fn write_traffic(&self, traffic: &StoredTraffic) -> io::Result<()> {
        self.check_space()?;
        self.rewrite(TRAFFIC, traffic)
    }

    fn note_gap(&self, until_ms: u64) -> io::Result<()> {
        let gap = StoredClientEvents {
            events: Vec::new(),
            forgotten_ms: until_ms,
        };
        self.rewrite(GAPS, &gap)
    }

    fn check_space(&self) -> io::Result<()> {
        let data_dir = self.folder.parent().unwrap_or(&self.folder);
        if raftmq_platform::disk::free_bytes(data_dir) < FREE_BYTES_MIN {
            return Err(io::Error::other("the disk is nearly full"));
        }
        Ok(())
    }

    fn content(&self, name: &str) -> io::Result<Content> {
        let mut rows = StoredClientEvents::default();
        let Some(bytes) = self.bytes(name)? else {
            return Ok(Content {
                rows,
                is_intact: true,
            });
        };
        let Some(mut rest) = bytes.strip_prefix(FIRST_LINE) else {
            return Ok(Content::default());
        };
        while let Some((payload, behind)) = frame(rest)
            && rows.merge(payload).is_ok()
        {
            rest = behind;
        }
        Ok(Content {
            rows,
            is_intact: rest.is_empty(),
        })
    }

    fn bytes(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.folder.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    /// Replaces a file with one frame. A small one is not worth a flush beside the Raft log.
    fn rewrite(&self, name: &str, content: &impl Message) -> io::Result<()> {
        let payload = content.encode_to_vec();
        let beside = self.folder.join("new");
        let mut file = File::create(&beside)?;
        file.write_all(FIRST_LINE)?;
        if !payload.is_empty() {
            file.write_all(&framed(&payload)?)?;
        }
        if payload.len() > FILE_BYTES_MAX / 16 {
            file.sync_data()?;
        }
        fs::rename(beside, self.folder.join(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn begun() -> (tempfile::TempDir, ClientFiles) {
        let data_dir = tempfile::tempdir().unwrap();
        let files = ClientFiles::new(data_dir.path());
        fs::create_dir(files.folder()).unwrap();
        (data_dir, files)
    }

    /// A connect and a disconnect of each device, with texts of the usual lengths.
    fn visits(client_ids: &[String], at_ms: u64) -> StoredClientEvents {
        let mut batch = StoredClientEvents::default();
        for client_id in client_ids {
            for (kind, reason) in [
                (ClientEventKind::Connected, "resumed its session"),
                (ClientEventKind::Disconnected, "disconnected by the client"),
            ] {
                batch.events.push(ClientEvent {
                    client_id: client_id.clone(),
                    kind: kind.into(),
                    count: 1,
                    first_at_ms: at_ms,
                    last_at_ms: at_ms,
                    reason: reason.into(),
                    username: client_id.clone(),
                    ip_address: "192.168.100.200".into(),
                    ..ClientEvent::default()
                });
            }
        }
        batch
    }

    #[test]
    fn a_file_keeps_its_size_and_its_share_of_240_000_devices() {
        let (_data_dir, files) = begun();
        let name = EVENTS.file(0);
        let all = (0..).map(|number| format!("meter-{number:08}"));
        let own = Vec::from_iter(all.filter(|id| EVENTS.file_of(id) == name).take(12_000));
        for (client_ids, second) in own.chunks(500).zip(0..) {
            files
                .append(visits(client_ids, NOW_MS + second * 1_000), 0)
                .unwrap();
            let length = fs::metadata(files.folder().join(&name)).unwrap().len();
            assert!(length as usize <= FILE_BYTES_MAX);
        }
        let kept = files.read(&name, 0, |_| true).unwrap();
        let fewest = folded(kept.clone(), 0, FOLDED_BYTES_MAX).events.len() / 2;
        assert!(fewest * EVENTS.files as usize >= 240_000, "{fewest}");
        assert!(kept.forgotten_ms > NOW_MS);
        assert!(
            kept.events
                .iter()
                .any(|row| Some(&row.client_id) == own.last())
        );
    }

    #[test]
    fn old_rows_and_a_torn_end_leave_the_disk() {
        let (_data_dir, files) = begun();
        let client_ids = ["c".to_owned()];
        let name = EVENTS.file_of("c");
        files.append(visits(&client_ids, NOW_MS), 0).unwrap();
        assert!(files.append_frame(&name, b"torn").unwrap());
        files.tidy(&name, 0, NOW_MS + 1).unwrap();
        files.append(visits(&client_ids, 2 * NOW_MS), 0).unwrap();
        let rows = files.read(&name, 0, |_| true).unwrap();
        assert_eq!((rows.events.len(), rows.forgotten_ms), (4, NOW_MS + 1));
        files.tidy(&name, NOW_MS + 1, 2 * NOW_MS).unwrap();
        assert_eq!(files.read(&name, 0, |_| true).unwrap().events.len(), 2);
    }
}
