//! Limits on sessions per filter (`$limit`) and on subscriptions per session.

use super::*;

fn limited(world: &mut World, node: u64, client: &str, epoch: u64, limit: u32) -> Subscribed {
    let wanted = v1::Subscription {
        filter: "a/+".into(),
        options: 1,
        limit,
        ..Default::default()
    };
    let subscribe = v1::Subscribe {
        client_id: client.into(),
        epoch,
        subscriptions: vec![wanted],
        now_ms: 0,
        subscriptions_max: 0,
    };
    match world.run(node, Kind::Subscribe(subscribe)).0 {
        Outcome::Subscribed { each } => each[0],
        other => panic!("subscribe: {other:?}"),
    }
}

#[test]
fn a_subscription_beyond_the_limit_changes_nothing() {
    let mut world = World::with_nodes(&[1, 2, 3]);
    for (node, client) in [(1, "a"), (2, "b")] {
        let (epoch, ..) = world.claim(node, client, true, 0);
        assert_eq!(
            limited(&mut world, node, client, epoch, 2),
            Subscribed::Added
        );
        assert_eq!(
            limited(&mut world, node, client, epoch, 2),
            Subscribed::Replaced,
            "its own place"
        );
    }
    let (epoch, ..) = world.claim(3, "c", true, 0);
    let before = world.routes();
    assert_eq!(limited(&mut world, 3, "c", epoch, 2), Subscribed::Full);
    assert_eq!(world.routes(), before);
    assert_eq!(world.table.session("c").expect("c").subscription_count(), 0);
    assert_eq!(
        limited(&mut world, 3, "c", epoch, 3),
        Subscribed::Added,
        "the number in the request counts"
    );
}

#[test]
fn an_unlimited_subscription_does_not_count_even_if_it_replaces_a_limited_one() {
    let mut world = World::with_nodes(&[1]);
    let (a, ..) = world.claim(1, "a", true, 0);
    let (b, ..) = world.claim(1, "b", true, 0);
    world.subscribe(1, "a", a, "a/+", "");
    assert_eq!(limited(&mut world, 1, "b", b, 1), Subscribed::Added);
    assert_eq!(limited(&mut world, 1, "a", a, 1), Subscribed::Full);
    world.subscribe(1, "b", b, "a/+", "");
    assert_eq!(
        limited(&mut world, 1, "a", a, 1),
        Subscribed::Replaced,
        "b's has no limit now"
    );
}

#[test]
fn a_limited_subscription_counts_until_its_session_ends_even_if_moved_or_offline() {
    let mut world = World::with_nodes(&[1, 2]);
    let (first, ..) = world.claim(1, "a", false, 60);
    limited(&mut world, 1, "a", first, 1);
    let (b, ..) = world.claim(2, "b", true, 0);
    let (second, ..) = world.claim(2, "a", false, 60);
    assert_eq!(
        limited(&mut world, 2, "b", b, 1),
        Subscribed::Full,
        "it has moved"
    );
    world.release(2, "a", second, true);
    assert_eq!(
        limited(&mut world, 2, "b", b, 1),
        Subscribed::Full,
        "it waits"
    );
    world.tick(1, 61_000);
    assert_eq!(
        limited(&mut world, 2, "b", b, 1),
        Subscribed::Added,
        "it has expired"
    );
}

#[test]
fn a_shared_subscription_with_a_limit_is_refused() {
    let mut world = World::with_nodes(&[1]);
    let (epoch, ..) = world.claim(1, "a", true, 0);
    let wanted = v1::Subscription {
        filter: "a".into(),
        share: "g".into(),
        limit: 1,
        ..Default::default()
    };
    let subscribe = v1::Subscribe {
        client_id: "a".into(),
        epoch,
        subscriptions: vec![wanted],
        now_ms: 0,
        subscriptions_max: 0,
    };
    let outcome = world.run(1, Kind::Subscribe(subscribe)).0;
    assert_eq!(outcome, Outcome::Refused(Refusal::InvalidTopic));
}

#[test]
fn a_snapshot_keeps_the_holders_of_limited_subscriptions() {
    let mut world = World::with_nodes(&[1]);
    let (a, ..) = world.claim(1, "a", true, 60);
    limited(&mut world, 1, "a", a, 1);
    let (b, ..) = world.claim(1, "b", true, 60);
    let mut file = Vec::new();
    world.table.freeze().write_to(&mut file).expect("written");
    world.table = Table::read_from(&mut file.as_slice()).expect("whole");
    assert_eq!(limited(&mut world, 1, "b", b, 1), Subscribed::Full);
}

#[test]
fn a_session_at_its_subscription_limit_can_only_replace_subscriptions() {
    let mut world = World::with_nodes(&[1]);
    let (epoch, ..) = world.claim(1, "c", true, 0);
    let mut asked = |filters: &[&str], subscriptions_max| {
        let wanted = filters.iter().map(|filter| v1::Subscription {
            filter: (*filter).into(),
            ..Default::default()
        });
        let subscribe = v1::Subscribe {
            client_id: "c".into(),
            epoch,
            subscriptions: wanted.collect(),
            now_ms: 0,
            subscriptions_max,
        };
        match world.run(1, Kind::Subscribe(subscribe)).0 {
            Outcome::Subscribed { each } => each,
            other => panic!("subscribe: {other:?}"),
        }
    };
    use Subscribed::{Added, Full, Replaced};
    assert_eq!(
        asked(&["a", "b", "a", "c"], 2),
        [Added, Added, Replaced, Full]
    );
    assert_eq!(asked(&["c", "b", "a"], 2), [Full, Replaced, Replaced]);
    assert_eq!(asked(&["b", "c"], 1), [Replaced, Full], "a lower one now");
    assert_eq!(asked(&["c"], 0), [Added], "any number");
}
