//! The runner finds out by trying whether a message, the size of a batch, or the target is at fault.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use raftmq_cluster_tests::{Authority, Cluster, Gateway, HookReply, HookServer, START, eventually};
use serde_json::json;

use super::runner::{connected, gets_once, order, publish_all, shows};
use super::{
    CONNECTORS, add_connector, dead_letters, error_with, http_target, numbers_taken, runner_of,
};
use crate::streams::publish_numbers;

const GATEWAY_PORT: u16 = 25_443;

/// Publishes while the connector pauses, so that one batch has all.
async fn backlog(cluster: &Cluster, payloads: impl IntoIterator<Item = String>) {
    order(cluster, "pause", json!({})).await;
    publish_all(&cluster.connect(1, "device").open().await, payloads).await;
    order(cluster, "resume", json!({})).await;
}

fn numbers(range: std::ops::RangeInclusive<u64>) -> impl Iterator<Item = String> {
    range.map(|number| number.to_string())
}

async fn has_all_in_order(server: &HookServer, last: u64) {
    let taken = numbers_taken(server, last).await;
    assert_eq!(taken.first_copies().numbers(), Vec::from_iter(1..=last));
}

async fn bad_messages_become_letters(nodes: u64, reply: HookReply) {
    let cluster = Cluster::start(nodes).await;
    let server = connected(&cluster, json!({})).await;
    server.reply_by(move |request| match request.body.contains("foul") {
        true => reply,
        false => HookReply::Status(200),
    });
    backlog(
        &cluster,
        ["foul", "1", "2", "foul", "foul", "3", "foul", "4"].map(String::from),
    )
    .await;
    let letters = dead_letters(&cluster, 1, "out", 4).await;
    assert_eq!(
        Vec::from_iter(letters.iter().map(|it| &it["sequence"])),
        [1, 4, 5, 7]
    );
    gets_once(&server, 4).await;
    assert_eq!(shows(&cluster, "lag", json!(0)).await["sent"], 4);
}

#[tokio::test]
async fn a_message_that_fails_alone_becomes_a_dead_letter_whatever_the_error() {
    tokio::join!(
        bad_messages_become_letters(3, HookReply::Status(500)),
        bad_messages_become_letters(1, HookReply::Status(409)),
        bad_messages_become_letters(1, HookReply::Close),
    );
}

#[tokio::test]
async fn a_server_that_takes_only_the_empty_batch_makes_no_dead_letters() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    backlog(&cluster, numbers(1..=5)).await;
    gets_once(&server, 5).await;
    server.reject(&["payload"]);
    backlog(&cluster, numbers(6..=300)).await;
    let row = error_with(&cluster, 1, "out", "refuses all messages").await;
    assert_eq!(
        (&row["state"], &row["lag"]),
        (&json!("misconfigured"), &json!(295))
    );
    server.reject(&[]);
    numbers_taken(&server, 300).await;
    assert_eq!(
        shows(&cluster, "sent", json!(300)).await["dead_letters_total"],
        0
    );
}

#[tokio::test]
async fn a_server_that_refuses_the_empty_batch_gets_past_a_bad_message() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    server.reject(&["[]", "foul"]);
    backlog(&cluster, ["1", "foul", "2", "foul", "3"].map(String::from)).await;
    dead_letters(&cluster, 1, "out", 2).await;
    has_all_in_order(&server, 3).await;
}

