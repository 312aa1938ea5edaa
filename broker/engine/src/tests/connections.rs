//! The beginning and the end of connections, and the tasks of a shard.

use super::rig::*;
use crate::{
    node::{
        clock::CoarseClock,
        mailbox::{Handle, Mail, SessionChange, SessionEvent},
    },
    session::{
        memory::Weight,
        records::{RecordBuffer, RecordSender},
    },
    testing::{Wakes, limits},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::{queues::Record, table::EndReason};
use raftmq_telemetry::{clock::wall_clock_ms, counters::Stat};
use std::{
    sync::{Weak, atomic::Ordering},
    task::Context,
    time::{Duration, Instant},
};

#[test]
fn a_claim_without_an_answer_keeps_the_offline_session_and_leaves_no_new_one() {
    let rig = Rig::start();
    let client = rig.persistent_client("old");
    client.turn(|shard, key| {
        shard.disconnector().lost(key, "closed by the client");
        for (client_id, stays) in [("old", true), ("new", false)] {
            let claim = shard.sessions.begin_claim(client_id, 9, limits());
            shard.claimant().abandon_claim(claim);
            assert_eq!(shard.sessions.find(client_id).is_some(), stays);
        }
    });
}

/// Sends DISCONNECT, and waits until the table has the release. Returns whether the session still has an entry.
fn keeps_entry_after_leaving(client: &Client) -> bool {
    client.send(&packet(DISCONNECT, &[]));
    assert!(client.receive_rest().is_empty());
    let id = client.id.clone();
    client.task(|shard| async move {
        until(|| shard.lock().releases.awaited(&id).is_none()).await;
        shard.lock().sessions.find(&id).is_some()
    })
}

#[test]
fn an_offline_session_has_no_entry_and_still_gets_its_messages() {
    let rig = Rig::with(|mqtt| mqtt.queue_qos0 = true);
    let (publisher, device) = (rig.client("publisher"), rig.persistent_client("device"));
    device.subscribe("t");
    publisher.send(&publish("t"));
    device.receive(PUBLISH);
    assert!(!keeps_entry_after_leaving(&device));
    publisher.send(&[publish("t"), publish_qos_1("other")].concat());
    publisher.receive(PUBACK);
    rig.persistent_client("device").receive(PUBLISH);
}

#[test]
fn a_route_that_is_made_just_after_a_release_keeps_its_entry() {
    let rig = Rig::start();
    let device = rig.persistent_client("device");
    device.subscribe("t");
    let epoch = device.turn(|shard, key| {
        shard
            .sessions
            .get(key)
            .expect("a session")
            .ownership
            .epoch()
    });
    assert!(!keeps_entry_after_leaving(&device));
    let publisher = rig.client("publisher");
    // A QoS 0 message needs the entry, to be counted or queued.
    publisher.send(&[publish("t"), publish_qos_1("other")].concat());
    publisher.receive(PUBACK);
    device.turn(move |shard, key| {
        shard.disconnector().forget_offline("device", epoch);
        assert!(shard.sessions.get(key).is_some());
    });
}

#[test]
fn a_socket_with_nothing_under_way_is_closed_without_waiting_for_its_client() {
    let rig = Rig::start();
    let client = rig.client("a");
    let socket =
        client.turn(|shard, key| std::sync::Arc::downgrade(&connection(shard, key).stream));
    client.send(&packet(DISCONNECT, &[]));
    assert!(client.receive_rest().is_empty());
    assert_eq!(socket.strong_count(), 0);
}

/// The allocator's next size classes are 32 bytes larger.
#[test]
fn an_idle_connection_has_only_its_small_structures() {
    assert!(size_of::<crate::session::entries::SessionEntry>() <= 224);
    assert!(size_of::<crate::session::connection::Connection>() <= 224);
    let rig = Rig::start();
    let client = rig.persistent_client("a");
    client.begin_qos_2();
    client.send(&packet(PUBREL, &[PACKET_ID]));
    client.receive(PUBCOMP);
    rig.pass(2_000);
    client.turn(|shard, key| {
        let entry = shard.sessions.get(key).expect("a session");
        assert_eq!(Weight::of(entry), Weight::default());
        assert!(connection(shard, key).holds.is_none());
    });
}

#[test]
fn a_client_that_stops_sending_after_a_publish_still_gets_its_puback() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.send_last(publish_qos_1("t"));
    assert_eq!(client.receive(PUBACK)[..2], *PACKET_ID);
    assert!(client.receive_rest().is_empty());
}

