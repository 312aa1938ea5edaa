//! The streams as the handlers read and change them. Every node has all of them.

use std::net::IpAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use raftmq_api_types::{ReaderKind, StreamGroup, StreamRefusedJobs};
use raftmq_mqtt::consent::Consent;
use raftmq_mqtt::stream_filter::Start;
use raftmq_plugin_api::LoginError;
use raftmq_proto::v1;
use raftmq_store::StreamError;
use raftmq_store::stream_files::DiskSpace;
use raftmq_store::streams::{Entry, GroupRules, KeyOrder, LetterOrder, Limits, Stream, StreamId};
use raftmq_store::{Batch, ReadLimits, StreamCopyProgress, StreamReadError, StreamRepairs};
use raftmq_telemetry::clock::on_calendar;

use crate::node::PublishProperties;

/// A reader is at risk once its unread messages have reached this part of a limit. `deploy/alerts.yml` has it, too.
const AT_RISK: f64 = 0.8;

/// The handlers' interface to the streams.
pub trait StreamsView: Send + Sync {
    /// All streams, in any order.
    fn all(&self) -> Vec<KnownStream>;
    /// The stream of this name.
    fn named(&self, name: &str) -> Option<KnownStream>;
    /// The `count` durable readers with the lowest positions, the lowest first.
    fn slowest_readers(&self, stream: StreamId, count: usize) -> Vec<KnownReader>;
    /// How many dead letters a group or a bridge has, and at most `count` of their ascending sequence numbers. `None`:
    /// there is no such reader.
    fn dead_letters(
        &self,
        stream: StreamId,
        reader: &ReaderChoice,
        from: u64,
        count: usize,
    ) -> Option<(u64, Vec<u64>)>;
    /// The consumer groups, by name and filter.
    fn groups(&self, stream: StreamId) -> Vec<StreamGroup>;
    /// The jobs that the members of a group have refused. `None`: there is no such group.
    fn refused_jobs(&self, stream: StreamId, group: &ReaderChoice) -> Option<StreamRefusedJobs>;
    /// The state of the files.
    fn storage(&self) -> StreamStorage;
    /// Completes when the change is committed, and applied here.
    fn change<'a>(
        &'a self,
        name: &'a str,
        change: StreamChange,
    ) -> BoxFuture<'a, Result<(), StreamError>>;
    /// The number of unread messages that an edit would drop.
    fn forecast<'a>(
        &'a self,
        name: &'a str,
        edit: StreamEdit,
    ) -> BoxFuture<'a, Result<u64, StreamError>>;
    /// Completes when this node has every message and position that was committed before the call.
    fn caught_up(&self) -> BoxFuture<'_, ()>;
    /// The sequence number of a start; at most that of the next message.
    fn resolve(
        &self,
        stream: StreamId,
        start: Start,
    ) -> BoxFuture<'_, Result<u64, StreamReadError>>;
    /// The messages from a sequence number on.
    fn read(
        &self,
        stream: StreamId,
        from: u64,
        limits: ReadLimits,
    ) -> BoxFuture<'_, Result<Batch, StreamReadError>>;
    /// Completes when this node has the message with this number, or has dropped it.
    fn wait_for(
        &self,
        stream: StreamId,
        sequence: u64,
    ) -> BoxFuture<'_, Result<(), StreamReadError>>;
    /// Decodes the MQTT 5 properties of a stored message.
    fn properties(&self, encoded: &[u8]) -> PublishProperties;
    /// Checks the MQTT user name and password of a reader.
    fn log_in(
        &self,
        user: String,
        password: Vec<u8>,
        from: IpAddr,
    ) -> BoxFuture<'_, Result<Arc<dyn UserLogin>, LoginError>>;
}

/// A user of the broker whose password was right.
pub trait UserLogin: super::commands::UserCommands {
    /// Its present rights for the messages of a stream that match `filter`.
    ///
    /// # Errors
    /// [`LoginError`] if the login has ended meanwhile, or if the user may not read the stream.
    fn rights(&self, stream: &str, filter: Option<&str>)
    -> Result<Box<dyn UserRights>, LoginError>;

    /// The user name, and the limit of its roles on connections; 0: none.
    fn user(&self) -> (&str, u32);
}

/// The rights of a user at one moment.
pub trait UserRights: Send {
    /// The topic as the user sees it; `None` if the user may not get its messages.
    fn visible<'t>(&self, topic: &'t str) -> Option<&'t str>;
}

