//! mosquitto's control topic, `$CONTROL/dynamic-security/v1`.

mod comparison;
mod peer;
mod script;

use std::process::Command;

use raftmq_cluster_tests::{
    Cluster, HookServer, RawClient, SOON, Setup, Tail, eventually, needed_program, packet,
    run_program,
};
use serde_json::{Value, json};

use peer::{Peer, RESPONSE_TOPIC, TOPIC, request};

const HOOK_PORT: u16 = 25_000;
const NOT_AUTHORIZED: u8 = 0x87;
const QUOTA_EXCEEDED: u8 = 0x97;
const SECRET: &str = "correct-horse-battery";

/// Creates the user `admin` as `docs/reference/dynamic-security.md` shows, and returns its password.
async fn first_administrator(cluster: &Cluster) -> String {
    let url = format!("http://{}", cluster.node(1).http_address());
    let ctl = async |line: &str| {
        let ran = run_program(&Vec::from_iter(line.split(' ')), &[("RAFTMQ_URL", &url)]).await;
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.stdout
    };
    ctl("ctl role add admin --allow $CONTROL/dynamic-security/#").await;
    let user: Value =
        serde_json::from_str(&ctl("ctl --json user add admin --role admin").await).expect("JSON");
    user["password"].as_str().expect("a password").to_owned()
}

/// Creates an object by the HTTP API.
async fn create(cluster: &Cluster, kind: &str, object: Value) -> Value {
    let answer = cluster
        .node(1)
        .http()
        .post(&format!("/api/v1/accounts/{kind}"), &object)
        .await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer.json()
}

