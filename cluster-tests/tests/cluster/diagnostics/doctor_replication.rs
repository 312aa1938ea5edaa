//! Findings of the doctor about the links between nodes and their copies of the table.

use raftmq_cluster_tests::{Cluster, LinkState, SOON, Setup, eventually};

use super::doctor::advised;

/// The generator polynomial of CRC-32. Data keeps its checksum when these bytes are XORed into it.
const CRC_POLYNOMIAL: [u8; 5] = [0x41, 0x06, 0x71, 0xDB, 0x01];
/// The keep-alive ends a blocked link after 8 s. A busy machine can miss the finding before that.
const ATTEMPTS: usize = 3;

/// Sends messages of 8 kB into a blocked link between two followers, and expects a finding.
async fn blocked_link_gives(messages: usize, code: &str, advice: &str) {
    let cluster = Setup::nodes(3)
        .production_timing()
        .linked()
        .set("RAFTMQ_CLUSTER_LINK_WINDOW", "64KiB")
        .set("RAFTMQ_MQTT_MAX_PACKET_SIZE", "16KiB")
        .start()
        .await;
    let roles = cluster.roles().await;
    let (from, to) = (roles.followers[0], roles.followers[1]);
    let subscriber = cluster.connect(to, "subscriber").open().await;
    subscriber.subscribed("t", 1).await;
    let publisher = cluster.connect(from, "publisher").open().await;
    for _ in 0..ATTEMPTS {
        cluster.links_up().await;
        cluster.link(from, to).set(LinkState::BlackHole);
        for _ in 0..messages {
            let submitted = publisher.submit("t", 1, false, vec![0_u8; 8_000]).await;
            assert!(submitted.is_ok());
        }
        let finding = advised(&cluster, roles.leader, code, advice);
        if let Ok(found) = tokio::time::timeout(SOON, finding).await {
            assert_eq!(found["node_id"], from, "{found}");
            assert_eq!(found["evidence"]["peer"], to, "{found}");
            return;
        }
        cluster.heal();
    }
    panic!("the doctor did not find {code}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_link_is_found() {
    blocked_link_gives(8, "link_full", "raise cluster.link_window").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_link_is_found() {
    blocked_link_gives(1, "link_stalled", "if it hangs: systemctl restart").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_table_of_a_node_that_the_leader_cannot_reach_is_not_compared() {
    let cluster = Setup::nodes(3).production_timing().linked().start().await;
    cluster.links_up().await;
    let roles = cluster.roles().await;
    let (asked, behind) = (roles.followers[0], roles.followers[1]);
    // A leader gives way if it alone misses a node that is up. So first nobody reaches the node, until it is down.
    // SUBACK waits for that.
    let client = cluster.connect(asked, "client").open().await;
    cluster.set_links_of(behind, LinkState::Cut);
    client.subscribed("t", 0).await;
    cluster.link(asked, behind).set(LinkState::Open);
    let found = advised(&cluster, asked, "table_not_compared", "doctor again").await;
    assert_eq!(found["node_id"], behind, "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_that_the_checksum_misses_is_found_as_a_different_table() {
    const PAYLOAD: &str = "original payload";
    let mut cluster = Cluster::start(3).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    let published = publisher.publish_retained("t", 1, PAYLOAD).await;
    published.expect("a PUBACK");
    let segment = cluster.node(3).data_dir().join("raft/0000000001.seg");
    let offset = eventually("the entry in the log", SOON, async || {
        let log = std::fs::read(&segment).expect("the log");
        let offset = log
            .windows(PAYLOAD.len())
            .position(|bytes| bytes == PAYLOAD.as_bytes());
        offset.ok_or_else(|| "not written yet".to_owned())
    })
    .await;
    cluster.node_mut(3).kill9();
    let mut log = std::fs::read(&segment).expect("the log");
    for (byte, flip) in log[offset..].iter_mut().zip(CRC_POLYNOMIAL) {
        *byte ^= flip;
    }
    std::fs::write(&segment, log).expect("a damaged log");
    cluster.node_mut(3).start();
    let found = advised(&cluster, 1, "table_differs", "Keep the data directories").await;
    assert_eq!(found["severity"], "critical", "{found}");
}