#[tokio::test]
async fn a_probe_that_has_overtaken_a_good_message_comes_again_in_its_place() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    let has_failed = AtomicBool::new(false);
    server.reply_by(move |request| {
        let has = |payload: &str| request.body.contains(&format!(r#""payload":"{payload}""#));
        HookReply::Status(match (has("foul"), has("1")) {
            (true, _) => 422,
            (_, true) if !has_failed.swap(true, SeqCst) => 500,
            _ => 200,
        })
    });
    backlog(&cluster, ["foul", "1", "2", "3"].map(String::from)).await;
    assert_eq!(numbers_taken(&server, 3).await.numbers(), [2, 1, 2, 3]);
}

#[tokio::test]
async fn a_gateway_that_answers_400_to_everything_makes_no_dead_letters() {
    let cluster = Cluster::start(1).await;
    let (server, inner) = http_target(&cluster).await;
    let address = cluster.address().port(GATEWAY_PORT);
    let (authority, stranger) = (Authority::new("ours"), Authority::new("another"));
    let own = authority.sign("gate", "gate", &[&address.ip().to_string()], 1);
    let tls = format!(
        "ssl; ssl_certificate {}; ssl_certificate_key {};",
        own.certificate.display(),
        own.key.display()
    );
    let passing = format!("location / {{ proxy_pass {inner}; }}");
    let demanding = format!(
        "{tls} ssl_verify_client on; ssl_client_certificate {}; {passing}",
        stranger.ca().display()
    );
    let Some(gateway) = Gateway::nginx(address, &demanding).await else {
        return;
    };
    // Plain HTTP at a port of TLS, and TLS without a client certificate.
    for (name, scheme) in [("plain", "http"), ("out", "https")] {
        let mut definition =
            json!({"name": name, "url": format!("{scheme}://{address}/"), "topics": ["t/#"]});
        if scheme == "https" {
            definition["settings"] = json!({"tls_ca_file": authority.ca()});
        }
        add_connector(&cluster, definition).await;
    }
    publish_numbers(&cluster.connect(1, "device").open().await, "t/1", 1..=20).await;
    for name in ["plain", "out"] {
        let row = error_with(&cluster, 1, name, "refuses all messages").await;
        assert_eq!(
            (&row["state"], &row["dead_letters"]),
            (&json!("misconfigured"), &json!(0))
        );
    }
    drop(gateway);
    let _mended = Gateway::nginx(address, &format!("{tls} {passing}")).await;
    numbers_taken(&server, 20).await;
    assert_eq!(
        shows(&cluster, "sent", json!(20)).await["dead_letters_total"],
        0
    );
}

async fn backlog_passes_nginx(directives: &str, time_per_message: Duration) -> Option<HookServer> {
    let cluster = Cluster::start(1).await;
    let (server, inner) = http_target(&cluster).await;
    let address = cluster.address().port(GATEWAY_PORT);
    let _gateway = Gateway::nginx(
        address,
        &format!("; {directives} location / {{ proxy_pass {inner}; }}"),
    )
    .await?;
    server.reply_by(move |it| {
        HookReply::Late(time_per_message * it.body.matches("sequence").count() as u32)
    });
    add_connector(
        &cluster,
        json!({"name": "out", "url": format!("http://{address}/"), "topics": ["t/#"]}),
    )
    .await;
    backlog(&cluster, numbers(1..=2_000)).await;
    assert_eq!(
        shows(&cluster, "lag", json!(0)).await["dead_letters_total"],
        0
    );
    has_all_in_order(&server, 2_000).await;
    Some(server)
}

#[tokio::test]
async fn a_backlog_passes_the_limits_of_a_gateway_on_size_and_time() {
    tokio::join!(
        backlog_passes_nginx("client_max_body_size 20k;", Duration::ZERO),
        backlog_passes_nginx("proxy_read_timeout 1500ms;", Duration::from_millis(1)),
    );
}

#[tokio::test]
async fn the_size_that_works_is_remembered() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    server.reply_by(|request| match request.body.len() > 20_000 {
        true => HookReply::Close,
        false => HookReply::Status(200),
    });
    backlog(&cluster, numbers(1..=4_000)).await;
    gets_once(&server, 4_000).await;
    let closed = server.log().iter().filter(|it| it.status == 0).count();
    assert!(
        (5..=14).contains(&closed),
        "{closed} of {}",
        server.requests()
    );
}

#[tokio::test]
async fn retry_after_is_obeyed_and_makes_no_dead_letter() {
    let cluster = Cluster::start(1).await;
    let server = connected(&cluster, json!({})).await;
    let publisher = cluster.connect(1, "device").open().await;
    for (status, number) in [(429, 1), (413, 2)] {
        server.reply_by(move |_| HookReply::RetryAfter(status, 2));
        let began = Instant::now();
        publish_numbers(&publisher, "t/1", number..=number).await;
        error_with(&cluster, 1, "out", &format!("answered {status}")).await;
        server.reply_by(|_| HookReply::Status(200));
        gets_once(&server, number).await;
        assert!(began.elapsed() >= Duration::from_secs(2));
    }
}

#[tokio::test]
async fn each_node_tests_a_new_connector_and_one_that_fails_on_its_node_moves() {
    let mut cluster = raftmq_cluster_tests::Setup::nodes(3).build();
    cluster.node_mut(3).set("HOOK_TOKEN", "sesame");
    cluster.start_all();
    cluster.all_ready().await;
    let (server, url) = http_target(&cluster).await;
    let definition = json!({"name": "out", "url": url, "topics": ["t/#"], "secrets": {"token": {"variable": "HOOK_TOKEN"}}});
    let http = cluster.node(3).http();
    let untested = format!("{CONNECTORS}?test=false");
    let refusal = http.post(CONNECTORS, &definition).await.body;
    assert!(
        refusal.contains("from node 1") && refusal.contains("fails on 1 and 2"),
        "{refusal}"
    );
    eventually("a connector", START, async || {
        let answer = http.post(&untested, &definition).await;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    publish_numbers(&cluster.connect(1, "device").open().await, "t/1", 1..=3).await;
    gets_once(&server, 3).await;
    assert_eq!(runner_of(&cluster, 1, "out").await, 3);
    let tested = http
        .post(&format!("{CONNECTORS}/out/test"), &json!({}))
        .await;
    assert!(
        tested.status == 409 && tested.body.contains("HOOK_TOKEN"),
        "{tested:?}"
    );
}
