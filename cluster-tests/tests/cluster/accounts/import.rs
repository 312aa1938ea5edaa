//! `raftmq ctl accounts import`, with files that mosquitto's own programs write.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use raftmq_cluster_tests::{
    Cluster, Connect, Mosquitto, SOON, START, Setup, eventually, needed_program, program,
};
use serde_json::Value;
use tempfile::TempDir;

use super::ctl::{Ctl, DENIED, is_admitted, login};

const ACL: &str = "topic read news/#
topic end
user root
topic #
user ann
topic end
topic shop/#
topic deny shop/till
topic write box/ann
user bob
topic write box/bob
topic deny shop/till
topic shop/#
topic end
pattern own/%u/#
pattern write seen/%c
pattern read wall/#
pattern read end
pattern deny wall/%u
pattern deny shop/door
";
/// The ACL file does not name `eve`. `guest` has no user name.
const CLIENTS: [&str; 5] = ["root", "ann", "bob", "eve", "guest"];
const TOPICS: &str = "news/a shop/door shop/till box/ann box/bob own/ann/x own/eve seen/eve seen/guest wall/ann wall/x";

struct Files(TempDir);

impl Files {
    fn new() -> Files {
        Files(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        std::fs::write(self.path(name), content).expect("a file");
        self.path(name)
    }
}

/// Runs a program of mosquitto. `None`: it is not installed.
fn mosquitto_tool(name: &str, arguments: &[&str]) -> Option<()> {
    let output = Command::new(needed_program(name)?)
        .args(arguments)
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{output:?}");
    Some(())
}

/// Every client subscribes to `#` and publishes to every topic. Returns "writer topic reader" for each delivery.
async fn deliveries(address: SocketAddr) -> BTreeSet<String> {
    let mut clients = Vec::new();
    for user in CLIENTS {
        let connect = match user {
            "guest" => Connect::new(address, user),
            _ => Connect::new(address, user)
                .username(user)
                .password(&format!("{user}'s")),
        };
        let client = connect.open().await;
        client.subscribed("#", 1).await;
        clients.push(client);
    }
    let mut seen = BTreeSet::new();
    for (at, writer) in CLIENTS.into_iter().enumerate() {
        for topic in TOPICS.split(' ') {
            if clients[at].publish(topic, 1, "x").await.expect("PUBACK") != DENIED {
                seen.insert(format!("{writer} {topic}"));
            }
        }
        clients[0].publish("end", 1, "x").await.expect("PUBACK");
        for reader in &mut clients {
            loop {
                let topic = reader.next_message(SOON).await.topic;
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
async fn password_file_and_acl_file_give_the_deliveries_of_mosquitto() {
    let files = Files::new();
    let (users, acl) = (files.write("passwd", ""), files.write("acl", ACL));
    for user in &CLIENTS[..4] {
        let Some(()) = mosquitto_tool(
            "mosquitto_passwd",
            &["-b", &users, user, &format!("{user}'s")],
        ) else {
            return;
        };
    }
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    let summary = ctl.json(&format!("accounts import {acl} {users}")).await;
    // One each for anonymous clients, root and the patterns, and one that ann and bob share.
    assert_eq!(summary["created"]["roles"], 4, "{summary}");
    assert!(!is_admitted(login(&cluster, "ann", "wrong")).await);
    // An import opens no cluster.
    assert!(!is_admitted(cluster.connect(1, "stranger")).await);
    ctl.ok("accounts set --anonymous-group mosquitto-anonymous")
        .await;
    let ours = deliveries(cluster.node(1).mqtt()).await;
    assert!(
        ours.contains("root shop/door ann") && !ours.contains("root shop/till ann"),
        "{ours:?}"
    );
    // Without a limit for its queues, mosquitto closes the connection after a denied PUBLISH.
    let lines = format!("acl_file {acl}\npassword_file {users}\nmax_queued_messages 1000");
    if let Some(mosquitto) = Mosquitto::start_with(cluster.address().port(25_100), &lines).await {
        assert_eq!(ours, deliveries(mosquitto.address()).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dynamic_security_and_emqx_keep_their_passwords() {
    let files = Files::new();
    let file = files.path("dynamic-security.json");
    let Some(()) = mosquitto_tool(
        "mosquitto_ctrl",
        &["dynsec", "init", &file, "admin", "secret"],
    ) else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    assert_eq!(
        ctl.ok(&format!("accounts import {file}")).await,
        "Imported 1 user and 1 role.\n"
    );
    let admin = login(&cluster, "admin", "secret").open().await;
    admin.subscribed("$CONTROL/dynamic-security/#", 1).await;
    assert_eq!(admin.publish("other", 1, "x").await, Ok(DENIED));

    // Other defaults would change the rights of admin.
    let open = files.write(
        "open.json",
        r#"{"defaultACLAccess": {"subscribe": true}, "roles": [{"rolename": "r"}]}"#,
    );
    assert!(
        ctl.refusal(&format!("accounts import {open}"))
            .await
            .contains("defaults")
    );

    // From `printf secretpepper | sha256sum`.
    let digest = "37ed63206cdbaf3f6675549dadf40ba61f411d59ec57ec7c12e439a317d5d39b";
    let hashed = files.write(
        "emqx.csv",
        format!("user_id,password_hash,salt,is_superuser\nann,{digest},pepper,true\n"),
    );
    let plain = files.write(
        "emqx.json",
        r#"[{"user_id": "bob", "password": "clear"}, {"user_id": "admin", "password": "new"}]"#,
    );
    let line =
        format!("accounts import {hashed} {plain} --algorithm sha256 --salt-position suffix");
    assert_eq!(ctl.json(&line).await["kept"]["users"], 1);
    for (user, password) in [("ann", "secret"), ("bob", "clear"), ("admin", "secret")] {
        assert!(is_admitted(login(&cluster, user, password)).await, "{user}");
    }
    ctl.ok(&format!("{line} --replace")).await;
    assert!(is_admitted(login(&cluster, "admin", "new")).await);

    // A list without passwords takes none away.
    let names = files.write("names.csv", "bob\ncarl\n");
    let answer = ctl
        .json(&format!("accounts import {names} --replace --role admin"))
        .await;
    assert!(is_admitted(login(&cluster, "bob", "clear")).await);
    assert_eq!(
        answer["passwords"].as_array().map(Vec::len),
        Some(1),
        "{answer}"
    );
    let password = answer["passwords"][0]["password"]
        .as_str()
        .expect("a password");
    assert!(is_admitted(login(&cluster, "carl", password)).await);
}

async fn user_count(ctl: &Ctl) -> Value {
    ctl.json("accounts status").await["counts"]["users"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_is_checked_whole_and_goes_on_after_an_interruption() {
    const USERS: usize = 13_000;
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_TABLE_BYTES", "8MiB")
        .start()
        .await;
    let ctl = Ctl::of(&cluster).await;
    ctl.ok("role add device --allow dev/%u/#").await;
    let files = Files::new();
    let rows: String = (0..USERS).map(|number| format!("d{number};\r\n")).collect();
    let list = format!("\u{feff}Name;Role\r\n{rows}");
    let bad = files.write(
        "bad.csv",
        format!("{list}x;devise\r\n;device\r\n\u{1b}[2J;\r\n"),
    );
    let errors = ctl.refusal(&format!("accounts import {bad}")).await;
    let is_named = |line| errors.contains(&format!("bad.csv:{line}: "));
    assert!(
        (USERS + 2..=USERS + 4).all(is_named) && errors.contains("3 problems"),
        "{errors}"
    );
    let rows: String = (0..3_000)
        .map(|number| format!("d{number},{}\n", "x".repeat(4_000)))
        .collect();
    let large = files.write("large.csv", format!("name,description\n{rows}"));
    assert!(
        ctl.refusal(&format!("accounts import {large}"))
            .await
            .contains("mqtt.max_table_bytes")
    );
    assert_eq!(user_count(&ctl).await, 0);

    let (good, output) = (files.write("good.csv", list), files.path("passwords.csv"));
    let words = [
        "ctl",
        "accounts",
        "import",
        &good,
        "--role",
        "device",
        "--passwords",
        &output,
    ];
    let mut first = program(&words, &[("RAFTMQ_URL", &ctl.url)])
        .spawn()
        .expect("raftmq starts");
    eventually("the first passwords", START, async || {
        let bytes = std::fs::metadata(&output).map_or(0, |file| file.len());
        (bytes > 150_000)
            .then_some(())
            .ok_or(format!("{bytes} bytes"))
    })
    .await;
    first.kill().expect("SIGKILL");
    first.wait().expect("an end");
    let second = ctl.run(&words[1..].join(" "), "").await;
    assert!(
        second.code == Some(0) && second.stderr.contains("of 13000 users"),
        "{second:?}"
    );
    assert_eq!(user_count(&ctl).await, USERS);

    assert_eq!(
        std::fs::metadata(&output)
            .expect("a file")
            .permissions()
            .mode()
            & 0o777,
        0o600
    );
    let text = std::fs::read_to_string(&output).expect("a file");
    let passwords: BTreeMap<_, _> = text
        .lines()
        .filter_map(|line| line.split_once(','))
        .collect();
    for number in (0..USERS).step_by(999) {
        let user = format!("d{number}");
        assert!(
            is_admitted(login(&cluster, &user, passwords[user.as_str()])).await,
            "{user}"
        );
    }
}
