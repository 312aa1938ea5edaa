//! Deliveries to the client: the inflight window, and the queue behind it.
//!
//! QoS 0 goes straight to the wire or is dropped; while the client is offline it may be queued, too. QoS 1
//! and 2 get a packet identifier and stay in `inflight` until acknowledged; when the window (the
//! client's Receive Maximum, MQTT 5 §4.9) is full or the client is offline they wait in the bounded
//! `queue`. A full queue drops QoS 0 first, then [`QueueDrop`] decides. Order is kept per topic and QoS, because
//! deliveries get identifiers in order of arrival and are retransmitted in that order [MQTT-4.6.0-1].

mod packet_ids;

use super::{
    Wire,
    inflight::{Inflight, Repeat, write},
    pending_delivery::{Acknowledged, InflightState, Waiting},
    queue::{OutboundLimits, Queue, QueuedQos0},
};
use crate::{
    codec::{AckType, QoS, ReasonCode, SubscriptionIdentifier},
    fanout::Fanout,
    publication::{Origin, Stored},
};
use std::collections::VecDeque;

/// The options with which one session receives a publication.
#[derive(Clone, Copy, Debug)]
pub struct Delivery<'a> {
    /// The lower of publication's and subscription's QoS.
    pub qos: QoS,
    /// RETAIN flag to be sent.
    pub retain: bool,
    /// Subscription identifiers of all matching subscriptions [MQTT-3.3.4-3].
    pub subscription_ids: &'a [SubscriptionIdentifier],
}

/// The result of offering a message to a session.
#[derive(Debug, PartialEq, Eq)]
pub enum Offer {
    /// Written to the wire.
    Sent,
    /// Waits in the queue.
    Queued,
    /// Queued. The queue was full and dropped the contained message to make space.
    Displaced(Box<Waiting>),
    /// Not delivered.
    Dropped(DropReason),
}

/// Why a delivery was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DropReason {
    /// The message has QoS 0 and the client is offline.
    Offline = 0,
    /// The queue is full.
    QueueFull,
    /// The client reads slower than its messages arrive.
    SlowReader,
    /// The packet is larger than the client's Maximum Packet Size [MQTT-3.1.2-25].
    TooLarge,
    /// The Message Expiry Interval has passed [MQTT-3.3.2-5].
    Expired,
    /// Earlier connections have ended on its [questionable](crate::questionable) text.
    SetAside,
}

impl DropReason {
    /// All variants, indexed by discriminant.
    pub const ALL: [DropReason; 6] = [
        DropReason::Offline,
        DropReason::QueueFull,
        DropReason::SlowReader,
        DropReason::TooLarge,
        DropReason::Expired,
        DropReason::SetAside,
    ];
}

