//! The limits of a role bind each user in the whole cluster, and no other user.

use std::time::{Duration, Instant};

use futures::future::join_all;
use raftmq_cluster_tests::{
    Client, Cluster, Connect, RawClient, SOON, START, Will, eventually, packet, within,
};
use serde_json::{Value, json};

use super::{add_user, allowing, change, create};

const QUOTA_EXCEEDED: u8 = 0x97;
static KILOBYTE: [u8; 1_000] = [b'x'; 1_000];

/// A user with a role of its own, which allows all topics below the user's name.
struct Tenant<'c> {
    cluster: &'c Cluster,
    name: &'static str,
    password: String,
}

impl<'c> Tenant<'c> {
    async fn add(cluster: &'c Cluster, name: &'static str, limits: Value) -> Tenant<'c> {
        let role = json!({"name": name, "rules": allowing("%u/#"), "limits": limits});
        create(cluster, "roles", role).await;
        let password = add_user(cluster, name, &[name]).await.password;
        Tenant {
            cluster,
            name,
            password,
        }
    }

    fn connect(&self, node: u64, id: &str) -> Connect {
        let connect = self.cluster.connect(node, &format!("{}-{id}", self.name));
        connect.username(self.name).password(&self.password)
    }

    async fn set_limits(&self, limits: Value) {
        let path = format!("/roles/{}", self.name);
        change(self.cluster, &path, json!({"limits": limits})).await;
    }

    /// Leaves an offline session that subscribes to `<name>/<id>`.
    async fn leave_session(&self, node: u64, id: &str) {
        let client = self.connect(node, id).persistent().open().await;
        client.subscribed(&format!("{}/{id}", self.name), 1).await;
        client.disconnect().await;
        eventually("the session is offline", SOON, async || {
            let row = self.row(id).await?;
            (row["connected"] == false)
                .then_some(())
                .ok_or(row.to_string())
        })
        .await;
    }

    async fn row(&self, id: &str) -> Result<Value, String> {
        let path = format!("/api/v1/clients/{}-{id}", self.name);
        self.cluster.node(1).http().try_json(&path).await
    }

    /// Resumes the session, and counts its messages.
    async fn drain(&self, id: &str, publisher: &Client) -> usize {
        let mut client = self.connect(3, id).persistent().open().await;
        let topic = format!("{}/{id}", self.name);
        let mut count = 0;
        // The fence would be dropped while the queue is full.
        eventually("the queue is empty", SOON, async || {
            let row = self.row(id).await?;
            (row["mqueue_len"] == 0 && row["inflight"] == 0)
                .then_some(())
                .ok_or(row.to_string())
        })
        .await;
        publisher.publish(&topic, 1, "fence").await.expect("PUBACK");
        while client.next_message(SOON).await.payload != "fence" {
            count += 1;
        }
        count
    }
}

