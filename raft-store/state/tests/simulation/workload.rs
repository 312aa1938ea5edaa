//! The random actions of the clients.

use crate::client::{Subscription, Up};
use crate::cluster::{Cluster, Connection};
use crate::ledger::{Fate, Kind};
use crate::table::{PERSISTENT, SHARED, TOPICS};

impl Cluster {
    pub fn client_acts(&mut self, client: usize) {
        let Some(connection) = self.clients[client].connection else {
            if self.conditions.ends_sessions && self.random.one_in(8) {
                self.clients[client].forget_session(&mut self.ledger);
            }
            return self.connect(client);
        };
        let wire = &self.connections[connection];
        if self.random.one_in(self.conditions.connection_turns) {
            self.disconnect(client, connection);
        } else if wire.is_node_gone || !wire.down.is_empty() && !self.random.one_in(4) {
            self.client_reads(client);
        } else if self.clients[client].is_established {
            let request = self.request(client, wire.window);
            self.connections[connection].up.extend(request);
        }
    }

    fn request(&mut self, client: usize, window: u16) -> Option<Up> {
        let topic = self
            .random
            .below(if client < PERSISTENT { TOPICS } else { SHARED });
        let state = &mut self.clients[client];
        match self.random.below(20) {
            0..5 if state.subscriptions[topic].is_none() => {
                state.subscriptions[topic] = Some(Subscription {
                    sent_at: self.now,
                    acknowledged_at: None,
                });
                state.first_subscribed_at[topic].get_or_insert(self.now);
                Some(Up::Subscribe {
                    topic,
                    sent_at: self.now,
                })
            }
            5 if self.random.one_in(self.conditions.calm) => state.subscriptions[topic]
                .take()
                .map(|_| Up::Unsubscribe { topic }),
            6..8 if client < 2 && window > 1 => {
                state.will_withhold = state.withheld.is_none();
                None
            }
            8..15 => self.new_message(client),
            _ => None,
        }
    }

    fn new_message(&mut self, client: usize) -> Option<Up> {
        let state = &mut self.clients[client];
        let packet_id = state.free_packet_id()?;
        let any = (
            self.random.below(TOPICS),
            self.random.pick(&[0, 1, 1, 2, 2]),
        );
        let (topic, qos) = self
            .conditions
            .focus
            .filter(|_| !self.random.one_in(5))
            .unwrap_or(any);
        let is_stored = qos == 2 && client < PERSISTENT && topic != SHARED && self.random.one_in(3);
        let kind = if is_stored {
            self.random.pick(&[Kind::Retained, Kind::Delayed])
        } else {
            Kind::Plain
        };
        let fate = Fate {
            topic,
            qos,
            kind,
            stream: (topic != SHARED && kind != Kind::Delayed)
                .then_some((client, state.session?.0)),
            sent_at: self.now,
            expires_at: self
                .random
                .one_in(4)
                .then(|| self.now + self.random.below(1_500) as u64),
            is_large: self.random.one_in(12),
            ..Fate::default()
        };
        let serial = self.ledger.add(fate).serial;
        if qos == 0 {
            return Some(Up::Publish(serial, 0));
        }
        state.flights.push((packet_id, Some(serial)));
        Some(Up::Publish(serial, packet_id))
    }

    pub fn connect(&mut self, client: usize) {
        let node = self.any_node();
        if !self.is_serving(node) {
            return;
        }
        let will = Fate {
            topic: self.random.below(SHARED),
            qos: self.random.pick(&[1, 2]),
            ..Fate::default()
        };
        let will = self.random.one_in(5).then(|| self.ledger.add(will));
        let clean_start = self.clients[client].session.is_none();
        self.trace(format_args!("client {client} connects to node {node}"));
        self.clients[client].connection = Some(self.connections.len());
        self.nodes[node]
            .memory
            .connections
            .push(self.connections.len());
        self.connections.push(Connection {
            client,
            window: self.random.pick(&[1, 2, 3, 4]),
            takes_large: self.random.one_in(2),
            up: [Up::Connect { clean_start, will }].into(),
            ..Connection::default()
        });
    }

    /// The CONNECT of an abandoned attempt arrives late, and takes over from a connection that the client still uses.
    pub fn stray_connect(&mut self, client: usize, node: usize) {
        let up = [Up::Connect {
            clean_start: self.conditions.ends_sessions && self.random.one_in(6),
            will: None,
        }]
        .into();
        self.nodes[node]
            .memory
            .connections
            .push(self.connections.len());
        self.connections.push(Connection {
            client,
            window: 1,
            up,
            is_client_gone: true,
            ..Connection::default()
        });
    }

    fn disconnect(&mut self, client: usize, connection: usize) {
        self.trace(format_args!("client {client} loses its connection"));
        let wire = &mut self.connections[connection];
        wire.is_client_gone = true;
        // The last packets may be lost. The node may also read a CONNECT after the client's next one.
        wire.up.truncate(1 + self.random.below(8));
        self.clients[client].lose_connection(&mut self.ledger);
    }

    pub fn client_reads(&mut self, client: usize) {
        let Some(connection) = self.clients[client].connection else {
            return;
        };
        let wire = &mut self.connections[connection];
        if let Some(packet) = wire.down.pop_front() {
            if let Some(serial) =
                self.clients[client].read(packet, self.now, &mut self.ledger, &mut wire.up)
            {
                self.judge_acknowledgement(serial);
            }
        } else if wire.is_node_gone {
            self.disconnect(client, connection);
        }
    }
}