/// A stream: its definition, and a summary of its state.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownStream {
    /// Differs from that of an earlier stream of the same name.
    pub id: StreamId,
    /// Name, filters and limits.
    pub definition: v1::Stream,
    /// The number of its oldest message; `next` if it is empty.
    pub first: u64,
    /// The number of its next message.
    pub next: u64,
    /// Its size on the disk.
    pub bytes: u64,
    /// The times of its oldest and its newest message, in Unix milliseconds.
    pub period_ms: Option<(u64, u64)>,
    /// The messages that it dropped before a durable reader had read them.
    pub lost_unread: u64,
    /// The number of its durable readers.
    pub readers: u64,
    /// The number of its groups.
    pub groups: u64,
    /// The user that has added the most of them, with their number.
    pub most_groups: Option<(String, u32)>,
    /// The dead letters of all its groups.
    pub dead_letters: u64,
    /// The unread messages of the slowest reader.
    pub backlog: Backlog,
    /// Whether it is so full that it refuses a message of its mean size.
    pub is_refusing: bool,
    /// The QoS 1 and 2 messages that this node has refused for it since its start.
    pub refused: u64,
    /// The QoS 0 messages and wills that this node has left out.
    pub dropped: u64,
}

impl KnownStream {
    /// Summarizes a state. The counts of this node are 0.
    pub fn new(id: StreamId, definition: v1::Stream, state: &Stream) -> KnownStream {
        let ends = state.segments().front().zip(state.segments().back());
        let mean_bytes = state
            .bytes()
            .div_ceil((state.next() - state.first()).max(1));
        KnownStream {
            id,
            definition,
            first: state.first(),
            next: state.next(),
            bytes: state.bytes(),
            period_ms: ends.map(|(oldest, newest)| (oldest.first_ms, newest.last_ms)),
            lost_unread: state.lost_unread(),
            readers: state.reader_count() as u64,
            groups: state.group_count() as u64,
            most_groups: (state.groups_by_user().max_by_key(|(_, count)| *count))
                .map(|(user, count)| (user.to_owned(), count)),
            dead_letters: state
                .groups()
                .map(|(_, it)| it.dead_letters(state).len() as u64)
                .sum(),
            backlog: Backlog::behind(state, state.lowest_position().unwrap_or(state.next())),
            is_refusing: state.refuses(mean_bytes.saturating_sub(Entry::OVERHEAD_BYTES)),
            refused: 0,
            dropped: 0,
        }
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits::from(&self.definition)
    }
}

/// How much the limits let these streams grow, together.
pub(crate) fn growth_bytes(streams: &[KnownStream]) -> u64 {
    let each = streams
        .iter()
        .map(|stream| stream.definition.max_bytes.saturating_sub(stream.bytes));
    each.fold(0, u64::saturating_add)
}

/// The messages from a reader's position on. A stream drops whole segments, so `bytes` and `oldest_ms` are about the
/// whole segment of the position.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of the oldest unread message that the stream has, or of its next message.
    pub position: u64,
    /// The number of unread messages.
    pub messages: u64,
    /// The size of the segments from that of the position on.
    pub bytes: u64,
    /// The time of the last message in the segment of the position. `None`: nothing is unread.
    pub oldest_ms: Option<u64>,
}

impl Backlog {
    /// The backlog of a reader at `position`.
    pub fn behind(state: &Stream, position: u64) -> Backlog {
        let (segments, position) = (state.segments(), position.max(state.first()));
        let read = segments.partition_point(|segment| segment.end() <= position);
        Backlog {
            position,
            messages: state.next().saturating_sub(position),
            bytes: segments.range(read..).map(|segment| segment.bytes).sum(),
            oldest_ms: segments
                .get(read)
                .map(|it| on_calendar(it.last_steady_ms())),
        }
    }

    /// How much of the nearer limit the backlog has used. At 1, the stream drops unread messages or refuses new ones.
    pub(crate) fn fill(&self, limits: Limits, now_ms: u64) -> f64 {
        let of_age = match (self.oldest_ms, limits.max_age_ms) {
            (None, _) | (_, 0) => 0.0,
            (Some(at_ms), max_ms) => now_ms.saturating_sub(at_ms) as f64 / max_ms as f64,
        };
        of_age.max(self.bytes as f64 / limits.max_bytes.max(1) as f64)
    }

    pub(crate) fn is_at_risk(&self, limits: Limits, now_ms: u64) -> bool {
        self.fill(limits, now_ms) >= AT_RISK
    }
}

