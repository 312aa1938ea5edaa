//! The logs of a correct replacement send nobody on a false trail.

use raftmq_cluster_tests::{LinkState, START, Setup, eventually};

use super::changes::{join, members_become};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_replacement_logs_one_error_which_names_the_join() {
    let mut cluster = Setup::nodes(3).production_timing().linked().start().await;
    let roles = cluster.roles().await;
    let (leader, lost, other) = (roles.leader, roles.followers[0], roles.followers[1]);
    cluster.node_mut(lost).kill9();
    cluster.node_mut(lost).wipe();
    cluster.node_mut(lost).start();
    let logged = async |id: u64, text: &str| {
        eventually(text, START, async || {
            let log = cluster.node(id).log_text();
            log.contains(text).then_some(()).ok_or(log)
        })
        .await;
    };
    logged(leader, "it has an empty data directory").await;
    logged(lost, "raftmq ctl join").await;

    // The node gets the logs, but cannot ask whether it has caught up.
    cluster.link(lost, leader).set(LinkState::Cut);
    let slowly = async {
        logged(lost, "this node does not serve clients").await;
        cluster.heal();
    };
    tokio::join!(join(&cluster, leader, lost), slowly);
    members_become(&cluster, &[leader], &[1, 2, 3]).await;

    for node in cluster.nodes() {
        let log = node.log_text();
        let mut errors = log.lines().filter(|line| line.contains("ERROR"));
        assert!(errors.all(|line| line.contains("raftmq ctl join")), "{log}");
    }
    let log = cluster.node(lost).log_text();
    assert!(
        !log.contains(&format!("node {other} does not answer")),
        "{log}"
    );
}
