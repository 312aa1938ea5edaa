//! The bytes that a shard's sessions and connections hold, and the shard's view of the two limits.
//!
//! Counting each message exactly would cost too much. So the shard only subtracts an estimate of its growth from a
//! credit. It *weighs* the sessions that it has touched when the credit is used up, and at each tick of its timer.
//!
//! | buffers of all connections | effect |
//! | --- | --- |
//! | above 3/8 of their limit | the shard is *tight*: messages wait in the queues, where subscribers share one copy |
//! | output above 3/4 | the shard starts no large message, and disconnects clients that take no byte for a second |
//! | above the limit | the shard disconnects the largest holders |

use super::{
    connection::Connection,
    entries::{SessionEntry, SessionKey, Sessions},
};
use crate::node::engine::Engine;
use raftmq_config::TransportKind;
use raftmq_mqtt::budget::{Holding, Part};
use raftmq_mqtt::publication::StoredMeter;
use std::collections::VecDeque;

/// The growth between two weighings of all shards together is this fraction of the smaller share.
const STEPS: u64 = 16;
/// The bytes that TLS or WebSocket holds for a client that does not read.
const BLOCKED_LAYER_BYTES: usize = 32 << 10;
/// The send window of a QUIC stream.
const BLOCKED_QUIC_BYTES: usize = 256 << 10;

/// The heap memory of one session entry, or of several, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Weight {
    /// Incomplete packets, topic aliases, and the answers of the access server.
    pub input: u64,
    /// The out-buffer.
    pub output: u64,
    /// The queue, the window and the replay, without the messages. A [`StoredMeter`] counts each of those once.
    pub session: u64,
}

impl Weight {
    pub fn of(entry: &SessionEntry) -> Weight {
        let replay = entry.replay.as_ref().map_or(0, |it| it.heap_bytes());
        let readers = entry
            .stream_readers
            .as_ref()
            .map_or(0, |it| it.heap_bytes());
        let connection = entry.connection.as_deref();
        Weight {
            input: connection.map_or(0, input_bytes) as u64,
            output: connection.map_or(0, output_bytes) as u64,
            session: (entry.session.heap_bytes() + replay + readers) as u64,
        }
    }

    /// Replaces one of the terms of a sum.
    pub(super) fn replace(&mut self, before: Weight, now: Weight) {
        self.input = self.input + now.input - before.input;
        self.output = self.output + now.output - before.output;
        self.session = self.session + now.session - before.session;
    }
}

fn input_bytes(connection: &Connection) -> usize {
    let inbound = connection.inbound_aliases();
    let outbound = connection.outbound_aliases.as_ref();
    connection.partial.capacity()
        + connection.held_bytes()
        + connection
            .identity
            .server_access()
            .map_or(0, |server| server.heap_bytes())
        + inbound.map_or(0, |aliases| aliases.heap_bytes())
        + outbound.map_or(0, |aliases| aliases.heap_bytes())
}

fn output_bytes(connection: &Connection) -> usize {
    let below = match connection.blocked.then(|| connection.listener.transport) {
        None | Some(TransportKind::Tcp | TransportKind::Unix) => 0,
        Some(TransportKind::Quic) => BLOCKED_QUIC_BYTES,
        Some(_) => BLOCKED_LAYER_BYTES,
    };
    connection.out.capacity() + below
}

/// The shard's holdings in the two accounts.
pub(crate) struct Memory {
    /// Whether the queues of ordinary sessions may grow beyond their number of messages.
    pub has_plenty_for_queues: bool,
    connections: Holding,
    sessions: Holding,
    shards: u64,
    step_bytes: u64,
    /// The bytes by which the shard may grow before it weighs again. 0 while it is tight.
    credit_bytes: u64,
    /// The bytes by which the buffers may grow before the shard is tight.
    room_bytes: u64,
    has_full_output: bool,
    /// The bytes of records that wait for the table.
    pub(crate) parked_bytes: usize,
    /// The bytes that this shard must free in the buffers of its connections.
    pub(crate) excess_of_connections: u64,
    /// After a search for large sessions, the next one waits for a tick, or until the sessions have grown beyond this.
    searched_upto_bytes: u64,
    /// Connections whose messages wait for room in the out-buffers, the longest wait first.
    pub(crate) waiting: VecDeque<SessionKey>,
    /// Sessions that hold too much in flight. The caller of the deliverer disconnects them.
    pub(crate) too_large: Vec<SessionKey>,
}

