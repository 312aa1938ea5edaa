//! `sub`: messages at a terminal.

use std::io::{BufRead, BufReader, Read};
use std::process::Child;

use raftmq_cluster_tests::{
    Client, Cluster, RawClient, START, eventually, packet, program, within,
};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::{ctl, json, shown, url};

struct Lines(UnboundedReceiver<String>);

impl Lines {
    fn of(pipe: impl Read + Send + 'static) -> Lines {
        let (sender, lines) = unbounded_channel();
        let read = BufReader::new(pipe).lines().map_while(Result::ok);
        std::thread::spawn(move || read.map(|line| sender.send(line)).all(|sent| sent.is_ok()));
        Lines(lines)
    }

    async fn with(&mut self, text: &str) -> String {
        let found = async {
            loop {
                let line = self.0.recv().await.expect("the command runs");
                if line.contains(text) {
                    return line;
                }
            }
        };
        within(text, START, found).await
    }

    /// Publishes until the command prints a message of this publisher.
    async fn hears(&mut self, publisher: &Client) {
        eventually("a line", START, async || {
            publisher
                .publish("house/probe", 1, publisher.id().to_owned())
                .await
                .unwrap();
            let mut lines = std::iter::from_fn(|| self.0.try_recv().ok());
            let is_heard = lines.any(|line| line.ends_with(publisher.id()));
            is_heard.then_some(()).ok_or("no line yet".to_owned())
        })
        .await;
    }
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sub_prints_text_and_hex_says_that_it_samples_and_outlives_its_node() {
    let mut cluster = Cluster::start(3).await;
    let urls = format!("{},{}", url(&cluster, 1), url(&cluster, 2));
    let mut command = program(&["ctl", "sub", "house/#"], &[("RAFTMQ_URL", &urls)]);
    let mut running = Running(command.spawn().expect("raftmq starts"));
    let mut output = Lines::of(running.0.stdout.take().expect("a pipe"));
    let mut warnings = Lines::of(running.0.stderr.take().expect("a pipe"));
    let publisher = cluster.connect(3, "first").open().await;
    output.hears(&publisher).await;

    publisher
        .publish("house/a\u{202e}b", 1, "\x1b[2J\nx")
        .await
        .unwrap();
    let line = output.with("house/a").await;
    assert!(
        line.ends_with("house/a\\u{202e}b  \\u{1b}[2J\\nx"),
        "{line:?}"
    );
    publisher
        .publish("house/raw", 1, vec![0, 0xff, 7])
        .await
        .unwrap();
    output.with("house/raw  [hex] 00 ff 07").await;

    let mut flood = RawClient::open(cluster.node(3).mqtt())
        .await
        .connected(4, "flood")
        .await;
    flood
        .send(&packet::publish(4, "house/flood", 0, 0, &[b'x'; 10_000]).repeat(2_000))
        .await;
    warnings.with("this is a sample").await;

    cluster.node_mut(1).kill9();
    warnings.with("messages are missed meanwhile").await;
    warnings.with("the messages of node 1 are missing").await;
    cluster.ready(&[2, 3]).await;
    output
        .hears(&cluster.connect(3, "second").open().await)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sub_begins_with_retained_messages_and_lays_json_out() {
    let cluster = Cluster::start(1).await;
    let publisher = cluster.connect(1, "lamp").open().await;
    let state = r#"{"on":true,"id":12345678901234567890123}"#;
    publisher
        .publish_retained("house/lamp", 1, state)
        .await
        .unwrap();
    let line = shown(&cluster, 1, &["sub", "house/#", "-C", "1"]).await;
    assert!(
        line.ends_with(&format!("house/lamp  [retained]  {state}\n")),
        "{line}"
    );
    let full = shown(&cluster, 1, &["sub", "house/#", "-C", "1", "-v"]).await;
    let laid_out = "from lamp\n  {\n    \"on\": true,\n    \"id\": 12345678901234567890123\n  }\n";
    assert!(full.ends_with(laid_out), "{full}");
    assert_eq!(
        json(&cluster, 1, &["sub", "#", "--count", "1"]).await["payload"],
        state
    );
    let wrong = ctl(&cluster, 1, &["sub", "a/#/b"]).await;
    assert!(
        wrong.code == Some(1) && wrong.stderr.contains("no topic filter"),
        "{wrong:?}"
    );
}
