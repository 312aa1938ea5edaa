//! The table as a file: a header, then sections of records, each section with its checksum.
//!
//! ```text
//! "RAFTMQTB"  u32 format version
//! section:    u8 kind, records: u32 length (never 0xFFFFFFFF) + protobuf, then u32 0xFFFFFFFF, u32 crc32
//! the last section has kind 0 and no record
//! ```
//!
//! Integers are little endian. Indexes are not written; they are built again from the records.

use std::io::{self, Read, Write};
use std::sync::Arc;

use prost::Message as _;
use raftmq_proto::v1::{
    self, Message, TableDelayed, TableHead, TableNode, TableOutgoing, TablePart, TableSession,
    TableSubscriptions,
};
use raftmq_proto::versions::WITH_PLUGIN_LOADS;

use super::{
    DelayedMessage, Drain, Epoch, NodeEntry, NodeId, Outgoing, QueuesFormed, Session,
    SettingsReports, Table,
    accounts::Accounts,
    bans::Bans,
    connectors::Connectors,
    outbox::Outbox,
    parts::Parts,
    plugin_loads::PluginLoads,
    session_clock::SessionClock,
    sessions::{FrozenSessions, SessionLoader},
    snapshot_format::{self, FORMAT_VERSION, WITHOUT_PLUGIN_LOADS, read_section, section},
    snapshot_rows::{session_of, stored_node, stored_session, stored_subscriptions},
    streams::Streams,
    suspensions::Suspensions,
};
use crate::collections::{Chunked, Paged};

mod kind {
    pub const END: u8 = 0;
    pub const HEAD: u8 = 1;
    pub const NODES: u8 = 2;
    pub const SESSIONS: u8 = 3;
    pub const SUBSCRIPTIONS: u8 = 4;
    pub const RETAINED: u8 = 5;
    pub const BANS: u8 = 10;
    pub const DELAYED: u8 = 11;
    pub const PARTS: u8 = 12;
    pub const OUTBOX: u8 = 13;
    pub const ACCOUNTS: u8 = 14;
    pub const STREAMS: u8 = 15;
    pub const CONNECTORS: u8 = 16;
    pub const FINGERPRINTS: u8 = 17;
    pub const SUSPENSIONS: u8 = 18;
    pub const PLUGIN_LOADS: u8 = 19;
    pub const NODE_SETTINGS: u8 = 20;
}

/// A point-in-time view of a table. It shares unchanged data with the live table.
pub struct Frozen {
    applied_index: u64,
    protocol_in_use: u32,
    pub(super) nodes: Vec<(NodeId, NodeEntry)>,
    removed: Vec<u64>,
    fingerprints: Vec<Arc<v1::Fingerprints>>,
    pub(super) plugin_loads: PluginLoads,
    node_settings: Arc<SettingsReports>,
    sessions: FrozenSessions,
    pub(super) session_clock: SessionClock,
    ended_as_abandoned: Option<v1::AbandonedSessions>,
    pub(super) suspensions: Arc<Suspensions>,
    pub(super) retained: Paged<super::retained::Stored>,
    pub(super) bans: Arc<Bans>,
    pub(super) accounts: Accounts,
    pub(super) streams: Arc<Streams>,
    pub(super) connectors: Arc<Connectors>,
    pub(super) delayed: Paged<(u64, Arc<DelayedMessage>)>,
    parts: Parts,
    queues_formed: Option<QueuesFormed>,
    outbox_forgotten: u64,
    outbox: Chunked<Outgoing>,
}

/// Why a snapshot cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The file ends early, or cannot be read.
    #[error("the snapshot cannot be read: {0}")]
    Io(#[from] io::Error),
    /// It is not a snapshot of a table.
    #[error("this is not a snapshot of the cluster state")]
    NotASnapshot,
    /// This program cannot read the snapshot's format version.
    #[error("the snapshot has format {0}, this version reads 1 to {FORMAT_VERSION}")]
    UnknownFormat(u32),
    /// A checksum is wrong.
    #[error("the snapshot is damaged: checksum of section {0}")]
    Checksum(u8),
    /// A record cannot be understood.
    #[error("the snapshot is damaged: {0}")]
    Record(String),
}

