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
