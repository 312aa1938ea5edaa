//! Paginated lists return the same rows for any page size.

use super::*;

/// Three clients with several filters on two nodes, one client with none, and 40 subscribers of `many`.
fn world() -> World {
    let mut world = World::with_nodes(&[1, 2]);
    for (client, node) in [("a", 1), ("b", 2), ("c", 1)] {
        let (epoch, ..) = world.claim(node, client, true, 60);
        for (filter, share) in [("x/+", ""), ("x/1", ""), ("x/1", "g"), ("y", ""), ("#", "")] {
            world.subscribe(node, client, epoch, filter, share);
        }
    }
    world.claim(1, "quiet", true, 60);
    for number in 0..40 {
        let client = format!("m{number:02}");
        let (epoch, ..) = world.claim(1 + number % 2, &client, true, 60);
        world.subscribe(1 + number % 2, &client, epoch, "many", "");
    }
    world
}

fn line(listed: &Listed<'_>) -> String {
    let subscription = listed.subscription;
    let share = subscription.share().map(|share| &**share).unwrap_or("-");
    format!(
        "{} {} {share}",
        listed.session.client_id, subscription.filter
    )
}

/// All rows, read in pages of `count`. They are the same backwards, and as many as were counted.
fn read(table: &Table, scope: Scope<'_>, count: usize) -> Vec<String> {
    let lines = read_in(table, scope, Direction::Ascending, count);
    let backwards = read_in(table, scope, Direction::Descending, count);
    assert!(lines.iter().rev().eq(&backwards), "{scope:?} by {count}");
    assert_eq!(table.subscriptions_counted(scope), lines.len());
    lines
}

fn read_in(table: &Table, scope: Scope<'_>, direction: Direction, count: usize) -> Vec<String> {
    let (mut lines, mut after) = (Vec::new(), None);
    loop {
        let piece = table.subscriptions_listed(scope, direction, after.as_ref(), count);
        assert!(piece.rows.len() <= count);
        lines.extend(piece.rows.iter().map(line));
        let Some(next) = piece.next else {
            return lines;
        };
        after = Some(next);
    }
}

/// All rows whose filter passes `keeps`, found by a full scan.
fn scanned(table: &Table, keeps: impl Fn(&str) -> bool) -> Vec<String> {
    let of_session = |session| {
        let all = Session::subscriptions(session).iter();
        all.map(move |subscription| Listed {
            session,
            subscription,
        })
    };
    let all = table.sessions_from(None).flat_map(of_session);
    all.filter(|listed| keeps(&listed.subscription.filter))
        .map(|listed| line(&listed))
        .collect()
}

#[test]
fn every_scope_matches_a_full_scan_for_any_page_size() {
    let world = world();
    for count in [1, 2, 3, 7, 100] {
        let table = &world.table;
        assert_eq!(read(table, Scope::All, count), scanned(table, |_| true));
        for filter in ["x/1", "many", "nothing"] {
            assert_eq!(
                read(table, Scope::Filter(filter), count),
                scanned(table, |f| f == filter)
            );
        }
        for topic in ["x/1", "x/2", "many", "z"] {
            assert_eq!(
                read(table, Scope::Matching(topic), count),
                scanned(table, |f| raftmq_mqtt::topic::matches(f, topic))
            );
        }
        let of_b: Vec<_> = scanned(table, |_| true)
            .into_iter()
            .filter(|line| line.starts_with("b "))
            .collect();
        assert_eq!(read(table, Scope::Client("b"), count), of_b);
    }
}

#[test]
fn sessions_without_subscriptions_count_towards_the_page_limit() {
    let mut world = World::with_nodes(&[1]);
    for number in 0..5 {
        world.claim(1, &format!("c{number}"), true, 60);
    }
    let piece = world
        .table
        .subscriptions_listed(Scope::All, Direction::Ascending, None, 3);
    assert!(piece.rows.is_empty());
    assert_eq!(
        piece.next.map(|next| next.client_id.to_string()),
        Some("c2".to_owned())
    );
}

