//! The disk of a machine. The node works on real files, and this module knows which of their bytes are durable.
//!
//! Between two processes a disk is an [`Image`] in memory. Each process gets a new directory, so nothing that the
//! previous one does while it is dropped can reach the next.

mod raft_files;

use crate::{
    checker::copies::{Fact, Place},
    history::{Item, tagged_in},
    network::Network,
};
use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ffi::{OsStr, OsString},
    fs::{self, File},
    io,
    ops::Range,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
};
use tempfile::TempDir;

/// The same path in all runs. Paths cross the network in error messages, and so count for the trace.
const WORKING_FOLDER: &str = "/proc/self/cwd";
const SECTOR_BYTES: usize = 512;
/// sled flushes its own files, past the seams. They count as durable at once.
const SLED: &str = "raft/state";
/// The store compares this file's content with its time of creation, which the next directory cannot keep.
const ORIGIN: &str = "origin";
const STREAMS: &str = "streams";

/// A temporary folder, in memory if the machine has such a file system.
pub fn scratch() -> TempDir {
    // All runs draw the same names. After a few that exist, tempfile would take numbers from the seed's generator.
    let prefix = format!("raftmq-sim-{}-", std::process::id());
    let in_memory = std::env::var_os("TMPDIR")
        .is_none()
        .then(|| TempDir::with_prefix_in(&prefix, "/dev/shm").ok());
    in_memory
        .flatten()
        .unwrap_or_else(|| TempDir::with_prefix(&prefix).expect("a temporary folder"))
}

#[derive(Clone, Copy)]
pub struct Condition {
    /// The longest time of a flush. The shortest is half of it.
    pub flush_ms: u64,
    /// Whether each flush takes the longest time.
    pub is_steady: bool,
    /// The free space that the disk reports.
    pub free_bytes: u64,
    /// Whether flushes fail in spite of free space.
    pub is_failing: bool,
}

impl Condition {
    pub const GOOD: Condition = Condition {
        flush_ms: 2,
        is_steady: false,
        free_bytes: 100 << 30,
        is_failing: false,
    };
}

#[derive(Clone, Default)]
pub struct Image {
    /// A directory has no content. It comes before its files.
    entries: BTreeMap<PathBuf, Option<Content>>,
}

#[derive(Clone)]
struct Content {
    cached: Vec<u8>,
    durable: Vec<u8>,
}

impl Image {
    /// The result of `cp -a`.
    pub fn copied(mut self) -> Image {
        self.set_origin(b"1");
        self
    }

    /// The durable bytes of each file.
    pub fn durable(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.values().flatten().map(|it| &it.durable[..])
    }

    fn set_origin(&mut self, text: &[u8]) {
        if let Some(Some(origin)) = self.entries.get_mut(Path::new(ORIGIN)) {
            (origin.cached, origin.durable) = (text.to_vec(), text.to_vec());
        }
    }
}

#[derive(Clone, Copy)]
pub enum FileKind {
    Segment,
    Snapshot,
    Stream,
}

pub struct Disk {
    pub condition: Condition,
    root: TempDir,
    /// By inode. The open file keeps the number from being used again.
    files: BTreeMap<u64, (File, Vec<u8>)>,
    /// The durable entries of each directory, by its inode.
    folders: BTreeMap<u64, BTreeMap<OsString, u64>>,
    /// The power fails in the middle of a flush, after this many more.
    pub fuse: Option<Fuse>,
    /// The disk after that failure.
    pub remains: Option<Image>,
    /// The messages that have lately become durable in the log. The cluster takes them after each step.
    pub flushed: Vec<Item>,
    /// The latest flushes of Raft, in one order with its steps. The cluster takes them after each step.
    pub facts: Vec<Fact>,
    root_inode: u64,
    /// The end of the last batch that has become a fact.
    log_read: Place,
    /// The inodes of the snapshots that have become facts.
    snapshots_read: BTreeSet<u64>,
}

pub struct Fuse {
    pub flushes: u32,
    pub dice: StdRng,
    pub network: Network,
    pub host: usize,
}

