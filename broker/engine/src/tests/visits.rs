//! When another thread may run a turn of a shard. The test's thread is the visitor.

use super::rig::*;
use crate::{
    node::{
        link::Inbox,
        mailbox::Mail,
        visit_budget::{Budget, PlaceInTurn},
    },
    scheduler,
    shard::Turn,
    testing::publication,
};
use raftmq_config::ByteCount;
use raftmq_mqtt::{codec::QoS, publication::Publication};
use raftmq_plugin_api::Extensions;
use std::{
    sync::{Arc, Barrier},
    time::{Duration, Instant},
};

/// A table state that has all sessions of a test.
const ROUTED_AT: u64 = 1 << 20;

/// QoS 0 messages for the topic `t`.
fn frames(payloads: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    let mut frames = Vec::new();
    for payload in payloads {
        let message = Publication {
            payload: payload.as_ref(),
            ..publication(QoS::AtMostOnce)
        };
        message.append_to(&mut frames);
    }
    frames
}

/// Visits the only shard as soon as it sleeps.
fn visit<T>(rig: &Rig, work: impl Fn(&mut Turn<'_>, &mut Budget) -> T) -> T {
    let started = Instant::now();
    loop {
        if let Some(result) = rig.engine().mailboxes[0].visit(&mut Budget::default(), &work) {
            return result;
        }
        assert!(started.elapsed() < DEADLINE, "the shard admits no visitor");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_visitor_delivers_a_message_if_the_shard_knows_its_route() {
    let rig = Rig::start();
    let subscriber = rig.client("subscriber");
    subscriber.subscribe("t");
    let message = frames(["visited"]);
    let deliver = |shard: &mut Turn<'_>, budget: &mut Budget| {
        shard
            .forwarded()
            .deliver_frames(&message, ROUTED_AT, budget)
    };
    assert_eq!(visit(&rig, deliver), 0);
    subscriber.send(&publish("t"));
    assert!(subscriber.receive(PUBLISH).ends_with(b"payload"));
    assert_eq!(visit(&rig, deliver), message.len());
    assert!(subscriber.receive(PUBLISH).ends_with(b"visited"));
}

#[test]
fn handed_messages_are_written_when_the_visitor_ends_the_turn_or_asks_for_that() {
    let rig = Rig::start();
    let (subscriber, mailbox) = (rig.client("subscriber"), &rig.engine().mailboxes[0]);
    subscriber.subscribe("t");
    subscriber.send(&publish("t"));
    subscriber.receive(PUBLISH);
    let hand = |payload| {
        let message = Publication {
            payload,
            ..publication(QoS::AtMostOnce)
        };
        while !mailbox.try_deliver(
            &message,
            ROUTED_AT,
            PlaceInTurn::First,
            &mut Budget::default(),
        ) {
            visit(&rig, |_, _| ());
        }
    };
    let ends: [&dyn Fn(); 2] = [&|| mailbox.end_turn(&mut Budget::default()), &|| {
        mailbox.put(Mail::EndTurn)
    }];
    for end in ends {
        hand(b"first");
        hand(b"second");
        end();
        assert!(subscriber.receive(PUBLISH).ends_with(b"first"));
        assert!(subscriber.receive(PUBLISH).ends_with(b"second"));
    }
}

#[test]
fn a_shard_admits_no_visitor_between_two_steps_of_a_task() {
    let rig = Rig::start();
    let (mailbox, step) = (&rig.engine().mailboxes[0], Arc::new(Barrier::new(2)));
    let task_step = step.clone();
    mailbox.put(Mail::Run(Box::new(move |_| {
        scheduler::spawn(async move {
            // The tasks of this turn finish first, so that only the shard's thread keeps the visitor out.
            scheduler::yield_now().await;
            task_step.wait();
            task_step.wait();
        });
    })));
    step.wait();
    let visited = mailbox.visit(&mut Budget::default(), |_, _| ());
    step.wait();
    assert!(visited.is_none());
    visit(&rig, |_, _| ());
}

#[test]
fn a_visitor_leaves_changed_plugins_to_the_thread_of_the_shard() {
    let rig = Rig::start();
    let client = rig.client("client");
    visit(&rig, |_, _| ());
    rig.engine().extensions.replace(Extensions::default());
    let visited = rig.engine().mailboxes[0].visit(&mut Budget::default(), |_, _| ());
    assert!(visited.is_none());
    client.turn(|_, _| ());
    visit(&rig, |_, _| ());
}

#[test]
fn messages_keep_their_order_between_visits_and_mail() {
    let rig = Rig::start();
    let subscriber = rig.client("subscriber");
    subscriber.subscribe("t");
    let mut next = 0_u32;
    for _ in 0..20 {
        visit(&rig, |_, _| ());
        let first = next;
        // The second batch exceeds the budget, so its rest is mail.
        for count in [1, 2_100, 1, 1] {
            let mut batch = frames((next..next + count).map(u32::to_be_bytes));
            rig.engine().mailboxes[0].deliver(&mut batch, ROUTED_AT, None, &mut Budget::default());
            next += count;
        }
        for number in first..next {
            assert!(subscriber.receive(PUBLISH).ends_with(&number.to_be_bytes()));
        }
    }
}

#[test]
fn a_burst_above_the_out_buffer_reaches_a_subscriber_whose_socket_takes_it() {
    let rig = Rig::with(|mqtt| mqtt.out_buffer = ByteCount(16 << 10));
    let subscriber = rig.client("subscriber");
    subscriber.subscribe("t");
    let payloads = [1, 2, 3, 4].map(|byte| [byte; 8 << 10]);
    let mut burst = frames(payloads);
    rig.engine().mailboxes[0].deliver(&mut burst, ROUTED_AT, None, &mut Budget::default());
    for payload in payloads {
        assert!(subscriber.receive(PUBLISH).ends_with(&payload));
    }
}
