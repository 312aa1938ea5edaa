//! The state of one connection: its socket, its out-buffer, and the client's limits.

pub(crate) mod authentication;
pub(crate) mod held;
mod holds;
pub(crate) mod stored_replay;
pub(crate) mod suback_order;
pub(crate) mod suspect;
pub(crate) mod trace;

use crate::{access::identity::ClientIdentity, node::metrics::gauges::Counted};
use authentication::Authentication;
use holds::Holds;
use raftmq_mqtt::{
    codec::{ReasonCode, SubscriptionOptions, USUAL_PACKET_SIZE_MAX, Version},
    session::{Recipient, Window, Wire},
    topic::SharedFilter,
    topic_alias::{InboundAliases, OutboundAliases},
    user_properties::ClientKind,
};
use raftmq_net::{
    listener::{Listener, client_rate::ClientRate},
    transport::Transport,
};
use raftmq_telemetry::event::EventClient;
use std::{sync::Arc, task::Waker, time::Instant};
use stored_replay::StoredReplay;
use suspect::Suspect;
use trace::Tracer;

/// Enough for an acknowledgement of each packet identifier in both directions. So a client may write a whole window
/// before it reads.
const ANSWER_BYTES_MAX: usize = 512 << 10;

/// Distinguishes a connection from earlier and later connections of the same session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionId(pub u32);

/// An established connection. It holds no buffer while idle.
pub(crate) struct Connection {
    pub id: ConnectionId,
    pub stream: Arc<Transport>,
    /// The listener that accepted the connection, and whose settings apply.
    pub listener: Arc<Listener>,
    /// The client's rate limiter, if its listener or its user has a rate limit.
    pub rate: Option<Box<ClientRate>>,
    /// Wakes the task that reads from the socket.
    pub waker: Option<Waker>,
    pub version: Version,
    /// The identity that access rules apply to.
    pub identity: Box<ClientIdentity>,
    /// The most QoS 1 and 2 deliveries that may be in flight.
    pub window: Window,
    /// Its mount point is that of the listener, and the role's topic prefix.
    pub recipient: Recipient,
    pub congested_bytes: u32,
    /// See [`Wire::large_bytes`].
    pub large_bytes: u32,
    /// Topic aliases that the broker has set, if the client accepts any.
    pub outbound_aliases: Option<Box<OutboundAliases>>,
    pub extras: Option<Box<Extras>>,
    /// The PUBLISH packets from the client and to it, apart from those that [`Extras`] has carried.
    pub messages_in: u32,
    pub messages_out: u32,
    /// Whether reason strings are sent [MQTT-3.1.2-29].
    pub wants_reason_strings: bool,
    /// Counts the connection in the gauge until it is dropped.
    pub _counted: Counted,
    /// The keep alive timeout in milliseconds, or 0 for none [MQTT-3.1.2-22].
    pub keep_alive_timeout_ms: u32,
    /// When the last byte came, in milliseconds of the shard's clock.
    pub received_at_ms: u32,
    /// When the client got CONNACK, or its last acknowledgement that had to wait: the low bits of the same clock. After
    /// an overflow a long pause can look short, which only costs a commit.
    pub answered_at_ms: u16,
    /// Unhandled input: an incomplete packet, or the packets of a paused connection.
    pub partial: Vec<u8>,
    /// The out-buffer. The bytes from offset `sent` are not written yet.
    pub out: Vec<u8>,
    pub sent: u32,
    /// Set from the first hold until a patrol finds `out` empty.
    pub holds: Option<Box<Holds>>,
    /// While the node has no lease, the bytes of `out` from this offset on are not written. Otherwise `u32::MAX`.
    pub withheld_from: u32,
    /// SUBSCRIBE and UNSUBSCRIBE packets that are not answered yet.
    pub requests: u16,
    /// In the list of connections to be written this turn.
    pub dirty: bool,
    /// In the list of connections whose acknowledgements wait for deliveries.
    pub has_waiting_answers: bool,
    /// A write would block, so the connection's task waits until the socket is writable.
    pub blocked: bool,
    /// The timer's ticks since the socket was last writable. They count only while other connections wait for room.
    pub stalled_ticks: u8,
    /// In the list of connections that wait for room in the out-buffers.
    pub awaits_room: bool,
    /// The connection has stopped reading for one turn, and may have more bytes.
    pub has_yielded: bool,
    /// The input waits in the line of deferred work.
    pub is_deferred: bool,
    /// Reading is paused.
    pub paused: bool,
    /// The connection stays paused until the read barrier completes or the access server answers, whatever else ends.
    pub is_at_read_barrier: bool,
    /// A read barrier has completed since the last read from this socket.
    pub has_passed_read_barrier: bool,
}

