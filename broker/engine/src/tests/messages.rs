//! The way of a message: policy, route, delivery and acknowledgements.

use super::rig::*;
use crate::{
    scheduler,
    session::{connection::Written, output::LARGE_PAYLOAD_BYTES, ownership::Ownership},
    shard::{Shard, policy::requests::PublishDecision},
    testing::publication,
};
use raftmq_config::ByteCount;
use raftmq_mqtt::{
    codec::{self, Packet, Publish, QoS, ReasonCode, Version},
    publication::Publication,
};
use std::{sync::Arc, time::Duration};

#[test]
fn members_of_a_share_group_take_turns_although_no_topic_is_used_twice() {
    let rig = Rig::start();
    let members = ["a", "b"].map(|id| rig.client(id));
    for member in &members {
        member.subscribe("$share/g/#");
    }
    members[0].turn(|shard, key| {
        for (turn, topic) in ["x", "y"].into_iter().enumerate() {
            assert_eq!(shard.routes.next_turn(topic), turn);
            feed(shard, key, &publish(topic));
        }
    });
    for member in &members {
        member.receive(PUBLISH);
    }
}

#[test]
fn only_retained_messages_get_a_pledge_and_those_of_a_turn_share_it() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.turn(|shard, _| {
        let [first, plain, second] = [true, false, true].map(|retain| {
            let message = Publication {
                retain,
                ..publication(QoS::AtMostOnce)
            };
            shard.publishing().pledged_route(&message).into_parts().1
        });
        assert!(plain.is_none());
        assert!(Arc::ptr_eq(
            &first.expect("a pledge"),
            &second.expect("a pledge")
        ));
    });
}

#[test]
fn a_message_that_is_older_than_a_connection_is_not_delivered_to_it() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.subscribe("t");
    client.turn(|shard, key| {
        let epoch = shard
            .sessions
            .get(key)
            .expect("a session")
            .ownership
            .epoch();
        let route = shard.publishing().route("t");
        for (payload, epoch_max) in [(b"old", epoch - 1), (b"new", epoch)] {
            let message = Publication {
                payload,
                ..publication(QoS::AtMostOnce)
            };
            shard
                .deliverer()
                .deliver_upto(&message, &route.own, None, epoch_max);
        }
    });
    assert!(client.receive(PUBLISH).ends_with(b"new"));
}

#[test]
fn a_message_that_is_older_than_a_claim_in_flight_does_not_wait_for_its_connection() {
    let rig = Rig::with(|mqtt| mqtt.queue_qos0 = true);
    let client = rig.persistent_client("a");
    client.subscribe("t");
    client.turn(|shard, key| {
        // As on the client's new node, between the table's entry and the outcome of the claim.
        let ownership = &mut shard.sessions.get_mut(key).expect("a session").ownership;
        let epoch = std::mem::replace(ownership, Ownership::unowned()).epoch();
        let route = shard.publishing().route("t");
        for (payload, epoch_max) in [(b"old", epoch - 1), (b"new", epoch)] {
            let message = Publication {
                payload,
                ..publication(QoS::AtMostOnce)
            };
            (shard.deliverer()).deliver_upto(&message, &route.own, None, epoch_max);
        }
    });
    assert!(client.receive(PUBLISH).ends_with(b"new"));
}

#[test]
fn pubrel_and_pubcomp_wait_for_their_records() {
    let rig = Rig::start();
    let [publisher, subscriber] = ["a", "b"].map(|id| rig.persistent_client(id));
    subscriber.subscribe("t");
    publisher.begin_qos_2();
    let delivery = subscriber.receive(PUBLISH_QOS_2);
    let packet_id = &delivery[string("t").len()..][..2];
    for (client, request, answer) in [
        (&subscriber, packet(PUBREC, &[packet_id]), PUBREL),
        (&publisher, packet(PUBREL, &[PACKET_ID]), PUBCOMP),
    ] {
        let written = client.turn(move |shard, key| {
            feed(shard, key, &request);
            let applied = shard.records.applied();
            connection(shard, key).write(applied).ok()
        });
        assert_eq!(written, Some(Written::Held));
        client.receive(answer);
    }
}

