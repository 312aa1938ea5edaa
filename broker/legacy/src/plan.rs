//! Turns a journal into numbered steps: one for the deliveries in flight of each state, then one for each queued message
//! with all its receivers. So a message for many sessions is stored once.
//!
//! The numbers depend on the journal alone, so a node continues at the same step after a restart.

use super::{
    journal::{Delivery, Journal, Move, State},
    progress::Progress,
};
use raftmq_store::queues::{
    Claim, DropPolicy, Growth, ImportedDelivery, Options, Owner, Path, QueueLimits, Record,
    Records, SessionId, Source, Stage, Target,
};
use std::collections::BTreeMap;

/// The estimated size of a delivery in a record and in memory, without its message.
const DELIVERY_BYTES: u64 = 64;
/// The deliveries in flight of a state must fit into one record. Those beyond this size are sent again as new ones.
const IN_FLIGHT_BYTES_MAX: usize = 1 << 30;
/// A part of an import does not set the limits.
const UNUSED_LIMITS: QueueLimits = QueueLimits {
    waiting_max: 0,
    window: 0,
    policy: DropPolicy::Newest,
    growth: Growth::Unstated,
};

/// A journal, ready for its import.
#[derive(Default)]
pub struct Plan {
    /// Their deliveries are in `in_flight` and `queued`.
    pub(super) states: Vec<State>,
    pub(super) moves: BTreeMap<u64, Move>,
    /// One list for each state.
    in_flight: Vec<Vec<Planned>>,
    /// One list for each message.
    queued: Vec<Vec<Planned>>,
}

struct Planned {
    /// The index in `states`.
    state: usize,
    at_ms: u64,
    delivery: Delivery,
}

/// The position of a delivery: time and number of a message, and the distance behind that message. It ascends within each
/// state, also where the times do not.
type Position = (u64, u64, u64);

impl Plan {
    pub(super) fn new(journal: Journal) -> Plan {
        let mut plan = Plan {
            moves: journal.moves,
            ..Plan::default()
        };
        let mut queued = BTreeMap::<(Position, u64), Vec<Planned>>::new();
        for (index, mut state) in journal.states.into_values().enumerate() {
            let (mut in_flight, mut bytes) = (Vec::new(), 0);
            let mut position: Position = (0, 0, 0);
            for delivery in std::mem::take(&mut state.deliveries).into_values() {
                let (message, stage) = (&delivery.message, delivery.stage);
                position.2 += 1;
                position = position.max((message.at_ms, message.number, 0));
                bytes += message.frame.len();
                let list = match stage {
                    Stage::Received => &mut in_flight,
                    Stage::Sent if bytes <= IN_FLIGHT_BYTES_MAX => &mut in_flight,
                    _ => queued
                        .entry((position, message.number))
                        .or_insert_with(|| Vec::with_capacity(1)),
                };
                list.push(Planned {
                    state: index,
                    at_ms: position.0,
                    delivery,
                });
            }
            plan.states.push(state);
            plan.in_flight.push(in_flight);
        }
        plan.queued = queued.into_values().collect();
        plan
    }

    pub(super) fn deliveries(&self) -> u64 {
        let lists = self.in_flight.iter().chain(&self.queued);
        lists.map(|list| list.len() as u64).sum()
    }

    /// The estimated size in the queues.
    pub(super) fn bytes(&self) -> u64 {
        let queued = self.queued.iter().filter_map(|list| list.first());
        let messages = self.in_flight.iter().flatten().chain(queued);
        let frames = messages.map(|planned| planned.delivery.message.frame.len() as u64);
        frames.sum::<u64>() + self.deliveries() * DELIVERY_BYTES
    }

    /// The records of the steps that follow the first `done`, up to about `bytes`, with the new progress of `node`.
    /// `sessions` has the session of each state; `None`: the state is obsolete.
    pub(super) fn piece(
        &self,
        node: u64,
        sessions: &[Option<SessionId>],
        done: usize,
        bytes: usize,
    ) -> Records {
        let (mut records, mut progress) = (Records::default(), Progress::Carried);
        for step in done..self.states.len() + self.queued.len() {
            if records.as_bytes().len() >= bytes {
                progress = Progress::Carrying { done: step };
                break;
            }
            match step.checked_sub(self.states.len()) {
                None => self.push_in_flight(step, sessions, &mut records),
                Some(message) => self.push_queued(&self.queued[message], sessions, &mut records),
            }
        }
        records.push(&progress.record(node));
        records
    }

    fn push_in_flight(&self, index: usize, sessions: &[Option<SessionId>], records: &mut Records) {
        let Some(session) = sessions[index] else {
            return;
        };
        let (state, mut deliveries) = (&self.states[index], Vec::new());
        for Planned {
            at_ms, delivery, ..
        } in &self.in_flight[index]
        {
            let imported = ImportedDelivery {
                stage: delivery.stage,
                packet_id: delivery.packet_id,
                options: options(delivery),
                at_ms: *at_ms,
                frame: &delivery.message.frame,
            };
            imported.append_to(&mut deliveries);
        }
        // The id of an inherited session is its last epoch. The client may have released the identifiers of an earlier
        // state on another node, and they would make its next messages look like repeats.
        let unreleased = state
            .unreleased
            .iter()
            .filter(|_| state.epoch >= Some(session.0));
        let unreleased: Vec<_> = unreleased.map(|id| id.to_le_bytes()).collect();
        if !deliveries.is_empty() || !unreleased.is_empty() {
            let claim = Claim { session, epoch: 0 };
            let owner = Owner {
                claim,
                client_id: &state.client_id,
                node: 0,
                limits: UNUSED_LIMITS,
            };
            records.push(&Record::Imported {
                owner,
                unreleased: &unreleased,
                deliveries: &deliveries,
            });
        }
    }

    fn push_queued(&self, list: &[Planned], sessions: &[Option<SessionId>], records: &mut Records) {
        let mut targets = Vec::new();
        for Planned {
            state, delivery, ..
        } in list
        {
            if let Some(session) = sessions[*state] {
                let path = Path::InheritedQueue(&self.states[*state].client_id);
                Target {
                    session,
                    path,
                    options: options(delivery),
                }
                .append_to(&mut targets);
            }
        }
        if let Some(first) = list.first().filter(|_| !targets.is_empty()) {
            let frame = &first.delivery.message.frame;
            records.push(&Record::Published {
                source: Source::Unchecked,
                at_ms: first.at_ms,
                frame,
                targets: &targets,
            });
        }
    }
}

fn options(delivery: &Delivery) -> Options<'_> {
    Options {
        qos: delivery.qos,
        retain: delivery.retain,
        packed_ids: &delivery.packed_ids,
        group: &delivery.message.group,
    }
}
