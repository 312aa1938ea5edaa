//! The shard's session entries, by key and by client identifier.

use super::{
    connection::{Connection, ConnectionId},
    cursor::Cursor,
    memory::Weight,
    ownership::{ClaimInFlight, Ownership},
    replay::Replay,
    stream_readers::StreamReaders,
};
use crate::{
    access::reading::{LastLogin, Readable},
    node::{control_topics::RESPONSE_TOPIC, ids::publisher_key},
};
use raftmq_mqtt::session::{Outbound, OutboundLimits, Session, Window};
use raftmq_store::table::{SessionId, accounts::Request};
use raftmq_telemetry::counters::Stat;
use rustc_hash::FxHashMap;
use std::{cell::OnceCell, sync::Arc};

/// Identifies a session entry in its shard. Indexes are reused, and the generation detects a stale key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionKey {
    pub(super) index: u32,
    pub(super) generation: u32,
}

/// One session of this node. An offline session may have no entry.
pub(crate) struct SessionEntry {
    pub client_id: Arc<str>,
    pub ownership: Ownership,
    /// Set for a persistent session.
    pub cursor: Option<Box<Cursor>>,
    /// Session Expiry Interval in seconds; 0: the session ends with its connection.
    pub expiry_seconds: u32,
    pub session: Session,
    pub connection: Option<Box<Connection>>,
    /// Retained messages still to be sent for new subscriptions.
    pub replay: Option<Box<Replay>>,
    /// Set while the connection reads streams.
    pub stream_readers: Option<Box<StreamReaders>>,
    /// The topics that the client may receive, as of its latest connection. `None` allows all.
    pub read_filter: Option<Box<Readable>>,
    /// `None` if the client has not connected to this entry under its present claim.
    pub last_login: Option<LastLogin>,
    /// Computed for the first message that needs a record.
    pub(crate) publisher_key: OnceCell<u64>,
}

impl SessionEntry {
    /// An entry without a claim or a connection.
    pub fn new(client_id: Arc<str>, session: Session) -> SessionEntry {
        SessionEntry {
            client_id,
            ownership: Ownership::unowned(),
            cursor: None,
            expiry_seconds: 0,
            session,
            connection: None,
            replay: None,
            stream_readers: None,
            read_filter: None,
            last_login: None,
            publisher_key: OnceCell::new(),
        }
    }

    /// See [`publisher_key`].
    #[inline]
    pub fn publisher_key(&self) -> u64 {
        *self
            .publisher_key
            .get_or_init(|| publisher_key(&self.client_id))
    }

    /// The session's id. An ordinary session has only one claim.
    pub fn id(&self) -> SessionId {
        self.cursor
            .as_ref()
            .map_or(SessionId(self.ownership.epoch()), |cursor| {
                cursor.claim.session
            })
    }

    /// The number of messages behind those in flight. The replicated queue counts only while the client is connected.
    pub fn queue_len(&self) -> usize {
        let cursor = self.cursor.as_ref().filter(|_| self.connection.is_some());
        self.session.outbound.queue_len() + cursor.map_or(0, |cursor| cursor.unread)
    }

    /// Calls `update` with the connection's window and its deliveries. Returns whether the size has changed.
    #[inline(always)]
    pub fn update_window(&mut self, update: impl FnOnce(&mut Window, &Outbound)) -> bool {
        let Some(connection) = self.connection.as_deref_mut() else {
            return false;
        };
        let outbound = &mut self.session.outbound;
        let before = connection.window.size();
        update(&mut connection.window, outbound);
        outbound.follow_window(&connection.window);
        connection.window.size() != before
    }

    /// Whether messages wait that the connection may be able to take.
    pub fn has_pending(&self) -> bool {
        self.session.outbound.has_waiting()
            || self.replay.is_some()
            || self.stream_readers.is_some()
            || self.cursor.as_ref().is_some_and(|cursor| cursor.has_more)
    }
}

/// All session entries of a shard.
#[derive(Default)]
pub(crate) struct Sessions {
    cells: Vec<Cell>,
    free: Vec<u32>,
    by_client: FxHashMap<Arc<str>, SessionKey>,
    connected: usize,
    /// Whether the output of all connections waits for the lease.
    is_withheld: bool,
    pub(crate) users: super::users::ConnectedUsers,
    /// Indexes of the cells whose message counts may have changed since the last call of `load`.
    marked: Vec<u32>,
    /// The sum of `counted` over all cells.
    load: Load,
    /// Indexes of the cells whose memory may have changed since the last call of `weigh`.
    unweighed: Vec<u32>,
    /// The memory of each cell at that call. Apart from the cells, which each delivery reads.
    weights: Vec<Weight>,
    /// The sum of `weights`.
    weight: Weight,
}

