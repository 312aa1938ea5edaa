//! Changes of a connector that has unsent messages, or a position.

use raftmq_cluster_tests::Cluster;
use serde_json::{Value, json};

use super::{cluster_and_server, ctl, definition, done, publish};
use crate::{connectors::add_connector, streams::add_stream};

/// The count in the refusal of a change; null if the change is made.
async fn unread_lost(cluster: &Cluster, name: &str, change: Value) -> Value {
    let path = format!("/api/v1/connectors/{name}?test=false");
    let answer = cluster.node(1).http().patch(&path, &change).await;
    assert!([200, 409].contains(&answer.status), "{answer:?}");
    answer.json()["unread_lost"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_would_skip_or_drop_unsent_messages_needs_consent() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    add_stream(&cluster, "s", "own/#").await;
    let columns = json!({"topic": {"message": "topic"}});
    let own = definition("own", &server.url());
    let named = json!({"name": "named", "url": server.url(), "stream": "s", "topics": ["own/#"]});
    for connector in [own, named] {
        let name = connector["name"].as_str().expect("a name").to_owned();
        add_connector(&cluster, connector).await;
        done(&cluster, &["pause", &name]).await;
    }
    publish(&cluster, "own/a", &[[b'1'; 20_000]; 3]).await;
    publish(&cluster, "own/b", &[[b'2'; 20_000]; 2]).await;

    let only_a =
        json!({"mapping": {"columns": columns, "when": {"message": "topic", "equals": "own/a"}}});
    for (name, change, expected) in [
        ("named", json!({"topics": ["own/typo"]}), json!(5)),
        ("named", json!({"topics": ["own/a"]}), json!(2)),
        ("named", json!({"topics": ["own/a", "own/b"]}), json!(null)),
        ("own", json!({"topics": ["own/typo"]}), json!(null)),
        ("own", only_a, json!(2)),
        ("own", json!({"max_bytes": 64 << 10}), json!(null)),
        ("own", json!({"when_full": "drop"}), json!(5)),
    ] {
        assert_eq!(
            unread_lost(&cluster, name, change.clone()).await,
            expected,
            "{name}: {change}"
        );
    }
    let narrow = ["set", "named", "--topic", "own/a"];
    assert_eq!(ctl(&cluster, &narrow).await.code, Some(1));
    done(&cluster, &[&narrow[..], &["--allow-loss"]].concat()).await;
    for (name, rows) in [("own", "5"), ("named", "3")] {
        done(&cluster, &["resume", name]).await;
        server
            .shows(&format!("SELECT count(*) FROM {name}"), &[rows])
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_position_moves_with_its_table() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    // Without a unique key, a repeated message would be a second row.
    server.execute("CREATE TABLE log (number bigint)").await;
    let mut connector = definition("log", &server.url());
    connector["mapping"] = json!({"columns": {"number": {"message": "sequence"}}});
    add_connector(&cluster, connector).await;
    let changes = [
        ["--set", "position_table=other"],
        ["--unset", "position_table"],
        ["--set", "position_table=other"],
    ];
    let rows = "SELECT string_agg(number::text, ' ' ORDER BY number) FROM log";
    for (change, expected) in changes.iter().zip(["1", "1 2", "1 2 3"]) {
        publish(&cluster, "log/a", &["x"]).await;
        server.shows(rows, &[expected]).await;
        done(&cluster, &[&["set", "log"], &change[..]].concat()).await;
    }
    publish(&cluster, "log/a", &["x"]).await;
    server.shows(rows, &["1 2 3 4"]).await;
    server
        .shows("SELECT count(next) FROM raftmq_positions", &["0"])
        .await;
}
