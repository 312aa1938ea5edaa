//! Publishes from the client: duplicate detection and the order of acknowledgements.
//!
//! A publish is routed on arrival, even with QoS 2. PUBREC means that the receiving sessions have stored it.
//! The packet identifier is remembered until PUBREL, so a retransmission is never routed again
//! [MQTT-4.3.3-10]. Acknowledgements leave in the order of the publishes [MQTT-4.6.0-2],
//! [MQTT-4.6.0-3], though other nodes may answer in another order.
//!
//! A client that restarts without its state uses the identifiers of its earlier connections again. So the first PUBLISH
//! of a connection with such an identifier is a new message if its [`Fingerprint`] differs. The standard would drop it.

use super::{Fingerprint, wire::Wire};
use crate::codec::{QoS, ReasonCode};
use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;

/// The caller's next step for a publish that has just arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acceptance {
    /// New: route it, then call [`Inbound::acknowledge`] or [`Inbound::defer`].
    Route,
    /// New, but an earlier connection has left its identifier unreleased. Release the stored one, then go on as with
    /// `Route`.
    Reused,
    /// A retransmission of a stored QoS 2 publish. PUBREC is sent again, in order; the caller does nothing.
    Repeated,
    /// A retransmission of a QoS 2 publish that is still being routed. PUBREC follows later.
    UnderWay,
}

/// Identifies one deferred acknowledgement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AckTicket(u64);

/// The session's unfinished publishes. Holds no heap memory while empty, after [`Inbound::free_idle_memory`].
#[derive(Debug, Default)]
pub struct Inbound {
    /// Ticket of the front of `acks`.
    front: u64,
    unfinished: Option<Box<Unfinished>>,
}

#[derive(Debug, Default)]
struct Unfinished {
    /// Acknowledgements not yet sent, oldest first.
    acks: VecDeque<PendingAck>,
    /// QoS 2 packet identifiers between a PUBLISH of this connection and PUBREL, ascending.
    received: Vec<Received>,
    /// The unreleased identifiers of earlier connections, until this one names them.
    restored: BTreeMap<u16, Option<Fingerprint>>,
}

#[derive(Debug)]
struct PendingAck {
    packet_id: u16,
    qos: QoS,
    /// Set when all receivers have stored the publish, or it was refused.
    outcome: Option<ReasonCode>,
    /// The entry answers a retransmitted QoS 2 publish.
    is_repeat: bool,
}

impl PendingAck {
    fn new(qos: QoS, packet_id: u16, outcome: Option<ReasonCode>) -> PendingAck {
        PendingAck {
            packet_id,
            qos,
            outcome,
            is_repeat: false,
        }
    }

    fn is_pubrec(&self) -> bool {
        self.qos == QoS::ExactlyOnce
    }
}

#[derive(Debug)]
struct Received {
    packet_id: u16,
    kept: bool,
}

