//! `deploy/haproxy.cfg` at its limits, which are scaled down here, and in front of nodes at theirs.

use raftmq_cluster_tests::{Cluster, Http, RawClient, SOON, Setup, needed_program, packet};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::haproxy::{Haproxy, MQTT, STATISTICS};

fn setup() -> Option<Setup> {
    needed_program("haproxy")?;
    Some(Setup::nodes(3).set("RAFTMQ_MQTT_PROXY_PROTOCOL", "any"))
}

async fn in_front_of(cluster: &Cluster, edit: impl Fn(&str) -> String) -> Haproxy {
    let haproxy = Haproxy::start_with(cluster, edit);
    haproxy.shows(["UP", "UP", "UP"]).await;
    haproxy
}

async fn devices(haproxy: &Haproxy, count: usize) -> Vec<RawClient> {
    let mut devices = Vec::new();
    for number in 0..count {
        let device = RawClient::open(haproxy.at.port(MQTT)).await;
        devices.push(device.connected(4, &format!("device-{number}")).await);
    }
    devices
}

/// Divides the limits of the file by 512.
fn scaled_down(text: &str) -> String {
    text.replace("fd-hard-limit 262144", "fd-hard-limit 512")
        .replace("HAPROXY_CLIENTS_MAX-120000", "HAPROXY_CLIENTS_MAX-215")
        .replace("maxconn 55000", "maxconn 107")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_haproxy_answers_the_operator_and_tells_its_limits() {
    let Some(setup) = setup() else { return };
    let cluster = setup.start().await;
    let haproxy = in_front_of(&cluster, scaled_down).await;
    let _devices = devices(&haproxy, 215).await;
    let mut further = Vec::new();
    for _ in 0..50 {
        further.push(TcpStream::connect(haproxy.at.port(MQTT)).await);
    }

    assert_eq!(haproxy.http().get("/api/v1/nodes").await.status, 200);
    let statistics = Http::new(haproxy.at.port(STATISTICS));
    assert_eq!(statistics.get("/ready").await.status, 200);
    // RaftmqLoadBalancerNearLimit reads these.
    let metrics = statistics.get("/metrics").await.body;
    for series in [
        "haproxy_frontend_current_sessions{proxy=\"mqtt\"} 215\n",
        "haproxy_frontend_limit_sessions{proxy=\"mqtt\"} 215\n",
        "haproxy_server_limit_sessions{proxy=\"mqtt\",server=\"raftmq1\"} 107\n",
        "haproxy_process_max_connections ",
    ] {
        assert!(metrics.contains(series), "{series}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_node_keeps_its_clients_and_gets_no_new_ones() {
    let Some(setup) = setup() else { return };
    let mut cluster = setup.build();
    cluster.node_mut(1).set("RAFTMQ_MQTT_MAX_CONNECTIONS", "2");
    cluster.start_all();
    cluster.all_ready().await;
    let haproxy = in_front_of(&cluster, |text| text.replace("inter 4s", "inter 1s")).await;
    let staying = cluster.connect(1, "staying").open().await;
    let leaving = cluster.connect(1, "leaving").open().await;
    haproxy.shows(["NOLB", "UP", "UP"]).await;

    // HAProxy has no client on node 1, and would otherwise send all of these there.
    let _devices = devices(&haproxy, 9).await;
    assert_eq!(cluster.node(1).http().get("/ready").await.status, 200);
    haproxy.shows_in("http", ["UP", "UP", "UP"]).await;
    assert_eq!(staying.publish("t", 1, "").await.map(drop), Ok(()));
    leaving.disconnect().await;
    haproxy.shows(["UP", "UP", "UP"]).await;
}

/// Shortens each timeout that could end a connection with unread data, so that the test need not last minutes.
fn impatient(text: &str) -> String {
    let mut is_time = false;
    let shorten = |word: &str| {
        let was_time =
            std::mem::replace(&mut is_time, matches!(word.trim(), "tcp-ut" | "server-fin"));
        if was_time {
            word.replace(word.trim(), "1s")
        } else {
            word.to_owned()
        }
    };
    text.split_inclusive([' ', '\n']).map(shorten).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_throttled_publisher_loses_nothing_although_it_has_closed_its_socket() {
    const COUNT: usize = 40;
    const PAYLOAD: [u8; 16 << 10] = [0; _];
    let Some(setup) = setup() else { return };
    let setup = setup.set("RAFTMQ_MQTT_MAX_MESSAGES_PER_SECOND", "1");
    let cluster = setup.start().await;
    let haproxy = in_front_of(&cluster, impatient).await;
    let mut reader = cluster.connect(1, "reader").open().await;
    reader.subscribed("t", 0).await;

    let mut burst = packet::connect(4, "device", true, 0);
    burst.extend(packet::publish(4, "t", 0, 0, &PAYLOAD).repeat(COUNT));
    burst.extend(packet::DISCONNECT);
    let mut device = TcpStream::connect(haproxy.at.port(MQTT))
        .await
        .expect("a connection");
    let sending = async {
        device.write_all(&burst).await.expect("it is read");
        device.shutdown().await.expect("a FIN");
    };
    let receiving = async {
        for _ in 0..COUNT {
            reader.next_message(SOON).await;
        }
    };
    tokio::join!(sending, receiving);
}