impl Table {
    /// Returns a point-in-time view. Takes a few milliseconds for a million sessions: the data is copied on write.
    pub fn freeze(&self) -> Frozen {
        Frozen {
            protocol_in_use: self.protocol_in_use,
            applied_index: self.applied_index,
            nodes: self
                .nodes
                .iter()
                .map(|(id, entry)| (*id, entry.clone()))
                .collect(),
            removed: self.removed.iter().copied().collect(),
            fingerprints: self.fingerprints.values().cloned().collect(),
            plugin_loads: self.plugin_loads.clone(),
            node_settings: self.node_settings.clone(),
            sessions: self.sessions.freeze(),
            session_clock: self.session_clock.clone(),
            ended_as_abandoned: self.ended_as_abandoned,
            suspensions: self.suspensions.clone(),
            retained: self.retained.unordered().clone(),
            bans: self.bans.clone(),
            accounts: self.accounts.clone(),
            streams: self.streams.clone(),
            connectors: self.connectors.clone(),
            delayed: self.delayed.unordered().clone(),
            parts: self.parts.clone(),
            queues_formed: self.queues_formed.clone(),
            outbox_forgotten: self.outbox.forgotten(),
            outbox: self.outbox.shared(),
        }
    }

    /// Reads the output of [`Frozen::write_to`].
    ///
    /// # Errors
    /// [`RestoreError`] when it is incomplete or damaged.
    pub fn read_from(input: &mut impl Read) -> Result<Table, RestoreError> {
        let version = snapshot_format::read(input)?;
        let (mut table, mut loader) = (Table::new(), SessionLoader::default());
        loop {
            let mut kind = [0];
            input.read_exact(&mut kind)?;
            // No checksum covers the version, so check that its format has this section.
            let lacking = match kind[0] {
                kind::OUTBOX if version < 3 => Some("outbox"),
                kind::ACCOUNTS if version < 4 => Some("accounts"),
                kind::STREAMS if version < 5 => Some("streams"),
                kind::CONNECTORS if version < 6 => Some("connectors"),
                kind::FINGERPRINTS if version < 7 => Some("fingerprints"),
                kind::PLUGIN_LOADS if version < 9 => Some("plugin loads"),
                kind::NODE_SETTINGS if version < 9 => Some("settings of nodes"),
                _ => None,
            };
            if let Some(part) = lacking {
                return Err(RestoreError::Record(format!(
                    "format {version} has no {part}"
                )));
            }
            read_section(kind[0], input, |record| {
                table.restore(kind[0], record, &mut loader)
            })?;
            if kind[0] == kind::SESSIONS {
                loader.index(&mut table.sessions);
            }
            if kind[0] == kind::END {
                if version >= 9 && table.protocol_in_use < WITH_PLUGIN_LOADS {
                    let why = format!("format {version} needs protocol {WITH_PLUGIN_LOADS}");
                    return Err(RestoreError::Record(why));
                }
                loader.finish(&mut table.sessions);
                return Ok(table);
            }
        }
    }

    fn restore(
        &mut self,
        kind: u8,
        record: &[u8],
        loader: &mut SessionLoader,
    ) -> Result<(), RestoreError> {
        let damaged = |error: prost::DecodeError| RestoreError::Record(error.to_string());
        match kind {
            kind::HEAD => self.restore_head(TableHead::decode(record).map_err(damaged)?),
            kind::NODES => self.restore_node(TableNode::decode(record).map_err(damaged)?),
            kind::SESSIONS => {
                let session = TableSession::decode(record).map_err(damaged)?;
                loader.add(session_of(session, &mut self.sessions));
            }
            kind::SUBSCRIPTIONS => {
                let record = TableSubscriptions::decode(record).map_err(damaged)?;
                return self.restore_subscriptions(record, loader);
            }
            kind::RETAINED => {
                let message = Arc::new(Message::decode(record).map_err(damaged)?);
                self.retained
                    .set(message)
                    .map_err(|error| RestoreError::Record(error.to_string()))?;
            }
            kind::BANS => {
                let ban = v1::Ban::decode(record).map_err(damaged)?;
                let set = Arc::make_mut(&mut self.bans).restore(&ban);
                set.map_err(|refusal| RestoreError::Record(format!("a ban: {refusal:?}")))?;
            }
            kind::DELAYED => {
                let stored = TableDelayed::decode(record).map_err(damaged)?;
                let delayed = DelayedMessage::restored(stored).ok_or_else(|| {
                    RestoreError::Record("a delayed message without its message".into())
                })?;
                self.delayed.insert(delayed);
            }
            kind::PARTS => {
                let part = TablePart::decode(record).map_err(damaged)?;
                let kept = self.parts.keep(NodeId(part.node_id), &part.content);
                kept.map_err(|_| RestoreError::Record("too many parts of a command".into()))?;
            }
            kind::OUTBOX => {
                let stored = TableOutgoing::decode(record).map_err(damaged)?;
                self.outbox.restore(stored)?;
            }
            kind::ACCOUNTS => {
                let stored = v1::TableAccount::decode(record).map_err(damaged)?;
                let restored = self.accounts.restore(stored);
                restored.map_err(|why| RestoreError::Record(format!("an account: {why}")))?;
            }
            kind::STREAMS => {
                let stored = v1::TableStream::decode(record).map_err(damaged)?;
                let restored = Arc::make_mut(&mut self.streams).restore(stored);
                restored.map_err(|why| RestoreError::Record(format!("a stream: {why}")))?;
            }
            kind::CONNECTORS => {
                let stored = v1::TableConnector::decode(record).map_err(damaged)?;
                let restored = Arc::make_mut(&mut self.connectors).restore(stored);
                restored.map_err(|why| RestoreError::Record(format!("a connector: {why}")))?;
            }
            kind::FINGERPRINTS => {
                self.set_fingerprints(v1::Fingerprints::decode(record).map_err(damaged)?);
            }
            kind::SUSPENSIONS => {
                self.restore_suspension(v1::TableSuspension::decode(record).map_err(damaged)?);
            }
            kind::PLUGIN_LOADS => {
                let stored = v1::PluginLoads::decode(record).map_err(damaged)?;
                self.plugin_loads.restore(stored);
            }
            kind::NODE_SETTINGS => {
                self.set_node_settings(v1::NodeSettings::decode(record).map_err(damaged)?);
            }
            other => return Err(RestoreError::Record(format!("unknown section {other}"))),
        }
        Ok(())
    }

