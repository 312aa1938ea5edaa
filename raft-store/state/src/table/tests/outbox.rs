//! The outbox: which queues get a due will or delayed message, and that each gets it once.

use std::assert_matches;

use super::*;
use crate::queues::{Options, Path, Target};

const NO_LOCAL: u32 = 1 << 2;
const AS_PUBLISHED: u32 = 1 << 3;

fn on_topic(client: &str, qos: u32) -> Option<Message> {
    Some(Message {
        client_id: client.into(),
        qos,
        retain: true,
        ..message("t", "x")
    })
}

/// Adds a subscription. `filter` may begin with a share name and a slash.
fn subscribes(world: &mut World, client: &str, filter: &str, options: u32, id: u32) {
    let (share, filter) = filter.split_once('/').unwrap_or(("", filter));
    let subscribe = v1::Subscribe {
        client_id: client.into(),
        epoch: world.session(client).epoch.0,
        subscriptions: vec![v1::Subscription {
            filter: filter.into(),
            share: share.into(),
            options,
            id,
            limit: 0,
        }],
        ..Default::default()
    };
    let (outcome, _) = world.run(1, Kind::Subscribe(subscribe));
    assert_matches!(outcome, Outcome::Subscribed { .. });
}

/// Creates a persistent session with one subscription.
fn listens(world: &mut World, node: u64, client: &str, filter: &str, options: u32) -> SessionId {
    world.claim(node, client, true, 60);
    subscribes(world, client, filter, options, 0);
    world.session(client).id
}

fn connects_with_will(world: &mut World, node_id: u64, client: &str, qos: u32) {
    let claim = v1::ClaimSession {
        client_id: client.into(),
        node_id,
        expiry_seconds: 60,
        will: Some(Will {
            message: on_topic(client, qos),
            delay_seconds: 0,
        }),
        ..Default::default()
    };
    world.run(node_id, Kind::ClaimSession(claim));
}

fn dies(world: &mut World, client: &str, qos: u32) -> Vec<TableEvent> {
    connects_with_will(world, 1, client, qos);
    let epoch = world.session(client).epoch.0;
    world.release(1, client, epoch, false).1
}

fn delayed(due_ms: u64) -> v1::DelayPublish {
    v1::DelayPublish {
        message: on_topic("publisher", 1),
        due_ms,
        messages_max: 100,
        by_api: false,
        user: String::new(),
    }
}

fn forget(world: &mut World, upto: u64) {
    let (outcome, _) = world.run(1, Kind::ForgetOutgoing(v1::ForgetOutgoing { upto }));
    assert_eq!(outcome, Outcome::OutgoingForgotten);
}

fn places_after(world: &World, place: u64) -> Vec<u64> {
    world.table.outbox_after(place).map(|o| o.place).collect()
}

/// The targets of all messages in the outbox.
fn all_targets(world: &World) -> Vec<Target<'_>> {
    let mut all = Vec::new();
    for outgoing in world.table.outbox_after(0) {
        let mut bytes = &outgoing.targets[..];
        while !bytes.is_empty() {
            all.push(Target::take(&mut bytes).expect("a target"));
        }
    }
    all
}

fn target(session: SessionId, qos: u8, group: &str) -> Target<'_> {
    Target {
        session,
        path: Path::Queue,
        options: Options {
            qos,
            group,
            ..Options::default()
        },
    }
}

#[test]
fn a_will_goes_to_the_queues_of_persistent_subscribers_with_qos_1_or_2() {
    let mut world = World::formed(&[1, 2]);
    world.claim(1, "ordinary", true, 0);
    subscribes(&mut world, "ordinary", "t", 2, 0);
    listens(&mut world, 1, "at-most-once", "t", 0);
    assert!(!dies(&mut world, "dies", 2).contains(&TableEvent::Outgoing));
    let here = listens(&mut world, 1, "here", "t", 1);
    let away = listens(&mut world, 2, "away", "#", 2);
    world.down(1, 2);
    assert!(!dies(&mut world, "dies", 0).contains(&TableEvent::Outgoing));
    for qos in [1, 2] {
        let events = dies(&mut world, "dies", qos);
        assert_eq!(events.last(), Some(&TableEvent::Outgoing));
        assert_eq!(wills(&events), 1, "for the other subscribers");
    }
    listens(&mut world, 1, "late", "t", 1);
    let expected = [(here, 1), (away, 1), (here, 1), (away, 2)];
    assert_eq!(
        all_targets(&world),
        expected.map(|(id, qos)| target(id, qos, ""))
    );
}

