//! An MQTT 5 client that moves between the nodes, and records what it sees. It keeps to the standard, except that a
//! publisher can lose its state.

mod forgetful;
mod packets;
mod probe;
mod streams;
mod wire;

pub use probe::Probe;
pub use wire::{Closed, Wire};

use crate::{
    accounts::{Identifier, Login, USERS},
    fleet::{Role, Session, Work},
    history::{ClientIndex, Connection, History, Sent, tag_of},
    machine::now_ms,
    network::{CLIENTS, Network},
};
use rand::{RngExt, rngs::StdRng, seq::IteratorRandom};
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{
        self, Connect, ConnectProperties, Filter, LastWill, Packet, PingReq, PubRel, Publish,
        PublishProperties, Subscribe, Unsubscribe,
    },
};
use std::collections::{BTreeSet, VecDeque};

/// The clients are stirred this long before a fault. Messages cost most of the processor time, and those in flight at
/// a fault find the most.
pub const STIR_MS: u64 = 15;
const STAY_MS: u64 = 100;
const AWAY_MS_MAX: u64 = 15_000;
/// No client waits longer for an answer.
const PATIENCE_MS_MAX: u64 = 5000;
const IN_FLIGHT_MAX: usize = 4;
const PACKET_ID_MAX: u16 = 50;
const PING_INTERVAL_MS: u64 = 1000;
/// The packet identifier of SUBSCRIBE and UNSUBSCRIBE. Messages have lower ones.
const REQUEST_ID: u16 = 60_000;
/// Large enough for several packets on the network, and for several parts of a command.
const LARGE_BYTES: usize = 6000;
/// The usual padding of a message. With the larger one, a run fills its stream several times.
const PADDING_BYTES: usize = 40;
const STREAM_PADDING_BYTES: usize = 400;
const SMALL_PACKET_BYTES_MAX: u32 = 2000;

/// A message that awaits its acknowledgement.
struct Flight {
    number: u32,
    packet_id: u16,
    padding: usize,
    is_released: bool,
    sent_at_ms: u64,
}

struct Link {
    wire: Wire,
    node: usize,
    number: u32,
    is_accepted: bool,
    /// The time of the request that has no answer yet, other than a message.
    asked_at_ms: Option<u64>,
    heard_at_ms: u64,
    leave_at_ms: u64,
    patience_ms: u64,
}

pub struct Client {
    pub role: Role,
    pub is_calm: bool,
    /// Now and then the client restarts without its messages in flight.
    pub is_forgetful: bool,
    /// The start of the last connection that is known to have begun a session.
    session_since_ms: u64,
    /// After each connection the client stays away for long, until the run comes to rest.
    pub is_often_away: bool,
    away_until_ms: u64,
    index: ClientIndex,
    nodes: usize,
    dice: StdRng,
    link: Option<Link>,
    /// The previous connection, which the client has left open. It gets a request when the next one is accepted.
    ghost: Option<Wire>,
    is_ghost_replaced: bool,
    /// The node for the next connection, unless any will do.
    next_node: Option<usize>,
    connect_at_ms: u64,
    publish_at_ms: u64,
    pub interval_ms: u64,
    stay_ms: u64,
    /// Until then the client does all that it can for a quick service.
    helps_until_ms: u64,
    has_session: bool,
    is_subscribed: bool,
    /// The topic filter of the latest SUBSCRIBE.
    filter: String,
    flights: VecDeque<Flight>,
    next_packet_id: u16,
    /// QoS 2 deliveries that wait for PUBREL.
    unreleased: BTreeSet<u16>,
}

impl Client {
    pub fn new(index: ClientIndex, role: Role, nodes: usize, mut dice: StdRng) -> Client {
        Client {
            role,
            is_calm: false,
            is_forgetful: false,
            session_since_ms: 0,
            is_often_away: false,
            away_until_ms: 0,
            index,
            nodes,
            link: None,
            ghost: None,
            is_ghost_replaced: false,
            next_node: None,
            connect_at_ms: 0,
            publish_at_ms: 0,
            interval_ms: [150, 600, 1500][dice.random_range(0..3)],
            stay_ms: [1000, 5000, 30_000][dice.random_range(0..3)],
            helps_until_ms: 0,
            dice,
            has_session: false,
            is_subscribed: false,
            filter: String::new(),
            flights: VecDeque::new(),
            next_packet_id: 1,
            unreleased: BTreeSet::new(),
        }
    }

