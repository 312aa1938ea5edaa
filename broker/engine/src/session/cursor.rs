//! A connection's progress in the replicated queue of its persistent session, and the records that report it.
//!
//! Two rules keep QoS 2 exactly once when the node dies at any moment:
//!
//! 1. PUBREL and PUBCOMP free a packet identifier, so they wait in the out-buffer until their record is applied.
//! 2. A full queue protects only one window of QoS 2 messages. So when such a delivery ends without PUBREC, the
//!    connection reads no further until the queue knows that.

use super::{
    entries::{SessionEntry, SessionKey},
    output_hold::OutputHold,
    records::{RecordBuffer, Wait},
    reserved::Reserved,
};
use crate::node::engine::Engine;
use raftmq_config::Durability;
use raftmq_mqtt::{
    codec::{QoS, ReasonCode},
    session::{Acknowledged, Pumped, Waiting},
};
use raftmq_store::{
    Urgency,
    queues::{Claim, Queue, Queues, Record},
};
use std::cell::Cell;

/// The shard's state of a persistent session. Each claim gets a new one.
pub(crate) struct Cursor {
    pub claim: Claim,
    /// Whether deliveries that an earlier connection began have yet to come from the disk.
    pub awaits_begun: bool,
    /// With `Memory`, no packet waits for a record.
    pub durability: Durability,
    /// The number of the last delivery that the connection has read.
    pub read_upto: u64,
    /// Whether the queue may have deliveries after `read_upto`.
    pub has_more: bool,
    /// The number of deliveries after `read_upto` at the last reading. Each new message causes a reading.
    pub unread: usize,
    /// The number of the last QoS 0 delivery when the connection began.
    pub(crate) qos_0_upto: u64,
    /// The position of the proposal that rule 2 waits for.
    stalled_until: u64,
    /// The deliveries before this number do not wait for `stalled_until`.
    stalled_from: u64,
    /// Whether jobs that wait for their repetition may have moved to other members.
    pub(crate) has_moved_begun: bool,
    /// The position of the proposal with the last `Withheld`.
    withheld_in: u64,
    has_completed_any: Cell<bool>,
    /// The urgency of `Done`, by the state of the queue at the last reading.
    pub(crate) done_urgency: Urgency,
    pub(crate) reserved: Option<Box<Reserved>>,
    /// Set while `Claimed` is under way after CONNACK. The connection reads nothing from the queue meanwhile.
    pub(crate) pending_claim: Option<PendingClaim>,
}

impl Cursor {
    pub fn new(claim: Claim, durability: Durability) -> Box<Cursor> {
        Box::new(Cursor {
            claim,
            durability,
            read_upto: 0,
            has_more: false,
            unread: 0,
            qos_0_upto: 0,
            stalled_until: 0,
            stalled_from: 0,
            has_moved_begun: false,
            withheld_in: 0,
            has_completed_any: Cell::new(false),
            done_urgency: Urgency::Lazy,
            awaits_begun: false,
            reserved: None,
            pending_claim: None,
        })
    }

    /// Notes how far the QoS 0 deliveries reach. Those in a spill have no numbers yet.
    pub(crate) fn find_qos_0(&mut self, queue: &Queue, queues: &Queues) {
        self.qos_0_upto = match queues.has_spilled_qos_0(queue) {
            true => u64::MAX,
            false => queue.last_qos_0().unwrap_or(0),
        };
    }

    /// Notes what is left after a reading of the queue.
    #[inline(always)]
    pub(crate) fn follow(&mut self, queue: &Queue, queues: &Queues) {
        self.has_more |= queue.has_spill();
        self.unread = match self.has_more {
            true => queue.after(self.read_upto).len() + queues.spilled(queue) as usize,
            false => 0,
        };
        if self.qos_0_upto == u64::MAX {
            self.find_qos_0(queue, queues);
        }
    }

    /// Whether a new QoS 0 message would overtake one in the queue [MQTT-4.6.0-5].
    pub(crate) fn has_qos_0(&self) -> bool {
        self.has_more && self.read_upto < self.qos_0_upto
    }

    pub(crate) fn is_stalled(&self, records: &RecordBuffer) -> bool {
        self.stalled_until > records.applied()
    }

    /// Whether the delivery with this number must wait for a record.
    pub(crate) fn is_stalled_at(&self, number: u64, records: &RecordBuffer) -> bool {
        self.is_stalled(records) && number >= self.stalled_from
    }

    /// Records PUBACK or PUBCOMP.
    pub(crate) fn done(&self, number: u64, records: &mut RecordBuffer) {
        debug_assert!(number <= self.read_upto, "the delivery was read");
        let done = Record::Done {
            claim: self.claim,
            first: number,
            last: number,
        };
        records.push_as(&done, self.done_urgency);
        // The queue accepts bursts only when it knows that the client acknowledges.
        if !self.has_completed_any.replace(true) {
            records.hurry();
        }
    }

