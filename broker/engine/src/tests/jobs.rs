//! The jobs of members and readers that hang or are denied.

use super::rig::*;
use crate::access::{
    stream_topics::{ReaderRules, TopicsLeft},
    streams::StreamAccess,
};
use raftmq_mqtt::codec::QoS;
use raftmq_plugin_api::{
    AccessRules, Action, Extensions, Options, Permission, Rule, Subject, TopicPattern,
};
use raftmq_proto::v1;

/// More than the first window of a client without a Receive Maximum.
const JOBS: u8 = 100;
/// With a shorter keep alive, silence would soon widen the window to all jobs.
const MEMBER: Connect = Connect {
    keep_alive_seconds: 60,
    ..ORDINARY
};
const PERSISTENT: Connect = Connect {
    expiry_seconds: 200,
    ..MEMBER
};

/// A node whose queues have the present rules, and a publisher.
fn start() -> (Rig, Client) {
    let rig = Rig::start();
    let publisher = rig.client("publisher");
    let engine = rig.engine().clone();
    publisher.task(|_| until(move || engine.store.queues().read().is_live_first()));
    (rig, publisher)
}

/// Rules for the client "worker".
fn rules(action: Action, list: &[(Permission, &str)]) -> Extensions {
    let rules = list.iter().map(|(permission, filter)| Rule {
        permission: *permission,
        subject: Subject {
            client_id: Some("worker".into()),
            ..Subject::default()
        },
        action,
        topics: vec![TopicPattern::Filter((*filter).into())],
        options: Options::default(),
        superuser: false,
    });
    Extensions {
        access: Some(AccessRules {
            rules: rules.collect(),
            ..AccessRules::default()
        }),
        ..Extensions::default()
    }
}

fn publish_jobs(publisher: &Client) {
    for number in 0..JOBS {
        publisher.send(&packet(
            PUBLISH_QOS_1,
            &[&string("t/1"), PACKET_ID, NO_PROPERTIES, &[number]],
        ));
        publisher.receive(PUBACK);
    }
}

/// Acknowledges the next job, and returns its number.
fn work(member: &Client) -> u8 {
    let job = member.receive(PUBLISH_QOS_1);
    member.send(&packet(PUBACK, &[&job[string("t/1").len()..][..2]]));
    job[job.len() - 1]
}

fn in_flight(member: &Client) -> u8 {
    member.turn(|shard, key| {
        shard
            .sessions
            .get(key)
            .expect("a session")
            .session
            .outbound
            .inflight_len() as u8
    })
}

/// A worker that has all jobs and has acknowledged none, and an idle member.
fn members(rig: &Rig, publisher: &Client, connect: Connect) -> [Client; 2] {
    let worker = rig.connect("worker", connect);
    worker.subscribe("$share/g/t/#");
    publish_jobs(publisher);
    let other = rig.connect("other", connect);
    other.subscribe("$share/g/t/#");
    [worker, other]
}

fn expect_jobs(member: &Client, numbers: std::ops::Range<u8>) {
    assert!(!numbers.is_empty());
    let mut got = Vec::from_iter(numbers.clone().map(|_| work(member)));
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(numbers));
}

/// Lets time pass until the `other` member has done all jobs that the hung `worker` was not sent.
fn expect_unsent_jobs(rig: &Rig, worker: &Client, other: &Client) {
    let mut got = Vec::new();
    for _ in 0..100 {
        rig.pass(200);
        for member in [worker, other] {
            member.task(|shard| async move {
                let applied = shard.lock().records.barrier();
                applied.await.expect("a commit");
            });
        }
        let sent = other.turn(|shard, key| connection(shard, key).messages().1);
        got.extend((got.len() as u64..sent).map(|_| work(other)));
        if got.len() == usize::from(JOBS - in_flight(worker)) {
            break;
        }
    }
    assert!(!got.is_empty());
    let sent = (0..in_flight(worker)).map(|_| worker.receive(PUBLISH_QOS_1));
    got.extend(sent.map(|job| job[job.len() - 1]));
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(0..JOBS));
}

fn add_stream(rig: &Rig, client: &Client) {
    let engine = rig.engine().clone();
    let stream = v1::Stream {
        name: "s".into(),
        filters: vec!["t/#".into()],
        max_bytes: 1 << 20,
        ..v1::Stream::default()
    };
    client.task(|_| async move { engine.streams().add(stream).await.expect("a stream") });
}

#[test]
fn a_hung_member_keeps_exactly_the_jobs_that_it_was_sent() {
    for connect in [MEMBER, PERSISTENT] {
        let (rig, publisher) = start();
        let [worker, other] = members(&rig, &publisher, connect);
        expect_unsent_jobs(&rig, &worker, &other);
    }
}