    /// The node of the connection, if it is accepted and no request is open.
    pub fn settled_at(&self) -> Option<usize> {
        let is_done = self.flights.is_empty() && (self.is_subscribed || self.role.publishes());
        self.link
            .as_ref()
            .filter(|link| link.is_accepted && is_done)
            .map(|link| link.node)
    }

    /// Most likely, the client publishes soon.
    pub fn stir(&mut self) {
        if self.dice.random_ratio(3, 4) {
            self.publish_at_ms = now_ms() + self.dice.random_range(0..2 * STIR_MS);
        }
    }

    /// Keeps the client from leaving by choice for a moment. If it must connect again, it soon takes this node, with a
    /// wide window.
    pub fn stay(&mut self, next_node: Option<usize>) {
        (self.next_node, self.helps_until_ms) = (next_node, now_ms() + STAY_MS);
        self.connect_at_ms = self.connect_at_ms.min(self.helps_until_ms);
        if let Some(link) = &mut self.link {
            link.leave_at_ms = link.leave_at_ms.max(now_ms() + STAY_MS);
        }
    }

    pub fn be_patient(&mut self) {
        if let Some(link) = &mut self.link {
            link.leave_at_ms = link.leave_at_ms.max(now_ms() + 2 * STAY_MS);
            link.patience_ms = link.patience_ms.max(PATIENCE_MS_MAX);
        }
    }

    /// Makes the client leave this node.
    pub fn avoid(&mut self, node: usize) {
        if let Some(link) = self.link.as_mut().filter(|link| link.node == node) {
            link.leave_at_ms = 0;
        }
    }

    /// Makes the client connect to this node at once.
    pub fn move_to(&mut self, node: usize, history: &mut History) {
        if let Some(link) = self.link.take() {
            self.leave(link, history);
        }
        (self.next_node, self.connect_at_ms) = (Some(node), 0);
    }

    pub fn step(&mut self, network: &Network, history: &mut History) {
        self.watch_ghost(history);
        let Some(mut link) = self.link.take() else {
            if now_ms() >= self.connect_at_ms && (self.is_calm || now_ms() >= self.away_until_ms) {
                self.connect(network, history);
            }
            return;
        };
        match self.converse(&mut link, history) {
            Err(Closed) => self.forget(&link, history),
            Ok(()) if self.is_leaving(&link) => self.leave(link, history),
            Ok(()) => self.link = Some(link),
        }
        if self.is_often_away && self.is_subscribed && self.link.is_none() {
            self.away_until_ms = now_ms() + self.dice.random_range(0..AWAY_MS_MAX);
            self.stay_ms = STAY_MS * 5;
        }
    }

    fn connect(&mut self, network: &Network, history: &mut History) {
        let Role {
            name,
            session,
            qos,
            work,
        } = self.role;
        let node = match (work, self.next_node.take()) {
            (Work::ReadRetained(node), _) => node,
            (_, Some(node)) => node,
            _ => self.dice.random_range(1..=self.nodes),
        };
        let login = self.login(history);
        let credentials = login
            .as_ref()
            .map(|(user, password)| v5::Login::new(USERS[*user], password));
        let connections = &mut history.of(self.index).connections;
        let number = connections.len() as u32;
        connections.push(Connection {
            node,
            opened_at_ms: now_ms(),
            login,
            ..Connection::default()
        });
        tracing::debug!("{name} opens connection {number} to node {node}");
        let is_persistent = session == Session::Persistent;
        let needs_window = self.is_calm || now_ms() < self.helps_until_ms;
        let properties = ConnectProperties {
            session_expiry_interval: is_persistent.then_some(3600),
            receive_maximum: (!matches!(work, Work::ShareAs(_)))
                .then_some([3, 20, 1000][self.dice.random_range(usize::from(needs_window)..3)]),
            max_packet_size: (work == Work::ReadSmall && self.dice.random())
                .then_some(SMALL_PACKET_BYTES_MAX),
            ..ConnectProperties::new()
        };
        let will = self.role.publishes().then(|| {
            let payload = format!("{} {number} ", self.index);
            LastWill::new(format!("fleet/will/{name}"), payload, qos, false, None)
        });
        let ends_session = work == Work::ShareBriefly && !self.is_calm && self.dice.random();
        let connect = Connect {
            // A presence event has the keep alive, and so names its connection.
            keep_alive: crate::history::KEEP_ALIVE_SECONDS + number as u16,
            client_id: self.role.client_id(number),
            clean_start: !is_persistent || ends_session,
            properties: Some(properties),
        };
        let mut wire = Wire::new(network.open(CLIENTS, node, self.role.port()));
        wire.send(&Packet::Connect(connect, will, credentials));
        self.link = Some(Link {
            wire,
            node,
            number,
            is_accepted: false,
            asked_at_ms: Some(now_ms()),
            heard_at_ms: now_ms(),
            leave_at_ms: now_ms() + self.dice.random_range(50..2 * self.stay_ms),
            patience_ms: self.dice.random_range(700..PATIENCE_MS_MAX),
        });
    }

