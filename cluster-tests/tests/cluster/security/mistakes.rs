//! A mistake never opens the broker silently: `check`, the log, the doctor and the metrics call it critical.

use raftmq_cluster_tests::{Http, START, Setup, eventually, program, run_program};
use serde_json::Value;
use std::{fs, path::Path};

pub(super) const ANN: &str = "ann:$7$101$AQIDBAUGBwgJCgsM$leyf5YjiHPmXd3UqOcOn91VQesnr8GZDLX1bCisTgv1NPj3LdxWFV4a9OC8S08HOJELpnZcbzD714Wr010RUDg==\n";
const RULES: &str = "rules = [['allow', { user = 'ops', password = 'right' }], ['deny', 'all']]";
const CLOSED: &str = "mqtt.allow_anonymous = false";
const WITH_LOGINS: &str = "mqtt.allow_anonymous = false\nplugins.default_startups = ['rmqtt-retainer', 'rmqtt-auth-file']";
const LOGINS: (&str, &str) = (
    "etc/plugins/rmqtt-auth-file.toml",
    "password_file = 'passwords'",
);
const SERVER: (&str, &str) = (
    "etc/plugins/rmqtt-auth-http.toml",
    "http_auth_req.url = 'http://127.0.0.1:1/'",
);
const ACL: &str = "etc/plugins/rmqtt-acl.toml";

/// The text of `raftmq.toml`, further files, and words of the critical line; empty if there is none.
type Case = (
    &'static str,
    &'static [(&'static str, &'static str)],
    &'static str,
);

const CASES: &[Case] = &[
    (
        "plugins.dir = 'plugnis'",
        &[],
        "plugnis, which does not exist",
    ),
    (
        "plugins.default_startups = ['rmqtt-acl']",
        &[],
        "rmqtt-acl.toml was not found",
    ),
    ("", &[LOGINS], "rmqtt-auth-file is inactive"),
    (
        "",
        &[("etc/plugins/rmqtt-auth-jwt.toml", "")],
        "rmqtt-auth-jwt is inactive",
    ),
    (
        "",
        &[("etc/plugins/rmqtt-auth-http.toml", "")],
        "rmqtt-auth-http is inactive",
    ),
    (
        "plugins.default_startups = ['rmqtt-auth-http']",
        &[SERVER],
        "",
    ),
    ("", &[], ""),
    (CLOSED, &[], ""),
    ("node.compatibility = 'rmqtt'", &[], ""),
    (CLOSED, &[(ACL, RULES)], ""),
    ("", &[("etc/plugins/rmqtt-acl.toml.example", "")], ""),
    (
        "plugins.disabled_default_startups = ['rmqtt-auth-file']",
        &[LOGINS],
        "",
    ),
    (
        WITH_LOGINS,
        &[
            LOGINS,
            ("passwords", ANN),
            ("etc/plugins/rmqtt-auth-jwt.toml", ""),
        ],
        "",
    ),
];

fn write(folder: &Path, name: &str, text: &str) {
    let path = folder.join(name);
    fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
    fs::write(path, text).expect("a file");
}

#[test]
fn check_calls_each_opening_critical_and_accepts_the_configuration() {
    for (settings, files, words) in CASES {
        let folder = tempfile::tempdir().expect("a folder");
        write(folder.path(), "raftmq.toml", settings);
        for (name, text) in *files {
            write(folder.path(), name, text);
        }
        let mut check = program(&["check", "-f", "raftmq.toml"], &[]);
        let checked = check
            .current_dir(folder.path())
            .output()
            .expect("raftmq starts");
        let told = String::from_utf8_lossy(&checked.stderr);
        let case = format!("{settings} {files:?}: {told}");
        assert_eq!(checked.status.code(), Some(0), "{case}");
        let critical: Vec<_> = told
            .lines()
            .filter(|line| line.starts_with("critical: "))
            .collect();
        assert_eq!(critical.len(), usize::from(!words.is_empty()), "{case}");
        assert!(critical.iter().all(|line| line.contains(words)), "{case}");
        let is_good = String::from_utf8_lossy(&checked.stdout).contains("is good");
        assert_eq!(is_good, words.is_empty(), "{case}");
    }
}

#[test]
fn an_empty_or_misplaced_file_of_rules_or_logins_stops_the_start() {
    for (settings, name, text) in [
        ("node.compatibility = 'rmqtt'", ACL, "\n"),
        ("", "rmqtt-acl.toml", RULES),
        ("", "etc/plugins/raftmq-auth-file.toml", ""),
        ("", "etc/plugins/users.toml", LOGINS.1),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        write(folder.path(), "raftmq.toml", settings);
        write(folder.path(), name, text);
        let mut check = program(&["check", "-f", "raftmq.toml"], &[]);
        let checked = check.current_dir(folder.path()).output();
        let checked = checked.expect("raftmq starts");
        let told = String::from_utf8_lossy(&checked.stderr);
        assert_eq!(checked.status.code(), Some(2), "{name}: {told}");
        assert!(told.contains(&format!("{name} has no ")), "{told}");
    }
}

#[test]
fn check_fails_if_it_cannot_write_its_verdict() {
    for (settings, files, _) in CASES {
        let folder = tempfile::tempdir().expect("a folder");
        write(folder.path(), "raftmq.toml", settings);
        for (name, text) in *files {
            write(folder.path(), name, text);
        }
        let full_disk = fs::File::create("/dev/full").expect("the device");
        let checked = program(&["check", "-f", "raftmq.toml"], &[])
            .current_dir(folder.path())
            .stdout(full_disk)
            .output()
            .expect("raftmq starts");
        assert_eq!(checked.status.code(), Some(1), "{settings} {files:?}");
    }
}

