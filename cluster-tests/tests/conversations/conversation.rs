//! One conversation: a few clients, a few dozen steps, and final checks.

use raftmq_cluster_tests::{Cluster, RawClient, START, eventually};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::{
    authentication,
    client::{Seat, World},
    generator::Words,
    invalid_packets::{self, Broken},
    misbehaving,
    model::Model,
    transcript::Record,
    wire::{self, Connect, Reply, id},
};

const SEATS: usize = 4;
const STEPS: usize = 60;

pub struct Conversation<'a> {
    pub cluster: &'a Cluster,
    pub words: Words,
    pub world: World,
    pub seats: Vec<Option<Seat>>,
    silent: JoinSet<()>,
}

/// Runs the conversation of this seed. It starts without state and leaves none behind.
pub async fn converse(cluster: &Cluster, seed: u64) {
    let mut conversation = Conversation {
        cluster,
        words: Words::new(seed),
        world: World {
            model: Model::default(),
            record: Record::new(seed),
        },
        seats: (0..SEATS).map(|_| None).collect(),
        silent: JoinSet::new(),
    };
    for _ in 0..STEPS {
        conversation.step().await;
    }
    conversation.rest().await;
    while let Some(silent) = conversation.silent.join_next().await {
        silent.expect("who falls silent is sent away");
    }
}

