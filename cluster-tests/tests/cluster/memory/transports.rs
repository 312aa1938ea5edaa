//! Careless clients over TLS, WebSocket and QUIC, whose layers have buffers of their own.

use std::time::Duration;

use futures::{StreamExt, stream::iter};
use raftmq_cluster_tests::{Authority, Cluster, RawClient, START, Setup, packet};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::connections::{goes_on, next, stream};
use super::start_capped;
use crate::transports::{listen_everything, quic, tls, ws};

/// The clients that connect or send at the same time.
const AT_ONCE: usize = 20;

#[derive(Clone, Copy)]
enum Over {
    Tls,
    WebSocket,
    Quic,
}

/// A capped node with all transports.
struct Capped {
    cluster: Cluster,
    authority: Authority,
}

impl Capped {
    async fn start() -> Option<Capped> {
        Capped::start_with(&[]).await
    }

    async fn start_with(variables: &[(&str, &str)]) -> Option<Capped> {
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        setrlimit(Resource::Nofile, files).expect("the hard limit of open files");
        let (mut cluster, authority) = (Setup::nodes(1).build(), Authority::new("authority"));
        let certificate = authority.sign("server", "server", &["localhost"], 1);
        listen_everything(cluster.node_mut(1), &certificate);
        for (name, value) in variables {
            cluster.node_mut(1).set(name, value);
        }
        let cluster = start_capped(cluster).await?;
        Some(Capped { cluster, authority })
    }

    /// Connects subscribers of `t` that have no keep alive.
    async fn subscribers(&self, over: Over, numbers: std::ops::Range<usize>) -> Vec<RawClient> {
        let subscriber = async |number| {
            let (node, id) = (self.cluster.node(1), format!("careless-{number}"));
            let mut client = match over {
                Over::Tls => tls(node, &self.authority).await,
                Over::WebSocket => ws(node).await,
                Over::Quic => quic(node, &self.authority).await,
            };
            client.send(&packet::connect(5, &id, true, 0)).await;
            assert_eq!(next(&mut client, 0x20).await.connack_code(), 0);
            client.send(&packet::subscribe(5, 1, "t", 0)).await;
            next(&mut client, 0x90).await;
            client
        };
        let connecting = iter(numbers).map(subscriber).buffer_unordered(AT_ONCE);
        connecting.collect().await
    }

    /// The bytes that count against the share of connections, and the resident bytes.
    async fn memory(&self) -> (u64, u64) {
        let node = self.cluster.node(1);
        let overview = node.http().json("/api/v1/cluster").await;
        let mut parts = overview["nodes"][0]["memory"]["parts"]
            .as_array()
            .into_iter()
            .flatten();
        let part = parts.find(|part| part["part"] == "connections");
        let counted = part.and_then(|part| part["used_bytes"].as_u64());
        (counted.expect("the part"), node.resident_bytes())
    }
}

/// A node admits connections until their counted cost is 60 % of its budget, which takes too long for a test. So
/// this one compares the counted cost with the real one.
async fn idle_connections_cost_about_what_is_counted(over: Over) {
    let Some(mut capped) = Capped::start().await else {
        return;
    };
    let _first = capped.subscribers(over, 0..100).await;
    let before = capped.memory().await;
    let _more = capped.subscribers(over, 100..1_100).await;
    let after = capped.memory().await;
    let (counted, resident) = (after.0 - before.0, after.1.saturating_sub(before.1));
    println!("1,000 connections: {counted} bytes counted, {resident} resident");
    assert!(resident < counted + 12_000_000);
    stream(&capped.cluster, 1, 1_000).await;
    goes_on(&mut capped.cluster, "").await;
}

async fn incomplete_packets_are_bounded(over: Over) {
    let Some(mut capped) = Capped::start().await else {
        return;
    };
    let publish = packet::publish(5, "other", 0, 0, &vec![0; 1_000_000]);
    let mut open = capped.subscribers(over, 0..100).await;
    let send = async |client: &mut RawClient| {
        client.try_send(&publish[..publish.len() - 1], START).await;
    };
    iter(&mut open).for_each_concurrent(AT_ONCE, send).await;
    goes_on(&mut capped.cluster, "incomplete packets").await;
}

async fn subscribers_that_do_not_read_hurt_no_other(over: Over) {
    let Some(mut capped) = Capped::start().await else {
        return;
    };
    let _slow = capped.subscribers(over, 0..1_000).await;
    stream(&capped.cluster, 400, 4_000).await;
    goes_on(&mut capped.cluster, "careless-").await;
}

/// The node does not read from a paused publisher, whose bytes then fill the window and the socket of its stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_quic_publishers_hurt_no_other() {
    let limit = [("RAFTMQ_MQTT_MAX_MESSAGES_PER_SECOND", "1")];
    let Some(mut capped) = Capped::start_with(&limit).await else {
        return;
    };
    let flood = packet::publish(5, "other", 0, 0, &[0; 1_000]).repeat(20_000);
    let mut paused = capped.subscribers(Over::Quic, 0..800).await;
    let send = async |client: &mut RawClient| {
        assert!(!client.try_send(&flood, Duration::from_secs(5)).await);
    };
    iter(&mut paused).for_each_concurrent(None, send).await;
    goes_on(&mut capped.cluster, "").await;
}

macro_rules! over_each_transport {
    ($($test:ident),*) => {$(
        mod $test {
            use super::Over;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn over_tls() {
                super::$test(Over::Tls).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn over_websocket() {
                super::$test(Over::WebSocket).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn over_quic() {
                super::$test(Over::Quic).await;
            }
        }
    )*};
}

over_each_transport!(
    idle_connections_cost_about_what_is_counted,
    incomplete_packets_are_bounded,
    subscribers_that_do_not_read_hurt_no_other
);