    /// Now and then a client tries an earlier password.
    fn login(&mut self, history: &History) -> Option<Login> {
        let age = if self.is_calm {
            0
        } else {
            self.dice.random_range(0..12_usize).saturating_sub(8)
        };
        let (user, editions) = (self.role.user()?, &history.accounts.0);
        let edition = editions.get(editions.len().saturating_sub(1 + age))?;
        Some((user, edition.users[user].password.clone()))
    }

    fn converse(&mut self, link: &mut Link, history: &mut History) -> Result<(), Closed> {
        while let Some(packet) = link.wire.receive()? {
            link.heard_at_ms = now_ms();
            self.handle(packet, link, history)?;
        }
        let has_room = self.flights.len() < IN_FLIGHT_MAX;
        if link.is_accepted
            && self.role.publishes()
            && self.role.work != Work::Visit
            && !self.is_calm
            && has_room
            && now_ms() >= self.publish_at_ms
        {
            self.publish(link, history);
        }
        if link.asked_at_ms.is_none() && now_ms() > link.heard_at_ms + PING_INTERVAL_MS {
            link.wire.send(&Packet::PingReq(PingReq));
            link.asked_at_ms = Some(now_ms());
        }
        let may_unsubscribe =
            self.role.session == Session::Ordinary && self.is_subscribed && !self.is_calm;
        if may_unsubscribe && link.asked_at_ms.is_none() && self.dice.random_ratio(1, 6000) {
            let filters = vec![self.filter.clone()];
            link.wire.send(&Packet::Unsubscribe(Unsubscribe {
                pkid: REQUEST_ID,
                filters,
                properties: None,
            }));
            (link.asked_at_ms, self.is_subscribed) = (Some(now_ms()), false);
            self.connection(link, history).is_unsubscribing = true;
        }
        link.wire.flush();
        Ok(())
    }

    fn publish(&mut self, link: &mut Link, history: &mut History) {
        // Some messages come in bursts.
        let is_burst = self.dice.random_ratio(1, 4);
        self.publish_at_ms = now_ms()
            + self
                .dice
                .random_range(0..if is_burst { 3 } else { 2 * self.interval_ms });
        let usual = match history.stream {
            Some(_) => STREAM_PADDING_BYTES,
            None => PADDING_BYTES,
        };
        let sent = &mut history.of(self.index).sent;
        let is_large = self.role.work == Work::Retain && self.dice.random_ratio(1, 3);
        let padding = if is_large { LARGE_BYTES } else { usual };
        let mut flight = Flight {
            number: sent.len() as u32,
            packet_id: self.next_packet_id,
            padding,
            is_released: false,
            sent_at_ms: 0,
        };
        self.next_packet_id = self.next_packet_id % PACKET_ID_MAX + 1;
        sent.push(Sent {
            at_ms: now_ms(),
            connection: link.number,
            is_large,
            is_repeated: false,
            is_refused: false,
            acknowledged_at_ms: None,
        });
        tracing::debug!("{} publishes {}", self.role.name, flight.number);
        link.wire.send(&self.packet(&flight, link));
        flight.sent_at_ms = now_ms();
        if self.role.qos != QoS::AtMostOnce {
            self.flights.push_back(flight);
        }
    }

