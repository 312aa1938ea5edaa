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

/// With a small budget the node replaces its process, which must keep the setting.
#[tokio::test]
async fn a_node_has_no_transparent_huge_pages() {
    for budget in ["256MiB", "2GiB"] {
        let cluster = Setup::nodes(1)
            .set("RAFTMQ_NODE_MAX_MEMORY", budget)
            .start()
            .await;
        let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.node(1).pid()));
        let status = status.expect("the status of the process");
        assert!(status.contains("THP_enabled:\t0"), "{status}");
    }
}
