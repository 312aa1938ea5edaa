//! One node has another file than the others. That costs no message.

use raftmq_cluster_tests::{
    Client, Connect, Link, LinkState, Mosquitto, NumberedStream, START, eventually, numbered,
};
use std::fs;

use super::{Bridged, EGRESS, REMOTE_PORT, file, subscribed};
use crate::streams::add_stream;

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
        let far = subscribed(Connect::new(mosquitto.address(), "far"), "site").await;
        Some(Site {
            bridged,
            line,
            far,
            _mosquitto: mosquitto,
        })
    }

    async fn reload(&self, id: u64, text: &str) {
        let path = self
            .bridged
            .folder
            .path()
            .join(format!("{id}/{EGRESS}.toml"));
        fs::write(path, text).expect("a file");
        let (status, body) = self.bridged.command(id, EGRESS, "config/reload").await;
        assert_eq!(status, 200, "{body}");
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
