//! Connectors without a mapping: the default table, odd names and payloads, and rewinds.

use raftmq_cluster_tests::{START, eventually};
use serde_json::json;

use super::{cluster_and_server, ctl, definition, done, publish};
use crate::connectors::{add_connector, dead_letters};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_command_creates_the_table_and_fills_it() {
    let Some((cluster, server)) = cluster_and_server(3).await else {
        return;
    };
    let url = server.url();
    let add = [
        "add",
        "readings",
        "--topic",
        "sensors/#",
        "--to",
        &url,
        "--table",
        "readings",
    ];
    // A new cluster refuses until it uses the newest protocol.
    eventually("the connector is added", START, async || {
        let ran = ctl(&cluster, &add).await;
        (ran.code == Some(0)).then_some(()).ok_or(ran.stderr)
    })
    .await;
    let publisher = cluster.connect(2, "boiler").username("plant").open().await;
    assert_eq!(
        publisher
            .publish("sensors/1", 1, r#"{"celsius": 21.5}"#)
            .await,
        Ok(0)
    );
    assert_eq!(
        publisher.publish_retained("sensors/2", 2, "on").await,
        Ok(0)
    );
    let message = json!({"topic": "sensors/3", "payload": "7", "qos": 1, "clientid": "api",
        "properties": {"user_properties": [["unit", "bar"]]}});
    assert_eq!(
        cluster
            .node(1)
            .http()
            .post("/api/v1/mqtt/publish", &message)
            .await
            .status,
        200
    );

    let sql = "SELECT sequence, topic, client_id, qos, retain, encode(payload, 'escape'), json, user_properties,
        now() - time BETWEEN '0s' AND '3min' FROM readings ORDER BY sequence";
    let rows = [
        r#"1|sensors/1|boiler|1|f|{"celsius": 21.5}|{"celsius": 21.5}|NULL|t"#,
        "2|sensors/2|boiler|2|t|on|NULL|NULL|t",
        r#"3|sensors/3|api|1|f|7|7|{"unit": "bar"}|t"#,
    ];
    server.shows(sql, &rows).await;
    server
        .shows(
            "SELECT username FROM readings WHERE sequence = 1",
            &["plant"],
        )
        .await;
    server
        .shows("SELECT name, next FROM raftmq_positions", &["readings|4"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_payload_is_stored_unchanged_in_a_table_of_any_name() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    // Each table takes another way: binary COPY, text COPY, and parameters.
    server
        .execute(
            r#"CREATE SCHEMA "Plant 1";
            CREATE TABLE narrow (sequence integer, topic varchar(99), payload bytea, json jsonb);
            CREATE TABLE hidden (LIKE narrow); CREATE VIEW shown AS SELECT * FROM hidden"#,
        )
        .await;
    let tables = [
        (
            r#"Plant 1.it's "odd"; --"#,
            r#""Plant 1"."it's ""odd""; --""#,
        ),
        ("Narrow", "narrow"),
        ("shown", "shown"),
    ];
    for (index, (table, _)) in tables.iter().enumerate() {
        let settings = json!({"table": table});
        let name = format!("c{index}");
        add_connector(
            &cluster,
            json!({"name": name, "url": server.url(), "topics": ["t/#"], "settings": settings}),
        )
        .await;
    }
    let nested = |depth| ("[".repeat(depth) + &"]".repeat(depth)).into_bytes();
    let (deep, too_deep, all_bytes) = (nested(500), nested(4000), Vec::from_iter(0..=255));
    let payloads: [(&[u8], bool); 14] = [
        (b"", false),
        (&all_bytes, false),
        (b"\\.\n\\N\t'); SELECT 1; --", false),
        (br#""\u0000""#, false),
        (br#"{"\ud800": 1}"#, false),
        (b"\"\xff\"", false),
        (b"1e999999", false),
        (b"0.5e-16383", false),
        (b"{} {}", false),
        (&too_deep, false),
        (&deep, true),
        (b"null", true),
        (
            b"\xef\xbb\xbf {\"a\":\t\"\\\\u0000 \\ud83d\\ude00\\n\"}\r\n",
            true,
        ),
        (b"[1e16000, 1e-16382, -0]", true),
    ];
    let topic = r#"t/\N,"ü'"#;
    publish(&cluster, topic, &payloads.map(|(payload, _)| payload)).await;

    let expected = payloads.map(|(payload, is_json)| {
        let hex: String = payload.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{topic}|{hex}|{is_json}")
    });
    for (_, table) in tables {
        let sql = format!(
            "SELECT topic, encode(payload, 'hex'), (json IS NOT NULL)::text FROM {table} ORDER BY sequence"
        );
        server
            .shows(&sql, &expected.each_ref().map(String::as_str))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rewind_restores_deleted_rows_and_keeps_the_others() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    add_connector(&cluster, definition("t", &server.url())).await;
    publish(&cluster, "t/1", &["1", "2", "3"]).await;
    let sql = "SELECT json, topic FROM t ORDER BY sequence";
    server.shows(sql, &["1|t/1", "2|t/1", "3|t/1"]).await;
    server
        .execute("DELETE FROM t WHERE sequence = 2; UPDATE t SET topic = 'edited'")
        .await;

    done(&cluster, &["rewind", "t", "--to", "-1h"]).await;
    publish(&cluster, "t/1", &["4"]).await;
    server
        .shows(sql, &["1|edited", "2|t/1", "3|edited", "4|t/1"])
        .await;
    dead_letters(&cluster, 1, "t", 0).await;

    server.execute("DROP TABLE t").await;
    publish(&cluster, "t/1", &["5"]).await;
    server.shows(sql, &["5|t/1"]).await;

    // The position is beside its table from the start, although the search path leads to other positions.
    server.execute("CREATE SCHEMA raftmq").await;
    add_connector(&cluster, definition("u", &server.url())).await;
    server
        .shows("SELECT name FROM raftmq.raftmq_positions", &["u"])
        .await;
}
