//! Each acknowledged message is one row, in order, through faults of the nodes, the database and the network.
//!
//! For the long run: `RAFTMQ_KILLS=200 cargo nextest run --cargo-profile ci --workspace -P long -E 'test(/postgres::faults::/)'`

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raftmq_cluster_tests::{
    Cluster, Link, LinkState, Node, Postgres, RawClient, START, Seed, Sender, eventually, within,
};
use tokio::time::sleep;

use super::{PORT, cluster_and_server, definition, publish};
use crate::connectors::{add_connector, runner_of};

/// The table has no key that could hide a repeat, and its `id` shows the order of the writes.
const TABLE: &str = "CREATE TABLE t (id bigserial, payload text)";
const PAYLOADS: &str = "SELECT payload FROM t ORDER BY id";
const WAITING: &str = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'raftmq t' AND wait_event_type = 'Lock'";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_runner_that_freezes_within_its_transaction_is_replaced_and_writes_nothing_twice() {
    let Some((cluster, server)) = cluster_and_server(3).await else {
        return;
    };
    server.execute(TABLE).await;
    let mut connector = definition("t", &server.url());
    // The takeover must not depend on a time limit.
    connector["timeout_seconds"] = 300.into();
    add_connector(&cluster, connector).await;
    publish(&cluster, "t/1", &["1"]).await;
    server.shows(PAYLOADS, &["1"]).await;
    let frozen = runner_of(&cluster, 1, "t").await;

    // The runner has locked its position when it waits for the table.
    let blocker = server.connect("admin").await;
    blocker
        .batch_execute("BEGIN; LOCK TABLE t")
        .await
        .expect("a lock");
    publish(&cluster, "t/1", &["2"]).await;
    server.shows(WAITING, &["1"]).await;
    cluster.node(frozen).sigstop().await;
    drop(blocker);
    server.shows(PAYLOADS, &["1", "2"]).await;

    cluster.node(frozen).sigcont();
    cluster.all_ready().await;
    publish(&cluster, "t/1", &["3"]).await;
    server.shows(PAYLOADS, &["1", "2", "3"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_higher_epoch_supersedes_a_connected_runner_and_a_frozen_one_loses_its_lock() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server.execute(TABLE).await;
    let mut connector = definition("t", &server.url());
    connector["timeout_seconds"] = 4.into();
    add_connector(&cluster, connector).await;
    publish(&cluster, "t/1", &["1"]).await;
    server.shows(PAYLOADS, &["1"]).await;

    server
        .execute("UPDATE raftmq_positions SET epoch = epoch + 1000000000")
        .await;
    publish(&cluster, "t/1", &["2"]).await;
    server.shows(PAYLOADS, &["1", "2"]).await;
    // No runner of this cluster has that epoch, so the connector has left the row to its owner.
    let positions = server.texts("SELECT next FROM raftmq_positions ORDER BY epoch DESC");
    assert_eq!(positions.await, ["2", "3"]);

    let blocker = server.connect("admin").await;
    blocker
        .batch_execute("BEGIN; SELECT FROM raftmq_positions FOR UPDATE")
        .await
        .expect("a lock");
    publish(&cluster, "t/1", &["3"]).await;
    server.shows(WAITING, &["1"]).await;
    cluster.node(1).sigstop().await;
    drop(blocker);
    server
        .shows(
            "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'raftmq t'",
            &["0"],
        )
        .await;
    cluster.node(1).sigcont();
    server.shows(PAYLOADS, &["1", "2", "3"]).await;
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillRunner,
    KillAnyNode,
    KillAllNodes,
    FreezeRunner,
    CrashDatabase,
    RestartDatabase,
    CutConnections,
    /// The server gets the held data late, when the runner has given up on it.
    HoldData,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_acknowledged_message_is_one_row_in_order_through_random_faults() {
    use Fault::*;
    let Some((mut cluster, mut server)) = cluster_and_server(3).await else {
        return;
    };
    // A crash would lose seconds of commits if the connector left these settings in force. The trigger delays some
    // commits, so that many faults leave the runner without an answer.
    server.configure("synchronous_commit = off\nwal_writer_delay = 10s");
    server.execute(TABLE).await;
    server
        .execute(
            "CREATE FUNCTION nap() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.02); RETURN NULL; END'",
        )
        .await;
    server.stop();
    server.run().await;
    let proxy = cluster.address().port(PORT + 1);
    let link = Link::start(proxy, server.address());
    let mut connector = definition(
        "t",
        &server
            .url()
            .replace(&server.address().to_string(), &proxy.to_string()),
    );
    connector["timeout_seconds"] = 2.into();
    add_connector(&cluster, connector).await;
    let (stop, mut seed) = (Arc::new(AtomicBool::new(false)), Seed::new());
    let publisher = tokio::spawn(publish_until(
        cluster.nodes().iter().map(Node::mqtt).collect(),
        stop.clone(),
    ));
    rows_arrive(&server).await;
    server
        .execute(
            "SET synchronous_commit = on; CREATE CONSTRAINT TRIGGER nap AFTER UPDATE ON raftmq_positions
            DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION nap()",
        )
        .await;

    let mut faults = [
        KillRunner,
        KillAnyNode,
        KillAllNodes,
        FreezeRunner,
        CrashDatabase,
        RestartDatabase,
        CutConnections,
        HoldData,
    ];
    let count = fault_count();
    for number in 0..count {
        if number.is_multiple_of(faults.len()) {
            seed.shuffle(&mut faults);
        }
        let fault = faults[number % faults.len()];
        println!("fault {number}: {fault:?}");
        cause(fault, &mut cluster, &mut server, &link, &mut seed).await;
        cluster.all_ready().await;
        rows_arrive(&server).await;
    }

    stop.store(true, Ordering::SeqCst);
    let acknowledged = within("the last PUBCOMP", START, publisher)
        .await
        .expect("no panic");
    let last = format!("SELECT true FROM t WHERE payload = '{}'", acknowledged - 1);
    server.shows(&last, &["t"]).await;
    let rows = server.texts(PAYLOADS).await;
    for (expected, row) in rows.iter().enumerate() {
        assert_eq!(*row, expected.to_string(), "the first wrong row");
    }
    assert_eq!(rows.len() as u64, acknowledged);
    println!("{acknowledged} messages, each one row, through {count} faults");
}

fn fault_count() -> usize {
    match std::env::var("RAFTMQ_KILLS") {
        Ok(count) => count.parse().expect("RAFTMQ_KILLS is a number"),
        Err(_) => 12,
    }
}

async fn cause(
    fault: Fault,
    cluster: &mut Cluster,
    server: &mut Postgres,
    link: &Link,
    seed: &mut Seed,
) {
    let runner = runner_of(cluster, 1, "t").await;
    let mut a_while = |ms_max| sleep(Duration::from_millis(seed.below(ms_max) as u64));
    a_while(100).await;
    match fault {
        Fault::KillRunner => {
            cluster.node_mut(runner).kill9();
            a_while(4000).await;
        }
        Fault::KillAnyNode => cluster.node_mut(seed.pick(&[1, 2, 3])).kill9(),
        Fault::KillAllNodes => cluster.kill_all(),
        Fault::FreezeRunner => {
            cluster.node(runner).sigstop().await;
            a_while(5000).await;
            cluster.node(runner).sigcont();
        }
        Fault::CrashDatabase => {
            server.crash();
            server.run().await;
        }
        Fault::RestartDatabase => {
            server.stop();
            server.run().await;
        }
        Fault::CutConnections => {
            link.set(LinkState::Cut);
            sleep(Duration::from_millis(50)).await;
        }
        Fault::HoldData => {
            link.set(LinkState::BlackHole);
            a_while(4000).await;
        }
    }
    link.set(LinkState::Open);
    cluster.start_all();
}

/// Waits until the table has grown.
async fn rows_arrive(server: &Postgres) {
    let sql = "SELECT count(*) FROM t";
    let before = server.texts(sql).await;
    eventually("new rows", START, async || {
        (server.texts(sql).await != before)
            .then_some(())
            .ok_or(format!("still {before:?}"))
    })
    .await;
}

/// Publishes the numbers from 0 with QoS 2 in a persistent session, at any node that answers. After `stop` it completes
/// its exchanges, and returns the count of the messages.
async fn publish_until(nodes: Vec<SocketAddr>, stop: Arc<AtomicBool>) -> u64 {
    let (mut sender, pace) = (Sender::new("t/1", 10), Duration::from_millis(10));
    for node in nodes.iter().cycle() {
        sleep(pace * 5).await;
        let connected = tokio::time::timeout(
            pace * 300,
            RawClient::try_connect(*node, 4, "publisher", false),
        )
        .await;
        let Some((mut client, _)) = connected
            .ok()
            .flatten()
            .filter(|(_, connack)| connack.connack_code() == 0)
        else {
            continue;
        };
        client.send(&sender.resume()).await;
        loop {
            if sender.is_done() {
                if stop.load(Ordering::SeqCst) {
                    return sender.begun();
                }
                sleep(pace).await;
                client.send(&sender.begin()).await;
            }
            let Some(frame) = client.frame_within(pace * 200).await else {
                break;
            };
            client.send(&sender.take(&frame)).await;
        }
    }
    unreachable!("a cluster has nodes")
}