/// The messages of the doctor's findings of this severity.
pub(super) async fn found(http: &Http, severity: &str) -> String {
    let doctor = http.json("/api/v1/cluster/doctor").await;
    let findings = doctor["findings"].as_array().expect("a list").iter();
    let of_the_machine = |finding: &&Value| {
        [
            "slow_flush",
            "flush_stalled",
            "node_lags",
            "node_slow",
            "low_disk",
            "data_on_btrfs",
        ]
        .contains(&finding["code"].as_str().unwrap_or_default())
    };
    let findings =
        findings.filter(|finding| finding["severity"] == severity && !of_the_machine(finding));
    let messages: Vec<_> = findings
        .filter_map(|finding| finding["message"].as_str())
        .collect();
    messages.join("\n")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_reports_its_mistakes_until_they_are_mended() {
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(1).plugins(folder.path(), "rmqtt-shared-subscription", &[]);
    let cluster = setup.start().await;
    let (node, http) = (cluster.node(1), cluster.node(1).http());
    assert!(
        found(http, "warning")
            .await
            .contains("rmqtt-retainer is inactive")
    );
    assert!(node.log_text().contains("rmqtt-retainer is inactive"));

    write(folder.path(), "rmqtt-acl.toml", RULES);
    let url = format!("http://{}", node.http_address());
    let reloaded = run_program(
        &["ctl", "--url", &url, "plugin", "reload", "rmqtt-acl"],
        &[],
    )
    .await;
    assert!(reloaded.stdout.contains("is inactive"), "{reloaded:?}");
    assert!(node.log_text().contains("critical: rmqtt-acl is inactive"));
    eventually("the finding is a metric", START, async || {
        let metrics = http.get("/metrics").await.body;
        let is_there = metrics.contains("raftmq_doctor_access_findings{node=\"1\"} 1");
        is_there.then_some(()).ok_or(metrics)
    })
    .await;
    assert_eq!(
        http.put("/api/v1/plugins/1/rmqtt-acl/load").await.status,
        200
    );
    assert_eq!(found(http, "critical").await, "");

    // A failed copy leaves the rules in effect.
    let reload = "/api/v1/plugins/1/rmqtt-acl/config/reload";
    write(folder.path(), "rmqtt-acl.toml", "");
    assert_eq!(http.put(reload).await.status, 400);
    let stranger = cluster.connect(1, "stranger").username("stranger");
    assert!(stranger.try_open().await.is_err());
    assert!(
        found(http, "critical")
            .await
            .contains("was empty at the last reload")
    );
    write(folder.path(), "rmqtt-acl.toml", RULES);
    assert_eq!(http.put(reload).await.body, "ok");
    assert_eq!(found(http, "critical").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_other_tokens_passwords_or_rules_are_critical_and_reveal_nothing() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut cluster = Setup::nodes(3).build();
    let bob = ANN.replace("ann", "bob");
    // Node 2 has the users and rules of node 1 in another layout.
    for (id, token, passwords, rules) in [
        (1, Some("s3cret"), format!("{ANN}{bob}"), RULES.to_owned()),
        (
            2,
            None,
            format!("# Users\r\n{bob}{ANN}"),
            RULES.replace('\'', "\"").replace(", ", ","),
        ),
        (
            3,
            Some("other-s3cret"),
            ANN.to_owned(),
            RULES.replace("right", "s3cret"),
        ),
    ] {
        let own = folder.path().join(id.to_string());
        write(&own, "passwords", &passwords);
        write(&own, "rmqtt-acl.toml", &rules);
        write(
            &own,
            "rmqtt-auth-file.toml",
            &format!("password_file = {:?}", own.join("passwords")),
        );
        write(
            &own,
            "rmqtt-auth-jwt.toml",
            &format!("hmac_secret = 's3cret-{}'", id.min(2)),
        );
        let node = cluster.node_mut(id);
        node.set("RAFTMQ_PLUGINS_DIR", &own.display().to_string());
        node.set(
            "RAFTMQ_PLUGINS_DEFAULT_STARTUPS",
            "rmqtt-retainer,rmqtt-auth-file,rmqtt-auth-jwt",
        );
        if let Some(token) = token {
            node.set("RAFTMQ_HTTP_BEARER_TOKEN", token);
        }
    }
    cluster.start_all();
    cluster.all_ready().await;
    let http = cluster.node(2).http();
    let expected = [
        "The token http.bearer_token differs between the nodes: one on node 1; none on node 2; another on node 3.",
        "The list of access rules of rmqtt-acl differs between the nodes: one on nodes 1 and 2; another on node 3.",
        "The password file of rmqtt-auth-file differs between the nodes: one on nodes 1 and 2; another on node 3.",
        "The key of rmqtt-auth-jwt differs between the nodes: one on node 1; another on nodes 2 and 3.",
    ];
    // The doctor waits only briefly for the nodes, and a busy machine can exceed that.
    eventually("the findings", START, async || {
        let found = found(http, "critical").await;
        (found == expected.join("\n")).then_some(()).ok_or(found)
    })
    .await;
    eventually("the log has the differences", START, async || {
        let log = cluster.node(1).log_text();
        let is_logged = |line: &&str| log.contains(&format!("critical: {line}"));
        let is_complete = expected.iter().all(is_logged);
        is_complete.then_some(()).ok_or(log)
    })
    .await;
    let doctor = http.get("/api/v1/cluster/doctor").await.body;
    assert!(
        !doctor.contains("s3cret") && !doctor.contains("hash\""),
        "{doctor}"
    );
}