    fn restore_head(&mut self, head: TableHead) {
        self.applied_index = head.applied_index;
        self.protocol_in_use = head.protocol_in_use;
        self.accounts.follow(self.rules(), 0);
        Arc::make_mut(&mut self.streams).version = head.streams_version;
        Arc::make_mut(&mut self.connectors).version = head.connectors_version;
        self.session_clock = SessionClock::restored(head.session_clock.unwrap_or_default());
        self.ended_as_abandoned = head.abandoned;
        self.removed = head.removed_raft_ids.into_iter().collect();
        self.outbox = Outbox::empty_after(head.outbox_forgotten);
        self.queues_formed = head.queues_epoch.map(|epoch| QueuesFormed {
            epoch: Epoch(epoch),
            membership: head.queues_membership,
        });
    }

    fn restore_node(&mut self, node: TableNode) {
        let entry = NodeEntry {
            incarnation: node.incarnation,
            is_up: node.is_up,
            name: node.name.into(),
            rpc_address: node.rpc_address.into(),
            version: node.version.into(),
            since_ms: node.since_ms,
            last_seq: node.last_seq,
            drain: node.drain.map(|drain| Drain {
                clients_per_second: drain.clients_per_second,
                since_ms: drain.since_ms,
                index: node.drain_state.map_or(0, |state| state.index),
                is_automatic: node.drain_state.is_some_and(|state| state.is_automatic),
                is_standby: node.drain_state.is_some_and(|state| state.is_standby),
            }),
            server_reference: node.server_reference.into(),
            raft_id: node.raft_id,
            is_kept_in_service: node.is_kept_in_service,
        };
        self.nodes.insert(NodeId(node.node_id), entry);
    }

    fn restore_subscriptions(
        &mut self,
        record: TableSubscriptions,
        loader: &mut SessionLoader,
    ) -> Result<(), RestoreError> {
        let Some(session) = loader.session(&mut self.sessions, &record.client_id) else {
            return Err(RestoreError::Record(
                "a subscription without its session".into(),
            ));
        };
        for wanted in &record.subscriptions {
            if session.subscribe(&mut self.subscribers, wanted).is_none() {
                return Err(RestoreError::Record(format!(
                    "invalid topic filter {:?}",
                    wanted.filter
                )));
            }
        }
        Ok(())
    }
}

impl Frozen {
    /// Index of the last log entry in it.
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// The protocol version that every member must speak.
    pub fn protocol_in_use(&self) -> u32 {
        self.protocol_in_use
    }

    /// Parts of commands that are not complete.
    pub(super) fn parts(&self) -> impl Iterator<Item = TablePart> {
        self.parts.stored()
    }

    fn head(&self) -> TableHead {
        let formed = self.queues_formed.as_ref();
        TableHead {
            protocol_in_use: self.protocol_in_use,
            applied_index: self.applied_index,
            removed_raft_ids: self.removed.clone(),
            queues_epoch: formed.map(|formed| formed.epoch.0),
            queues_membership: formed.map(|f| f.membership.clone()).unwrap_or_default(),
            outbox_forgotten: self.outbox_forgotten,
            streams_version: self.streams.version,
            connectors_version: self.connectors.version,
            session_clock: self.session_clock.stored(),
            abandoned: self.ended_as_abandoned,
        }
    }

