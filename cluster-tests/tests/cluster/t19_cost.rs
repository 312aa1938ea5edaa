//! The cost of a delivery to a node: instructions and system calls of the message path, compared with `tests/cost`.
//!
//! The same program gives the same counts within one percent, also on a busy machine, because clients send the next bytes only
//! when the node has answered the last: each read holds the same packets. So a change that costs 2 % is noticed.
//!
//! The counts are for the test profile (`opt-level` 1, 2 for the core), which avoids a second build. They are higher
//! than in a release build, but show the same changes. They also depend on the compiler.
//!
//! After an improvement or a justified regression, regenerate the files:
//! `RAFTMQ_WRITE_COST=1 cargo nextest run --workspace --locked -E 'test(t19_cost)'`

use std::path::{Path, PathBuf};
use std::process::Command;

use raftmq_cluster_tests::{CountedNode, Frame, RawClient, leave_out, needed_program, packet};

/// The allowed increase of instructions and of system calls. System calls vary more, because the size of a commit
/// depends on the disk.
const WORSE_MAX_PERCENT: [f64; 2] = [2.0, 5.0];
/// A deadline that is long enough for valgrind on a busy machine.
const SLOW: std::time::Duration = std::time::Duration::from_secs(60);
/// Messages that a publisher sends at once.
const BURST: u16 = 16;
const PAYLOAD: [u8; 64] = [b'x'; 64];
/// Rounds before counting starts, so that buffers and caches reach their final size.
const WARM_UP: usize = 3;

const PUBLISH: u8 = 3;
const PUBACK: u8 = 4;
const PUBREC: u8 = 5;
const PUBREL: u8 = 6;
const PUBCOMP: u8 = 7;
const PINGRESP: u8 = 13;

#[tokio::test]
async fn one_publisher_to_fifty_subscribers() {
    if !can_compare("fan-out-qos-0") {
        return;
    }
    let node = CountedNode::start().await;
    let mut subscribers = Vec::new();
    for number in 0..50 {
        subscribers.push(subscriber(&node, number, "all", 0, true).await);
    }
    let mut publisher = client(&node, "publisher", true).await;
    let mut deliveries = 0;
    for round in 0..WARM_UP + 300 {
        if round == WARM_UP {
            node.begin().await;
            deliveries = 0;
        }
        publisher.send(&burst("all", 0)).await;
        for subscriber in &mut subscribers {
            deliveries += take(subscriber, PUBLISH).await.len();
        }
    }
    compare("fan-out-qos-0", node, deliveries).await;
}

#[tokio::test]
async fn ten_publishers_to_a_subscriber_each() {
    if !can_compare("pairs-qos-1") {
        return;
    }
    let node = CountedNode::start().await;
    let mut pairs = pairs(&node, 10, 1, true).await;
    let mut deliveries = 0;
    for round in 0..WARM_UP + 40 {
        if round == WARM_UP {
            node.begin().await;
            deliveries = 0;
        }
        for (topic, publisher, subscriber) in &mut pairs {
            publisher.send(&burst(topic, 1)).await;
            let messages = take(subscriber, PUBLISH).await;
            take(publisher, PUBACK).await;
            deliveries += messages.len();
            read_through(subscriber, answers(0x40, &messages)).await;
        }
    }
    compare("pairs-qos-1", node, deliveries).await;
}

/// QoS 2 between persistent sessions, so that each step is written to disk.
#[tokio::test]
async fn publishers_to_persistent_sessions() {
    if !can_compare("lasting-qos-2") {
        return;
    }
    let node = CountedNode::start().await;
    let mut pairs = pairs(&node, 4, 2, false).await;
    let mut deliveries = 0;
    for round in 0..WARM_UP + 150 {
        if round == WARM_UP {
            node.begin().await;
            deliveries = 0;
        }
        for (topic, publisher, subscriber) in &mut pairs {
            publisher.send(&burst(topic, 2)).await;
            let messages = take(subscriber, PUBLISH).await;
            let received = take(publisher, PUBREC).await;
            publisher.send(&answers(0x62, &received)).await;
            take(publisher, PUBCOMP).await;
            deliveries += messages.len();
            subscriber.send(&answers(0x50, &messages)).await;
            let released = take(subscriber, PUBREL).await;
            read_through(subscriber, answers(0x70, &released)).await;
        }
    }
    compare("lasting-qos-2", node, deliveries).await;
}

async fn client(node: &CountedNode, id: &str, clean: bool) -> RawClient {
    let mut client = RawClient::open(node.mqtt()).await;
    client.send(&packet::connect(4, id, clean, 0)).await;
    let connack = client.next_frame(SLOW).await.expect("a CONNACK");
    assert_eq!(connack.connack_code(), 0, "{id}");
    client
}

async fn subscriber(
    node: &CountedNode,
    number: usize,
    filter: &str,
    qos: u8,
    clean: bool,
) -> RawClient {
    let mut client = client(node, &format!("subscriber-{number}"), clean).await;
    client.send(&packet::subscribe(4, 1, filter, qos)).await;
    let suback = client.next_frame(SLOW).await.expect("a SUBACK");
    assert_eq!(suback.body.last(), Some(&qos), "{suback:?}");
    client
}

