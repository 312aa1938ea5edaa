//! The bytes that the caches of routes report, against those that clearing them frees. `RAFTMQ_SEED` repeats one run.

use super::rig::*;
use crate::node::router::{CacheOwner, ShardSet, TopicCache};
use proptest::{
    prelude::Rng as _,
    test_runner::{RngAlgorithm, TestRng},
};
use raftmq_mqtt::budget::{Account, Part};
use std::sync::Arc;

const SEEDS: u64 = 4;
const SUBSCRIBERS: usize = 30;
const MESSAGES_PER_SUBSCRIBER: usize = 8;
/// A cache reports in steps of this size.
const UNREPORTED_BYTES: u64 = 8 << 10;
const SUBSCRIPTION_IDENTIFIER: u8 = 0x0B;

struct Run {
    random: TestRng,
    /// The scale of all topics in this run.
    length_max: usize,
    /// Whether each filter matches few topics. Otherwise topics share their lists.
    is_selective: bool,
}

impl Run {
    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    fn topic(&mut self) -> String {
        let (branch, number) = (self.below(8), self.below(300));
        format!("{branch}/{number}{}", "x".repeat(number % self.length_max))
    }

    /// A client with two subscriptions that may overlap. It reads nothing after its CONNACK.
    fn subscriber(&mut self, rig: &Rig, id: String) -> Client {
        let client = match self.below(2) {
            0 => rig.client(&id),
            _ => rig.persistent_client(&id),
        };
        let share = ["", "$share/a/", "$share/b/"][self.below(3)];
        let filters = match self.is_selective {
            true => [format!("{share}{}/+", self.below(8)), self.topic()],
            false => [format!("{share}+/+"), "#".to_owned()],
        };
        let mut fields = vec![2, SUBSCRIPTION_IDENTIFIER, 1];
        for filter in filters {
            fields.extend(string(&filter));
            fields.push(self.below(3) as u8);
        }
        client.send(&packet(SUBSCRIBE, &[PACKET_ID, &fields]));
        let table = rig.engine().store.table().clone();
        client.task(move |_| until(move || table.read().subscriptions_of(&id).count() == 2));
        client
    }

    /// QoS 1, and QoS 2 from a persistent session, each add a list to the route.
    fn publish(&mut self, publisher: &Client) {
        let topic = self.topic();
        if self.below(2) == 0 {
            publisher.send(&publish_qos_1(&topic));
            publisher.receive(PUBACK);
            return;
        }
        let fields = [&string(&topic)[..], PACKET_ID, NO_PROPERTIES];
        publisher.send(&packet(PUBLISH_QOS_2, &fields));
        publisher.receive(PUBREC);
        publisher.send(&packet(PUBREL, &[PACKET_ID]));
        publisher.receive(PUBCOMP);
    }
}

/// The bytes that `account` has, and those that `clear` frees on this thread.
fn reported_and_freed(account: &Account, clear: impl FnOnce()) -> (u64, u64) {
    let reported = account.used_bytes();
    let measured = allocation_counter::measure(clear);
    (reported, measured.bytes_current.unsigned_abs())
}

fn check(seed: u64) {
    let mut run = Run {
        random: TestRng::from_seed(RngAlgorithm::ChaCha, &[seed.to_le_bytes(); 4].concat()),
        length_max: [1, 80][seed as usize % 2],
        is_selective: seed / 2 % 2 == 1,
    };
    let rig = Rig::start();
    let (publisher, mut subscribers) = (rig.persistent_client("publisher"), Vec::new());
    for number in 0..SUBSCRIBERS {
        subscribers.push(run.subscriber(&rig, format!("subscriber-{number}")));
        (0..MESSAGES_PER_SUBSCRIBER).for_each(|_| run.publish(&publisher));
    }
    let topics = Vec::from_iter((0..1_000).map(|_| run.topic()));

    let (engine, account) = (rig.engine(), Arc::new(Account::new(1 << 30)));
    let table = engine.store.table().clone();
    let mut cache = TopicCache::<ShardSet>::new(table, &account, CacheOwner::Link(1));
    for topic in &topics {
        cache.resolve(topic, |table, topic, _| {
            engine.resolver().local_shards(table, topic)
        });
    }
    // A look-up makes a cache report.
    cache.get("t");
    let of_link = reported_and_freed(&account, || cache.forget_all());

    let account = engine.budget.of(Part::Caches).clone();
    let of_shard = publisher.turn(move |shard, _| {
        shard.routes.cached("t");
        reported_and_freed(&account, || shard.routes.forget_all())
    });
    for (reported, freed) in [of_link, of_shard] {
        println!("seed {seed}: {reported} bytes reported, {freed} freed");
        assert!(
            freed > 2 * UNREPORTED_BYTES,
            "seed {seed}: the run proves nothing"
        );
        assert!(freed <= reported + UNREPORTED_BYTES, "seed {seed}");
        assert!(reported <= 3 * freed, "seed {seed}");
    }
}

#[test]
fn the_caches_report_at_least_what_they_allocate() {
    match std::env::var("RAFTMQ_SEED").map(|seed| seed.parse()) {
        Ok(Ok(seed)) => check(seed),
        _ => (0..SEEDS).for_each(check),
    }
}

#[test]
fn a_retained_message_without_receivers_caches_no_route_and_hides_no_later_subscriber() {
    let rig = Rig::start();
    let [publisher, subscriber] = ["a", "b"].map(|id| rig.client(id));
    let retain = |payload: &[u8]| {
        publisher.send(&packet(
            PUBLISH_QOS_1 | RETAIN,
            &[&string("t"), PACKET_ID, NO_PROPERTIES, payload],
        ));
        publisher.receive(PUBACK);
    };
    retain(b"old");
    assert!(publisher.turn(|shard, _| shard.routes.cached("t").is_none()));
    subscriber.subscribe("t");
    assert!(subscriber.receive(PUBLISH_QOS_1 | RETAIN).ends_with(b"old"));
    retain(b"new");
    assert!(subscriber.receive(PUBLISH_QOS_1).ends_with(b"new"));
}
