//! Writes the backup of a serving or stopped node. Only one item of a stream's messages is in memory at a time.

use super::{
    Contents,
    file::{ENTRIES_ID, Encoder, Format},
    shift_times,
};
use raftmq_api::BackupExtent;
use raftmq_connector_api::exported_url;
use raftmq_proto::v1::{self, backup_item::Kind, backup_stream::Part};
use raftmq_store::{
    Batch, ReadLimits, SpillFiles, StoredEntry, StreamReadError,
    queues::{Export, FileEntry, ImportedDelivery, Queues, ReadEntry, SessionId},
    streams::{Entry, StreamId, connector_of},
    table::Frozen,
};
use raftmq_telemetry::clock::calendar_offset_ms;
use std::{fmt::Display, io, ops::Range};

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
    /// Reads the messages of streams.
    pub read_stream: ReadStream<'a>,
    /// Makes a reader of the backlogs on disk.
    pub spill_files: &'a dyn Fn() -> SpillFiles<'a>,
    /// Without messages, a backup still has those that wait in the own streams of connectors, as it has the queues.
    pub extent: BackupExtent,
    /// The steady time of the export.
    pub now_ms: u64,
}

/// Reads the backlogs on disk for an export. It leaves out only the messages that no node has intact.
struct Reading<'a>(SpillFiles<'a>);

impl ReadEntry for Reading<'_> {
    type Error = io::Error;

    fn entry_at(
        &mut self,
        file: StreamId,
        offset: u64,
        until: u64,
    ) -> io::Result<Option<FileEntry>> {
        self.0.entry_at(file, offset, until).map_err(|error| {
            io::Error::other(match error {
                StreamReadError::Ended => {
                    "a backlog on disk: this node has removed a file, because its disk is \
                    nearly full, or it fell behind the others"
                        .to_owned()
                }
                StreamReadError::Unavailable(_) => format!("a backlog on disk: {error}"),
            })
        })
    }
}

