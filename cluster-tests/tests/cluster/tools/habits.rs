//! A setting or command of mosquitto or EMQX either works, or gets a message that leads to the right place.

use raftmq_cluster_tests::{Cluster, SOON, Setup, eventually, program, run_program};
use std::{fs, path::Path};

/// The exit status and all output of the program, run in `folder`.
fn ran(folder: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = program(&line.split(' ').collect::<Vec<_>>(), &[]);
    let output = command.current_dir(folder).output().expect("raftmq starts");
    let text = [output.stderr, output.stdout].concat();
    (
        output.status.code(),
        String::from_utf8_lossy(&text).into_owned(),
    )
}

async fn logs(cluster: &Cluster, node: u64, words: &str) -> String {
    eventually(words, SOON, async || {
        let log = cluster.node(node).log_text();
        let line = log.lines().find(|line| line.contains(words));
        line.map(str::to_owned).ok_or_else(|| log.clone())
    })
    .await
}

#[test]
fn command_lines_from_habit_work_or_get_a_tip() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("raftmq.toml"), "[mqtt]\nmax_qos = 7").expect("a file");
    fs::write(folder.path().join("mosquitto.conf"), "listener 1883\n").expect("a file");
    for (line, status, words) in [
        ("check", 0, "no file was read"),
        ("check", 0, "raftmq check -f raftmq.toml"),
        ("check raftmq.toml", 2, "7 is out of range"),
        ("check -c raftmq.toml", 2, "7 is out of range"),
        ("--config raftmq.toml", 2, "7 is out of range"),
        ("-c mosquitto.conf", 2, "raftmq convert"),
        ("run raftmq.toml", 2, "follows '-f'"),
        ("raftmq.toml", 2, "follows '-f'"),
        ("doctor", 2, "'raftmq ctl doctor'"),
        ("status", 2, "'raftmq ctl status'"),
        ("-p 1884", 2, "--mqtt-addr"),
        ("ctl backup", 2, "'raftmq ctl export FILE'"),
        ("ctl restore", 2, "'raftmq ctl import FILE'"),
        ("ctl topics", 2, "'raftmq ctl routes'"),
    ] {
        let (code, text) = ran(folder.path(), line);
        assert!(
            code == Some(status) && text.contains(words),
            "{line}: {code:?} {text}"
        );
    }
}

#[test]
fn a_first_rules_file_gets_no_word_about_rmqtt() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir(folder.path().join("p")).expect("a folder");
    let checked = |rules: &str| {
        fs::write(folder.path().join("p/rmqtt-acl.toml"), rules).expect("a file");
        ran(folder.path(), "check --set plugins.dir=p").1
    };
    let closed = "rules = [['allow', 'all', 'pubsub', ['of/%u/#']], ['deny', 'all', 'pubsub']]";
    assert!(!checked(closed).contains("warning"), "{}", checked(closed));
    for (rules, words) in [
        (
            "rules = [['deny', 'all', 'publish', ['of/a']], ['allow', 'all', 'pubsub', ['of/#']]]",
            "no_match = \"deny\"",
        ),
        (
            "rules = [['allow', { user = 'a' }, 'connect'], ['deny', 'all', 'pubsub']]",
            "no rule covers CONNECT",
        ),
        (&*closed.replace("%u", "${username}"), "write %u"),
    ] {
        let text = checked(rules);
        assert!(text.contains(words) && !text.contains("RMQTT"), "{text}");
    }
    fs::write(folder.path().join("p/rmqtt-session-storage.toml"), "").expect("a file");
    assert!(
        checked(closed).contains("RMQTT disconnects it"),
        "{}",
        checked(closed)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_publish_is_logged_with_its_rule() {
    let folder = tempfile::tempdir().expect("a folder");
    let rules = [(
        "rmqtt-acl",
        "rules = [['deny', 'all', 'publish', ['secret']]]",
    )];
    let cluster = Setup::nodes(1)
        .plugins(folder.path(), "rmqtt-acl", &rules)
        .start()
        .await;
    let client = cluster.connect(1, "sensor").open().await;
    client.publish("secret", 0, "x").await.expect("sent");
    let line = logs(&cluster, 1, "a PUBLISH was denied").await;
    assert!(
        line.contains("sensor") && line.contains("secret") && line.contains("because"),
        "{line}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ctl_passes_over_nodes_that_are_dead_or_hang() {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    let _client = cluster.connect(3, "worker").open().await;
    let urls = [1, 2, 3].map(|node| cluster.node(node).http_address().to_string());
    let ctl = async |line: &[&str]| {
        run_program(&[&["ctl", "--url", &urls.join(", ")], line].concat(), &[]).await
    };

    let one = ctl(&["clients", "worker"]).await;
    for words in ["queue limit", "session expiry", "lost recently"] {
        assert!(one.stdout.contains(words), "{one:?}");
    }
    assert!(
        !one.stdout.contains("undefined") && one.stderr.is_empty(),
        "{one:?}"
    );
    let wrong_port = ctl(&["join", "4", &urls[1], "--yes"]).await;
    assert!(
        wrong_port.stderr.contains("not the port for other nodes"),
        "{wrong_port:?}"
    );

    cluster.node_mut(1).kill9();
    cluster.node(2).sigstop().await;
    let status = ctl(&["status"]).await;
    assert!(status.stdout.contains("service"), "{status:?}");
    assert!(
        status
            .stderr
            .contains(&format!("asking http://{}", urls[2])),
        "{status:?}"
    );
    cluster.node_mut(2).kill9();
    cluster.node_mut(3).kill9();
    let none = ctl(&["nodes"]).await;
    assert!(
        none.code == Some(1) && urls.iter().all(|url| none.stderr.contains(url)),
        "{none:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_waits_for_join_logs_no_error() {
    let mut cluster = Cluster::start(3).await;
    cluster.node_mut(3).kill9();
    cluster.node_mut(3).wipe();
    cluster.node_mut(3).start();
    let line = logs(&cluster, 3, "this node waits for 'raftmq ctl join'").await;
    assert!(line.contains(" INFO "), "{line}");
    assert!(!cluster.node(3).log_text().contains(" ERROR "));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_goes_through_a_pipe() {
    let (from, to) = tokio::join!(Cluster::start(1), Cluster::start(1));
    let ctl = |cluster: &Cluster, command: &str| {
        program(
            &[
                "ctl",
                "--url",
                &cluster.node(1).http_address().to_string(),
                command,
                "-",
            ],
            &[],
        )
    };
    let (mut worker, _) =
        raftmq_cluster_tests::RawClient::connect(from.node(1).mqtt(), 4, "worker", false).await;
    worker
        .send(&raftmq_cluster_tests::packet::subscribe(4, 1, "jobs", 1))
        .await;
    worker.next_frame(SOON).await.expect("SUBACK");
    drop(worker);
    let publisher = from.connect(1, "publisher").open().await;
    publisher
        .publish("jobs", 1, "x")
        .await
        .expect("acknowledged");

    let mut export = ctl(&from, "export").spawn().expect("raftmq starts");
    let import = ctl(&to, "import")
        .stdin(export.stdout.take().expect("a pipe"))
        .output()
        .expect("raftmq starts");
    assert!(export.wait().expect("an exit").success());
    let text = String::from_utf8_lossy(&import.stdout);
    assert!(
        text.contains("sessions: 1 imported") && text.contains("queued messages in the backup: 1"),
        "{import:?}"
    );
    assert_eq!(
        to.node(1).http().json("/api/v1/clients/worker").await["mqueue_len"],
        1
    );
}
