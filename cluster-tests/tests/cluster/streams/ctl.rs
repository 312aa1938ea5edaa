//! `raftmq ctl stream`: each command against a cluster.

use std::ops::RangeInclusive;

use raftmq_cluster_tests::{
    Client, Cluster, Ran, RawClient, SOON, START, eventually, number_of, packet, program,
    run_program, within,
};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

use super::{add_stream, publish_numbers, wait_for_last};

/// The addresses of all nodes. `ctl` asks node 1 while that is ready.
fn urls(cluster: &Cluster) -> String {
    let nodes = cluster.nodes().iter();
    let urls: Vec<_> = nodes.map(|node| node.http_address().to_string()).collect();
    urls.join(",")
}

fn words(line: &str) -> Vec<&str> {
    let command = ["ctl", "stream"].into_iter();
    command.chain(line.split(' ')).collect()
}

async fn run(cluster: &Cluster, line: &str) -> Ran {
    run_program(&words(line), &[("RAFTMQ_URL", &urls(cluster))]).await
}

/// Standard output of a command that has to succeed.
async fn shown(cluster: &Cluster, line: &str) -> String {
    let ran = run(cluster, line).await;
    assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
    ran.stdout
}

/// The words of the only row of a table.
async fn only_row(cluster: &Cluster, line: &str) -> Vec<String> {
    let table = shown(cluster, line).await;
    assert_eq!(table.lines().count(), 2, "{table}");
    let row = table.lines().last().unwrap_or_default();
    row.split_whitespace().map(str::to_owned).collect()
}

fn parsed(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|error| panic!("{error}: {json}"))
}

fn sequences(lines: &str) -> Vec<u64> {
    let sequence = |line| parsed(line)["sequence"].as_u64().expect("a number");
    lines.lines().map(sequence).collect()
}

/// The stream `s` with the numbers from 1 to `last` on the topic `a/x`, and their publisher on the last node.
async fn with_numbers(nodes: u64, last: u64) -> (Cluster, Client) {
    let cluster = Cluster::start(nodes).await;
    add_stream(&cluster, "s", "a/#").await;
    let publisher = cluster.connect(nodes, "writer").open().await;
    publish_numbers(&publisher, "a/x", 1..=last).await;
    (cluster, publisher)
}

