//! An operator looks at one client or at stored messages, and cleans up.

use super::{ctl, json, shown, terminal};
use raftmq_cluster_tests::{Cluster, Crowd, SOON, eventually};
use serde_json::{Value, json};

/// Leaves a persistent session that subscribes to `jobs/#`.
async fn leave_session(cluster: &Cluster, node: u64, id: &str) {
    let client = cluster.connect(node, id).persistent().open().await;
    client.subscribed("jobs/#", 1).await;
    client.disconnect().await;
}

/// Waits until a field of a command's answer has a value on node 1.
async fn settles(cluster: &Cluster, arguments: &[&str], pointer: &str, expected: Value) {
    eventually("the answer settles", SOON, async || {
        let answer = json(cluster, 1, arguments).await;
        (answer.pointer(pointer) == Some(&expected))
            .then_some(())
            .ok_or(answer.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_for_one_client_touches_one_client_whatever_its_name() {
    let cluster = Cluster::start(1).await;
    let names = [
        "offlines",
        ".",
        "..",
        "a/../offlines",
        "%6Ffflines",
        "a&clientid=b",
        "a+b #?",
        "bystander",
    ];
    for name in names {
        leave_session(&cluster, 1, name).await;
    }
    for (kicked, name) in names.into_iter().enumerate() {
        shown(&cluster, 1, &["kick", name]).await;
        let left = json(&cluster, 1, &["clients"]).await;
        let left = left.as_array().unwrap();
        assert_eq!(left.len(), names.len() - kicked - 1, "{name}");
        assert!(left.iter().all(|row| row["clientid"] != name), "{name}");
    }
    shown(&cluster, 1, &["ban", "clientid", ".."]).await;
    shown(&cluster, 1, &["unban", "clientid", ".."]).await;
    assert_eq!(json(&cluster, 1, &["routes", "explain"]).await, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_session_is_read_emptied_and_changed_through_another_node() {
    let cluster = Cluster::start(3).await;
    leave_session(&cluster, 2, "worker").await;
    settles(
        &cluster,
        &["clients", "worker"],
        "/0/connected",
        json!(false),
    )
    .await;
    let publisher = cluster.connect(3, "planner").open().await;
    for job in ["one", "two", "three"] {
        publisher.publish("jobs/a", 1, job).await.unwrap();
    }
    settles(&cluster, &["queue", "worker"], "/count", json!(3)).await;
    let first = shown(&cluster, 1, &["queue", "worker", "--limit", "2"]).await;
    assert!(
        first.contains("two") && !first.contains("three") && first.ends_with("--after 2\n"),
        "{first}"
    );
    let rest = json(&cluster, 1, &["queue", "worker", "--after", "2"]).await;
    assert_eq!(
        (&rest["items"][0]["payload"], &rest["has_more"]),
        (&json!("dGhyZWU="), &json!(false))
    );
    let ordinary = ctl(&cluster, 1, &["queue", "planner"]).await;
    assert!(ordinary.stderr.contains("not persistent"), "{ordinary:?}");

    let (status, seen) = terminal::ctl(&cluster, 1, "purge queue worker", "n").await;
    assert!(
        status == 1 && seen.contains("Delete 3 queued messages?"),
        "{seen}"
    );
    settles(&cluster, &["purge", "queue", "worker"], "/count", json!(3)).await;
    shown(&cluster, 1, &["subscribe", "worker", "tasks/+"]).await;
    shown(&cluster, 1, &["unsubscribe", "worker", "jobs/#"]).await;
    assert_eq!(
        ctl(&cluster, 1, &["unsubscribe", "worker", "jobs/#"])
            .await
            .code,
        Some(1)
    );
    publisher.publish("jobs/a", 1, "unwanted").await.unwrap();
    publisher.publish("tasks/a", 1, "wanted").await.unwrap();
    let mut worker = cluster.connect(2, "worker").persistent().open().await;
    assert_eq!(worker.next_message(SOON).await.payload, "wanted");
    let lost = cluster.reported_loss("messages.dropped.purged", "worker");
    assert_eq!(lost.await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retained_and_delayed_messages_are_counted_and_deleted_by_filter() {
    let mut cluster = Cluster::start(1).await;
    let publisher = cluster.connect(1, "camera").open().await;
    // More than one piece of the table.
    let topics = (0..600)
        .map(|number| format!("cam/{number}"))
        .chain(["kept".to_owned()]);
    let stored = topics.map(async |topic| {
        publisher.publish_retained(&topic, 1, "x").await.unwrap();
        publisher
            .publish(&format!("$delayed/3600/{topic}"), 1, "x")
            .await
            .unwrap();
    });
    futures::StreamExt::count(futures::StreamExt::buffered(
        futures::stream::iter(stored),
        10,
    ))
    .await;
    for kind in ["retained", "delayed"] {
        let counted = shown(&cluster, 1, &["purge", kind, "cam/#", "--dry-run"]).await;
        assert_eq!(
            counted,
            format!("The cluster has 600 {kind} messages on cam/#.\n")
        );
        let deleted = shown(&cluster, 1, &["purge", kind, "cam/#"]).await;
        assert_eq!(deleted, format!("{counted}Deleted 600 {kind} messages.\n"));
    }
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    for list in ["/api/v1/retains", "/api/v1/delayed_publishs"] {
        let left = cluster.node(1).http().json(list).await;
        assert_eq!(left["items"].as_array().map(Vec::len), Some(1), "{left}");
        assert_eq!(left["items"][0]["topic"], "kept");
    }
}

/// A count needs a scan of the whole table, so the counted list is independent of the shortcuts for pages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sorted_pages_of_subscriptions_have_the_rows_of_a_full_scan() {
    let cluster = Cluster::start(1).await;
    Crowd {
        clients: 120,
        filters: 6,
    }
    .gather(&cluster)
    .await;
    let http = cluster.node(1).http();
    for query in [
        "_sort=topic",
        "_sort=-qos",
        "_sort=node_id",
        "_sort=topic&topic=all",
        "_sort=topic&clientid=crowd-000007",
    ] {
        let path = format!("/api/v1/subscriptions?{query}");
        let (mut rows, mut cursor) = (Vec::new(), Some(String::new()));
        while let Some(after) = cursor {
            let limit = if query.contains('&') { 4 } else { 70 };
            let page = http.get(&format!("{path}&_limit={limit}{after}")).await;
            rows.extend(page.json().as_array().unwrap().clone());
            cursor = page
                .header("x-next-cursor")
                .map(|next| format!("&_cursor={next}"));
        }
        assert_eq!(
            json!(rows),
            http.json(&format!("{path}&_total=true")).await,
            "{query}"
        );
    }
}