struct Cell {
    generation: u32,
    /// The session's message counts at the last call of `load`.
    counted: Held,
    is_marked: bool,
    is_unweighed: bool,
    entry: Option<Box<SessionEntry>>,
}

impl Cell {
    /// Marks the session to be recounted.
    fn mark(&mut self, index: u32, marked: &mut Vec<u32>) {
        if !std::mem::replace(&mut self.is_marked, true) {
            marked.push(index);
        }
    }
}

impl Sessions {
    pub fn find(&self, client_id: &str) -> Option<SessionKey> {
        self.by_client.get(client_id).copied()
    }

    #[inline]
    pub fn get(&self, key: SessionKey) -> Option<&SessionEntry> {
        let cell = self.cells.get(key.index as usize)?;
        cell.entry
            .as_deref()
            .filter(|_| cell.generation == key.generation)
    }

    #[inline]
    pub fn get_mut(&mut self, key: SessionKey) -> Option<&mut SessionEntry> {
        let cell = self.cells.get_mut(key.index as usize)?;
        if cell.generation != key.generation {
            return None;
        }
        cell.mark(key.index, &mut self.marked);
        cell.entry.as_deref_mut()
    }

    /// The session's connection, unless connection `id` has ended or was replaced.
    #[inline(always)]
    pub fn connection_of(&mut self, key: SessionKey, id: ConnectionId) -> Option<&mut Connection> {
        let connection = self.get_mut(key)?.connection.as_deref_mut()?;
        (connection.id == id).then_some(connection)
    }

    /// The message counts of all sessions together. Recounts only the marked sessions.
    pub fn load(&mut self) -> Load {
        for index in self.marked.drain(..) {
            let cell = &mut self.cells[index as usize];
            cell.is_marked = false;
            if !cell.is_unweighed {
                cell.is_unweighed = true;
                self.unweighed.push(index);
            }
            let held = cell.entry.as_deref().map_or(Held::default(), held);
            let before = std::mem::replace(&mut cell.counted, held);
            for ((sum, before), now) in self.load.iter_mut().zip(before).zip(held) {
                *sum = *sum + u64::from(now) - u64::from(before);
            }
        }
        self.load
    }

    /// The memory of all sessions together. Weighs only those that may have changed, after `trim` has seen them.
    pub(super) fn weigh(&mut self, trim: impl Fn(&mut SessionEntry)) -> Weight {
        self.load();
        self.weights.resize(self.cells.len(), Weight::default());
        for index in self.unweighed.drain(..) {
            let cell = &mut self.cells[index as usize];
            cell.is_unweighed = false;
            let now = cell
                .entry
                .as_deref_mut()
                .map_or(Weight::default(), |entry| {
                    trim(entry);
                    Weight::of(entry)
                });
            let before = std::mem::replace(&mut self.weights[index as usize], now);
            self.weight.replace(before, now);
        }
        self.weight
    }

    pub fn insert(&mut self, entry: SessionEntry) -> SessionKey {
        let client_id = entry.client_id.clone();
        let index = match self.free.pop() {
            Some(index) => index,
            None => {
                self.cells.push(Cell {
                    generation: 0,
                    counted: Held::default(),
                    is_marked: false,
                    is_unweighed: false,
                    entry: None,
                });
                (self.cells.len() - 1) as u32
            }
        };
        let cell = &mut self.cells[index as usize];
        cell.entry = Some(Box::new(entry));
        cell.mark(index, &mut self.marked);
        let key = SessionKey {
            index,
            generation: cell.generation,
        };
        let earlier = self.by_client.insert(client_id, key);
        debug_assert!(earlier.is_none(), "a client has one entry");
        key
    }

    pub fn remove(&mut self, key: SessionKey) -> Option<Box<SessionEntry>> {
        let cell = self.cells.get_mut(key.index as usize)?;
        if cell.generation != key.generation {
            return None;
        }
        let entry = cell.entry.take()?;
        cell.generation = cell.generation.wrapping_add(1);
        cell.mark(key.index, &mut self.marked);
        self.free.push(key.index);
        self.by_client.remove(&entry.client_id);
        if let Some(connection) = &entry.connection {
            self.users.remove(key, connection);
            self.connected -= 1;
        }
        Some(entry)
    }

