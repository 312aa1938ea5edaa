//! QoS 0 messages for a session without a connection, with `mqtt.queue_qos0`.

use super::rig::*;
use crate::{
    node::mailbox::{Mail, SessionChange, SessionEvent},
    session::ownership::Ownership,
    testing::{limits, publication},
};
use raftmq_mqtt::{codec::QoS, publication::Publication};
use raftmq_proto::v1;
use raftmq_store::table::Epoch;
use raftmq_telemetry::{counters::Metric, event::ClaimName};

/// The client `a` has subscribed to `t`, and left. Returns another client of its shard.
fn with_offline_subscriber() -> (Rig, Client) {
    let rig = Rig::with(|mqtt| mqtt.queue_qos0 = true);
    rig.persistent_client("a").subscribe("t");
    let (other, table) = (rig.client("b"), rig.engine().store.table().clone());
    other.task(|_| async move {
        until(|| table.read().session("a").is_some_and(|it| !it.connected)).await;
    });
    (rig, other)
}

fn message(payload: &'static [u8]) -> Publication<'static> {
    Publication {
        topic: "t",
        payload,
        ..publication(QoS::AtMostOnce)
    }
}

#[test]
fn a_batch_from_before_the_restart_of_this_node_is_not_queued() {
    let (rig, other) = with_offline_subscriber();
    let store = &rig.engine().store;
    let (up_at, now_at) = (
        store.queues().life_began_at(),
        store.table().read().applied_index(),
    );
    // As if the session were older than the restart.
    other.turn(|shard, _| {
        let key = shard.publishing().route("t").own[0].key();
        let entry = shard.sessions.get_mut(key).expect("a session");
        entry.ownership = Ownership::owned(Epoch::last_of(1).into());
    });
    for (payload, routed_at) in [(b"old", up_at.expect("a life") - 1), (b"new", now_at)] {
        let mut frames = Vec::new();
        message(payload).append_to(&mut frames);
        let batch = v1::LinkBatch {
            seq: 1,
            frames: frames.into(),
            routed_at,
            owned_at: 0,
        };
        crate::node::link::receive(rig.engine().link_host(), batch);
    }
    let client = rig.persistent_client("a");
    assert!(client.receive(PUBLISH).ends_with(b"new"));
}

#[test]
fn messages_that_wait_for_a_claim_are_dropped_when_another_node_comes_first() {
    let (rig, other) = with_offline_subscriber();
    let (key, epoch) = other.turn(|shard, _| {
        let route = shard.publishing().route("t");
        let key = shard.sessions.begin_claim("a", u64::MAX, limits()).key();
        (shard.deliverer()).deliver_local(&message(b"old"), &route.own, None);
        let entry = shard.sessions.get(key).expect("a session");
        assert!(entry.session.outbound.has_waiting());
        (key, entry.ownership.epoch())
    });
    let by = ClaimName {
        node_id: 2,
        epoch: epoch + 1,
    };
    other.mail(Mail::Session(SessionEvent {
        client_id: "a".into(),
        epoch,
        change: SessionChange::MovedToOtherNode { by },
    }));
    other.turn(move |shard, _| {
        let entry = shard.sessions.get(key).expect("the claim keeps the entry");
        assert!(!entry.session.outbound.has_waiting());
    });
    let metrics = rig.engine().counters.metrics();
    assert_eq!(metrics[Metric::MessagesDroppedOffline], 1);
}
