//! RMQTT's files for Kafka and NATS define connectors.

use super::{CONNECTORS, connector_when, runner_of};
use futures::StreamExt;
use raftmq_cluster_tests::{
    Cluster, MockKafka, Nats, START, Setup, eventually, run_program, within,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const EGRESS: &str = "rmqtt-bridge-egress-kafka";
const INGRESS: &str = "rmqtt-bridge-ingress-kafka";
const NATS_PORT: u16 = 25_222;

/// Each node has its own folder of files.
struct Nodes {
    cluster: Cluster,
    folders: Vec<TempDir>,
}

impl Nodes {
    fn new(nodes: u64, startups: &[&str]) -> Self {
        let mut cluster = Setup::nodes(nodes)
            .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", &startups.join(","))
            .build();
        let folders = Vec::from_iter((0..nodes).map(|_| tempfile::tempdir().expect("a folder")));
        for (id, folder) in (1..).zip(&folders) {
            cluster
                .node_mut(id)
                .set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string());
        }
        Self { cluster, folders }
    }

    fn write(&self, nodes: &[u64], plugin: &str, text: &str) {
        for node in nodes {
            let file = self.folders[*node as usize - 1]
                .path()
                .join(format!("{plugin}.toml"));
            std::fs::write(file, text).expect("a file");
        }
    }

    async fn command(&self, node: u64, plugin: &str, command: &str) {
        let answer = self
            .cluster
            .node(node)
            .http()
            .put(&format!("/api/v1/plugins/{node}/{plugin}/{command}"))
            .await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }

    async fn reload(&self, node: u64, plugin: &str, text: &str) {
        self.write(&[node], plugin, text);
        self.command(node, plugin, "config/reload").await;
    }

    /// Waits until the cluster has `count` connectors, and returns them.
    async fn connectors(&self, count: usize) -> Vec<Value> {
        eventually(&format!("{count} connectors"), START, async || {
            let list = self.cluster.node(1).http().try_json(CONNECTORS).await?;
            list["items"]
                .as_array()
                .filter(|items| items.len() == count)
                .cloned()
                .ok_or_else(|| list.to_string())
        })
        .await
    }

    /// Starts all nodes, and waits until `count` connectors run.
    async fn start(&mut self, count: usize) -> Vec<String> {
        self.cluster.start_all();
        self.cluster.all_ready().await;
        let names = Vec::from_iter(self.connectors(count).await.iter().map(name_of));
        for name in &names {
            runner_of(&self.cluster, 1, name).await;
        }
        names
    }

    async fn doctor_says(&self, text: &str) {
        eventually(text, START, async || {
            let doctor = self
                .cluster
                .node(1)
                .http()
                .try_json("/api/v1/cluster/doctor")
                .await?
                .to_string();
            if doctor.contains(text) {
                Ok(())
            } else {
                Err(doctor)
            }
        })
        .await;
    }

    fn logged(&self, text: &str) -> usize {
        self.cluster
            .nodes()
            .iter()
            .map(|node| node.log_text().matches(text).count())
            .sum()
    }
}

fn name_of(connector: &Value) -> String {
    connector["name"].as_str().expect("a name").to_owned()
}

