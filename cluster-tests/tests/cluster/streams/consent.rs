//! Limits that would drop unread messages.

use raftmq_cluster_tests::{Cluster, START, eventually};
use serde_json::json;

use super::{STREAMS, add_stream, add_stream_with};
use crate::accounts::ctl::Ctl;

const PATH: &str = "/api/v1/streams/s";

async fn place_group(cluster: &Cluster, from: &str) {
    let group = json!({"kind": "group", "name": "workers", "from": from});
    let path = format!("{PATH}/readers");
    let answer = cluster.node(1).http().put_json(&path, &group).await;
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lower_size_needs_consent_for_the_unread_excess_and_keeps_the_rest() {
    let cluster = Cluster::start(3).await;
    let http = cluster.node(2).http();
    add_stream(&cluster, "s", "t").await;
    place_group(&cluster, "earliest").await;
    let publisher = cluster.connect(1, "sensor").open().await;
    for _ in 0..100 {
        assert_eq!(publisher.publish("t", 1, vec![0; 2_000]).await, Ok(0));
    }
    let stream = http.json(&format!("{PATH}?_consistency=leader")).await;
    let max_bytes = stream["bytes"].as_u64().expect("a size") / 100 * 80;
    let forecast = format!("{PATH}/forecast?max_bytes={max_bytes}");
    eventually("the rules of the newest protocol", START, async || {
        let forecast = http.try_json(&forecast).await?;
        (forecast["unread_lost"] == 20)
            .then_some(())
            .ok_or(forecast.to_string())
    })
    .await;

    let lower = json!({"max_bytes": max_bytes});
    let refused = http.put_json(PATH, &lower).await;
    let error = refused.json();
    assert_eq!(refused.status, 409);
    assert_eq!(
        json!([error["code"], error["unread_lost"]]),
        json!(["loses_unread", 20])
    );
    let ctl = Ctl::of(&cluster).await;
    let change = format!("stream change s --max-bytes {max_bytes}");
    let refusal = ctl.refusal(&format!("{change} --yes")).await;
    assert!(
        refusal.contains("20 unread") && refusal.contains("--allow-loss"),
        "{refusal}"
    );
    assert_eq!(http.json(PATH).await["max_bytes"], 1 << 30);

    place_group(&cluster, "20").await;
    assert_eq!(http.put_json(PATH, &lower).await.json()["unread_lost"], 1);
    place_group(&cluster, "21").await;
    assert_eq!(http.put_json(PATH, &lower).await.status, 200);
    ctl.ok(&format!(
        "stream change s --max-bytes {} --allow-loss",
        max_bytes / 2
    ))
    .await;
    assert_eq!(publisher.publish("t", 1, vec![0; 2_000]).await, Ok(0));
    let stream = http.json(&format!("{PATH}?_consistency=leader")).await;
    assert_eq!(stream["max_bytes"], max_bytes / 2);
    assert!(stream["messages"].as_u64() >= Some(40), "{stream}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_has_lost_its_refusal_does_not_empty_a_full_stream() {
    let cluster = Cluster::start(1).await;
    let definition =
        json!({"name": "s", "topics": ["t"], "max_bytes": 64 << 10, "when_full": "refuse"});
    add_stream_with(&cluster, definition).await;
    place_group(&cluster, "earliest").await;
    let publisher = cluster.connect(1, "sensor").open().await;
    let mut stored = 0;
    while publisher.publish("t", 1, vec![0; 2_000]).await == Ok(0) {
        stored += 1;
    }
    let file = tempfile::Builder::new()
        .suffix(".toml")
        .tempfile()
        .expect("a file");
    std::fs::write(&file, "[streams.s]\ntopics = ['t']\nmax_bytes = '64KiB'").expect("a file");
    let ctl = Ctl::of(&cluster).await;
    let apply = format!("apply {}", file.path().display());
    let refused = ctl.run(&apply, "").await;
    assert_eq!(refused.code, Some(1), "{refused:?}");
    assert!(
        refused
            .stdout
            .contains(&format!("LOSES up to {stored} unread")),
        "{refused:?}"
    );
    let http = cluster.node(1).http();
    assert_eq!(http.json(STREAMS).await["items"][0]["when_full"], "refuse");
    ctl.ok(&format!("{apply} --allow-loss")).await;
    assert_eq!(http.json(PATH).await["when_full"], "drop_oldest");
}
