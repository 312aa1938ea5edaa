//! The broker's side of a connection: drives the core's session as a shard does, without a socket.

use super::{dice::Dice, replica::Replica};
use raftmq_mqtt::{
    codec::{self, Packet, QoS, ReasonCode, Version},
    fanout::{Fanout, Scratch},
    publication::{Expiry, Origin, Publication},
    session::{
        Acceptance, AckTicket, Delivery, DropReason, Offer, OutboundLimits, Pumped, QueueDrop,
        QueuedQos0, Session, Waiting, Wire,
    },
};

/// The session's queue limit.
pub const QUEUE_MAX: u32 = 25;

const LIMITS: OutboundLimits = OutboundLimits {
    queue_messages_max: QUEUE_MAX,
    grows: false,
    queue_drop: QueueDrop::Newest,
    queue_qos_0: QueuedQos0::Dropped,
};

/// Whether a session outlives its connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Ordinary,
    Persistent,
}

/// The negotiated limits of one connection, and its unsent bytes.
pub struct Line {
    pub version: Version,
    pub window: u16,
    pub max_packet_size: u32,
    congested_bytes: usize,
    large_bytes: u32,
    pub out: Vec<u8>,
}

impl Line {
    /// A client of this version with random limits.
    pub fn any(version: Version, dice: &mut Dice) -> Line {
        let is_v5 = version == Version::V5;
        Line {
            version,
            window: if is_v5 { dice.pick(&[1, 2, 5, 20]) } else { 20 },
            max_packet_size: if is_v5 {
                dice.pick(&[u32::MAX, u32::MAX, 120])
            } else {
                u32::MAX
            },
            congested_bytes: dice.pick(&[1 << 20, 400]),
            large_bytes: 0,
            out: Vec::new(),
        }
    }

    /// A client that accepts every message.
    pub fn generous(version: Version) -> Line {
        Line {
            version,
            window: 20,
            max_packet_size: u32::MAX,
            congested_bytes: 1 << 20,
            large_bytes: 0,
            out: Vec::new(),
        }
    }

    fn wire(&mut self) -> Wire<'_> {
        Wire {
            version: self.version,
            out: &mut self.out,
            window: self.window,
            recipient: raftmq_mqtt::session::Recipient {
                max_packet_size: self.max_packet_size,
                mount_bytes: 0,
                kind: raftmq_mqtt::user_properties::ClientKind::Ordinary,
            },
            congested_bytes: self.congested_bytes,
            large_bytes: &mut self.large_bytes,
            aliases: None,
        }
    }
}

/// A message for the session. The number is the beginning of its payload.
#[derive(Clone, Copy)]
pub struct Message {
    pub number: u32,
    pub topic: &'static str,
    pub qos: QoS,
    pub payload_len: usize,
    pub expiry_seconds: Option<u32>,
}

/// A publish from the client whose acknowledgement is deferred.
pub struct Deferred {
    pub ticket: AckTicket,
    pub number: u32,
    /// The packet identifier, with QoS 2.
    unreleased: Option<u16>,
}

/// The session and its connection.
pub struct Engine {
    pub session: Session,
    pub line: Option<Line>,
    scratch: Scratch,
    /// Messages that the session dropped, by number.
    pub dropped: Vec<(DropReason, u32)>,
    /// Publishes of the client as they were routed.
    pub routed: Vec<(QoS, u32)>,
    /// Publishes from the client that all receivers have stored.
    pub kept: Vec<u32>,
    pub deferred: Vec<Deferred>,
    /// Receive Maximum of the broker.
    pub receive_maximum: u16,
    pub kind: Kind,
    /// Has no deliveries in an ordinary session.
    pub replica: Replica,
    /// The number of unreleased identifiers with which the connection began.
    pub restored: usize,
}

impl Engine {
    pub fn new(kind: Kind, receive_maximum: u16) -> Engine {
        Engine {
            session: Session::new(LIMITS),
            line: None,
            scratch: Scratch::default(),
            dropped: Vec::new(),
            routed: Vec::new(),
            kept: Vec::new(),
            deferred: Vec::new(),
            receive_maximum,
            kind,
            replica: Replica::default(),
            restored: 0,
        }
    }

