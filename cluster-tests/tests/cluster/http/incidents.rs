//! Every GET endpoint of the OpenAPI document, asked through `deploy/haproxy.cfg` in each state of an incident.
//!
//! The rules follow from the document, so they cover a new endpoint at once. The nodes would wait five minutes for a
//! peer, so a request that waits for an absent node fails also on a busy machine.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Answer, Cluster, Http, START, Setup, bound, eventually, needed_program,
};
use serde_json::{Value, json};

use crate::transports::haproxy::Haproxy;

/// The document's example for a client, and for the name of any other object. That client was last on node 3.
const NAME: &str = "sensor-1";
const TOKEN: &str = "token-of-the-incidents";
const TOPIC: &str = "sensors/1/temperature";
/// The answers that need a leader, or a node that serves.
const NEED_QUORUM: [&str; 8] = [
    "/ready",
    "/api/v1/backup",
    "/api/v1/cluster/consistency",
    "/api/v1/connectors/{name}/dead-letters",
    "/api/v1/streams/{name}/follow",
    "/api/v1/streams/{name}/forecast",
    "/api/v1/health/check",
    "/api/v1/health/check/{node}",
];
/// The answers that no absent node can change, although they have the header for that.
const NAME_NO_NODE: [&str; 1] = ["/api/v1/clients/{clientid}/online"];

#[derive(Debug, Clone, Copy, PartialEq)]
enum State {
    Healthy,
    Frozen,
    /// Node 2 is frozen, and node 3 is killed.
    NoQuorum,
    Killed,
    Removed,
}

impl State {
    fn absent(self) -> &'static [u64] {
        match self {
            State::Healthy | State::Removed => &[],
            State::Frozen | State::Killed => &[3],
            State::NoQuorum => &[2, 3],
        }
    }

    fn header(self) -> Option<String> {
        let ids: Vec<_> = self.absent().iter().map(u64::to_string).collect();
        (!ids.is_empty()).then(|| ids.join(","))
    }

    /// Comes from the state that is listed before it.
    async fn enter(self, cluster: &mut Cluster, haproxy: &Haproxy) {
        match self {
            State::Healthy => {}
            State::Frozen => cluster.node(3).sigstop().await,
            State::NoQuorum => {
                // Both fail while the table has them as up.
                cluster.node(3).sigcont();
                cluster.all_ready().await;
                cluster.node(2).sigstop().await;
                cluster.node_mut(3).kill9();
            }
            State::Killed => cluster.node(2).sigcont(),
            State::Removed => succeeds(
                &haproxy
                    .http()
                    .with_token(TOKEN)
                    .delete("/api/v1/cluster/nodes/3")
                    .await,
            ),
        }
        let (ready, live) = match self {
            State::Healthy => (["UP"; 3], ["UP"; 3]),
            State::NoQuorum => (["NOLB", "DOWN", "DOWN"], ["UP", "DOWN", "DOWN"]),
            _ => (["UP", "UP", "DOWN"], ["UP", "UP", "DOWN"]),
        };
        haproxy.shows_in("http", ready).await;
        haproxy.shows_in("http_live", live).await;
    }
}

fn succeeds(answer: &Answer) {
    assert_eq!(answer.status, 200, "{answer:?}");
}

/// One offline session on each node with one queued message, and an object of each kind.
async fn populate(cluster: &Cluster) {
    for (node, id) in [(1, "one"), (2, "two"), (3, NAME)] {
        let client = cluster.connect(node, id).persistent().open().await;
        client.subscribed("sensors/#", 1).await;
        client.disconnect().await;
    }
    let target = format!("http://{}/live", cluster.node(1).http_address());
    for (path, body) in [
        ("streams", json!({"name": NAME, "topics": ["sensors/#"]})),
        (
            "connectors?test=false",
            json!({"name": NAME, "topics": ["none"], "url": target}),
        ),
        ("accounts/users", json!({"name": NAME})),
        ("accounts/groups", json!({"name": NAME})),
        ("accounts/roles", json!({"name": NAME})),
    ] {
        succeeds(
            &cluster
                .node(1)
                .http()
                .clone()
                .with_token(TOKEN)
                .post(&format!("/api/v1/{path}"), &body)
                .await,
        );
    }
    let http = cluster.node(1).http().clone().with_token(TOKEN);
    eventually("all clients offline", START, async || {
        expect(
            "clients",
            http.try_json("/api/v1/clients?connected=true").await?,
            json!([]),
        )
    })
    .await;
    let message = json!({"topic": TOPIC, "payload": "21", "qos": 1});
    succeeds(&http.post("/api/v1/mqtt/publish", &message).await);
}

