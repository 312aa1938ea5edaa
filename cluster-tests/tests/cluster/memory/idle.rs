//! The cap itself.

use raftmq_cluster_tests::Setup;

use super::{capped, survives_and_restarts};

#[tokio::test]
async fn the_budget_follows_the_control_group() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let log = cluster.node(1).log_text();
    assert!(log.contains("budget_mib=244"), "{log}");
    survives_and_restarts(&mut cluster).await;
}

#[tokio::test]
async fn a_node_has_no_transparent_huge_pages() {
    let cluster = Setup::nodes(1).start().await;
    let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.node(1).pid()));
    let status = status.expect("the status of the process");
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}
