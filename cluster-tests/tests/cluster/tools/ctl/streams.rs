//! `top` and `tail`, which run until they are interrupted.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Command, Stdio};

use super::{json, shown, url, with_subscriber};
use raftmq_cluster_tests::{Cluster, START, eventually, program, within};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_shows_rates_and_gauges_of_each_node() {
    let (cluster, _client) = with_subscriber().await;
    let top = json(&cluster, 1, &["top", "--once", "--interval", "1"]).await;
    let row = &top["nodes"][1];
    assert_eq!(
        (&row["node"], &row["clients"]),
        (&2.into(), &1.into()),
        "{top}"
    );
    assert_eq!(top["nodes"].as_array().map(Vec::len), Some(3));
    let table = shown(&cluster, 2, &["top", "--once", "--interval", "1"]).await;
    assert!(
        table.contains("MESSAGES IN/S") && !table.contains('\x1b'),
        "{table:?}"
    );
    assert!(
        table
            .lines()
            .last()
            .is_some_and(|line| line.starts_with("all")),
        "{table}"
    );
}

/// util-linux's `script` provides the terminal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn top_redraws_in_a_terminal_until_q_is_pressed() {
    const HOME: &str = "\x1b[H";
    const SHOW_CURSOR: &str = "\x1b[?25h";
    let cluster = Cluster::start(3).await;
    let raftmq = program(&[], &[]).get_program().display().to_string();
    let line = format!("{raftmq} ctl top --interval 1");
    let mut command = Command::new("script");
    command.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
    command.env("RAFTMQ_URL", url(&cluster, 2));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("script starts");
    let mut keyboard = child.stdin.take().expect("a pipe");
    let mut screen = child.stdout.take().expect("a pipe");
    let watching = tokio::task::spawn_blocking(move || {
        let mut seen = String::new();
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = screen.read(&mut buffer) {
            let before = seen.matches(HOME).count();
            seen += &String::from_utf8_lossy(&buffer[..count]);
            if before < 2 && seen.matches(HOME).count() >= 2 {
                keyboard.write_all(b"q").expect("a pipe");
            }
        }
        (seen, child.wait())
    });
    let (seen, status) = within("the end", START, watching).await.expect("no panic");
    assert!(status.expect("a child").success(), "{seen:?}");
    assert!(seen.contains("MESSAGES IN/S"), "{seen:?}");
    assert!(seen.ends_with(SHOW_CURSOR), "{seen:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_writes_a_line_for_each_event_until_the_node_stops() {
    let mut cluster = Cluster::start(3).await;
    let url = url(&cluster, 1);
    let mut command = program(
        &["ctl", "tail", "--client", "seen"],
        &[("RAFTMQ_URL", &url)],
    );
    let mut child = command.stdin(Stdio::null()).spawn().expect("raftmq starts");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let first = std::thread::spawn(move || (lines.next(), lines));
    // The command needs a moment to start listening, so connect until it prints an event.
    eventually("a line", START, async || {
        let _client = cluster.connect(2, "seen").open().await;
        if first.is_finished() {
            Ok(())
        } else {
            Err("no line yet".into())
        }
    })
    .await;
    let (line, lines) = first.join().expect("no panic");
    let line = line.expect("a line").expect("text");
    assert!(line.contains("node 2") && line.contains("seen"), "{line}");
    cluster.node_mut(1).sigterm_and_wait(START).await;
    let status = tokio::task::spawn_blocking(move || {
        lines.for_each(drop);
        child.wait()
    });
    let status = status
        .await
        .expect("no panic")
        .expect("a child to wait for");
    assert_eq!(status.code(), Some(1), "a stream that ends is no success");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tail_says_that_a_node_is_lost_and_that_it_is_back() {
    let mut cluster = Cluster::start(3).await;
    let url = url(&cluster, 1);
    let mut command = program(&["ctl", "tail"], &[("RAFTMQ_URL", &url)]);
    let mut child = command.stdin(Stdio::null()).spawn().expect("raftmq starts");
    let mut told = BufReader::new(child.stderr.take().expect("a pipe")).lines();
    let mut next = move || told.next().expect("a line").expect("text");
    // An event shows that the command listens.
    let mut events = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let first = std::thread::spawn(move || (events.next(), events));
    eventually("a line", START, async || {
        let _client = cluster.connect(3, "seen").open().await;
        match first.is_finished() {
            true => Ok(()),
            false => Err("no line yet".to_owned()),
        }
    })
    .await;
    // The command ends when nobody reads its events.
    let _events = first.join().expect("no panic");
    cluster.node_mut(3).kill9();
    let lost = tokio::task::spawn_blocking(move || (next(), next));
    let (lost, next) = within("a warning", START, lost).await.expect("no panic");
    assert!(lost.contains("node 3 does not answer"), "{lost}");
    cluster.node_mut(3).start();
    let back = tokio::task::spawn_blocking(next);
    let back = within("good news", START, back).await.expect("no panic");
    assert_eq!(back, "raftmq: node 3 is back");
    child.kill().expect("it runs");
    child.wait().expect("a child to wait for");
}