#[test]
fn disconnect_is_sent_although_an_earlier_packet_waits_for_its_record() {
    let rig = Rig::start();
    let client = rig.persistent_client("a");
    client.begin_qos_2();
    client.turn(|shard, key| {
        feed(shard, key, &packet(PUBREL, &[PACKET_ID]));
        shard
            .disconnector()
            .close(key, ReasonCode::ProtocolError, "a broken rule");
    });
    assert_eq!(client.receive(DISCONNECT)[0], 0x82, "Protocol error");
}

#[test]
fn a_client_of_a_node_that_was_declared_down_is_not_told_of_a_takeover() {
    let rig = Rig::start();
    let client = rig.client("a");
    let epoch = client.turn(|shard, key| {
        shard
            .sessions
            .get(key)
            .expect("a session")
            .ownership
            .epoch()
    });
    client.mail(Mail::Session(SessionEvent {
        client_id: "a".into(),
        epoch,
        change: SessionChange::Ended {
            reason: EndReason::NodeDown,
        },
    }));
    assert_eq!(client.receive(DISCONNECT)[0], 0x89, "Server busy");
}

/// The end of the life has ended the claim, so the client could be served on two nodes.
#[test]
fn a_connect_that_outlasts_the_life_of_its_node_is_not_accepted() {
    let rig = Rig::start();
    let (engine, client) = (rig.engine(), rig.open("a"));
    let all = u32::try_from(engine.proposer.permits_max).expect("a small number");
    let permits = engine
        .proposer
        .permits
        .try_acquire_many(all)
        .expect("no command is under way");
    client.send(&ORDINARY.packet("a"));
    client.task(|shard| async move { until(|| shard.lock().sessions.find("a").is_some()).await });
    engine.observed.lives.fetch_add(1, Ordering::AcqRel);
    drop(permits);
    assert!(client.receive_rest().is_empty());
}

#[test]
fn the_sender_of_a_record_learns_that_its_connection_was_taken_over() {
    let rig = Rig::start();
    let old = rig.persistent_client("a");
    let claim = old
        .turn(|shard, key| Some(shard.sessions.get(key)?.cursor.as_ref()?.claim))
        .expect("a queue");
    let new = rig.persistent_client("a");
    assert_eq!(old.receive(DISCONNECT)[0], 0x8E, "Session taken over");
    let stale = new.task(move |shard| async move {
        let mut sender = RecordSender::new(&shard.lock().engine);
        let (mut records, (wakes, waker)) = (RecordBuffer::default(), Wakes::with_waker());
        assert!(
            sender
                .poll_outcome(&mut Context::from_waker(&waker))
                .is_pending()
        );
        sender.send(&mut records);
        assert_eq!(wakes.count(), 0, "an empty turn proposes nothing");
        records.push(&Record::Released {
            claim,
            packet_id: 1,
        });
        sender.send(&mut records);
        assert_eq!(wakes.count(), 1);
        std::future::poll_fn(|cx| sender.poll_outcome(cx)).await
    });
    assert_eq!(stale.map(|applied| applied.stale), Ok(vec![claim]));
}

#[test]
fn a_task_that_comes_back_sees_the_present_time_and_schedules_the_flusher() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.task(|shard| async move {
        let (me, before) = (shard.lock().me.clone(), Instant::now());
        let (wakes, waker) = Wakes::with_waker();
        // The real flusher registers itself again when it runs.
        shard.lock().output.wake();
        shard.lock().output.set_flusher(&waker);
        // This is the one test of a running clock.
        shard.lock().clock = CoarseClock::new();
        shard.lock().clock.now -= Duration::from_secs(1);
        me.enter(|shard| assert!(shard.clock.now >= before));
        assert_eq!(wakes.count(), 1);
    });
}

#[test]
fn a_task_that_outlives_its_shard_does_nothing() {
    Handle::new(Weak::new()).enter(|_| panic!("there is no shard"));
}

#[test]
fn a_connect_that_its_client_has_given_up_does_not_take_over_from_the_next_attempt() {
    let rig = Rig::start();
    let [abandoned, patient] = [(); 2].map(|()| rig.open("a"));
    let engine = rig.engine().clone();
    patient.task(|_| async move {
        until(|| engine.gauges.get(Stat::Handshakings) == 2).await;
        let accepted_at_ms = wall_clock_ms();
        until(|| wall_clock_ms() > accepted_at_ms).await;
    });
    let current = rig.client("a");
    abandoned.send_last(ORDINARY.packet("a"));
    assert_eq!(abandoned.receive_rest(), b"");
    current.subscribe("t");
    // [MQTT-3.1.4-3]
    patient.send(&ORDINARY.packet("a"));
    assert_eq!(patient.receive(CONNACK)[1], 0);
    assert_eq!(current.receive(DISCONNECT)[0], 0x8E);
}
