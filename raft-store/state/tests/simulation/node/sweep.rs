//! The leader's records of protocol version 7. Unlike in the product, any member can lose a job to any other.

use raftmq_state::queues::{Claim, Record, Room, SessionId};

use super::Duty;
use crate::cluster::Cluster;
use crate::ledger::serial;
use crate::schedule::STEPS;
use crate::table::SHARED;

impl Cluster {
    pub(super) fn sweep(&mut self, node: usize) {
        let Some(bytes) = self.setup.room_bytes.filter(|_| self.now < STEPS as u64) else {
            return;
        };
        let queues = &self.nodes[node].replica.queues;
        let mut sessions: Vec<_> = queues.iter().map(|(session, _)| session).collect();
        sessions.sort_unstable();
        if queues.room().is_none() || queues.is_beyond_mark() {
            let room = Room {
                bytes,
                grows: true,
                ..Room::default()
            };
            let at_ms = self.now * self.conditions.step_ms;
            self.propose_duty(node, Record::Room { room, at_ms }, Duty::Other);
        }
        for session in sessions {
            self.sweep_queue(node, session);
        }
    }

    fn sweep_queue(&mut self, node: usize, session: SessionId) {
        let heir = self.route(node, SHARED).into_iter().next();
        let queues = &self.nodes[node].replica.queues;
        let Some(queue) = queues.queue(session).filter(|queue| queue.epoch() != 0) else {
            return;
        };
        let (claim, upto) = (
            Claim {
                session,
                epoch: queue.epoch(),
            },
            queue.last_number(),
        );
        let (mut expired, mut moves) = (Vec::new(), Vec::new());
        for (_, delivery) in queue.unsent(0..=upto) {
            let serial = serial(queues.message(delivery));
            if self.ledger.fates[serial]
                .expires_at
                .is_some_and(|at| at <= self.now)
            {
                expired.push(delivery.number.to_le_bytes());
            } else if let Some(heir) = heir
                .as_ref()
                .filter(|_| !delivery.options().group.is_empty())
            {
                moves.extend(delivery.number.to_le_bytes());
                heir.target(self.ledger.publication(serial))
                    .append_to(&mut moves);
            }
        }
        if !expired.is_empty() {
            self.propose_duty(
                node,
                Record::Expired {
                    claim,
                    numbers: &expired,
                },
                Duty::Other,
            );
        }
        if !moves.is_empty() {
            self.ledger.count("job is to move");
            let at_ms = self.now * self.conditions.step_ms;
            self.propose_duty(
                node,
                Record::Moved {
                    claim,
                    at_ms,
                    moves: &moves,
                },
                Duty::Other,
            );
        }
        if self.random.one_in(30) {
            self.propose_duty(node, Record::Purged { session, upto }, Duty::Other);
        }
    }
}