    /// Attaches a connection to the session entry, and returns the previous connection.
    pub fn connect(
        &mut self,
        key: SessionKey,
        mut connection: Box<Connection>,
    ) -> Option<Box<Connection>> {
        self.get(key)?;
        if self.is_withheld {
            connection.withhold();
        }
        let previous = self.disconnect(key);
        self.users.add(key, &connection);
        self.connected += 1;
        self.get_mut(key)?.connection = Some(connection);
        previous
    }

    pub fn is_withheld(&self) -> bool {
        self.is_withheld
    }

    /// Holds back the output of all connections, also of later ones. Returns whether there is a connection.
    pub fn withhold_output(&mut self) -> bool {
        self.is_withheld = true;
        self.for_each_connection(|_, connection| connection.withhold());
        self.connected > 0
    }

    /// Returns the connections that have output to write.
    #[must_use]
    pub fn release_output(&mut self) -> Vec<SessionKey> {
        let mut waiting = Vec::new();
        self.is_withheld = false;
        self.for_each_connection(|key, connection| {
            connection.release();
            waiting.extend((!connection.out.is_empty()).then_some(key));
        });
        waiting
    }

    fn for_each_connection(&mut self, mut visit: impl FnMut(SessionKey, &mut Connection)) {
        for key in self.connected_keys() {
            if let Some(connection) = self.get_mut(key).and_then(|it| it.connection.as_mut()) {
                visit(key, connection);
            }
        }
    }

    /// Detaches the connection from the session entry.
    pub fn disconnect(&mut self, key: SessionKey) -> Option<Box<Connection>> {
        let connection = self.get_mut(key)?.connection.take();
        if let Some(connection) = &connection {
            self.users.remove(key, connection);
            self.connected -= 1;
        }
        connection
    }

    pub fn iter(&self) -> impl Iterator<Item = (SessionKey, &SessionEntry)> {
        self.cells.iter().enumerate().filter_map(|(index, cell)| {
            let key = SessionKey {
                index: index as u32,
                generation: cell.generation,
            };
            Some((key, cell.entry.as_deref()?))
        })
    }

    pub fn keys(&self) -> Vec<SessionKey> {
        self.iter().map(|(key, _)| key).collect()
    }

    pub fn connected(&self) -> usize {
        self.connected
    }

    pub fn of_client(&self, client_id: &str) -> Option<&SessionEntry> {
        self.get(self.find(client_id)?)
    }

    /// Counts a claim as in flight. Creates the session entry if needed, so that it can queue messages from now on.
    pub fn begin_claim(
        &mut self,
        client_id: &str,
        arrival: u64,
        limits: OutboundLimits,
    ) -> ClaimInFlight {
        let key = self.find(client_id).unwrap_or_else(|| {
            self.insert(SessionEntry::new(client_id.into(), Session::new(limits)))
        });
        let entry = self.get_mut(key).expect("a known client has an entry");
        entry.ownership.begin_claim(key, arrival)
    }

    pub fn connected_keys(&self) -> Vec<SessionKey> {
        let connected = self.iter().filter(|(_, entry)| entry.connection.is_some());
        let keys = Vec::from_iter(connected.map(|(key, _)| key));
        debug_assert_eq!(keys.len(), self.connected);
        keys
    }
}

impl SessionEntry {
    /// Whether the access rules and the mount point let the client receive a message with this topic name.
    #[inline]
    pub(crate) fn may_read(&self, topic: &str) -> bool {
        self.read_filter
            .as_deref()
            .is_none_or(|filter| filter.allows(topic))
            && (topic != RESPONSE_TOPIC || self.may_read_responses())
    }

    #[cold]
    fn may_read_responses(&self) -> bool {
        let request = Request::Receive(RESPONSE_TOPIC);
        let connection = self.connection.as_deref();
        connection.is_some_and(|it| it.identity.verdict_of_roles(request) == Some(true))
    }
}

/// Deliveries in flight, queued messages, and received QoS 2 publishes that await PUBREL.
pub(crate) const GAUGES: [Stat; 3] = [Stat::OutInflights, Stat::MessageQueues, Stat::InInflights];

/// One session's value for each of [`GAUGES`].
pub(crate) type Held = [u32; GAUGES.len()];

/// The sum of `Held` over all sessions.
pub(crate) type Load = [u64; GAUGES.len()];

pub(crate) fn held(entry: &SessionEntry) -> Held {
    let session = &entry.session;
    [
        session.outbound.inflight_len(),
        entry.queue_len(),
        session.inbound.unreleased(),
    ]
    .map(|count| count as u32)
}
