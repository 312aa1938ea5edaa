//! `raftmq ctl apply` and `definitions`.

mod random_sets;

use std::fs;
use std::process::Stdio;

use raftmq_cluster_tests::{Cluster, Postgres, Ran, SOON, Setup, is_long, program, run_program};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::accounts::ctl::{is_admitted, login};
use crate::connectors::{connector_when, http_target};

const OWNS_ALL: &str =
    "[owns]\nroles = ['*']\ngroups = ['*']\nusers = ['*']\nstreams = ['*']\nconnectors = ['*']\n";
/// All passwords begin so.
const SECRET: &str = "s3cret";

/// A folder with `plant.toml` and password files, and the nodes to which it is applied.
struct Site {
    folder: TempDir,
    urls: String,
}

impl Site {
    fn of(cluster: &Cluster) -> Site {
        let urls = Vec::from_iter(
            cluster
                .nodes()
                .iter()
                .map(|it| it.http_address().to_string()),
        );
        let site = Site {
            folder: tempfile::tempdir().expect("a folder"),
            urls: urls.join(","),
        };
        site.write("password", &format!("{SECRET}\n"));
        site
    }

    fn write(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    async fn ctl(&self, line: &str) -> Ran {
        let words = Vec::from_iter(["ctl"].into_iter().chain(line.split_whitespace()));
        let ran = run_program(&words, &[("RAFTMQ_URL", &self.urls)]).await;
        assert!(!format!("{ran:?}").contains(SECRET), "{line}: {ran:?}");
        ran
    }

    async fn ok(&self, line: &str) -> String {
        let ran = self.ctl(line).await;
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.stdout
    }

    async fn try_apply(&self, text: &str, options: &str) -> Ran {
        let file = self.write("plant.toml", text);
        self.ctl(&format!("apply {file} --wait 30s {options}"))
            .await
    }

    async fn apply(&self, text: &str, options: &str) -> String {
        let ran = self.try_apply(text, options).await;
        assert_eq!(ran.code, Some(0), "{text}: {ran:?}");
        ran.stdout
    }

    async fn definitions(&self) -> String {
        self.ok("definitions --users *").await
    }

    async fn assert_equals(&self, text: &str) {
        let said = self.apply(text, "--dry-run --check").await;
        assert_eq!(said, "The cluster equals the files.\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_builds_a_closed_cluster_and_further_runs_change_only_what_differs() {
    let mut cluster = Setup::nodes(3)
        .set("RAFTMQ_MQTT_REQUIRE_LOGIN", "true")
        .build();
    let Some(database) = Postgres::start(cluster.address().port(25_432)).await else {
        return;
    };
    let site = Site::of(&cluster);
    let of_database = site.write("db", Postgres::PASSWORD);
    site.write("other", &format!("{SECRET}-2"));
    let file = format!(
        "[policy]\nrequire_login = true\n\
         [roles.device]\nrules = [{{ action = 'publish', topic = 'dev/%u/#' }}]\nlimits.queue_bytes = '1MiB'\n\
         [groups.fleet]\nroles = [{{ name = 'device', priority = -1 }}]\n\
         [users.ann]\ngroups = ['fleet']\npassword_file = 'password'\n\
         [users.bob]\nroles = ['device']\npassword_file = 'other'\n\
         [streams.telemetry]\ntopics = ['dev/#']\nmax_bytes = '50MB'\n\
         [connectors.readings]\nurl = 'postgres://raftmq@{}/plant'\nstream = 'telemetry'\n\
         secrets.password.file = '{of_database}'\n",
        database.address()
    );
    let (said, ()) = tokio::join!(site.apply(&file, ""), async { cluster.start_all() });
    let added =
        "stream telemetry,connector readings,role device,group fleet,user ann,user bob".split(',');
    assert!(
        said.starts_with(&String::from_iter(added.map(|it| format!("added {it}\n")))),
        "{said}"
    );
    cluster.all_ready().await;
    let ann = login(&cluster, "ann", SECRET).open().await;
    let mut bob = login(&cluster, "bob", &format!("{SECRET}-2")).open().await;
    assert_eq!(
        ann.publish("dev/ann/t", 1, "21.5").await.expect("a PUBACK"),
        0
    );
    connector_when(&cluster, 1, "readings", "a row", |row| row["sent"] == 1).await;
    database
        .shows("SELECT topic FROM readings", &["dev/ann/t"])
        .await;

    let audit = site.ok("accounts audit --json").await;
    for _ in 0..10 {
        assert_eq!(
            site.apply(&file, "").await,
            "The cluster equals the files.\n"
        );
    }
    site.assert_equals(&site.definitions().await).await;
    assert_eq!(site.ok("accounts audit --json").await, audit);

    let file = file.replace("dev/%u/#", "dev/%u/+");
    let drift = site.try_apply(&file, "--dry-run --check").await;
    assert!(
        drift.code == Some(3) && drift.stdout.contains("change role device\n    rules: - "),
        "{drift:?}"
    );
    assert_eq!(site.ok("accounts audit --json").await, audit);
    site.apply(&file, "").await;
    assert_eq!(
        bob.publish("dev/bob/t/x", 1, "1").await.expect("a PUBACK"),
        0x87
    );

    site.write("other", &format!("{SECRET}-3"));
    assert_eq!(
        site.apply(&file, "").await,
        "changed user bob\n    password: another one\nMade 1 change.\n"
    );
    bob.wait_closed(SOON).await;
    site.write("password", &format!("{SECRET}-4"));
    let file = file.replace("[users.ann]\n", "[users.ann]\nkeep_old_password = '1h'\n");
    site.apply(&file, "").await;
    site.assert_equals(&file).await;
    assert_eq!(
        ann.publish("dev/ann/t", 1, "22").await.expect("a PUBACK"),
        0
    );
    assert!(is_admitted(login(&cluster, "ann", &format!("{SECRET}-4"))).await);

    site.ok("accounts audit").await;
    for log in cluster.nodes().iter().map(|node| node.log_text()) {
        assert!(
            !log.contains(SECRET) && !log.contains(Postgres::PASSWORD),
            "{log}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_with_a_loss_or_a_mistake_is_refused_whole() {
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let (site, (server, url)) = (Site::of(&cluster), http_target(&cluster).await);
    server.answer(503);
    let user = "[users.ann]\npassword_file = 'password'\n";
    let stream = "[streams.s]\ntopics = ['a']\nmax_bytes = '9MiB'\n";
    let connector = format!(
        "[connectors.c]\nurl = '{url}'\ntopics = ['a']\nwhen_full = 'drop'\nmax_bytes = '8MiB'\n"
    );
    let file = format!("{OWNS_ALL}{user}{stream}{connector}");
    let first = site.try_apply(&file, "").await;
    assert!(
        first.code == Some(0) && first.stderr.contains("connector c keeps trying"),
        "{first:?}"
    );
    site.ok("stream group s --group g --start earliest").await;
    let publisher = cluster.connect(1, "writer").open().await;
    for _ in 0..3 {
        publisher
            .publish("a", 1, vec![b'x'; 500_000])
            .await
            .expect("a PUBACK");
    }
    let before = site.definitions().await;
    for (old, new, cause) in [
        (user, "", "LOSES its sessions"),
        (stream, "", "LOSES 3 messages"),
        (&connector, "", "LOSES 3 unsent messages"),
        ("9MiB", "1MiB", "unread message"),
        ("8MiB", "1MiB", "unread message"),
        (
            user,
            "[users.bob]\n",
            "plant.toml:7: user bob: a new user needs",
        ),
        (
            "[users.ann]\n",
            "[users.ann]\nroles = ['nobody']\n",
            "plant.toml:7: user ann: the role",
        ),
        (
            "http://",
            "http://ann:s3cret@",
            "does not belong in this file",
        ),
        (
            "max_bytes = '8MiB'",
            "secrets.token = '(hidden)'",
            "give its value",
        ),
    ] {
        let ran = site
            .try_apply(&(file.replace(old, new) + "[roles.new]"), "")
            .await;
        assert!(
            ran.code == Some(1) && format!("{ran:?}").contains(cause),
            "{cause}: {ran:?}"
        );
        assert_eq!(site.definitions().await, before);
    }
    site.ok(&format!("connector set c --set token={SECRET} --no-test"))
        .await;
    site.assert_equals(&site.definitions().await).await;
    assert!(
        site.apply(&file, "")
            .await
            .contains("secrets.token: \"(hidden)\" -> none")
    );

    site.ok("user add other --certificate").await;
    site.apply(
        &OWNS_ALL.replace("users = ['*']", "users = ['an*']"),
        "--allow-loss",
    )
    .await;
    let rest: Value =
        serde_json::from_str(&site.ok("definitions --users * --json").await).expect("JSON");
    assert_eq!(
        json!([rest["users"], rest["streams"], rest["connectors"]]),
        json!([{"other": {"by_certificate": true}}, null, null])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_or_group_that_other_accounts_have_is_not_removed_without_consent() {
    let cluster = Cluster::start(1).await;
    let site = Site::of(&cluster);
    let user = "[users.ann]\nby_certificate = true\n";
    let file = format!(
        "[roles.a]\n[roles.b]\n[groups.g]\nroles = ['b']\n{user}roles = ['a']\ngroups = ['g']"
    );
    site.apply(&file, "").await;
    for (owned, holders) in [
        ("roles = ['a']", "users"),
        ("roles = ['b']", "groups"),
        ("groups = ['g']", "users"),
    ] {
        let ran = site.try_apply(&format!("[owns]\n{owned}"), "").await;
        let loss = format!("LOSES its links to {holders}");
        assert!(ran.code == Some(1) && ran.stdout.contains(&loss), "{ran:?}");
    }
    site.assert_equals(&file).await;
    site.apply(&format!("{OWNS_ALL}{user}"), "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn habits_of_other_brokers_and_a_policy_that_opens_the_cluster_get_a_warning() {
    let cluster = Cluster::start(1).await;
    let site = Site::of(&cluster);
    site.apply("[policy]\nrequire_login = true", "").await;
    for (text, warning) in [
        (
            "[policy]\ndefaults.receive = 'deny'",
            "stops requiring logins",
        ),
        ("[streams.s]\ntopics = ['dev.>']", "+ stands for"),
        (
            "[roles.r]\nrules = [{action = 'publish', topic = '${username}'}]",
            "write %u",
        ),
        ("[users.'a/b']\nby_certificate = true", "allows it nothing"),
    ] {
        let ran = site.try_apply(text, "--dry-run").await;
        assert!(
            ran.code == Some(0) && ran.stderr.contains(warning),
            "{text}: {ran:?}"
        );
    }
    site.ok("publish dev/* x --retain").await;
    for (line, warning) in [
        ("role add r --allow dev/${username}/#", "write %u"),
        ("stream add s --topic dev/*", "+ stands for"),
        ("sub dev/* -C 1", "+ stands for"),
    ] {
        let ran = site.ctl(line).await;
        assert!(
            ran.code == Some(0) && ran.stderr.contains(warning),
            "{line}: {ran:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_says_when_a_new_connector_leaves_out_the_history_of_its_stream() {
    let cluster = Cluster::start(1).await;
    let (site, (_server, url)) = (Site::of(&cluster), http_target(&cluster).await);
    for (name, start, warns) in [
        ("a", "", false),
        ("b", "", true),
        ("c", "start = 'latest'", false),
    ] {
        let file = format!(
            "[streams.s]\ntopics = ['a']\n[connectors.{name}]\nurl = '{url}'\nstream = 's'\n{start}"
        );
        let ran = site.try_apply(&file, "").await;
        let has_warned = ran.stderr.contains("--to earliest");
        assert_eq!((ran.code, has_warned), (Some(0), warns), "{ran:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_moves_to_another_role_in_one_step_and_a_dry_run_names_the_side_effects() {
    // Without a grace time, a moment without the right would end the subscription.
    let cluster = Setup::nodes(1)
        .allow_anonymous()
        .set("RAFTMQ_MQTT_REVOCATION_GRACE", "0s")
        .start()
        .await;
    let site = Site::of(&cluster);
    let file = |of_app: &str, other: &str| {
        format!(
            "{OWNS_ALL}[roles.app]\nrules = [{of_app}]\n[roles.{other}]\nrules = [{{action = 'subscribe', topic = '{other}/#'}}]\n\
             [users.ann]\npassword_file = 'password'\nroles = ['app', '{other}']\n"
        )
    };
    let grant = "{action = 'subscribe', topic = 'b/#'}";
    site.apply(&file(grant, "a"), "").await;
    let mut ann = login(&cluster, "ann", SECRET).open().await;
    ann.subscribed("b/#", 1).await;
    let changes = async || {
        site.ok("accounts audit --json")
            .await
            .matches("\"number\"")
            .count()
    };
    let before = changes().await;
    assert_eq!(site.try_apply(&file("", "b"), "").await.stderr, "");
    assert_eq!(changes().await, before + 1);
    ann.expect_no_more(&cluster.connect(1, "writer").open().await, "b/fence")
        .await;

    let ran = site.try_apply(&file("", "c"), "--dry-run --json").await;
    assert!(
        ran.stderr.contains("suspend 1 subscription.")
            && ran.stdout.contains("suspended_subscriptions"),
        "{ran:?}"
    );
    site.ok("user disable ann").await;
    let denial = "{action = 'subscribe', topic = 'b/+/keys', allow = false}";
    for (rules, is_shadowed) in [([grant, denial], true), ([denial, grant], false)] {
        let said = site
            .try_apply(&file(&rules.join(","), "b"), "--dry-run")
            .await
            .stderr;
        assert_eq!(
            said.contains("\"b/+/keys\" never applies"),
            is_shadowed,
            "{said}"
        );
        assert!(
            said.contains("user ann is disabled, and the files enable it"),
            "{said}"
        );
    }
}

/// One object of each kind. The file owns everything.
fn numbered(round: usize, url: &str) -> String {
    format!(
        "{OWNS_ALL}[streams.s{round}]\ntopics = ['a']\n[connectors.c{round}]\nurl = '{url}'\nstream = 's{round}'\n\
         [roles.r{round}]\n[groups.g{round}]\nroles = ['r{round}']\n\
         [users.u{round}]\ngroups = ['g{round}']\npassword_file = 'password'\n"
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeat_completes_a_run_that_the_death_of_ctl_or_of_the_leader_has_cut() {
    /// Five additions, and five removals.
    const STEPS: usize = 10;
    let mut cluster = Cluster::start(3).await;
    let (site, (_server, url)) = (Site::of(&cluster), http_target(&cluster).await);
    site.apply(&numbered(100, &url), "").await;
    let expected = site.definitions().await;
    let steps = (1..STEPS).filter(|step| is_long() || step % 4 == 1);
    let cuts = steps.flat_map(|step| [(step, "ctl"), (step, "leader")]);
    for (round, (step, victim)) in (101..).zip(cuts) {
        let (text, leader) = (numbered(round, &url), cluster.roles().await.leader);
        let line = [
            "ctl",
            "apply",
            &site.write("plant.toml", &text),
            "--allow-loss",
        ];
        let mut command =
            tokio::process::Command::from(program(&line, &[("RAFTMQ_URL", &site.urls)]));
        let mut child = command
            .stdout(Stdio::piped())
            .spawn()
            .expect("raftmq starts");
        let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        for _ in 0..step {
            while lines
                .next_line()
                .await
                .expect("text")
                .expect("a step")
                .starts_with(' ')
            {}
        }
        match victim {
            "ctl" => child.start_kill().expect("a signal"),
            _ => cluster.node_mut(leader).kill9(),
        }
        child.wait().await.expect("an end");
        site.apply(&text, "--allow-loss").await;
        if victim == "leader" {
            cluster.node_mut(leader).start();
            cluster.all_ready().await;
        }
        let renamed = ["s", "c", "r", "g", "u"]
            .iter()
            .fold(expected.clone(), |text, kind| {
                text.replace(&format!("{kind}100"), &format!("{kind}{round}"))
            });
        assert_eq!(
            site.definitions().await,
            renamed,
            "{victim} after step {step}"
        );
    }
}

mod long {
    use std::time::{Duration, Instant};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_run_beside_100_000_other_users_is_quick_and_removes_none() {
        let cluster = Cluster::start(3).await;
        let site = Site::of(&cluster);
        let services = |numbers: std::ops::Range<u32>| {
            let users = numbers.map(|it| format!("[users.svc-{it}]\npassword_file = 'password'\n"));
            format!("[owns]\nusers = ['svc-*']\n{}", String::from_iter(users))
        };
        site.apply(&services(0..10), "").await;
        let names = String::from_iter((0..100_000).map(|it| format!("sensor-{it}\n")));
        site.ok(&format!(
            "accounts import {} --certificate",
            site.write("names", &names)
        ))
        .await;
        let began = Instant::now();
        site.apply(&services(1..11), "--allow-loss").await;
        println!("the run took {:?}", began.elapsed());
        assert!(began.elapsed() < Duration::from_secs(2));
        assert!(site.ok("accounts status").await.contains(" 100010\n"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_moves_in_one_step_for_more_users_than_an_ordinary_request_holds() {
    let cluster = Cluster::start(1).await;
    let site = Site::of(&cluster);
    let count = if is_long() { 49_000 } else { 5_100 };
    for [with, without] in [["old", "new"], ["new", "old"]] {
        let user = |number| {
            (
                format!("u{number}"),
                json!({"by_certificate": true, "roles": [with]}),
            )
        };
        let file = json!({
            "roles": {with: {"rules": [{"action": "subscribe", "topic": "a"}]}, without: {}},
            "users": serde_json::Map::from_iter((0..count).map(user)),
        });
        let file = site.write("plant.json", &file.to_string());
        site.ok(&format!("apply {file}")).await;
    }
    let audit = cluster
        .node(1)
        .http()
        .get("/api/v1/accounts/audit")
        .await
        .body;
    assert!(
        audit.contains(&format!("replaced: users {count}, groups 0, roles 2")),
        "{audit}"
    );
}
