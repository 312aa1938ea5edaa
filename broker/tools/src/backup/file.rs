//! The backup file. Integers are little endian.
//!
//! ```text
//! "RAFTMQBK"  u32 format version
//! records:    u32 length, a `BackupItem`, u32 CRC-32 of all items so far
//! the last record is empty
//! ```

use prost::Message as _;
use raftmq_mqtt::publication::{FRAME_VERSION, Publication};
use raftmq_proto::v1::{BackupItem, account_change, backup_item::Kind, backup_stream::Part};
use raftmq_proto::versions::{WITH_PLUGIN_LOADS, is_of_accounts};
use raftmq_store::queues::{Block, ImportedDelivery, QUEUES_FORMAT, Stage};
use raftmq_store::stream_files::STREAM_SEGMENT_FORMAT;
use raftmq_store::streams::{Entry, StreamId};
use raftmq_store::table::check_connector;
use std::io::{self, Read};

const MAGIC: [u8; 8] = *b"RAFTMQBK";
/// The newest format. This program also reads all earlier ones.
const FORMAT_VERSION: u32 = 5;
// The file contains frames, imported deliveries and entries of streams. A change of one of these layouts needs a new
// format, and a reader for this one. All formats of the queues have the same deliveries.
const _: () = assert!(FRAME_VERSION == 6 && QUEUES_FORMAT == 12 && STREAM_SEGMENT_FORMAT == 1);
/// The size of a backup without items, in all formats. cluster.sh relies on it.
const EMPTY_BYTES: usize = 20;
const ITEM_BYTES_MAX: usize = 280 << 20;
/// A damaged length reserves at most this much memory.
const RESERVED_BYTES_MAX: usize = 4 << 20;
/// The id in the checksums of a backup's entries. A restored stream gets a new id.
pub(super) const ENTRIES_ID: StreamId = StreamId(0);

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// It can have sessions, their queues, retained and delayed messages, and bans.
    WithoutAccounts = 1,
    /// It can have accounts, sessions of their users, and owners of messages.
    WithAccounts = 2,
    /// It can have streams, too.
    WithStreams = 3,
    /// It can have connectors, too.
    WithConnectors = 4,
    /// It can have the loads of plugins, reserved client identifiers, prefixes of roles, blocks of queues, and the
    /// audit log, too.
    WithPluginLoads = FORMAT_VERSION as isize,
}

impl Format {
    /// The format of a cluster that uses this protocol version. Each program that could be its member reads it.
    pub fn under(protocol: u32) -> Format {
        if protocol >= WITH_PLUGIN_LOADS {
            Format::WithPluginLoads
        } else {
            Format::WithConnectors
        }
    }
}

/// Encodes a file.
pub struct Encoder {
    /// The output so far. The caller may take it at any time.
    pub bytes: Vec<u8>,
    crc: crc32fast::Hasher,
}

impl Encoder {
    /// A file with its header and no item.
    pub fn begin(format: Format) -> Self {
        Self {
            bytes: [&MAGIC[..], &(format as u32).to_le_bytes()[..]].concat(),
            crc: crc32fast::Hasher::new(),
        }
    }

    /// Appends one item.
    pub fn push(&mut self, kind: Kind) -> io::Result<()> {
        let item = BackupItem { kind: Some(kind) };
        if item.encoded_len() > ITEM_BYTES_MAX {
            return Err(io::Error::other("a session has too many bytes in flight"));
        }
        self.record(&item.encode_to_vec());
        Ok(())
    }

    /// Appends the last record, and returns the rest of the output.
    pub fn finish(mut self) -> Vec<u8> {
        self.record(&[]);
        self.bytes
    }

