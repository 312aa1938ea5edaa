//! Reading a stream by MQTT.

use raftmq_cluster_tests::{Cluster, SOON, number_of};

use super::{add_stream, publish_numbers, read_all, wait_for_last};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mqtt_and_http_read_the_same_history() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "a/#").await;
    publish_numbers(&cluster.connect(1, "writer").open().await, "a/b", 1..=5).await;
    wait_for_last(&cluster, 2, "s", 5).await;
    let mut reader = cluster.connect(3, "reader").open().await;
    reader.subscribed("$stream/s@earliest", 1).await;
    for stored in read_all(&cluster, 2, "s").await {
        assert_eq!(
            stored["sequence"],
            number_of(&reader.next_message(SOON).await)
        );
    }
}