/// A running `read --follow`.
struct Follower {
    process: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Follower {
    fn start(cluster: &Cluster, line: &str) -> Follower {
        let mut command = Command::from(program(&words(line), &[("RAFTMQ_URL", &urls(cluster))]));
        let mut process = command.kill_on_drop(true).spawn().expect("raftmq starts");
        let lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
        Follower { process, lines }
    }

    async fn expect(&mut self, numbers: RangeInclusive<u64>) {
        for number in numbers {
            let line = within("a line", START, self.lines.next_line()).await;
            let line = line.expect("a pipe").expect("a line");
            assert_eq!(sequences(&line), [number]);
        }
    }

    /// The exit status and standard error.
    async fn end(self) -> (Option<i32>, String) {
        let output = within("the end", START, self.process.wait_with_output()).await;
        let output = output.expect("an exit status");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), stderr)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_added_listed_changed_emptied_and_deleted() {
    let cluster = Cluster::start(1).await;
    let added = shown(&cluster, "add s --topic a/# --max-age 36h --max-bytes 2MiB").await;
    assert!(
        added.contains("a/# for 1d12h. At 2 MiB it drops"),
        "{added}"
    );
    let publisher = cluster.connect(1, "writer").open().await;
    publish_numbers(&publisher, "a/x", 1..=3).await;
    assert_eq!(only_row(&cluster, "list").await[..2], ["s", "3"]);
    let text = shown(&cluster, "show s").await;
    assert!(text.contains("3, numbers 1 to 3"), "{text}");

    let change = "change s --topic b/# --topic c --when-full refuse";
    shown(&cluster, change).await;
    let stream = parsed(&shown(&cluster, "show s --json").await);
    let fields = ["topics", "max_age_seconds", "max_bytes", "when_full"];
    assert_eq!(
        json!(fields.map(|field| &stream[field])),
        json!([["b/#", "c"], 129_600, 2 << 20, "refuse"])
    );

    assert_eq!(shown(&cluster, "empty s").await, "Emptied stream s.\n");
    assert_eq!(shown(&cluster, "read s").await, "");
    for topic in ["a/x", "c"] {
        publisher.publish(topic, 1, "x").await.expect("a PUBACK");
    }
    let read = run(&cluster, "read s --from 1").await;
    assert_eq!(sequences(&read.stdout), [4]);
    assert!(read.stderr.contains("dropped 3 messages"), "{read:?}");

    assert_eq!(shown(&cluster, "delete s").await, "Deleted stream s.\n");
    let list = parsed(&shown(&cluster, "list --json").await);
    assert_eq!(list["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mistakes_are_named_and_print_no_result() {
    let (cluster, _publisher) = with_numbers(1, 1).await;
    for (line, code, reason) in [
        ("add s --topic b", 1, "exists"),
        ("add a/b --topic b", 1, "name"),
        ("add t --topic b --max-bytes 1k", 1, "64 KiB"),
        ("add t --topic a/#/b", 2, "--topic"),
        ("add t", 2, "--topic"),
        ("change nothing --max-age 1d", 1, "nothing"),
        ("show nothing", 1, "nothing"),
        ("read nothing --follow", 1, "nothing"),
        ("empty nothing", 1, "nothing"),
        ("delete nothing", 1, "nothing"),
        ("read s --from 2h", 2, "-2h"),
        ("seek s --client nobody --to 1", 1, "reader"),
        ("forget s --group nobody", 1, "reader"),
    ] {
        let ran = run(&cluster, line).await;
        assert_eq!(
            (ran.code, &*ran.stdout),
            (Some(code), ""),
            "{line}: {ran:?}"
        );
        assert!(ran.stderr.contains(reason), "{line}: {ran:?}");
    }
    let large = run(&cluster, "add large --topic b --max-bytes 9000TiB").await;
    assert_eq!(large.code, Some(0), "{large:?}");
    assert!(large.stderr.contains("disk"), "{large:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_prints_json_lines_by_number_time_and_topic() {
    let (cluster, publisher) = with_numbers(1, 1_100).await;
    for payload in [&b"two\nlines \x1b[2J"[..], b"\xff\x00"] {
        let published = publisher.publish("a/y", 1, payload).await;
        published.expect("a PUBACK");
    }
    for (line, numbers) in [
        ("read s", 1..=1_102),
        ("read s --from -1h --limit 1001", 1..=1_001),
        ("read s --from 7 --until 9", 7..=9),
        ("read s --from 2020-01-01T00:00:00+01:00 --limit 2", 1..=2),
        ("read s --topic +/y", 1_101..=1_102),
    ] {
        let expected: Vec<_> = numbers.collect();
        assert_eq!(sequences(&shown(&cluster, line).await), expected, "{line}");
    }
    for line in ["read s --from latest", "read s --until -1h"] {
        assert_eq!(shown(&cluster, line).await, "", "{line}");
    }

    let lines = shown(&cluster, "read s --from 1101").await;
    assert!(!lines.contains('\x1b'), "{lines:?}");
    let fields = ["topic", "qos", "clientid", "payload"];
    let messages = lines.lines().map(parsed);
    let messages = messages.map(|message| json!(fields.map(|field| &message[field])));
    assert_eq!(
        messages.collect::<Value>(),
        json!([
            ["a/y", 1, "writer", "two\nlines \x1b[2J"],
            ["a/y", 1, "writer", "/wA="]
        ])
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_goes_on_at_another_node_without_a_gap_or_a_repeat() {
    let (mut cluster, publisher) = with_numbers(3, 10).await;
    let mut follower = Follower::start(&cluster, "read s --follow --limit 30");
    follower.expect(1..=10).await;
    publish_numbers(&publisher, "a/x", 11..=20).await;
    follower.expect(11..=20).await;
    cluster.node_mut(1).kill9();
    publish_numbers(&publisher, "a/x", 21..=35).await;
    follower.expect(21..=30).await;
    let (code, stderr) = follower.end().await;
    assert_eq!(code, Some(0), "{stderr}");
    assert!(stderr.contains("trying again"), "{stderr}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follow_fails_when_the_stream_is_deleted() {
    let (cluster, _publisher) = with_numbers(1, 1).await;
    let mut follower = Follower::start(&cluster, "read s --follow");
    follower.expect(1..=1).await;
    shown(&cluster, "delete s").await;
    let (code, stderr) = follower.end().await;
    assert_eq!(code, Some(1), "{stderr}");
}

async fn expect_numbers(reader: &mut Client, numbers: RangeInclusive<u64>) {
    for number in numbers {
        assert_eq!(number_of(&reader.next_message(SOON).await), number);
    }
}

/// Waits until `readers` shows this kind, name, state, position and lag.
async fn wait_for_reader(cluster: &Cluster, expected: [&str; 5]) {
    eventually("the reader's row", SOON, async || {
        let row = only_row(cluster, "readers s").await;
        match row[..5] == expected {
            true => Ok(()),
            false => Err(row.join(" ")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_is_added_moved_and_forgotten() {
    let (cluster, _publisher) = with_numbers(3, 10).await;
    wait_for_last(&cluster, 1, "s", 10).await;
    let added = shown(&cluster, "seek s --group g --to 4").await;
    assert_eq!(added, "Added group g. It reads from 4.\n");
    for beyond in ["999999", "2999-01-01T00:00:00Z"] {
        shown(&cluster, &format!("seek s --group g --to {beyond}")).await;
        wait_for_reader(&cluster, ["group", "g", "offline", "11", "0"]).await;
        shown(&cluster, "seek s --group g --to 4").await;
        wait_for_reader(&cluster, ["group", "g", "offline", "4", "7"]).await;
    }

    let mut member = cluster.connect(2, "member").open().await;
    member.subscribed("$share/g/$stream/s", 1).await;
    expect_numbers(&mut member, 4..=10).await;
    wait_for_reader(&cluster, ["group", "g", "connected", "11", "0"]).await;
    let moved = shown(&cluster, "seek s --group g --to earliest").await;
    assert_eq!(moved, "Moved group g. It reads from earliest.\n");
    expect_numbers(&mut member, 1..=10).await;

    member.disconnect().await;
    shown(&cluster, "forget s --group g").await;
    let readers = parsed(&shown(&cluster, "readers s --json").await);
    assert_eq!(readers["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_persistent_session_is_moved_while_it_is_connected_or_offline() {
    let (cluster, _publisher) = with_numbers(3, 10).await;
    let connect = |node| cluster.connect(node, "archiver").persistent();
    let mut reader = connect(2).open().await;
    reader.subscribed("$stream/s@earliest", 1).await;
    expect_numbers(&mut reader, 1..=10).await;
    wait_for_last(&cluster, 1, "s", 10).await;
    wait_for_reader(&cluster, ["session", "archiver", "connected", "11", "0"]).await;
    shown(&cluster, "seek s --client archiver --to 9").await;
    expect_numbers(&mut reader, 9..=10).await;
    wait_for_reader(&cluster, ["session", "archiver", "connected", "11", "0"]).await;
    reader.disconnect().await;
    wait_for_reader(&cluster, ["session", "archiver", "offline", "11", "0"]).await;

    shown(&cluster, "seek s --client archiver --to 6").await;
    wait_for_reader(&cluster, ["session", "archiver", "offline", "6", "5"]).await;
    let mut reader = connect(3).open().await;
    // The acknowledgements of 9 and 10 may not have left the client before its DISCONNECT.
    let mut first = reader.next_message(SOON).await;
    while first.dup {
        first = reader.next_message(SOON).await;
    }
    assert_eq!(number_of(&first), 6);
    expect_numbers(&mut reader, 7..=10).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_unacknowledged_messages_of_an_offline_session_are_in_flight() {
    let (cluster, _publisher) = with_numbers(1, 5).await;
    let (mut reader, _) = RawClient::connect(cluster.node(1).mqtt(), 5, "slow", false).await;
    let subscribe = packet::subscribe(5, 1, "$stream/s@earliest", 1);
    reader.send(&subscribe).await;
    wait_for_reader(&cluster, ["session", "slow", "connected", "6", "0"]).await;
    drop(reader);
    wait_for_reader(&cluster, ["session", "slow", "offline", "6", "0"]).await;
    let readers = parsed(&shown(&cluster, "readers s --json").await);
    assert_eq!(readers["items"][0]["in_flight"], 5);
}
