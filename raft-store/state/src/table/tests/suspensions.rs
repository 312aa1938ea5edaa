//! Subscriptions and wills that wait for a withdrawn right.

use super::*;

const UNTIL_MS: u64 = 50_000;

fn filters() -> Vec<v1::Subscription> {
    vec![v1::Subscription {
        filter: "a".into(),
        ..Default::default()
    }]
}

/// The client "c" is connected, and its subscription and its will are suspended. Also returns its epoch.
fn suspended() -> (World, u64) {
    let mut world = World::formed(&[1]);
    let (epoch, ..) = world.claim_with_will(1, "c", true, u32::MAX, Some(0));
    world.subscribe(1, "c", epoch, "a", "");
    world.run(
        1,
        Kind::Suspend(v1::Suspend {
            client_id: "c".into(),
            epoch,
            denied: filters(),
            allowed: Vec::new(),
            is_will_allowed: Some(false),
            until_ms: UNTIL_MS,
        }),
    );
    assert_eq!((world.routes().len(), world.session("c").will()), (0, None));
    assert_eq!(world.table.next_due_ms(), Some(UNTIL_MS));
    (world.restored(), epoch)
}

/// Returns the number of routes, and whether the session has a will.
fn resume(world: &mut World) -> (usize, bool) {
    let epoch = world.session("c").epoch.0;
    world.run(
        1,
        Kind::Suspend(v1::Suspend {
            client_id: "c".into(),
            epoch,
            allowed: filters(),
            is_will_allowed: Some(true),
            ..Default::default()
        }),
    );
    assert_eq!(
        (world.table.suspensions.bytes, world.table.next_due_ms()),
        (0, None)
    );
    (world.routes().len(), world.session("c").will().is_some())
}

#[test]
fn a_subscription_returns_only_within_its_grace_time() {
    for (now_ms, routes) in [(UNTIL_MS - 1, 1), (UNTIL_MS, 0)] {
        let (mut world, _) = suspended();
        world.tick(1, now_ms);
        assert_eq!(resume(&mut world), (routes, true));
    }
}

#[test]
fn a_suspended_will_ends_unpublished_with_its_connection() {
    let (mut world, epoch) = suspended();
    assert_eq!(wills(&world.release(1, "c", epoch, false).1), 0);
    assert_eq!(resume(&mut world), (1, false));
}

#[test]
fn unsubscribe_and_clean_start_end_a_suspended_subscription() {
    let (mut world, epoch) = suspended();
    world.run(
        1,
        Kind::Unsubscribe(v1::Unsubscribe {
            client_id: "c".into(),
            epoch,
            subscriptions: filters(),
        }),
    );
    assert_eq!(resume(&mut world), (0, true));
    let (mut world, _) = suspended();
    world.claim_with_will(1, "c", true, u32::MAX, None);
    assert_eq!(resume(&mut world), (0, false));
}