    /// Offers the session a message from another publisher.
    pub fn offer(&mut self, message: Message, now_ms: u64) -> Offer {
        let mut payload = message.number.to_be_bytes().to_vec();
        payload.resize(message.payload_len.max(4), 0);
        let publication = Publication {
            topic: message.topic,
            payload: &payload,
            properties: &[],
            qos: message.qos,
            retain: false,
            expiry: message.expiry_seconds.map(|seconds| Expiry {
                seconds,
                received_at_ms: now_ms,
            }),
            origin: Origin::Client,
            publisher: "",
            target: None,
        };
        let delivery = Delivery {
            qos: message.qos,
            retain: false,
            subscription_ids: &[],
        };
        let mut fanout = Fanout::new(publication, now_ms, &mut self.scratch);
        if self.kind == Kind::Persistent && message.qos != QoS::AtMostOnce {
            if self.replica.deliveries.len() >= QUEUE_MAX as usize {
                return Offer::Dropped(DropReason::QueueFull);
            }
            self.replica.push(fanout.stored(), delivery);
            self.pump(now_ms);
            return Offer::Queued;
        }
        let mut wire = self.line.as_mut().map(Line::wire);
        self.session
            .outbound
            .offer(wire.as_mut(), &mut fanout, delivery)
    }

    /// The client is connected, after CONNACK.
    pub fn connected(&mut self, line: Line, now_ms: u64) {
        self.replica.restore(&mut self.session);
        self.restored = self.replica.unreleased.len();
        let wire = &mut self.line.insert(line).wire();
        let done = note(&mut self.dropped, &mut self.replica);
        self.session
            .outbound
            .resume(wire, now_ms, &mut self.scratch, done);
        self.pump(now_ms);
    }

    /// Ends the connection. Its publishes are stored before the next one begins, but their tickets may come later.
    pub fn disconnected(&mut self) {
        self.line = None;
        self.kept.extend(self.deferred.iter().map(|d| d.number));
        self.session.inbound.connection_lost();
        match self.kind {
            Kind::Persistent => self.session.outbound.abandon_inflight(),
            Kind::Ordinary => {
                self.session.begin_anew(LIMITS);
                self.replica = Replica::default();
            }
        }
    }

    /// The session of an offline client continues on another node.
    pub fn moved(&mut self) {
        self.session = Session::new(LIMITS);
        self.deferred.clear();
    }

    /// Called when the window or the socket has space.
    pub fn pump(&mut self, now_ms: u64) {
        let Some(line) = &mut self.line else { return };
        let (wire, scratch) = (&mut line.wire(), &mut self.scratch);
        let (dropped, replica) = (&mut self.dropped, &mut self.replica);
        let outbound = &mut self.session.outbound;
        outbound.repeat(wire, now_ms, scratch, &mut note(dropped, replica));
        for (packet_id, number) in replica.forgone.drain(..) {
            outbound.release(packet_id, number, wire);
        }
        while let Some((id, next)) = replica.unread()
            && outbound.can_send(id, next.number(), next.qos(), wire)
        {
            replica.read_upto = next.number();
            let message = (next.message().publication(), next.delivery());
            let place = (id, next.number());
            match id % 2 == 0
                && outbound
                    .send_borrowed(place, message, wire, now_ms, scratch)
                    .is_ok()
            {
                true if next.qos() == QoS::AtMostOnce => {
                    note(dropped, replica)(Pumped::Sent(0, &next))
                }
                true => note(dropped, replica)(Pumped::Sent(id, &next)),
                false => outbound.send(id, next, wire, now_ms, scratch, note(dropped, replica)),
            }
        }
        outbound.pump(wire, now_ms, scratch, note(dropped, replica));
    }

    /// Handles complete packets from the client. `Err`: the connection must be closed.
    pub fn received(
        &mut self,
        mut bytes: &[u8],
        now_ms: u64,
        dice: &mut Dice,
    ) -> Result<(), ReasonCode> {
        while let Some(line) = &mut self.line {
            let frame = match codec::frame(bytes, 1 << 20) {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(error) => return Err(error.reason_code()),
            };
            bytes = &bytes[frame.total_len..];
            let packet =
                codec::decode(line.version, &frame).map_err(|error| error.reason_code())?;
            self.packet(&packet, now_ms, dice)?;
        }
        Ok(())
    }

