//! A session is no way round the access rules: neither for another user, nor after the rules or the users have changed.

use std::fs;

use jsonwebtoken::{EncodingKey, Header, encode};
use raftmq_cluster_tests::{Client, Cluster, Connect, SOON, START, Setup, Will, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

const ACL: &str = "rmqtt-acl";
const PASSWORDS: &str = "rmqtt-auth-file";
const USERS: [&str; 4] = ["ann", "bob", "eve", "backend"];
/// PBKDF2 of "pa55word".
const HASH: &str = "$7$101$AQIDBAUGBwgJCgsM$leyf5YjiHPmXd3UqOcOn91VQesnr8GZDLX1bCisTgv1NPj3\
                    LdxWFV4a9OC8S08HOJELpnZcbzD714Wr010RUDg==";
const NOT_AUTHORIZED: u8 = 0x87;

const OWN_TOPICS: &str = r##"rules = [
    ["allow", { user = "backend" }, "pubsub"],
    ["allow", "all", "pubsub", ["of/%u/#", "device/%c/#"]],
    ["deny", "all", "pubsub"],
]"##;
/// The same, decided at each delivery.
const OWN_DELIVERIES: &str = r##"rules = [
    ["allow", { user = "backend" }, "pubrecv"],
    ["allow", "all", "pubrecv", ["of/%u/#", "device/%c/#"]],
    ["deny", "all", "pubrecv"],
]"##;
const ALL_TOPICS: &str = r#"rules = [["allow", "all", "pubsub"]]"#;

/// A cluster with a password file and access rules.
struct Site {
    cluster: Cluster,
    folder: TempDir,
}

fn write_users(folder: &TempDir, users: &[&str]) {
    let lines: Vec<_> = users
        .iter()
        .map(|user| format!("{user}:{HASH}\n"))
        .collect();
    let new = folder.path().join("new");
    fs::write(&new, lines.concat()).expect("a file");
    fs::rename(new, folder.path().join("passwords")).expect("a file");
}

impl Site {
    async fn start(setup: Setup, rules: &str) -> Site {
        let folder = tempfile::tempdir().expect("a temporary folder");
        write_users(&folder, &USERS);
        let settings = format!("password_file = {:?}", folder.path().join("passwords"));
        let files = [(PASSWORDS, &*settings), (ACL, rules)];
        let setup = setup.plugins(folder.path(), &format!("{PASSWORDS},{ACL}"), &files);
        let cluster = setup.allow_anonymous().start().await;
        Site { cluster, folder }
    }

    fn by(&self, node: u64, user: &str, client_id: &str) -> Connect {
        let connect = self.cluster.connect(node, client_id);
        connect.username(user).password("pa55word")
    }

    async fn reload(&self, plugin: &str, nodes: &[u64]) {
        for node in nodes {
            let path = format!("/api/v1/plugins/{node}/{plugin}/config/reload");
            let answer = self.cluster.node(*node).http().put(&path).await;
            assert_eq!(answer.status, 200, "{}", answer.body);
        }
    }

    async fn change_rules(&self, rules: &str, nodes: &[u64]) {
        fs::write(self.folder.path().join(format!("{ACL}.toml")), rules).expect("a file");
        self.reload(ACL, nodes).await;
    }

    /// Waits until node 1 shows the client with these fields.
    async fn shows(&self, client_id: &str, fields: Value) {
        let (http, path) = (
            self.cluster.node(1).http(),
            format!("/api/v1/clients/{client_id}"),
        );
        eventually(&format!("{client_id} has {fields}"), SOON, async || {
            let row = http.try_json(&path).await?;
            let mut wanted = fields.as_object().expect("an object").iter();
            let is_shown = wanted.all(|(name, value)| row[name] == *value);
            is_shown.then_some(()).ok_or_else(|| row.to_string())
        })
        .await;
    }

