//! Nodes of protocol version 18 are replaced one by one, under load.
//!
//! The old nodes run this program with `cluster.max_protocol_version = 18`. `upgrade::long` has the released program.

use super::{ctl, json, shown};
use raftmq_cluster_tests::{
    Client, Cluster, Connect, Node, SOON, START, Setup, eventually, number_of, numbered, within,
};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};
use tokio::sync::watch;

const PAUSE: Duration = Duration::from_millis(10);
/// A change that needs protocol version 19.
const NEW_CHANGE: [&str; 5] = ["role", "add", "meters", "--client-id-prefix", "meter-"];
const PINNED: &str = "RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION=18";

fn start_old(node: &mut Node) {
    node.set_launcher(&["env", PINNED]);
    node.start();
}

async fn start_new(cluster: &mut Cluster, id: u64) {
    cluster.node_mut(id).set_launcher(&[]);
    cluster.node_mut(id).start();
    cluster.all_ready().await;
}

/// One round over the nodes must be enough to get the session back.
async fn resume(nodes: &[SocketAddr], id: &str) -> Client {
    for node in nodes {
        if let Ok(client) = Connect::new(*node, id).persistent().try_open().await {
            assert!(client.session_present(), "{id}");
            return client;
        }
    }
    panic!("no node accepts {id}");
}

/// Publishes until nobody watches the count of acknowledged messages, and then expects all of them.
async fn load(
    nodes: Vec<SocketAddr>,
    mut writer: Client,
    mut reader: Client,
    count: watch::Sender<u64>,
) {
    let (mut sent, mut received) = (0, BTreeSet::new());
    while !count.is_closed() || (0..sent).any(|number| !received.contains(&number)) {
        if !count.is_closed() {
            match writer.publish("load", 1, numbered(sent)).await {
                Ok(code) => sent += u64::from(code < 0x80),
                Err(_) => writer = resume(&nodes, "writer").await,
            }
            count.send_replace(sent);
        }
        let is_closed = reader.closed().is_some();
        received.extend(reader.arrived().iter().map(number_of));
        if is_closed {
            reader = resume(&nodes, "reader").await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn flows(count: &mut watch::Receiver<u64>) {
    let goal = *count.borrow() + 20;
    assert!(
        within("messages flow", SOON, count.wait_for(|sent| *sent >= goal))
            .await
            .is_ok()
    );
}

async fn held_back(cluster: &Cluster, why: &str) {
    let ran = ctl(cluster, 1, &NEW_CHANGE).await;
    assert!(ran.code == Some(1) && ran.stderr.contains(why), "{ran:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_message_is_lost_and_the_new_version_waits_for_the_last_node() {
    let mut cluster = Setup::nodes(3).production_timing().build();
    for id in 1..=3 {
        start_old(cluster.node_mut(id));
    }
    cluster.all_ready().await;
    let writer = cluster.connect(1, "writer").persistent().open().await;
    let reader = cluster.connect(3, "reader").persistent().open().await;
    reader.subscribed("load", 1).await;
    let nodes = cluster.nodes().iter().map(Node::mqtt).collect();
    let (counter, mut count) = watch::channel(0);
    let load = tokio::spawn(load(nodes, writer, reader, counter));
    for id in 1..=3 {
        flows(&mut count).await;
        if id == 3 {
            held_back(&cluster, "node 3 speaks version 18").await;
            let state = json(&cluster, 1, &["cluster"]).await;
            assert_eq!(state["nodes"][0]["protocol_version"], 19);
            assert_eq!(state["nodes"][2]["protocol_version"], 18);
            let doctor = ctl(&cluster, 1, &["doctor", "--json"]).await;
            assert!(doctor.stdout.contains("protocol_differs"), "{doctor:?}");
        }
        cluster.node_mut(id).sigterm_and_wait(START).await;
        flows(&mut count).await;
        if id == 3 {
            held_back(&cluster, "held back: node 3").await;
        }
        start_new(&mut cluster, id).await;
    }
    cluster.links_up().await;
    shown(&cluster, 1, &NEW_CHANGE).await;
    flows(&mut count).await;
    drop(count);
    within("all acknowledged messages arrive", START, load)
        .await
        .unwrap();

    cluster.node_mut(3).sigterm_and_wait(START).await;
    let before = cluster.node(3).log_text().len();
    start_old(cluster.node_mut(3));
    eventually("the old node is refused", START, async || {
        let log = cluster.node(3).log_text().split_off(before);
        log.contains("of the protocol between nodes")
            .then_some(())
            .ok_or(log)
    })
    .await;
    cluster.node_mut(3).kill9();
    start_new(&mut cluster, 3).await;
}