    /// The PUBLISH or PUBREL of a message.
    fn packet(&self, flight: &Flight, link: &Link) -> Packet {
        if flight.is_released {
            return Packet::PubRel(PubRel::new(flight.packet_id, None));
        }
        let tag = tag_of(self.index, flight.number);
        let padding: String = tag.chars().cycle().take(flight.padding).collect();
        let payload = format!("{} {} {padding}", self.index, flight.number);
        let properties = (self.role.work == Work::Expire).then(|| PublishProperties {
            message_expiry_interval: Some(1),
            ..PublishProperties::default()
        });
        Packet::Publish(Publish {
            dup: flight.sent_at_ms > 0 && link.is_accepted,
            retain: self.role.work == Work::Retain,
            pkid: if self.role.qos == QoS::AtMostOnce {
                0
            } else {
                flight.packet_id
            },
            ..Publish::new(self.role.topic(), self.role.qos, payload, properties)
        })
    }

    fn subscribe(&mut self, link: &mut Link, history: &mut History) {
        let (filter, properties) = match self.role {
            role if role.reads_stream() => self.stream_subscription(link, history),
            role if role.shares() => ("$share/workers/fleet/#".to_owned(), None),
            _ => ("fleet/#".to_owned(), None),
        };
        link.wire.send(&Packet::Subscribe(Subscribe {
            pkid: REQUEST_ID,
            ..Subscribe::new(Filter::new(&filter, self.role.qos), properties)
        }));
        (link.asked_at_ms, self.filter) = (Some(now_ms()), filter);
    }

    fn connection<'h>(&self, link: &Link, history: &'h mut History) -> &'h mut Connection {
        &mut history.of(self.index).connections[link.number as usize]
    }

    fn is_leaving(&self, link: &Link) -> bool {
        let mut requests = link.asked_at_ms.into_iter().chain(
            self.flights
                .front()
                .filter(|_| link.is_accepted)
                .map(|flight| flight.sent_at_ms),
        );
        let is_overdue = requests.any(|at_ms| now_ms() > at_ms + link.patience_ms);
        is_overdue || (now_ms() >= link.leave_at_ms && link.is_accepted && !self.is_calm)
    }

    fn leave(&mut self, mut link: Link, history: &mut History) {
        self.forget(&link, history);
        match self.dice.random_range(0..3) {
            0 if link.is_accepted => {
                self.connection(&link, history).has_said_goodbye = true;
                link.wire.say_goodbye();
            }
            1 if link.is_accepted && self.role.work != Work::Visit => {
                (self.ghost, self.is_ghost_replaced) = (Some(link.wire), false)
            }
            _ => {}
        }
    }

    fn forget(&mut self, link: &Link, history: &mut History) {
        tracing::debug!(
            "{} has lost or left connection {}",
            self.role.name,
            link.number
        );
        self.connection(link, history).has_ended = true;
        if !link.is_accepted {
            let others = (1..=self.nodes).filter(|node| *node != link.node);
            self.next_node = others.choose(&mut self.dice);
        }
        let is_long = !self.is_calm && !self.role.publishes() && self.dice.random_ratio(1, 8);
        self.connect_at_ms = now_ms() + self.dice.random_range(0..if is_long { 4000 } else { 150 });
        if self.role.session == Session::Ordinary {
            self.flights.clear();
            self.unreleased.clear();
            self.is_subscribed = false;
        }
        if self.restarts(4) {
            self.lose_state();
        }
    }

    /// Whether the latest accounts deny the client its identifier. Its open connections outlast that.
    fn has_lost_identifier(&self, history: &History) -> bool {
        let account = self.role.user().zip(history.accounts.0.last());
        account.is_some_and(|(user, edition)| edition.users[user].identifier != Identifier::Free)
    }

    fn watch_ghost(&mut self, history: &mut History) {
        // The history counts a ghost as ended. No CONNECT can replace this one, and its keep alive outlasts the run.
        if self.is_calm && !self.is_ghost_replaced && self.has_lost_identifier(history) {
            self.ghost = None;
        }
        while let Some(ghost) = &mut self.ghost {
            ghost.flush();
            match ghost.receive() {
                Ok(None) => return,
                Ok(Some(Packet::PubAck(ack)))
                    if ack.pkid == REQUEST_ID && packets::is_success(ack.reason) =>
                {
                    history.violation(format!(
                        "G1: {} is served on two connections",
                        self.role.name
                    ));
                }
                Ok(Some(_)) => {}
                Err(Closed) => self.ghost = None,
            }
        }
    }
}
