//! A nearly full table ends the oldest abandoned sessions, and no others.

use raftmq_mqtt::budget::{Budget, Part};

use super::*;
use crate::Slice;

/// The first protocol version under which a session can end early.
const FIRST_PROTOCOL: u32 = 19;
const WEEK_SECONDS: u32 = 7 * 86_400;
const OFFLINE_SECONDS_MIN: u32 = 7_200;
const OFFLINE_MS_MIN: u64 = 7_200_000;

impl World {
    /// Connects with MQTT 3.1.1 to a node without `mqtt.session_expiry_default`. Returns the epoch.
    fn connect_by_default(&mut self, client: &str) -> u64 {
        let claim = v1::ClaimSession {
            client_id: client.into(),
            node_id: 1,
            expiry_seconds: WEEK_SECONDS,
            has_built_in_expiry: true,
            now_ms: self.now_ms,
            attributes: Some(v1::ClientAttributes {
                protocol_version: 4,
                ..Default::default()
            }),
            ..Default::default()
        };
        self.run(1, Kind::ClaimSession(claim));
        self.session(client).epoch.0
    }

    fn visit_by_default(&mut self, client: &str) {
        let epoch = self.connect_by_default(client);
        self.release(1, client, epoch, true);
    }

    /// Returns the clients whose sessions have ended.
    fn end_abandoned(&mut self, sessions_max: u32) -> Vec<String> {
        let tick = v1::Tick {
            now_ms: self.now_ms,
            end_abandoned: Some(v1::EndAbandoned {
                sessions_max,
                offline_seconds_min: OFFLINE_SECONDS_MIN,
            }),
            ..Default::default()
        };
        let (_, events) = self.run(1, Kind::Tick(tick));
        let ended = events.iter().filter_map(|event| match event {
            TableEvent::SessionEnded {
                client_id,
                reason: EndReason::Abandoned,
                ..
            } => Some(client_id.to_string()),
            _ => None,
        });
        ended.collect()
    }
}

#[test]
fn only_sessions_with_the_built_in_interval_end_that_were_never_resumed_and_are_long_offline() {
    let mut world = World::using(FIRST_PROTOCOL - 1);
    world.visit_by_default("of an older protocol");
    let version = FIRST_PROTOCOL;
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    world.visit("with the operator's interval", 4, WEEK_SECONDS);
    world.visit("with its own interval", 5, WEEK_SECONDS);
    world.visit_by_default("resumed");
    world.visit_by_default("resumed");
    world.connect_by_default("connected");
    for (now_ms, client) in [(1, "oldest"), (2, "middle"), (3, "last"), (4, "too young")] {
        world.now_ms = now_ms;
        world.visit_by_default(client);
    }
    let mut world = world.restored();
    world.serve_until(OFFLINE_MS_MIN + 3);
    assert_eq!(world.end_abandoned(1), ["oldest"]);
    assert_eq!(world.end_abandoned(100), ["middle", "last"]);
    let ended = world.restored().table.ended_as_abandoned();
    assert_eq!(ended.map(|ended| ended.count), Some(3));
    // With room, such a session has its whole interval.
    let deadline_ms = 4 + u64::from(WEEK_SECONDS) * 1_000;
    world.serve_until(deadline_ms - 1);
    assert_eq!(world.deadline_ms("too young"), Some(deadline_ms));
    world.serve_until(deadline_ms);
    assert_eq!(world.table.session("too young"), None);
}

#[test]
fn neither_an_outage_nor_an_interval_that_an_operator_has_raised_leaves_a_session_abandoned() {
    let mut world = World::using(FIRST_PROTOCOL);
    world.visit_by_default("c");
    world.now_ms = 2 * OFFLINE_MS_MIN;
    assert_eq!(world.end_abandoned(1), [""; 0]);
    world.serve_until(3 * OFFLINE_MS_MIN);
    assert_eq!(world.clone().end_abandoned(1), ["c"]);
    world.start_with_default(2 * WEEK_SECONDS);
    assert_eq!(world.end_abandoned(1), [""; 0]);
}

#[test]
fn a_tick_ends_one_slice() {
    let mut world = World::using(FIRST_PROTOCOL);
    for number in 0..=Slice::STEPS {
        world.visit_by_default(&number.to_string());
    }
    world.serve_until(OFFLINE_MS_MIN);
    let counts = [(); 2].map(|()| world.end_abandoned(u32::MAX).len());
    assert_eq!(counts, [Slice::STEPS, 1]);
}

#[test]
fn the_leader_ends_few_sessions_and_only_shortly_before_the_first_refusal() {
    let mut world = World::using(FIRST_PROTOCOL);
    for number in 0..1_000 {
        world.visit_by_default(&format!("{number:04}"));
    }
    let sessions_to_end = |percent: u64, now_ms| {
        let limit_bytes = world.table.bytes() * 100 / percent;
        let shared = SharedTable::new(&Budget::default().with_share(Part::Table, limit_bytes));
        shared.replace(world.table.clone());
        let order = shared.abandoned_to_end(now_ms, OFFLINE_SECONDS_MIN);
        order.map(|order| order.sessions_max)
    };
    assert_eq!(sessions_to_end(84, OFFLINE_MS_MIN), None);
    assert_eq!(sessions_to_end(86, OFFLINE_MS_MIN - 1), None);
    assert_matches!(sessions_to_end(86, OFFLINE_MS_MIN), Some(20..30));
}
