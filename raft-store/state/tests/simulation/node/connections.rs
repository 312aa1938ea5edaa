//! A connection from CONNECT to its end.

use std::collections::VecDeque;

use raftmq_state::queues::{Claim, DropPolicy, Growth, Owner, QueueLimits, Record, TABLE_LOG};

use super::Purpose;
use super::delivering::Outbound;
use super::publishing::Inbound;
use crate::client::{Down, Up};
use crate::cluster::Cluster;
use crate::rules::Rule;
use crate::table::{CLIENT_IDS, Command, PERSISTENT};

#[derive(Default)]
pub struct Served {
    pub client: usize,
    pub connection: usize,
    /// Set for a persistent session when the node has applied the table's claim.
    pub claim: Option<Claim>,
    pub awaits_claim: bool,
    pub is_established: bool,
    pub inbound: Inbound,
    pub outbound: Outbound,
    /// Each with the index of its command.
    subacks: VecDeque<(u64, Down)>,
}

impl Cluster {
    pub(super) fn send(&mut self, node: usize, epoch: u64, packet: Down) {
        if let Some(served) = self.nodes[node]
            .memory
            .served
            .get(&epoch)
            .filter(|served| served.is_established)
        {
            self.trace(format_args!(
                "node {node} to client {}: {packet:?}",
                served.client
            ));
            self.connections[served.connection].down.push_back(packet);
        }
    }

    /// Handles the next packet of a connection, or its end.
    pub fn read(&mut self, node: usize, connection: usize) {
        if !self.is_serving(node) {
            return;
        }
        let mut all = self.nodes[node].memory.served.iter();
        let epoch = all
            .find(|(_, served)| served.connection == connection)
            .map(|(epoch, _)| *epoch);
        let client = self.connections[connection].client;
        match (self.connections[connection].up.front().copied(), epoch) {
            (
                Some(Up::Connect {
                    clean_start: false, ..
                }),
                _,
            ) if self.awaits_import(node, client) => self.hang_up(node, connection),
            (Some(Up::Connect { clean_start, will }), _) => {
                let Some(epoch) = self.command(
                    node,
                    Command::Claim {
                        client,
                        node,
                        clean_start,
                        will,
                    },
                ) else {
                    return;
                };
                self.nodes[node].memory.served.insert(
                    epoch,
                    Served {
                        client,
                        connection,
                        ..Served::default()
                    },
                );
                self.connections[connection].up.pop_front();
            }
            (Some(Up::Subscribe { .. } | Up::Unsubscribe { .. }), _) if !self.hears_table(node) => {
            }
            (Some(packet), Some(epoch)) => {
                self.connections[connection].up.pop_front();
                self.handle(node, epoch, packet);
            }
            (None, Some(epoch)) if self.connections[connection].is_client_gone => {
                self.close(node, epoch)
            }
            _ => {}
        }
    }

    fn handle(&mut self, node: usize, epoch: u64, packet: Up) {
        let client = self.served(node, epoch).client;
        self.trace(format_args!("node {node} from client {client}: {packet:?}"));
        match packet {
            Up::Connect { .. } => unreachable!("only the first packet is CONNECT"),
            Up::Publish(serial, id) => self.publish(node, epoch, serial, id),
            Up::Pubrel(id) => self.release(node, epoch, id),
            Up::Puback(id) | Up::Pubrec(id) | Up::Refusal(id) | Up::Pubcomp(id) => {
                self.answered(node, epoch, id, packet)
            }
            Up::Subscribe { topic, sent_at } => {
                let index = self
                    .command(
                        node,
                        Command::Subscribe {
                            client,
                            epoch,
                            topic,
                        },
                    )
                    .expect("a leader");
                self.served(node, epoch)
                    .subacks
                    .push_back((index, Down::Suback { topic, sent_at }));
            }
            Up::Unsubscribe { topic } => {
                _ = self.command(
                    node,
                    Command::Unsubscribe {
                        client,
                        epoch,
                        topic,
                    },
                )
            }
        }
    }

