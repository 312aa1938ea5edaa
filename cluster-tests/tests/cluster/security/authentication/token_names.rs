//! A user name that is a token works like any other name, and only the operator sees it.

use super::{JWT, good_token, plugins_folder, refused, setup, startups};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use raftmq_cluster_tests::{Cluster, Connect, SOON, START, Will, eventually};
use serde_json::json;
use tempfile::TempDir;

const FULL: &str = "the-full-token-of-this-test";
const READING: &str = "the-read-only-token-of-this-test";
/// The port of the listener with `user_name_as_client_id`.
const PORT: u16 = 25_001;
const RULES: &str = r##"no_match = "allow"
rules = [
    ["allow", "all", "pubsub", ["of/%u", "a"]],
    ["allow", { listener = "named" }, "pubsub", ["to/%c"]],
    ["deny", "all", "pubsub", ["+/#"]],
]"##;

async fn start() -> (Cluster, TempDir) {
    let folder = plugins_folder(JWT, "from = 'username'\nhmac_secret = 'of the test'");
    let hook = format!(
        "urls = ['file://{}/events']\nrule.client_connected = [{{ action = 'client_connected' }}]",
        folder.path().display()
    );
    for (file, text) in [("rmqtt-acl.toml", RULES), ("rmqtt-web-hook.toml", &hook)] {
        std::fs::write(folder.path().join(file), text).expect("a file");
    }
    let plugins = format!("{},rmqtt-sys-topic,rmqtt-acl,rmqtt-web-hook", startups(JWT));
    let mut cluster = setup(1, folder.path(), &plugins)
        .set("RAFTMQ_MQTT_ADD_PUBLISHER_PROPERTIES", "true")
        .set("RAFTMQ_HTTP_BEARER_TOKEN", FULL)
        .set("RAFTMQ_HTTP_READ_ONLY_TOKEN", READING)
        .set("RAFTMQ_LISTENER_NAMED_USER_NAME_AS_CLIENT_ID", "true")
        .build();
    let address = cluster.address().port(PORT).to_string();
    cluster
        .node_mut(1)
        .set("RAFTMQ_LISTENER_NAMED_ADDR", &address);
    cluster.start_all();
    cluster.all_ready().await;
    (cluster, folder)
}

fn login(cluster: &Cluster, token: &str) -> Connect {
    Connect::new(cluster.address().port(PORT), "any")
        .username(token)
        .password("x")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_sessions_webhooks_and_bans_have_the_token_itself() {
    let (cluster, folder) = start().await;
    let http = cluster.node(1).http().clone().with_token(FULL);
    let token = good_token("c", &json!({}));
    let client = login(&cluster, &token).persistent().open().await;
    for level in ["of", "to"] {
        client.subscribed(&format!("{level}/{token}"), 1).await;
    }
    client.disconnect().await;
    let row = http.json(&format!("/api/v1/clients/{token}")).await;
    assert_eq!(row["username"], token);
    let message = json!({"topic": format!("of/{token}"), "payload": "x", "qos": 1});
    assert_eq!(
        http.post("/api/v1/mqtt/publish", &message).await.status,
        200
    );
    let mut client = login(&cluster, &token).persistent().open().await;
    assert_eq!(message["topic"], client.next_message(SOON).await.topic);
    eventually("the webhook has the name", START, async || {
        let events = std::fs::read_to_string(folder.path().join("events")).unwrap_or_default();
        events
            .contains(&format!(r#""username":"{token}""#))
            .then_some(())
            .ok_or(events)
    })
    .await;

    for kind in ["username", "clientid"] {
        http.post("/api/v1/banned", &json!({"as": kind, "who": token}))
            .await;
        client.wait_closed(SOON).await;
        assert!(http.get("/api/v1/banned").await.body.contains(&token));
        assert_eq!(refused(login(&cluster, &token)).await.1, Some(0x8A));
        http.delete(&format!("/api/v1/banned/{kind}/{token}")).await;
        client = login(&cluster, &token).open().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_reaches_no_other_client_no_read_only_token_and_no_log() {
    let (cluster, _folder) = start().await;
    let node = cluster.node(1);
    let [full, reading] = [FULL, READING].map(|token| node.http().clone().with_token(token));
    full.post("/api/v1/streams", &json!({"name": "s", "topics": ["a"]}))
        .await;
    let of_reader = good_token("reader", &json!({"superuser": true}));
    let mut reader = cluster
        .connect(1, "reader")
        .username(&of_reader)
        .password("x")
        .open()
        .await;
    let token = good_token("c", &json!({}));
    let (unsigned, signature) = token.rsplit_once('.').expect("a signature");
    let assert_hidden = |text: &str| {
        assert!(
            text.contains("token-") && !text.contains(signature),
            "{text}"
        )
    };
    for filter in ["a", "$SYS/brokers/+/session/+/unsubscribed"] {
        reader.subscribed(filter, 1).await;
    }
    let client = login(&cluster, &token)
        .persistent()
        .will(Will::new("a", "gone"))
        .open()
        .await;
    for level in ["of", "to"] {
        client.subscribed(&format!("{level}/{token}"), 1).await;
    }
    client
        .unsubscribe(&format!("to/{token}"))
        .await
        .expect("UNSUBACK");
    assert_eq!(client.publish_retained("a", 1, "x").await, Ok(0));
    client.abort();
    for _ in ["the event", "the message", "the will"] {
        assert_hidden(&format!("{:?}", reader.next_message(SOON).await));
    }
    let browser = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .build()
        .expect("a client");
    let of_stream = browser.get(format!(
        "http://{}/api/v1/streams/s/messages?from=earliest",
        node.http_address()
    ));
    let page = of_stream
        .basic_auth(&of_reader, Some("x"))
        .send()
        .await
        .expect("an answer");
    assert_hidden(&page.text().await.expect("a body"));

    let first = reading.get("/api/v1/clients?_limit=1").await;
    assert_hidden(&first.body);
    let cursor = first.header("X-Next-Cursor").expect("a cursor");
    let decoded = URL_SAFE_NO_PAD.decode(cursor).expect("Base64");
    assert!(!String::from_utf8_lossy(&decoded).contains(signature));
    let clients = async |query: String| reading.get(&format!("/api/v1/clients?{query}")).await;
    assert_eq!(
        clients(format!("_cursor={cursor}")).await.json()[0]["clientid"],
        "reader"
    );
    let own_cursor = URL_SAFE_NO_PAD.encode(format!("\"{unsigned}.m\""));
    assert_eq!(clients(format!("_cursor={own_cursor}")).await.status, 400);
    assert_eq!(
        clients(format!("_like_username={}", &signature[..9]))
            .await
            .body,
        "[]"
    );
    let name = first.json()[0]["username"]
        .as_str()
        .expect("a name")
        .to_owned();
    assert_hidden(&clients(format!("username={name}")).await.body);

    full.post("/api/v1/banned", &json!({"as": "username", "who": token}))
        .await;
    refused(login(&cluster, &token)).await;
    for path in full.get_endpoints().await {
        let text = reading.get(&format!("/api/v1{path}")).await.body;
        assert!(!text.contains(signature), "{path}: {text}");
    }
    assert_hidden(&reading.get("/api/v1/banned").await.body);
    assert_hidden(&node.log_text());
}
