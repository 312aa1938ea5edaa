//! The records with which the leader makes the queues follow the table.

use raftmq_state::queues::{Claim, Record, Source, TABLE_LOG};

use super::{Duty, Purpose};
use crate::cluster::Cluster;
use crate::ledger::{frame, serial};
use crate::rules::Rule;
use crate::table::{Command, SHARED};

impl Cluster {
    pub fn do_duties(&mut self) {
        let is_ready =
            |node: &usize| self.is_serving(*node) && self.nodes[*node].memory.pending_duties == 0;
        if let Some(leader) = self.group.leader.filter(is_ready) {
            self.end_sessions(leader);
            self.carry(leader);
            self.reassign(leader);
            self.sweep(leader);
        }
    }

    pub(super) fn propose_duty(&mut self, node: usize, record: Record<'_>, duty: Duty) {
        self.nodes[node].memory.pending_duties += 1;
        self.propose(node, record, Purpose::Duty(duty));
    }

    fn end_sessions(&mut self, node: usize) {
        let queues = self.nodes[node].replica.queues.iter();
        let mut all: Vec<_> = queues
            .map(|(session, queue)| (session, queue.epoch(), queue.is_connected()))
            .collect();
        all.sort_unstable();
        for (session, epoch, is_connected) in all {
            let (table, claim) = (&self.nodes[node].table, Claim { session, epoch });
            if session.0.max(epoch) > table.index && self.keeps(Rule::LeaderSparesNewerClaims) {
                continue;
            }
            match table.session(session) {
                None if self.setup.room_bytes.is_some() && self.random.one_in(2) => {
                    let upto = self.random.below(100) as u64;
                    self.propose_duty(node, Record::Ending { session, upto }, Duty::Other);
                }
                None => self.propose_duty(node, Record::Ended(session), Duty::End(session)),
                Some(row) if is_connected && (row.claim != claim || row.node.is_none()) => {
                    self.propose_duty(
                        node,
                        Record::Disconnected {
                            claim,
                            sent_upto: None,
                        },
                        Duty::Other,
                    );
                }
                Some(_) => {}
            }
        }
    }

    fn carry(&mut self, node: usize) {
        let upto = self.nodes[node].replica.queues.carried(TABLE_LOG);
        if self.nodes[node]
            .table
            .outbox
            .first()
            .is_some_and(|first| first.place <= upto)
        {
            self.command(node, Command::ForgetOutgoing { upto });
        }
        for outgoing in self.nodes[node]
            .table
            .outbox
            .clone()
            .iter()
            .filter(|outgoing| outgoing.place > upto)
        {
            let (place, at_ms) = (outgoing.place, self.now * self.conditions.step_ms);
            let source = Source::Carried {
                log: TABLE_LOG,
                place,
            };
            let duty = outgoing
                .will_of
                .map_or(Duty::Other, |(client, epoch)| Duty::CarryWill {
                    client,
                    epoch,
                    place,
                });
            self.propose_duty(
                node,
                Record::Published {
                    source,
                    at_ms,
                    frame: &frame(outgoing.serial),
                    targets: &outgoing.targets,
                },
                duty,
            );
        }
    }

    fn reassign(&mut self, node: usize) {
        let queues = &self.nodes[node].replica.queues;
        let orphans: Vec<_> = queues
            .orphans()
            .map(|d| (d.number, serial(queues.message(d))))
            .collect();
        for (number, serial) in orphans {
            let mut targets = Vec::new();
            if let Some(row) = self
                .route(node, SHARED)
                .first()
                .filter(|_| self.keeps(Rule::OrphansAreReassigned))
            {
                row.target(self.ledger.publication(serial))
                    .append_to(&mut targets);
            }
            self.propose_duty(
                node,
                Record::Reassigned {
                    number,
                    targets: &targets,
                },
                Duty::Other,
            );
        }
    }
}
