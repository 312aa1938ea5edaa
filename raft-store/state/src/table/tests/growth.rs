//! Ten times the subscriptions take about ten times as long, in any order.

use super::*;

/// Nanoseconds for which this thread has run, so that other work on the machine does not count.
fn thread_time() -> Option<u64> {
    // The kernel updates the figure when the thread gives up the processor.
    std::thread::yield_now();
    let figures = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    figures.split(' ').next()?.parse().ok()
}

/// Quadratic work has a factor near 100. Searches and cache misses take that of linear work to about 20.
fn assert_linear(work: impl Fn(usize)) {
    let time = |count| {
        let before = thread_time()?;
        work(count);
        Some(thread_time()? - before).filter(|time| *time > 0)
    };
    // A neighbour on the same core can slow one run down. Quadratic work is slow in each.
    for _ in 0..5 {
        let Some((small, large)) = time(5_000).zip(time(50_000)) else {
            return println!("LEFT OUT: the system does not report the time of a thread");
        };
        println!("{small} ns, and {large} ns for ten times as much");
        if large < small * 40 {
            return;
        }
    }
    panic!("the time grows faster than the work");
}

/// The numbers below `count`, in no order.
fn shuffled(count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |step| step * 7_919 % count)
}

fn wanted(share: String, filter: String) -> v1::Subscription {
    v1::Subscription {
        share,
        filter,
        ..Default::default()
    }
}

/// Connects a client that subscribes. Returns the command that unsubscribes it.
fn subscriber(world: &mut World, client_id: String, all: Vec<v1::Subscription>) -> Kind {
    let claim = v1::ClaimSession {
        client_id: client_id.clone(),
        node_id: 1,
        ..Default::default()
    };
    world.run(1, Kind::ClaimSession(claim));
    let epoch = world.table.session(&client_id).expect("a session").epoch.0;
    let subscribe = v1::Subscribe {
        client_id: client_id.clone(),
        epoch,
        subscriptions: all.clone(),
        ..Default::default()
    };
    world.run(1, Kind::Subscribe(subscribe));
    Kind::Unsubscribe(v1::Unsubscribe {
        client_id,
        epoch,
        subscriptions: all,
    })
}

/// Subscribes `count` times, in all, and unsubscribes again.
fn come_and_go(count: usize, clients: impl Iterator<Item = Vec<v1::Subscription>>) {
    let mut world = World::with_nodes(&[1]);
    let clients = shuffled(count).zip(clients);
    let ends = clients.map(|(number, all)| subscriber(&mut world, number.to_string(), all));
    let ends: Vec<_> = ends.collect();
    assert_eq!(world.table.counts(NodeId(1)).subscriptions, count);
    for end in ends {
        world.run(1, end);
    }
    assert_eq!(world.table.counts(NodeId(1)).subscriptions, 0);
}

#[test]
fn filters_of_one_client() {
    assert_linear(|count| {
        let all = shuffled(count).map(|n| wanted(String::new(), format!("t/{n}")));
        come_and_go(count, [all.collect()].into_iter());
    });
}

#[test]
fn share_groups_of_one_filter() {
    assert_linear(|count| {
        let all = shuffled(count).map(|n| wanted(n.to_string(), "jobs".into()));
        come_and_go(count, [all.collect()].into_iter());
    });
}

#[test]
fn members_of_one_share_group() {
    let member = || vec![wanted("g".into(), "jobs".into())];
    assert_linear(|count| come_and_go(count, std::iter::repeat_with(member)));
}