    /// Records a delivery that is not sent, or that the client refused. Applies rule 2.
    pub(crate) fn skip(
        &mut self,
        key: SessionKey,
        number: u64,
        qos: QoS,
        records: &mut RecordBuffer,
    ) {
        self.done(number, records);
        if qos == QoS::ExactlyOnce {
            self.stall(key, records);
        }
    }

    /// Records a delivery that waits for its right until `until_ms`. Applies rule 2.
    pub(crate) fn withhold(
        &mut self,
        key: SessionKey,
        delivery: &Waiting,
        until_ms: u64,
        records: &mut RecordBuffer,
    ) {
        records.push(&Record::Withheld {
            claim: self.claim,
            until_ms,
            numbers: &[delivery.number().to_le_bytes()],
        });
        self.withheld_in = records.position();
        if delivery.qos() == QoS::ExactlyOnce {
            self.stall(key, records);
        }
    }

    /// Whether the queue does not show all withheld deliveries yet.
    pub(crate) fn is_withholding(&self, records: &RecordBuffer) -> bool {
        self.withheld_in > records.applied()
    }

    /// Whether the session has withheld deliveries. Locks the queues.
    pub(crate) fn has_withheld(&self, engine: &Engine, records: &RecordBuffer) -> bool {
        let queues = engine.store.queues().read();
        let queue = queues.queue(self.claim.session);
        self.is_withholding(records) || queue.is_some_and(|queue| queue.withheld_count() > 0)
    }

    /// Returns the withheld deliveries to the queue. The connection reads on only afterwards, so they keep their order.
    pub(crate) fn reinstate(&mut self, key: SessionKey, records: &mut RecordBuffer) {
        records.push(&Record::Reinstated {
            claim: self.claim,
            sent_upto: Some(self.read_upto),
        });
        self.stall(key, records);
    }

    /// Gives unsent jobs to other members. Until that is applied, the connection stops before the one with the number
    /// `first`, so no job is sent to both.
    pub(crate) fn hand_on(
        &mut self,
        key: SessionKey,
        (first, moves): (u64, &[u8]),
        at_ms: u64,
        records: &mut RecordBuffer,
    ) {
        debug_assert!(
            !self.is_stalled(records),
            "an earlier stall may reach further"
        );
        records.push(&Record::HandedOn {
            claim: self.claim,
            at_ms,
            moves,
        });
        self.stall(key, records);
        self.stalled_from = first;
        self.has_moved_begun |= first <= self.read_upto;
    }

    /// Removes unread deliveries from the queue. The connection reads on only afterwards, so it sends none of them.
    pub(crate) fn withdraw(
        &mut self,
        key: SessionKey,
        numbers: &[u64],
        records: &mut RecordBuffer,
    ) {
        for &number in numbers {
            records.push(&Record::Done {
                claim: self.claim,
                first: number,
                last: number,
            });
            self.stall(key, records);
        }
    }

    /// Records a QoS 2 delivery that is never resent, and reserves its identifier. Applies rule 2.
    pub(crate) fn forgo(
        &mut self,
        key: SessionKey,
        packet_id: u16,
        number: u64,
        records: &mut RecordBuffer,
    ) {
        let claim = self.claim;
        records.push(&Record::Received { claim, number });
        let reserved = self.reserved.get_or_insert_default();
        reserved.numbers.insert(packet_id, number);
        self.stall(key, records);
    }

    fn stall(&mut self, key: SessionKey, records: &mut RecordBuffer) {
        self.stalled_from = 0;
        if self.stalled_until < records.position() {
            self.stalled_until = records.position();
            records.wait(Wait::Serve(key));
        }
    }

    /// Records the outcome of an attempt to send a delivery.
    pub(crate) fn record(
        &mut self,
        key: SessionKey,
        pumped: Pumped<'_>,
        records: &mut RecordBuffer,
    ) {
        match pumped {
            Pumped::Sent(0, delivery) => self.done(delivery.number(), records),
            Pumped::Sent(..) => {}
            Pumped::Dropped(_, delivery) => {
                self.skip(key, delivery.number(), delivery.qos(), records)
            }
            Pumped::Forgone(_, packet_id, delivery) => {
                self.forgo(key, packet_id, delivery.number(), records)
            }
        }
    }
}

impl SessionEntry {
    /// The number of the last delivery of its replicated queue that the connection has sent.
    pub(crate) fn sent_upto(&self) -> Option<u64> {
        let read_upto = self.cursor.as_ref()?.read_upto;
        let unrepeated = self.session.outbound.first_unrepeated();
        Some(unrepeated.map_or(read_upto, |number| number - 1))
    }
}