/// The state that few connections have.
#[derive(Default)]
pub(crate) struct Extras {
    /// The state of enhanced authentication, if the client used it.
    pub authentication: Option<Box<Authentication>>,
    /// The subscriptions that get, or have had, the messages of `rmqtt-message-storage`.
    pub stored: Option<Box<StoredReplay>>,
    /// Topic aliases that the client has set. Allocated on first use.
    pub inbound_aliases: Option<Box<InboundAliases>>,
    pub suspect: Option<Suspect>,
    held: Option<Box<held::Held>>,
    /// Set while an operator traces the client.
    pub tracer: Option<Box<Tracer>>,
    /// The patrols that have found a backlog since the last PUBACK or PUBREC.
    pub silent_patrols: u8,
    /// The number of these packets since the extras exist. It wraps.
    pub acknowledged: u32,
    /// A planned end waits for the answers that are due. Reading stays paused.
    pub is_closing: bool,
    /// The overflow of `messages_in` and `messages_out`.
    carried: (u64, u64),
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// Everything is sent.
    All,
    /// The rest waits for the replicated queues, for a SUBACK, or for the lease.
    Held,
    /// The socket would block.
    Blocked,
}

impl Connection {
    pub fn wire(&mut self) -> Wire<'_> {
        Wire {
            version: self.version,
            window: self.window.size(),
            recipient: self.recipient,
            congested_bytes: self.congested_bytes as usize,
            large_bytes: &mut self.large_bytes,
            out: &mut self.out,
            aliases: self.outbound_aliases.as_deref_mut(),
        }
    }

    pub fn extras(&mut self) -> &mut Extras {
        self.extras.get_or_insert_default()
    }

    /// Restarts the count of [`Extras::silent_patrols`].
    #[inline(always)]
    pub fn end_silence(&mut self) {
        if let Some(extras) = &mut self.extras {
            extras.silent_patrols = 0;
        }
    }

    /// Called for each PUBACK and PUBREC.
    #[inline]
    pub fn count_acknowledgement(&mut self) {
        if let Some(extras) = &mut self.extras {
            extras.silent_patrols = 0;
            extras.acknowledged = extras.acknowledged.wrapping_add(1);
        }
    }

    pub fn authentication(&mut self) -> Option<&mut Authentication> {
        self.extras.as_mut()?.authentication.as_deref_mut()
    }

    pub fn inbound_aliases(&self) -> Option<&InboundAliases> {
        self.extras.as_ref()?.inbound_aliases.as_deref()
    }

    pub fn stored(&self) -> Option<&StoredReplay> {
        self.extras.as_ref()?.stored.as_deref()
    }

    pub fn stored_mut(&mut self) -> Option<&mut StoredReplay> {
        self.extras.as_mut()?.stored.as_deref_mut()
    }

    pub fn suspect(&self) -> Option<&Suspect> {
        self.extras.as_ref()?.suspect.as_ref()
    }

    pub fn is_closing(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.is_closing)
    }

    pub fn is_traced(&self) -> bool {
        self.extras.as_ref().is_some_and(|it| it.tracer.is_some())
    }

    #[inline(always)]
    pub fn count_sent(&mut self, messages: u32) {
        self.messages_out = self.messages_out.wrapping_add(messages);
    }

    /// The PUBLISH packets from the client and to it.
    pub fn messages(&self) -> (u64, u64) {
        let carried = self.extras.as_ref().map_or((0, 0), |it| it.carried);
        (
            carried.0 + u64::from(self.messages_in),
            carried.1 + u64::from(self.messages_out),
        )
    }

    /// Keeps the counts from overflowing. Call it every second.
    pub fn carry_counts(&mut self) {
        if self.messages_in.max(self.messages_out) > u32::MAX / 2 {
            self.extras().carried = self.messages();
            (self.messages_in, self.messages_out) = (0, 0);
        }
    }

    /// See [`Wire::is_congested`].
    pub fn is_congested(&self) -> bool {
        self.out.len() >= self.congested_bytes as usize
    }

    /// Whether so many answers are unsent that the shard must stop reading. Deliveries alone never cause this, so a
    /// client can still acknowledge them.
    pub fn has_too_many_answers(&self) -> bool {
        let usual_bytes = self
            .listener
            .settings
            .max_packet_size
            .min(USUAL_PACKET_SIZE_MAX);
        let of_deliveries =
            self.congested_bytes as usize + usual_bytes as usize + self.large_bytes as usize;
        self.out.len() - self.sent as usize > of_deliveries + ANSWER_BYTES_MAX
    }

    /// Whether the client has reached its rate limit.
    pub fn is_throttled(&mut self, now: Instant) -> bool {
        self.rate.as_mut().is_some_and(|rate| !rate.may_read(now))
    }

    /// The effective options of a subscription. A bridge older than MQTT 5 cannot request No Local and Retain As
    /// Published, so it gets both implicitly. A shared subscription never has No Local [MQTT-3.8.3-4].
    pub fn options_of(&self, filter: &str, asked: SubscriptionOptions) -> SubscriptionOptions {
        if self.recipient.kind != ClientKind::Bridge || self.version == Version::V5 {
            return asked;
        }
        SubscriptionOptions {
            no_local: !SharedFilter::parse(filter).is_ok_and(|parsed| parsed.share.is_some()),
            retain_as_published: true,
            ..asked
        }
    }

    /// Returns `text` if the client accepts Reason Strings.
    pub fn reason_string<'t>(&self, text: &'t str) -> Option<&'t str> {
        (self.wants_reason_strings && self.version == Version::V5).then_some(text)
    }

    pub fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Milliseconds from `now_ms` to the keep alive timeout. Returns 0 if it has passed, and `None` if there is no
    /// timeout.
    pub fn keep_alive_ms_left(&self, now_ms: u32) -> Option<u32> {
        let silence_ms = now_ms.wrapping_sub(self.received_at_ms);
        (self.keep_alive_timeout_ms > 0)
            .then(|| self.keep_alive_timeout_ms.saturating_sub(silence_ms))
    }

    /// Frees the out-buffer if it is empty.
    pub fn free_idle_memory(&mut self) {
        if self.out.is_empty() && !self.awaits_suback() {
            (self.out, self.holds) = (Vec::new(), None);
        }
    }

    /// Writes until the socket would block, or up to the first hold whose proposal is later than `applied`.
    pub fn write(&mut self, applied: u64) -> std::io::Result<Written> {
        let end = self.writable_end(applied);
        if self.extras.is_some() {
            self.trace_output(end);
        }
        while (self.sent as usize) < end || !self.stream.is_flushed() {
            match self.stream.try_write(&self.out[self.sent as usize..end]) {
                Ok(n) => self.sent += n as u32,
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        let sent = self.sent as usize;
        let is_done = sent == end && self.stream.is_flushed();
        if sent == self.out.len() {
            self.out.clear();
            self.forget_sent();
            return Ok(match self.stream.is_flushed() {
                true => Written::All,
                false => Written::Blocked,
            });
        }
        if sent > self.out.len() / 2 {
            self.out.drain(..sent);
            self.forget_sent();
        }
        Ok(match is_done {
            true => Written::Held,
            false => Written::Blocked,
        })
    }

    #[inline(always)]
    fn forget_sent(&mut self) {
        if self.is_withheld() {
            self.withheld_from -= self.sent;
        }
        if let Some(tracer) = self.extras.as_mut().and_then(|it| it.tracer.as_mut()) {
            tracer.forget(self.sent as usize);
        }
        let sent = std::mem::take(&mut self.sent);
        if self.large_bytes > 0 {
            self.large_bytes = self
                .large_bytes
                .saturating_sub(sent)
                .min(self.out.len() as u32);
        }
        if let Some(holds) = &mut self.holds {
            holds.forget(sent as usize);
        }
    }

    /// Sends the out-buffer, which has only the head of a packet, and the payload. Buffers the bytes that the socket
    /// does not take. The write at the end of the turn meets any error again.
    pub fn finish_with(&mut self, payload: &[u8]) {
        let written = self.stream.write_in_place([&self.out, payload]);
        let of_head = written.min(self.out.len());
        self.out.drain(..of_head);
        let rest = &payload[written - of_head..];
        if self.large_bytes > 0 && !rest.is_empty() {
            raftmq_mqtt::session::reserve_beside_large(&mut self.out, rest.len());
        }
        self.out.extend_from_slice(rest);
    }

    /// Writes a full out-buffer before the turn ends, so that one turn's burst does not make a fast client count as slow.
    #[inline(always)]
    pub fn make_room(&mut self, applied: u64) {
        if self.is_congested() && !self.blocked {
            self.write_early(applied);
        }
    }

    /// The connection's task writes the rest, and meets any error again.
    #[cold]
    pub fn write_early(&mut self, applied: u64) {
        if !matches!(self.write(applied), Ok(Written::All | Written::Held)) {
            self.blocked = true;
            self.wake();
        }
    }

    /// Resumes reading, unless the connection is closing, or waits at the read barrier.
    pub fn unpause(&mut self) {
        if self.is_closing() || self.is_at_read_barrier {
            return;
        }
        self.paused = false;
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }
}

pub(crate) fn named(client_id: &Arc<str>, connection: Option<&Connection>) -> EventClient {
    EventClient {
        client_id: client_id.clone(),
        username: connection.and_then(|connection| connection.identity.user_name.clone()),
        peer: connection.map(|connection| connection.identity.peer),
    }
}

/// The read loop's next step after a packet.
pub(crate) enum Next {
    /// Continue with the next packet.
    More,
    /// Pause, and retry this packet later.
    Pause,
    /// Retry this packet after the read barrier.
    ReadBarrier,
    /// Retry this packet when the access server has answered. The connection is paused already.
    AwaitServer,
    /// Retry this packet when the link with this index is no longer full.
    PauseFor(usize),
    /// Retry this packet when the client's rate limit allows it.
    Throttle,
    /// Retry this packet in a later turn, because this one has overdrawn its budget.
    Defer,
    /// Close the connection with this reason.
    Close(ReasonCode, String),
    /// The client sent DISCONNECT.
    Disconnect {
        discard_will: bool,
        expiry_seconds: Option<u32>,
    },
}