    /// The settings of the nodes differ.
    pub(super) fn owner(
        &self,
        node: usize,
        client: usize,
        claim: Claim,
        window: u16,
    ) -> Owner<'static> {
        let policy = if (node + client) % 3 == 2 {
            DropPolicy::Newest
        } else {
            DropPolicy::Oldest
        };
        let (policy, growth) = match self.setup.room_bytes.map(|_| (node + 2 * client) % 5) {
            None | Some(0) => (policy, Growth::Unstated),
            Some(1) => (DropPolicy::Refuse, Growth::Fixed),
            Some(_) => (policy, Growth::Auto),
        };
        let limits = QueueLimits {
            growth,
            waiting_max: self.conditions.waiting_max + node as u32,
            window,
            policy,
        };
        Owner {
            claim,
            client_id: CLIENT_IDS[client],
            node: node as u64 + 1,
            limits,
        }
    }

    pub(super) fn claim_applied(&mut self, node: usize, client: usize) {
        let claim = self.nodes[node].table.rows[&client].claim;
        let mut earlier = self.nodes[node].memory.served.range(..claim.epoch);
        if let Some((&epoch, _)) = earlier.find(|(_, served)| served.client == client) {
            self.close(node, epoch);
        }
        if client < PERSISTENT
            && let Some(served) = self.nodes[node].memory.served.get_mut(&claim.epoch)
        {
            (served.claim, served.awaits_claim) = (Some(claim), true);
            let window = self.connections[served.connection].window;
            let owner = self.owner(node, client, claim, window);
            self.propose(
                node,
                Record::Claimed(owner),
                Purpose::Claimed { epoch: claim.epoch },
            );
        }
    }

    pub(super) fn establish(&mut self, node: usize, epoch: u64) {
        let own = &self.nodes[node];
        let served = &own.memory.served[&epoch];
        if served.awaits_claim && self.keeps(Rule::ConnackWaitsForClaim)
            || !self.is_fenced(node, epoch)
        {
            return;
        }
        let carried = own.replica.queues.carried(TABLE_LOG);
        let mut wills = own
            .table
            .outbox
            .iter()
            .filter(|outgoing| outgoing.place > carried)
            .filter_map(|outgoing| outgoing.will_of);
        if wills.any(|(client, _)| client == served.client) && self.keeps(Rule::ConnackWaitsForWill)
        {
            return;
        }
        let Some(&row) = own.table.rows.get(&served.client) else {
            return self.close(node, epoch);
        };
        self.served(node, epoch).is_established = true;
        self.send(node, epoch, Down::Connack(row.claim.session));
    }

    pub(super) fn send_suback(&mut self, node: usize, epoch: u64) {
        if let Some(&(index, packet)) = self.served(node, epoch).subacks.front()
            && (self.is_fenced(node, index) || !self.keeps(Rule::SubackWaitsForFence))
        {
            self.served(node, epoch).subacks.pop_front();
            self.send(node, epoch, packet);
        }
    }

    pub fn close(&mut self, node: usize, epoch: u64) {
        let Some(served) = self.nodes[node].memory.served.remove(&epoch) else {
            return;
        };
        self.hang_up(node, served.connection);
        self.nodes[node]
            .memory
            .commands
            .push_back(Command::Release {
                client: served.client,
                epoch,
            });
        if let Some(claim) = served.claim {
            let sent_upto = self
                .keeps(Rule::EndIsReported)
                .then_some(served.outbound.read_upto);
            let open = served.outbound.open_qos_2();
            self.propose(
                node,
                Record::Disconnected { claim, sent_upto },
                Purpose::Disconnected { claim, open },
            );
        }
    }

    fn hang_up(&mut self, node: usize, connection: usize) {
        self.connections[connection].is_node_gone = true;
        self.nodes[node]
            .memory
            .connections
            .retain(|other| *other != connection);
    }
}
