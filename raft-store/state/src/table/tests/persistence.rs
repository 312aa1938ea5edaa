//! The id and kind of a session, the founding of the queues, and the routes that depend on them.

use super::*;

fn claim(clean_start: bool, expiry_seconds: u32) -> Kind {
    Kind::ClaimSession(v1::ClaimSession {
        client_id: "c".into(),
        node_id: 1,
        clean_start,
        expiry_seconds,
        ..Default::default()
    })
}

fn release(world: &World, expiry_seconds: Option<u32>) -> Kind {
    Kind::ReleaseSession(v1::ReleaseSession {
        client_id: "c".into(),
        epoch: world.session("c").epoch.0,
        expiry_seconds,
        ..Default::default()
    })
}

#[test]
fn a_resumed_session_keeps_its_id_and_stays_persistent_until_it_ends() {
    let mut world = World::formed(&[1, 2]);
    let (first, ..) = world.claim(2, "c", true, 60);
    let (outcome, _) = world.run(1, claim(false, 0));
    let Outcome::Claimed {
        session,
        is_persistent,
        ..
    } = outcome
    else {
        panic!("{outcome:?}");
    };
    assert_eq!((session, is_persistent), (SessionId(first), true));
    assert_eq!(world.restored().session("c"), world.session("c"));
    assert!(world.table.has_persistent_sessions());
    world.run(1, release(&world, None));
    assert!(!world.table.has_persistent_sessions());
}

#[test]
fn a_new_session_of_the_same_client_has_its_own_id_and_kind() {
    let mut world = World::formed(&[1]);
    for (clean_start, expiry) in [(true, 60), (true, 60), (true, 0), (false, 60)] {
        let (epoch, ..) = world.claim(1, "c", clean_start, expiry);
        let session = world.session("c");
        assert_eq!((session.id.0, session.is_persistent), (epoch, expiry > 0));
        assert_eq!(world.table.has_persistent_sessions(), expiry > 0);
    }
}

#[test]
fn a_release_cannot_make_an_ordinary_session_outlive_its_connection() {
    let mut world = World::formed(&[1]);
    world.run(1, claim(true, 0));
    world.run(1, release(&world, Some(60)));
    assert!(world.table.session("c").is_none());
}

#[test]
fn before_the_queues_are_formed_id_and_kind_follow_the_latest_command() {
    let mut world = World::with_nodes(&[1]);
    world.claim(1, "c", true, 60);
    let (epoch, ..) = world.claim(1, "c", false, 0);
    assert_eq!(world.session("c").id.0, epoch);
    assert!(!world.table.has_persistent_sessions());
    world.run(1, release(&world, Some(60)));
    assert!(world.table.has_persistent_sessions());
}

#[test]
fn the_queues_are_formed_once_and_by_any_node() {
    let (up, down, unknown) = (1, 2, 3);
    for node in [up, down, unknown] {
        let mut world = World::with_nodes(&[up, down]);
        world.down(up, down);
        assert_eq!(world.table.queues_formed(), None);
        world.form_queues(node, "first");
        let first = QueuesFormed {
            epoch: Epoch::new(world.index, 0),
            membership: "first".into(),
        };
        world.form_queues(node, "second");
        assert_eq!(world.restored().table.queues_formed(), Some(&first));
    }
}

#[test]
fn a_persistent_session_is_inherited_until_its_next_claim() {
    let mut world = World::with_nodes(&[1]);
    let (epoch, ..) = world.claim(1, "old", true, 60);
    world.claim(1, "ordinary", true, 0);
    world.form_queues(1, "members");
    world.claim(1, "new", true, 60);
    let inherited = |world: &World| {
        ["old", "ordinary", "new"].map(|client| world.table.is_inherited(world.session(client)))
    };
    assert_eq!(inherited(&world), [true, false, false]);
    world.claim(1, "old", false, 60);
    assert_eq!(inherited(&world), [false; 3]);
    assert_eq!(world.session("old").id.0, epoch);
}

#[test]
fn the_founding_and_every_claim_and_release_invalidate_the_routes_of_a_session() {
    let mut world = World::with_nodes(&[1]);
    let (epoch, ..) = world.claim(1, "c", true, 60);
    world.subscribe(1, "c", epoch, "t", "");
    let formed = world.apply(1, Kind::FormQueues(v1::FormQueues::default()));
    assert!(formed.changed.everything);
    for command in [
        release(&world, None),
        claim(false, 60),
        claim(false, 60),
        claim(true, 60),
    ] {
        let changed = world.apply(1, command).changed;
        assert_eq!(changed.filters, [Arc::<str>::from("t")]);
    }
}

#[test]
fn persistent_sessions_are_found_while_their_node_is_down() {
    let mut world = World::formed(&[1, 2]);
    for (client, expiry) in [("ordinary", 0), ("persistent", 60)] {
        let (epoch, ..) = world.claim(2, client, true, expiry);
        world.subscribe(2, client, epoch, "t", "");
        world.subscribe(2, client, epoch, "t", "group");
    }
    world.down(1, 2);
    let mut seen = Seen::default();
    world.table.resolve("t", NodeId(1), &mut seen);
    assert_eq!(seen.groups, [["persistent"]]);
    assert!(seen.remote.is_empty());
    world
        .table
        .for_each_subscriber("t", |_| true, |subscriber| seen.local(subscriber));
    assert_eq!(seen.local, ["persistent"]);
}
