//! The work of one commit, on the leader and on the follower whose client has published.

use raftmq_cluster_tests::{
    COUNTED_CALLS, CountedNodes, RawClient, kind, needed_program, packet, release_binary,
};

use super::{recorded, traffic::SLOW};

const SCENARIOS: [&str; 2] = ["commit-leader", "commit-follower"];
const COMMITS: usize = 400;
/// The threads do not run in lock step, and the work of their timers is an estimate.
const WORSE_MAX_PERCENT: f64 = 20.0;

async fn ask(client: &mut RawClient, request: &[u8], answer: u8) {
    client.send(request).await;
    assert_eq!(
        client.next_frame(SLOW).await.expect("an answer").kind(),
        answer
    );
}

/// Each message has a commit of its own. Its subscriber is offline, and so causes no other.
async fn publish(client: &mut RawClient, messages: usize) {
    for _ in 0..messages {
        ask(
            client,
            &packet::publish(4, "t", 1, 1, &[0; 64]),
            kind::PUBACK,
        )
        .await;
    }
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn one_commit() {
    if needed_program("valgrind").is_none()
        || !SCENARIOS.into_iter().all(recorded::is_of_this_compiler)
    {
        return;
    }
    let mut nodes = CountedNodes::two_of_three(&release_binary()).await;
    assert_eq!(nodes.leader().await, nodes.first().id());
    let mut subscriber = RawClient::open(nodes.last().mqtt()).await;
    ask(
        &mut subscriber,
        &packet::connect(4, "subscriber", false, 0),
        kind::CONNACK,
    )
    .await;
    ask(
        &mut subscriber,
        &packet::subscribe(4, 1, "t", 1),
        kind::SUBACK,
    )
    .await;
    drop(subscriber);
    let mut publisher = RawClient::open(nodes.last().mqtt()).await;
    ask(
        &mut publisher,
        &packet::connect(4, "publisher", true, 0),
        kind::CONNACK,
    )
    .await;
    nodes.instrument().await;
    publish(&mut publisher, COMMITS / 4).await;
    nodes.begin().await;
    publish(&mut publisher, COMMITS).await;

    let mut worse = Vec::new();
    for (scenario, cost) in SCENARIOS.into_iter().zip(nodes.end_by_node().await) {
        let mut counts = vec![
            ("instructions", cost.instructions),
            ("system calls", cost.system_calls),
        ];
        counts.extend(COUNTED_CALLS.iter().map(|(name, _)| *name).zip(cost.calls));
        let margins = vec![WORSE_MAX_PERCENT; counts.len()];
        worse.extend(recorded::compare_counts(
            scenario, &counts, COMMITS, &margins,
        ));
        assert!(
            !cost.calls.contains(&0),
            "a counted function is renamed or inlined: {counts:?}"
        );
    }
    assert!(worse.is_empty(), "{}", worse.join("\n"));
}
