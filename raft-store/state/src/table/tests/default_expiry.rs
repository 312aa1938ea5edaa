//! A raised default extends the sessions of MQTT 3, and a lowered one waits for their next connection.

use super::*;
use crate::Slice;

/// The first protocol version under which a raised default extends sessions.
const FIRST_PROTOCOL: u32 = 18;

const OLD_SECONDS: u32 = 60;
const RAISED_SECONDS: u32 = 600;

impl World {
    pub(super) fn using(version: u32) -> World {
        let mut world = World::formed(&[1]);
        world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
        world
    }

    /// Connects with this protocol level, and disconnects. Returns whether the session was present.
    pub(super) fn visit(
        &mut self,
        client: &str,
        protocol_version: u32,
        expiry_seconds: u32,
    ) -> bool {
        let claim = v1::ClaimSession {
            client_id: client.into(),
            node_id: 1,
            expiry_seconds,
            now_ms: self.now_ms,
            attributes: Some(v1::ClientAttributes {
                protocol_version,
                ..Default::default()
            }),
            ..Default::default()
        };
        self.run(1, Kind::ClaimSession(claim));
        let session = self.session(client);
        let (epoch, was_present) = (session.epoch.0, session.session_present);
        self.release(1, client, epoch, true);
        was_present
    }

    /// Does the work of a node that starts with this default. Returns the sessions that each command has extended.
    pub(super) fn start_with_default(&mut self, seconds: u32) -> Vec<usize> {
        let (mut counts, mut after) = (Vec::new(), None::<std::sync::Arc<str>>);
        loop {
            let slice = (self.table).find_sessions_to_extend(after.as_deref(), seconds);
            if let Some(command) = slice.command {
                match self.run(1, Kind::ExtendSessions(command)).0 {
                    Outcome::Extended { sessions } => counts.push(sessions),
                    other => panic!("{other:?}"),
                }
            }
            after = slice.last;
            if after.is_none() {
                return counts;
            }
        }
    }

    fn tick_with_default(&mut self, now_ms: u64, default_expiry_seconds: u32) {
        let tick = v1::Tick {
            now_ms,
            default_expiry_seconds,
            ..Default::default()
        };
        self.run(1, Kind::Tick(tick));
    }

    pub(super) fn deadline_ms(&self, client: &str) -> Option<u64> {
        self.table.expires_at_ms(self.table.session(client)?)
    }
}

#[test]
fn a_raised_default_extends_only_the_sessions_of_mqtt_3_also_those_of_an_earlier_release() {
    let mut world = World::using(FIRST_PROTOCOL - 1);
    for (client, level) in [("a-3.1", 3), ("b-5", 5), ("c-3.1.1", 4)] {
        world.visit(client, level, OLD_SECONDS);
    }
    let mut world = world.restored();
    assert_eq!(world.start_with_default(RAISED_SECONDS), [0; 0]);
    let version = FIRST_PROTOCOL;
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    assert_eq!(world.start_with_default(RAISED_SECONDS), [2]);
    // The leader may still have the old default.
    let mut world = world.restored();
    world.tick_with_default(599_999, OLD_SECONDS);
    let deadlines = ["a-3.1", "b-5", "c-3.1.1"].map(|client| world.deadline_ms(client));
    assert_eq!(deadlines, [Some(600_000), None, Some(600_000)]);
    world.tick_with_default(600_000, RAISED_SECONDS);
    assert_eq!(world.table.next_due_ms(), None);
}

#[test]
fn a_lowered_default_applies_from_the_next_connection() {
    let mut world = World::using(FIRST_PROTOCOL);
    world.visit("c", 4, RAISED_SECONDS);
    assert_eq!(world.start_with_default(OLD_SECONDS), [0; 0]);
    world.tick_with_default(100_000, OLD_SECONDS);
    world.now_ms = 100_000;
    assert!(world.visit("c", 4, OLD_SECONDS));
    assert_eq!(world.deadline_ms("c"), Some(160_000));
}

#[test]
fn a_deadline_that_passes_during_the_restart_ends_no_session_unless_a_member_may_be_older() {
    for version in [FIRST_PROTOCOL - 1, FIRST_PROTOCOL] {
        let mut world = World::using(version);
        for client in ["away", "back"] {
            world.visit(client, 4, OLD_SECONDS);
        }
        world.now_ms = 100_000;
        let is_back = world.visit("back", 4, RAISED_SECONDS);
        world.tick_with_default(100_000, RAISED_SECONDS);
        let is_kept = world.deadline_ms("away") == Some(600_000);
        assert_eq!([is_back, is_kept], [version == FIRST_PROTOCOL; 2]);
    }
}

