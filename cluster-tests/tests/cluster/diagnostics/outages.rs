//! When nodes are missing, have moved or never joined, `/cluster`, `/cluster/doctor` and `/ready` report the cause
//! once, with the command that fixes it.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, eventually};
use serde_json::{Value, json};

/// Distinct from the nodes' ports, below the ephemeral ports.
const OTHER_RPC_PORT: u16 = 25_364;
/// Findings about the machine that runs the tests, and not about the cluster.
const OF_THE_MACHINE: [&str; 6] = [
    "slow_flush",
    "flush_stalled",
    "node_lags",
    "node_slow",
    "low_disk",
    "data_on_btrfs",
];

/// The findings of a node's doctor.
async fn findings(cluster: &Cluster, asked: u64) -> Result<Vec<Value>, String> {
    let http = cluster.node(asked).http();
    let answer = http.try_json("/api/v1/cluster/doctor").await?;
    let findings = answer["findings"].as_array().ok_or("no findings")?.iter();
    let of_the_cluster = findings.filter(|finding| {
        let code = finding["code"].as_str().unwrap_or_default();
        !OF_THE_MACHINE.contains(&code)
    });
    Ok(of_the_cluster.cloned().collect())
}

/// Waits until the doctor has one finding, with this code.
async fn only_finding(cluster: &Cluster, asked: u64, code: &str) -> Value {
    eventually(
        &format!("node {asked} finds {code} alone"),
        START,
        async || match &findings(cluster, asked).await?[..] {
            [one] if one["code"] == code => Ok(one.clone()),
            other => Err(format!("{other:?}")),
        },
    )
    .await
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}

