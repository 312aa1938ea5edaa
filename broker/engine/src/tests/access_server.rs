//! Packets that wait for the access server, and the lifetime of its answers. The test plays the plugin's part.

use super::rig::*;
use crate::session::memory::Weight;
use futures::future::BoxFuture;
use raftmq_plugin_api::{
    AccessRequest, AccessRules, AccessServer, AskedClient, Extensions, Outage, Permission,
    ServerAnswer,
    ServerVerdict::{self, Allow, Declined, Deny, Ignore},
    Unmatched,
};
use std::{
    sync::{Arc, mpsc},
    time::Duration,
};
use tokio::sync::oneshot;

const CACHE_MS: u64 = 2_000;
const GRACE_MS: u64 = 3_000;
const NO_SUBSCRIBERS: u8 = 0x10;
const NOT_AUTHORIZED: u8 = 0x87;
const SERVER_BUSY: u8 = 0x89;

type Asked = (String, oneshot::Sender<Result<ServerAnswer, Outage>>);

struct Forwarding(mpsc::Sender<Asked>);

impl AccessServer for Forwarding {
    fn ask(
        &self,
        _: &AskedClient,
        request: &AccessRequest<'_>,
    ) -> BoxFuture<'static, Result<ServerAnswer, Outage>> {
        let (answer, answered) = oneshot::channel();
        _ = self.0.send((request.access.topic().to_owned(), answer));
        Box::pin(async { answered.await.unwrap_or(Err(Outage::Strict)) })
    }

    fn name(&self) -> &str {
        "of the test"
    }

    fn disconnects_publishers(&self) -> bool {
        false
    }

    fn grace_time(&self) -> Duration {
        Duration::from_millis(GRACE_MS)
    }
}

struct Server(mpsc::Receiver<Asked>);

impl Server {
    fn load(rig: &Rig) -> Server {
        Server::load_beside(rig, None)
    }

    fn load_beside(rig: &Rig, access: Option<AccessRules>) -> Server {
        let (sender, questions) = mpsc::channel();
        rig.engine().extensions.replace(Extensions {
            access,
            access_server: Some(Arc::new(Forwarding(sender))),
            ..Extensions::default()
        });
        Server(questions)
    }

    /// Awaits the next question. Returns the function that answers it.
    #[track_caller]
    fn asked(&self, expected: &str) -> impl FnOnce(Result<ServerVerdict, Outage>) + use<> {
        let (topic, answer) = self.0.recv_timeout(DEADLINE).expect("a question");
        assert_eq!(topic, expected);
        let cache_time = Duration::from_millis(CACHE_MS);
        move |verdict: Result<ServerVerdict, Outage>| {
            _ = answer.send(verdict.map(|verdict| ServerAnswer {
                verdict,
                cache_time,
            }))
        }
    }
}

#[test]
fn a_waiting_packet_holds_up_only_its_connection_and_keeps_its_place() {
    let rig = Rig::start();
    let [slow, quick, observer] = ["a", "b", "c"].map(|id| rig.client(id));
    observer.subscribe("#");
    let server = Server::load(&rig);
    slow.send(&[publish("cached"), publish("late"), publish("cached")].concat());
    server.asked("cached")(Ok(Allow));
    let answer_late = server.asked("late");
    quick.send(&publish("quick"));
    server.asked("quick")(Ok(Allow));
    let expect = |topics: [&str; 2]| {
        for topic in topics {
            assert!(observer.receive(PUBLISH).starts_with(&string(topic)));
        }
    };
    expect(["cached", "quick"]);
    answer_late(Ok(Allow));
    expect(["late", "cached"]);
}

#[test]
fn a_cached_permission_bridges_an_outage_only_for_the_grace_time() {
    let rig = Rig::start();
    let server = Server::load(&rig);
    let client = rig.client("a");
    for (answer, passing_ms) in [(Ok(Allow), CACHE_MS), (Err(Outage::Strict), GRACE_MS)] {
        client.send(&publish_qos_1("t"));
        server.asked("t")(answer);
        assert_eq!(client.receive(PUBACK)[2], NO_SUBSCRIBERS);
        rig.pass(passing_ms);
    }
    client.send(&publish_qos_1("t"));
    // On a slow machine the connection may hold off, and ask nothing.
    drop(server);
    assert_eq!(client.receive(DISCONNECT)[0], SERVER_BUSY);
}

#[test]
fn neither_ignore_nor_a_tolerated_outage_opens_a_topic_by_default() {
    let rig = Rig::start();
    let server = Server::load(&rig);
    let client = rig.client("a");
    client.send(&publish_qos_1("t"));
    server.asked("t")(Ok(Ignore));
    assert_eq!(client.receive(PUBACK)[2], NOT_AUTHORIZED);
    client.send(&publish_qos_1("other"));
    server.asked("other")(Err(Outage::Tolerated));
    assert_eq!(client.receive(DISCONNECT)[0], SERVER_BUSY);
}