    /// Visits every record with its section kind, in no particular order.
    pub(super) fn for_each_record(&self, mut visit: impl FnMut(u8, &[u8])) {
        let head = self.head();
        visit(kind::HEAD, &head.encode_to_vec());
        for node in &self.nodes {
            visit(kind::NODES, &stored_node(node).encode_to_vec());
        }
        for session in self.sessions.unordered() {
            visit(kind::SESSIONS, &stored_session(session).encode_to_vec());
            for part in stored_subscriptions(session) {
                visit(kind::SUBSCRIPTIONS, &part.encode_to_vec());
            }
        }
        for (_, message) in self.retained.iter() {
            visit(kind::RETAINED, &message.encode_to_vec());
        }
        for ban in self.bans.iter() {
            visit(kind::BANS, &ban.stored().encode_to_vec());
        }
        for (_, delayed) in self.delayed.iter() {
            visit(kind::DELAYED, &delayed.stored().encode_to_vec());
        }
        for outgoing in self.outbox.iter() {
            visit(kind::OUTBOX, &outgoing.stored().encode_to_vec());
        }
        for record in self.accounts.records() {
            visit(kind::ACCOUNTS, &record.encode_to_vec());
        }
        for stream in self.streams.stored() {
            visit(kind::STREAMS, &stream.encode_to_vec());
        }
        for connector in self.connectors() {
            visit(kind::CONNECTORS, &connector.encode_to_vec());
        }
        for report in &self.fingerprints {
            visit(kind::FINGERPRINTS, &report.encode_to_vec());
        }
        for suspension in self.suspensions.stored() {
            visit(kind::SUSPENSIONS, &suspension.encode_to_vec());
        }
        for loads in self.plugin_loads.stored() {
            visit(kind::PLUGIN_LOADS, &loads.encode_to_vec());
        }
        for report in self.node_settings.values() {
            visit(kind::NODE_SETTINGS, &report.encode_to_vec());
        }
        for part in self.parts() {
            visit(kind::PARTS, &part.encode_to_vec());
        }
    }

    pub(super) fn sessions_in_order(&self) -> impl Iterator<Item = &Session> {
        self.sessions.in_order()
    }

    /// Writes the table, in an order that depends on its content alone.
    ///
    /// # Errors
    /// Any error from `out`.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        let format = if self.protocol_in_use >= WITH_PLUGIN_LOADS {
            FORMAT_VERSION
        } else {
            WITHOUT_PLUGIN_LOADS
        };
        snapshot_format::write(out, format)?;
        let head = self.head();
        section(out, kind::HEAD, [head].into_iter())?;
        section(out, kind::NODES, self.nodes.iter().map(stored_node))?;
        section(
            out,
            kind::SESSIONS,
            self.sessions_in_order().map(stored_session),
        )?;
        section(
            out,
            kind::SUBSCRIPTIONS,
            self.sessions_in_order().flat_map(stored_subscriptions),
        )?;
        section(out, kind::RETAINED, in_order(&self.retained).cloned())?;
        section(out, kind::BANS, self.bans.iter().map(|ban| ban.stored()))?;
        let delayed = in_order(&self.delayed).map(DelayedMessage::stored);
        section(out, kind::DELAYED, delayed)?;
        section(out, kind::PARTS, self.parts())?;
        section(out, kind::OUTBOX, self.outbox.iter().map(Outgoing::stored))?;
        section(out, kind::ACCOUNTS, self.accounts.records())?;
        section(out, kind::STREAMS, self.streams.stored())?;
        section(out, kind::CONNECTORS, self.connectors().cloned())?;
        let reports = self.fingerprints.iter().map(|report| (**report).clone());
        section(out, kind::FINGERPRINTS, reports)?;
        section(out, kind::SUSPENSIONS, self.suspensions.stored())?;
        if format > WITHOUT_PLUGIN_LOADS {
            section(out, kind::PLUGIN_LOADS, self.plugin_loads.stored())?;
            section(
                out,
                kind::NODE_SETTINGS,
                self.node_settings.values().cloned(),
            )?;
        }
        section(out, kind::END, std::iter::empty::<TableHead>())
    }
}

pub(super) fn in_order<K: Ord, T>(all: &Paged<(K, Arc<T>)>) -> impl Iterator<Item = &T> {
    let mut all = Vec::from_iter(all.iter());
    all.sort_unstable_by(|one, other| one.0.cmp(&other.0));
    all.into_iter().map(|(_, value)| &**value)
}