impl Disk {
    pub fn mount(image: &Image, condition: Condition) -> io::Result<Disk> {
        let (files, folders) = (BTreeMap::new(), BTreeMap::new());
        let root = TempDir::with_prefix_in("disk-", WORKING_FOLDER)?;
        let mut disk = Disk {
            condition,
            root_inode: fs::metadata(root.path())?.ino(),
            root,
            files,
            folders,
            fuse: None,
            remains: None,
            flushed: Vec::new(),
            facts: Vec::new(),
            log_read: Place::default(),
            snapshots_read: BTreeSet::new(),
        };
        let mut folders = vec![disk.path().to_owned()];
        for (path, content) in &image.entries {
            let path = disk.path().join(path);
            match content {
                None => fs::create_dir(&path).map(|()| folders.push(path))?,
                Some(content) => {
                    fs::write(&path, &content.cached)?;
                    disk.track(&path)?.1.clone_from(&content.durable);
                    // A write can outlast the power cut that has ended its flush.
                    if path.extension().is_some_and(|end| end == "seg") {
                        disk.flushed.extend(tagged_in(&content.durable));
                    }
                }
            }
        }
        for folder in folders {
            let entries = disk.list(&folder)?;
            disk.folders.insert(fs::metadata(folder)?.ino(), entries);
        }
        disk.read_snapshots();
        disk.read_log();
        Ok(disk)
    }

    pub fn path(&self) -> &Path {
        self.root.path()
    }

    /// The caller has already waited for the disk's time, so the bytes are durable from this moment on.
    pub fn flush(&mut self, file: &File, part: Option<Range<u64>>) -> io::Result<()> {
        let is_whole = part.is_none();
        self.make_durable(file, part)?;
        if self.remains.is_none() {
            if is_whole {
                self.read_snapshots();
            }
            self.read_log();
        }
        Ok(())
    }

    /// The inode of a folder in the root, if its name and its own entries are durable.
    fn durable_folder(&self, name: &str) -> Option<u64> {
        let inode = self.folders.get(&self.root_inode)?.get(OsStr::new(name))?;
        self.folders.contains_key(inode).then_some(*inode)
    }

    fn read_log(&mut self) {
        let Some(folder) = self.durable_folder("raft") else {
            return;
        };
        let first = OsString::from(format!("{:010}", self.log_read.segment));
        for (name, inode) in self.folders[&folder].range(first..) {
            let number = name.to_str().and_then(|name| name.strip_suffix(".seg"));
            if let Some(segment) = number.and_then(|number| number.parse().ok()) {
                let durable = &self.files[inode].1;
                let batches = raft_files::batches(segment, durable, &mut self.log_read);
                self.facts.extend(batches);
            }
        }
    }

    fn read_snapshots(&mut self) {
        let Some(folder) = self.durable_folder("snapshots") else {
            return;
        };
        for (name, inode) in &self.folders[&folder] {
            let durable = &self.files[inode].1;
            if !self.snapshots_read.contains(inode)
                && let Some(fact) = raft_files::snapshot(&name.to_string_lossy(), durable)
            {
                self.snapshots_read.insert(*inode);
                self.facts.push(fact);
            }
        }
    }

    fn make_durable(&mut self, file: &File, part: Option<Range<u64>>) -> io::Result<()> {
        if let Some(mut fuse) = self.fuse.take_if(|fuse| fuse.flushes == 0) {
            fuse.network.cut_power(fuse.host);
            self.remains = Some(self.image(Some(&mut fuse.dice))?);
        }
        if let Some(fuse) = &mut self.fuse {
            fuse.flushes -= 1;
        }
        if self.condition.is_failing {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let facts = file.metadata()?;
        if facts.is_dir() {
            let entries = self.list(&path_of(file))?;
            self.folders.insert(facts.ino(), entries);
            return Ok(());
        }
        // Only the log flushes parts of a file.
        let is_logged = part.is_some() && self.remains.is_none();
        let (file, durable) = self.track_inode(facts.ino(), &path_of(file))?;
        let end = part
            .as_ref()
            .map_or(facts.len(), |part| part.end.max(durable.len() as u64));
        let part = part.unwrap_or(0..end);
        durable.resize(end as usize, 0);
        let bytes = &mut durable[part.start as usize..part.end as usize];
        file.read_exact_at(bytes, part.start)?;
        if is_logged {
            let items = tagged_in(bytes);
            self.flushed.extend(items);
        }
        Ok(())
    }

    fn track(&mut self, path: &Path) -> io::Result<&mut (File, Vec<u8>)> {
        self.track_inode(fs::metadata(path)?.ino(), path)
    }

    fn track_inode(&mut self, inode: u64, path: &Path) -> io::Result<&mut (File, Vec<u8>)> {
        Ok(match self.files.entry(inode) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert((File::open(path)?, Vec::new())),
        })
    }

