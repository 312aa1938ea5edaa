//! An edit of a bridge's file deletes no waiting message. `other_file` shows that on three nodes.

use std::ops::RangeInclusive;

use raftmq_cluster_tests::{Client, Cluster, Link, LinkState, START, Setup, eventually, number_of};

use super::{Bridged, EGRESS, INGRESS, subscribed};
use crate::{
    accounts::{add_role, add_user},
    diagnostics::{printed, prints},
    streams::{add_stream, publish_numbers},
};

/// A plant of one node, whose bridge reaches a centre over a line that can be cut.
struct Sites {
    plant: Bridged,
    centre: Cluster,
    line: Link,
    plugin: &'static str,
}

impl Sites {
    async fn start(plugin: &'static str) -> Sites {
        let centre = Setup::nodes(1).allow_anonymous().start().await;
        let mut plant = Bridged::build(1, plugin);
        let line = Link::start(plant.remote(), centre.node(1).mqtt());
        plant.run().await;
        Sites {
            plant,
            centre,
            line,
            plugin,
        }
    }

    async fn reload(&self, keys: &str, entries: &[(&str, &str)]) {
        self.plant
            .write(self.plugin, self.plant.remote(), keys, entries);
        let (status, body) = self.plant.command(1, self.plugin, "config/reload").await;
        assert_eq!(status, 200, "{body}");
    }

    async fn cut(&self) {
        self.plant.runner(self.plugin, &[1]).await;
        self.line.set(LinkState::Cut);
        eventually("an outage", START, async || {
            let entry = self.plant.entry(1, self.plugin).await?;
            (entry["remote_connected"] == false)
                .then_some(())
                .ok_or(entry.to_string())
        })
        .await;
    }
}

async fn publish(cluster: &Cluster, topic: &str, numbers: RangeInclusive<u64>) {
    publish_numbers(&cluster.connect(1, "sensor").open().await, topic, numbers).await;
}

/// Exactly these numbers arrive next, in order.
async fn gets(client: &mut Client, topic: &str, numbers: RangeInclusive<u64>) {
    for number in numbers {
        let message = client.next_message(START).await;
        assert_eq!((number_of(&message), &*message.topic), (number, topic));
    }
}

/// Waits until the output of a command lacks a text.
async fn no_longer_prints(cluster: &Cluster, command: &str, text: &str) {
    eventually(&format!("no {text} in {command}"), START, async || {
        let all = printed(cluster, command).await;
        (!all.contains(text)).then_some(()).ok_or(all)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_and_two_queues_that_replace_each_other_are_sent_in_order_under_one_client_id() {
    let sites = Sites::start(EGRESS).await;
    let plant = &sites.plant.cluster;
    let mut far = subscribed(sites.centre.connect(1, "far"), "#").await;
    let keys = "client_id = 'plant'";
    add_stream(plant, "up", "up/#").await;
    sites
        .reload(&format!("{keys}\nstream = 'up'"), &[("up/#", "first")])
        .await;
    sites.cut().await;
    publish(plant, "up/a", 1..=300).await;
    sites.reload(keys, &[("up/a", "second")]).await;
    prints(plant, "subs", &["up/a"]).await;
    sites.line.set(LinkState::Open);
    gets(&mut far, "first", 1..=300).await;
    no_longer_prints(plant, "subs", "$stream").await;

    sites.cut().await;
    publish(plant, "up/a", 301..=600).await;
    sites.reload(keys, &[("up/+", "third")]).await;
    no_longer_prints(plant, "subs", "up/a").await;
    publish(plant, "up/a", 601..=610).await;
    sites.line.set(LinkState::Open);
    gets(&mut far, "second", 301..=600).await;
    gets(&mut far, "third", 601..=610).await;
    no_longer_prints(plant, "clients", "$bridge:stream").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backlog_that_the_other_broker_refuses_stays_and_does_not_stop_the_successor() {
    let sites = Sites::start(EGRESS).await;
    let plant = &sites.plant.cluster;
    add_role(&sites.centre, "few", "up/open").await;
    let password = add_user(&sites.centre, "plant", &["few"]).await.password;
    let mut far = subscribed(sites.centre.connect(1, "far"), "#").await;
    let keys = format!(
        "username = 'plant'\npassword = '{password}'\nclient_id = 'plant'\nlimits.ack_timeout = '500ms'"
    );
    sites.reload(&keys, &[("up/#", "${local.topic}")]).await;
    sites.plant.runner(EGRESS, &[1]).await;
    publish(plant, "up/closed", 1..=3).await;
    sites.reload(&keys, &[("up/open", "${local.topic}")]).await;
    no_longer_prints(plant, "subs", "up/#").await;
    publish(plant, "up/open", 4..=6).await;
    gets(&mut far, "up/open", 4..=6).await;
    let row = plant
        .node(1)
        .http()
        .json(&format!("/api/v1/plugins/1/{EGRESS}"))
        .await;
    let old = &row["attrs"]["entries"][1];
    assert!(old["removed"] == true && old["backlog"] == 3, "{old}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_ingress_entry_empties_and_ends_its_remote_session_with_mqtt_3_1_1() {
    let sites = Sites::start(INGRESS).await;
    let mut near = sites.plant.client(1, "near", "#").await;
    let keys = "mqtt_ver = 'v4'\nlimits.ack_timeout = '2s'";
    sites.reload(keys, &[("down/a", "old")]).await;
    sites.cut().await;
    let old = sites.plant.entry(1, INGRESS).await.expect("an entry");
    let old_id = old["clientid"]
        .as_str()
        .expect("an identifier")
        .replace("$bridge", "");
    prints(&sites.centre, "clients", &[&old_id]).await;
    publish(&sites.centre, "down/a", 1..=300).await;
    sites.reload(keys, &[("down/+", "new")]).await;
    sites.line.set(LinkState::Open);
    gets(&mut near, "old", 1..=300).await;
    no_longer_prints(&sites.centre, "clients", &old_id).await;
    publish(&sites.centre, "down/a", 301..=310).await;
    gets(&mut near, "new", 301..=310).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_two_way_entry_forwards_the_backlogs_of_its_former_topics_and_unsubscribes_them() {
    let topics = |age: &str| {
        format!(
            "two_way.topics = [{{ filter = 'up/{age}', direction = 'out', qos = 1, remote_prefix = 'site/' }}, \
             {{ filter = 'down/{age}', direction = 'in', qos = 1, local_prefix = 'centre/' }}]"
        )
    };
    let sites = Sites::start(EGRESS).await;
    let plant = &sites.plant.cluster;
    let mut far = subscribed(sites.centre.connect(1, "far"), "site/#").await;
    let mut near = sites.plant.client(1, "near", "centre/#").await;
    sites.reload(&topics("old"), &[]).await;
    sites.cut().await;
    publish(plant, "up/old", 1..=150).await;
    publish(&sites.centre, "down/old", 1..=150).await;
    sites.reload(&topics("new"), &[]).await;
    sites.line.set(LinkState::Open);
    gets(&mut far, "site/up/old", 1..=150).await;
    gets(&mut near, "centre/down/old", 1..=150).await;
    no_longer_prints(plant, "subs", "up/old").await;
    no_longer_prints(&sites.centre, "subs", "down/old").await;
}