#[test]
fn a_suspended_member_with_a_full_window_keeps_no_unsent_job() {
    let (rig, publisher) = start();
    let [worker, other] = members(&rig, &publisher, PERSISTENT);
    // This denies the filter, but not the topic of the jobs. So a wider window withholds none of them.
    rig.engine()
        .extensions
        .replace(rules(Action::Subscribe, &[(Permission::Deny, "t/2")]));
    let engine = rig.engine().clone();
    worker.task(|_| until(move || engine.store.table().read().suspension_count() == 1));
    expect_unsent_jobs(&rig, &worker, &other);
}

#[test]
fn the_unsent_and_the_new_jobs_of_a_denied_member_go_to_another_one() {
    for connect in [MEMBER, PERSISTENT] {
        for action in [Action::Subscribe, Action::Receive] {
            let (rig, publisher) = start();
            let [worker, other] = members(&rig, &publisher, connect);
            rig.engine()
                .extensions
                .replace(rules(action, &[(Permission::Deny, "t/#")]));
            let sent = in_flight(&worker);
            expect_jobs(&worker, 0..sent);
            expect_jobs(&other, sent..JOBS);
            publish_jobs(&publisher);
            expect_jobs(&other, 0..JOBS);
        }
    }
}

#[test]
fn a_reader_that_subscribes_without_any_topic_is_suspended_and_skips_nothing() {
    for (connect, filter) in [
        (MEMBER, "$share/g/$stream/s"),
        (PERSISTENT, "$share/g/$stream/s"),
        (PERSISTENT, "$stream/s"),
    ] {
        let (rig, publisher) = start();
        add_stream(&rig, &publisher);
        rig.engine()
            .extensions
            .replace(rules(Action::Receive, &[(Permission::Deny, "t/#")]));
        let worker = rig.connect("worker", connect);
        worker.send(&subscribe(filter));
        worker.receive(SUBACK);
        publish_jobs(&publisher);
        let key = worker.turn(|_, key| key);
        worker.task(move |shard| {
            until(move || {
                shard
                    .lock()
                    .sessions
                    .get_mut(key)
                    .is_some_and(|entry| entry.reviewed_rights().is_some())
            })
        });
        rig.pass(1_000);
        let engine = rig.engine().clone();
        worker.task(|_| until(move || engine.store.table().read().suspension_count() == 1));
        rig.engine().extensions.replace(Extensions::default());
        expect_jobs(&worker, 0..JOBS);
    }
}

#[test]
fn an_ordinary_reader_without_any_topic_is_shown_as_denied_and_skips_nothing() {
    let (rig, publisher) = start();
    add_stream(&rig, &publisher);
    let worker = rig.client("worker");
    worker.send(&subscribe("$stream/s"));
    worker.receive(SUBACK);
    rig.engine()
        .extensions
        .replace(rules(Action::Subscribe, &[(Permission::Deny, "t/#")]));
    publish_jobs(&publisher);
    worker.task(|shard| {
        until(move || {
            crate::shard::Shard::enter(&shard)
                .inspector()
                .consumers(1)
                .iter()
                .any(|consumer| consumer.is_denied)
        })
    });
    rig.engine().extensions.replace(Extensions::default());
    expect_jobs(&worker, 0..JOBS);
}

#[test]
fn a_reader_has_lost_its_topics_only_if_the_rules_leave_none() {
    use Permission::{Allow, Deny};
    let (rig, publisher) = start();
    add_stream(&rig, &publisher);
    let worker = rig.client("worker");
    for (topics, list, has_none) in [
        ("", &[(Deny, "t/#")][..], true),
        ("", &[(Deny, "t/#"), (Allow, "t/1")], true),
        ("", &[(Allow, "T/#"), (Deny, "#")], true),
        ("t/1/+", &[(Allow, "t/2/#"), (Deny, "#")], true),
        ("", &[(Deny, "t"), (Deny, "t/+"), (Deny, "t/+/+")], false),
        ("", &[(Allow, "t/%c/a"), (Deny, "#")], false),
        ("t/1/+", &[(Allow, "+/+/a"), (Deny, "#")], false),
        ("uncaptured", &[(Deny, "#")], false),
    ] {
        for action in [Action::Subscribe, Action::Receive] {
            let extensions = rules(action, list);
            let left = worker.turn(move |shard, key| {
                let identity = connection(shard, key).identity.clone();
                let access = StreamAccess {
                    name: "s",
                    topics,
                    share: "",
                    qos: QoS::AtLeastOnce,
                };
                ReaderRules::new(access, "worker", &identity, &extensions)
                    .topics_left(&shard.engine.store.table().read())
            });
            assert_eq!(
                left == TopicsLeft::Nothing,
                has_none,
                "{action:?} {topics} {list:?}"
            );
        }
    }
}