    fn list(&mut self, folder: &Path) -> io::Result<BTreeMap<OsString, u64>> {
        let mut entries = BTreeMap::new();
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let inode = entry.metadata()?.ino();
            self.track_inode(inode, &entry.path())?;
            entries.insert(entry.file_name(), inode);
        }
        Ok(entries)
    }

    /// The disk after the end of the process. With `power_cut`, the dice decide on all that is not durable.
    pub fn image(&mut self, mut power_cut: Option<&mut StdRng>) -> io::Result<Image> {
        let mut image = Image::default();
        let mut folders = vec![(PathBuf::new(), self.path().to_owned())];
        while let Some((name, place)) = folders.pop() {
            let mut dice = power_cut.as_deref_mut().filter(|_| !name.starts_with(SLED));
            let entries = match dice.as_mut().is_some_and(|dice| dice.random_bool(0.7)) {
                true => self
                    .folders
                    .get(&fs::metadata(place)?.ino())
                    .cloned()
                    .unwrap_or_default(),
                false => self.list(&place)?,
            };
            for (entry, inode) in entries {
                let (file, durable) = &self.files[&inode];
                if file.metadata()?.is_dir() {
                    image.entries.insert(name.join(&entry), None);
                    folders.push((name.join(entry), path_of(file)));
                    continue;
                }
                let cached = fs::read(path_of(file))?;
                let content = match &mut dice {
                    None => Content {
                        cached,
                        durable: durable.clone(),
                    },
                    Some(dice) => {
                        let durable = torn(cached, durable, dice);
                        Content {
                            cached: durable.clone(),
                            durable,
                        }
                    }
                };
                image.entries.insert(name.join(entry), Some(content));
            }
        }
        let origin = image
            .entries
            .get(Path::new(ORIGIN))
            .and_then(Option::as_ref);
        if origin.is_some_and(|origin| origin.cached.len() > "doubted".len()) {
            image.set_origin(b"unknown");
        }
        Ok(image)
    }

    /// The latest files of this kind that the node no longer writes, or only appends to.
    pub fn finished_files(&mut self, kind: FileKind) -> Vec<PathBuf> {
        let (folder, mark, spared) = match kind {
            FileKind::Segment => ("raft", ".seg", 1),
            FileKind::Snapshot => ("snapshots", "snapshot-", 0),
            FileKind::Stream => (STREAMS, ".v", 0),
        };
        let folder = self.path().join(folder);
        let names = self.list(&folder).unwrap_or_default().into_keys();
        let names = names.filter(|name| name.to_string_lossy().contains(mark));
        names
            .rev()
            .skip(spared)
            .take(4)
            .map(|name| folder.join(name))
            .collect()
    }

    /// The content of each file in the folder of the streams or below it, by its path in that folder.
    pub fn stream_files(&self) -> BTreeMap<String, Vec<u8>> {
        let root = self.path().join(STREAMS);
        let (mut files, mut folders) = (BTreeMap::new(), vec![root.clone()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten() {
                let path = entry.expect("a readable folder").path();
                let name = path.trim_prefix(&root).display().to_string();
                match path.is_dir() {
                    true => folders.push(path),
                    false => _ = files.insert(name, fs::read(path).expect("a readable file")),
                }
            }
        }
        files
    }

    /// Returns whether the file has a durable bit to flip.
    pub fn flip_bit(&mut self, path: &Path, dice: &mut StdRng) -> io::Result<bool> {
        let durable = &mut self.track(path)?.1;
        let Some(at) = (0..durable.len()).choose(dice) else {
            return Ok(false);
        };
        durable[at] ^= 1 << dice.random_range(0..8);
        let file = File::options().write(true).open(path)?;
        file.write_all_at(&durable[at..=at], at as u64)?;
        Ok(true)
    }
}

/// A path that also works for a deleted file, and allows reading a file that was opened for writing.
fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// The old content, the new one, or either for each sector.
fn torn(mut cached: Vec<u8>, durable: &[u8], dice: &mut StdRng) -> Vec<u8> {
    match dice.random_range(0..4) {
        0 => return durable.to_vec(),
        1 => return cached,
        _ => {}
    }
    let mut old = durable.to_vec();
    let length = if dice.random() {
        cached.len()
    } else {
        old.len().min(cached.len())
    };
    old.resize(length, 0);
    cached.truncate(length);
    for (new, old) in cached
        .chunks_mut(SECTOR_BYTES)
        .zip(old.chunks(SECTOR_BYTES))
    {
        if new != old && dice.random() {
            new.copy_from_slice(old);
        }
    }
    cached
}