/// [MQTT-3.3.4-2], [MQTT-3.3.4-3], [MQTT-3.8.3-3]
#[test]
fn overlapping_subscriptions_become_one_target_and_no_local_excludes_the_own_will() {
    let mut world = World::formed(&[1]);
    let session = listens(&mut world, 1, "c", "t", 1);
    subscribes(&mut world, "c", "#", 0, 6);
    subscribes(&mut world, "c", "+", 2 | NO_LOCAL | AS_PUBLISHED, 5);
    dies(&mut world, "other", 2);
    dies(&mut world, "c", 2);
    let ids = [5, 6].map(u32::to_le_bytes);
    let (mut of_other, mut own) = (target(session, 2, ""), target(session, 1, ""));
    of_other.options.retain = true;
    of_other.options.packed_ids = &ids;
    own.options.packed_ids = &ids[1..];
    assert_eq!(all_targets(&world), [of_other, own]);
}

#[test]
fn a_chosen_member_gets_a_will_either_from_its_queue_or_from_its_node() {
    let mut world = World::formed(&[1, 2]);
    let away = listens(&mut world, 2, "away", "a/t", 1);
    listens(&mut world, 1, "at-most-once", "b/t", 0);
    world.claim(1, "ordinary", true, 0);
    subscribes(&mut world, "ordinary", "c/t", 1, 0);
    world.down(1, 2);
    let events = dies(&mut world, "dies", 1);
    let TableEvent::WillDue(will) = &events[0] else {
        panic!("{events:?}");
    };
    let chosen: Vec<_> = will.chosen.iter().map(|m| &*m.client_id).collect();
    assert_eq!(chosen, ["at-most-once", "ordinary"]);
    assert_eq!(all_targets(&world), [target(away, 1, "a/t")]);
}

#[test]
fn a_member_that_dies_with_the_same_node_does_not_count_as_connected() {
    for skipped in 0..2 {
        let mut world = World::formed(&[1, 2]);
        let alive = listens(&mut world, 1, "alive", "g/t", 1);
        connects_with_will(&mut world, 2, "ends-first", 1);
        listens(&mut world, 2, "ends-later", "g/t", 1);
        // The choice among two members depends on the log index.
        world.index += skipped;
        world.down(1, 2);
        assert_eq!(all_targets(&world), [target(alive, 1, "g/t")]);
    }
}

#[test]
fn a_delayed_message_enters_the_outbox_once_and_without_its_share_groups() {
    let mut world = World::formed(&[1, 2]);
    let by_api = v1::DelayPublish {
        by_api: true,
        ..delayed(10)
    };
    for delay in [delayed(20), by_api] {
        world.run(1, Kind::DelayPublish(delay));
    }
    let session = listens(&mut world, 1, "c", "t", 1);
    listens(&mut world, 1, "member", "g/t", 1);
    assert_eq!(world.tick(1, 9), []);
    assert_eq!(
        world.tick(1, 20),
        [TableEvent::DelayedDue, TableEvent::Outgoing]
    );
    // The messages are assigned anew, whichever node had them.
    world.down(1, 2);
    world.up(2, 2);
    world.down(2, 1);
    world.tick(2, 30);
    let world = world.restored();
    let kinds: Vec<_> = world.table.outbox_after(0).map(|o| o.kind).collect();
    assert_eq!(kinds, [OutgoingKind::DelayedByApi, OutgoingKind::Delayed]);
    assert_eq!(all_targets(&world), [target(session, 1, ""); 2]);
    assert_eq!(world.table.last_outgoing_will("publisher"), None);
}

