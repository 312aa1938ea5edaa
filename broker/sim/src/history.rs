//! The packets that the clients have sent and seen, and the stream and the connector as an operator sees them.

use crate::{
    accounts::{Editions, Login},
    checker::copies::{Copies, Fact},
    machine::now_ms,
};
use raftmq_proto::v1;
use raftmq_store::streams::{Progress, StreamId};
use rumqttc::v5::mqttbytes::QoS;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// A lease of 800 ms on a slow clock, and the time of an answer on its way.
const LEASE_MS: u64 = 900;

/// Above the length of a [tag](tag_of).
const TAG_BYTES_MAX: usize = 16;

/// The keep alive of the first connection of a client. Each further one has a second more.
pub const KEEP_ALIVE_SECONDS: u16 = 600;

/// A client, by its place in the fleet.
pub type ClientIndex = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// The message of a client with this number.
    Message(ClientIndex, u32),
    /// The will of the client's connection with this number.
    Will(ClientIndex, u32),
}

impl Item {
    /// Equal for all items of one topic.
    pub fn topic(self) -> Item {
        match self {
            Item::Message(from, _) => Item::Message(from, 0),
            Item::Will(from, _) => Item::Will(from, 0),
        }
    }

    /// `None` for a damaged message.
    pub fn of(topic: &[u8], payload: &[u8]) -> Option<Item> {
        let (from, number) = numbers_of(payload)?;
        Some(match topic.starts_with(b"fleet/will/") {
            true => Item::Will(from, number),
            false => Item::Message(from, number),
        })
    }
}

/// The client and the number with which a payload begins.
pub fn numbers_of(payload: &[u8]) -> Option<(ClientIndex, u32)> {
    let mut words = payload.split(|byte| *byte == b' ').map(str::from_utf8);
    Some((
        words.next()?.ok()?.parse().ok()?,
        words.next()?.ok()?.parse().ok()?,
    ))
}

/// The rest of a payload repeats this text. So a search of a disk finds the message even if the log has it in parts.
pub fn tag_of(client: ClientIndex, number: u32) -> String {
    format!("<{client} {number}>")
}

/// The messages whose tags these bytes contain.
pub fn tagged_in(bytes: &[u8]) -> BTreeSet<Item> {
    let mut tags = BTreeSet::new();
    let mut previous: &[u8] = &[];
    for rest in bytes.split(|byte| *byte == b'<').skip(1) {
        let end = rest
            .iter()
            .take(TAG_BYTES_MAX)
            .position(|byte| *byte == b'>');
        if let Some(tag) = end.map(|end| &rest[..end]).filter(|tag| *tag != previous) {
            tags.insert(tag);
            previous = tag;
        }
    }
    let numbers = tags.into_iter().filter_map(numbers_of);
    numbers
        .map(|(from, number)| Item::Message(from, number))
        .collect()
}

#[derive(Clone, Debug)]
pub struct Sent {
    /// The time and the connection of the first attempt.
    pub at_ms: u64,
    pub connection: u32,
    pub is_large: bool,
    pub is_repeated: bool,
    pub is_refused: bool,
    pub acknowledged_at_ms: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Connection {
    pub node: usize,
    pub opened_at_ms: u64,
    /// The end of the node's process, if that has ended the connection.
    pub node_died_at_ms: Option<u64>,
    pub login: Option<Login>,
    /// The time of CONNACK.
    pub answered_at_ms: u64,
    pub is_accepted: bool,
    pub is_unauthorized: bool,
    /// The client has sent DISCONNECT, which may or may not arrive.
    pub has_said_goodbye: bool,
    pub has_ended: bool,
    /// The times of SUBACK, of sending UNSUBSCRIBE, and of UNSUBACK.
    pub subscribed_at_ms: Option<u64>,
    pub is_unsubscribing: bool,
    pub unsubscribed_at_ms: Option<u64>,
    /// The start in the stream that its SUBSCRIBE has named.
    pub start: Option<Start>,
}

#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    pub item: Item,
    pub connection: u32,
    pub at_ms: u64,
    /// The time of the node's write, if the node had no lease then.
    pub unleased_at_ms: Option<u64>,
    pub is_retained: bool,
    pub qos: QoS,
    pub place: Option<Place>,
}

#[derive(Clone, Copy, Debug)]
pub enum Start {
    Earliest,
    Latest,
    Sequence(u64),
    UnixMs(u64),
}

/// The properties of a delivery from a stream.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    pub sequence: u64,
    pub gap: u64,
}

/// A message of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    pub item: Item,
    pub unix_ms: u64,
    pub checksum: u32,
}