impl Conversation<'_> {
    async fn step(&mut self) {
        let at = self.words.seed.below(SEATS);
        let Some(mut seat) = self.seats[at].take() else {
            let connect = self.words.connect(SEATS);
            return self.open(at, connect).await;
        };
        let world = &mut self.world;
        let seed = &mut self.words.seed;
        match seed.below(100) {
            0..62 => {
                let level = seat.connect.level;
                let requests = self
                    .words
                    .requests(&seat.client_id, level, &mut world.model);
                seat.say(world, &requests).await;
            }
            62..70 => seat.answer_held(world).await,
            70..76 => return self.cut(seat).await,
            76..80 => {
                let publish = self.words.publish(&seat.client_id, &mut world.model);
                let client_id = seat.client_id.clone();
                seat.say_last_words(world, publish).await;
                return self
                    .leaves(&client_id, |model| model.lost(&client_id))
                    .await;
            }
            80..86 => return self.disconnect(seat).await,
            86..91 => return self.break_a_rule(seat).await,
            91..95 => self.refuse().await,
            95..97 => {
                let address = self.address().1;
                let said = misbehaving::talk_nonsense(&mut self.words.seed, address).await;
                self.world.record.notes(format!("a stranger > {said:02x?}"));
            }
            97 => self.fall_silent(),
            _ if seat.connect.scram.is_some() => {
                let knows_password = seed.percent(70);
                let client_id = seat.client_id.clone();
                self.seats[at] = authentication::prove_again(seat, world, knows_password).await;
                if self.seats[at].is_none() {
                    self.leaves(&client_id, |model| model.lost(&client_id))
                        .await;
                }
                return;
            }
            _ => {}
        }
        self.seats[at] = Some(seat);
    }

    /// A random node and its MQTT address.
    fn address(&mut self) -> (u64, std::net::SocketAddr) {
        let node = self.words.seed.pick(&self.cluster.ids());
        (node, self.cluster.node(node).mqtt())
    }

    /// CONNECT, which is accepted, or refused for a wrong password.
    pub async fn open(&mut self, at: usize, mut connect: Connect) {
        let will = self.words.will(&connect, &mut self.world.model);
        let number = will.as_ref().map(|(_, number)| *number);
        connect.will = will.map(|(will, _)| will);
        let has_method = connect.level == 5 && self.words.seed.percent(12);
        let knows_password = self.words.seed.percent(70);
        let mut exchange = has_method.then(|| authentication::begun(knows_password));
        connect.scram = exchange.as_ref().map(|exchange| exchange.first());
        let (node, address) = self.address();
        self.world
            .record
            .says(&format!("{at} at node {node}"), &connect);
        let mut line = RawClient::open(address).await;
        line.send(&connect.bytes()).await;
        if let Some(exchange) = &mut exchange {
            authentication::prove(&mut line, exchange).await;
        }
        let frame = line.next_frame(START).await.expect("CONNACK");
        let reply = wire::read(connect.level, &frame);
        self.world.record.hears(&at.to_string(), &reply);
        let Ok(Reply::ConnAck {
            session_present,
            code,
            properties,
        }) = reply
        else {
            panic!("MQTT-3.2.0-1 {reply:?}");
        };
        if has_method && !knows_password {
            assert_eq!((session_present, code), (false, 0x86), "MQTT-4.12.0-4");
            return;
        }
        assert_eq!(code, 0, "{connect:?} is refused");
        // MQTT 3.1 has no Session Present flag.
        let goes_on = connect.level > 3 && self.world.model.goes_on(&connect);
        assert_eq!(session_present, goes_on, "{connect:?}");
        if let Some(exchange) = &exchange {
            authentication::is_proved(&properties, exchange);
        }
        let assigned = wire::text(&properties, id::ASSIGNED_CLIENT_IDENTIFIER);
        assert_eq!(
            assigned.is_some(),
            connect.client_id.is_empty(),
            "MQTT-3.1.3-7"
        );
        let client_id = assigned.unwrap_or_else(|| connect.client_id.clone());
        self.world.model.claimed(&connect);
        self.end_earlier(&client_id).await;
        self.world
            .model
            .connected(&client_id, &connect, number, node);
        self.seats[at] = Some(Seat::new(client_id, connect, line));
    }

    /// Expects the takeover of the client's earlier connection, if any (MQTT-3.1.4-3).
    async fn end_earlier(&mut self, client_id: &str) {
        let is_earlier = |seat: &&mut Option<Seat>| {
            seat.as_ref()
                .is_some_and(|seat| seat.client_id == client_id)
        };
        if let Some(seat) = self
            .seats
            .iter_mut()
            .find(is_earlier)
            .and_then(Option::take)
        {
            seat.ends(&mut self.world, &[0x8E]).await;
        }
    }

    async fn cut(&mut self, seat: Seat) {
        let client_id = seat.client_id.clone();
        self.world.record.notes(format!("{client_id} is cut off"));
        drop(seat);
        self.leaves(&client_id, |model| model.lost(&client_id))
            .await;
    }

    /// DISCONNECT; a client of MQTT 5 may keep its will, or end its session.
    async fn disconnect(&mut self, mut seat: Seat) {
        let seed = &mut self.words.seed;
        let is_new = seat.connect.level == 5;
        let keeps_will = is_new && seed.percent(30);
        let ends = is_new && seed.percent(30);
        let reason = if keeps_will { 4 } else { 0 };
        let bytes = match ends {
            true => vec![0xE0, 7, reason, 5, id::SESSION_EXPIRY, 0, 0, 0, 0],
            false if keeps_will => vec![0xE0, 1, reason],
            false => vec![0xE0, 0],
        };
        let client_id = seat.client_id.clone();
        self.world
            .record
            .notes(format!("{client_id} > DISCONNECT {bytes:02x?}"));
        seat.line.send(&bytes).await;
        seat.ends(&mut self.world, &[]).await;
        let outlives = ends.then_some(false);
        let goes = |model: &mut Model| model.disconnected(&client_id, keeps_will, outlives);
        self.leaves(&client_id, goes).await;
    }

    async fn break_a_rule(&mut self, mut seat: Seat) {
        let topic = self.words.topic();
        let level = seat.connect.level;
        let Broken { bytes, codes, rule } =
            invalid_packets::on_connection(&mut self.words.seed, level, &topic);
        let client_id = seat.client_id.clone();
        self.world
            .record
            .notes(format!("{client_id} > {bytes:02x?}: {rule}"));
        seat.line.send(&bytes).await;
        seat.ends(&mut self.world, codes).await;
        self.leaves(&client_id, |model| model.lost(&client_id))
            .await;
    }

    /// Sends an invalid CONNECT, which must not affect the session of its client identifier (MQTT-3.1.4-1).
    async fn refuse(&mut self) {
        let level = self.words.seed.pick(&[3, 4, 5]);
        let client_id = format!("{}-{}", self.words.own, self.words.seed.below(SEATS));
        let Broken { bytes, codes, rule } =
            invalid_packets::instead_of_connect(&mut self.words.seed, level, &client_id);
        self.world
            .record
            .notes(format!("somebody > {bytes:02x?}: {rule}"));
        let mut line = RawClient::open(self.address().1).await;
        line.send(&bytes).await;
        let frames = line.frames_until_closed(START).await;
        let told: Vec<_> = frames.iter().map(|frame| frame.connack_code()).collect();
        let is_right = match (&*told, level) {
            ([], _) => level < 5 || codes.is_empty(),
            ([code], 5) => codes.contains(code),
            ([code], _) => *code != 0 && !codes.is_empty(),
            _ => false,
        };
        assert!(is_right, "{rule}: {bytes:02x?} is answered {told:02x?}");
    }

    fn fall_silent(&mut self) {
        if self.silent.is_empty() {
            let level = self.words.seed.pick(&[4, 5]);
            // The final comparison of tables ignores this identifier.
            let client_id = format!("silent-{}", self.words.own);
            let silence = misbehaving::fall_silent(self.address().1, level, client_id);
            self.silent.spawn(silence);
        }
    }

    /// Records the end of a connection. For a share group member, waits until the table shows it. Until then a node may
    /// still choose this member, and those messages would end with its session.
    async fn leaves(&mut self, client_id: &str, how: impl FnOnce(&mut Model)) {
        let is_in_group = self.world.model.is_in_group(client_id);
        how(&mut self.world.model);
        for node in self.cluster.ids().into_iter().filter(|_| is_in_group) {
            eventually("its node knows that it has gone", START, async || {
                let path = format!("/api/v1/clients/{client_id}/online");
                match self.cluster.node(node).http().try_json(&path).await? {
                    Value::Bool(false) => Ok(()),
                    other => Err(other.to_string()),
                }
            })
            .await;
        }
    }
}