#[test]
fn the_founding_sends_out_the_due_delayed_messages_and_no_past_will() {
    let mut world = World::with_nodes(&[1]);
    listens(&mut world, 1, "c", "t", 1);
    dies(&mut world, "dies", 1);
    world.run(1, Kind::DelayPublish(delayed(10)));
    world.run(1, Kind::DelayPublish(delayed(20)));
    assert_eq!(world.tick(1, 10), [TableEvent::DelayedDue]);
    assert_eq!(world.form_queues(1, "members"), [TableEvent::Outgoing]);
    assert_eq!(world.form_queues(1, "members"), []);
    assert_eq!(places_after(&world, 0), [1]);
}

/// One node restarts before the founding, one after it, and one never.
#[test]
fn wills_of_connections_that_were_open_at_the_upgrade_reach_inherited_queues_once() {
    let mut world = World::with_nodes(&[1, 2, 3]);
    let mut inherited = target(listens(&mut world, 3, "c", "t", 1), 1, "");
    inherited.path = Path::InheritedQueue("c");
    let clients = ["before", "after", "never"];
    for (node, client) in (1..).zip(clients) {
        connects_with_will(&mut world, node, client, 1);
    }
    world.up(1, 2);
    world.form_queues(1, "members");
    world.up(2, 2);
    world.down(1, 3);
    world.up(1, 3);
    assert_eq!(all_targets(&world), [inherited; 3]);
    let places = clients.map(|client| world.table.last_outgoing_will(client));
    assert_eq!(places, [Some(1), Some(2), Some(3)]);
}

#[test]
fn forgetting_keeps_later_messages_and_no_place_is_used_again() {
    let mut world = World::formed(&[1]);
    listens(&mut world, 1, "c", "t", 1);
    for client in ["a", "b", "a"] {
        dies(&mut world, client, 1);
    }
    assert_eq!(places_after(&world, 1), [2, 3]);
    let (frozen, hash) = (world.table.freeze(), world.table.hash());
    forget(&mut world, 2);
    forget(&mut world, 1);
    assert_eq!(frozen.hash(), hash);
    for mut world in [world.restored(), world] {
        assert_eq!(places_after(&world, 0), [3]);
        let places = ["a", "b"].map(|client| world.table.last_outgoing_will(client));
        assert_eq!(places, [Some(3), None]);
        forget(&mut world, u64::MAX);
        let mut world = world.restored();
        dies(&mut world, "b", 1);
        assert_eq!(places_after(&world, 0), [4]);
    }
}

#[test]
fn a_table_from_a_snapshot_encodes_the_targets_in_the_same_order() {
    let mut world = World::formed(&[1, 2]);
    for number in 0..12 {
        listens(&mut world, 1 + number % 2, &format!("c{number}"), "t", 1);
    }
    for filter in ["z/t", "a/t"] {
        subscribes(&mut world, "c0", filter, 1, 0);
    }
    let mut twin = world.restored();
    assert_eq!(dies(&mut world, "dies", 1), dies(&mut twin, "dies", 1));
    assert_eq!(all_targets(&world).len(), 14);
    assert_eq!(all_targets(&world), all_targets(&twin));
}

#[test]
fn the_outbox_and_the_founding_are_part_of_the_hash() {
    let mut table = World::formed(&[1]).table;
    let mut hashes = BTreeSet::from([table.hash()]);
    table
        .outbox
        .push(Arc::default(), OutgoingKind::Will, b"targets");
    assert!(hashes.insert(table.hash()));
    table.outbox.forget(1);
    assert!(hashes.insert(table.hash()));
    table.queues_formed = None;
    assert!(hashes.insert(table.hash()));
}

/// Five clients with a queued subscription that matches `t`, and two without. Three of the five make a slice.
fn world_of_broadcasts() -> World {
    let mut world = World::formed(&[1, 2]);
    world.table.set_broadcast_sizes(BroadcastSizes {
        subscriptions_min: 6,
        slice: 3,
    });
    for (node, client, filter, qos) in [
        (2, "a", "t", 1),
        (1, "b", "#", 2),
        (1, "c", "t", 1),
        (1, "c0", "t", 0),
        (2, "d", "+", 1),
        (1, "e", "t", 1),
    ] {
        listens(&mut world, node, client, filter, qos);
    }
    world.claim(1, "ordinary", true, 0);
    subscribes(&mut world, "ordinary", "t", 1, 0);
    subscribes(&mut world, "c", "#", 1, 0);
    subscribes(&mut world, "e", "#", 0, 0);
    world
}

