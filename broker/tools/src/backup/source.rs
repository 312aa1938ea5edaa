//! Writes the backup of a serving or stopped node. Only one item of a stream's messages is in memory at a time.

use super::{
    Contents,
    file::{ENTRIES_ID, Format, Writer},
};
use raftmq_proto::v1::{self, backup_item::Kind, backup_stream::Part};
use raftmq_store::{
    Batch, ReadLimits, StreamReadError,
    queues::Queues,
    streams::{Entry, StreamId},
    table::Frozen,
};
use std::{io, ops::Range};

/// [`Source::write`] passes on its output at this size.
const CHUNK_BYTES: usize = 64 << 10;
/// The messages of one item. With these, a request of an import stays in the node's memory.
const ITEM_LIMITS: ReadLimits = ReadLimits {
    messages: usize::MAX,
    bytes: 512 << 10,
};

/// Reads a stream from a sequence number on.
pub type ReadStream<'a> = &'a dyn Fn(StreamId, u64, ReadLimits) -> Result<Batch, StreamReadError>;

/// The state that a backup describes.
pub struct Source<'a> {
    /// The table.
    pub table: &'a Frozen,
    /// The queues, with the sequence numbers and readers of the streams.
    pub queues: &'a Queues,
    /// `None`: the backup has no messages of streams.
    pub read_stream: Option<ReadStream<'a>>,
    /// The time of the export, in Unix milliseconds.
    pub now_ms: u64,
}

impl Source<'_> {
    /// Encodes the whole file, and passes it to `out` in chunks.
    pub fn write(&self, mut out: impl FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<Contents> {
        let mut writer = Writer::begin(Format::of(self.table));
        let mut contents = Contents::default();
        let mut push = |item: Kind| {
            contents.add(&item);
            writer.push(item)?;
            match writer.bytes.len() >= CHUNK_BYTES {
                true => out(std::mem::take(&mut writer.bytes)),
                false => Ok(()),
            }
        };
        // The streams come first, because a position cannot lie beyond the end of its stream.
        for (id, stream) in self.table.streams() {
            self.push_stream(id, stream, &mut |part| push(stream.backup_item(part)))?;
        }
        let mut items = self.table.backup(self.queues, self.now_ms);
        items.try_for_each(&mut push)?;
        out(writer.finish())?;
        Ok(contents)
    }

    fn push_stream(
        &self,
        id: StreamId,
        stream: &v1::Stream,
        push: &mut dyn FnMut(Part) -> io::Result<()>,
    ) -> io::Result<()> {
        let state = self.queues.stream(id);
        let numbers = state.map_or(1..1, |state| state.first()..state.next());
        push(Part::Start(stream.clone()))?;
        let (filters, next) = (stream.filters.clone(), numbers.end);
        if let Some(read) = self.read_stream {
            push_messages(read, id, &stream.name, numbers, push)?;
        }
        push(Part::End(v1::BackupStreamEnd { filters, next }))
    }
}

/// Skips the messages that the stream drops meanwhile.
fn push_messages(
    read: ReadStream<'_>,
    id: StreamId,
    name: &str,
    mut numbers: Range<u64>,
    push: &mut dyn FnMut(Part) -> io::Result<()>,
) -> io::Result<()> {
    while !numbers.is_empty() {
        let batch = match read(id, numbers.start, ITEM_LIMITS) {
            Ok(batch) => batch,
            Err(StreamReadError::Ended) => break,
            Err(error) => return Err(io::Error::other(format!("stream {name}: {error}"))),
        };
        if batch.next <= numbers.start {
            return Err(io::Error::other(format!(
                "stream {name}: this node lacks message {}",
                numbers.start
            )));
        }
        let mut entries = Vec::new();
        for stored in batch.entries.iter().filter(|it| it.sequence < numbers.end) {
            let entry = Entry {
                sequence: stored.sequence,
                at_ms: stored.at_ms,
                user: &stored.user,
                frame: &stored.frame,
            };
            entry.append_to(ENTRIES_ID, &mut entries);
        }
        if !entries.is_empty() {
            push(Part::Entries(entries.into()))?;
        }
        numbers.start = batch.next;
    }
    Ok(())
}