impl Memory {
    pub fn new(engine: &Engine) -> Memory {
        let [connections, sessions] =
            [Part::Connections, Part::Sessions].map(|part| engine.budget.of(part).holding());
        let shards = engine.mailboxes.len() as u64;
        Memory {
            has_plenty_for_queues: true,
            step_bytes: sessions.account().limit_bytes() / STEPS / shards,
            connections,
            sessions,
            shards,
            credit_bytes: 0,
            room_bytes: u64::MAX,
            has_full_output: false,
            parked_bytes: 0,
            excess_of_connections: 0,
            searched_upto_bytes: 0,
            waiting: VecDeque::new(),
            too_large: Vec::new(),
        }
    }

    /// Notes that the shard grows by at most `bytes`. Returns `false` if it must weigh first.
    #[inline(always)]
    pub fn spend(&mut self, bytes: usize) -> bool {
        self.credit_bytes = self.credit_bytes.saturating_sub(bytes as u64);
        self.credit_bytes > 0
    }

    /// Whether the shard must weigh, or act on the last weighing.
    #[inline(always)]
    pub fn is_due(&self) -> bool {
        self.credit_bytes == 0
    }

    /// Whether the out-buffers may grow by `bytes` without further checks.
    pub fn has_room_for(&self, bytes: usize) -> bool {
        (bytes as u64) < self.room_bytes
    }

    /// Whether messages must wait until other connections have written theirs.
    pub fn has_full_output(&self) -> bool {
        self.has_full_output
    }

    /// Publishes the shard's bytes, and renews the credit. Returns the bytes that its sessions must free.
    pub fn weigh(&mut self, all: &mut Sessions, stored: &StoredMeter, engine: &Engine) -> u64 {
        let is_tight = self.room_bytes == 0;
        let own = all.weigh(|entry| {
            let connection = entry.connection.as_deref_mut().filter(|_| is_tight);
            if let Some(connection) = &connection
                && let Some(server) = connection.identity.server_access()
            {
                server.shrink(connection.messages_in);
            }
            if let Some(connection) = connection.filter(|it| it.out.is_empty()) {
                connection.out = Vec::new();
            }
        });
        self.connections
            .set(own.input + own.output + self.parked_bytes as u64);
        self.sessions.set(own.session + stored.bytes() as u64);

        let (used, limit) = engine.entrance.connection_memory.buffers();
        self.room_bytes = (limit / 8 * 3).saturating_sub(used) / self.shards;
        self.has_full_output = self.room_bytes == 0 && own.output > limit / 4 * 3 / self.shards;
        self.excess_of_connections = self.excess(own.input + own.output, used, limit);
        let has_work = self.excess_of_connections > 0 || !self.too_large.is_empty();
        self.credit_bytes = match has_work || !self.waiting.is_empty() {
            true => 0,
            false => self.step_bytes.min(self.room_bytes),
        };

        let (account, own) = (self.sessions.account(), self.sessions.bytes());
        let least = engine.entrance.connection_memory.least_limit_bytes();
        let (used, limit) = (account.used_bytes(), account.limit_bytes().max(least));
        self.has_plenty_for_queues = used < limit / 2;
        stored.set_plenty_of_room(self.has_plenty_for_queues);
        let excess = self.excess(own, used, limit);
        match own > self.searched_upto_bytes {
            true => excess,
            false => 0,
        }
    }

    /// A shard frees memory only while it has more than an equal part. It frees an eighth more than needed, so that
    /// searches for the largest holders are rare.
    fn excess(&self, own: u64, used: u64, limit: u64) -> u64 {
        let target = limit / 8 * 7;
        match used > limit && own > limit / self.shards {
            true => (used - target).min(own - target / self.shards),
            false => 0,
        }
    }

    /// The bytes of the shard's sessions at the last weighing.
    pub fn of_sessions(&self) -> u64 {
        self.sessions.bytes()
    }

    /// Notes a search for large sessions, after which the shard's sessions hold `bytes`.
    pub fn searched_sessions(&mut self, bytes: u64) {
        self.searched_upto_bytes = bytes + self.step_bytes;
        self.credit_bytes = 0;
    }

    /// Allows the next search for large sessions.
    pub fn tick(&mut self) {
        self.searched_upto_bytes = 0;
    }

    /// Lets a connection wait for room in the out-buffers.
    pub fn wait_for_room(&mut self, key: SessionKey, connection: &mut Connection) {
        if !std::mem::replace(&mut connection.awaits_room, true) {
            self.waiting.push_back(key);
            self.credit_bytes = 0;
        }
    }
}