async fn service(cluster: &Cluster, asked: u64) -> Value {
    let overview = cluster.node(asked).http().json("/api/v1/cluster").await;
    overview["service"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_starts_at_another_address_names_the_command() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let old = cluster.node(2).rpc();
    let new = cluster.address().port(OTHER_RPC_PORT);
    cluster.node_mut(2).sigterm_and_wait(START).await;
    let peers = cluster
        .node(2)
        .peers()
        .replace(&old.to_string(), &new.to_string());
    cluster.node_mut(2).set_peers(&peers);
    cluster.node_mut(2).set_rpc(new);
    cluster.node_mut(2).start();
    let command = format!("raftmq ctl join 2 {new}");
    eventually("the command", START, async || {
        let why = cluster.not_ready(2, SOON).await;
        why.contains(&command).then_some(()).ok_or(why)
    })
    .await;
    let body = json!({ "address": new.to_string() });
    let http = cluster.node(1).http();
    let joined = http.put_json("/api/v1/cluster/nodes/2", &body).await;
    assert_eq!(joined.status, 200, "{joined:?}");
    assert_eq!(joined.json()["spare_after"], 1, "{joined:?}");
    cluster.ready(&[2]).await;
    cluster.links_up().await;
    for asked in cluster.ids() {
        assert_eq!(findings(&cluster, asked).await, Ok(Vec::new()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_the_leader_does_not_reach_names_the_command() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    cluster.node_mut(2).sigterm_and_wait(START).await;
    // Its list of peers names the old address: the node does not know that it has moved.
    let address = cluster.address().port(OTHER_RPC_PORT);
    cluster.node_mut(2).set_rpc(address);
    cluster.node_mut(2).start();
    let command = format!(
        "raftmq ctl join 2 {}",
        cluster
            .node(2)
            .peers()
            .split(',')
            .nth(1)
            .unwrap_or_default()
            .trim_start_matches("2@")
    );
    let why = eventually("the command", START, async || {
        let why = cluster.not_ready(2, SOON).await;
        why.contains(&command).then_some(why.clone()).ok_or(why)
    })
    .await;
    assert!(why.contains("does not reach this node"), "{why}");
    let found = only_finding(&cluster, 1, "node_unreachable").await;
    assert!(
        text(&found, "fix").contains("raftmq ctl join 2 HOST:PORT"),
        "{found}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_disk_is_distinguished_from_a_dead_one() {
    let mut cluster = Cluster::start(3).await;
    cluster.node_mut(2).kill9();
    cluster.node_mut(2).wipe();
    cluster.node_mut(2).start();
    let command = format!("raftmq ctl join 2 {}", cluster.node(2).rpc());
    for asked in [1, 3] {
        let found = only_finding(&cluster, asked, "node_not_joined").await;
        assert!(text(&found, "fix").contains(&command), "{found}");
    }
    // The node knows nothing of the others, so it reports only on itself.
    let found = eventually("its own finding", START, async || {
        let found = only_finding(&cluster, 2, "node_not_ready").await;
        text(&found, "fix")
            .contains(&command)
            .then_some(found.clone())
            .ok_or(found.to_string())
    })
    .await;
    assert_eq!(found["node_id"], 2);
    let service = service(&cluster, 2).await;
    assert!(
        text(&service, "text").starts_with("Node 2 is not part of a cluster"),
        "{service}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_with_more_peers_reports_how_to_join_them() {
    let mut cluster = Setup::nodes(3).build();
    let listed = cluster.node(1).peers().to_owned();
    let alone = format!("1@{}", cluster.node(1).rpc());
    cluster.node_mut(1).set_peers(&alone);
    cluster.node_mut(1).start();
    cluster.ready(&[1]).await;
    only_finding(&cluster, 1, "single_node").await;
    cluster.node_mut(1).set_peers(&listed);
    cluster.node_mut(1).restart();
    cluster.start_all();
    cluster.ready(&[1]).await;
    let found = only_finding(&cluster, 1, "peers_not_members").await;
    let message = text(&found, "message");
    assert!(
        message.starts_with("cluster.peers of node 1 names nodes 2 and 3"),
        "{message}"
    );
    let log = cluster.node(1).log_text();
    assert!(
        log.contains("cluster.peers names a node that is not a member"),
        "{log}"
    );
    for id in [2, 3] {
        let address = cluster.node(id).rpc().to_string();
        let command = format!("raftmq ctl join {id} {address}");
        assert!(text(&found, "fix").contains(&command), "{found}");
        // Send the request that the suggested command would send.
        eventually("the node is let in", START, async || {
            let path = format!("/api/v1/cluster/nodes/{id}");
            let body = json!({ "address": address });
            let answer = cluster.node(1).http().put_json(&path, &body).await;
            (answer.status == 200).then_some(()).ok_or(answer.body)
        })
        .await;
        cluster.ready(&[id]).await;
    }
    cluster.links_up().await;
    eventually("nothing is wrong", START, async || {
        let found = findings(&cluster, 1).await?;
        found.is_empty().then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_does_not_resolve_is_the_one_finding() {
    let mut cluster = Setup::nodes(3).build();
    let third = cluster.node(3).rpc();
    let unknown = format!("no-such-host.invalid:{}", third.port());
    let peers = cluster
        .node(1)
        .peers()
        .replace(&third.to_string(), &unknown);
    cluster.node_mut(1).set_peers(&peers);
    cluster.start_all();
    let found = only_finding(&cluster, 1, "name_unresolved").await;
    assert!(
        text(&found, "message").contains("no-such-host.invalid (node 3)"),
        "{found}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_advice_for_a_removed_node_is_to_stop_it() {
    let cluster = Setup::nodes(3).production_timing().start().await;
    let answer = cluster
        .node(1)
        .http()
        .delete("/api/v1/cluster/nodes/3")
        .await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    let two = only_finding(&cluster, 1, "no_spare_node").await;
    assert!(
        text(&two, "fix").starts_with("Add a third node: start it with an empty data directory"),
        "{two}"
    );
    let why = eventually("it knows", START, async || {
        let why = cluster.not_ready(3, SOON).await;
        why.contains("raftmq ctl join 3")
            .then_some(why.clone())
            .ok_or(why)
    })
    .await;
    assert!(why.contains("removed"), "{why}");
    eventually("its own finding", START, async || {
        let found = findings(&cluster, 3).await?;
        let own = found.iter().find(|finding| finding["node_id"] == 3);
        let is_right = own.is_some_and(|own| own["code"] == "node_removed");
        is_right.then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_with_a_damaged_log_does_not_advise_rejoining_a_cluster() {
    let mut cluster = Cluster::start(1).await;
    cluster.node_mut(1).kill9();
    let segment = cluster.node(1).data_dir().join("raft/0000000001.seg");
    let length = std::fs::metadata(&segment).expect("the log").len();
    let noise = vec![0xA5; usize::try_from(length).expect("a small file")];
    std::fs::write(&segment, noise).expect("a damaged log");
    cluster.node_mut(1).start();
    let exit = cluster.node_mut(1).wait_exit(START).await;
    assert_eq!(exit.code, Some(1));
    let last = exit.log.lines().last().unwrap_or_default();
    assert!(
        last.contains("No other node has a copy of this data"),
        "{last}"
    );
    assert!(
        !last.contains("ctl join") && !last.contains("The other nodes go on"),
        "{last}"
    );
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_total_outage_is_one_finding_with_the_nodes_to_start() {
        let mut cluster = Setup::nodes(3).production_timing().start().await;
        let whole = service(&cluster, 1).await;
        assert_eq!(
            (&whole["available"], &whole["serving"]),
            (&json!(true), &json!(3))
        );
        cluster.node_mut(2).kill9();
        cluster.node_mut(3).kill9();
        let ready = eventually("the reason", SOON, async || {
            let why = cluster.not_ready(1, SOON).await;
            why.contains("1 of 3 nodes run")
                .then_some(why.clone())
                .ok_or(why)
        })
        .await;
        for missing in [2, 3] {
            assert!(ready.contains(&format!("node {missing} (")), "{ready}");
        }
        let begun = Instant::now();
        let found = only_finding(&cluster, 1, "no_quorum").await;
        assert!(
            begun.elapsed() < bound(Duration::from_secs(4)),
            "{:?}",
            begun.elapsed()
        );
        let message = text(&found, "message");
        assert!(
            message.starts_with("Out of service: 1 of 3 nodes runs, 2 are needed."),
            "{message}"
        );
        let fix = text(&found, "fix");
        assert!(fix.starts_with("Start nodes 2 and 3"), "{fix}");
        assert!(
            !fix.contains("restart"),
            "the last node has to go on: {fix}"
        );
        let service = service(&cluster, 1).await;
        assert_eq!(service["available"], false);
        assert_eq!(
            service["text"],
            "Out of service: 1 of 3 nodes runs, 2 are needed."
        );
        cluster.node_mut(2).start();
        cluster.ready(&[1, 2]).await;
        let found = only_finding(&cluster, 1, "node_unreachable").await;
        assert_eq!(found["node_id"], 3);
    }
}