#[test]
fn a_clean_session_still_ends_with_its_connection() {
    let mut world = World::using(FIRST_PROTOCOL);
    let claim = v1::ClaimSession {
        client_id: "c".into(),
        node_id: 1,
        clean_start: true,
        attributes: Some(v1::ClientAttributes {
            protocol_version: 4,
            ..Default::default()
        }),
        ..Default::default()
    };
    world.run(1, Kind::ClaimSession(claim));
    assert_eq!(world.start_with_default(RAISED_SECONDS), [0; 0]);
    assert!(!world.visit("c", 4, RAISED_SECONDS));
}

#[test]
fn a_fleet_is_extended_in_slices_takes_no_further_byte_and_needs_no_command_at_the_next_start() {
    let mut world = World::using(FIRST_PROTOCOL);
    for n in 0..2 * Slice::STEPS + 1 {
        world.visit(&format!("d{n}"), 4, OLD_SECONDS);
    }
    let bytes = world.table.sessions.bytes();
    let counts = world.start_with_default(RAISED_SECONDS);
    assert_eq!(counts, [Slice::STEPS, Slice::STEPS, 1]);
    assert_eq!(world.table.next_due_ms(), Some(600_000));
    assert_eq!(world.table.sessions.bytes(), bytes);
    assert_eq!(world.start_with_default(RAISED_SECONDS), [0; 0]);
}

pub(super) fn report_of_maximum(node_id: u64, session_expiry_max_seconds: u32) -> Kind {
    Kind::NodeSettings(v1::NodeSettings {
        node_id,
        session_expiry_max_seconds,
        ..Default::default()
    })
}

/// A client of MQTT 5 asks for 300 s and gets [`OLD_SECONDS`]. Its DISCONNECT may ask for another interval.
fn visit_with_wish(world: &mut World, client: &str, asked_at_disconnect: Option<u32>) {
    let claim = v1::ClaimSession {
        client_id: client.into(),
        node_id: 1,
        expiry_seconds: OLD_SECONDS,
        attributes: Some(v1::ClientAttributes {
            protocol_version: 5,
            asked_expiry_seconds: 300,
            ..Default::default()
        }),
        ..Default::default()
    };
    world.run(1, Kind::ClaimSession(claim));
    let release = v1::ReleaseSession {
        client_id: client.into(),
        epoch: world.session(client).epoch.0,
        expiry_seconds: asked_at_disconnect.map(|seconds| seconds.min(OLD_SECONDS)),
        asked_expiry_seconds: asked_at_disconnect
            .filter(|seconds| *seconds > OLD_SECONDS)
            .unwrap_or(0),
        ..Default::default()
    };
    world.run(1, Kind::ReleaseSession(release));
}

#[test]
fn a_raised_maximum_gives_a_session_the_interval_that_it_has_asked_for() {
    let mut world = World::using(18);
    visit_with_wish(&mut world, "of-18", Some(900));
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version: 19 }));
    world.visit("content", 5, OLD_SECONDS);
    for (client, asked) in [("same", None), ("more", Some(900)), ("less", Some(30))] {
        visit_with_wish(&mut world, client, asked);
    }
    world.run(1, report_of_maximum(1, RAISED_SECONDS));
    let mut world = world.restored();
    assert_eq!(world.start_with_default(OLD_SECONDS), [2]);
    world.run(1, report_of_maximum(1, 1));
    assert_eq!(world.start_with_default(OLD_SECONDS), [0; 0]);
    let clients = ["of-18", "content", "same", "more", "less"];
    let seconds = clients.map(|client| world.session(client).expiry_seconds);
    assert_eq!(seconds, [60, 60, 300, 600, 30]);
}

#[test]
fn a_tick_extends_a_session_for_which_a_node_has_a_higher_maximum() {
    let mut world = World::using(19);
    visit_with_wish(&mut world, "c", None);
    world.run(1, report_of_maximum(1, RAISED_SECONDS));
    for now_ms in (0..=61_000).step_by(500) {
        world.tick_with_default(now_ms, OLD_SECONDS);
    }
    assert_eq!(world.deadline_ms("c"), Some(300_000));
}