#[tokio::test]
async fn mosquitto_ctrl_manages_the_accounts_through_any_node() {
    let Some(program) = needed_program("mosquitto_ctrl") else {
        return;
    };
    let cluster = Cluster::start(3).await;
    let password = first_administrator(&cluster).await;
    let mut nodes = cluster.nodes().iter().cycle();
    // The program ends with status 0 also after an error, so each call compares its output.
    let mut ctrl = |line: &str| {
        let address = nodes.next().expect("a node").mqtt();
        let options = format!(
            "-h {} -p {} -u admin -P {password} dynsec {line}",
            address.ip(),
            address.port()
        );
        let output = Command::new(&program)
            .args(options.split(' '))
            .output()
            .expect("mosquitto_ctrl starts");
        let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
        // Skips the warning about a connection without TLS.
        let text = text
            .split_once("including passwords.")
            .map_or(&*text, |(_, rest)| rest);
        Vec::from_iter(text.split_whitespace()).join(" ")
    };
    for line in [
        "createRole device",
        "addRoleACL device publishClientSend dev/%u/# allow 5",
        "createGroup fleet",
        "addGroupRole fleet device 2",
        "createClient sensor -p old",
        "setClientPassword sensor new",
        "setClientId sensor sensor-1",
        "addGroupClient fleet sensor 3",
        "setDefaultACLAccess unsubscribe deny",
    ] {
        assert_eq!(ctrl(line), "", "{line}");
    }
    for (line, shown) in [
        ("listClients", "admin sensor"),
        ("listRoles 1 1", "device"),
        ("getClient sensor", "Groups: fleet (priority: 3)"),
        (
            "getGroup fleet",
            "Roles: device (priority: 2) Clients: sensor",
        ),
        (
            "getRole device",
            "publishClientSend : allow : dev/%u/# (priority: 5)",
        ),
        ("getDefaultACLAccess", "unsubscribe : deny"),
        ("getClient nobody", "Client not found"),
    ] {
        let output = ctrl(line);
        assert!(output.contains(shown), "{line}: {output}");
    }

    let connect = async |password| {
        Peer::connect(
            cluster.node(2).mqtt(),
            "sensor-1",
            Some(("sensor", password)),
        )
        .await
    };
    assert!(connect("old").await.is_none());
    let mut sensor = connect("new").await.expect("admitted");
    assert!(sensor.publish("dev/sensor/t", "21").await < 0x80);
    assert_eq!(sensor.publish("dev/other/t", "21").await, NOT_AUTHORIZED);
    // A changed rule ends no connection.
    assert_eq!(ctrl("removeGroupClient fleet sensor"), "");
    assert_eq!(sensor.publish("dev/sensor/t", "21").await, NOT_AUTHORIZED);
    assert_eq!(ctrl("deleteClient sensor"), "");
    sensor.raw.frames_until_closed(SOON).await;
    assert!(connect("new").await.is_none());

    let audit = cluster.node(3).http().json("/api/v1/accounts/audit").await;
    let newest = (audit[0]["by"].as_str(), audit[0]["action"].as_str());
    assert_eq!(
        newest,
        (
            Some("mqtt:admin"),
            Some(r#"deleteClient username="sensor""#)
        )
    );
}

#[tokio::test]
async fn a_request_reaches_nobody_whether_it_runs_or_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(1)
        .allow_anonymous()
        .set("RAFTMQ_LOG_FILTER", "info,raftmq=trace");
    let setup = setup.set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string());
    let mut cluster = setup
        .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", "rmqtt-web-hook")
        .build();
    let hook_address = cluster.address().port(HOOK_PORT);
    let hooks = HookServer::start(hook_address).await;
    let rule = "[{topics = ['#', '$CONTROL/#']}]";
    let file = format!(
        "urls = ['http://{hook_address}/']\nrule.message_publish = {rule}\nrule.message_dropped = {rule}"
    );
    std::fs::write(folder.path().join("rmqtt-web-hook.toml"), file).expect("a file");
    cluster.start_all();
    cluster.all_ready().await;
    let (node, password) = (cluster.node(1), first_administrator(&cluster).await);
    let mut tail = Tail::listening(node.http_address(), "", 1).await;
    let mut admin = Peer::connect(node.mqtt(), "admin", Some(("admin", &password)))
        .await
        .expect("admitted");
    assert_eq!(admin.subscribe("$CONTROL/dynamic-security/#").await, 0);
    let creating = |name: &str| {
        request(json!([{"command": "createClient", "username": name, "password": SECRET}]))
    };

    let mut retained = packet::publish(5, TOPIC, 1, 1, creating("wanted").as_bytes());
    retained[0] |= 1;
    admin.raw.send(&retained).await;
    assert_eq!(admin.puback().await, 0);
    assert_eq!(
        admin.responses().await,
        json!([{"command": "createClient"}])
    );

    let refused = creating("unwanted");
    for topic in [&format!("$delayed/1/{TOPIC}"), RESPONSE_TOPIC] {
        assert_eq!(
            admin.publish(topic, &refused).await,
            NOT_AUTHORIZED,
            "{topic}"
        );
    }
    create(
        &cluster,
        "roles",
        json!({"name": "tenant", "limits": {"topic_prefix": "tenants/%u/"}}),
    )
    .await;
    let tenant = json!({"name": "tenant", "roles": ["admin", "tenant"]});
    for user in [tenant, json!({"name": "root", "superuser": true})] {
        let user = create(&cluster, "users", user).await;
        let (name, password) = user["name"]
            .as_str()
            .zip(user["password"].as_str())
            .expect("a login");
        let mut peer = Peer::connect(node.mqtt(), name, Some((name, password)))
            .await
            .expect("admitted");
        assert_eq!(
            peer.publish(TOPIC, &refused).await,
            NOT_AUTHORIZED,
            "{name}"
        );
    }
    // A PUBACK of MQTT 3.1.1 would claim success.
    let mut old = RawClient::open(node.mqtt()).await.connected(4, "old").await;
    old.send(&packet::publish(4, TOPIC, 1, 1, refused.as_bytes()))
        .await;
    assert_eq!(old.frames_until_closed(SOON).await, []);
    let by_http = json!({"topic": TOPIC, "payload": refused});
    assert_eq!(
        node.http()
            .post("/api/v1/mqtt/publish", &by_http)
            .await
            .status,
        400
    );
    let mut anonymous = Peer::connect(node.mqtt(), "last", None)
        .await
        .expect("admitted");
    anonymous.subscribe("$CONTROL/#").await;
    assert_eq!(anonymous.publish(TOPIC, &refused).await, NOT_AUTHORIZED);

    let listed = admin
        .ask(&request(json!([{"command": "listClients"}])))
        .await;
    assert_eq!(
        listed[0]["data"]["clients"],
        json!(["admin", "root", "tenant", "wanted"])
    );
    assert!(anonymous.publish("end", "").await < 0x80);
    assert!(anonymous.received().await.is_empty());
    anonymous.disconnect().await;
    assert_eq!(admin.subscribe(TOPIC).await, 0);
    assert!(admin.received().await.is_empty());

    let has_end = |events: &[Value]| events.iter().any(|event| event["topic"] == "end");
    for event in hooks.taken_when("the last message", SOON, has_end).await {
        assert!(
            event["topic"] == "end" || event["topic"] == RESPONSE_TOPIC,
            "{event}"
        );
    }
    let is_last = |event: &Value| {
        assert!(!event.to_string().contains(SECRET), "{event}");
        event["event"] == "disconnected" && event["clientid"] == "last"
    };
    tail.until("the last event", SOON, is_last).await;
    assert!(!node.log_text().contains(SECRET));
}