    fn record(&mut self, item: &[u8]) {
        self.crc.update(item);
        self.bytes.extend((item.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(item);
        self.bytes.extend(self.crc.clone().finalize().to_le_bytes());
    }
}

/// Decodes and checks a file, one item at a time.
pub struct Decoder<R> {
    input: R,
    crc: crc32fast::Hasher,
    format: Format,
    /// The result of the next call of [`Decoder::item`], if it is read already.
    ahead: Option<Option<Kind>>,
    /// A larger item is refused before it is read.
    pub item_bytes_max: usize,
}

fn damaged() -> io::Error {
    io::Error::other("the backup is damaged or incomplete")
}

impl<R: Read> Decoder<R> {
    /// Reads and checks the header.
    pub fn open(input: R) -> io::Result<Self> {
        let mut reader = Self {
            input,
            item_bytes_max: ITEM_BYTES_MAX,
            format: Format::WithoutAccounts,
            ahead: None,
            crc: crc32fast::Hasher::new(),
        };
        if reader.up_to(MAGIC.len())? != MAGIC {
            return Err(io::Error::other(
                "this is not a backup of RaftMQ. If it is compressed, unpack it first",
            ));
        }
        reader.format = match reader.number()? {
            1 => Format::WithoutAccounts,
            2 => Format::WithAccounts,
            3 => Format::WithStreams,
            4 => Format::WithConnectors,
            FORMAT_VERSION => Format::WithPluginLoads,
            other => {
                return Err(io::Error::other(format!(
                    "the backup has format {other}, this version reads 1 to {FORMAT_VERSION}"
                )));
            }
        };
        Ok(reader)
    }

    /// The format that the header names.
    pub fn format(&self) -> Format {
        self.format
    }

    /// The next item; `None` at the end of a complete file.
    pub fn item(&mut self) -> io::Result<Option<Kind>> {
        let mut item = match self.ahead.take() {
            Some(item) => item,
            None => self.read_item()?,
        };
        // The sessions of earlier releases do not say whether they have messages, but their queues follow them.
        if let Some(Kind::Session(session)) = &mut item {
            let next = self.read_item()?;
            session.has_messages |=
                matches!(&next, Some(Kind::Queue(it)) if !it.deliveries.is_empty());
            self.ahead = Some(next);
        }
        Ok(item)
    }

    fn read_item(&mut self) -> io::Result<Option<Kind>> {
        let length = self.number()? as usize;
        if length > ITEM_BYTES_MAX {
            return Err(damaged());
        }
        if length > self.item_bytes_max {
            let why =
                format!("an item of {length} bytes does not fit into the memory of this node");
            return Err(io::Error::other(why));
        }
        let bytes = self.up_to(length)?;
        self.crc.update(&bytes);
        if self.number()? != self.crc.clone().finalize() {
            return Err(damaged());
        }
        if length == 0 && self.up_to(1)?.is_empty() {
            return Ok(None);
        }
        let item = BackupItem::decode(bytes::Bytes::from(bytes)).map_err(|_| damaged())?;
        let fits = |kind: &Kind| match kind {
            Kind::Stream(_) => self.format >= Format::WithStreams,
            Kind::Connector(_) => self.format >= Format::WithConnectors,
            Kind::PluginLoads(_) | Kind::Block(_) | Kind::Audit(_) => {
                self.format >= Format::WithPluginLoads
            }
            _ => self.format != Format::WithoutAccounts || !is_of_accounts(kind),
        };
        item.kind
            .filter(fits)
            .filter(is_valid)
            .map(Some)
            .ok_or_else(damaged)
    }

    fn up_to(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(length.min(RESERVED_BYTES_MAX));
        self.input
            .by_ref()
            .take(length as u64)
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn number(&mut self) -> io::Result<u32> {
        let bytes = self.up_to(4)?.try_into().map_err(|_| damaged())?;
        Ok(u32::from_le_bytes(bytes))
    }
}

/// Whether this is a backup with more than its header and its end. It may be damaged, or have a newer format.
pub(super) fn has_items(input: impl Read) -> io::Result<bool> {
    let mut start = Vec::new();
    input.take(EMPTY_BYTES as u64 + 1).read_to_end(&mut start)?;
    Ok(start.starts_with(&MAGIC) && start.len() > EMPTY_BYTES)
}

/// Whether the item is a token of the HTTP API.
pub fn is_token(kind: &Kind) -> bool {
    matches!(kind, Kind::Account(change) if matches!(change.kind, Some(account_change::Kind::PutToken(_))))
}

/// The messages in an item of a stream.
pub fn entries_in(mut encoded: &[u8]) -> io::Result<Vec<Entry<'_>>> {
    let mut entries = Vec::new();
    while !encoded.is_empty() {
        let parsed = Entry::parse(ENTRIES_ID, encoded).ok().flatten();
        let (entry, size) = parsed.ok_or_else(damaged)?;
        entries.push(entry);
        encoded = &encoded[size..];
    }
    Ok(entries)
}

fn is_valid(kind: &Kind) -> bool {
    match kind {
        Kind::Queue(part) => ImportedDelivery::all_in(part).is_ok_and(|all| {
            all.iter()
                .all(|d| d.stage == Stage::Received || Publication::parse(d.frame).is_ok())
        }),
        Kind::Block(saved) => Block::parse(saved)
            .is_ok_and(|block| block.frames().all(|it| Publication::parse(it).is_ok())),
        Kind::Stream(saved) => match &saved.part {
            Some(Part::Entries(encoded)) => entries_in(encoded)
                .is_ok_and(|all| all.iter().all(|it| Publication::parse(it.frame).is_ok())),
            part => part.is_some(),
        },
        Kind::Connector(saved) => saved
            .connector
            .as_ref()
            .is_some_and(|it| check_connector(it).is_ok()),
        _ => true,
    }
}

/// Checks a whole file, and passes each item to `visit`.
pub fn read(input: impl Read, mut visit: impl FnMut(Kind)) -> io::Result<()> {
    let mut reader = Decoder::open(input)?;
    while let Some(kind) = reader.item()? {
        visit(kind);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::Contents;
    use raftmq_proto::v1::{self, BackupQueue};

    fn file(deliveries: &'static str) -> Vec<u8> {
        let mut writer = Encoder::begin(Format::WithConnectors);
        let part = BackupQueue {
            client_id: "a".into(),
            deliveries: deliveries.into(),
            ..Default::default()
        };
        writer.push(Kind::Queue(part)).expect("a small item");
        writer.finish()
    }

    /// Whether a file of this format with this one item is accepted. No checksum covers the header.
    fn is_read(format: u8, item: Kind) -> bool {
        let mut writer = Encoder::begin(Format::WithConnectors);
        writer.push(item).expect("a small item");
        let mut file = writer.finish();
        file[MAGIC.len()] = format;
        read(&file[..], drop).is_ok()
    }

    fn stream_item(entries: &[u8]) -> Kind {
        let part = Part::Entries(entries.to_vec().into());
        v1::Stream::default().backup_item(part)
    }

    #[test]
    fn a_file_has_the_format_of_the_protocol_in_use() {
        let empty = |protocol| Encoder::begin(Format::under(protocol)).finish();
        assert_eq!(empty(18), b"RAFTMQBK\x04\0\0\0\0\0\0\0\0\0\0\0");
        assert_eq!(empty(19), b"RAFTMQBK\x05\0\0\0\0\0\0\0\0\0\0\0");
    }

    #[test]
    fn format_5_has_the_pinned_bytes() {
        let load = v1::PluginLoad {
            plugin: "rmqtt-acl".into(),
            is_loaded: false,
            configured: v1::PluginConfigured::ByFile.into(),
        };
        let of_node = |node_id, all| v1::PluginLoads { node_id, all };
        let nodes = vec![of_node(1, vec![load]), of_node(2, Vec::new())];
        let item = Kind::PluginLoads(v1::BackupPluginLoads { nodes });
        let mut writer = Encoder::begin(Format::WithPluginLoads);
        writer.push(item.clone()).expect("a small item");
        let pinned = include_bytes!("pinned/format-5.bin");
        assert_eq!(writer.finish(), pinned);
        let mut items = Vec::new();
        read(&pinned[..], |item| items.push(item)).expect("a valid backup");
        assert_eq!(items, [item]);
    }

    /// The archives of the releases have only the formats 1 and 4. These files have items of the backup in
    /// `3-features.tar.gz` of 0.6.0: its accounts and its session, and in format 3 also its stream, without messages.
    #[test]
    fn the_formats_2_and_3_are_read_whole() {
        let contents = |file: &[u8]| Contents::read(file).expect("a valid backup");
        let with_accounts = Contents {
            sessions: 1,
            accounts: 12,
            ..Contents::default()
        };
        assert_eq!(
            contents(include_bytes!("pinned/format-2.bin")),
            with_accounts
        );
        let with_streams = Contents {
            streams: 1,
            stream_readers: 2,
            ..with_accounts
        };
        assert_eq!(
            contents(include_bytes!("pinned/format-3.bin")),
            with_streams
        );
    }

    #[test]
    fn an_item_that_its_format_cannot_have_is_refused() {
        assert!(is_read(2, Kind::Account(Default::default())));
        assert!(!is_read(1, Kind::Account(Default::default())));
        assert!(is_read(3, stream_item(b"")));
        assert!(!is_read(2, stream_item(b"")));
        assert!(is_read(5, Kind::PluginLoads(Default::default())));
        assert!(!is_read(4, Kind::PluginLoads(Default::default())));
    }

    #[test]
    fn the_messages_of_a_stream_are_checked() {
        let mut entries = Vec::new();
        let entry = Entry {
            sequence: 1,
            at_ms: 1,
            user: "",
            frame: b"",
        };
        entry.append_to(ENTRIES_ID, &mut entries);
        assert!(!is_read(4, stream_item(&entries)));
        assert!(!is_read(4, stream_item(&entries[..9])));
    }

    #[test]
    fn every_cut_every_changed_byte_and_a_malformed_queue_are_refused() {
        let whole = file("");
        assert!(read(&whole[..], drop).is_ok());
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            // The lowest bit would turn the format into another one that can have these items.
            changed[at] ^= 0x10;
            assert!(read(&changed[..], drop).is_err(), "{at}");
            assert!(read(&whole[..at], drop).is_err(), "{at}");
        }
        assert!(read(&whole.repeat(2)[..], drop).is_err());
        assert!(read(&file("no delivery")[..], drop).is_err());
    }
}
