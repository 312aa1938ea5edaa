//! `raftmq ctl user`, `group`, `role`, `token` and `accounts`.

use std::io::Write;
use std::process::Stdio;

use raftmq_cluster_tests::{Cluster, Connect, Filter, Ran, SOON, eventually, program};
use serde_json::{Value, json};

/// Not authorized.
pub const DENIED: u8 = 0x87;

/// `raftmq ctl` with a line of words, asking node 1.
pub struct Ctl {
    pub url: String,
    token: String,
}

impl Ctl {
    /// Waits until the cluster uses a protocol version with accounts.
    pub async fn of(cluster: &Cluster) -> Ctl {
        let ctl = Ctl {
            url: format!("http://{}", cluster.node(1).http_address()),
            token: String::new(),
        };
        eventually("a cluster that takes accounts", SOON, async || {
            let ran = ctl.run("role add first", "").await;
            (ran.code == Some(0)).then_some(()).ok_or(ran.stderr)
        })
        .await;
        ctl.ok("role remove first").await;
        ctl
    }

    pub async fn run(&self, line: &str, input: &str) -> Ran {
        let words: Vec<_> = ["ctl"].into_iter().chain(line.split_whitespace()).collect();
        let mut command = program(
            &words,
            &[("RAFTMQ_URL", &self.url), ("RAFTMQ_TOKEN", &self.token)],
        );
        let mut child = command
            .stdin(Stdio::piped())
            .spawn()
            .expect("raftmq starts");
        let mut pipe = child.stdin.take().expect("a pipe");
        pipe.write_all(input.as_bytes()).expect("input");
        drop(pipe);
        let ended = tokio::task::spawn_blocking(move || child.wait_with_output());
        let output = ended.await.expect("no panic").expect("an end");
        Ran {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// Standard output of a command that must succeed.
    pub async fn ok(&self, line: &str) -> String {
        let ran = self.run(line, "").await;
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.stdout
    }

    pub async fn json(&self, line: &str) -> Value {
        let text = self.ok(&format!("{line} --json")).await;
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    /// Standard error of a command that must fail.
    pub async fn refusal(&self, line: &str) -> String {
        let ran = self.run(line, "").await;
        assert_eq!(ran.code, Some(1), "{line}: {ran:?}");
        ran.stderr
    }
}

/// A CONNECT to the last node, with the user's name as client identifier.
pub fn login(cluster: &Cluster, user: &str, password: &str) -> Connect {
    let last = cluster.ids().len() as u64;
    cluster
        .connect(last, user)
        .username(user)
        .password(password)
}

pub async fn is_admitted(connect: Connect) -> bool {
    connect.try_open().await.is_ok()
}

fn last_word(text: &str) -> &str {
    text.split_whitespace().last().expect("a word")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_names_the_users_without_a_login_or_without_rights() {
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    ctl.ok("role add device --allow dev/%u/#").await;
    for (file, warning) in [
        (
            r#"{"clients": [{"username": "gate-1"}]}"#,
            "give --certificate",
        ),
        ("name\nhall/1\n", "the rules with %u allow nothing"),
    ] {
        let ran = ctl.run("accounts import - --role device", file).await;
        assert!(
            ran.code == Some(0) && ran.stderr.contains(warning),
            "{ran:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn four_commands_admit_a_device_close_the_cluster_and_remove_the_device() {
    let cluster = Cluster::start(3).await;
    let ctl = Ctl::of(&cluster).await;
    ctl.ok("role add device --allow dev/%u/#").await;
    let mut stranger = cluster.connect(2, "stranger").open().await;
    let added = ctl.run("user add sensor-1 --role device", "").await;
    assert_eq!((added.code, added.stderr.lines().count()), (Some(0), 1));
    assert!(added.stderr.contains("mqtt.allow_anonymous"), "{added:?}");
    assert!(!is_admitted(cluster.connect(2, "late")).await);
    let as_sensor = login(&cluster, "sensor-1", last_word(&added.stdout));
    let mut sensor = as_sensor.clone().open().await;
    sensor.subscribed("dev/sensor-1/#", 1).await;
    sensor
        .publish("dev/sensor-1/t", 1, "21")
        .await
        .expect("PUBACK");
    assert_eq!(sensor.next_message(SOON).await.topic, "dev/sensor-1/t");
    assert_eq!(sensor.publish("dev/sensor-2/t", 1, "21").await, Ok(DENIED));

    assert_eq!(ctl.json("accounts forecast").await["count"], 1);
    let text = ctl.ok("accounts require").await;
    assert!(
        text.contains("stranger") && text.ends_with("Every client needs a login.\n"),
        "{text}"
    );
    stranger.wait_closed(SOON).await;
    assert!(!is_admitted(cluster.connect(2, "stranger")).await);

    ctl.ok("user remove sensor-1").await;
    sensor.wait_closed(SOON).await;
    assert!(!is_admitted(as_sensor).await);
    assert_eq!(ctl.json("accounts unrequire").await["require_login"], false);
    assert!(is_admitted(cluster.connect(2, "stranger")).await);
    let trail = ctl.ok("accounts audit").await;
    assert!(
        trail.contains("sensor-1") && !trail.contains(last_word(&added.stdout)),
        "{trail}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_groups_roles_and_tokens_are_changed_and_shown() {
    let cluster = Cluster::start(1).await;
    let mut ctl = Ctl::of(&cluster).await;
    let added = ctl
        .run("user add ann --password-stdin", "pass word\r\n")
        .await;
    assert!(
        added.stdout == "Added user ann.\n" && added.stderr.contains("without a role"),
        "{added:?}"
    );
    let ann = login(&cluster, "ann", "pass word").open().await;
    assert!(
        ctl.refusal("user add bob --password-stdin")
            .await
            .contains("empty")
    );

    ctl.ok("role add shop --allow shop/# --deny-publish shop/till --queue-bytes 2MiB")
        .await;
    ctl.ok("group add staff --role shop").await;
    ctl.ok("user set ann --group staff").await;
    let may_publish =
        async |topic: &str| ann.publish(topic, 1, "x").await.expect("PUBACK") != DENIED;
    assert!(may_publish("shop/door").await && !may_publish("shop/till").await);
    let filters = ["$share/g/shop/#", "#"].map(|filter| Filter::new(filter, 1));
    assert_eq!(ann.subscribe(&filters).await.expect("SUBACK"), [1, DENIED]);
    ctl.ok("role set shop --remove-rule shop/till --deny shop/door --connections 5")
        .await;
    assert!(!may_publish("shop/door").await && may_publish("shop/till").await);
    let role = ctl.ok("role show shop").await;
    assert!(role.contains("connections 5, queue-bytes 2MiB"), "{role}");
    assert!(ctl.ok("group list").await.contains("staff  shop"));

    // A name that is refused costs the others neither their users nor their passwords.
    let several = ctl
        .run("user add a/b ann .. --role shop --client-id .. --json", "")
        .await;
    assert!(
        several.code == Some(1) && several.stderr.contains("ann"),
        "{several:?}"
    );
    let users: Value = serde_json::from_str(&several.stdout).expect("JSON");
    let password = users[1]["password"].as_str().expect("a password");
    assert!(is_admitted(login(&cluster, "..", password)).await);
    ctl.ok("user disable .. a/b").await;
    assert!(!is_admitted(login(&cluster, "..", password)).await);
    assert!(ctl.ok("user show a/b").await.contains("disabled"));
    ctl.ok("user enable ..").await;
    let renewed = ctl.ok("user passwd ..").await;
    assert!(!is_admitted(login(&cluster, "..", password)).await);
    assert!(is_admitted(login(&cluster, "..", last_word(&renewed))).await);
    assert_eq!(ctl.ok("user list --group staff").await.lines().count(), 2);
    let policy = ctl
        .json("accounts set --default-receive deny --anonymous-group staff")
        .await;
    assert_eq!(
        (&policy["defaults"]["receive"], &policy["anonymous_group"]),
        (&json!("deny"), &json!("staff"))
    );
    assert!(
        ctl.ok("accounts status")
            .await
            .contains("Users            3")
    );

    let full = last_word(&ctl.ok("token add admin").await).to_owned();
    assert!(ctl.refusal("user list").await.contains("RAFTMQ_TOKEN"));
    ctl.token.clone_from(&full);
    let viewer = last_word(&ctl.ok("token add viewer --scope read-only").await).to_owned();
    assert!(ctl.ok("token list").await.contains("read-only"));
    ctl.token.clone_from(&viewer);
    assert!(ctl.ok("user list").await.contains("a/b"));
    ctl.refusal("user remove ann").await;
    ctl.token = full;
    ctl.ok("token remove viewer").await;
    ctl.token = viewer;
    ctl.refusal("user list").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_names_of_removed_users_are_counted_and_can_be_freed() {
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    for (name, by_certificate) in [("plain", false), ("certified", true)] {
        super::create(
            &cluster,
            "users",
            serde_json::json!({"name": name, "by_certificate": by_certificate}),
        )
        .await;
        ctl.ok(&format!("user remove {name}")).await;
    }
    for (options, left) in [("--dry-run", 2), ("--yes", 1), ("--with-certificates", 0)] {
        assert_eq!(
            ctl.json(&format!("accounts forget-removed {options}"))
                .await["forgotten"],
            1
        );
        assert_eq!(
            ctl.json("accounts status").await["counts"]["removed_names"],
            left
        );
        assert_eq!(
            is_admitted(login(&cluster, "certified", "x")).await,
            left == 0
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shell_reads_the_name_in_a_suggested_command_as_it_is() {
    let cluster = Cluster::start(1).await;
    let ctl = Ctl::of(&cluster).await;
    for name in ["a;echo${IFS}x", "o'brien", "~", &"long".repeat(30)] {
        let advice = ctl.run(&format!("user add {name}"), "").await.stderr;
        let words = Vec::from_iter(advice.split_whitespace());
        let at = words
            .iter()
            .position(|word| *word == "--role")
            .expect(&advice);
        let script = format!("printf %s {}", words[at - 1]);
        let shell = std::process::Command::new("sh")
            .args(["-c", &script])
            .output();
        assert_eq!(
            String::from_utf8_lossy(&shell.expect("a shell").stdout),
            name
        );
    }
}
