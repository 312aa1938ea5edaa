//! Data that is kept for a correction is visible, can be deleted, and gives way to live data.

use raftmq_cluster_tests::{START, Setup, eventually};
use serde_json::json;

use super::{add_ann, expect_numbers, park, shows};
use crate::accounts::{change, ctl::Ctl};
use crate::diagnostics::doctor::advised;
use crate::streams::{add_stream_with, publish_numbers};

/// Waits until the output of a command has this text, however its lines are broken.
async fn prints(ctl: &Ctl, line: &str, text: &str) {
    eventually(&format!("{line} prints {text}"), START, async || {
        let output = ctl.run(line, "").await.stdout;
        let words = Vec::from_iter(output.split_whitespace()).join(" ");
        words.contains(text).then_some(()).ok_or(output)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn withheld_messages_are_shown_give_way_and_can_be_purged() {
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let ctl = Ctl::of(&cluster).await;
    let password = add_ann(&ctl).await;
    change(
        &cluster,
        "/roles/app",
        json!({"limits": {"queue_bytes": 25_000}}),
    )
    .await;
    let connect = |id| {
        cluster
            .connect(1, id)
            .username("ann")
            .password(&password)
            .persistent()
    };
    park(&cluster, connect("device"), "m/#").await;
    park(&cluster, connect("other"), "n/#").await;
    let writer = cluster.connect(1, "writer").open().await;
    let level = "a".repeat(1_000);
    publish_numbers(&writer, &format!("m/{level}"), 1..=20).await;
    ctl.ok("role set app --deny m/#").await;
    for (line, text) in [
        ("queue device", "and 20 withheld by access rules until 2"),
        (
            "clients device",
            "1 subscription and 20 withheld messages until 2",
        ),
        ("explain m/a", "with 20 withheld messages"),
        ("purge queue device --dry-run", "20 queued messages"),
        ("doctor", "withheld messages: 20"),
    ] {
        prints(&ctl, line, text).await;
    }
    let finding = advised(&cluster, 1, "sessions_suspended", "restore the permission").await;
    assert!(finding["evidence"]["deadline"].is_string(), "{finding}");
    let gauges = cluster
        .node(1)
        .http()
        .get("/api/v1/metrics/prometheus/1")
        .await;
    assert!(
        gauges
            .body
            .contains("raftmq_queues_withheld_messages{node=\"1\"} 20\n")
    );

    publish_numbers(&writer, &format!("n/{level}"), 1..=10).await;
    expect_numbers(&mut connect("other").open().await, 1..=10).await;
    cluster
        .reported_loss("messages.dropped.evicted", "device")
        .await;
    let purged = ctl.json("purge queue device --yes").await["count"].as_u64();
    let evicted = 20 - purged.expect("a count");
    assert!(evicted <= 10, "{evicted}");
    shows(
        &cluster,
        "metrics/sum",
        "/messages.dropped.evicted",
        json!(evicted),
    )
    .await;
    ctl.ok("role set app --remove-rule m/#").await;
    let mut device = connect("device").open().await;
    device.subscribed("fence", 1).await;
    device.expect_no_more(&writer, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspended_reader_is_shown_and_does_not_close_its_stream() {
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let ctl = Ctl::of(&cluster).await;
    let password = add_ann(&ctl).await;
    let stream =
        json!({"name": "h", "topics": ["m/#"], "max_bytes": 65_536, "when_full": "refuse"});
    add_stream_with(&cluster, stream).await;
    let denied = cluster
        .connect(1, "denied")
        .username("ann")
        .password(&password);
    park(&cluster, denied.persistent(), "$stream/h").await;
    let mut live = cluster.connect(1, "live").persistent().open().await;
    live.subscribed("$stream/h", 1).await;
    ctl.ok("role set app --deny-subscribe $stream/h").await;
    prints(&ctl, "stream readers h", "denied suspended").await;
    prints(&ctl, "explain m/a", "Suspended subscriptions").await;
    let writer = cluster.connect(1, "writer").open().await;
    for _ in 0..30 {
        // The queues learn of the suspension a moment after the table.
        eventually("space in the stream", START, async || {
            let code = writer.publish("m/a", 1, vec![0; 5_000]).await;
            (code == Ok(0)).then_some(()).ok_or(format!("{code:?}"))
        })
        .await;
        live.next_message(START).await;
    }
    let readers = cluster
        .node(1)
        .http()
        .get("/api/v1/streams/h/readers")
        .await
        .json();
    assert!(
        readers["items"][0]["missed"].as_u64() > Some(15),
        "{readers}"
    );
}
