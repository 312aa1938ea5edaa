//! QoS 2 records of persistent publishers that wait for the table.
//!
//! A retained or delayed message must be in the table before the queues know its packet identifier. Otherwise the node
//! could die in between, the repeat would count as a duplicate, and the table would never get the message. Later QoS 2
//! messages of the publisher wait behind it, which keeps their order.

use super::{pending_acks::Condition, replicate::Publisher};
use crate::shard::{Shard, records::Wait, sessions::SessionKey};
use raftmq_mqtt::publication::Publication;
use raftmq_store::queues::Records;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;

/// The reason why a record is parked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Gate {
    /// The table has not decided on its message.
    Table,
    /// It only waits for earlier records.
    Open,
}

struct ParkedRecord {
    record: Records,
    packet_id: u16,
    /// The record is one condition of this pending acknowledgement.
    waiting: usize,
    gate: Gate,
}

/// The parked records of each publisher, oldest first. The limit on a client's pending acknowledgements bounds them.
#[derive(Default)]
pub(in crate::shard) struct Parked(FxHashMap<SessionKey, VecDeque<ParkedRecord>>);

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
            .map(|parked| Wait::Ack(parked.waiting))
    }
}

impl Shard {
    /// Parks the record for the collected targets.
    pub(super) fn park(
        &mut self,
        publisher: Publisher,
        publication: &Publication<'_>,
        waiting: usize,
        gate: Gate,
    ) {
        let mut record = Records::default();
        self.records.publish_into(
            &mut record,
            publisher.source(),
            publication,
            self.clock.unix_ms(),
        );
        self.pending_acks.add_condition(waiting);
        let all = self.parked.0.entry(publisher.key).or_default();
        all.push_back(ParkedRecord {
            record,
            packet_id: publisher.packet_id,
            waiting,
            gate,
        });
    }

    /// Resolves the table's condition of a pending acknowledgement. No subscriber gets a parked message that has failed.
    pub(in crate::shard) fn table_decided(&mut self, waiting: usize, outcome: Condition) {
        let key = self.pending_acks.client_of(waiting);
        self.resolve_condition(waiting, outcome);
        let Some((key, mut all)) = key.and_then(|key| self.parked.0.remove_entry(&key)) else {
            return;
        };
        match (
            all.iter().position(|parked| parked.waiting == waiting),
            outcome,
        ) {
            (None, _) => {}
            (Some(at), Condition::Kept) => all[at].gate = Gate::Open,
            (Some(at), Condition::Failed) => {
                self.resolve_condition(waiting, outcome);
                all.remove(at);
                // A disconnected client repeats the failed message, and the later ones must not overtake it.
                if self
                    .sessions
                    .get(key)
                    .is_none_or(|entry| entry.connection.is_none())
                {
                    for later in all.drain(at..) {
                        self.resolve_condition(later.waiting, outcome);
                    }
                }
            }
        }
        let open = all
            .iter()
            .take_while(|parked| parked.gate == Gate::Open)
            .count();
        for parked in all.drain(..open) {
            self.records.append(&parked.record);
            self.records.wait(Wait::Ack(parked.waiting));
        }
        if !all.is_empty() {
            self.parked.0.insert(key, all);
        }
    }
}
