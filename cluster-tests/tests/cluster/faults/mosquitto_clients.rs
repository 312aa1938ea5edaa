//! Some clients, such as those of mosquitto 2.0.11, exit on a refusing CONNACK or on DISCONNECT. They must survive a
//! node that is temporarily unavailable.

use std::process::{Child, Command, ExitStatus, Stdio};

use raftmq_cluster_tests::{Cluster, SOON, START, Setup, eventually, needed_program};

/// mosquitto_sub; it ends by itself after one message.
struct Subscriber {
    id: String,
    child: Child,
}

impl Subscriber {
    fn start(cluster: &Cluster, version: &str) -> Self {
        let at = cluster.node(1).mqtt();
        let (host, port, id) = (at.ip(), at.port(), format!("sub-{version}"));
        let child = Command::new("mosquitto_sub")
            .args(["-h", &host.to_string(), "-p", &port.to_string()])
            .args(["-V", version, "-i", &id, "-q", "1", "-t", "news", "-C", "1"])
            .stdout(Stdio::null())
            .spawn();
        Self {
            id,
            child: child.expect("mosquitto_sub starts"),
        }
    }

    fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a status")
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let _gone = self.child.kill();
        let _status = self.child.wait();
    }
}

/// One subscriber for each MQTT version, on node 1.
fn subscribers(cluster: &Cluster) -> [Subscriber; 3] {
    ["mqttv31", "mqttv311", "mqttv5"].map(|version| Subscriber::start(cluster, version))
}

async fn connects(cluster: &Cluster) -> Result<u64, String> {
    let row = cluster.node(1).http().try_json("/api/v1/metrics/1").await?;
    let count = &row["metrics"]["client.connect"];
    count.as_u64().ok_or(row.to_string())
}

/// Waits for `count` CONNECTs.
async fn wait_for_connects(cluster: &Cluster, count: u64) {
    eventually("the clients connect", START, async || {
        let added = connects(cluster).await?;
        (added >= count).then_some(()).ok_or(added.to_string())
    })
    .await;
}

async fn wait_for_closed_port(cluster: &Cluster) {
    eventually("the port closes", START, async || {
        let connected = tokio::net::TcpStream::connect(cluster.node(1).mqtt()).await;
        connected.err().map(drop).ok_or("it is open".to_owned())
    })
    .await;
}

async fn wait_for_subscriptions(cluster: &Cluster, subscribers: &mut [Subscriber]) {
    for subscriber in subscribers {
        let path = format!("/api/v1/subscriptions/{}", subscriber.id);
        eventually(&subscriber.id.clone(), START, async || {
            let ended = subscriber.ended();
            assert_eq!(ended, None, "{} has ended", subscriber.id);
            let rows = cluster.node(1).http().try_json(&path).await?;
            let is_there = rows[0]["topic"] == "news";
            is_there.then_some(()).ok_or(rows.to_string())
        })
        .await;
    }
}

async fn assert_delivery(cluster: &Cluster, subscribers: &mut [Subscriber]) {
    wait_for_subscriptions(cluster, subscribers).await;
    let publisher = cluster.connect(1, "publisher").open().await;
    publisher.publish("news", 1, "x").await.expect("PUBACK");
    for subscriber in subscribers {
        let status = eventually(&subscriber.id.clone(), SOON, async || {
            subscriber.ended().ok_or("no message yet".to_owned())
        })
        .await;
        assert!(status.success(), "{}: {status}", subscriber.id);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_clients_wait_for_a_majority() {
    if needed_program("mosquitto_sub").is_none() {
        return;
    }
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    for id in [2, 3] {
        cluster.node_mut(id).kill9();
    }
    // The clients connect while the last node still has its lease, and again after it has expired.
    let mut all = subscribers(&cluster);
    wait_for_connects(&cluster, 3).await;
    wait_for_closed_port(&cluster).await;
    for id in [2, 3] {
        cluster.node_mut(id).start();
    }
    cluster.all_ready().await;
    assert_delivery(&cluster, &mut all).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connect_completes_when_the_majority_is_back_in_time() {
    let cluster = Setup::nodes(3).production_timing().start().await;
    for id in [2, 3] {
        cluster.node(id).sigstop().await;
    }
    cluster.not_ready(1, SOON).await;
    let connecting = tokio::spawn(cluster.connect(1, "patient").try_open());
    wait_for_connects(&cluster, 1).await;
    for id in [2, 3] {
        cluster.node(id).sigcont();
    }
    let client = connecting.await.expect("no panic");
    assert!(client.is_ok(), "{:?}", client.err());
    assert_eq!(connects(&cluster).await, Ok(1), "by its first CONNECT");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_clients_survive_a_drain_and_a_stop() {
    if needed_program("mosquitto_sub").is_none() {
        return;
    }
    let mut cluster = Setup::nodes(3)
        .production_timing()
        .set("RAFTMQ_MQTT_SEND_DISCONNECT_AT_STOP", "false")
        .start()
        .await;
    let mut all = subscribers(&cluster);
    wait_for_subscriptions(&cluster, &mut all).await;

    let path = "/api/v1/nodes/1/drain";
    let http = cluster.node(2).http();
    assert_eq!(http.put(path).await.status, 200);
    eventually("the clients have left", START, async || {
        let status = http.try_json(path).await?;
        (status["step"] == "drained")
            .then_some(())
            .ok_or(status.to_string())
    })
    .await;
    assert_eq!(http.delete(path).await.status, 200);
    wait_for_subscriptions(&cluster, &mut all).await;

    let exit = cluster.node_mut(1).sigterm_and_wait(START).await;
    assert_eq!(exit.code, Some(0), "{}", exit.log);
    cluster.node_mut(1).start();
    cluster.all_ready().await;
    assert_delivery(&cluster, &mut all).await;
}
