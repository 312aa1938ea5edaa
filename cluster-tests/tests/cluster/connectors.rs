//! Connectors, against real servers. The aids here use the same HTTP routes as `raftmq ctl connector`.

mod api;
mod backup;
mod ctl;
mod http_target;
mod kafka;
mod nats;
mod postgres;
mod replication;
mod rmqtt_files;
mod runner;
mod runner_damage;
mod runner_inbound;
mod runner_memory;
mod runner_nodes;
mod runner_outages;
mod runner_trying;
mod secrets;

use raftmq_cluster_tests::{
    Client, Cluster, HookServer, NumberedStream, START, eventually, number_of,
};
use serde_json::{Value, json};
use std::assert_matches;
use std::ops::Range;

pub(crate) const CONNECTORS: &str = "/api/v1/connectors";

/// The port of [`http_target`] on the cluster's address.
const HTTP_TARGET_PORT: u16 = 25_080;

/// Adds a connector at node 1, which tests it first. A new cluster refuses until it uses the newest protocol.
pub(crate) async fn add_connector(cluster: &Cluster, definition: Value) -> Value {
    eventually("a cluster that takes connectors", START, async || {
        let answer = cluster.node(1).http().post(CONNECTORS, &definition).await;
        if answer.status == 503 || answer.body.contains("change_refused") {
            return Err(answer.body);
        }
        assert_matches!(answer.status, 200 | 201, "{answer:?}");
        Ok(answer.json())
    })
    .await
}

/// The answer of node 1 to a definition that it must refuse.
pub(crate) async fn refusal_of(cluster: &Cluster, definition: &Value) -> String {
    let answer = cluster.node(1).http().post(CONNECTORS, definition).await;
    assert_matches!(answer.status, 400 | 409, "{answer:?}");
    answer.body
}

/// Waits until the connector, as `node` shows it, satisfies `is_reached`, and returns it.
pub(crate) async fn connector_when(
    cluster: &Cluster,
    node: u64,
    name: &str,
    what: &str,
    is_reached: impl Fn(&Value) -> bool,
) -> Value {
    let (http, path) = (cluster.node(node).http(), format!("{CONNECTORS}/{name}"));
    eventually(&format!("connector {name}: {what}"), START, async || {
        let row = http.try_json(&path).await?;
        match is_reached(&row) {
            true => Ok(row),
            false => Err(row.to_string()),
        }
    })
    .await
}

/// Waits until `node` shows the connector as running, and returns the node that runs it.
pub(crate) async fn runner_of(cluster: &Cluster, node: u64, name: &str) -> u64 {
    let runs = |row: &Value| row["state"] == "running" && row["node"].is_u64();
    let row = connector_when(cluster, node, name, "running", runs).await;
    row["node"].as_u64().expect("a node")
}

/// Waits until the connector's last error contains `text`, and returns the connector.
pub(crate) async fn error_with(cluster: &Cluster, node: u64, name: &str, text: &str) -> Value {
    let has_it = |row: &Value| row["last_error"].to_string().contains(text);
    connector_when(cluster, node, name, text, has_it).await
}

/// Waits until the doctor at node 1 reports a lost position with this text.
pub(crate) async fn lost_position(cluster: &Cluster, text: &str) {
    eventually(text, START, async || {
        let report = cluster
            .node(1)
            .http()
            .try_json("/api/v1/cluster/doctor")
            .await?;
        let is_it = |finding: &Value| {
            finding["code"] == "connector_position_lost"
                && finding["message"].to_string().contains(text)
        };
        let is_found = report["findings"]
            .as_array()
            .into_iter()
            .flatten()
            .any(is_it);
        is_found.then_some(()).ok_or(report.to_string())
    })
    .await;
}

/// Expects exactly these numbers as the next messages.
pub(crate) async fn expect_numbers(device: &mut Client, numbers: Range<u64>) {
    for number in numbers {
        assert_eq!(number_of(&device.next_message(START).await), number);
    }
}

/// Pauses a connector of a cluster with one node, and waits until its run has ended.
pub(crate) async fn pause(cluster: &Cluster, name: &str) {
    let node = cluster.node(1);
    let ends = || {
        node.log_text()
            .matches("no longer runs the connector")
            .count()
    };
    let before = ends();
    let answer = node
        .http()
        .post(&format!("{CONNECTORS}/{name}/pause"), &json!({}))
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
    eventually("the end of the run", START, async || {
        (ends() > before).then_some(()).ok_or_else(String::new)
    })
    .await;
}

/// Waits until the connector has `count` dead letters, and returns them.
pub(crate) async fn dead_letters(
    cluster: &Cluster,
    node: u64,
    name: &str,
    count: usize,
) -> Vec<Value> {
    let path = format!("{CONNECTORS}/{name}/dead-letters");
    eventually(&format!("{count} in {path}"), START, async || {
        let page = cluster.node(node).http().try_json(&path).await?;
        let items = page["items"]
            .as_array()
            .filter(|items| items.len() == count);
        items.cloned().ok_or_else(|| page.to_string())
    })
    .await
}

/// Starts a server for an HTTP connector, and returns it with its URL.
pub(crate) async fn http_target(cluster: &Cluster) -> (HookServer, String) {
    let address = cluster.address().port(HTTP_TARGET_PORT);
    (
        HookServer::start(address).await,
        format!("http://{address}/in"),
    )
}

/// Waits until the server has taken the payload `last`. Returns the payloads that are numbers, with their repeats.
pub(crate) async fn numbers_taken(server: &HookServer, last: u64) -> NumberedStream {
    eventually(
        &format!("message {last} at the server"),
        START,
        async || {
            let mut stream = NumberedStream::default();
            let taken = server.taken();
            let numbers = taken
                .iter()
                .filter_map(|message| message["payload"].as_str()?.parse().ok());
            numbers.for_each(|number| stream.push_number(number));
            match stream.numbers().contains(&last) {
                true => Ok(stream),
                false => Err(format!("up to {:?}", stream.numbers().last())),
            }
        },
    )
    .await
}