/// The stream just after it has dropped messages.
#[derive(Clone, Copy, Debug)]
pub struct Trim {
    pub first: u64,
    pub bytes: u64,
    pub at_ms: u64,
}

/// All that any node has shown of the stream.
#[derive(Default)]
pub struct StreamHistory {
    pub definition: v1::Stream,
    /// With the time at which the command has returned.
    pub created: Option<(StreamId, u64)>,
    /// By sequence number.
    pub messages: BTreeMap<u64, Stored>,
    /// Each higher next sequence number, behind its time.
    pub growth: Vec<(u64, u64)>,
    pub trims: Vec<Trim>,
    pub missed_by_group: u64,
    /// The size of the first segment. It can be large, if messages have reached the queues before the stream's limits.
    pub first_segment_bytes: u64,
}

impl StreamHistory {
    pub fn created_at_ms(&self) -> u64 {
        self.created.map_or(u64::MAX, |(_, at_ms)| at_ms)
    }

    pub fn first(&self) -> u64 {
        self.first_at(u64::MAX)
    }

    /// No node had dropped this number at this time.
    pub fn first_at(&self, time_ms: u64) -> u64 {
        let latest = self.trims.iter().rfind(|trim| trim.at_ms <= time_ms);
        latest.map_or(1, |trim| trim.first)
    }

    pub fn next(&self) -> u64 {
        self.next_before(u64::MAX)
    }

    /// All lower numbers were given out before this time.
    pub fn next_before(&self, time_ms: u64) -> u64 {
        let earlier = self.growth.iter().rfind(|(at_ms, _)| *at_ms < time_ms);
        earlier.map_or(1, |(_, next)| *next)
    }
}

/// A message of the stream of presence events.
#[derive(Clone, Debug)]
pub struct PresenceEvent {
    pub client_id: String,
    pub connection: u32,
    pub is_online: bool,
}

/// The stream of presence events at the end of a run.
pub struct PresenceHistory {
    /// The time at which the command has returned.
    pub added_at_ms: u64,
    pub events: Vec<PresenceEvent>,
}

/// A message in the target of the connector.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// That of its batch.
    pub generation: u64,
    pub sequence: u64,
    pub item: Item,
}

/// A dead letter that waits.
#[derive(Clone, Copy, Debug)]
pub struct Letter {
    pub sequence: u64,
    pub item: Item,
}

/// The connector and its target at the end of a run.
#[derive(Default)]
pub struct ConnectorHistory {
    /// Its stream can be full.
    pub is_small: bool,
    /// It leaves out the wills of its stream.
    pub is_filtered: bool,
    /// The database can lose commits. The stream then has all messages, and no rewind comes in between.
    pub goes_back: bool,
    /// The time at which the command has returned.
    pub added_at_ms: Option<u64>,
    /// In the order of their commits.
    pub rows: Vec<Row>,
    /// The sequence numbers of the messages that the target has refused for their content.
    pub refused: BTreeSet<u64>,
    /// The sequence numbers of the messages that have failed alone, and so may arrive late.
    pub retried: BTreeSet<u64>,
    /// The target has no transactions, so an overtaken letter waits for the operator.
    pub is_plain: bool,
    /// The copies that such a target has confirmed, in the order of their sending. Empty after an operator's `resend`.
    pub confirmed: Vec<Row>,
    pub letters: Vec<Letter>,
    pub progress: Progress,
    /// The sequence number of the latest rewind.
    pub start: u64,
}

#[derive(Default)]
pub struct Record {
    pub connections: Vec<Connection>,
    /// By number.
    pub sent: Vec<Sent>,
    /// As the application gets them, so without the repeats that QoS 2 hides.
    pub deliveries: Vec<Delivery>,
}

#[derive(Default)]
pub struct History {
    pub clients: BTreeMap<ClientIndex, Record>,
    /// Empty in a run without accounts.
    pub accounts: Editions,
    pub stream: Option<StreamHistory>,
    pub connector: Option<ConnectorHistory>,
    pub presence: Option<PresenceHistory>,
    pub violations: Vec<String>,
    pub faults: u32,
    pub nodes: usize,
    /// The time at which all clocks have jumped ahead by [`JUMP_MS`](crate::machine::JUMP_MS).
    pub jumped_at_ms: Option<u64>,
    /// Nodes may have refused messages.
    pub has_lacked_space: bool,
    /// The queues have little memory, so any of them may have refused messages.
    pub has_little_room: bool,
    /// A majority of the disks may have lacked so little space that the spills could free it.
    pub may_have_evicted_spills: bool,
    /// The queues that have begun a spill, at the end of the run.
    pub spills: u64,
    /// The publisher whose messages were withheld while live ones needed their memory.
    pub evicted_publisher: Option<ClientIndex>,
    /// The time of the latest delivery.
    pub delivered_at_ms: u64,
    /// For each node, the time of sending the latest message that it has acknowledged.
    pub stored_from_ms: BTreeMap<usize, u64>,
    /// From this time on, a persistent session subscribes to all messages.
    pub queued_from_ms: Option<u64>,
    /// The nodes that have flushed each message to their log.
    pub flushed_by: BTreeMap<Item, BTreeSet<usize>>,
    pub copies: Copies,
    isolations: Vec<(usize, Range<u64>)>,
    tight_disks: Periods,
    /// Only in a run with accounts.
    missing_leases: Periods,
}

