//! A value arrives as it was meant, or becomes a dead letter.

use serde_json::json;

use super::mapping::mapped;
use super::{cluster_and_server, ctl, definition, done, publish};
use crate::connectors::{add_connector, dead_letters, refusal_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_is_the_same_in_a_column_an_array_and_a_dry_run() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server.execute("CREATE TABLE t (id serial, at timestamp, many timestamp[], meter timestamptz, v numeric(4, 1))").await;
    let columns = json!({
        "at": {"field": "/t/0"},
        "many": {"field": "/t"},
        "meter": {"field": "/m", "format": "%y%m%d%H%M%S", "zone": "Europe/Berlin"},
        "v": {"field": "/v"},
    });
    add_connector(
        &cluster,
        mapped("t", &server.url(), &json!({"columns": columns})),
    )
    .await;
    let good = [
        "2026-12-24T19:00:00+0100",
        "2026-12-24 19:00:00 +0100",
        "20261224180000",
        "1798135200",
    ];
    let bad = ["261224190000", "2026-12-24 19:00:00 CET"];
    let payload =
        |time: &&str| json!({"t": [time], "m": 261_224_190_000_u64, "v": "21.54"}).to_string();
    publish(
        &cluster,
        "t/1",
        &Vec::from_iter(bad.iter().chain(&good).map(payload)),
    )
    .await;
    let row = r#"2026-12-24 18:00:00|{"2026-12-24 18:00:00"}|2026-12-24 18:00:00+00|21.5"#;
    let sql = "SELECT at, many, meter, v FROM t";
    server.shows(sql, &[row; 4]).await;
    dead_letters(&cluster, 1, "t", 2).await;

    let shown = done(&cluster, &["test", "t", "t/1", &payload(&good[1])]).await;
    assert!(
        shown.contains(r#""at":"2026-12-24T18:00:00""#) && shown.contains(r#""v":21.5}"#),
        "{shown}"
    );
    for (sample, cause) in [
        (payload(&bad[0]), "1990"),
        (r#"{"v": 1000}"#.to_owned(), "overflow"),
    ] {
        let ran = ctl(&cluster, &["test", "t", "t/1", &sample]).await;
        assert!(ran.code == Some(1) && ran.stderr.contains(cause), "{ran:?}");
    }
    assert_eq!(server.texts(sql).await.len(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_payload_is_dropped_and_counted_as_sent() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute("CREATE TABLE j (id serial, topic text, json jsonb)")
        .await;
    let added = add_connector(&cluster, definition("j", &server.url())).await;
    assert!(
        added["remarks"]
            .to_string()
            .contains("no JSON becomes a dead letter"),
        "{added}"
    );
    publish(
        &cluster,
        "j/1",
        &[
            "ON",
            r#"{"model":"A7\u0000"}"#,
            "{\"value\":15}\0",
            r#"{"t":nan}"#,
        ],
    )
    .await;
    server
        .shows(
            "SELECT json FROM j ORDER BY id",
            &[r#"{"value": 15}"#, r#"{"t": null}"#],
        )
        .await;
    dead_letters(&cluster, 1, "j", 2).await;

    // A mapping can ask for the NULL.
    server
        .execute("CREATE TABLE m (topic text, json jsonb)")
        .await;
    let mapping = json!({"columns": {"topic": {"message": "topic"}, "json": {"message": "json"}}});
    let added = add_connector(&cluster, mapped("m", &server.url(), &mapping)).await;
    assert!(
        added["remarks"].to_string().contains("stores NULL"),
        "{added}"
    );
    publish(&cluster, "m/1", &["ON"]).await;
    server
        .shows("SELECT topic, json FROM m", &["m/1|NULL"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_keeps_the_latest_value_of_each_member_that_a_condition_selects() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute("CREATE TABLE t (device text, name text, v float)")
        .await;
    let columns = json!({"device": {"level": 2}, "name": {"message": "key"}, "v": {"element": ""}});
    let mapping =
        json!({"each": "/values", "when": {"element": "", "above": "0"}, "columns": columns});
    let mut definition = mapped("t", &server.url(), &mapping);
    definition["settings"] = json!({"on_conflict": "update"});
    assert!(
        refusal_of(&cluster, &definition)
            .await
            .contains("without quotes")
    );
    definition["mapping"]["when"]["above"] = json!(0);
    assert!(
        refusal_of(&cluster, &definition)
            .await
            .contains("needs a primary key")
    );
    server
        .execute("ALTER TABLE t ADD PRIMARY KEY (device, name)")
        .await;
    add_connector(&cluster, definition).await;

    done(&cluster, &["pause", "t"]).await;
    let values = [r#"{"t":1,"h":2}"#, r#"{"t":3,"h":nan}"#, r#"{"t":-1}"#];
    publish(
        &cluster,
        "t/7",
        &values.map(|it| format!(r#"{{"values":{it}}}"#)),
    )
    .await;
    done(&cluster, &["resume", "t"]).await;
    let sql = "SELECT * FROM t ORDER BY name";
    server.shows(sql, &["7|h|2", "7|t|3"]).await;
    publish(&cluster, "t/7", &[r#"{"values":{"h":4}}"#]).await;
    server.shows(sql, &["7|h|4", "7|t|3"]).await;
    let list = done(&cluster, &["list"]).await;
    assert!(list.contains("no row of 1 of the sent"), "{list}");
}