#[test]
fn a_message_that_is_too_large_to_retain_is_not_acknowledged_as_retained() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.turn(|shard, key| {
        let bytes = publish("t");
        let frame = codec::frame(&bytes, u32::MAX)
            .expect("valid")
            .expect("whole");
        let Ok(Packet::Publish(plain)) = codec::decode(Version::V5, &frame) else {
            panic!("no PUBLISH");
        };
        let large = vec![0; shard.engine.store.op_bytes_max()];
        let publishing = shard.publishing();
        let decide = |bytes: usize, qos| {
            publishing.policy(key).admit_publish(&Publish {
                payload: &large[..bytes],
                qos,
                retain: true,
                ..plain
            })
        };
        assert!(matches!(
            decide(200 << 10, QoS::AtLeastOnce),
            PublishDecision::Accepted
        ));
        assert!(matches!(
            decide(large.len(), QoS::AtLeastOnce),
            PublishDecision::Refused(ReasonCode::QuotaExceeded)
        ));
        assert!(matches!(
            decide(large.len(), QoS::AtMostOnce),
            PublishDecision::WithoutRetaining
        ));
    });
}

/// No socket takes the last payload at once.
#[test]
fn only_the_part_of_a_large_payload_that_the_socket_refuses_is_copied() {
    for bytes in [LARGE_PAYLOAD_BYTES, 40 << 20] {
        let rig = Rig::with(|mqtt| mqtt.out_buffer = ByteCount(64 << 20));
        let client = rig.client("a");
        client.subscribe("t");
        let payload: Arc<[u8]> = (0..bytes).map(|at| (at % 251) as u8).collect();
        let large = payload.clone();
        let copied = client.turn(move |shard, key| {
            let route = shard.publishing().route("t");
            [&large[..], b"next"].map(|payload| {
                let message = Publication {
                    payload,
                    ..publication(QoS::AtMostOnce)
                };
                shard.deliverer().deliver_local(&message, &route.own, None);
                connection(shard, key).out.len()
            })[0]
        });
        assert!(copied < bytes, "{copied} of {bytes}");
        assert!(client.receive(PUBLISH).ends_with(&payload));
        assert!(client.receive(PUBLISH).ends_with(b"next"));
    }
}

#[test]
fn only_a_member_of_a_share_group_keeps_a_copy_of_a_sent_message() {
    let rig = Rig::start();
    let [publisher, plain, member] = ["a", "b", "c"].map(|id| rig.client(id));
    plain.subscribe("t");
    member.subscribe("$share/g/t");
    publisher.send(&publish_qos_1("t"));
    for (client, copies) in [(plain, 0), (member, 1)] {
        client.receive(PUBLISH_QOS_1);
        let held = client.turn(|shard, key| {
            let outbound = &shard.sessions.get(key).expect("a session").session.outbound;
            (outbound.inflight_len(), outbound.unacknowledged().count())
        });
        assert_eq!(held, (1, copies));
    }
}

#[test]
fn a_burst_of_acknowledgements_is_written_in_its_turn() {
    let rig = Rig::start();
    let written = rig.client("a").turn(|shard, key| {
        [(); 4].map(|()| {
            feed(
                shard,
                key,
                &packet(PUBLISH_QOS_1, &[&string("t"), PACKET_ID, NO_PROPERTIES]),
            );
            let connection = connection(shard, key);
            (connection.out.len(), connection.dirty)
        })
    });
    assert!(
        written
            .iter()
            .all(|(bytes, is_dirty)| *is_dirty == (*bytes >= 16))
    );
    assert!(!written[0].1 && written[3].1, "{written:?}");
}

/// The task is input that is always ready. The clock of the shard stands still.
#[test]
fn a_busy_shard_delivers_first_and_acknowledges_within_its_limit() {
    let rig = Rig::start();
    let [publisher, subscriber] = ["a", "b"].map(|id| rig.client(id));
    subscriber.subscribe("t");
    let keys = [&publisher, &subscriber].map(|client| client.turn(|_, key| key));
    let unsent = publisher.task(move |shard| async move {
        let unsent = || keys.map(|key| connection(&mut shard.lock(), key).out.len());
        let next_turn = async || {
            drop(Shard::enter(&shard));
            let (done, ran) = tokio::sync::oneshot::channel();
            scheduler::spawn(async { _ = done.send(()) });
            ran.await.expect("an empty task");
        };
        for _ in 0..3 {
            feed(&mut Shard::enter(&shard), keys[0], &publish_qos_1("t"));
            next_turn().await;
        }
        let before = unsent();
        shard.lock().clock.advance(Duration::from_millis(1));
        next_turn().await;
        [before, unsent()]
    });
    assert_eq!(unsent, [[3 * 4, 0], [0, 0]]);
    for _ in 0..3 {
        publisher.receive(PUBACK);
        subscriber.receive(PUBLISH_QOS_1);
    }
}
