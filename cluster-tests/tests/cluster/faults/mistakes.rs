//! An operator makes a mistake, and corrects it. No stored message is lost by that.

mod files;
mod kept;

use std::fs;
use std::time::Duration;

use raftmq_cluster_tests::{
    Client, Cluster, Connect, SOON, START, Seed, Setup, Will, eventually, numbered,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::clocks::Clocks;
use crate::accounts::ctl::Ctl;
use crate::diagnostics::doctor::advised;
use crate::streams::{add_stream, publish_numbers};

const ACL: &str = "rmqtt-acl";
const STORAGE: &str = "rmqtt-message-storage";
const NATS: &str = "rmqtt-bridge-egress-nats";
const ALL_ALLOWED: &str = r#"rules = [["allow", "all"]]"#;
/// Longer than a round of each task that could act on a mistake.
const EXPOSURE: Duration = Duration::from_millis(1_500);
/// Together they exceed each wrong limit.
const LARGE_MESSAGES: u64 = 12;
const LARGE_BYTES: usize = 100_000;

#[derive(Clone, Copy, Debug)]
enum Mistake {
    /// A role denies the device its topics.
    Role,
    /// The file of access rules denies this action.
    Rules(&'static str),
    /// The files of a connector and of the message storage have small limits.
    Limits,
    /// The queues get hardly any memory.
    Memory,
    /// The machine starts with a clock that is a year behind.
    Clock,
}

/// Three nodes, each with its own clock and plugin files.
struct Site {
    cluster: Cluster,
    clocks: Clocks,
    folders: [TempDir; 3],
}

impl Site {
    async fn start() -> Option<Site> {
        let (clocks, cluster) = Clocks::build(&[0; 3])?;
        let folders = [(); 3].map(|()| tempfile::tempdir().expect("a folder"));
        let mut site = Site {
            cluster,
            clocks,
            folders,
        };
        for id in 1..=3 {
            let folder = site.folders[id as usize - 1].path().display().to_string();
            let node = site.cluster.node_mut(id);
            node.set("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "true");
            node.set("RAFTMQ_PLUGINS_DIR", &folder);
            node.set(
                "RAFTMQ_PLUGINS_DEFAULT_STARTUPS",
                &[ACL, STORAGE, NATS].join(","),
            );
            site.configure(id, None);
        }
        site.cluster.start_all();
        site.cluster.all_ready().await;
        Some(site)
    }

    fn configure(&mut self, id: u64, mistake: Option<Mistake>) {
        let rules = match mistake {
            Some(Mistake::Rules(action)) => {
                format!(r#"rules = [["deny", "all", "{action}", ["m/#"]], ["allow", "all"]]"#)
            }
            _ => ALL_ALLOWED.to_owned(),
        };
        let limit = if matches!(mistake, Some(Mistake::Limits)) {
            "1MB"
        } else {
            "100MB"
        };
        // No server listens there, so the connector keeps its messages.
        let server = self.cluster.address().port(24_222);
        let bridge = format!(
            "[[bridges]]\nenable = true\nname = 'b'\nservers = 'nats://{server}'\nmax_bytes = '{limit}'\nwhen_full = 'drop'\n\
             [[bridges.entries]]\nlocal.topic_filter = 'large'\nremote.topic = 'large'"
        );
        for (plugin, text) in [
            (ACL, rules),
            (NATS, bridge),
            (STORAGE, format!("storage.ram.cache_capacity = '{limit}'")),
        ] {
            fs::write(
                self.folders[id as usize - 1]
                    .path()
                    .join(format!("{plugin}.toml")),
                text,
            )
            .expect("a file");
        }
        let memory = if matches!(mistake, Some(Mistake::Memory)) {
            "512KiB"
        } else {
            "auto"
        };
        self.cluster
            .node_mut(id)
            .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", memory);
        self.clocks.set(
            id,
            if matches!(mistake, Some(Mistake::Clock)) {
                -365 * 86_400
            } else {
                0
            },
        );
    }

    async fn restart(&mut self, ids: &[u64], mistake: Option<Mistake>) {
        for &id in ids {
            self.cluster.node_mut(id).kill9();
            self.configure(id, mistake);
        }
        for &id in ids {
            self.cluster.node_mut(id).start();
        }
        self.cluster.all_ready().await;
    }

    async fn reload_rules(&mut self, ids: &[u64], mistake: Option<Mistake>) {
        for &id in ids {
            self.configure(id, mistake);
            let path = format!("/api/v1/plugins/{id}/{ACL}/config/reload");
            assert_eq!(self.cluster.node(id).http().put(&path).await.status, 200);
        }
    }
}

/// Waits until the value at `pointer` in the answer to `path` is `expected`.
async fn shows(cluster: &Cluster, path: &str, pointer: &str, expected: Value) {
    eventually(
        &format!("{path} has {pointer} {expected}"),
        START,
        async || {
            let answer = cluster
                .node(1)
                .http()
                .try_json(&format!("/api/v1/{path}"))
                .await?;
            (answer.pointer(pointer) == Some(&expected))
                .then_some(())
                .ok_or(answer.to_string())
        },
    )
    .await;
}

async fn has_subscriptions(cluster: &Cluster, client_id: &str, count: u64) {
    shows(
        cluster,
        &format!("clients/{client_id}"),
        "/subscriptions_cnt",
        json!(count),
    )
    .await;
}

/// Leaves a session that is subscribed to `filter`.
async fn park(cluster: &Cluster, connect: Connect, filter: &str) {
    let client = connect.open().await;
    client.subscribed(filter, 1).await;
    leave(cluster, client).await;
}

async fn leave(cluster: &Cluster, client: Client) {
    let path = format!("clients/{}", client.id());
    client.disconnect().await;
    shows(cluster, &path, "/connected", json!(false)).await;
}

async fn expect_numbers(client: &mut Client, numbers: std::ops::RangeInclusive<u64>) {
    for number in numbers {
        assert_eq!(client.next_message(START).await.payload, numbered(number));
    }
}

async fn publish_large(cluster: &Cluster, node: u64, count: u64) {
    let publisher = cluster.connect(node, "large").open().await;
    for _ in 0..count {
        assert_eq!(
            publisher.publish("large", 1, vec![0; LARGE_BYTES]).await,
            Ok(0)
        );
    }
}

/// Adds the user "ann" with the empty role "app", and lets `rmqtt-acl` decide by default. Returns the password.
async fn add_ann(ctl: &Ctl) -> String {
    ctl.ok("accounts set --default-subscribe allow --default-publish allow")
        .await;
    ctl.ok("role add app").await;
    let user = ctl.json("user add ann --role app").await;
    user["password"].as_str().expect("a password").to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_stored_message_arrives_after_each_corrected_mistake() {
    let Some(mut site) = Site::start().await else {
        return;
    };
    let mut seed = Seed::new();
    let ctl = Ctl::of(&site.cluster).await;
    let password = add_ann(&ctl).await;
    let storage = format!("streams/{STORAGE}");
    shows(&site.cluster, "connectors", "/items/0/lag", json!(0)).await;
    shows(&site.cluster, &storage, "/name", json!(STORAGE)).await;
    park(
        &site.cluster,
        site.cluster.connect(1, "archive").persistent(),
        "large",
    )
    .await;
    publish_large(&site.cluster, 1, LARGE_MESSAGES).await;
    let mut large = LARGE_MESSAGES;
    // Small limits in the files of all nodes are the operator's word, and no mistake that a node could know.
    let mut cases = vec![(Mistake::Role, 3), (Mistake::Limits, 1)];
    for mistake in [
        Mistake::Rules("subscribe"),
        Mistake::Rules("receive"),
        Mistake::Memory,
        Mistake::Clock,
    ] {
        cases.extend([(mistake, 1), (mistake, 3)]);
    }
    seed.shuffle(&mut cases);
    for (round, (mistake, count)) in cases.into_iter().enumerate() {
        let mut ids = site.cluster.ids();
        seed.shuffle(&mut ids);
        let wrong = &ids[..count];
        println!("{mistake:?} on {wrong:?}");
        let topic = format!("m/{round}");
        let names = ["sleeper", "visitor"].map(|name| format!("{name}-{round}"));
        let devices = names.each_ref().map(|name| {
            site.cluster
                .connect(ids[0], name)
                .username("ann")
                .password(&password)
                .persistent()
        });
        for device in &devices {
            park(&site.cluster, device.clone(), &topic).await;
        }
        publish_numbers(
            &site.cluster.connect(ids[1], "writer").open().await,
            &topic,
            1..=20,
        )
        .await;

        match mistake {
            Mistake::Role => _ = ctl.ok("role set app --deny m/#").await,
            Mistake::Rules(_) if seed.percent(70) => site.reload_rules(wrong, Some(mistake)).await,
            _ => site.restart(wrong, Some(mistake)).await,
        }
        if matches!(mistake, Mistake::Role | Mistake::Rules(_)) {
            let mut visitor = devices[1].clone().open().await;
            assert!(visitor.message_within(EXPOSURE).await.is_none(), "G10");
            leave(&site.cluster, visitor).await;
        } else {
            tokio::time::sleep(EXPOSURE).await;
        }
        let mut last = 20;
        if count == 1 {
            // One node's mistake does not even cost the new messages.
            publish_large(&site.cluster, ids[1], 1).await;
            large += 1;
            let node = if matches!(mistake, Mistake::Memory) {
                ids[1]
            } else {
                ids[0]
            };
            last += 1;
            publish_numbers(
                &site.cluster.connect(node, "writer").open().await,
                &topic,
                last..=last,
            )
            .await;
        }
        match mistake {
            Mistake::Role => _ = ctl.ok("role set app --remove-rule m/#").await,
            Mistake::Rules(_) if seed.percent(70) => site.reload_rules(wrong, None).await,
            _ => site.restart(wrong, None).await,
        }

        for (name, device) in names.iter().zip(devices) {
            has_subscriptions(&site.cluster, name, 1).await;
            let mut device = device
                .at(site.cluster.node(seed.pick(&ids)).mqtt())
                .open()
                .await;
            expect_numbers(&mut device, 1..=last).await;
        }
        shows(&site.cluster, "connectors", "/items/0/lag", json!(large)).await;
        shows(&site.cluster, &storage, "/first_sequence", json!(1)).await;
    }
    let mut archive = site.cluster.connect(1, "archive").persistent().open().await;
    for _ in 0..large {
        assert_eq!(archive.next_message(START).await.payload.len(), LARGE_BYTES);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connected_clients_get_back_their_subscriptions_queues_positions_and_wills() {
    let cluster = Setup::nodes(3)
        .allow_anonymous()
        .production_timing()
        .start()
        .await;
    let ctl = Ctl::of(&cluster).await;
    let password = add_ann(&ctl).await;
    add_stream(&cluster, "s", "m/#").await;
    let ann = |id: &str| cluster.connect(2, id).username("ann").password(&password);
    let mut writer = cluster.connect(3, "writer").open().await;
    park(&cluster, ann("queue").persistent(), "m/#").await;
    park(&cluster, ann("reader").persistent(), "$stream/s").await;
    publish_numbers(&writer, "m/a", 1..=5).await;
    let mut live = ann("live").will(Will::new("m/will", "gone")).open().await;
    live.subscribed("m/#", 1).await;

    ctl.ok("role set app --deny m/# --deny-subscribe $stream/s")
        .await;
    let mut queue = ann("queue").persistent().open().await;
    let mut reader = ann("reader").persistent().open().await;
    shows(&cluster, "subscriptions", "", json!([])).await;
    shows(&cluster, "routes", "", json!([])).await;
    assert_eq!(writer.publish("m/a", 1, numbered(6)).await, Ok(0));
    // The leader ends a reader that has lacked its subscription for 3 s.
    assert!(
        reader
            .message_within(Duration::from_secs(5))
            .await
            .is_none()
    );
    assert!(queue.arrived().is_empty() && live.arrived().is_empty());

    ctl.ok("role set app --remove-rule m/# --remove-rule $stream/s")
        .await;
    for id in ["queue", "reader", "live"] {
        has_subscriptions(&cluster, id, 1).await;
    }
    // This subscription passes the fence behind the resumed ones.
    writer.subscribed("m/will", 1).await;
    publish_numbers(&writer, "m/a", 7..=7).await;
    expect_numbers(&mut queue, 1..=5).await;
    expect_numbers(&mut queue, 7..=7).await;
    expect_numbers(&mut reader, 1..=7).await;
    expect_numbers(&mut live, 7..=7).await;
    live.abort();
    assert_eq!(writer.next_message(SOON).await.topic, "m/will");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_right_that_returns_after_the_grace_time_brings_nothing_back() {
    let cluster = Setup::nodes(1)
        .allow_anonymous()
        .set("RAFTMQ_MQTT_REVOCATION_GRACE", "1s")
        .start()
        .await;
    let ctl = Ctl::of(&cluster).await;
    let password = add_ann(&ctl).await;
    let device = cluster
        .connect(1, "device")
        .username("ann")
        .password(&password)
        .persistent();
    park(&cluster, device.clone(), "m/#").await;
    let writer = cluster.connect(1, "writer").open().await;
    publish_numbers(&writer, "m/a", 1..=5).await;
    ctl.ok("role set app --deny m/#").await;
    shows(&cluster, "metrics/sum", "/messages.dropped", json!(5)).await;
    ctl.ok("role set app --remove-rule m/#").await;
    let mut device = device.open().await;
    device.subscribed("fence", 1).await;
    device.expect_no_more(&writer, "fence").await;
}

/// Waits until each series with a limit of the queues shows the share of the small node, or until none does.
async fn queue_limits_are_small(cluster: &Cluster, node: u64, expected: bool) {
    let http = cluster.node(node).http();
    eventually("the limits of the queues", START, async || {
        let metrics = http.try_get("/api/v1/metrics/prometheus").await?.body;
        let mut limits = metrics.lines().filter(|line| {
            line.starts_with("raftmq_") && line.contains("limit_bytes") && line.contains("queues")
        });
        limits
            .find(|line| line.ends_with(" 1536000") != expected)
            .map_or(Ok(()), |line| Err(line.to_owned()))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_doctor_names_a_small_node_and_its_limit_ends_with_it() {
    let setup = Setup::nodes(3).production_timing();
    let mut cluster = setup.queues_in_memory().build();
    cluster
        .node_mut(3)
        .set("RAFTMQ_MQTT_MAX_QUEUED_BYTES", "1500KiB");
    cluster.start_all();
    cluster.all_ready().await;
    // A node learns the limit with its next lease. A minority lowers it only while the data still fits.
    for node in 1..=3 {
        queue_limits_are_small(&cluster, node, true).await;
    }
    park(
        &cluster,
        cluster.connect(1, "archive").persistent(),
        "large",
    )
    .await;
    publish_large(&cluster, 1, LARGE_MESSAGES).await;
    let finding = advised(&cluster, 1, "node_memory_small", "node.max_memory").await;
    assert!(
        finding["node_id"] == 3 && finding.to_string().contains("It sets the limit"),
        "{finding}"
    );

    cluster.node_mut(3).sigterm_and_wait(START).await;
    queue_limits_are_small(&cluster, 1, false).await;
    cluster.node_mut(3).start();
    cluster.all_ready().await;
    publish_large(&cluster, 1, LARGE_MESSAGES).await;
    shows(
        &cluster,
        "clients/archive",
        "/mqueue_len",
        json!(2 * LARGE_MESSAGES),
    )
    .await;
    let finding = advised(&cluster, 1, "node_memory_small", "node.max_memory").await;
    assert!(
        finding.to_string().contains("do not follow it"),
        "{finding}"
    );
}