fn bridge(servers: &str, entries: &[&str]) -> String {
    let entries = entries
        .iter()
        .map(|entry| format!("[[bridges.entries]]\n{entry}\n"));
    format!(
        "\u{FEFF}[[bridges]]\r\nenable = true\r\nname = 'plant'\nservers = '{servers}'\n{}",
        String::from_iter(entries)
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_for_kafka_work_once_on_three_nodes_through_reloads_and_restarts() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let mut nodes = Nodes::new(3, &[EGRESS, INGRESS]);
    let out =
        "local.topic_filter = 'site/#'\nremote.topic = 'to-${local.topic}'\nremote.skip_levels = 1";
    let egress = bridge(&kafka.server(), &[out]);
    let back = "remote.topic = 'orders'\nremote.group_id = 'g'\nlocal.topic = 'in/${kafka.key}'";
    nodes.write(&[1, 2, 3], EGRESS, &egress);
    nodes.write(&[1, 2, 3], INGRESS, &bridge(&kafka.server(), &[back]));
    kafka.records("orders", &[]).await;
    for round in 1..=2 {
        let names = nodes.start(2).await;
        let mut device = nodes
            .cluster
            .connect(2, "meter")
            .username("ann")
            .open()
            .await;
        device.subscribed("in/#", 2).await;
        nodes.reload(3, EGRESS, &egress).await;
        assert_eq!(
            device.publish("site/hall/1", 1, round.to_string()).await,
            Ok(0)
        );
        let records = kafka.distinct("to-hall-1", round).await;
        assert_eq!((records.len(), &records[0].key), (round, &None));
        let headers = [
            "topic",
            "from_type",
            "from_clientid",
            "from_username",
            "qos",
            "retain",
        ];
        let values = headers.map(|name| records[0].header(name).unwrap_or_default());
        assert_eq!(values, ["hall/1", "custom", "meter", "ann", "1", "false"]);

        kafka
            .produce("orders", &["-H", "qos=2"], &format!("a/b:{round}\n"))
            .await;
        let mut message = device.next_message(START).await;
        // The stop may have come between the message and its commit.
        while message.payload != round.to_string() {
            message = device.next_message(START).await;
        }
        assert_eq!((message.topic.as_str(), message.qos), ("in/a/b", 2));
        device
            .expect_no_more(&nodes.cluster.connect(1, "fence").open().await, "in/fence")
            .await;

        connector_when(&nodes.cluster, 1, &names[1], "no lag", |row| {
            row["lag"] == 0
        })
        .await;
        let refused = nodes
            .cluster
            .node(1)
            .http()
            .delete(&format!("{CONNECTORS}/{}", names[1]))
            .await;
        assert!(
            refused.status == 409 && refused.body.contains("egress-kafka.toml"),
            "{refused:?}"
        );
        nodes.cluster.kill_all();
    }
    assert_eq!(
        (
            nodes.logged("connector added"),
            nodes.logged("connector changed")
        ),
        (2, 0)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn differing_files_settle_and_a_removed_entry_still_sends_its_backlog() {
    let Some(kafka) = MockKafka::start(1).await else {
        return;
    };
    let mut nodes = Nodes::new(3, &[EGRESS]);
    let entry = |filter: &str, topic: &str| {
        format!("local.topic_filter = '{filter}/#'\nremote.topic = '{topic}'")
    };
    let both = bridge(&kafka.server(), &[&entry("a", "a"), &entry("b", "b")]);
    nodes.write(&[1, 2, 3], EGRESS, &both);
    nodes.start(2).await;
    let connectors = nodes.connectors(2).await;
    let has = |filter: &str| {
        connectors
            .iter()
            .find(|it| it["definition"]["topics"] == json!([filter]))
            .map(name_of)
    };
    let (a, b) = (has("a/#").expect("a"), has("b/#").expect("b"));
    let meter = nodes.cluster.connect(1, "meter").open().await;

    // A node that lost the race to add a connector applies its file in its next round, a second later.
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
    // One node changes the second entry, and loses the first.
    let changed = bridge(&kafka.server(), &[&entry("b", "b2")]);
    nodes.reload(1, EGRESS, &changed).await;
    nodes.doctor_says("differs from this node's file").await;
    nodes.doctor_says("this node's file lacks it").await;
    // Longer than the time after which an unwanted connector retires.
    tokio::time::sleep(std::time::Duration::from_secs(7)).await;
    assert_eq!(nodes.logged("connector changed"), 0);
    for topic in ["a/1", "b/1"] {
        assert_eq!(meter.publish(topic, 1, "first").await, Ok(0));
    }
    kafka.distinct("a", 1).await;
    kafka.distinct("b", 1).await;

    kafka.freeze();
    assert_eq!(meter.publish("a/1", 1, "backlog").await, Ok(0));
    nodes.reload(2, EGRESS, &changed).await;
    connector_when(&nodes.cluster, 1, &b, "changed", |row| {
        row["definition"]["settings"]["topic"] == "b2"
    })
    .await;
    nodes.command(3, EGRESS, "unload").await;
    connector_when(&nodes.cluster, 1, &a, "retired", |row| {
        row["definition"]["topics"] != json!(["a/#"])
    })
    .await;
    assert!(meter.publish("a/1", 1, "too late").await.is_ok());
    nodes.doctor_says("it stays until its messages").await;
    kafka.thaw();
    assert_eq!(name_of(&nodes.connectors(1).await[0]), b);
    let mut payloads = Vec::from_iter(
        kafka
            .records("a", &[])
            .await
            .into_iter()
            .map(|record| record.payload),
    );
    payloads.dedup();
    assert_eq!(payloads, ["first", "backlog"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_files_for_nats_work_and_their_connectors_end_with_their_plugins() {
    let (egress, ingress) = ("rmqtt-bridge-egress-nats", "rmqtt-bridge-ingress-nats");
    let mut nodes = Nodes::new(1, &[egress, ingress]);
    let Some(nats) = Nats::start(nodes.cluster.address().port(NATS_PORT)).await else {
        return;
    };
    let out =
        "local.topic_filter = 'site/#'\nremote.topic = 'readings'\nremote.forward_all_from = true";
    nodes.write(&[1], egress, &bridge(&nats.url(), &[out]));
    nodes.write(
        &[1],
        ingress,
        &bridge(
            &nats.url(),
            &["remote.topic = 'orders.>'\nlocal.topic = 'in/${remote.topic}'"],
        ),
    );
    let client = nats.client().await;
    let mut readings = client.subscribe("readings").await.expect("a subscription");
    client.flush().await.expect("flushed");
    nodes.start(2).await;
    let mut device = nodes.cluster.connect(1, "meter").open().await;
    device.subscribed("in/#", 1).await;
    assert_eq!(device.publish("site/1", 1, "21.5").await, Ok(0));
    let reading = within("a reading", START, readings.next())
        .await
        .expect("a message");
    let headers = reading.headers.expect("headers");
    let values =
        ["topic", "from_clientid", "qos"].map(|name| headers.get(name).map(|value| value.as_str()));
    assert_eq!(
        (values, &reading.payload[..]),
        ([Some("site/1"), Some("meter"), None], &b"21.5"[..])
    );
    client
        .publish("orders.7", "go".into())
        .await
        .expect("published");
    let order = device.next_message(START).await;
    assert_eq!((order.topic.as_str(), order.qos), ("in/orders.7", 1));

    nodes.cluster.kill_all();
    nodes
        .cluster
        .node_mut(1)
        .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", "rmqtt-retainer");
    nodes.cluster.start_all();
    nodes.cluster.all_ready().await;
    nodes.connectors(0).await;
}

#[tokio::test]
async fn the_bridges_to_pulsar_and_reductstore_are_refused_by_name() {
    let startups = "rmqtt-bridge-ingress-pulsar,rmqtt-bridge-egress-reductstore";
    let ran = run_program(&["check"], &[("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", startups)]).await;
    let output = format!("{ran:?}");
    let names_both =
        output.contains("no bridge to Pulsar") && output.contains("no bridge to ReductStore");
    assert!(ran.code != Some(0) && names_both, "{output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_drops_unsent_messages_only_with_consent() {
    let mut nodes = Nodes::new(1, &[EGRESS]);
    let servers = nodes.cluster.address().port(NATS_PORT).to_string();
    let file = bridge(&servers, &["local.topic_filter = 't'\nremote.topic = 't'"]);
    nodes.write(&[1], EGRESS, &file);
    nodes.cluster.start_all();
    nodes.cluster.all_ready().await;
    let name = name_of(&nodes.connectors(1).await[0]);
    let publisher = nodes.cluster.connect(1, "sensor").open().await;
    for _ in 0..10 {
        assert_eq!(publisher.publish("t", 1, vec![0; 20_000]).await, Ok(0));
    }
    let limits = "max_bytes = '64K'\nwhen_full = 'drop'\nservers";
    nodes.write(&[1], EGRESS, &file.replace("servers", limits));
    let path = format!("/api/v1/plugins/1/{EGRESS}/config/reload");
    assert_eq!(
        nodes.cluster.node(1).http().put(&path).await.json()["code"],
        "loses_unread"
    );

    // A start has nobody to ask.
    nodes.cluster.node_mut(1).restart();
    nodes.cluster.all_ready().await;
    nodes.doctor_says("--allow-loss").await;
    assert_eq!(nodes.connectors(1).await[0]["lag"], 10);
    nodes
        .command(1, EGRESS, "config/reload?allow_loss=true")
        .await;
    connector_when(&nodes.cluster, 1, &name, "the new limit", |connector| {
        connector["definition"]["max_bytes"] == 64 << 10
    })
    .await;
}