/// A durable reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KnownReader {
    /// Its owner.
    pub kind: ReaderKind,
    /// The client identifier, or the share name.
    pub name: String,
    /// The whole subscribed filter of a session. For a group, the part behind the stream's name; may be empty.
    pub filter: String,
    /// The user for whom a group counts; empty: none.
    pub user: String,
    /// Its unread messages.
    pub backlog: Backlog,
    /// The messages that were dropped before it had read them.
    pub missed: u64,
    /// The messages that were handed out and are not acknowledged.
    pub in_flight: u64,
    /// Whether the client, or a member of the group, is connected.
    pub is_connected: bool,
    /// When its suspended subscription ends, in Unix milliseconds; `None`: it is not suspended.
    pub suspended_until_ms: Option<u64>,
    /// A group's limit on the deliveries of one job; 0: none.
    pub deliveries_max: u32,
    /// The jobs that have reached it.
    pub dead_letters: u64,
    /// The jobs that members have refused.
    pub refused: u64,
    /// `None` for a session.
    pub rules: Option<GroupRules>,
}

/// A reader, as an operator names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReaderChoice {
    /// Its owner.
    pub kind: ReaderKind,
    /// The client identifier, or the share name.
    pub name: String,
    /// As in [`KnownReader`]. `None`: the only reader of the session, or the group's reader without a filter.
    pub filter: Option<String>,
}

/// The files of the streams on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamStorage {
    /// The disk of the data directory.
    pub disk: DiskSpace,
    /// Whether messages for streams are refused, because the disks are nearly full.
    pub lacks_space: bool,
    /// The nodes of the cluster that fetch streams.
    pub copies: Vec<StreamCopyProgress>,
    /// The damage on this node.
    pub repairs: StreamRepairs,
    /// The name of each stream, also of a connector's, with the earliest time that its next message can get.
    pub latest_times_ms: Vec<(String, u64)>,
}

/// The fields of a definition that a request gives.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamEdit {
    /// Replaces all topic filters.
    pub filters: Option<Vec<String>>,
    /// 0: no limit.
    pub max_age_seconds: Option<u64>,
    /// The size on each disk.
    pub max_bytes: Option<u64>,
    /// Whether a full stream refuses publishers.
    pub refuses: Option<bool>,
    /// The definition that the stream must still have.
    pub replaces: Option<v1::Stream>,
}

impl StreamEdit {
    /// Replaces the given fields.
    pub fn apply_to(&self, stream: &mut v1::Stream) {
        if let Some(filters) = &self.filters {
            stream.filters.clone_from(filters);
        }
        stream.max_age_seconds = self.max_age_seconds.unwrap_or(stream.max_age_seconds);
        stream.max_bytes = self.max_bytes.unwrap_or(stream.max_bytes);
        stream.refuses = self.refuses.unwrap_or(stream.refuses);
    }
}

/// The settings of a consumer group that a request gives.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupEdit {
    /// See [`GroupRules`].
    pub order: Option<KeyOrder>,
    /// See [`GroupRules`].
    pub deadline_seconds: Option<u32>,
    /// The limit on the deliveries of one job; 0: none.
    pub deliveries_max: Option<u32>,
    /// The start of a group that does not exist yet. `None`: it must exist.
    pub start: Option<Start>,
}

impl GroupEdit {
    /// The rules with the given fields replaced.
    pub fn applied_to(&self, rules: GroupRules) -> GroupRules {
        GroupRules {
            order: self.order.unwrap_or(rules.order),
            deadline_seconds: self.deadline_seconds.unwrap_or(rules.deadline_seconds),
        }
    }
}

/// An operator's change of one stream.
#[derive(Debug, Clone, PartialEq)]
pub enum StreamChange {
    /// Adds the stream.
    Add(v1::Stream),
    /// Changes its filters or limits.
    Edit(StreamEdit, Consent),
    /// Drops its messages.
    Empty,
    /// Repairs the times that lie in the future, in all streams. It takes no name.
    RepairTimes,
    /// Removes it.
    Delete,
    /// Moves a reader. Creates a group that does not exist.
    Seek(ReaderChoice, Start),
    /// Removes a reader.
    Forget(ReaderChoice),
    /// Changes the settings of a group.
    Group(ReaderChoice, GroupEdit),
    /// Sends a group's dead letters again, or discards them.
    Letters(ReaderChoice, LetterOrder),
}
