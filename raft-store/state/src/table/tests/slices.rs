//! No entry does more than one slice of the work that grows with the number of sessions.

use super::*;
use crate::Slice;

/// The first protocol version under which the table works in slices.
const FIRST_PROTOCOL: u32 = 12;

const DEVICES: usize = 3 * Slice::STEPS + 7;

fn world_of(version: u32) -> World {
    let mut world = World::formed(&[1, 2, 3]);
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    world.now_ms = 1_000;
    world
}

/// Devices that are connected to node 2, each with a will.
fn connected_fleet(version: u32) -> World {
    let mut world = world_of(version);
    for n in 0..DEVICES {
        world.claim_with_will(2, &format!("d{n}"), false, 60, Some(0));
    }
    world
}

/// Offline devices with one subscription each, which all expire at 61 s.
fn sleeping_fleet(version: u32) -> World {
    let mut world = world_of(version);
    for client in (0..DEVICES).map(|n| format!("d{n}")) {
        let (epoch, ..) = world.claim(2, &client, false, 60);
        world.subscribe(2, &client, epoch, &client, "");
        world.release(2, &client, epoch, true);
    }
    world
}

/// The events of each `Tick` that the leader would propose at this time.
fn ticks(world: &mut World, now_ms: u64) -> Vec<Vec<TableEvent>> {
    let mut all = Vec::new();
    while world.table.next_due_ms().is_some_and(|due| due <= now_ms) {
        assert!(all.len() < 100, "no progress");
        all.push(world.tick(1, now_ms));
    }
    all
}

fn ended(events: &[TableEvent]) -> usize {
    let is_end = |event: &&TableEvent| matches!(event, TableEvent::SessionEnded { .. });
    events.iter().filter(is_end).count()
}

fn reported(events: &[TableEvent]) -> usize {
    let count = |event: &TableEvent| match event {
        TableEvent::ConnectionsLost { clients, .. } => clients.len(),
        _ => 0,
    };
    events.iter().map(count).sum()
}

#[test]
fn sessions_that_expire_at_the_same_moment_end_in_equal_slices_on_all_nodes() {
    let mut world = sleeping_fleet(FIRST_PROTOCOL);
    assert_eq!(ended(&world.tick(1, 61_000)), Slice::STEPS / 2);
    let mut other = world.restored();
    for world in [&mut world, &mut other] {
        world.tick(1, 61_000);
    }
    assert_eq!(world.table.hash(), other.table.hash());
    let counts = Vec::from_iter(ticks(&mut world, 61_000).iter().map(|it| ended(it)));
    assert_eq!(counts, [1_024, 1_024, 1_024, 1_024, 7]);
    assert_eq!((world.table.session_count(), world.routes().len()), (0, 0));
}

#[test]
fn an_expired_session_that_waits_for_its_slice_cannot_be_resumed() {
    let mut world = sleeping_fleet(FIRST_PROTOCOL);
    world.tick(1, 61_000);
    assert!(world.table.session("d999").is_some());
    assert!(!world.claim(1, "d999", false, 60).1);
}

#[test]
fn an_earlier_protocol_does_all_the_work_in_one_entry() {
    let mut world = sleeping_fleet(FIRST_PROTOCOL - 1);
    assert_eq!(ended(&world.tick(1, 61_000)), DEVICES);
    assert_eq!(
        wills(&connected_fleet(FIRST_PROTOCOL - 1).down(1, 2)),
        DEVICES
    );
}

#[test]
fn retained_messages_expire_in_slices() {
    let mut world = world_of(FIRST_PROTOCOL);
    for n in 0..DEVICES {
        let message = Some(Message {
            expiry_seconds: Some(1),
            ..message(&n.to_string(), "state")
        });
        world.run(1, Kind::SetRetained(v1::SetRetained { message, epoch: 0 }));
    }
    assert_eq!(ticks(&mut world, 1_000).len(), 4);
    assert_eq!(world.table.counts(NodeId(1)).retained, 0);
}

#[test]
fn the_connections_of_a_node_end_in_slices_with_each_will_once() {
    for (by, reports) in [(1, DEVICES), (2, 0)] {
        let mut world = connected_fleet(FIRST_PROTOCOL);
        let first = world.down(by, 2);
        let mut other = world.restored();
        let all = [vec![first], ticks(&mut world, 5_000)].concat();
        assert!(all.iter().all(|it| wills(it) <= Slice::STEPS / 4));
        let all = all.concat();
        assert_eq!((wills(&all), reported(&all)), (DEVICES, reports));
        let mut sessions = world.table.sessions_from(None);
        assert!(sessions.all(|it| !it.connected && it.disconnected_at_ms == 1_000));
        ticks(&mut other, 5_000);
        assert_eq!(world.table.hash(), other.table.hash());
    }
}

#[test]
fn a_client_that_returns_before_its_slice_has_its_will_published_once_and_stays_connected() {
    let mut world = connected_fleet(FIRST_PROTOCOL);
    let (first, last) = (world.down(1, 2), format!("d{}", DEVICES - 1));
    let (epoch, is_present, events) = world.claim(3, &last, false, 60);
    assert!(is_present && wills(&events) == 1);
    let rest = ticks(&mut world, 1_000).concat();
    assert_eq!(wills(&first) + wills(&rest), DEVICES - 1);
    assert!(world.session(&last).connected && world.table.has_connection(Epoch(epoch)));
}

#[test]
fn no_connection_outlasts_the_return_or_removal_of_its_node_or_a_recovery() {
    let mut down = connected_fleet(FIRST_PROTOCOL);
    down.down(1, 2);
    down.now_ms = 9_000;
    let [mut returned, mut removed, mut recovered] = [down.clone(), down.clone(), down];
    returned.up(2, 2);
    let (node_id, incarnation) = (2, 1);
    removed.run(
        1,
        Kind::ForgetNode(v1::ForgetNode {
            node_id,
            incarnation,
        }),
    );
    recovered.table.recover(&Recovery {
        index: recovered.index + 1,
        now_ms: 1_000,
        node: NodeId(1),
        raft_id: 1,
        members: Vec::new(),
        last_forwarded: 0,
    });
    for world in [returned, removed, recovered] {
        let mut sessions = world.table.sessions_from(None);
        assert!(sessions.all(|it| !it.connected && it.disconnected_at_ms == 1_000));
        assert_eq!(world.table.connected().count(), 0);
    }
}