/// The times in which each node was in some state.
#[derive(Default)]
struct Periods(BTreeMap<usize, Vec<Range<u64>>>);

impl Periods {
    fn add(&mut self, node: usize, at_ms: u64) {
        let periods = self.0.entry(node).or_default();
        match periods.last_mut().filter(|last| last.end == at_ms) {
            Some(last) => last.end += 1,
            None => periods.push(at_ms..at_ms + 1),
        }
    }

    fn nodes_during(&self, time_ms: Range<u64>) -> impl Iterator<Item = usize> {
        let overlaps = move |it: &Range<u64>| it.start < time_ms.end && time_ms.start < it.end;
        let nodes = self.0.iter();
        nodes.filter_map(move |(node, all)| all.iter().any(&overlaps).then_some(*node))
    }
}

impl History {
    pub fn of(&mut self, client: ClientIndex) -> &mut Record {
        self.clients.entry(client).or_default()
    }

    pub fn note_death(&mut self, node: usize) {
        for connection in self
            .clients
            .values_mut()
            .flat_map(|record| &mut record.connections)
        {
            if connection.node == node && connection.is_accepted && !connection.has_ended {
                connection.node_died_at_ms.get_or_insert(now_ms());
            }
        }
    }

    pub fn violation(&mut self, text: String) {
        tracing::error!("{text}");
        self.violations.push(format!("{text} (at {} ms)", now_ms()));
    }

    /// The node has no contact with a majority during this time.
    pub fn isolate(&mut self, node: usize, time: Range<u64>) {
        self.isolations.push((node, time));
    }

    /// The disk of this node is nearly full at present.
    pub fn is_tight(&mut self, node: usize) {
        self.tight_disks.add(node, now_ms());
    }

    /// Whether each disk of a majority was nearly full at some moment of this time.
    pub fn was_majority_tight(&self, time_ms: Range<u64>) -> bool {
        self.tight_disks.nodes_during(time_ms).count() > self.nodes / 2
    }

    pub fn database_goes_back(&self) -> bool {
        self.connector.as_ref().is_some_and(|it| it.goes_back)
    }

    /// This node runs, and has no lease at present.
    pub fn lacks_lease(&mut self, node: usize) {
        self.missing_leases.add(node, now_ms());
    }

    pub fn lacked_lease(&self, node: usize, at_ms: u64) -> bool {
        let mut nodes = self.missing_leases.nodes_during(at_ms..at_ms + 1);
        nodes.any(|it| it == node)
    }

    pub fn end_isolations(&mut self) {
        self.isolations.clear();
    }

    /// Judges the latest flushes and steps of Raft on this node.
    pub fn note_facts(&mut self, node: usize, facts: &mut Vec<Fact>) {
        for fact in facts.drain(..) {
            if let Some(breach) = self.copies.note(node, fact) {
                self.violation(breach);
            }
        }
    }

    /// G3: a node has just acknowledged a message that was first sent at `sent_at_ms`.
    pub fn count_copies(&mut self, item: Item, sent_at_ms: u64) {
        let is_queued = self
            .queued_from_ms
            .is_some_and(|from_ms| from_ms < sent_at_ms);
        let holders = self.flushed_by.get(&item).cloned().unwrap_or_default();
        if is_queued && holders.len() <= self.nodes / 2 {
            self.violation(format!(
                "G3: {item:?} is acknowledged, but only the nodes {holders:?} have flushed it"
            ));
        }
        if is_queued && !self.copies.requests.has_message(item) {
            self.violation(format!("G3: {item:?} is acknowledged before its commit"));
        }
    }

    /// A node has just granted a request.
    pub fn served(&mut self, node: usize, asked_at_ms: u64, request: &str) {
        let mut isolations = self
            .isolations
            .iter()
            .filter(|(isolated, _)| *isolated == node);
        if isolations.any(|(_, time)| time.start + LEASE_MS < asked_at_ms && now_ms() < time.end) {
            self.violation(format!(
                "G8: node {node} has granted {request} without a majority"
            ));
        }
    }
}
