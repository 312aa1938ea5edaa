//! The tokens of the table: their scopes, their revocation, and nodes that cannot know them.

use std::sync::Arc;
use std::time::Duration;

use raftmq_api::TokenKnowledge;
use raftmq_proto::v1::TokenScope;
use serde_json::{Value, json};

use crate::accounts::ask_as;
use crate::contract::{Contract, all};
use crate::world::{Setup, View, World, dead_peer};

async fn with_tokens(setup: Setup) -> (Arc<View>, World) {
    for (name, scope) in [
        ("full", TokenScope::Full),
        ("second", TokenScope::Full),
        ("accounts", TokenScope::Accounts),
    ] {
        setup.view.accounts.add_token(name, scope);
    }
    (setup.view.clone(), setup.start().await)
}

async fn status(world: &World, token: &str) -> u16 {
    ask_as(world, token, "GET /users", Value::Null).await.status
}

#[tokio::test]
async fn an_accounts_token_reaches_only_users_groups_and_roles() {
    let contract = Contract::read(&Setup::default().start().await).await;
    let (_, world) = with_tokens(Setup::default()).await;
    for (path, method, _) in all(&contract.document) {
        let is_allowed = ["/live", "/ready", "/api/v1", "/api/v1/openapi.json"].contains(&path)
            || (path.starts_with("/api/v1/accounts") && !path.contains("/tokens"));
        let url = format!("{}{}", world.base, path.replace(['{', '}'], ""));
        let request = world
            .http
            .request(method.to_uppercase().parse().unwrap(), url);
        let status = request
            .bearer_auth("accounts")
            .send()
            .await
            .unwrap()
            .status()
            .as_u16();
        assert!(
            status != 401 && (status == 403) != is_allowed,
            "{method} {path}: {status}"
        );
    }
    let reply = ask_as(&world, "accounts", "POST /users", json!({"name": "u"})).await;
    assert_eq!(
        (reply.status, reply.header("x-access")),
        (200, Some("accounts"))
    );
    assert_eq!(
        ask_as(&world, "full", "GET /audit", Value::Null)
            .await
            .json()[0]["by"],
        "accounts"
    );
}

#[tokio::test]
async fn the_first_token_is_a_full_one_and_closes_the_api_and_its_streams() {
    let world = Setup::default().start().await;
    let reader = json!({"name": "t", "scope": "read_only"});
    assert_eq!(
        ask_as(&world, "", "POST /tokens", reader).await.code(),
        "change_refused"
    );
    let from_a_page = |token: &str| {
        let request = world.http.get(format!("{}/api/v1/routes", world.base));
        world.send(
            request
                .header("origin", "https://other.example")
                .bearer_auth(token),
        )
    };
    assert_eq!(from_a_page("none").await.status, 403);
    let stream = world
        .http
        .get(format!("{}/api/v1/tail", world.base))
        .send()
        .await
        .unwrap();
    let created = ask_as(&world, "", "POST /tokens", json!({"name": "t"}))
        .await
        .json();
    let token = created["token"].as_str().unwrap();
    assert_eq!(
        [
            status(&world, "").await,
            status(&world, "t").await,
            status(&world, token).await
        ],
        [401, 401, 200]
    );
    assert_eq!(
        (
            world.get("/live").await.status,
            from_a_page(token).await.status
        ),
        (200, 200)
    );
    let ended = tokio::time::timeout(Duration::from_secs(30), stream.text()).await;
    assert!(ended.expect("the stream ends").is_err());
    assert!(
        !ask_as(&world, token, "GET /tokens", Value::Null)
            .await
            .body
            .contains(token)
    );
}

#[tokio::test]
async fn the_first_token_needs_every_node_unless_one_is_configured() {
    for (configured, status) in [(None, 409), (Some("set".to_owned()), 200)] {
        let mut setup = Setup {
            peers: vec![(2, dead_peer().await)],
            ..Setup::default()
        };
        setup.config.http_bearer_token = configured;
        let reply = ask_as(
            &setup.start().await,
            "set",
            "POST /tokens",
            json!({"name": "t"}),
        )
        .await;
        assert_eq!(reply.status, status, "{}", reply.body);
    }
}

#[tokio::test]
async fn a_full_token_remains_even_if_two_revoke_each_other() {
    let (_, world) = with_tokens(Setup::default()).await;
    let (first, second) = tokio::join!(
        ask_as(&world, "full", "DELETE /tokens/second", Value::Null),
        ask_as(&world, "second", "DELETE /tokens/full", Value::Null),
    );
    assert!(
        (first.status == 200) != (second.status == 200),
        "{} {}",
        first.body,
        second.body
    );
    let (left, gone) = if first.status == 200 {
        ("full", "second")
    } else {
        ("second", "full")
    };
    assert_eq!(status(&world, gone).await, 401);
    let last = ask_as(&world, left, &format!("DELETE /tokens/{left}"), Value::Null).await;
    assert_eq!(last.code(), "change_refused");
}

#[tokio::test]
async fn a_node_without_a_lease_accepts_only_the_configured_token() {
    let mut setup = Setup::default();
    setup.config.http_bearer_token = Some("set".into());
    let (view, world) = with_tokens(setup).await;
    *view.token_knowledge.lock().unwrap() = TokenKnowledge::Outdated { had_tokens: true };
    assert_eq!(
        [
            status(&world, "").await,
            status(&world, "full").await,
            status(&world, "set").await
        ],
        [401, 503, 200]
    );
}

#[tokio::test]
async fn a_node_with_an_empty_table_is_open_only_if_its_cluster_had_no_tokens() {
    for (knowledge, listens_on_loopback, expected) in [
        (TokenKnowledge::Outdated { had_tokens: true }, true, 401),
        (TokenKnowledge::Outdated { had_tokens: false }, false, 200),
        (TokenKnowledge::Absent, false, 503),
        (TokenKnowledge::Absent, true, 200),
    ] {
        let mut setup = Setup::default();
        setup.config.listens_on_loopback = listens_on_loopback;
        *setup.view.token_knowledge.lock().unwrap() = knowledge;
        assert_eq!(
            status(&setup.start().await, "").await,
            expected,
            "{knowledge:?}"
        );
    }
}

#[tokio::test]
async fn without_a_token_only_a_caller_on_this_machine_changes_accounts() {
    let contract = Contract::read(&Setup::default().start().await).await;
    let mut setup = Setup::default();
    setup.config.listens_on_loopback = false;
    setup.config.allows_without_token = true;
    let world = setup.start().await;
    for (path, method, _) in all(&contract.document) {
        if path.starts_with("/api/v1/accounts") && method != "get" {
            let url = format!("{}{}", world.base, path.replace(['{', '}'], ""));
            let method: reqwest::Method = method.to_uppercase().parse().unwrap();
            let request = || world.http.request(method.clone(), &url);
            assert_ne!(world.send(request()).await.status, 403, "{method} {path}");
            let from_afar = request().header("x-forwarded-for", "192.0.2.1");
            let reply = world.send(from_afar).await;
            assert!(
                reply.status == 403 && reply.body.contains("accounts and tokens"),
                "{method} {path}"
            );
        }
    }
}
