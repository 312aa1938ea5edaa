//! `acl_file` and dynamic security: who may publish, and which messages are delivered.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use raftmq_cluster_tests::{Connect, Filter, Http, Mosquitto, SOON, Will, eventually};
use serde_json::json;

use super::{Converted, HASH, TOKEN, is_refused, next_topic, publish, subscribed};

const ACL: &str = "topic read news/#
topic end
user root
topic #
user ann
topic end
topic shop/#
topic deny shop/till
topic write text/%u
pattern own/%u/#
pattern write seen/%c
pattern read wall/#
pattern deny wall/%u
pattern deny shop/door
user a+b
topic end
";
const USERS: [&str; 4] = ["root", "ann", "a+b", "guest"];
const TOPICS: &str = "news/a shop/door shop/till text/%u text/ann own/ann/x own/root seen/ann seen/guest wall/ann wall/x end";

/// Writes users and rules, and returns the lines that name them.
fn access_files(set: &Converted) -> String {
    set.write("acl", ACL);
    set.write(
        "passwd",
        &USERS.map(|user| format!("{user}:{HASH}\n")).concat(),
    );
    format!(
        "acl_file {}\npassword_file {}\n",
        set.path("acl"),
        set.path("passwd")
    )
}

/// Every user subscribes to `#` and publishes to every topic. Returns "writer topic reader" for each delivery.
async fn deliveries(addresses: &[SocketAddr]) -> BTreeSet<String> {
    let mut clients = Vec::new();
    for (user, address) in USERS.into_iter().zip(addresses.iter().cycle()) {
        let connect = Connect::new(*address, user).v4();
        let connect = if user == "guest" {
            connect
        } else {
            connect.username(user)
        };
        clients.push(subscribed(connect, "#").await);
    }
    let mut seen = BTreeSet::new();
    for (at, writer) in USERS.into_iter().enumerate() {
        publish(&clients[at], &TOPICS.split(' ').collect::<Vec<_>>()).await;
        for reader in &mut clients {
            loop {
                let topic = next_topic(reader).await;
                if topic == "end" {
                    break;
                }
                seen.insert(format!("{writer} {topic} {}", reader.id()));
            }
        }
    }
    seen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_deliver_the_same_messages_as_mosquitto() {
    let mut set = Converted::new(3);
    let lines = access_files(&set);
    set.run(
        "m.conf",
        &format!("listener 25000 @IP@\nallow_anonymous true\n{lines}"),
    )
    .await;
    let ours = deliveries(&[25_000, 25_001, 25_002].map(|port| set.at(port))).await;
    assert!(
        ours.contains("root shop/door ann") && !ours.contains("root shop/till ann"),
        "{ours:?}"
    );
    // Without a limit for its queues, mosquitto closes the connection after a denied PUBLISH.
    let lines = format!("{lines}max_queued_messages 1000");
    if let Some(mosquitto) = Mosquitto::start_with(set.at(25_100), &lines).await {
        assert_eq!(ours, deliveries(&[mosquitto.address()]).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retained_and_queued_messages_and_wills_obey_the_present_rules() {
    let mut set = Converted::new(1);
    let lines = access_files(&set);
    set.run("m.conf", &format!("listener 25000 @IP@\n{lines}"))
        .await;
    let as_root = set.connect(25_000, "root").username("root");
    let as_ann = set.connect(25_000, "ann").username("ann").persistent();
    let root = as_root.clone().open().await;
    for topic in ["news/a", "shop/a"] {
        root.publish_retained(topic, 1, "x").await.expect("PUBACK");
    }
    let mut ann = subscribed(set.connect(25_000, "new").username("ann"), "+/a").await;
    assert_eq!(next_topic(&mut ann).await, "shop/a");
    subscribed(as_ann.clone(), "+/b").await.disconnect().await;

    // After a restart, the rights of the offline client still hold.
    set.cluster.node_mut(1).kill9();
    set.start().await;
    let mut root = subscribed(as_root, "+/will").await;
    publish(&root, &["news/b", "shop/b"]).await;
    let mut ann = as_ann.open().await;
    assert_eq!(next_topic(&mut ann).await, "shop/b");

    // Each connection takes over the one before it, whose will is then due.
    let mut clients = Vec::new();
    for topic in ["news/will", "shop/will", "end"] {
        clients.push(
            set.connect(25_000, "mortal")
                .username("ann")
                .will(Will::new(topic, "gone"))
                .open()
                .await,
        );
    }
    assert_eq!(next_topic(&mut root).await, "shop/will");

    set.write(
        "out/plugins/rmqtt-acl.toml",
        "rules = [['deny', 'all', 'receive', ['shop/#']]]",
    );
    set.cluster.node(1).sighup();
    let http = Http::new(set.cluster.node(1).http_address()).with_token(TOKEN);
    eventually("the new rule holds", SOON, async || {
        let body = http
            .try_get("/api/v1/routes/explain?topic=shop/b")
            .await?
            .body;
        body.contains("receive_denied").then_some(()).ok_or(body)
    })
    .await;
    publish(&root, &["shop/b", "news/b"]).await;
    assert_eq!(next_topic(&mut ann).await, "news/b");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_messages_take_no_room_in_the_queue_of_an_offline_client() {
    let mut set = Converted::new(3);
    let lines = access_files(&set);
    set.run(
        "m.conf",
        &format!("max_queued_messages 2\nmax_inflight_messages 1\nlistener 25000 @IP@\n{lines}"),
    )
    .await;
    let root = set.connect(25_000, "root").username("root").open().await;
    let as_ann = set.connect(25_001, "ann").username("ann").persistent();
    subscribed(as_ann.clone(), "#").await.disconnect().await;
    // More than the queue would take in a burst, if it still counted as connected.
    publish(&root, &["shop/a"]).await;
    publish(&root, &["shop/till"; 30]).await;
    publish(&root, &["shop/b"]).await;
    let mut ann = as_ann.open().await;
    assert_eq!(next_topic(&mut ann).await, "shop/a");
    assert_eq!(next_topic(&mut ann).await, "shop/b");

    // The publisher's node has cached that nobody reads this topic.
    publish(&root, &["shop/till"]).await;
    for node in [1, 2] {
        set.write(
            &format!("out/node-{node}/plugins/rmqtt-acl.toml"),
            "rules = [['deny', 'all', 'receive', ['news/#']]]",
        );
        set.cluster.node(node).sighup();
    }
    eventually("the new rules hold", SOON, async || {
        publish(&root, &["shop/till", "end"]).await;
        let topic = next_topic(&mut ann).await;
        (topic == "shop/till").then_some(()).ok_or(topic)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dynamic_security_keeps_its_users_groups_and_priorities() {
    // "secret", from `mosquitto_ctrl dynsec init`.
    let hash =
        "4zyv+creSzggSCnNBELka3ePSlOVhVljZ7JjMdH72inMPWhpt5JxynYT8zRh5ld74VyIvCinTQMyZPX7fxvPkw==";
    let client = |name: &str, disabled: bool| {
        json!({"username": name, "clientid": name, "disabled": disabled, "password": hash,
            "salt": "90Csh+ixSUSJS2RL", "iterations": 101, "roles": [{"rolename": "own"}]})
    };
    let file = json!({
        "defaultACLAccess": {"publishClientReceive": true},
        "clients": [client("ann", false), client("gone", true)],
        "groups": [{"groupname": "staff", "roles": [{"rolename": "all"}], "clients": [{"username": "ann"}]}],
        "roles": [
            {"rolename": "own", "acls": [{"acltype": "publishClientSend", "topic": "a/locked", "allow": false}]},
            {"rolename": "all", "acls": [
                {"acltype": "publishClientSend", "topic": "a/#", "allow": true},
                {"acltype": "publishClientReceive", "topic": "a/hidden", "allow": false},
                {"acltype": "subscribePattern", "topic": "#", "allow": true},
                {"acltype": "subscribePattern", "topic": "b/#", "allow": false, "priority": 1},
            ]},
        ],
    });
    let mut set = Converted::new(1);
    set.write("d.json", &file.to_string());
    set.run(
        "m.conf",
        "listener 25000 @IP@\nplugin mosquitto_dynamic_security.so\nplugin_opt_config_file d.json",
    )
    .await;
    assert!(is_refused(set.connect(25_000, "gone").username("gone")).await);
    assert!(is_refused(set.connect(25_000, "other").username("ann")).await);
    let mut ann = subscribed(set.connect(25_000, "ann").v4().username("ann"), "#").await;
    publish(&ann, &["a/locked", "a/hidden", "c", "a/open"]).await;
    assert_eq!(next_topic(&mut ann).await, "a/open");
    assert_eq!(
        ann.subscribe(&[Filter::new("b/x", 0)]).await,
        Ok(vec![0x80])
    );
}