/// Publishes with QoS 1, all at once, and waits for the acknowledgements.
async fn publish_many(client: &Client, topic: &str, count: usize) {
    let all = (0..count).map(|_| client.publish(topic, 1, &KILOBYTE[..]));
    for code in join_all(all).await {
        assert!(code.as_ref().is_ok_and(|code| *code < 0x80), "{code:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_limit_binds_one_user_and_changes_without_a_reconnect() {
    let cluster = Cluster::start(3).await;
    cluster.links_up().await;
    the_rate_slows_all_connections_of_a_user_and_loses_nothing(&cluster).await;
    the_offline_sessions_of_a_user_share_its_queue_bytes(&cluster).await;
    a_changed_limit_reaches_an_offline_session(&cluster).await;
    an_ordinary_session_that_does_not_acknowledge_loses_messages(&cluster).await;
    retained_messages_count_for_the_user_that_set_them(&cluster).await;
    subscriptions_offline_sessions_and_delayed_messages_are_counted(&cluster).await;
}

async fn subscriptions_offline_sessions_and_delayed_messages_are_counted(cluster: &Cluster) {
    let limits = json!({"subscriptions": 1, "offline_sessions": 2, "delayed_messages": 2});
    let few = Tenant::add(cluster, "few", limits.clone()).await;
    let other = Tenant::add(cluster, "free", limits).await;
    few.leave_session(1, "a").await;
    few.leave_session(2, "b").await;
    let third = super::refusal(few.connect(1, "c").persistent()).await;
    assert_eq!(third, Some(QUOTA_EXCEEDED));
    other.leave_session(3, "a").await;

    let resumed = few.connect(3, "a").persistent().open().await;
    let filters = ["few/a", "few/more"].map(|it| raftmq_cluster_tests::Filter::new(it, 1));
    assert_eq!(
        resumed.subscribe(&filters).await,
        Ok(vec![1, QUOTA_EXCEEDED])
    );

    let (ordinary, free) = (
        few.connect(2, "c").open().await,
        other.connect(2, "c").open().await,
    );
    for (client, topic, code) in [
        (&resumed, "few/t", 0),
        (&ordinary, "few/t", 0),
        (&ordinary, "few/t", QUOTA_EXCEEDED),
        (&free, "free/t", 0),
    ] {
        let answer = client
            .publish(&format!("$delayed/600/{topic}"), 1, "x")
            .await;
        assert_eq!(answer.or_else(|closed| closed.code.ok_or(closed)), Ok(code));
    }
}

async fn the_rate_slows_all_connections_of_a_user_and_loses_nothing(cluster: &Cluster) {
    let slow = Tenant::add(cluster, "slow", json!({"messages_per_second": 20})).await;
    let mut clients = join_all(["a", "b", "c"].map(|id| slow.connect(1, id).open())).await;
    clients[0].subscribed("slow/t", 1).await;
    let began = Instant::now();
    join_all(
        clients
            .iter()
            .map(|client| publish_many(client, "slow/t", 20)),
    )
    .await;
    // The first 20 are the burst. A limit for each connection would delay none.
    assert!(
        began.elapsed() > Duration::from_millis(1_900),
        "{:?}",
        began.elapsed()
    );
    for _ in 0..60 {
        clients[0].next_message(SOON).await;
    }

    // Two nodes have half of the rate each. With all of it, 45 messages would take 1.25 s.
    let spread = Tenant::add(cluster, "spread", json!({})).await;
    let pair =
        join_all([(1, "a"), (2, "b")].map(|(node, id)| spread.connect(node, id).open())).await;
    spread.set_limits(json!({"messages_per_second": 20})).await;
    eventually("the rate is shared", START, async || {
        let began = Instant::now();
        join_all(
            pair.iter()
                .map(|client| publish_many(client, "spread/t", 25)),
        )
        .await;
        let time = began.elapsed();
        (time > Duration::from_millis(1_400))
            .then_some(())
            .ok_or(format!("{time:?}"))
    })
    .await;

    slow.set_limits(json!({"messages_per_second": 0})).await;
    // At the old rate these would take 50 s.
    let flood = publish_many(&clients[1], "slow/nobody", 1_000);
    within("the limit is lifted", START, flood).await;
}

async fn the_offline_sessions_of_a_user_share_its_queue_bytes(cluster: &Cluster) {
    // Room for ten messages, each with topic, publisher and overhead.
    let limits = json!({"queue_bytes": 12_000});
    let full = Tenant::add(cluster, "full", limits.clone()).await;
    let other = Tenant::add(cluster, "other", limits).await;
    tokio::join!(
        full.leave_session(1, "a"),
        full.leave_session(2, "b"),
        other.leave_session(1, "a")
    );
    let (of_full, of_other) = tokio::join!(
        full.connect(3, "p").v4().open(),
        other.connect(3, "p").open()
    );
    publish_many(&of_full, "full/a", 6).await;
    publish_many(&of_full, "full/b", 20).await;
    publish_many(&of_other, "other/a", 10).await;
    let counter = "messages.dropped.queue_full";
    assert_eq!(cluster.reported_loss(counter, "full-b").await, 16);
    assert_eq!(full.drain("a", &of_full).await, 6);
    assert_eq!(full.drain("b", &of_full).await, 4);
    assert_eq!(other.drain("a", &of_other).await, 10);
}

async fn a_changed_limit_reaches_an_offline_session(cluster: &Cluster) {
    let late = Tenant::add(cluster, "late", json!({})).await;
    late.leave_session(1, "a").await;
    let publisher = late.connect(1, "p").v4().open().await;
    publish_many(&publisher, "late/a", 2).await;
    for (queue_bytes, is_taken) in [(1_000, false), (0, true)] {
        late.set_limits(json!({"queue_bytes": queue_bytes})).await;
        eventually("the new limit applies", SOON, async || {
            let before = late.row("a").await?["mqueue_len"].clone();
            publish_many(&publisher, "late/a", 1).await;
            let after = late.row("a").await?["mqueue_len"].clone();
            ((after != before) == is_taken)
                .then_some(())
                .ok_or(format!("{before}, then {after}"))
        })
        .await;
    }
}

async fn an_ordinary_session_that_does_not_acknowledge_loses_messages(cluster: &Cluster) {
    let stuck = Tenant::add(cluster, "stuck", json!({"queue_bytes": 12_000})).await;
    let publisher = stuck.connect(1, "p").open().await;
    // MQTT 5 with a login, and Receive Maximum 1.
    let mut connect = packet::string("MQTT");
    connect.extend([5, 0b1100_0010, 0, 0, 3, 0x21, 0, 1]);
    connect.extend(
        ["stuck-s", stuck.name, stuck.password.as_str()]
            .map(packet::string)
            .concat(),
    );
    let mut subscriber = RawClient::open(cluster.node(1).mqtt()).await;
    for request in [
        packet::framed(0x10, &connect),
        packet::subscribe(5, 1, "stuck/t", 1),
    ] {
        subscriber.send(&request).await;
        subscriber.next_frame(SOON).await.expect("an answer");
    }
    publish_many(&publisher, "stuck/t", 20).await;
    cluster
        .reported_loss("messages.dropped.queue_full", "stuck-s")
        .await;
    // Each of the two connections has half of the bytes.
    assert_eq!(stuck.row("s").await.expect("a row")["mqueue_len"], 5);
}

async fn retained_messages_count_for_the_user_that_set_them(cluster: &Cluster) {
    // Room for two messages.
    let limits = json!({"retained_bytes": 3_000});
    let kept = Tenant::add(cluster, "kept", limits.clone()).await;
    let next = Tenant::add(cluster, "next", limits).await;
    let retain = async |client: &Client, topic: &str, payload: &'static [u8]| {
        let code = client.publish_retained(topic, 1, payload).await;
        code.expect("PUBACK")
    };
    let topics = async || {
        let page = cluster.node(1).http().json("/api/v1/retains").await;
        let rows = page["items"].as_array().expect("rows").iter();
        let topics = rows.filter_map(|row| row["topic"].as_str());
        topics.filter(|topic| topic.starts_with("kept/")).count()
    };
    let client = kept.connect(1, "a").open().await;
    for topic in ["kept/1", "kept/2", "kept/1"] {
        assert!(retain(&client, topic, &KILOBYTE).await < 0x80, "{topic}");
    }
    let elsewhere = kept.connect(2, "b").open().await;
    assert_eq!(
        retain(&elsewhere, "kept/3", &KILOBYTE).await,
        QUOTA_EXCEEDED
    );
    assert!(retain(&next.connect(2, "a").open().await, "next/1", &KILOBYTE).await < 0x80);

    // Neither a will nor a delay gets around the limit.
    let mut watcher = kept.connect(1, "watcher").open().await;
    watcher.subscribed("kept/late/#", 1).await;
    let mut will = Will::new("kept/late/will", "");
    (will.payload, will.retain) = (KILOBYTE[..].into(), true);
    kept.connect(1, "dying").will(will).open().await.abort();
    watcher.next_message(SOON).await;
    assert_eq!(topics().await, 2);
    assert!(retain(&client, "kept/2", b"").await < 0x80);
    for topic in ["$delayed/1/kept/late/1", "$delayed/1/kept/late/2"] {
        retain(&client, topic, &KILOBYTE).await;
    }
    for topic in ["kept/late/1", "kept/late/2"] {
        assert_eq!(watcher.next_message(SOON).await.topic, topic);
    }
    // A message can be delivered before the table has retained it.
    eventually("one of them is retained", SOON, async || {
        let count = topics().await;
        (count == 2).then_some(()).ok_or(count.to_string())
    })
    .await;
    assert_eq!(retain(&client, "kept/2", &KILOBYTE).await, QUOTA_EXCEEDED);

    // Messages in flight together do not exceed it either.
    kept.set_limits(json!({"retained_bytes": 6_000})).await;
    for number in 0..30 {
        let topic = format!("kept/flood/{number}");
        drop(
            client
                .submit(&topic, 0, true, &KILOBYTE[..])
                .await
                .expect("a connection"),
        );
    }
    assert!(retain(&client, "kept/none", b"").await < 0x80);
    assert_eq!(topics().await, 4);
}