#[test]
fn removing_a_client_between_two_pages_skips_no_other() {
    let mut world = World::with_nodes(&[1]);
    for client in ["a", "b", "c"] {
        let (epoch, ..) = world.claim(1, client, true, 0);
        world.subscribe(1, client, epoch, "t", "");
        world.subscribe(1, client, epoch, "u", "");
    }
    let first = world
        .table
        .subscriptions_listed(Scope::All, Direction::Ascending, None, 3);
    let next = first.next;
    assert_eq!(next.as_ref().map(|next| &*next.client_id), Some("b"));
    let end = v1::EndSession {
        client_id: "b".into(),
        now_ms: 0,
        offline_epoch: None,
    };
    world.run(1, Kind::EndSession(end));
    let second =
        world
            .table
            .subscriptions_listed(Scope::All, Direction::Ascending, next.as_ref(), 3);
    assert_eq!(
        second.rows.iter().map(line).collect::<Vec<_>>(),
        ["c t -", "c u -"]
    );
}

#[test]
fn routes_of_a_topic_are_read_in_pages() {
    let world = world();
    let all = world
        .table
        .routes_matching("x/1", Direction::Ascending, None, 100);
    let mut read: Vec<(Arc<str>, NodeId)> = Vec::new();
    loop {
        let after = read.last().map(|(filter, node)| (&**filter, *node));
        let piece = world
            .table
            .routes_matching("x/1", Direction::Ascending, after, 1);
        if piece.is_empty() {
            break;
        }
        read.extend(piece);
    }
    assert_eq!(read, all);
    assert_eq!(all.len(), 6);
}

#[test]
fn filters_descend_while_the_subscribers_of_each_ascend() {
    let table = world().table;
    let mut expected = scanned(&table, |_| true);
    expected.sort_by_key(|line| std::cmp::Reverse(line.split(' ').nth(1).map(str::to_owned)));
    for count in [1, 2, 7, 100] {
        let lines = read_in(&table, Scope::AllByFilter, Direction::Descending, count);
        assert_eq!(lines, expected, "by {count}");
    }
}

#[test]
fn routes_are_read_backwards_from_any_route() {
    let table = world().table;
    let all: Vec<_> = table.routes_from(Direction::Ascending, None).collect();
    assert_eq!(table.lists().routes, all.len());
    for (at, (filter, node)) in all.iter().enumerate() {
        let after = Some((&***filter, *node));
        let earlier = all[..at].iter().rev().copied();
        assert!(
            table
                .routes_from(Direction::Descending, after)
                .eq(earlier.clone())
        );
        let matching = earlier.filter(|(filter, _)| raftmq_mqtt::topic::matches(filter, "x/1"));
        let expected = matching
            .map(|(filter, node)| (filter.clone(), node))
            .take(2);
        assert_eq!(
            table.routes_matching("x/1", Direction::Descending, after, 2),
            Vec::from_iter(expected)
        );
    }
}

#[test]
fn the_list_of_retained_messages_changes_with_its_topics_and_their_expiry() {
    let mut world = World::with_nodes(&[1]);
    for (topic, payload, expiry_seconds, changes) in [
        ("a", "new", None, true),
        ("a", "replaced", None, false),
        ("a", "expiring", Some(9), true),
        ("b", "", None, false),
        ("a", "", None, true),
    ] {
        let message = Some(Message {
            expiry_seconds,
            ..message(topic, payload)
        });
        world.run(1, Kind::SetRetained(v1::SetRetained { message, epoch: 0 }));
        let changed_at = world.table.lists().retained_changed_at;
        assert_eq!(changed_at == world.index, changes, "{topic} {payload}");
    }
    world.tick(1, 1);
    assert_eq!(
        world.restored().table.lists().retained_changed_at,
        world.index
    );
}
