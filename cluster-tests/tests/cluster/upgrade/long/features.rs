//! Accounts, a stream and a connector that work through a rolling upgrade.

use raftmq_cluster_tests::{Cluster, HookServer, NumberedStream, SOON, START, eventually};
use serde_json::{Value, json};

use super::load::{Load, Promise, QOS_2};
use crate::accounts::{User, add_role, add_user, refusal, remove};
use crate::connectors::{CONNECTORS, add_connector, dead_letters, http_target, numbers_taken};
use crate::streams::{add_stream, read_all, wait_for_last};

/// The topic and the payload of a message that the connector's target refuses at first.
const DEAD: &str = "dead-letter";
const NOT_AUTHORIZED: u8 = 0x87;

pub struct Features {
    target: HookServer,
    /// A user from before the upgrade.
    first: User,
    /// The user that the last check has added.
    latest: User,
    checks: usize,
}

impl Features {
    /// The stream and the connector get the messages of [`QOS_2`].
    pub async fn add(cluster: &Cluster) -> Self {
        add_role(cluster, "device", "dev/%u/#").await;
        add_stream(cluster, "history", QOS_2).await;
        let (target, url) = http_target(cluster).await;
        target.reject(&[DEAD]);
        let connector = json!({"name": "out", "url": url, "topics": [QOS_2, DEAD, "good"]});
        add_connector(cluster, connector).await;
        let publisher = cluster.connect(1, "first-publisher").open().await;
        // A message becomes a dead letter only if the target takes another one.
        assert_eq!(publisher.publish("good", 1, "good").await, Ok(0));
        assert_eq!(publisher.publish(DEAD, 1, DEAD).await, Ok(0));
        assert_eq!(publisher.publish("good", 1, "good").await, Ok(0));
        dead_letters(cluster, 1, "out", 1).await;
        Self {
            target,
            first: add_user(cluster, "first", &["device"]).await,
            latest: add_user(cluster, "user-0", &["device"]).await,
            checks: 0,
        }
    }

    /// Adds a persistent session and a group that read the stream.
    pub async fn add_readers(cluster: &Cluster, load: &mut Load) {
        for (filter, promise) in [
            ("$stream/history@earliest", Promise::OnceInOrder),
            ("$share/g/$stream/history@earliest", Promise::AtLeastOnce),
        ] {
            load.subscribe(cluster, filter, QOS_2, promise).await;
        }
    }

    /// The target has the acknowledged messages, and the running nodes know the users. While all nodes run, node 1
    /// replaces a user, so that each program applies the commands of the other.
    pub async fn work(&mut self, cluster: &Cluster, running: &[u64], acknowledged: u64) {
        numbers_taken(&self.target, acknowledged - 1).await;
        if running == cluster.ids() {
            self.checks += 1;
            let next = add_user(cluster, &format!("user-{}", self.checks), &["device"]).await;
            let removed = std::mem::replace(&mut self.latest, next);
            remove(cluster, &format!("/users/{}", removed.name)).await;
            for &node in running {
                let code = refusal(removed.connect(cluster, node, "removed")).await;
                assert_eq!(code, Some(NOT_AUTHORIZED), "node {node}");
            }
        }
        for &node in running {
            for user in [&self.first, &self.latest] {
                has_its_rights(cluster, node, user).await;
            }
        }
    }

    /// The stream of each node and the target have all `published` messages, and the dead letter can be sent again.
    pub async fn finish(self, cluster: &Cluster, published: u64) {
        for node in cluster.ids() {
            wait_for_last(cluster, node, "history", published).await;
            let mut stored = NumberedStream::default();
            for message in read_all(cluster, node, "history").await {
                let number = message["payload"].as_str().and_then(|it| it.parse().ok());
                stored.push_number(number.expect("a number"));
            }
            stored.assert_exactly(published);
        }
        let taken = numbers_taken(&self.target, published - 1).await;
        taken.first_copies().assert_exactly(published);

        assert_eq!(dead_letters(cluster, 3, "out", 1).await[0]["payload"], DEAD);
        self.target.reject(&[]);
        let resend = format!("{CONNECTORS}/out/dead-letters/resend");
        let answer = cluster.node(3).http().post_text(&resend, "").await;
        assert_eq!(answer.status, 200, "{answer:?}");
        let has_letter = |taken: &[Value]| taken.iter().any(|it| it["payload"] == DEAD);
        self.target.taken_when(DEAD, START, has_letter).await;
    }
}

/// A node can refuse clients during an election, so the login is repeated.
async fn has_its_rights(cluster: &Cluster, node: u64, user: &User) {
    let what = format!("the login of {} at node {node}", user.name);
    let mut client = eventually(&what, START, async || {
        let opened = user.connect(cluster, node, &user.name).try_open().await;
        opened.map_err(|refused| format!("{refused:?}"))
    })
    .await;
    let own = format!("dev/{}/state", user.name);
    client.subscribed(&own, 1).await;
    let foreign = client.publish("dev/another/state", 1, "denied").await;
    assert_eq!(foreign, Ok(NOT_AUTHORIZED), "{what}");
    assert_eq!(client.publish(&own, 1, "allowed").await, Ok(0), "{what}");
    assert_eq!(client.next_message(SOON).await.topic, own);
    client.disconnect().await;
}