#[test]
fn a_will_for_many_queues_names_none_of_them_once_all_members_know_broadcasts() {
    let mut world = world_of_broadcasts();
    dies(&mut world, "publisher", 1);
    assert_eq!(all_targets(&world).len(), 5);
    forget(&mut world, 1);
    let version = 12;
    world.run(1, Kind::UseProtocol(v1::UseProtocol { version }));
    dies(&mut world, "publisher", 1);
    assert_eq!(all_targets(&world), [Target::subscribers(world.index - 1)]);
    assert!(world.table.is_broadcast("t") && !world.table.is_broadcast("u"));
}

#[test]
fn the_slices_of_a_broadcast_have_each_client_once_although_clients_move() {
    let mut world = world_of_broadcasts();
    let slice = |world: &World, after: &str| {
        let mut found = Vec::new();
        let upto =
            (world.table).broadcast_slice("t", after, |one| found.push(one.client_id.to_string()));
        (found.concat(), upto)
    };
    assert_eq!(slice(&world, ""), ("abcc".into(), Some("c".into())));
    world.claim(1, "a", false, 60);
    world.claim(2, "e", false, 60);
    for world in [&world, &world.restored()] {
        assert_eq!(slice(world, "c"), ("dee".into(), None));
    }
}

/// The subscriptions of `t` that a route names, and the numbers of the absent direct ones and of all absent ones.
fn in_crowd(world: &World, lists: Selection, node: Option<NodeId>) -> (String, Option<[usize; 2]>) {
    let mut found = Vec::new();
    let absent = (world.table).for_each_in_crowd("t", (lists, node), "kept-", |one| {
        found.push(format!("{}:{}", one.client_id, one.options));
    });
    found.sort();
    let counts = absent.map(|it| [Selection::Direct, Selection::All].map(|lists| it.of(lists)));
    (found.join(" "), counts)
}

fn leave(world: &mut World, clients: &[&str]) {
    for client in clients {
        let epoch = world.session(client).epoch.0;
        world.release(1, client, epoch, true);
    }
}

#[test]
fn the_direct_subscribers_have_a_queued_subscription_only_if_it_overlaps() {
    let mut world = world_of_broadcasts();
    leave(&mut world, &["c0"]);
    assert!(world.table.is_crowded("t") && !world.table.is_crowded("u"));
    let named = "c0:0 e:0 e:1 ordinary:1".to_owned();
    assert_eq!(in_crowd(&world, Selection::Direct, None), (named, None));
}

#[test]
fn many_offline_subscribers_are_only_counted_unless_they_have_a_kept_name() {
    let mut world = world_of_broadcasts();
    let sleepers = ["kept-1", "s1", "s2", "s3", "s4"];
    for client in sleepers {
        listens(&mut world, 1, client, "t", 0);
    }
    leave(&mut world, &sleepers);
    leave(&mut world, &["b", "c", "c0"]);
    let named = "e:0 e:1 kept-1:0 ordinary:1".to_owned();
    for (lists, node, absent) in [
        (Selection::All, Some(NodeId(1)), [5, 8]),
        (Selection::Direct, Some(NodeId(1)), [5, 5]),
        (Selection::Direct, None, [5, 5]),
    ] {
        assert_eq!(in_crowd(&world, lists, node), (named.clone(), Some(absent)));
    }
    let slice = |after: &str| {
        let (mut found, place) = (String::new(), (Selection::Direct, NodeId(1)));
        let is_meant = |client_id: &str| client_id != "s2";
        let upto = (world.table).slice_on_node("t", place, after, is_meant, |one| {
            found += one.client_id;
        });
        (found, upto)
    };
    assert_eq!(slice("kept-1"), ("ordinarys1".into(), Some("s2".into())));
    assert_eq!(slice("s2"), ("s3s4".into(), None));
}
