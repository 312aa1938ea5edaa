//! The recipients of a will.

use super::*;

fn due(events: Vec<TableEvent>) -> Vec<DueWill> {
    let dues = events.into_iter().filter_map(|event| match event {
        TableEvent::WillDue(due) => Some(due),
        _ => None,
    });
    dues.collect()
}

/// Ends a session with a will on this node.
fn ends_on(world: &mut World, node: u64) -> DueWill {
    let (epoch, ..) = world.claim_with_will(node, "dies", true, 0, Some(0));
    let (_, events) = world.release(node, "dies", epoch, false);
    due(events).remove(0)
}

fn joins(world: &mut World, node: u64, client: &str, expiry: u32) -> u64 {
    let (epoch, ..) = world.claim(node, client, true, expiry);
    world.subscribe(node, client, epoch, "will", "group");
    epoch
}

fn names(will: &DueWill) -> Vec<&str> {
    will.chosen
        .iter()
        .map(|chosen| &*chosen.client_id)
        .collect()
}

#[test]
fn the_members_of_a_share_group_take_turns() {
    let mut world = World::with_nodes(&[1, 2]);
    for (node, client) in [(1, "a"), (2, "b"), (1, "c")] {
        joins(&mut world, node, client, 0);
    }
    let mut chosen: Vec<_> = (0..12)
        .flat_map(|_| {
            let will = ends_on(&mut world, 1);
            will.chosen.into_iter().map(|chosen| chosen.client_id)
        })
        .collect();
    assert_eq!(chosen.len(), 12, "one member for each will");
    chosen.sort();
    chosen.dedup();
    assert_eq!(chosen.len(), 3, "{chosen:?}");
}

#[test]
fn an_offline_member_is_chosen_only_if_none_is_connected() {
    let mut world = World::with_nodes(&[1, 2]);
    let waits = joins(&mut world, 1, "waits", 60);
    world.release(1, "waits", waits, true);
    assert_eq!(names(&ends_on(&mut world, 1)), ["waits"]);
    joins(&mut world, 2, "connected", 0);
    for _ in 0..4 {
        assert_eq!(names(&ends_on(&mut world, 1)), ["connected"]);
    }
}

/// A client can be a member of a share group that matches its own will topic.
#[test]
fn the_will_of_a_group_member_goes_to_another_member() {
    let mut world = World::with_nodes(&[1, 2]);
    joins(&mut world, 2, "stays", 0);
    let shares = |world: &mut World, expiry| {
        let (epoch, ..) = world.claim_with_will(1, "goes", true, expiry, Some(0));
        world.subscribe(1, "goes", epoch, "will", "group");
        epoch
    };
    for expiry in [0, 60, 0, 60] {
        // An odd number of entries per round, so that the choice would alternate between the members.
        world.tick(1, 0);
        let epoch = shares(&mut world, expiry);
        let (_, events) = world.release(1, "goes", epoch, false);
        assert_eq!(names(&due(events)[0]), ["stays"], "its connection is lost");
        shares(&mut world, expiry);
        let (_, _, events) = world.claim(2, "goes", true, 60);
        assert_eq!(names(&due(events)[0]), ["stays"], "its session begins anew");
    }
}

#[test]
fn a_dead_nodes_members_are_not_chosen_while_another_member_is_connected() {
    let mut world = World::with_nodes(&[1, 2, 3]);
    joins(&mut world, 3, "dead", 60);
    joins(&mut world, 2, "alive", 0);
    world.claim_with_will(3, "dies", true, 0, Some(0));
    let node = world.table.nodes().find(|(id, _)| id.0 == 3);
    let down = v1::NodeDown {
        node_id: 3,
        incarnation: node.expect("node 3").1.incarnation,
        ..Default::default()
    };
    let (_, events) = world.run(1, Kind::NodeDown(down));
    let wills = due(events);
    assert_eq!(wills.len(), 1);
    assert_eq!(names(&wills[0]), ["alive"]);
    assert_eq!(wills[0].nodes, [NodeId(1), NodeId(2)], "it hears too late");
}

#[test]
fn every_node_that_is_up_delivers_a_will() {
    let mut world = World::with_nodes(&[1, 2, 3]);
    let will = ends_on(&mut world, 2);
    assert_eq!(will.nodes, [NodeId(1), NodeId(2), NodeId(3)]);
    assert!(will.chosen.is_empty());
}

fn starts_anew(world: &mut World, node: u64, incarnation: u64) -> Vec<TableEvent> {
    let up = v1::NodeUp {
        node_id: node,
        incarnation,
        now_ms: world.now_ms,
        ..Default::default()
    };
    world.run(node, Kind::NodeUp(up)).1
}

