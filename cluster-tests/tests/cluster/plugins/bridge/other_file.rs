//! One node has another file than the others. That costs no message.

use raftmq_cluster_tests::{
    Client, Connect, Link, LinkState, Mosquitto, NumberedStream, START, eventually, number_of,
    numbered,
};
use std::{fs, ops::RangeInclusive};

use super::{Bridged, EGRESS, REMOTE_PORT, file, subscribed};
use crate::{
    diagnostics::prints,
    streams::{add_stream, publish_numbers},
};

const ALL: [u64; 3] = [1, 2, 3];

/// Three nodes with a folder each, and a subscriber of mosquitto.
struct Site {
    bridged: Bridged,
    line: Link,
    far: Client,
    _mosquitto: Mosquitto,
}

impl Site {
    async fn start(keys: &str) -> Option<Site> {
        let mut bridged = Bridged::build(3, EGRESS);
        let mosquitto = Mosquitto::start(bridged.cluster.address().port(REMOTE_PORT + 1)).await?;
        let line = Link::start(bridged.remote(), mosquitto.address());
        for id in ALL {
            let folder = bridged.folder.path().join(id.to_string());
            fs::create_dir(&folder).expect("a folder");
            let text = file(EGRESS, bridged.remote(), keys, &[("plant/#", "site")]);
            fs::write(folder.join(format!("{EGRESS}.toml")), text).expect("a file");
            bridged
                .cluster
                .node_mut(id)
                .set("RAFTMQ_PLUGINS_DIR", &folder.display().to_string());
        }
        bridged.run().await;
        let far = subscribed(Connect::new(mosquitto.address(), "far"), "site/#").await;
        Some(Site {
            bridged,
            line,
            far,
            _mosquitto: mosquitto,
        })
    }

    fn write(&self, id: u64, text: &str) {
        let path = self
            .bridged
            .folder
            .path()
            .join(format!("{id}/{EGRESS}.toml"));
        fs::write(path, text).expect("a file");
    }

    async fn reload(&self, id: u64, text: &str) {
        self.write(id, text);
        let (status, body) = self.bridged.command(id, EGRESS, "config/reload").await;
        assert_eq!(status, 200, "{body}");
    }

    async fn restart(&mut self, id: u64, text: &str) {
        self.write(id, text);
        self.bridged.cluster.node_mut(id).restart();
        self.bridged.cluster.all_ready().await;
    }

    async fn publish_numbers(&self, numbers: RangeInclusive<u64>) {
        let sensor = self.bridged.cluster.connect(1, "sensor").open().await;
        publish_numbers(&sensor, "plant/a", numbers).await;
    }

    async fn runner_of_removed_entry(&self) -> u64 {
        eventually("a node runs the removed entry", START, async || {
            for id in ALL {
                let path = format!("/api/v1/plugins/{id}/{EGRESS}");
                let row = self.bridged.cluster.node(id).http().try_json(&path).await?;
                let entry = &row["attrs"]["entries"][1];
                if entry["removed"] == true && entry["role"] == "running" {
                    return Ok(id);
                }
            }
            Err("none does".to_owned())
        })
        .await
    }

    async fn publish(&self) {
        let sensor = self.bridged.cluster.connect(1, "sensor").open().await;
        for number in 0..20 {
            assert!(
                sensor
                    .publish("plant/new", 1, numbered(number))
                    .await
                    .is_ok()
            );
        }
    }

    async fn all_arrives(&mut self) {
        let arrived = NumberedStream::receive(&mut self.far, 19, START).await;
        assert_eq!(arrived.first_copies().numbers(), Vec::from_iter(0..20));
    }

    async fn subscription_exists(&self, expected: bool) {
        eventually("the bridge's subscription", START, async || {
            let http = self.bridged.cluster.node(1).http();
            let rows = http.try_json("/api/v1/subscriptions").await?.to_string();
            (rows.contains("plant/#") == expected)
                .then_some(())
                .ok_or(rows)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_narrower_filter_leaves_the_stream_to_the_others() {
    let keys = "stream = 'up'";
    let Some(mut site) = Site::start(keys).await else {
        return;
    };
    add_stream(&site.bridged.cluster, "up", "plant/#").await;
    site.bridged.runner(EGRESS, &ALL).await;
    // Node 1 is the first candidate.
    site.reload(
        1,
        &file(
            EGRESS,
            site.bridged.remote(),
            keys,
            &[("plant/old/#", "site")],
        ),
    )
    .await;
    site.publish().await;
    site.all_arrives().await;
    site.bridged.runner(EGRESS, &[2, 3]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_majority_removes_an_entry_with_its_queue() {
    let Some(mut site) = Site::start("").await else {
        return;
    };
    let runner = site.bridged.runner(EGRESS, &ALL).await;
    site.subscription_exists(true).await;
    site.line.set(LinkState::Cut);
    site.publish().await;
    site.reload(runner, "").await;
    site.line.set(LinkState::Open);
    site.all_arrives().await;

    // The last node with the entry takes it over, as if it were configured there alone.
    let second = runner % 3 + 1;
    let last = second % 3 + 1;
    site.reload(second, "").await;
    site.bridged.runner(EGRESS, &[last]).await;
    site.reload(last, "").await;
    site.subscription_exists(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_that_changes_node_by_node_costs_no_message_and_no_order_in_a_failover() {
    let Some(mut site) = Site::start("").await else {
        return;
    };
    site.subscription_exists(true).await;
    site.line.set(LinkState::Cut);
    site.publish_numbers(1..=150).await;
    let text = file(EGRESS, site.bridged.remote(), "", &[("+/a", "site/new")]);

    // One node is no majority, so the old entry works on.
    site.restart(1, &text).await;
    site.publish_numbers(151..=160).await;
    site.restart(2, &text).await;
    site.subscription_exists(false).await;
    prints(&site.bridged.cluster, "subs", &["+/a"]).await;
    site.publish_numbers(161..=170).await;

    // Node 3 keeps the old file. The others know the old entry only from their data directories.
    let runner = site.runner_of_removed_entry().await;
    site.bridged.cluster.node_mut(runner).kill9();
    site.line.set(LinkState::Open);
    for number in 1..=170 {
        let message = site.far.next_message(START).await;
        let topic = if number <= 160 { "site" } else { "site/new" };
        assert_eq!((number_of(&message), &*message.topic), (number, topic));
    }
}
