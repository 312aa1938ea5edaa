//! QoS 2 records of persistent publishers that wait for the table.
//!
//! A retained or delayed message must be in the table before the queues know its packet identifier. Otherwise the node
//! could die in between, the repeat would count as a duplicate, and the table would never get the message. Later QoS 2
//! messages of the publisher wait behind it, which keeps their order.

use super::replicate::PersistentPublisher;
use crate::{
    node::ids::AckId,
    session::{entries::SessionKey, records::Wait},
    shard::publish::{Publishing, pending_acks::Condition},
};
use raftmq_store::queues::Records;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;

/// Beyond this many bytes on a shard, each publisher may have only one parked record.
const PARKED_BYTES_MAX: usize = 2 << 20;

/// The reason why a record is parked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The table has not decided on its message.
    Table,
    /// It only waits for earlier records.
    Open,
}

struct ParkedRecord {
    record: Records,
    packet_id: u16,
    /// The record is one condition of this pending acknowledgement.
    ack: AckId,
    gate: Gate,
}

/// The parked records of each publisher, oldest first. The limit on a client's pending acknowledgements bounds them.
#[derive(Default)]
pub(crate) struct Parked(FxHashMap<SessionKey, VecDeque<ParkedRecord>>);

/// The place of a record that has failed.
struct Gap {
    key: SessionKey,
    at: usize,
    /// The length of the failed record.
    bytes: usize,
}

impl Parked {
    pub fn has_any(&self, key: SessionKey) -> bool {
        self.0.contains_key(&key)
    }

    /// Whether the record with this packet identifier is parked. Its release must not overtake it.
    pub fn has(&self, key: SessionKey, packet_id: u16) -> bool {
        self.0
            .get(&key)
            .is_some_and(|all| all.iter().any(|parked| parked.packet_id == packet_id))
    }

    /// Gives up all records, and returns the work that waited for them.
    pub fn abandon(&mut self) -> impl Iterator<Item = Wait> + use<> {
        std::mem::take(&mut self.0)
            .into_values()
            .flatten()
            .map(|parked| Wait::Ack(parked.ack, 0))
    }

    fn push(&mut self, key: SessionKey, record: ParkedRecord) {
        self.0.entry(key).or_default().push_back(record);
    }

    /// Opens the gate of a record, or removes a record that has failed. The caller then fails its condition.
    #[must_use]
    fn decide(&mut self, key: SessionKey, ack: AckId, outcome: Condition) -> Option<Gap> {
        let all = self.0.get_mut(&key)?;
        let at = all.iter().position(|parked| parked.ack == ack)?;
        match outcome {
            Condition::Met => {
                all[at].gate = Gate::Open;
                None
            }
            Condition::Refused | Condition::Unknown => all.remove(at).map(|failed| Gap {
                key,
                at,
                bytes: failed.record.as_bytes().len(),
            }),
        }
    }

    fn take_behind(&mut self, gap: Gap) -> VecDeque<ParkedRecord> {
        let all = self.0.get_mut(&gap.key);
        all.map(|all| all.split_off(gap.at)).unwrap_or_default()
    }

    /// The publisher's oldest record, if it may be proposed. Forgets a publisher that has none.
    fn pop_open(&mut self, key: SessionKey) -> Option<ParkedRecord> {
        let all = self.0.get_mut(&key)?;
        match all.front().map(|first| first.gate) {
            Some(Gate::Open) => all.pop_front(),
            Some(Gate::Table) => None,
            None => {
                self.0.remove(&key);
                None
            }
        }
    }
}

impl Publishing<'_> {
    /// Whether the publisher must wait, because it has parked records and those of the shard are large.
    #[inline]
    pub(crate) fn has_parked_too_much(&self, key: SessionKey) -> bool {
        self.deliverer.memory.parked_bytes > PARKED_BYTES_MAX && self.parked.has_any(key)
    }

    /// Parks a record, as one more condition of the pending acknowledgement `ack`.
    pub(crate) fn park(
        &mut self,
        publisher: PersistentPublisher,
        record: Records,
        ack: AckId,
        gate: Gate,
    ) {
        self.pending_acks.add_record(ack, self.clock.wrapping_us());
        self.deliverer.memory.parked_bytes += record.as_bytes().len();
        self.parked.push(
            publisher.key,
            ParkedRecord {
                record,
                packet_id: publisher.packet_id,
                ack,
                gate,
            },
        );
    }

    /// Fails the acknowledgements of all records, because the node's life has ended.
    pub(crate) fn records_lost(&mut self) {
        self.deliverer.memory.parked_bytes = 0;
        for wait in self
            .deliverer
            .records
            .abandon()
            .chain(self.parked.abandon())
        {
            if let Wait::Ack(ack, _) | Wait::Released(ack) = wait {
                self.resolve_condition(ack, Condition::Unknown);
            }
        }
    }

    /// Resolves the table's condition of a pending acknowledgement. No subscriber gets a parked message that has failed.
    pub(crate) fn table_decided(&mut self, ack: AckId, outcome: Condition) {
        let key = self.pending_acks.client_of(ack);
        self.resolve_condition(ack, outcome);
        let Some(key) = key else { return };
        if let Some(gap) = self.parked.decide(key, ack, outcome) {
            self.deliverer.memory.parked_bytes -= gap.bytes;
            self.resolve_condition(ack, outcome);
            // A disconnected client repeats the failed message, and the later ones must not overtake it.
            if self
                .deliverer
                .sessions
                .get(key)
                .is_none_or(|entry| entry.connection.is_none())
            {
                for later in self.parked.take_behind(gap) {
                    self.deliverer.memory.parked_bytes -= later.record.as_bytes().len();
                    self.resolve_condition(later.ack, outcome);
                }
            }
        }
        while let Some(parked) = self.parked.pop_open(key) {
            self.deliverer.memory.parked_bytes -= parked.record.as_bytes().len();
            self.deliverer.records.append(&parked.record);
            self.deliverer.records.wait_for_message(parked.ack);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::keys;

    /// Records 1 and 2 wait for the table, and record 3 waits behind them.
    fn three_records() -> (Parked, SessionKey) {
        let (mut parked, [key]) = (Parked::default(), keys());
        for (packet_id, gate) in [(1, Gate::Table), (2, Gate::Table), (3, Gate::Open)] {
            parked.push(
                key,
                ParkedRecord {
                    record: Records::default(),
                    packet_id,
                    ack: AckId(packet_id.into()),
                    gate,
                },
            );
        }
        (parked, key)
    }

    fn stored(parked: &mut Parked, key: SessionKey, ack: usize) -> Vec<u16> {
        assert!(parked.decide(key, AckId(ack), Condition::Met).is_none());
        std::iter::from_fn(|| parked.pop_open(key))
            .map(|open| open.packet_id)
            .collect()
    }

    #[test]
    fn records_keep_their_order_when_the_table_decides_in_another() {
        let (mut parked, key) = three_records();
        assert!(stored(&mut parked, key, 2).is_empty());
        assert!(parked.has(key, 3));
        assert_eq!(stored(&mut parked, key, 1), [1, 2, 3]);
        assert!(!parked.has_any(key));
    }

    #[test]
    fn later_records_do_not_overtake_the_repeat_of_a_failed_one() {
        let (mut parked, key) = three_records();
        let gap = parked
            .decide(key, AckId(2), Condition::Unknown)
            .expect("parked");
        assert_eq!(parked.take_behind(gap).len(), 1);
        assert_eq!(stored(&mut parked, key, 1), [1]);
    }
}
