//! The offline subscribers of a crowded topic.

use super::rig::*;
use crate::testing::publication;
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Target},
};
use raftmq_store::{
    queues::{Claim, Owner, Record},
    table::{BroadcastSizes, Selection},
};
use raftmq_telemetry::counters::Metric;
use std::ops::Range;

const SLEEPERS: Range<u8> = 0..12;
const SIZES: BroadcastSizes = BroadcastSizes {
    subscriptions_min: 8,
    slice: 3,
};

fn sleeper(rig: &Rig, number: u8) -> Client {
    rig.persistent_client(&format!("sleeper-{number:02}"))
}

fn subscribe_with(client: &Client, qos: u8) {
    client.send(&packet(
        SUBSCRIBE,
        &[PACKET_ID, NO_PROPERTIES, &string("t"), &[qos]],
    ));
    client.receive(SUBACK);
}

/// Two shards. The sleepers have subscribed to `t` with `qos`, and left. The returned client subscribes with QoS 0.
fn crowd(qos: u8, queues_qos_0: bool) -> (Rig, Client) {
    let rig = Rig::with_sizes(SIZES, |mqtt| {
        (mqtt.shards, mqtt.queue_qos0) = (2, queues_qos_0);
    });
    let present = rig.persistent_client("present");
    subscribe_with(&present, 0);
    for number in SLEEPERS {
        subscribe_with(&sleeper(&rig, number), qos);
    }
    let table = rig.engine().store.table().clone();
    present.task(|_| async move {
        let connected = || {
            table
                .read()
                .sessions_from(None)
                .filter(|it| it.connected)
                .count()
        };
        until(|| connected() == 1).await;
    });
    (rig, present)
}

fn publishes(publisher: &Client, qos: u8, payload: u8) {
    let packet_id: &[u8] = if qos == 0 { &[] } else { &[0, payload] };
    let fields: [&[u8]; 4] = [&string("t"), packet_id, NO_PROPERTIES, &[payload]];
    publisher.send(&packet(PUBLISH | qos << 1, &fields));
}

fn await_queued(rig: &Rig, client: &Client, count: usize) {
    let engine = rig.engine().clone();
    client.task(move |_| async move {
        let queued = || {
            let queues = engine.store.queues().read();
            queues
                .iter()
                .map(|(_, it)| it.after(0).count())
                .sum::<usize>()
        };
        until(|| queued() == count).await;
    });
}

fn await_dropped(rig: &Rig, client: &Client, metric: Metric, count: usize) {
    let engine = rig.engine().clone();
    client.task(move |_| async move {
        until(|| engine.counters.metrics()[metric] == count as u64).await;
    });
}

fn entries(rig: &Rig) -> usize {
    let ids = SLEEPERS.map(|number| format!("sleeper-{number:02}"));
    let has_entry = |id: &String| {
        let asked = id.clone();
        let mailbox = rig.engine().mailbox_of(id);
        turn_on(mailbox, move |shard| shard.sessions.find(&asked).is_some())
    };
    ids.filter(has_entry).count()
}

/// The QoS of the subscriptions, and that of the messages. The publisher's session is persistent.
const CASES: [(u8, u8); 4] = [(0, 0), (0, 1), (0, 2), (1, 0)];

#[test]
fn offline_subscribers_are_counted_and_get_no_session_entry() {
    for (subscribed, published) in CASES {
        let (rig, present) = crowd(subscribed, false);
        publishes(&rig.persistent_client("publisher"), published, 1);
        assert!(present.receive(PUBLISH).ends_with(&[1]));
        await_dropped(
            &rig,
            &present,
            Metric::MessagesDroppedOffline,
            SLEEPERS.len(),
        );
        assert_eq!(entries(&rig), 0);
    }
}

/// [MQTT-4.6.0-5]
#[test]
fn offline_subscribers_keep_each_message_once_and_in_order() {
    for (subscribed, published) in CASES {
        let (rig, present) = crowd(subscribed, true);
        let publisher = rig.persistent_client("publisher");
        (1..=3).for_each(|payload| publishes(&publisher, published, payload));
        await_queued(&rig, &present, 3 * SLEEPERS.len());
        assert_eq!(entries(&rig), 0);
        let mut all = Vec::from_iter(SLEEPERS.map(|number| sleeper(&rig, number)));
        all.push(present);
        publishes(&publisher, published, 4);
        for client in all {
            let payloads = [(); 4].map(|()| client.receive(PUBLISH).pop());
            assert_eq!(payloads, [1, 2, 3, 4].map(Some), "{}", client.id);
        }
    }
}