fn expect<T: PartialEq + std::fmt::Debug>(what: &str, got: T, wanted: T) -> Result<(), String> {
    match got == wanted {
        true => Ok(()),
        false => Err(format!("{what}: {got:?} instead of {wanted:?}")),
    }
}

/// One GET of the document, with its required parameters filled in.
struct Request {
    path: String,
    url: String,
    /// The node that the path names.
    node: Option<u64>,
    /// The description of status 200.
    success: Value,
    /// An example can name an object that does not exist. It must then be missing in each state.
    is_found: bool,
}

fn requests(document: &Value) -> Vec<Request> {
    let mut requests = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        let Some(operation) = item.get("get") else {
            continue;
        };
        let mut url = format!("{path}?");
        for parameter in operation["parameters"].as_array().into_iter().flatten() {
            let name = parameter["name"].as_str().unwrap();
            let schema = &parameter["schema"];
            let example = parameter["example"].as_str().or(schema["enum"][0].as_str());
            let value = example.unwrap_or(match name {
                "topic" => TOPIC,
                _ if schema["type"] == "string" => NAME,
                _ => "1",
            });
            if parameter["in"] == "path" && name != "node" {
                url = url.replace(&format!("{{{name}}}"), value);
            } else if parameter["in"] == "query"
                && (parameter["required"] == true
                    || name == "clientid" && path.ends_with("/trace")
                    || name == "group" && path.ends_with("/dead-letters"))
            {
                url += &format!("{name}={value}&");
            }
        }
        let nodes = match path.contains("{node}") {
            true => vec![Some(1), Some(3)],
            false => vec![None],
        };
        requests.extend(nodes.into_iter().map(|node| Request {
            path: path.clone(),
            url: url.replace("{node}", &node.unwrap_or(0).to_string()),
            node,
            success: operation["responses"]["200"].clone(),
            is_found: true,
        }));
    }
    requests
}

impl Request {
    async fn send(&self, http: &Http) -> Answer {
        match self.success["content"].get("text/event-stream") {
            Some(_) => http.get_events(&self.url).await,
            None => http.get(&self.url).await,
        }
    }

    fn check(&self, state: State, answer: &Answer) -> Result<(), String> {
        let status = match self.node {
            Some(3) if state == State::Removed => 404,
            // The order to drain is replicated.
            Some(_) if self.path.ends_with("/drain") => 200,
            Some(node) if state.absent().contains(&node) => 503,
            _ if state == State::NoQuorum && NEED_QUORUM.contains(&&*self.path) => 503,
            _ if self.is_found => 200,
            _ => 404,
        };
        expect("status", answer.status, status)?;
        let body = answer.try_json().unwrap_or_default();
        if status != 200 {
            return expect(
                "an error of the node, not of HAProxy",
                body["code"].is_string(),
                true,
            );
        }
        if self.success["headers"].get("X-Unreachable-Nodes").is_some()
            && !NAME_NO_NODE.contains(&&*self.path)
        {
            let is_of_client = body["clientid"] == NAME;
            let absent = state
                .header()
                .map(|all| if is_of_client { "3".to_owned() } else { all });
            expect(
                "named nodes",
                answer.header("x-unreachable-nodes"),
                absent.as_deref(),
            )?;
        }
        // Only a list with a row for each node has a union as its items.
        if self.success["content"]["application/json"]["schema"]["items"]["anyOf"].is_array() {
            let rows = (1..).zip(body.as_array().unwrap());
            let failed: Vec<u64> = rows
                .filter(|(_, row)| row["error"].is_string())
                .map(|(id, _)| id)
                .collect();
            expect("rows with an error", &failed[..], state.absent())?;
        }
        Ok(())
    }
}