/// The client's acknowledgements. Each method writes the answer, stages the record and applies rule 1 in one step.
impl SessionEntry {
    #[inline(always)]
    pub(crate) fn puback(
        &mut self,
        packet_id: u16,
        records: &mut RecordBuffer,
    ) -> Option<Acknowledged> {
        if let Some(connection) = &mut self.connection {
            connection.count_acknowledgement();
        }
        let acked = self.session.outbound.puback(packet_id);
        if let (Some(cursor), Some(delivery)) = (&self.cursor, &acked) {
            cursor.done(delivery.number(), records);
        }
        acked
    }

    #[inline]
    pub(crate) fn pubrec(
        &mut self,
        key: SessionKey,
        packet_id: u16,
        reason: ReasonCode,
        records: &mut RecordBuffer,
    ) -> Option<Acknowledged> {
        if self.has_reserved_ids() && self.release_reserved(packet_id, reason, records) {
            return None;
        }
        let connection = self.connection.as_deref_mut()?;
        connection.count_acknowledgement();
        // PUBREL would free an identifier whose PUBLISH comes again once it is loaded. The client then repeats PUBREC.
        let is_unknown =
            || !(self.session.outbound.packet_ids_in_flight()).any(|id| id == packet_id);
        if self.cursor.as_ref().is_some_and(|it| it.awaits_begun) && is_unknown() {
            return None;
        }
        OutputHold::around(connection, records, |connection, records, hold| {
            let acked = self
                .session
                .outbound
                .pubrec(packet_id, reason, &mut connection.wire());
            if let Some(cursor) = &mut self.cursor {
                match &acked {
                    Some(refused) if reason.is_failure() => {
                        cursor.skip(key, refused.number(), QoS::ExactlyOnce, records)
                    }
                    Some(delivery) => hold.received(cursor, delivery.number(), records),
                    None => {}
                }
                // The answer to a repeated PUBREC waits for the record of the first.
                hold.require(cursor);
            }
            acked
        })
    }

    #[inline]
    pub(crate) fn pubrel(&mut self, packet_id: u16, records: &mut RecordBuffer, engine: &Engine) {
        let Some(connection) = self.connection.as_deref_mut() else {
            return;
        };
        let reason = self.session.inbound.release(packet_id);
        // An earlier connection can have released the identifier, and lost its PUBCOMP.
        let answer = match reason.is_failure() && is_resumed(engine, &self.client_id) {
            true => ReasonCode::Success,
            false => reason,
        };
        OutputHold::around(connection, records, |connection, records, hold| {
            connection.wire().pubcomp(packet_id, answer);
            if let (Some(cursor), ReasonCode::Success) = (&self.cursor, reason) {
                hold.released(cursor, packet_id, records);
            }
        });
    }

    #[inline]
    pub(crate) fn pubcomp(&mut self, packet_id: u16, records: &mut RecordBuffer) {
        if let Some(number) = self.session.outbound.pubcomp(packet_id)
            && let Some(cursor) = &self.cursor
        {
            cursor.done(number, records);
        }
    }
}

#[cold]
fn is_resumed(engine: &Engine, client_id: &str) -> bool {
    let table = engine.store.table().read();
    table
        .session(client_id)
        .is_some_and(|session| session.session_present)
}

/// A `Claimed` record for which CONNACK has not waited.
#[derive(Clone, Copy)]
pub(crate) struct PendingClaim {
    /// The position of its proposal.
    position: u64,
    /// The patrols, one a second, that have found it pending.
    pub(crate) patrols: u8,
}

impl PendingClaim {
    pub(crate) fn new(position: u64) -> PendingClaim {
        PendingClaim {
            position,
            patrols: 0,
        }
    }

    pub(crate) fn is_applied(self, applied: u64) -> bool {
        self.position <= applied
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CLAIM, keys};

    #[test]
    fn a_skipped_qos_2_delivery_stops_the_reading_until_the_queue_knows() {
        let (mut records, [key]) = (RecordBuffer::default(), keys());
        let mut cursor = Cursor::new(CLAIM, Durability::Disk);
        cursor.read_upto = 3;
        cursor.skip(key, 1, QoS::AtLeastOnce, &mut records);
        assert!(!cursor.is_stalled(&records));
        cursor.skip(key, 2, QoS::ExactlyOnce, &mut records);
        cursor.skip(key, 3, QoS::ExactlyOnce, &mut records);
        assert!(records.take_staged().is_some());
        assert!(cursor.is_stalled(&records));
        records.advance();
        assert!(!cursor.is_stalled(&records));
        assert!(matches!(records.pop_due(), Some(Wait::Serve(_))));
        assert!(records.pop_due().is_none());
    }
}