impl Inbound {
    /// Empty state for a session that replaces this one. The new state ignores this session's tickets.
    pub(super) fn successor(&self) -> Inbound {
        Inbound {
            front: self.front + self.lists().acks.len() as u64,
            ..Inbound::default()
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.unfinished.as_ref().map_or(0, |lists| {
            size_of::<Unfinished>()
                + lists.acks.capacity() * size_of::<PendingAck>()
                + lists.received.capacity() * size_of::<Received>()
                + lists.restored.len() * size_of::<(u16, Fingerprint)>()
        })
    }

    /// Frees the empty lists. Call it now and then: a busy client empties them many times a second.
    pub fn free_idle_memory(&mut self) {
        if self.deferred() + self.unreleased() == 0 {
            self.unfinished = None;
        }
    }

    #[inline(always)]
    fn lists(&self) -> &Unfinished {
        const NONE: &Unfinished = &Unfinished {
            acks: VecDeque::new(),
            received: Vec::new(),
            restored: BTreeMap::new(),
        };
        self.unfinished.as_deref().unwrap_or(NONE)
    }

    #[inline(always)]
    fn lists_mut(&mut self) -> &mut Unfinished {
        self.unfinished.get_or_insert_default()
    }

    /// Checks whether a QoS 1 or 2 publish is new or a retransmission. Without both fingerprints, the identifier alone
    /// decides.
    pub fn accept(
        &mut self,
        qos: QoS,
        packet_id: u16,
        fingerprint: Option<Fingerprint>,
        wire: &mut Wire<'_>,
    ) -> Acceptance {
        if qos != QoS::ExactlyOnce {
            return Acceptance::Route;
        }
        let acceptance = match self.find(packet_id) {
            Ok(at) if self.lists().received[at].kept => Acceptance::Repeated,
            Ok(_) => Acceptance::UnderWay,
            Err(at) => {
                let lists = self.lists_mut();
                let acceptance = match (lists.restored.remove(&packet_id), fingerprint) {
                    (None, _) => Acceptance::Route,
                    (Some(Some(stored)), Some(new)) if new.contradicts(stored) => {
                        Acceptance::Reused
                    }
                    (Some(_), _) => Acceptance::Repeated,
                };
                let kept = acceptance == Acceptance::Repeated;
                lists.received.insert(at, Received { packet_id, kept });
                acceptance
            }
        };
        if acceptance == Acceptance::Repeated {
            if self.lists().acks.iter().any(PendingAck::is_pubrec) {
                self.answer_in_turn(packet_id);
            } else {
                wire.pubrec(packet_id, ReasonCode::Success);
            }
        }
        acceptance
    }

    /// Acknowledges a publish that was stored or refused without waiting, after any earlier acknowledgements.
    /// [MQTT-3.3.4-1], [MQTT-4.3.2-4], [MQTT-4.3.2-5], [MQTT-4.3.3-8]
    pub fn acknowledge(
        &mut self,
        qos: QoS,
        packet_id: u16,
        reason: ReasonCode,
        wire: &mut Wire<'_>,
    ) {
        if self.lists().acks.is_empty() {
            write_ack(qos, packet_id, reason, wire);
            return self.settle(qos, packet_id, reason);
        }
        self.lists_mut()
            .acks
            .push_back(PendingAck::new(qos, packet_id, Some(reason)));
    }

    /// Defers the acknowledgement of a publish. The caller later passes the ticket to [`Inbound::complete`].
    pub fn defer(&mut self, qos: QoS, packet_id: u16) -> AckTicket {
        self.lists_mut()
            .acks
            .push_back(PendingAck::new(qos, packet_id, None));
        AckTicket(self.front + self.lists().acks.len() as u64 - 1)
    }

    /// Sets the outcome of a deferred publish, and writes every acknowledgement that is now due. Ignores the tickets of
    /// earlier connections.
    pub fn complete(&mut self, ticket: AckTicket, reason: ReasonCode, wire: &mut Wire<'_>) {
        let at = ticket.0.checked_sub(self.front);
        let Some(pending) = at.and_then(|at| self.unfinished.as_mut()?.acks.get_mut(at as usize))
        else {
            return;
        };
        pending.outcome = Some(reason);
        while let Some((ack, reason)) = self.pop_decided() {
            // The identifier of a retransmission may already belong to another message.
            if !ack.is_repeat {
                self.settle(ack.qos, ack.packet_id, reason);
            }
            write_ack(ack.qos, ack.packet_id, reason, wire);
        }
    }

    /// Whether the current connection waits for this acknowledgement.
    pub fn awaits(&self, ticket: AckTicket) -> bool {
        ticket.0 >= self.front
    }

    fn pop_decided(&mut self) -> Option<(PendingAck, ReasonCode)> {
        let reason = self.lists().acks.front()?.outcome?;
        self.front += 1;
        Some((self.lists_mut().acks.pop_front()?, reason))
    }

    /// Forgets a publish that was just accepted, when the caller closes the connection instead of acknowledging it.
    pub fn forget(&mut self, packet_id: u16) {
        if let Ok(at) = self.find(packet_id) {
            self.lists_mut().received.remove(at);
        }
    }

    /// PUBREL: forgets the packet identifier. Returns the reason code for [`Wire::pubcomp`] [MQTT-4.3.3-11].
    /// [MQTT-4.3.3-12], [MQTT-4.3.3-13]
    pub fn release(&mut self, packet_id: u16) -> ReasonCode {
        match self.find(packet_id) {
            Ok(at) => _ = self.lists_mut().received.remove(at),
            Err(_) if self.is_restored(packet_id) => {
                self.lists_mut().restored.remove(&packet_id);
            }
            Err(_) => return ReasonCode::PacketIdentifierNotFound,
        }
        ReasonCode::Success
    }

    /// Forgets everything when the connection ends. The client resends its unacknowledged packets, and
    /// [`Inbound::restore_qos2`] tells the next connection which of them were stored.
    pub fn connection_lost(&mut self) {
        *self = self.successor();
    }

    /// Whether this publish exceeds the broker's Receive Maximum [MQTT-3.3.4-7]. A known publish is not counted twice,
    /// because a reconnecting client may retransmit a full window. Only the publishes of this connection count (§4.9),
    /// because a client that has lost its state never releases the others.
    ///
    /// Only QoS 2 counts. Common libraries ignore the limit, and reach it with QoS 1 only because PUBACK waits for other
    /// nodes. The caller pauses such a publisher by [`Inbound::deferred`].
    pub fn exceeds(&self, qos: QoS, packet_id: u16, receive_maximum: u16) -> bool {
        qos == QoS::ExactlyOnce
            && self.lists().received.len() >= usize::from(receive_maximum)
            && self.find(packet_id).is_err()
            && !self.is_restored(packet_id)
    }

    /// Number of deferred acknowledgements.
    pub fn deferred(&self) -> usize {
        self.lists().acks.len()
    }

    /// QoS 2 publishes that are received and not released.
    pub fn unreleased(&self) -> usize {
        self.lists().received.len() + self.lists().restored.len()
    }

    /// Adds the identifiers that earlier connections of a persistent session have not released, each with the number of
    /// its fingerprint.
    pub fn restore_qos2(&mut self, stored: impl IntoIterator<Item = (u16, Option<NonZeroU64>)>) {
        for (packet_id, number) in stored {
            if self.find(packet_id).is_err() {
                let fingerprint = number.map(Fingerprint);
                self.lists_mut().restored.insert(packet_id, fingerprint);
            }
        }
    }

    fn is_restored(&self, packet_id: u16) -> bool {
        self.lists().restored.contains_key(&packet_id)
    }

    /// Queues the PUBREC for a retransmitted QoS 2 publish that is stored, once and in order [MQTT-4.6.0-3].
    fn answer_in_turn(&mut self, packet_id: u16) {
        if !self
            .lists()
            .acks
            .iter()
            .any(|ack| ack.is_pubrec() && ack.packet_id == packet_id)
        {
            self.lists_mut().acks.push_back(PendingAck {
                is_repeat: true,
                ..PendingAck::new(QoS::ExactlyOnce, packet_id, Some(ReasonCode::Success))
            });
        }
    }

    fn find(&self, packet_id: u16) -> Result<usize, usize> {
        // Identifiers usually increase, so check the last one before searching.
        match self.lists().received.last() {
            Some(last) if last.packet_id < packet_id => Err(self.lists().received.len()),
            None => Err(0),
            _ => self
                .lists()
                .received
                .binary_search_by_key(&packet_id, |r| r.packet_id),
        }
    }

    /// A refused QoS 2 publish frees its identifier at once [MQTT-4.3.3-9].
    fn settle(&mut self, qos: QoS, packet_id: u16, reason: ReasonCode) {
        if qos != QoS::ExactlyOnce {
            return;
        }
        if reason.is_failure() {
            self.forget(packet_id);
        } else if let Ok(at) = self.find(packet_id) {
            self.lists_mut().received[at].kept = true;
        }
    }
}

fn write_ack(qos: QoS, packet_id: u16, reason: ReasonCode, wire: &mut Wire<'_>) {
    match qos {
        QoS::AtMostOnce => {}
        QoS::AtLeastOnce => wire.puback(packet_id, reason),
        QoS::ExactlyOnce => wire.pubrec(packet_id, reason),
    }
}