/// The outcome for a message that was queued or waited for retransmission.
#[derive(Clone, Copy, Debug)]
pub enum Pumped<'a> {
    /// Sent for the first time, with this packet identifier.
    Sent(u16, &'a Waiting),
    /// Not delivered.
    Dropped(DropReason, &'a Waiting),
    /// A QoS 2 retransmission that is left out. The client may hold this identifier until [`Outbound::release`].
    Forgone(DropReason, u16, &'a Waiting),
}

/// The session's deliveries. Holds no heap memory while empty, after [`Outbound::free_idle_memory`].
#[derive(Debug)]
pub struct Outbound {
    /// In the order in which identifiers were assigned.
    pub(super) inflight: VecDeque<Inflight>,
    /// Some identifiers in use are not between the front's identifier and the last one assigned. The counter
    /// wrapped around and passed them.
    pub(super) has_lapped: bool,
    /// The number of deliveries in `inflight` that wait for retransmission.
    pub(super) unrepeated: usize,
    pub(super) queue: Queue,
    pub(super) last_packet_id: u16,
}

impl Outbound {
    /// Creates the state with no deliveries.
    pub fn new(limits: OutboundLimits) -> Outbound {
        Outbound {
            inflight: VecDeque::new(),
            has_lapped: false,
            unrepeated: 0,
            queue: Queue::new(limits),
            last_packet_id: 0,
        }
    }

    /// Delivers `message` now if it can be, else queues it.
    /// [MQTT-3.3.1-3], [MQTT-4.3.1-1], [MQTT-4.3.2-2], [MQTT-4.3.3-2]
    #[inline(always)]
    pub fn offer(
        &mut self,
        wire: Option<&mut Wire<'_>>,
        message: &mut Fanout<'_, '_>,
        delivery: Delivery<'_>,
    ) -> Offer {
        let Some(wire) = wire else {
            return match (delivery.qos, self.queue.qos_0()) {
                (QoS::AtMostOnce, QueuedQos0::Dropped) => Offer::Dropped(DropReason::Offline),
                _ => self.enqueue(message.stored(), delivery),
            };
        };
        if !message.fits(wire, delivery) {
            return self.offer_trimmed(wire, message, delivery);
        }
        if delivery.qos == QoS::AtMostOnce {
            if self.queue.may_hold(message.publication())
                && let Some(offer) = self.offer_behind_queue(wire, message, delivery)
            {
                return offer;
            }
            if wire.is_too_slow_for(message.publication()) {
                return Offer::Dropped(DropReason::SlowReader);
            }
            message.append_to(wire, delivery, 0);
            return Offer::Sent;
        }
        if self.has_waiting() || wire.is_congested() {
            return self.enqueue(message.stored(), delivery);
        }
        let Some(packet_id) = self.next_packet_id(wire.window) else {
            return self.enqueue(message.stored(), delivery);
        };
        message.append_to(wire, delivery, packet_id);
        match message.keeps_sent_copies() {
            true => self.sent(packet_id, Waiting::new(message.stored(), 0, delivery)),
            false => self.sent_unkept(packet_id, 0, delivery.qos, message.publication().origin),
        }
        Offer::Sent
    }

    /// If [`Outbound::offer`] would send a QoS 0 message now, appends its PUBLISH without the payload. The caller must
    /// then send the returned payload next, and need not copy it for that.
    pub fn offer_head<'p>(
        &self,
        wire: &mut Wire<'_>,
        message: &Fanout<'p, '_>,
        delivery: Delivery<'_>,
    ) -> Option<&'p [u8]> {
        let is_sent = delivery.qos == QoS::AtMostOnce
            && message.fits(wire, delivery)
            && !wire.is_congested()
            && !self.queue.may_hold(message.publication());
        is_sent.then(|| {
            message.append_head_to(wire, delivery);
            message.publication().payload
        })
    }

    /// Whether the acknowledgement is invalid in the delivery's state, which is a Protocol Error (MQTT 5 §4.3,
    /// §4.13.1). An identifier that is not in flight is not an error: the client may have acknowledged it before.
    #[inline]
    pub fn is_out_of_order(&self, answer: AckType, packet_id: u16) -> bool {
        let Some(at) = self.find(packet_id) else {
            return false;
        };
        match self.inflight[at].state.unacknowledged_qos() {
            None => answer == AckType::PubAck,
            Some(QoS::ExactlyOnce) => answer != AckType::PubRec,
            Some(_) => answer != AckType::PubAck,
        }
    }

    /// PUBACK: the delivery is done, and returned. `None`: no such QoS 1 delivery.
    /// [MQTT-4.4.0-2]
    #[inline]
    pub fn puback(&mut self, packet_id: u16) -> Option<Acknowledged> {
        let at = self.find(packet_id)?;
        match self.is_first(at, QoS::AtLeastOnce) {
            true => self.remove(at),
            false => None,
        }
    }

    /// Whether the delivery at this index has this QoS and waits for its first acknowledgement.
    fn is_first(&self, at: usize, qos: QoS) -> bool {
        self.inflight[at].state.unacknowledged_qos() == Some(qos)
    }

    /// PUBREC: answers with PUBREL, even for a duplicate [MQTT-4.3.3-4]. A failure code ends the delivery. Returns the
    /// delivery on its first PUBREC.
    /// [MQTT-4.3.3-3], [MQTT-4.3.3-6], [MQTT-4.4.0-2]
    pub fn pubrec(
        &mut self,
        packet_id: u16,
        reason: ReasonCode,
        wire: &mut Wire<'_>,
    ) -> Option<Acknowledged> {
        let Some(at) = self.find(packet_id) else {
            if !reason.is_failure() {
                wire.pubrel(packet_id, ReasonCode::PacketIdentifierNotFound);
            }
            return None;
        };
        let is_first = self.is_first(at, QoS::ExactlyOnce);
        if reason.is_failure() {
            return match is_first {
                true => self.remove(at),
                false => None,
            };
        }
        wire.pubrel(packet_id, ReasonCode::Success);
        let delivery = &mut self.inflight[at];
        self.unrepeated -= usize::from(std::mem::take(&mut delivery.awaits_repeat));
        let state = &mut delivery.state;
        match is_first {
            true => std::mem::replace(state, InflightState::Released).acknowledged(delivery.number),
            false => None,
        }
    }

    /// PUBCOMP: completes the delivery and returns its number. `None`: no delivery waited for this PUBCOMP.
    pub fn pubcomp(&mut self, packet_id: u16) -> Option<u64> {
        let at = self.find(packet_id)?;
        let Inflight { number, state, .. } = &self.inflight[at];
        if !matches!(state, InflightState::Released) {
            return None;
        }
        let number = *number;
        self.remove(at);
        Some(number)
    }

    /// Sends as many queued messages as the window allows, unless retransmissions wait for [`Outbound::repeat`]. Calls
    /// `done` for each message that leaves the queue.
    pub fn pump(
        &mut self,
        wire: &mut Wire<'_>,
        now_ms: u64,
        scratch: &mut crate::fanout::Scratch,
        mut done: impl FnMut(Pumped<'_>),
    ) {
        if self.unrepeated > 0 {
            return;
        }
        while let Some(qos) = self.queue.next_qos() {
            if wire.is_congested() {
                return;
            }
            let packet_id = match qos {
                QoS::AtMostOnce => 0,
                _ => match self.next_packet_id(wire.window) {
                    Some(packet_id) => packet_id,
                    None => return,
                },
            };
            let Some(next) = self.queue.pop() else {
                return;
            };
            match write(&next, packet_id, Repeat::First, wire, now_ms, scratch) {
                Ok(()) => {
                    done(Pumped::Sent(packet_id, &next));
                    self.sent(packet_id, next);
                }
                Err(reason) => done(Pumped::Dropped(reason, &next)),
            }
        }
    }

    /// QoS 1 and 2 stay until they are acknowledged.
    pub(super) fn sent(&mut self, packet_id: u16, delivery: Waiting) {
        if delivery.qos != QoS::AtMostOnce {
            self.inflight
                .push_back(Inflight::published(packet_id, delivery));
        }
    }

    /// Not inlined, so that the fields go from registers into the window. A copy from the stack would wait for the cache
    /// misses of the PUBLISH before it.
    #[inline(never)]
    pub(super) fn sent_unkept(&mut self, packet_id: u16, number: u64, qos: QoS, origin: Origin) {
        let state = InflightState::Unkept(qos, origin);
        self.inflight
            .push_back(Inflight::new(packet_id, number, state));
    }

    /// Resumes the session on a new connection. Retransmits the deliveries in flight in order [MQTT-4.4.0-1]. The
    /// new connection may have a smaller window; deliveries that exceed it or the out-buffer wait [MQTT-3.3.4-9].
    pub fn resume(
        &mut self,
        wire: &mut Wire<'_>,
        now_ms: u64,
        scratch: &mut crate::fanout::Scratch,
        mut done: impl FnMut(Pumped<'_>),
    ) {
        let is_released = |d: &&Inflight| matches!(d.state, InflightState::Released);
        let released = self.inflight.iter().filter(is_released).count();
        let mut room = usize::from(wire.window).saturating_sub(released);
        self.unrepeated = 0;
        self.inflight.retain_mut(|delivery| {
            if matches!(delivery.state, InflightState::Released) {
                delivery.awaits_repeat = false;
                wire.pubrel(delivery.packet_id, ReasonCode::Success);
                return true;
            }
            delivery.awaits_repeat = room == 0 || wire.is_congested();
            if delivery.awaits_repeat {
                self.unrepeated += 1;
                return true;
            }
            room -= 1;
            delivery.repeat(wire, now_ms, scratch, &mut done)
        });
    }

    /// Retransmits the deliveries that did not fit into the window when the connection began.
    pub fn repeat(
        &mut self,
        wire: &mut Wire<'_>,
        now_ms: u64,
        scratch: &mut crate::fanout::Scratch,
        done: &mut impl FnMut(Pumped<'_>),
    ) {
        let window = usize::from(wire.window);
        while self.unrepeated > 0 && self.inflight.len() - self.unrepeated < window {
            let next = self.inflight.iter().position(|d| d.awaits_repeat);
            let Some(at) = next.filter(|_| !wire.is_congested()) else {
                return;
            };
            let delivery = &mut self.inflight[at];
            delivery.awaits_repeat = false;
            self.unrepeated -= 1;
            if !delivery.repeat(wire, now_ms, scratch, done) {
                self.remove(at);
            }
        }
    }

    /// Whether [`Outbound::repeat`] or [`Outbound::pump`] has something to send once there is space.
    pub fn has_waiting(&self) -> bool {
        self.unrepeated > 0 || !self.queue.is_empty()
    }

    /// Frees an empty window. Call it now and then: a busy client empties its window many times a second.
    pub fn free_idle_memory(&mut self) {
        if self.inflight.is_empty() {
            self.inflight = VecDeque::new();
        }
    }

    /// The number of deliveries in flight.
    pub fn inflight_len(&self) -> usize {
        self.inflight.len()
    }

    /// The number of queued messages.
    pub fn queue_len(&self) -> usize {
        self.queue.len()
    }

    /// The queued messages, in order.
    pub fn queue(&self) -> impl Iterator<Item = &Waiting> {
        self.queue.iter()
    }

    /// The last packet identifier assigned; 0: none yet.
    pub fn last_packet_id(&self) -> u16 {
        self.last_packet_id
    }

    /// Removes and returns queued messages, in order.
    pub fn take_queued(&mut self, is_wanted: impl FnMut(&Waiting) -> bool) -> Vec<Waiting> {
        self.queue.take(is_wanted)
    }

    /// The same, but looks only at the `count` oldest messages.
    pub fn take_among_oldest(
        &mut self,
        count: usize,
        is_wanted: impl FnMut(&Waiting) -> bool,
    ) -> Vec<Waiting> {
        self.queue.take_among_oldest(count, is_wanted)
    }

    /// The kept deliveries that wait for PUBACK or PUBREC, in order.
    pub fn unacknowledged(&self) -> impl Iterator<Item = &Waiting> {
        self.inflight
            .iter()
            .filter_map(|delivery| match &delivery.state {
                InflightState::Published(waiting) => Some(&**waiting),
                InflightState::Unkept(..) | InflightState::Released => None,
            })
    }

    /// Whether another message in the queue would be at risk of a drop.
    pub fn is_full(&self) -> bool {
        self.queue.is_full()
    }

    /// The policy for QoS 0 messages while the client is offline.
    pub fn queued_qos_0(&self) -> QueuedQos0 {
        self.queue.qos_0()
    }

    /// Queues a message, even if it could be sent.
    #[inline(always)]
    pub fn enqueue(&mut self, message: Stored, delivery: Delivery<'_>) -> Offer {
        self.queue.push(Waiting::new(message, 0, delivery))
    }

    /// Returns the delivery unless it was acknowledged before.
    #[inline]
    fn remove(&mut self, at: usize) -> Option<Acknowledged> {
        let removed = match at {
            0 => self.inflight.pop_front(),
            _ => self.inflight.remove(at),
        };
        self.has_lapped &= !self.inflight.is_empty();
        let delivery = removed?;
        self.unrepeated -= usize::from(delivery.awaits_repeat);
        delivery.state.acknowledged(delivery.number)
    }
}