    fn packet(
        &mut self,
        packet: &Packet<'_>,
        now_ms: u64,
        dice: &mut Dice,
    ) -> Result<(), ReasonCode> {
        let Some(line) = &mut self.line else {
            return Ok(());
        };
        let Session { outbound, inbound } = &mut self.session;
        match packet {
            Packet::Publish(publish) => {
                let number = publish
                    .payload
                    .first_chunk()
                    .copied()
                    .map_or(0, u32::from_be_bytes);
                let packet_id = publish.packet_id.map_or(0, |id| id.get());
                return self.publish(publish.qos, packet_id, number, dice);
            }
            Packet::PubAck(ack) => {
                if let Some(delivery) = outbound.puback(ack.packet_id.get()) {
                    self.replica.done(delivery.number());
                }
            }
            Packet::PubRec(ack) => {
                let reason = ack.reason_code;
                match outbound.pubrec(ack.packet_id.get(), reason, &mut line.wire()) {
                    Some(refused) if reason.is_failure() => self.replica.done(refused.number()),
                    Some(delivery) => self.replica.received(delivery.number()),
                    None => {}
                }
            }
            Packet::PubRel(ack) => {
                let packet_id = ack.packet_id.get();
                self.replica.unreleased.remove(&packet_id);
                line.wire().pubcomp(packet_id, inbound.release(packet_id));
            }
            Packet::PubComp(ack) => {
                if let Some(number) = outbound.pubcomp(ack.packet_id.get()) {
                    self.replica.done(number);
                }
            }
            _ => return Err(ReasonCode::ProtocolError),
        }
        self.pump(now_ms);
        Ok(())
    }

    fn publish(
        &mut self,
        qos: QoS,
        packet_id: u16,
        number: u32,
        dice: &mut Dice,
    ) -> Result<(), ReasonCode> {
        let Some(line) = &mut self.line else {
            return Ok(());
        };
        let inbound = &mut self.session.inbound;
        if qos == QoS::AtMostOnce {
            self.routed.push((qos, number));
            return Ok(());
        }
        if inbound.exceeds(qos, packet_id, self.receive_maximum) {
            return Err(ReasonCode::ReceiveMaximumExceeded);
        }
        if inbound.accept(qos, packet_id, None, &mut line.wire()) != Acceptance::Route {
            return Ok(());
        }
        self.routed.push((qos, number));
        let unreleased = (qos == QoS::ExactlyOnce).then_some(packet_id);
        self.replica.unreleased.extend(unreleased);
        if dice.percent(40) {
            self.kept.push(number);
            inbound.acknowledge(qos, packet_id, ReasonCode::Success, &mut line.wire());
        } else {
            let ticket = inbound.defer(qos, packet_id);
            self.deferred.push(Deferred {
                ticket,
                number,
                unreleased,
            });
        }
        Ok(())
    }

    /// Completes one deferred publish.
    pub fn complete(&mut self, at: usize, reason: ReasonCode) -> u32 {
        let deferred = self.deferred.swap_remove(at);
        self.kept.push(deferred.number);
        let inbound = &mut self.session.inbound;
        if let Some(packet_id) = deferred.unreleased
            && reason.is_failure()
            && inbound.awaits(deferred.ticket)
        {
            self.replica.unreleased.remove(&packet_id);
        }
        if let Some(line) = &mut self.line {
            inbound.complete(deferred.ticket, reason, &mut line.wire());
        }
        deferred.number
    }
}

fn note(dropped: &mut Vec<(DropReason, u32)>, replica: &mut Replica) -> impl FnMut(Pumped<'_>) {
    move |pumped| {
        replica.record(pumped);
        if let Pumped::Dropped(reason, waiting) | Pumped::Forgone(reason, _, waiting) = pumped {
            dropped.push((reason, number_of(waiting)));
        }
    }
}

fn number_of(waiting: &Waiting) -> u32 {
    let payload = waiting.message().publication().payload;
    u32::from_be_bytes(payload[..4].try_into().expect("a number"))
}