/// Publishers with a topic and a subscriber each.
async fn pairs(
    node: &CountedNode,
    count: usize,
    qos: u8,
    clean: bool,
) -> Vec<(String, RawClient, RawClient)> {
    let mut pairs = Vec::new();
    for number in 0..count {
        let topic = format!("pair/{number}");
        let publisher = client(node, &format!("publisher-{number}"), clean).await;
        let subscriber = subscriber(node, number, &topic, qos, clean).await;
        pairs.push((topic, publisher, subscriber));
    }
    pairs
}

/// [`BURST`] messages.
fn burst(topic: &str, qos: u8) -> Vec<u8> {
    let publish = |id| packet::publish(4, topic, qos, id, &PAYLOAD);
    (1..=BURST).flat_map(publish).collect()
}

/// The next [`BURST`] packets, which are of this type.
async fn take(client: &mut RawClient, kind: u8) -> Vec<Frame> {
    let mut frames = Vec::new();
    for _ in 0..BURST {
        let frame = client.next_frame(SLOW).await.expect("a packet");
        assert_eq!(frame.kind(), kind, "{frame:?}");
        frames.push(frame);
    }
    frames
}

/// An acknowledgement with this first byte for each packet.
fn answers(first: u8, frames: &[Frame]) -> Vec<u8> {
    let answer = |frame: &Frame| {
        // In a PUBLISH the packet identifier follows the topic.
        let topic = match frame.kind() {
            PUBLISH => 2 + usize::from(u16::from_be_bytes([frame.body[0], frame.body[1]])),
            _ => 0,
        };
        let id = u16::from_be_bytes([frame.body[topic], frame.body[topic + 1]]);
        packet::acknowledgement(first, id)
    };
    frames.iter().flat_map(answer).collect()
}

/// Sends bytes that have no answer, and waits until the node has read them.
async fn read_through(client: &mut RawClient, mut bytes: Vec<u8>) {
    bytes.extend(packet::PINGREQ);
    client.send(&bytes).await;
    let frame = client.next_frame(SLOW).await.expect("a packet");
    assert_eq!(frame.kind(), PINGRESP, "{frame:?}");
}

/// The file with the counts of a scenario.
fn file_of(scenario: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cost");
    folder.join(format!("{scenario}.txt"))
}

/// The value of the line `name` in a file of counts.
fn value<'a>(text: &'a str, name: &str) -> &'a str {
    let mut lines = text.lines().filter_map(|line| line.split_once(": "));
    let (_, value) = lines.find(|(key, _)| *key == name).expect("a line for it");
    value
}

fn writes_anew() -> bool {
    std::env::var_os("RAFTMQ_WRITE_COST").is_some()
}

/// Whether valgrind is installed and the file was written with this machine's compiler. Otherwise the test is skipped.
fn can_compare(scenario: &str) -> bool {
    if needed_program("valgrind").is_none() {
        return false;
    }
    if writes_anew() {
        return true;
    }
    let text = std::fs::read_to_string(file_of(scenario)).expect("the file of this scenario");
    let (then, now) = (value(&text, "compiler"), compiler());
    let is_same = then == now;
    if !is_same {
        leave_out(&format!(
            "the counts were written with {then}, this is {now}; RAFTMQ_WRITE_COST=1 writes them anew"
        ));
    }
    is_same
}

/// Ends the count and compares it with the file.
async fn compare(scenario: &str, node: CountedNode, deliveries: usize) {
    let cost = node.end().await;
    let of_each = |count: u64| count as f64 / deliveries as f64;
    let counts = [cost.instructions, cost.system_calls].map(of_each);
    let now = [("instructions", counts[0]), ("system calls", counts[1])];
    let file = file_of(scenario);
    println!("{scenario}, for each of {deliveries} deliveries: {now:?}");
    if writes_anew() {
        let lines = now.map(|(name, count)| format!("{name}: {count:.3}\n"));
        let text = format!("{}compiler: {}\n", lines.concat(), compiler());
        std::fs::write(file, text).expect("the file is written");
        return;
    }
    let text = std::fs::read_to_string(&file).expect("the file of this scenario");
    let mut worse = Vec::new();
    for ((name, count), worse_max_percent) in now.into_iter().zip(WORSE_MAX_PERCENT) {
        let allowed: f64 = value(&text, name).parse().expect("a number");
        let percent = (count / allowed - 1.0) * 100.0;
        println!("{name}: {percent:+.2} %");
        if percent > worse_max_percent {
            worse.push(format!(
                "{scenario}: {count:.3} {name} for each delivery, {percent:+.1} % more than {allowed}"
            ));
        }
    }
    assert!(
        worse.is_empty(),
        "{}\nRAFTMQ_WRITE_COST=1 writes the file anew.",
        worse.join("\n")
    );
}

fn compiler() -> String {
    let output = Command::new("rustc").arg("--version").output();
    let output = output.expect("rustc runs").stdout;
    String::from_utf8_lossy(&output).trim().to_owned()
}
