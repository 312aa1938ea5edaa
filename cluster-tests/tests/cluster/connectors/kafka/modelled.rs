//! A node beside the model of Kafka.

use raftmq_cluster_tests::{Client, Cluster, ModelKafka, START, eventually};
use serde_json::{Value, json};

use super::{FRONT_PORT, command, from_kafka, to_kafka};
use crate::connectors::{add_connector, pause, runner_of};

pub(super) struct Scene {
    pub cluster: Cluster,
    pub kafka: ModelKafka,
    pub url: String,
    /// Gets the messages of the connector `in`.
    pub device: Client,
}

impl Scene {
    pub async fn start(orders: Value) -> Option<Scene> {
        Scene::beside(Cluster::start(1).await, orders).await
    }

    pub async fn beside(cluster: Cluster, orders: Value) -> Option<Scene> {
        let address = cluster.address().port(FRONT_PORT);
        let kafka = ModelKafka::start(address).await?;
        kafka.run(orders).await;
        let device = cluster.connect(1, "device").open().await;
        device.subscribed("kafka/#", 1).await;
        let url = format!("kafka://{address}");
        Some(Scene {
            cluster,
            kafka,
            url,
            device,
        })
    }

    /// Adds the connector `in`.
    pub async fn read(&self, settings: Value) {
        add_connector(&self.cluster, from_kafka("in", &self.url, settings)).await;
        runner_of(&self.cluster, 1, "in").await;
    }

    /// Adds the connector `out`.
    pub async fn write(&self, mut settings: Value, timeout_seconds: u32) {
        settings["compression"] = json!("none");
        let mut definition = to_kafka("out", &self.url, settings);
        definition["timeout_seconds"] = json!(timeout_seconds);
        add_connector(&self.cluster, definition).await;
        runner_of(&self.cluster, 1, "out").await;
    }

    pub async fn while_paused(&self, orders: Value) {
        pause(&self.cluster, "in").await;
        self.kafka.run(orders).await;
        command(&self.cluster, "in", "resume").await;
    }

    /// Afterwards, the connector knows only what the cluster has stored.
    pub async fn while_down(&mut self, orders: Value) {
        pause(&self.cluster, "in").await;
        self.kafka.run(orders).await;
        self.restart().await;
        command(&self.cluster, "in", "resume").await;
    }

    pub async fn restart(&mut self) {
        self.cluster.node_mut(1).restart();
        self.cluster.all_ready().await;
        self.device = self.cluster.connect(1, "device").open().await;
        self.device.subscribed("kafka/#", 1).await;
    }

    /// Waits until the group has these offsets in the topic `t`.
    pub async fn committed(&self, offsets: &[i64]) {
        eventually(&format!("the offsets {offsets:?}"), START, async || {
            let found = self.kafka.run(json!([["offsets", "t"]])).await;
            (found == json!(offsets))
                .then_some(())
                .ok_or(found.to_string())
        })
        .await;
    }
}
