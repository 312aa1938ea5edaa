//! A connection's progress in the replicated queue of its persistent session, and the records that report it.
//!
//! Two rules keep QoS 2 exactly once when the node dies at any moment:
//!
//! 1. PUBREL and PUBCOMP free a packet identifier, so they wait in the out-buffer until their record is applied.
//! 2. A full queue protects only one window of QoS 2 messages. So when such a delivery ends without PUBREC, the
//!    connection reads no further until the queue knows that.

use crate::{
    config::Durability,
    shard::{
        connection::state::Connection,
        records::{RecordBuffer, Wait},
        sessions::SessionKey,
    },
};
use raftmq_mqtt::{codec::QoS, session::Pumped};
use raftmq_store::queues::{Claim, Record};

/// The shard's state of a persistent session. Each claim gets a new one.
pub(crate) struct Cursor {
    pub claim: Claim,
    /// With `Memory`, no packet waits for a record.
    pub durability: Durability,
    /// The number of the last delivery that the connection has read.
    pub read_upto: u64,
    /// Whether the queue may have deliveries after `read_upto`.
    pub has_more: bool,
    /// The number of deliveries after `read_upto` at the last reading. Each new message causes a reading.
    pub unread: usize,
    /// The number of the last QoS 0 delivery when the connection began.
    pub(super) qos_0_upto: u64,
    /// The position of the proposal that rule 2 waits for.
    stalled_until: u64,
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
        })
    }

    /// Whether a new QoS 0 message would overtake one in the queue [MQTT-4.6.0-5].
    pub(super) fn has_qos_0(&self) -> bool {
        self.has_more && self.read_upto < self.qos_0_upto
    }

    pub(super) fn is_stalled(&self, records: &RecordBuffer) -> bool {
        self.stalled_until > records.applied()
    }

    /// Rule 1: holds the output from offset `from` until all records so far are applied.
    pub(in crate::shard) fn hold(
        &self,
        connection: &mut Connection,
        from: usize,
        records: &RecordBuffer,
    ) {
        if self.durability == Durability::Disk {
            connection.hold(from, records.position());
        }
    }

    /// Records PUBREC. The caller holds PUBREL.
    pub(in crate::shard) fn received(&self, number: u64, records: &mut RecordBuffer) {
        records.push(&Record::Received {
            claim: self.claim,
            number,
        });
    }

    /// Records PUBACK or PUBCOMP.
    pub(in crate::shard) fn done(&self, number: u64, records: &mut RecordBuffer) {
        records.push(&Record::Done {
            claim: self.claim,
            first: number,
            last: number,
        });
    }

    /// Records a delivery that is not sent, or that the client refused. Applies rule 2.
    pub(in crate::shard) fn skip(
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

    /// Records a QoS 2 delivery that PUBREL ends without its PUBLISH. The caller holds PUBREL. Applies rule 2.
    pub(super) fn forgo(&mut self, key: SessionKey, number: u64, records: &mut RecordBuffer) {
        self.received(number, records);
        self.stall(key, records);
    }

    fn stall(&mut self, key: SessionKey, records: &mut RecordBuffer) {
        if self.stalled_until < records.position() {
            self.stalled_until = records.position();
            records.wait(Wait::Serve(key));
        }
    }

    /// Records the outcome of an attempt to send a delivery. The caller holds the PUBREL of [`Pumped::Forgone`].
    pub(super) fn record(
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
            Pumped::Forgone(_, delivery) => self.forgo(key, delivery.number(), records),
        }
    }
}