impl Source<'_> {
    /// Encodes the whole file, and passes it to `out` in chunks.
    pub fn write(&self, mut out: impl FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<Contents> {
        let format = self.format();
        let mut writer = Encoder::begin(format);
        let mut contents = Contents::default();
        let offset_ms = calendar_offset_ms();
        let mut push = |mut item: Kind| {
            shift_times(&mut item, offset_ms).map_err(io::Error::other)?;
            contents.add(&item);
            writer.push(item)?;
            match writer.bytes.len() >= CHUNK_BYTES {
                true => out(std::mem::take(&mut writer.bytes)),
                false => Ok(()),
            }
        };
        if self.extent == BackupExtent::OnlyAccounts {
            self.table.backup_of_access().try_for_each(&mut push)?;
        } else {
            self.push_all(format, &mut push)?;
        }
        out(writer.finish())?;
        Ok(contents)
    }

    fn push_all(
        &self,
        format: Format,
        push: &mut dyn FnMut(Kind) -> io::Result<()>,
    ) -> io::Result<()> {
        // The streams come first, because a position cannot lie beyond the end of its stream.
        for (id, stream) in self.streams_of(None) {
            push(stream.backup_item(Part::Start(stream.clone())))?;
            self.push_stream(id, stream, &mut |part| push(stream.backup_item(part)))?;
        }
        for stored in self.table.connectors() {
            self.push_connector(stored, push)?;
        }
        let mut before = self.table.backup_before_sessions(self.queues);
        before.try_for_each(&mut *push)?;
        if format >= Format::WithPluginLoads {
            self.push_sessions_with_blocks(push)?;
        } else {
            self.push_sessions_with_parts(push)?;
        }
        self.table.backup_after_sessions().try_for_each(push)
    }

    /// The table of a stopped node can be older than its queues.
    fn format(&self) -> Format {
        if self.queues.spill_limits().is_some() || self.extent == BackupExtent::OnlyAccounts {
            Format::WithPluginLoads
        } else {
            Format::under(self.table.protocol_in_use())
        }
    }

    fn push_sessions_with_blocks(
        &self,
        push: &mut dyn FnMut(Kind) -> io::Result<()>,
    ) -> io::Result<()> {
        let Source { table, queues, .. } = *self;
        let mut with_messages = Vec::new();
        for session in table.persistent_sessions() {
            push(table.backup_of_session(session, queues, self.now_ms))?;
            if queues.has_messages(session.id) {
                with_messages.push(session.id);
            } else {
                // Its client need not wait for the messages of the others.
                let parts = queues.backup(session.id, &session.client_id);
                parts.map(Kind::Queue).try_for_each(&mut *push)?;
            }
        }
        let mut push_block = |block| push(Kind::Block(block));
        let mut export = Export::of(queues, with_messages.iter().copied(), self.now_ms);
        export.write_heads(&mut push_block)?;
        for session in with_messages {
            self.push_own_spill(session, &mut |part| {
                let deliveries = ImportedDelivery::all_in(&part).map_err(io::Error::other)?;
                export.write_own(session, deliveries, &mut push_block)
            })?;
        }
        export.finish(&mut Reading((self.spill_files)()), &mut push_block)?;
        let sessions = table.persistent_sessions();
        (sessions.flat_map(|it| table.backup_of_readers(it, queues))).try_for_each(push)
    }

    /// For protocol version 18, whose programs read no blocks.
    fn push_sessions_with_parts(
        &self,
        push: &mut dyn FnMut(Kind) -> io::Result<()>,
    ) -> io::Result<()> {
        let Source { table, queues, .. } = *self;
        for session in table.persistent_sessions() {
            push(table.backup_of_session(session, queues, self.now_ms))?;
            for part in queues.backup(session.id, &session.client_id) {
                if part.place == 0 {
                    self.push_own_spill(session.id, &mut |part| push(Kind::Queue(part)))?;
                }
                push(Kind::Queue(part))?;
            }
            (table.backup_of_readers(session, queues)).try_for_each(&mut *push)?;
        }
        Ok(())
    }

    /// Leaves out only the messages that no node has intact, which the client would not get either.
    fn push_own_spill(
        &self,
        session: SessionId,
        push: &mut dyn FnMut(v1::BackupQueue) -> io::Result<()>,
    ) -> io::Result<()> {
        let (Some(queue), Some(mut parts)) = (
            self.queues.queue(session),
            self.queues.spilled_parts(session),
        ) else {
            return Ok(());
        };
        let failed = |error: &dyn Display| {
            io::Error::other(format!("the backlog of {:?}: {error}", queue.client_id()))
        };
        while !parts.numbers.is_empty() {
            let from = parts.numbers.start;
            let batch =
                (self.read_stream)(parts.id, from, ITEM_LIMITS).map_err(|error| failed(&error))?;
            if batch.next <= from {
                return Err(failed(&format_args!("this node lacks message {from}")));
            }
            let part = parts.part(batch.entries.iter().map(entry_of));
            push(part.map_err(|error| failed(&error))?)?;
            parts.numbers.start = batch.next;
        }
        Ok(())
    }

    /// The own streams of a connector, or those of none.
    fn streams_of(&self, connector: Option<&str>) -> Vec<(StreamId, &v1::Stream)> {
        let all = self.table.streams();
        all.filter(|(_, it)| connector_of(&it.name) == connector)
            .collect()
    }

    fn push_connector(
        &self,
        stored: &v1::TableConnector,
        push: &mut dyn FnMut(Kind) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut connector = stored.connector.clone().unwrap_or_default();
        connector.secrets.clear();
        connector.definition = without_keys(&connector.definition)?;
        let progress = self.queues.connector(stored.id).map(|state| state.progress);
        if let Some(progress) = progress {
            connector.discard_before = connector.discard_before.max(progress.next_dead_letter);
            if progress.generation >= connector.generation {
                connector.start = progress.next;
            }
        }
        let read = self
            .table
            .streams()
            .find(|(id, _)| id.0 == stored.stream_id);
        let item = |is_end| {
            Kind::Connector(v1::BackupConnector {
                connector: Some(connector.clone()),
                is_end,
                stream_created_at_ms: read.map_or(0, |(_, stream)| stream.created_at_ms),
            })
        };
        push(item(false))?;
        for (id, stream) in self.streams_of(Some(&connector.name)) {
            self.push_stream(id, stream, &mut |part| push(stream.backup_item(part)))?;
        }
        push(item(true))
    }

    fn push_stream(
        &self,
        id: StreamId,
        stream: &v1::Stream,
        push: &mut dyn FnMut(Part) -> io::Result<()>,
    ) -> io::Result<()> {
        let state = self.queues.stream(id);
        let numbers = state.map_or(1..1, |state| state.first()..state.next());
        let (filters, next) = (stream.filters.clone(), numbers.end);
        let waiting = state.and_then(|state| state.lowest_position());
        let first = match self.extent {
            BackupExtent::WithMessages => numbers.start,
            BackupExtent::WithoutMessages | BackupExtent::OnlyAccounts => waiting
                .filter(|_| connector_of(&stream.name).is_some())
                .unwrap_or(next),
        };
        push_messages(
            self.read_stream,
            id,
            &stream.name,
            first.max(numbers.start)..next,
            push,
        )?;
        push(Part::End(v1::BackupStreamEnd { filters, next }))
    }
}

fn entry_of(stored: &StoredEntry) -> Entry<'_> {
    Entry {
        sequence: stored.sequence,
        at_ms: stored.at_ms,
        user: &stored.user,
        frame: &stored.frame,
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
        // An import needs consecutive messages, so it cannot take a gap that damage has left behind intact ones.
        let has_previous =
            || read(id, numbers.start - 1, ITEM_LIMITS).is_ok_and(|previous| previous.gap == 0);
        if batch.next <= numbers.start || (batch.gap > 0 && has_previous()) {
            return Err(io::Error::other(format!(
                "stream {name}: this node lacks message {}",
                numbers.start
            )));
        }
        let mut entries = Vec::new();
        for stored in batch.entries.iter().filter(|it| it.sequence < numbers.end) {
            entry_of(stored).append_to(ENTRIES_ID, &mut entries);
        }
        if !entries.is_empty() {
            push(Part::Entries(entries.into()))?;
        }
        numbers.start = batch.next;
    }
    Ok(())
}

/// The JSON of a connector's definition, without the secret parameters of its URL.
fn without_keys(json: &str) -> io::Result<String> {
    // The other fields stay as they were written, because the order in a mapping counts.
    #[derive(serde::Deserialize)]
    struct Target {
        #[serde(default)]
        url: String,
    }
    let Target { url } = serde_json::from_str(json)?;
    let [whole, shown] = [&url, &exported_url(&url)].map(serde_json::to_string);
    Ok(json.replace(&whole?, &shown?))
}
