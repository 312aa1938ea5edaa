//! Nodes with the users and rules of EMQX. The verdicts in `emqx/` follow the source of EMQX 5.8, and have not run against it.

use raftmq_cluster_tests::{Filter, RawClient, SOON, kind, packet, raftmq_binary};
use tokio::process::Command;

use super::{Converted, TOKEN, is_refused, next_topic, publish, subscribed};

const PAGE: &str = include_str!("../../../../../docs/tasks/from-emqx.md");
const NOT_AUTHORIZED: u8 = 0x87;

/// Node N serves MQTT on port 25000 + N.
fn with_samples(nodes: u16) -> Converted {
    let mut set = Converted::new(nodes.into());
    set.write("acl.conf", include_str!("emqx/acl.conf"));
    set.write("rules-all.json", include_str!("emqx/rules-all.json"));
    set.write(
        "rules-clients.json",
        include_str!("emqx/rules-clients.json"),
    );
    set.write("rules-users.json", include_str!("emqx/rules-users.json"));
    set.write("users.json", include_str!("emqx/users.json"));
    for id in 1..=nodes {
        let address = set.at(25_000 + id).to_string();
        set.cluster
            .node_mut(id.into())
            .set("RAFTMQ_MQTT_ADDR", &address);
    }
    set
}

/// Connects by MQTT 5, with a PROXY header that names `address`.
async fn client_at(set: &Converted, address: &str, user: &str, id: &str) -> RawClient {
    let mut client = RawClient::open(set.at(25_001)).await;
    client
        .send(format!("PROXY TCP4 {address} 127.0.0.1 40000 1883\r\n").as_bytes())
        .await;
    let (flags, user) = match user {
        "" => (0x02, Vec::new()),
        name => (0x82, packet::string(name)),
    };
    let body = [
        packet::string("MQTT"),
        vec![5, flags, 0, 0, 0],
        packet::string(id),
        user,
    ];
    client.send(&packet::framed(0x10, &body.concat())).await;
    assert_eq!(
        client
            .next_frame(SOON)
            .await
            .expect("CONNACK")
            .connack_code(),
        0
    );
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_request_gets_the_verdict_of_emqx() {
    let mut set = with_samples(1);
    let ran = set.convert("acl.conf", &[]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    assert!(
        ran.stdout
            .contains("acl.conf:5: as in EMQX, a wider filter"),
        "{ran:?}"
    );
    // A denied message of QoS 0 shows only by the disconnect.
    let file = "out/plugins/rmqtt-acl.toml";
    let rules = std::fs::read_to_string(set.path(file)).expect("the rules");
    set.write(file, &rules.replace("rejected = false", "rejected = true"));
    set.cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_REQUIRE_LOGIN", "false");
    set.cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "true");
    set.cluster
        .node_mut(1)
        .set("RAFTMQ_MQTT_PROXY_PROTOCOL", "any");
    set.start().await;
    for row in include_str!("emqx/acl-verdicts.csv").lines().skip(1) {
        let [user, id, address, action, topic, qos, retain, verdict] =
            Vec::from_iter(row.split(','))[..]
        else {
            panic!("{row}");
        };
        let qos = qos.parse().expect("a QoS");
        let mut request = match action {
            "subscribe" => packet::subscribe(5, 1, topic, qos),
            _ => packet::publish(5, topic, qos, 1, b"x"),
        };
        request[0] |= u8::from(retain == "true");
        if action == "publish" && qos == 0 {
            request.extend(packet::framed(0xc0, &[]));
        }
        let mut client = client_at(&set, address, user, id).await;
        client.send(&request).await;
        let answer = client.next_frame(SOON).await.expect(row);
        let code = match answer.kind() {
            kind::SUBACK => answer.body.last(),
            kind::DISCONNECT => answer.body.first(),
            _ => answer.body.get(2),
        };
        let refusal = code.copied().filter(|code| *code >= 0x80);
        assert_eq!(
            refusal,
            (verdict == "deny").then_some(NOT_AUTHORIZED),
            "{row}"
        );
    }
}

/// Runs the commands of one section on the machine of node 1, and returns their output.
async fn follow(set: &Converted, heading: &str) -> String {
    let section = PAGE
        .split("\n## ")
        .find(|section| section.starts_with(heading))
        .expect(heading);
    let commands = Vec::from_iter(section.lines().filter_map(|line| line.strip_prefix("    ")));
    let node = set.cluster.node(1);
    let script = commands
        .join("\n")
        .replace("/srv/raftmq", &set.path("out"))
        .replace("1@m1:5363,2@m2:5363,3@m3:5363", node.peers());
    let output = Command::new("/bin/sh")
        .args(["-ec", &format!("raftmq() {{ \"$0\" \"$@\"; }}\n{script}")])
        .arg(raftmq_binary())
        .current_dir(set.folder.path())
        .env_clear()
        .env("RAFTMQ_HTTP_ADDR", node.http_address().to_string())
        .env("RAFTMQ_HTTP_BEARER_TOKEN", TOKEN)
        .output()
        .await
        .expect("a shell");
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_leads_from_users_and_rules_to_a_cluster() {
    let mut set = with_samples(3);
    follow(&set, "2. Convert").await;
    assert!(PAGE.contains("raftmq run -f /srv/raftmq/node-1/raftmq.toml"));
    set.start().await;
    let login = |port, user, id| set.connect(port, id).username(user).password("secret");
    assert!(is_refused(login(25_001, "panel", "early")).await);
    let output = follow(&set, "4. Import").await;
    assert!(output.contains("of rmqtt-acl denies"), "{output}");
    // The rule for this topic has a condition on QoS.
    let path = "/api/v1/routes/explain?topic=plant/pump-7/state&clientid=pump-7&username=pumps";
    let explained = set.http().json(path).await.to_string();
    assert!(explained.contains("of rmqtt-acl allows"), "{explained}");
    set.assert_no_findings().await;

    assert!(is_refused(set.connect(25_001, "auditor")).await);
    assert!(is_refused(login(25_002, "panel", "panel").password("wrong")).await);
    let mut panel = subscribed(login(25_002, "panel", "panel"), "plant/+/state").await;
    let pump = login(25_003, "pumps", "pump-7").open().await;
    assert_eq!(
        pump.publish("plant/pump-8/state", 1, "x").await.ok(),
        Some(NOT_AUTHORIZED)
    );
    subscribed(login(25_001, "pumps", "pump-9"), "of/pumps/log").await;
    publish(&pump, &["plant/pump-7/state"]).await;
    assert_eq!(next_topic(&mut panel).await, "plant/pump-7/state");
    assert_eq!(
        pump.subscribe(&[Filter::new("plant/#", 1)])
            .await
            .expect("SUBACK"),
        [NOT_AUTHORIZED]
    );
    // The database allows this before acl.conf denies it.
    publish(&panel, &["plant/keys/state"]).await;
    assert_eq!(next_topic(&mut panel).await, "plant/keys/state");
    assert_eq!(
        panel
            .publish_retained("plant/pump-7/orders", 1, "x")
            .await
            .ok(),
        Some(NOT_AUTHORIZED)
    );
    subscribed(login(25_001, "admin", "admin"), "#").await;
}
