//! All GET endpoints while one node of three is suspended or dead. Each responds in time and names the missing node.

use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use raftmq_cluster_tests::{Answer, Cluster, Setup};
use serde_json::{Value, json};

/// How long a node waits for the others here.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Comparisons of tables wait for each other, and the machine may be busy.
const MARGIN: Duration = Duration::from_secs(3);
const ASKED_AT_ONCE: usize = 6;
const ABSENT: u64 = 3;

/// Endpoints that need only the local table or local state, so their responses stay complete.
const COMPLETE: [&str; 19] = [
    "/accounts",
    "/accounts/audit",
    "/accounts/groups",
    "/accounts/roles",
    "/accounts/tokens",
    "/accounts/users",
    "/client",
    "/client/queue",
    "/connector-targets",
    // The cluster of this test has no connector, so no node is asked.
    "/connectors",
    "/openapi.json",
    "/clients/{clientid}/online",
    "/retains",
    "/backup",
    "/banned",
    "/delayed_publishs",
    "/delayed_publishs/detail",
    "/flapping/banned",
    "/streams",
];

/// Whether the JSON reports the absent node as unresponsive.
fn names_it(told: &Value, key: &str) -> bool {
    let Value::Object(fields) = told else {
        let mut rows = told.as_array().into_iter().flatten();
        return rows.any(|row| names_it(row, ""));
    };
    let id = json!(ABSENT);
    let is_it = key == ABSENT.to_string()
        || [&told["node_id"], &told["node"], &told["node"]["id"]].contains(&&id);
    let is_missing =
        told["error"].is_string() || told["running"] == false || told["code"] == "node_unreachable";
    (is_it && is_missing) || fields.iter().any(|(key, value)| names_it(value, key))
}

fn tells_who_is_missing(answer: &Answer) -> bool {
    let is_in_header = answer.header("x-unreachable-nodes") == Some("3");
    let metrics = ["raftmq_up{node=\"3\"} 0\n", "raftmq_nodes_up 2\n"];
    let is_in_metrics = metrics.iter().any(|line| answer.body.contains(line));
    let json = answer.try_json().unwrap_or_default();
    let could_not_ask = answer.status == 503 && json["code"] == "node_unreachable";
    could_not_ask
        || (answer.status == 200 && (is_in_header || is_in_metrics || names_it(&json, "")))
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    /// The problem with an endpoint's response, if any.
    async fn complaint(cluster: &Cluster, asked: u64, endpoint: &str) -> Option<String> {
        let path = endpoint
            .replace("{node}", &ABSENT.to_string())
            .replace("{plugin}", "rmqtt-retainer")
            .replace("{clientid}", "holder")
            .replace("{name}", "nobody")
            .replace("{topic}", "a");
        let query = match endpoint {
            "/client/history" => "?clientid=holder",
            "/logins" => "?username=nobody",
            "/routes/explain" => "?topic=a",
            "/streams/{name}/dead-letters" | "/streams/{name}/refused-jobs" => "?group=g",
            _ => "",
        };
        let began = Instant::now();
        let path = format!("/api/v1{path}{query}");
        let answer = cluster.node(asked).http().try_get(&path).await;
        let took = began.elapsed();
        let is_right = match &answer {
            // Some of these endpoints are called without their required parameters.
            Ok(answer) if COMPLETE.contains(&endpoint) => matches!(answer.status, 200 | 400),
            Ok(answer) if endpoint.contains("{name}") => answer.status == 404,
            Ok(answer) => tells_who_is_missing(answer),
            Err(_) => false,
        };
        let is_in_time = took < bound(PEER_TIMEOUT + MARGIN);
        let told = format!("node {asked}: {path} after {took:?}: {answer:?}");
        (!is_right || !is_in_time).then(|| told.chars().take(600).collect())
    }

    async fn all_answer(cluster: &Cluster, endpoints: &[String]) {
        let questions = [1, 2].into_iter().flat_map(|asked| {
            let endpoints = endpoints.iter();
            endpoints.map(move |endpoint| complaint(cluster, asked, endpoint))
        });
        let asking = stream::iter(questions).buffer_unordered(ASKED_AT_ONCE);
        let complaints: Vec<String> = asking
            .filter_map(async |complaint| complaint)
            .collect()
            .await;
        assert!(complaints.is_empty(), "{complaints:#?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn every_endpoint_answers_in_time_without_a_node_and_says_which_is_missing() {
        let timeout = format!("{}s", PEER_TIMEOUT.as_secs());
        let setup = Setup::nodes(3)
            .production_timing()
            .set("RAFTMQ_HTTP_PEER_TIMEOUT", &timeout);
        let mut cluster = setup.start().await;
        cluster.links_up().await;
        let holder = cluster.connect(ABSENT, "holder").persistent().open().await;
        holder.subscribed("a", 1).await;
        let here = cluster.connect(1, "here").open().await;
        here.subscribed("a", 1).await;
        let endpoints = cluster.node(1).http().get_endpoints().await;
        assert!(endpoints.len() > 35, "{endpoints:?}");

        cluster.node(ABSENT).sigstop().await;
        // Once the node is declared down, changes of the table no longer wait for it.
        cluster.declared_down(ABSENT).await;
        all_answer(&cluster, &endpoints).await;
        cluster.node_mut(ABSENT).kill9();
        all_answer(&cluster, &endpoints).await;
    }
}
