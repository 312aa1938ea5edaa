//! Security of the HTTP API: TLS, rate limits, token guessing, and leaks of secrets.

mod read_only;
mod secrets;
mod tls;

use raftmq_cluster_tests::{Cluster, Http, SOON, Setup, eventually};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A cluster of one that asks for this token.
async fn guarded(settings: &[(&str, &str)]) -> Cluster {
    let mut setup = Setup::nodes(1).set("RAFTMQ_HTTP_BEARER_TOKEN", "right");
    for (variable, value) in settings {
        setup = setup.set(variable, value);
    }
    setup.start().await
}

fn http(cluster: &Cluster, token: &str) -> Http {
    Http::new(cluster.node(1).http_address()).with_token(token)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_guesses_tokens_is_locked_out() {
    let limit = ("RAFTMQ_HTTP_MAX_WRONG_TOKENS_PER_MINUTE", "3");
    let cluster = guarded(&[limit]).await;
    for _ in 0..3 {
        assert_eq!(
            http(&cluster, "wrong").get("/api/v1/brokers").await.status,
            401
        );
    }
    let refused = http(&cluster, "right").get("/api/v1/brokers").await;
    assert_eq!(refused.status, 429, "{refused:?}");
    assert_eq!(refused.json()["code"], "too_many_requests");
    let wait = refused.header("retry-after").and_then(|s| s.parse().ok());
    assert!(
        wait.is_some_and(|wait: u64| (1..=20).contains(&wait)),
        "{refused:?}"
    );
    assert_eq!(http(&cluster, "").get("/ready").await.status, 200);
    assert_eq!(http(&cluster, "").get("/dashboard/").await.status, 200);
    let log = cluster.node(1).log_text();
    assert_eq!(log.matches("without the right token").count(), 1, "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_above_the_rate_limit_is_refused_and_may_retry_later() {
    let limit = ("RAFTMQ_HTTP_MAX_REQUESTS_PER_SECOND_PER_ADDRESS", "1");
    let cluster = guarded(&[limit]).await;
    let http = http(&cluster, "right");
    let refused = eventually("a refusal", SOON, async || {
        let answer = http.get("/api/v1/brokers").await;
        if answer.status == 429 {
            Ok(answer)
        } else {
            Err(answer.body)
        }
    })
    .await;
    assert_eq!(refused.json()["code"], "too_many_requests");
    assert_eq!(http.get("/live").await.status, 200);
    eventually("an answer", SOON, async || {
        let answer = http.get("/api/v1/brokers").await;
        if answer.status == 200 {
            Ok(())
        } else {
            Err(answer.body)
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_token_a_caller_from_another_machine_is_told_the_remedy() {
    const REMEDY: &str = "http.allow_without_token = true";
    let setup = Setup::nodes(1).set("RAFTMQ_HTTP_PROXY_TRUSTED", "127.0.0.0/8");
    let mut cluster = setup.start().await;
    let afar = cluster.node(1).http().as_other_machine();
    let refused = afar.get("/api/v1/backup").await;
    assert!(
        refused.status == 403 && refused.body.contains(REMEDY),
        "{refused:?}"
    );
    assert_eq!(afar.get("/metrics").await.status, 200);

    let address = cluster.node(1).http_address();
    let mut proxy = TcpStream::connect(address).await.expect("a connection");
    let request = "PROXY TCP4 192.0.2.1 192.0.2.9 1 2\r\nGET /api/v1 HTTP/1.0\r\n\r\n";
    proxy.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    proxy.read_to_string(&mut answer).await.expect("an answer");
    assert!(answer.contains(REMEDY), "{answer}");

    // Behind the load balancer of compose, the header names Docker's gateway.
    let node = cluster.node_mut(1);
    node.set("PUBLISHED_HTTP_PORT", "127.0.0.1:6060");
    node.restart();
    cluster.all_ready().await;
    assert_eq!(afar.get("/api/v1/backup").await.status, 200);
}
