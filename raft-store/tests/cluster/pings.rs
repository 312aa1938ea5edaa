//! The pings by which the nodes find a slow one among them.

use std::time::Duration;

use raftmq_store::Timing;

use crate::harness::{Cluster, TestResult, until};

/// The cluster with the default heartbeat starts later, and shows that pings were due.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_a_very_long_heartbeat_send_no_pings() -> TestResult {
    let mut patient = Cluster::new(3).await?;
    patient.timing = Timing {
        heartbeat: Duration::from_secs(6),
        election_min: Duration::from_secs(18),
        election_max: Duration::from_secs(19),
        lease: Duration::from_secs(40),
        ..Timing::default()
    };
    for id in 1..=3 {
        patient.start(id).await?;
    }
    patient.all_serve().await?;

    let usual = Cluster::serving(3).await?;
    until("pings to both peers", || async {
        (usual.store(1).round_trips().len() == 2).then_some(())
    })
    .await?;
    for id in 1..=3 {
        assert!(patient.store(id).round_trips().is_empty(), "node {id}");
    }
    Ok(())
}