#[test]
fn a_new_answer_replaces_the_old_one_and_an_outage_is_never_a_denial() {
    let rig = Rig::start();
    let allowing = AccessRules {
        unmatched: Unmatched::Chosen(Permission::Allow),
        ..AccessRules::default()
    };
    let server = Server::load_beside(&rig, Some(allowing));
    let client = rig.client("a");
    for (verdict, code) in [
        (Allow, NO_SUBSCRIBERS),
        (Declined, NOT_AUTHORIZED),
        (Ignore, NO_SUBSCRIBERS),
        (Deny, NOT_AUTHORIZED),
    ] {
        client.send(&publish_qos_1("t"));
        server.asked("t")(Ok(verdict));
        assert_eq!(client.receive(PUBACK)[2], code);
        rig.pass(CACHE_MS);
    }
    // Neither the last answer nor the default allows these, so `deny_if_error = false` does not either.
    for (client, topic) in [(client, "t"), (rig.client("b"), "$SYS/t")] {
        client.send(&publish_qos_1(topic));
        server.asked(topic)(Err(Outage::Tolerated));
        assert_eq!(client.receive(DISCONNECT)[0], SERVER_BUSY);
    }
    let other = rig.client("c");
    other.send(&publish_qos_1("t"));
    server.asked("t")(Err(Outage::Tolerated));
    assert_eq!(other.receive(PUBACK)[2], NO_SUBSCRIBERS);
}

#[test]
fn a_takeover_discards_the_waiting_packet() {
    let rig = Rig::start();
    let [old, observer] = ["a", "b"].map(|id| rig.client(id));
    observer.subscribe("#");
    let server = Server::load(&rig);
    old.send(&publish("old"));
    let answer_old = server.asked("old");
    let new = rig.client("a");
    answer_old(Ok(Allow));
    new.send(&publish("new"));
    server.asked("new")(Ok(Allow));
    assert!(observer.receive(PUBLISH).starts_with(&string("new")));
}

#[test]
fn a_client_that_leaves_before_connack_withdraws_its_questions() {
    let rig = Rig::start();
    let old = rig.persistent_client("a");
    old.subscribe("stored");
    let server = Server::load(&rig);
    let header = [4, 0x06, 0, 0];
    let with_will = packet(
        CONNECT,
        &[
            &string("MQTT"),
            &header,
            &string("a"),
            &string("will"),
            &string("x"),
        ],
    );
    for (expected, connect) in [("stored", ORDINARY.packet("a")), ("will", with_will)] {
        let client = rig.open("a");
        client.send(&connect);
        let (topic, answer) = server.0.recv_timeout(DEADLINE).expect("a question");
        assert_eq!(topic, expected);
        client.send_last(Vec::new());
        assert_eq!(client.receive_rest(), [0; 0]);
        assert!(answer.is_closed());
    }
}

/// Answers one CONNECT's questions about these filters, which come in their order. Filter 0 is denied.
fn answer_filters(server: &Server, numbers: std::ops::Range<usize>) {
    for number in numbers {
        server.asked(&format!("{number:02}"))(Ok(if number == 0 { Deny } else { Allow }));
    }
}

/// A client with 40 stored filters gives up after the answers to the first 32.
fn give_up_halfway(rig: &Rig, server: &Server) {
    let client = rig.open("a");
    client.send(&ORDINARY.packet("a"));
    answer_filters(server, 0..32);
    let open = Vec::from_iter((32..40).map(|number| server.asked(&format!("{number:02}"))));
    client.send_last(Vec::new());
    assert_eq!(client.receive_rest(), [0; 0]);
    drop(open);
}

fn with_forty_filters() -> (Rig, Client, Server) {
    let rig = Rig::start();
    let client = rig.persistent_client("a");
    (0..40).for_each(|number| client.subscribe(&format!("{number:02}")));
    let server = Server::load(&rig);
    (rig, client, server)
}

#[test]
fn the_next_attempt_asks_only_about_the_remaining_filters_and_keeps_each_denial() {
    let (rig, _old, server) = with_forty_filters();
    give_up_halfway(&rig, &server);
    let client = rig.open("a");
    client.send(&ORDINARY.packet("a"));
    answer_filters(&server, 32..40);
    assert_eq!(client.receive(CONNACK)[..2], [1, 0]);
    let publisher = rig.client("b");
    for topic in ["00", "01"] {
        publisher.send(&publish(topic));
        server.asked(topic)(Ok(Allow));
    }
    assert!(client.receive(PUBLISH).starts_with(&string("01")));
}

#[test]
fn the_answers_of_an_attempt_serve_no_late_one() {
    let (rig, _old, server) = with_forty_filters();
    give_up_halfway(&rig, &server);
    rig.pass(121_000);
    give_up_halfway(&rig, &server);
}

#[test]
fn pins_count_as_memory_and_only_those_of_subscriptions_last() {
    let rig = Rig::start();
    let server = Server::load(&rig);
    let client = rig.client("a");
    let input_bytes =
        || client.turn(|shard, key| Weight::of(shard.sessions.get(key).expect("a session")).input);
    let before = input_bytes();
    for number in 0..200 {
        let (verdict, code) = if number == 0 {
            (Allow, 2)
        } else {
            (Deny, NOT_AUTHORIZED)
        };
        client.send(&subscribe(&number.to_string()));
        server.asked(&number.to_string())(Ok(verdict));
        assert_eq!(client.receive(SUBACK).last(), Some(&code));
    }
    assert!((1..10_000).contains(&(input_bytes() - before)));
    // Each reload empties the cache, and reviews the subscription.
    for _ in 0..2 {
        let server = Server::load(&rig);
        client.send(&publish("0"));
        server.asked("0")(Ok(Allow));
        client.receive(PUBLISH);
    }
}
