//! Time in which the cluster does not serve counts for no session, and for all else.

use super::*;

/// The first protocol version under which an outage moves the deadlines of sessions.
const FIRST_PROTOCOL: u32 = 19;
const HOUR_SECONDS: u32 = 3_600;
const HOUR_MS: u64 = 3_600_000;
const MINUTE_MS: u64 = 60_000;

impl World {
    /// Proposes the `Tick`s of a leader up to this time. Returns their number.
    pub(super) fn serve_until(&mut self, end_ms: u64) -> usize {
        for ticks in 0.. {
            let times = [self.table.next_due_ms(), self.table.tick_owed_ms()];
            let next_ms = times.into_iter().flatten().min();
            let Some(next_ms) = next_ms.filter(|at_ms| *at_ms <= end_ms) else {
                self.now_ms = end_ms;
                return ticks;
            };
            self.tick(1, next_ms.max(self.now_ms));
        }
        unreachable!()
    }

    /// A session of an hour that has been offline for half of it.
    fn with_half_expired_session(version: u32) -> World {
        let mut world = World::using(version);
        world.visit("away", 5, HOUR_SECONDS);
        world.serve_until(HOUR_MS / 2);
        world
    }

    fn restart_after(&mut self, outage_ms: u64) {
        self.now_ms += outage_ms;
        let incarnation = self.table.nodes[&NodeId(1)].incarnation;
        assert_eq!(self.up(1, incarnation + 1), Outcome::NodeUp);
    }
}

#[test]
fn an_outage_moves_a_deadline_and_does_not_restart_it() {
    let mut world = World::with_half_expired_session(FIRST_PROTOCOL);
    let bytes = world.table.bytes();
    world.restart_after(3 * HOUR_MS);
    let mut restored = world.restored();
    assert_eq!(restored.table.hash(), world.table.hash());
    assert_eq!(restored.table.bytes(), bytes);
    assert_eq!(restored.session("away").disconnected_at_ms, 0);
    restored.serve_until(4 * HOUR_MS - 1);
    assert_eq!(restored.deadline_ms("away"), Some(4 * HOUR_MS));
    restored.serve_until(4 * HOUR_MS);
    assert_eq!(restored.table.session("away"), None);
}

#[test]
fn the_first_command_after_an_outage_finds_the_session_unless_a_member_may_be_older() {
    for version in [FIRST_PROTOCOL - 1, FIRST_PROTOCOL] {
        let mut claimed = World::with_half_expired_session(version);
        let mut ticked = claimed.clone();
        claimed.now_ms = 3 * HOUR_MS;
        let is_resumed = claimed.visit("away", 5, HOUR_SECONDS);
        ticked.tick(1, 3 * HOUR_MS);
        let is_kept = ticked.table.session("away").is_some();
        assert_eq!([is_resumed, is_kept], [version == FIRST_PROTOCOL; 2]);
    }
}

#[test]
fn a_short_outage_counts_by_the_report_of_the_leader() {
    let mut world = World::with_half_expired_session(FIRST_PROTOCOL);
    let tick = v1::Tick {
        now_ms: world.now_ms + 5_000,
        is_after_outage: true,
        ..Default::default()
    };
    // The second one has nothing left to report.
    for _ in 0..2 {
        world.run(1, Kind::Tick(tick));
        assert_eq!(world.deadline_ms("away"), Some(HOUR_MS + 5_000));
    }
}

#[test]
fn a_session_gets_only_the_part_of_an_outage_that_follows_its_disconnect() {
    let mut world = World::using(FIRST_PROTOCOL);
    let epochs = ["before", "during", "killed"].map(|client| world.claim(1, client, false, 60).0);
    // Without a majority, the releases wait. A command from the middle of the outage overtakes them.
    world.now_ms = 2 * HOUR_MS;
    world.visit("other", 5, 60);
    world.now_ms = 3 * HOUR_MS;
    world.visit("other", 5, 60);
    world.now_ms = 0;
    world.release(1, "before", epochs[0], true);
    world.now_ms = HOUR_MS;
    world.release(1, "during", epochs[1], true);
    world.restart_after(2 * HOUR_MS);
    for client in ["before", "during", "killed"] {
        let deadline_ms = world.deadline_ms(client);
        assert_eq!(deadline_ms, Some(3 * HOUR_MS + MINUTE_MS), "{client}");
    }
}

#[test]
fn a_gateway_that_is_off_each_night_expires_its_sessions() {
    let mut world = World::using(FIRST_PROTOCOL);
    world.visit("away", 5, 40 * HOUR_SECONDS);
    for is_kept in [true, true, false] {
        world.serve_until(world.now_ms + 16 * HOUR_MS);
        world.restart_after(8 * HOUR_MS);
        assert_eq!(world.table.session("away").is_some(), is_kept);
    }
}

#[test]
fn the_delay_of_a_will_keeps_real_time() {
    let mut world = World::using(FIRST_PROTOCOL);
    let (epoch, ..) = world.claim_with_will(1, "c", false, HOUR_SECONDS, Some(600));
    world.release(1, "c", epoch, false);
    assert_eq!(wills(&world.tick(1, 3 * HOUR_MS)), 1);
    assert_eq!(world.table.next_due_ms(), Some(4 * HOUR_MS));
}

#[test]
fn an_idle_cluster_needs_a_tick_a_minute_and_none_without_a_persistent_session() {
    let mut world = World::using(FIRST_PROTOCOL);
    world.claim(1, "clean", true, 0);
    assert_eq!(world.serve_until(HOUR_MS), 0);
    world.visit("away", 5, 2 * HOUR_SECONDS);
    assert_eq!(world.serve_until(2 * HOUR_MS), 60);
    assert_eq!(world.deadline_ms("away"), Some(3 * HOUR_MS));
    world.serve_until(3 * HOUR_MS);
    assert_eq!(world.table.tick_owed_ms(), None);
}

#[test]
fn the_sessions_of_an_older_protocol_are_covered_from_the_upgrade_on() {
    let mut world = World::with_half_expired_session(FIRST_PROTOCOL - 1);
    let version = FIRST_PROTOCOL;
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    world.serve_until(world.now_ms);
    world.restart_after(3 * HOUR_MS);
    assert_eq!(world.deadline_ms("away"), Some(4 * HOUR_MS));
}

#[test]
fn a_backup_keeps_the_moved_deadline_whatever_outages_the_importing_cluster_has_had() {
    let mut world = World::with_half_expired_session(FIRST_PROTOCOL);
    world.restart_after(3 * HOUR_MS);
    let mut other = World::using(FIRST_PROTOCOL);
    other.visit("own", 5, HOUR_SECONDS);
    other.restart_after(world.now_ms);
    let now_ms = world.now_ms;
    let queues = crate::queues::Queues::default();
    for kind in world.table.freeze().backup(&queues, now_ms) {
        let item = Some(v1::BackupItem { kind: Some(kind) });
        other.run(1, Kind::Restore(v1::Restore { item, now_ms }));
    }
    assert_eq!(other.deadline_ms("away"), Some(4 * HOUR_MS));
}
