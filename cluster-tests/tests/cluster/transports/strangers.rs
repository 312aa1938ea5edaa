//! Only local clients connect without a login, on each transport. A header stands for another machine here.

use std::net::SocketAddr;

use raftmq_cluster_tests::{Authority, Cluster, Node, RawClient, SOON, Setup, eventually, packet};
use serde_json::json;

use super::addresses::with_header;
use super::{WS_PORT, listen_everything, quic, tls, unix, ws, wss};
use crate::accounts::{add_role, add_user, change, create, refusal};

const ADMITTED: u8 = 0;
const NOT_AUTHORIZED: u8 = 0x87;
const OPENING_LINE: &str = "mqtt.allow_anonymous = true";

/// The CONNACK code for a client without a user name.
async fn code(mut client: RawClient) -> u8 {
    client.send(&packet::connect(5, "stranger", true, 0)).await;
    let connack = client.next_frame(SOON).await;
    connack.expect("CONNACK").connack_code()
}

async fn codes_of_all_transports(node: &Node, authority: &Authority) -> [u8; 6] {
    [
        code(RawClient::open(node.mqtt()).await).await,
        code(tls(node, authority).await).await,
        code(ws(node).await).await,
        code(wss(node, authority).await).await,
        code(quic(node, authority).await).await,
        code(unix(node).await).await,
    ]
}

/// Names the client's address in a PROXY header.
async fn from(mut client: RawClient, address: &str) -> RawClient {
    let header = format!("PROXY TCP4 {address} 127.0.0.1 5 1883\r\n");
    client.send(header.as_bytes()).await;
    client
}

async fn from_afar(listener: SocketAddr) -> RawClient {
    from(RawClient::open(listener).await, "203.0.113.7").await
}

async fn await_log(node: &Node, text: &str) {
    eventually(text, SOON, async || {
        let log = node.log_text();
        log.contains(text).then_some(()).ok_or(log)
    })
    .await;
}

async fn with_all_transports(setup: Setup, authority: &Authority) -> Cluster {
    let certificate = authority.sign("server", "server", &["localhost"], 1);
    let mut cluster = setup.set("RAFTMQ_MQTT_PROXY_PROTOCOL", "any").build();
    listen_everything(cluster.node_mut(1), &certificate);
    cluster.start_all();
    cluster.all_ready().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_local_clients_enter_and_the_first_user_closes_only_new_connections() {
    let authority = Authority::new("ca");
    let cluster = with_all_transports(Setup::nodes(1), &authority).await;
    let node = cluster.node(1);
    let codes = async || codes_of_all_transports(node, &authority).await;
    assert_eq!(codes().await, [ADMITTED; 6]);
    assert_eq!(code(from_afar(node.mqtt()).await).await, NOT_AUTHORIZED);
    await_log(node, OPENING_LINE).await;
    for (address, expected) in [("127.0.0.9", ADMITTED), ("10.0.0.7", NOT_AUTHORIZED)] {
        assert_eq!(code(from(unix(node).await, address).await).await, expected);
    }
    // The listener trusts no HTTP proxy.
    for (name, value, expected) in [
        ("X-Forwarded-For", "127.0.0.1", ADMITTED),
        ("X-Forwarded-For", "203.0.113.7, 127.0.0.1", NOT_AUTHORIZED),
        ("X-Real-IP", "203.0.113.7", NOT_AUTHORIZED),
        ("Forwarded", "for=unknown", NOT_AUTHORIZED),
    ] {
        let client = with_header(node, WS_PORT, name, value).await;
        assert_eq!(code(client).await, expected, "{name}: {value}");
    }

    let away = || cluster.connect(1, "away").persistent();
    let leaving = away().open().await;
    leaving.subscribed("news", 1).await;
    leaving.disconnect().await;
    let early = cluster.connect(1, "early").open().await;
    assert_eq!(early.publish("news", 1, "before").await, Ok(0));
    add_user(&cluster, "raftmq-verify-0123abcd-1", &[]).await;
    assert_eq!(code(RawClient::open(node.mqtt()).await).await, ADMITTED);
    add_user(&cluster, "ann", &[]).await;
    assert_eq!(codes().await, [NOT_AUTHORIZED; 6]);
    let eve = || cluster.connect(1, "eve").username("eve").password("x");
    assert_eq!(refusal(eve()).await, Some(NOT_AUTHORIZED));
    // New plugins make the node check each connected client again.
    let reloaded = node.http().put("/api/v1/plugins/1/rmqtt-retainer/unload");
    assert_eq!(reloaded.await.status, 200);
    assert_eq!(early.publish("news", 1, "after").await, Ok(0));

    add_role(&cluster, "reader", "news").await;
    let group = json!({"name": "guests", "roles": ["reader"]});
    create(&cluster, "groups", group).await;
    change(&cluster, "", json!({"anonymous_group": "guests"})).await;
    assert_eq!(code(from_afar(node.mqtt()).await).await, ADMITTED);
    assert_eq!(refusal(eve()).await, Some(NOT_AUTHORIZED));
    let mut back = away().open().await;
    for payload in ["before", "after"] {
        assert_eq!(back.next_message(SOON).await.payload, payload.as_bytes());
    }
    // Without the group, its clients would be free of all roles.
    change(&cluster, "", json!({"anonymous_group": ""})).await;
    back.wait_closed(SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_that_is_published_on_loopback_has_only_local_clients() {
    let authority = Authority::new("ca");
    let setup = Setup::nodes(1).set("PUBLISHED_MQTT_PORT", "127.0.0.1:1883");
    let cluster = with_all_transports(setup, &authority).await;
    let node = cluster.node(1);
    assert_eq!(code(from_afar(node.mqtt()).await).await, ADMITTED);
    let elsewhere = from(unix(node).await, "203.0.113.7").await;
    assert_eq!(code(elsewhere).await, NOT_AUTHORIZED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_an_inactive_password_file_a_rule_needs_the_line_that_the_log_prints() {
    const CONFIRMATION: &str = "confirm_without_login = [{ clientid = 'van-3' }]";
    const RULES: &str = "rules = [['allow', { clientid = 'van-3' }, 'all', ['fleet/#']]]";
    let folder = tempfile::tempdir().expect("a folder");
    let files = [
        ("rmqtt-acl", RULES),
        ("rmqtt-auth-file", "password_file = 'passwords'"),
    ];
    let setup = Setup::nodes(1).plugins(folder.path(), "rmqtt-retainer", &files);
    let cluster = setup.start().await;
    let node = cluster.node(1);
    let van = || cluster.connect(1, "van-3");
    assert_eq!(refusal(van()).await, Some(NOT_AUTHORIZED));
    await_log(node, CONFIRMATION).await;
    let reload = async |line: &str| {
        let file = folder.path().join("rmqtt-acl.toml");
        std::fs::write(file, format!("{line}\n{RULES}")).expect("a file");
        let reloaded = node.http().put("/api/v1/plugins/1/rmqtt-acl/config/reload");
        assert_eq!(reloaded.await.status, 200);
    };
    reload(CONFIRMATION).await;
    let mut admitted = van().open().await;
    let other = cluster.connect(1, "van-4");
    assert_eq!(refusal(other).await, Some(NOT_AUTHORIZED));
    let metrics = node.http().json("/api/v1/metrics/sum").await;
    assert_eq!(metrics["client.auth.anonymous.error"], 2);
    reload("").await;
    admitted.wait_closed(SOON).await;
}