#[test]
fn a_route_with_the_offline_subscribers_does_not_overtake_their_sweep() {
    let (rig, present) = crowd(0, true);
    let (own, routed_at) = (present.id.clone(), u32::MAX.into());
    let staged = present.turn(move |shard, _| {
        let present = [own.into()].into_iter().collect();
        let message = Publication {
            topic: "t",
            ..publication(QoS::AtMostOnce)
        };
        let mut deliverer = shard.deliverer();
        deliverer.deliver_absent(&message, (&present, SLEEPERS.len()), routed_at);
        deliverer.finish_sweeps("u", Selection::All);
        let for_other_topic = deliverer.records.staged_bytes();
        deliverer.finish_sweeps("t", Selection::All);
        (for_other_topic, deliverer.records.staged_bytes() > 0)
    });
    assert_eq!(staged, (0, true));
    drop(rig);
}

#[test]
fn a_node_that_knows_only_an_earlier_claim_does_not_queue_qos_0() {
    let (rig, present) = crowd(0, true);
    let staged = [1, 0].map(|claims_behind| {
        turn_on(rig.engine().mailbox_of("sleeper-00"), move |shard| {
            let mut deliverer = shard.deliverer();
            let key = deliverer.session_key_of("sleeper-00").expect("a session");
            let entry = deliverer.sessions.get_mut(key).expect("an entry");
            let epoch = entry.ownership.epoch() - claims_behind;
            entry.cursor.as_mut().expect("a queue").claim.epoch = epoch;
            let target = Some(Target {
                client_id: "sleeper-00",
                group: "",
                options: 0,
                packed_ids: &[],
            });
            let before = deliverer.records.staged_bytes();
            deliverer.deliver_directed(&Publication {
                target,
                ..publication(QoS::AtMostOnce)
            });
            deliverer.records.staged_bytes() > before
        })
    });
    assert_eq!(staged, [false, true]);
    await_queued(&rig, &present, 1);
}

#[test]
fn qos_0_messages_that_a_later_claim_has_overtaken_are_counted_as_dropped() {
    let (rig, present) = crowd(0, true);
    turn_on(rig.engine().mailbox_of("sleeper-00"), |shard| {
        let (client_id, mut deliverer) = ("sleeper-00", shard.deliverer());
        let store = &deliverer.engine.store;
        let session = store
            .table()
            .read()
            .session(client_id)
            .expect("a session")
            .id;
        let limits = store
            .queues()
            .read()
            .queue(session)
            .expect("a queue")
            .limits();
        // The claim of another node, which this one has not applied yet.
        deliverer.records.push(&Record::Claimed(Owner {
            claim: Claim {
                session,
                epoch: u64::MAX,
            },
            client_id,
            node: deliverer.engine.node_id,
            limits,
        }));
        let message = Publication {
            topic: "t",
            ..publication(QoS::AtMostOnce)
        };
        let present = ["present".into()].into_iter().collect();
        deliverer.deliver_absent(&message, (&present, SLEEPERS.len()), u32::MAX.into());
        deliverer.finish_sweeps("t", Selection::All);
        let target = Some(Target {
            client_id,
            group: "",
            options: 0,
            packed_ids: &[],
        });
        deliverer.deliver_directed(&Publication { target, ..message });
    });
    await_dropped(&rig, &present, Metric::MessagesDroppedOffline, 2);
}

#[test]
fn a_message_beyond_the_limit_of_sweeps_is_counted_as_dropped() {
    let (rig, present) = crowd(0, true);
    present.turn(|shard, _| {
        let (nobody, message) = (std::iter::empty().collect(), publication(QoS::AtMostOnce));
        for _ in 0..2 {
            (shard.deliverer()).deliver_absent(&message, (&nobody, 10 << 20), 0);
        }
    });
    await_dropped(&rig, &present, Metric::MessagesDroppedQueueFull, 5 << 20);
}

#[test]
fn the_publisher_of_a_broadcast_is_told_when_every_queue_is_full() {
    const QUOTA_EXCEEDED: u8 = 0x97;
    let rig = Rig::with_sizes(SIZES, |mqtt| {
        mqtt.max_queued_messages = raftmq_config::QueueLength::Fixed(1)
    });
    for number in SLEEPERS {
        subscribe_with(&sleeper(&rig, number), 1);
    }
    let publisher = rig.persistent_client("publisher");
    let table = rig.engine().store.table().clone();
    publisher.task(|_| async move {
        until(|| {
            table
                .read()
                .sessions_from(None)
                .filter(|it| it.connected)
                .count()
                == 1
        })
        .await;
    });
    let is_refused = |qos, answer, payload| {
        publishes(&publisher, qos, payload);
        publisher.receive(answer).contains(&QUOTA_EXCEEDED)
    };
    assert!(!is_refused(1, PUBACK, 1));
    assert!(is_refused(1, PUBACK, 2));
    assert!(is_refused(2, PUBREC, 3));
    subscribe_with(&sleeper(&rig, SLEEPERS.end), 1);
    assert!(!is_refused(2, PUBREC, 3));
    await_queued(&rig, &publisher, SLEEPERS.len() + 1);
}