    /// Neither Bob nor an anonymous client gets the session, on any node and with any kind of CONNECT.
    async fn assert_kept(&self, client_id: &str) {
        for node in self.cluster.ids() {
            let bob = self.by(node, "bob", client_id);
            for (connect, code) in [
                (bob.clone().persistent(), NOT_AUTHORIZED),
                (bob.clone(), NOT_AUTHORIZED),
                (bob.v4(), 5),
                (self.cluster.connect(node, client_id), NOT_AUTHORIZED),
            ] {
                let refusal = connect.try_open().await.err().map(|refused| refused.code);
                assert_eq!(refusal, Some(Some(code)), "{client_id} on node {node}");
            }
        }
    }
}

async fn send(publisher: &Client, topic: &str, qos: u8) {
    let code = publisher
        .publish(topic, qos, "payload")
        .await
        .expect("an answer");
    assert!(code < 0x80, "{topic}: {code:#x}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_user_gets_a_session_only_if_it_may_receive_all_of_it() {
    let site = Site::start(Setup::nodes(3), OWN_TOPICS).await;
    let backend = site.by(3, "backend", "backend").open().await;
    for (id, rules, filter) in [
        ("by-filter", OWN_TOPICS, "of/ann/#"),
        ("by-delivery", OWN_DELIVERIES, "#"),
    ] {
        site.change_rules(rules, &[1, 2, 3]).await;
        let mut ann = site.by(1, "ann", id).persistent().open().await;
        ann.subscribed(filter, 2).await;
        site.assert_kept(id).await;
        ann.expect_no_more(&backend, "of/ann/fence").await;
        ann.disconnect().await;
        site.shows(id, json!({"connected": false})).await;
        send(&backend, "of/ann/x", 1).await;
        site.assert_kept(id).await;
        let mut ann = site.by(2, "ann", id).persistent().open().await;
        while ann.next_message(SOON).await.topic != "of/ann/x" {}
        // A user who may receive everything replaces her.
        let heir = site.by(3, "backend", id).persistent().open().await;
        assert!(heir.session_present());
        heir.unsubscribe(filter).await.expect("UNSUBACK");

        // The user names of a fleet change, but its topics depend on the client identifier.
        let device = format!("{id}-device");
        let topic = format!("device/{device}/job");
        let first = site.by(1, "ann", &device).persistent().open().await;
        first.subscribed(&format!("device/{device}/#"), 1).await;
        first.disconnect().await;
        site.shows(&device, json!({"connected": false})).await;
        send(&backend, &topic, 1).await;
        let mut second = site.by(2, "bob", &device).persistent().open().await;
        assert_eq!(second.next_message(SOON).await.topic, topic);

        // The queue counts even without a subscription.
        let id = &format!("{id}-queue");
        let ann = site.by(1, "ann", id).persistent().open().await;
        ann.subscribed("of/ann/y", 1).await;
        ann.disconnect().await;
        site.shows(id, json!({"connected": false})).await;
        send(&backend, "of/ann/y", 1).await;
        let request = json!({"clientid": id, "topic": "of/ann/y", "offline": true});
        let http = site.cluster.node(1).http();
        let answer = http.post("/api/v1/mqtt/unsubscribe", &request).await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        site.shows(id, json!({"subscriptions_cnt": 0, "mqueue_len": 1}))
            .await;
        site.assert_kept(id).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bound_session_belongs_to_its_user_until_it_ends() {
    let setup = Setup::nodes(3).set("RAFTMQ_MQTT_BIND_SESSIONS_TO_USERS", "true");
    let site = Site::start(setup, ALL_TOPICS).await;
    let ann = site.by(1, "ann", "device").open().await;
    site.assert_kept("device").await;
    assert!(ann.closed().is_none());
    ann.disconnect().await;
    site.by(2, "bob", "device").open().await;
    // Two nodes that both see no session: only the table can decide.
    for round in 0..20 {
        let id = format!("race-{round}");
        let (ann, bob) = tokio::join!(
            site.by(2, "ann", &id).try_open(),
            site.by(3, "bob", &id).try_open()
        );
        assert_ne!(ann.is_ok(), bob.is_ok(), "{id}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_ends_denied_subscriptions_wills_and_queued_messages() {
    let mut site = Site::start(Setup::nodes(3), ALL_TOPICS).await;
    let mut backend = site.by(1, "backend", "backend").open().await;
    backend.subscribed("wills/#", 1).await;
    let spy = async |node, id: &str, delay_seconds| {
        let will = Will {
            delay_seconds,
            ..Will::new(&format!("wills/{id}"), "gone")
        };
        let client = site
            .by(node, "bob", id)
            .persistent()
            .will(will)
            .open()
            .await;
        client.subscribed("of/ann/#", 2).await;
        client.subscribed("of/bob/#", 2).await;
        client
    };
    let mut online = spy(2, "online", 0).await;
    for (node, id) in [(2, "offline"), (3, "stranded")] {
        spy(node, id, 600).await.abort();
        site.shows(id, json!({"connected": false})).await;
    }
    for (topic, qos) in [("of/ann/1", 1), ("of/bob/1", 1), ("of/ann/2", 2)] {
        send(&backend, topic, qos).await;
        assert_eq!(online.next_message(SOON).await.topic, topic);
    }
    site.cluster.node_mut(3).sigterm_and_wait(START).await;

    site.change_rules(OWN_TOPICS, &[1, 2]).await;
    send(&backend, "of/ann/3", 1).await;
    online.expect_no_more(&backend, "of/bob/fence").await;
    site.shows("online", json!({"subscriptions_cnt": 1, "last_will": null}))
        .await;
    online.abort();
    site.shows("online", json!({"connected": false})).await;
    for id in ["offline", "stranded"] {
        site.shows(id, json!({"subscriptions_cnt": 1, "last_will": null}))
            .await;
        let mut client = site.by(1, "bob", id).persistent().open().await;
        for topic in ["of/bob/1", "of/bob/fence"] {
            assert_eq!(client.next_message(SOON).await.topic, topic, "{id}");
        }
    }
    backend
        .expect_no_more(&site.by(2, "backend", "other").open().await, "wills/fence")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_messages_leave_an_offline_queue_or_are_withheld_at_its_resumption() {
    let mut site = Site::start(Setup::nodes(1), ALL_TOPICS).await;
    let fill = async |site: &Site, id: &str| {
        let bob = site.by(1, "bob", id).persistent().open().await;
        bob.subscribed("#", 2).await;
        bob.disconnect().await;
        site.shows(id, json!({"connected": false})).await;
        let backend = site.by(1, "backend", "backend").open().await;
        for (topic, qos) in [("of/ann/1", 1), ("of/ann/2", 2), ("of/bob/1", 1)] {
            send(&backend, topic, qos).await;
        }
    };
    for (id, rules) in [("by-filter", OWN_TOPICS), ("by-delivery", OWN_DELIVERIES)] {
        fill(&site, id).await;
        site.change_rules(rules, &[1]).await;
        site.shows(id, json!({"mqueue_len": 1})).await;
        site.change_rules(ALL_TOPICS, &[1]).await;
    }
    fill(&site, "restarted").await;
    fs::write(site.folder.path().join(format!("{ACL}.toml")), OWN_TOPICS).expect("a file");
    site.cluster.node_mut(1).restart();
    site.cluster.all_ready().await;
    let mut bob = site.by(1, "bob", "restarted").persistent().open().await;
    assert_eq!(bob.next_message(SOON).await.topic, "of/bob/1");
    site.shows("restarted", json!({"subscriptions_cnt": 0}))
        .await;

    // The node has forgotten this login, but a password file grants no rules of its own.
    site.shows("by-delivery", json!({"subscriptions_cnt": 1}))
        .await;
    site.reload(ACL, &[1]).await;
    site.shows("by-delivery", json!({"subscriptions_cnt": 0}))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_disconnects_deleted_and_denied_users_without_their_wills() {
    let site = Site::start(Setup::nodes(1), ALL_TOPICS).await;
    let mut backend = site.by(1, "backend", "backend").open().await;
    backend.subscribed("wills/#", 1).await;
    let will = Will::new("wills/of", "gone");
    let mut eve = site.by(1, "eve", "eve").will(will.clone()).open().await;
    let mut guest = site
        .cluster
        .connect(1, "guest")
        .will(will.clone())
        .open()
        .await;
    let delayed = Will {
        delay_seconds: 600,
        ..will
    };
    site.by(1, "eve", "absent")
        .persistent()
        .will(delayed)
        .open()
        .await
        .abort();
    site.shows("absent", json!({"connected": false})).await;
    let ann = site.by(1, "ann", "ann").open().await;

    write_users(&site.folder, &["ann", "backend"]);
    site.reload(PASSWORDS, &[1]).await;
    assert_eq!(eve.wait_closed(SOON).await.code, Some(NOT_AUTHORIZED));
    site.shows("absent", json!({"last_will": null})).await;
    assert!(guest.closed().is_none());
    site.change_rules(
        r#"rules = [["deny", { clientid = "guest" }, "connect"]]"#,
        &[1],
    )
    .await;
    assert_eq!(guest.wait_closed(SOON).await.code, Some(NOT_AUTHORIZED));
    // A new claim of an identifier follows the will of its previous connection.
    for id in ["eve", "guest"] {
        site.by(1, "ann", id).open().await;
    }
    backend.expect_no_more(&ann, "wills/fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_keeps_its_offline_session_by_its_own_rules_under_any_user_name() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let files = [
        (
            "rmqtt-auth-jwt",
            "hmac_secret = 'of the test'\nvalidate_claims = { sub = '%u', id = '%c' }",
        ),
        (ACL, ALL_TOPICS),
    ];
    let setup = Setup::nodes(1).plugins(folder.path(), "rmqtt-auth-jwt,rmqtt-acl", &files);
    let cluster = setup.start().await;
    let mut site = Site { cluster, folder };
    let by_token = |site: &Site, user: &str, client_id: &str, mut claims: Value| {
        claims["exp"] = json!(4_000_000_000_u64);
        claims["sub"] = json!(user);
        claims["id"] = json!(client_id);
        let key = EncodingKey::from_secret(b"of the test").expect("a key");
        let token = encode(&Header::default(), &claims, &key).expect("a token");
        site.by(1, user, client_id).password(&token).persistent()
    };
    let granting =
        json!({"acl": [{"permission": "allow", "action": "subscribe", "topic": "eq jobs/#"}]});
    for (id, claims) in [("granted", granting.clone()), ("plain", json!({}))] {
        let client = by_token(&site, "monday", id, claims).open().await;
        client.subscribed("jobs/#", 1).await;
        client.disconnect().await;
        site.shows(id, json!({"connected": false})).await;
    }
    send(
        &by_token(&site, "backend", "backend", json!({}))
            .open()
            .await,
        "jobs/1",
        1,
    )
    .await;
    site.change_rules(OWN_TOPICS, &[1]).await;
    site.shows("plain", json!({"subscriptions_cnt": 0, "mqueue_len": 0}))
        .await;
    site.cluster.node_mut(1).restart();
    site.cluster.all_ready().await;
    site.reload(ACL, &[1]).await;
    let stranger = by_token(&site, "tuesday", "granted", json!({}))
        .try_open()
        .await;
    assert_eq!(
        stranger.err().map(|refused| refused.code),
        Some(Some(NOT_AUTHORIZED))
    );
    let mut client = by_token(&site, "tuesday", "granted", granting).open().await;
    assert_eq!(client.next_message(SOON).await.topic, "jobs/1");
}
