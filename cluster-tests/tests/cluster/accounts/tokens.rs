//! API tokens in the table: they close every node, also one that is cut off or has just started.

use raftmq_cluster_tests::{Http, LinkState, SOON, START, Setup, eventually, within};
use serde_json::json;

const TOKENS: &str = "/api/v1/accounts/tokens";
const BANNED: &str = "/api/v1/banned";

async fn create(http: &Http, name: &str, scope: &str) -> String {
    let created = http
        .post(TOKENS, &json!({"name": name, "scope": scope}))
        .await;
    assert_eq!(
        (created.status, created.header("x-unreachable-nodes")),
        (200, None),
        "{created:?}"
    );
    created.json()["token"]
        .as_str()
        .expect("a token")
        .to_owned()
}

async fn status(http: &Http, token: &str) -> u16 {
    http.clone().with_token(token).get(BANNED).await.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_closes_every_node_and_fails_everywhere_once_it_is_revoked() {
    let mut cluster = Setup::nodes(3).production_timing().linked().start().await;
    let apis: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.http().clone())
        .collect();
    let full = create(&apis[0], "admin", "full").await;
    let admin = apis[0].clone().with_token(&full);
    for http in &apis {
        assert_eq!(
            (http.get(BANNED).await.status, status(http, &full).await),
            (401, 200)
        );
    }

    let reader = create(&admin, "grafana", "read_only").await;
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .build()
        .expect("a client");
    let tail = client.get(format!(
        "http://{}/api/v1/tail",
        cluster.node(2).http_address()
    ));
    let tail = tail.bearer_auth(&reader).send().await.expect("an answer");
    assert_eq!(
        (tail.status().as_u16(), status(&apis[2], &reader).await),
        (200, 200)
    );
    cluster.set_links_of(3, LinkState::Cut);
    // Node 3 may have been the leader.
    eventually("the revocation", START, async || {
        let answer = admin.delete(&format!("{TOKENS}/grafana")).await;
        matches!(answer.status, 200 | 404)
            .then_some(())
            .ok_or(answer.body)
    })
    .await;
    cluster.ready(&[1, 2]).await;
    cluster.not_ready(3, SOON).await;
    assert_eq!(status(&apis[1], &reader).await, 401);
    assert_eq!(
        (
            status(&apis[2], &reader).await,
            apis[2].get(BANNED).await.status
        ),
        (503, 401)
    );
    within("the end of the stream", SOON, tail.text())
        .await
        .expect_err("it is aborted");

    // Without a leader, the restarted node applies none of its log.
    cluster.node_mut(3).kill9();
    cluster.node_mut(3).start();
    cluster.not_ready(3, START).await;
    assert_eq!(
        (
            status(&apis[2], &reader).await,
            apis[2].get(BANNED).await.status
        ),
        (503, 401)
    );
    cluster.heal();
    cluster.all_ready().await;
    assert_eq!(
        (
            status(&apis[2], &reader).await,
            status(&apis[2], &full).await
        ),
        (401, 200)
    );

    let audit = admin.json("/api/v1/accounts/audit").await;
    assert_eq!(
        json!([audit[0]["by"], audit[0]["action"]]),
        json!(["admin", "revoked token \"grafana\""])
    );
    for node in cluster.nodes() {
        assert!(!node.log_text().contains(&full), "node {}", node.id());
    }
}
