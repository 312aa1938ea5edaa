//! The read-only token, on every endpoint of the OpenAPI document.

use raftmq_api::ApiConfig;
use reqwest::Method;

use crate::contract::{Contract, all};
use crate::world::{Reply, Setup, World};

/// The GET endpoints that refuse the read-only token.
const CONFIDENTIAL: &[&str] = &[
    "export_backup",
    "follow_stream",
    "get_client_queue",
    "get_connector",
    "get_connectors",
    "get_dead_letters",
    "get_stream_dead_letters",
    "get_stream_messages",
    "get_tokens",
    "node_plugin_config",
    "trace",
    "watch_messages",
];

fn setup() -> Setup {
    let config = ApiConfig {
        http_bearer_token: Some("full".into()),
        http_read_only_token: Some("reader".into()),
        // Shows that a forbidden request does not count as a wrong token.
        max_wrong_tokens_per_minute: 2,
        ..Setup::default().config
    };
    Setup {
        config,
        ..Setup::default()
    }
}

async fn ask(world: &World, method: Method, path: &str, token: &str) -> Reply {
    let request = world.http.request(method, format!("{}{path}", world.base));
    world.send(request.bearer_auth(token)).await
}

#[tokio::test]
async fn the_read_only_token_reads_and_is_refused_where_the_document_says_so() {
    let contract = Contract::read(&Setup::default().start().await).await;
    let world = setup().start().await;
    for (path, method, operation) in all(&contract.document) {
        let id = operation["operationId"].as_str().unwrap();
        let is_forbidden = method != "get" || CONFIDENTIAL.contains(&id);
        assert_eq!(
            operation["responses"]["403"]
                .to_string()
                .contains("forbidden"),
            is_forbidden,
            "{id}"
        );
        let path = path.replace("{node}", "1").replace(['{', '}'], "");
        let method: Method = method.to_uppercase().parse().unwrap();
        let request = world.http.request(method, format!("{}{path}", world.base));
        // The body stays unread, because that of `/tail` never ends.
        let status = request
            .bearer_auth("reader")
            .send()
            .await
            .unwrap()
            .status()
            .as_u16();
        assert_eq!(status == 403, is_forbidden, "{id}: {status}");
        assert!(![401, 429].contains(&status), "{id}: {status}");
    }
}

#[tokio::test]
async fn a_forbidden_request_does_not_reach_the_node() {
    let setup = setup();
    let node = setup.local.clone();
    let world = setup.start().await;
    let path = "/api/v1/plugins/1/rmqtt-acl/unload";
    let refused = ask(&world, Method::PUT, path, "reader").await;
    assert_eq!((refused.status, &*refused.code()), (403, "forbidden"));
    assert!(node.told.lock().unwrap().is_empty());
    assert_eq!(ask(&world, Method::PUT, path, "full").await.status, 200);
    assert_eq!(node.told.lock().unwrap().len(), 1);
    let path = "/api/v1/plugins/1/rmqtt-acl/config";
    assert_eq!(ask(&world, Method::HEAD, path, "reader").await.status, 403);
}

#[tokio::test]
async fn an_answer_says_that_the_token_is_read_only() {
    let world = setup().start().await;
    for (token, status, access) in [
        ("reader", 200, Some("read-only")),
        ("full", 200, None),
        ("readers", 401, None),
    ] {
        let reply = ask(&world, Method::GET, "/api/v1/routes", token).await;
        assert_eq!((reply.status, reply.header("x-access")), (status, access));
    }
}