/// The clients whose wills some node is to publish now.
fn left_to_one_node(world: &World) -> Vec<&str> {
    let nodes = world.table.nodes();
    let due = nodes.flat_map(|(node, _)| world.table.delayed_due_for(node));
    let mut clients: Vec<_> = due
        .inspect(|delayed| assert!(delayed.is_will))
        .map(|delayed| delayed.message.client_id.as_str())
        .collect();
    clients.sort();
    clients
}

/// The node was never declared down. A log from before protocol version 6 must keep this effect.
#[test]
fn wills_of_a_restarted_node_are_assigned_to_one_node_that_is_up() {
    for nodes in [&[1][..], &[1, 2, 3]] {
        let mut world = World::with_nodes(nodes);
        for (client, expiry, delay) in [("a", 0, 0), ("b", 60, 0), ("c", 0, 9), ("late", 60, 5)] {
            world.claim_with_will(1, client, true, expiry, Some(delay));
        }
        let events = starts_anew(&mut world, 1, 2);
        assert!(events.contains(&TableEvent::DelayedDue));
        assert_eq!(due(events).len(), 0);
        assert_eq!(left_to_one_node(&world), ["a", "b", "c"]);
        starts_anew(&mut world, 1, 3);
        assert_eq!(left_to_one_node(&world), ["a", "b", "c"], "once");
        let late = due(world.tick(1, 5_000));
        assert_eq!(late.len(), 1);
        assert!(late[0].nodes.contains(&NodeId(1)));
    }
}

#[test]
fn the_wills_of_a_large_group_visit_each_member_a_few_times() {
    const MEMBERS: usize = 2_000;
    let mut world = World::with_nodes(&[1, 2]);
    let mut claims = Vec::new();
    for client in (0..MEMBERS).map(|number| number.to_string()) {
        let node = 1 + claims.len() as u64 % 2;
        let (epoch, ..) = world.claim_with_will(node, &client, true, 60, Some(0));
        world.subscribe(node, &client, epoch, "will", "group");
        claims.push((client, epoch));
    }
    MEMBERS_VISITED.set(0);
    let mut count = due(world.down(1, 2)).len();
    for (client, epoch) in claims.iter().step_by(2) {
        count += due(world.release(1, client, *epoch, false).1).len();
    }
    assert_eq!(count, MEMBERS);
    assert!(
        MEMBERS_VISITED.get() < 6 * MEMBERS,
        "{}",
        MEMBERS_VISITED.get()
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// All versions must choose the same member: the one that a scan of the whole group finds.
    #[test]
    fn a_large_group_chooses_as_a_scan_does(
        steps in prop::collection::vec((0..40_u8, 0..60_u64, 1..=3_u64, any::<bool>()), 1..150),
        are_connected in any::<bool>(),
    ) {
        use raftmq_mqtt::share::{Choice, candidates};
        let mut world = World::with_nodes(&[1, 2, 3]);
        for number in 0..60 {
            let (node, client) = (1 + number % 3, number.to_string());
            let (epoch, ..) = world.claim_with_will(node, &client, true, 60, Some(0));
            world.subscribe(node, &client, epoch, "will", "group");
            if !are_connected {
                world.release(node, &client, epoch, true);
            }
        }
        for (step, number, node, flag) in steps {
            let client = number.to_string();
            let epoch = world.table.session(&client).map_or(0, |session| session.epoch.0);
            let node = if world.table.is_node_up(NodeId(node)) { node } else { 1 };
            match step {
                0 => _ = world.down(1, 3),
                1 => _ = world.up(3, world.index),
                2..=12 => _ = world.claim_with_will(node, &client, step == 2, 60, Some(0)),
                13..=15 => _ = world.claim_with_will(node, &client, false, 0, Some(0)),
                16..=22 => _ = world.subscribe(1, &client, epoch, "will", "group"),
                _ => _ = world.release(1, &client, epoch, flag),
            }
            let turn = world.index;
            let will = world.table.due_will(Arc::new(message("will", "gone")), turn);
            let table = &world.table;
            let able = table.share_members("will", "group").filter(|member| {
                table.is_node_up(member.node) || world.session(member.client_id).is_persistent
            });
            let scanned = candidates(Vec::from_iter(able), |member| member.connected);
            let expected = Choice::in_turn(turn).among(&scanned).map(|member| &**member.client_id);
            prop_assert_eq!(names(&will), Vec::from_iter(expected));
        }
    }
}