/// Lists, totals and gauges have all three sessions, and `/nodes` tells the state.
async fn facts_agree(http: &Http, state: State) -> Result<(), String> {
    let routes = http.get("/api/v1/routes").await;
    expect(
        "absent nodes",
        routes.header("x-unreachable-nodes"),
        state.header().as_deref(),
    )?;
    for list in [
        "clients?",
        "clients/offlines?",
        "clients?_gte_mqueue_len=1",
        "clients?_sort=-mqueue_len",
        "subscriptions?",
        "routes?",
        "routes/sensors/1?",
    ] {
        let answer = http.get(&format!("/api/v1/{list}&_total=true")).await;
        let rows = answer.try_json()?.as_array().map(Vec::len);
        expect(
            list,
            (rows, answer.header("x-total-count")),
            (Some(3), Some("3")),
        )?;
    }
    let sum = http.try_json("/api/v1/stats/sum").await?;
    expect("routes.count", &sum["stats"]["routes.count"], &json!(3))?;
    let stats = http.try_json("/api/v1/stats").await?;
    for gauge in [
        "sessions.count",
        "subscriptions.count",
        "message_queues.count",
    ] {
        expect(gauge, &sum["stats"][gauge], &json!(3))?;
        if state != State::NoQuorum {
            let values = stats
                .as_array()
                .unwrap()
                .iter()
                .filter_map(|row| row["stats"][gauge].as_u64());
            expect(gauge, values.sum::<u64>(), 3)?;
        }
    }
    let node = &http.try_json("/api/v1/nodes").await?[0];
    expect("ready", node["ready"] == true, state != State::NoQuorum)?;
    expect(
        "reason",
        node["reason"].to_string().contains("majority"),
        state == State::NoQuorum,
    )?;
    assert_eq!(node["node_memory_budget"], 1 << 30);
    assert!(
        (1 << 20..1 << 30).contains(&node["node_memory_used"].as_u64().unwrap()),
        "{node}"
    );
    Ok(())
}

mod timed {
    use super::*;

    /// Less than the shortest wait for a probe.
    const QUICK: Duration = Duration::from_millis(200);

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn every_endpoint_is_right_and_quick_in_every_state() {
        if needed_program("haproxy").is_none() {
            return;
        }
        let setup = Setup::nodes(3)
            .set("RAFTMQ_HTTP_PEER_TIMEOUT", "5m")
            .set("RAFTMQ_NODE_MAX_MEMORY", "1GiB")
            .set("RAFTMQ_HTTP_BEARER_TOKEN", TOKEN);
        let mut cluster = setup.start().await;
        let haproxy = Haproxy::start_with(&cluster, |text| text.replace("4s fall 3", "1s fall 2"));
        populate(&cluster).await;
        // Each node builds the document at its first request, which must not count as slow.
        for node in cluster.nodes() {
            node.http()
                .clone()
                .with_token(TOKEN)
                .json("/api/v1/openapi.json")
                .await;
        }
        let direct = cluster.node(1).http().clone().with_token(TOKEN);
        let mut requests = requests(&direct.json("/api/v1/openapi.json").await);
        for request in &mut requests {
            request.is_found = request.send(&direct).await.status != 404;
        }
        assert!(requests.iter().filter(|request| request.is_found).count() > 80);

        let http = haproxy.http().with_token(TOKEN);
        for state in [
            State::Healthy,
            State::Frozen,
            State::NoQuorum,
            State::Killed,
            State::Removed,
        ] {
            state.enter(&mut cluster, &haproxy).await;
            eventually(&format!("{state:?}"), START, async || {
                facts_agree(&http, state).await
            })
            .await;
            succeeds(&http.get("/dashboard/").await);
            let mut times = Vec::new();
            for request in &requests {
                // On a busy machine a healthy node can lose its lease for a moment.
                let what = format!("{state:?}: {}", request.url);
                let took = eventually(&what, START, async || {
                    let began = Instant::now();
                    let answer = request.send(&http).await;
                    let checked = request.check(state, &answer);
                    checked
                        .map(|()| began.elapsed())
                        .map_err(|why| format!("{why}: {:.300}", answer.body))
                })
                .await;
                assert!(took < bound(QUICK), "{what}: {took:?}");
                times.push((took, &request.url));
            }
            times.sort();
            println!(
                "{state:?}: {} requests, median {:?}, slowest {:?}",
                times.len(),
                times[times.len() / 2].0,
                times.last()
            );
        }
    }
}