#[tokio::test]
async fn waiting_requests_are_bounded_and_lose_a_withdrawn_right() {
    let cluster = Cluster::start(3).await;
    let password = first_administrator(&cluster).await;
    let busy = create(
        &cluster,
        "users",
        json!({"name": "busy", "roles": ["admin"]}),
    )
    .await;
    let login = Some(("busy", busy["password"].as_str().expect("a password")));
    let mut busy = Peer::connect(cluster.node(1).mqtt(), "busy", login)
        .await
        .expect("admitted");
    let mut watcher =
        Peer::administrator(cluster.node(2).mqtt(), "watcher", ("admin", &password)).await;
    let http = cluster.node(3).http();

    // These hashes would take more than half a minute.
    let mut slow = vec![json!({"command": "createClient", "username": "begun"})];
    slow.resize(
        1_000,
        json!({"command": "setClientPassword", "username": "begun", "password": SECRET}),
    );
    busy.raw
        .send(&packet::publish(5, TOPIC, 1, 1, request(slow).as_bytes()))
        .await;
    eventually("the first request runs", SOON, async || {
        http.try_json("/api/v1/accounts/users/begun").await
    })
    .await;
    let large =
        request(json!([{"command": "createRole", "rolename": "late"}])) + &" ".repeat(900_000);
    for packet_id in 2..=6 {
        busy.raw
            .send(&packet::publish(5, TOPIC, 1, packet_id, large.as_bytes()))
            .await;
    }
    let refusal = watcher.responses().await;
    assert_eq!(
        refusal[0]["error"],
        "Too many bytes of requests are waiting; send fewer at a time"
    );

    let withdrawn = http
        .patch(
            "/api/v1/accounts/users/busy",
            &json!({"remove_roles": ["admin"]}),
        )
        .await;
    assert_eq!(withdrawn.status, 200, "{}", withdrawn.body);
    let responses = watcher.responses().await;
    assert_eq!(responses[0], json!({"command": "createClient"}));
    assert_eq!(responses[999]["error"], "Not authorized");
    for expected in [
        0,
        NOT_AUTHORIZED,
        NOT_AUTHORIZED,
        NOT_AUTHORIZED,
        NOT_AUTHORIZED,
        QUOTA_EXCEEDED,
    ] {
        assert_eq!(busy.puback().await, expected);
    }
    assert_eq!(http.get("/api/v1/accounts/roles/late").await.status, 404);
}
