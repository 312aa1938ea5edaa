//! Persistent sessions that nobody resumes hurt only themselves.

use raftmq_cluster_tests::{Cluster, SOON, Setup};

use super::{capped, survives_and_restarts};

const PICTURE_BYTES: usize = 500_000;

async fn subscribe_and_leave(cluster: &Cluster, id: &str) {
    let client = cluster.connect(1, id).persistent().open().await;
    client.subscribed(id, 1).await;
    client.disconnect().await;
}

/// Sends more pictures than the queues have room for.
async fn abandon(cluster: &Cluster, id: &str) {
    subscribe_and_leave(cluster, id).await;
    let camera = cluster.connect(1, "camera").v4().open().await;
    for _ in 0..150 {
        assert_eq!(camera.publish(id, 1, vec![0; PICTURE_BYTES]).await, Ok(0));
    }
    assert_eq!(camera.publish("returns", 1, id.to_owned()).await, Ok(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn abandoned_sessions_leave_room_for_others_also_after_a_restart() {
    let Some(mut cluster) = capped(Setup::nodes(1).queues_in_memory()).await else {
        return;
    };
    subscribe_and_leave(&cluster, "returns").await;
    abandon(&cluster, "first").await;
    abandon(&cluster, "second").await;
    survives_and_restarts(&mut cluster).await;
    abandon(&cluster, "third").await;
    let mut returns = cluster.connect(1, "returns").persistent().open().await;
    for id in ["first", "second", "third"] {
        assert_eq!(returns.next_message(SOON).await.payload, id.as_bytes());
    }
}
