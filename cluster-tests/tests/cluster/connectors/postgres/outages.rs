//! Tables that refuse good rows for a while. Each row arrives once, without an operator.

use raftmq_cluster_tests::{START, Seed, eventually};
use serde_json::json;

use super::mapping::mapped;
use super::{cluster_and_server, done, publish};
use crate::connectors::{add_connector, connector_when, dead_letters};
use crate::streams::publish_numbers;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_that_takes_only_its_old_rows_causes_no_dead_letter() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute(
            "CREATE TABLE audited (v int PRIMARY KEY); CREATE TABLE audit (v int CONSTRAINT few CHECK (v <= 10));
            CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                INSERT INTO audit VALUES (new.v); RETURN new; END $$;
            CREATE TRIGGER g AFTER INSERT ON audited FOR EACH ROW EXECUTE FUNCTION f();
            CREATE TABLE known (v int PRIMARY KEY); INSERT INTO known SELECT generate_series(1, 10);
            CREATE TABLE keyed (v int PRIMARY KEY REFERENCES known);
            CREATE TABLE parted (v int PRIMARY KEY) PARTITION BY RANGE (v);
            CREATE TABLE early PARTITION OF parted FOR VALUES FROM (1) TO (11)",
        )
        .await;
    let tables = ["audited", "keyed", "parted"];
    let publisher = cluster.connect(1, "device").open().await;
    for table in tables {
        let mut definition = mapped(
            table,
            &server.url(),
            &json!({"columns": {"v": {"field": ""}}}),
        );
        definition["settings"] = json!({"on_conflict": "skip"});
        add_connector(&cluster, definition).await;
        // The device repeats some readings, which the table would skip.
        for last in [15, 300] {
            publish_numbers(&publisher, table, 1..=last).await;
        }
    }
    // The verdict follows 256 probes, one after the other. On a busy machine each takes up to 0.2 s.
    let http = cluster.node(1).http();
    eventually("each table refuses all messages", 3 * START, async || {
        for table in tables {
            let row = http
                .try_json(&format!("/api/v1/connectors/{table}"))
                .await?;
            if !row["last_error"]
                .to_string()
                .contains("refuses all messages")
            {
                return Err(row.to_string());
            }
        }
        Ok(())
    })
    .await;
    server
        .execute(
            "ALTER TABLE audit DROP CONSTRAINT few; INSERT INTO known SELECT generate_series(11, 300);
            CREATE TABLE late PARTITION OF parted DEFAULT",
        )
        .await;
    for table in tables {
        let row = connector_when(&cluster, 1, table, "no lag", |row| row["lag"] == 0).await;
        assert_eq!(row["dead_letters_total"], 0, "{row}");
        server
            .shows(&format!("SELECT count(*) FROM {table}"), &["300"])
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_good_row_arrives_once_after_wrong_guesses_and_a_takeover() {
    let Some((mut cluster, server)) = cluster_and_server(3).await else {
        return;
    };
    let mut seed = Seed::new();
    let unlucky = Vec::from_iter((0..3).map(|_| (1 + seed.below(90)).to_string())).join(", ");
    let table = format!(
        "CREATE TABLE t (id serial, v int CHECK (v % 51 <> 0) CONSTRAINT passing CHECK (v NOT IN ({unlucky})))"
    );
    server.execute(&table).await;
    add_connector(
        &cluster,
        mapped(
            "t",
            &server.url(),
            &json!({"columns": {"v": {"field": ""}}}),
        ),
    )
    .await;
    publish_numbers(&cluster.connect(1, "device").open().await, "t", 1..=100).await;
    server.shows("SELECT max(v) FROM t", &["100"]).await;
    let runner = crate::connectors::runner_of(&cluster, 1, "t").await;
    server
        .execute("ALTER TABLE t DROP CONSTRAINT passing")
        .await;
    tokio::time::sleep(std::time::Duration::from_millis(seed.below(1_500) as u64)).await;
    cluster.node_mut(runner).kill9();
    dead_letters(&cluster, cluster.others(runner)[0], "t", 1).await;
    server
        .shows("SELECT count(*), count(DISTINCT v) FROM t", &["99|99"])
        .await;
    let overtaken = format!(
        "SELECT count(*) FROM t a, t b WHERE a.v < b.v AND a.id > b.id AND a.v NOT IN ({unlucky})"
    );
    server.shows(&overtaken, &["0"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_replaces_an_older_value_and_never_a_newer_one() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server.execute("CREATE TABLE t (k int PRIMARY KEY, v int CONSTRAINT passing CHECK (v < 10) CHECK (v < 99))").await;
    let mapping = json!({"each": "", "columns": {"k": {"message": "key"}, "v": {"element": ""}}});
    let mut definition = mapped("t", &server.url(), &mapping);
    definition["settings"] = json!({"on_conflict": "update"});
    // A batch would write only the last value of each key.
    definition["batch_messages"] = json!(1);
    add_connector(&cluster, definition).await;
    for payloads in [
        [
            r#"{"1": 1, "2": 1, "3": 1}"#,
            r#"{"1": 20, "2": 20, "3": 20, "4": 20}"#,
            r#"{"5": 2}"#,
        ],
        [r#"{"3": 30}"#, r#"{"4": 99}"#, r#"{"02": 3}"#],
    ] {
        publish(&cluster, "t", &payloads).await;
    }
    dead_letters(&cluster, 1, "t", 3).await;
    server
        .execute("ALTER TABLE t DROP CONSTRAINT passing")
        .await;
    dead_letters(&cluster, 1, "t", 1).await;
    server
        .shows("SELECT v FROM t ORDER BY k", &["20", "3", "30", "20", "2"])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dry_run_shows_all_digits() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute("CREATE TABLE t (v numeric, whole jsonb)")
        .await;
    let mapping = json!({"columns": {"v": {"field": "/v"}, "whole": {"field": ""}}});
    add_connector(&cluster, mapped("t", &server.url(), &mapping)).await;
    let number = "123456789012345678901234.567890123456789010";
    let payload = format!("{{\n\"v\": {number}}}");
    for options in [&[][..], &["--no-test"], &["--json"]] {
        let shown = done(
            &cluster,
            &[
                &["set", "t", "--table", "t", "--dry-run", "t/1", &payload],
                options,
            ]
            .concat(),
        )
        .await;
        assert!(
            shown.contains(&format!(r#"{{"v":{number},"whole":{{"v":{number}}}}}"#)),
            "{shown}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_repeats_no_duplicate_and_lets_no_trigger_replace_a_newer_value() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server.execute(
            "CREATE TABLE t (id serial PRIMARY KEY, v int UNIQUE CONSTRAINT passing CHECK (v < 10));
            INSERT INTO t VALUES (1, -1), (2, -2); CREATE TABLE latest AS SELECT 0 AS v;
            CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                UPDATE latest SET v = new.v WHERE new.v < 30; RETURN new; END $$;
            CREATE TRIGGER g AFTER INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()").await;
    add_connector(
        &cluster,
        mapped(
            "t",
            &server.url(),
            &json!({"columns": {"v": {"field": ""}}}),
        ),
    )
    .await;
    // The sequence is behind its table, which makes no message a duplicate.
    let sql = "SELECT v FROM t WHERE v > 0 ORDER BY v";
    publish(&cluster, "t", &["1"]).await;
    server.shows(sql, &["1"]).await;
    publish(&cluster, "t", &["1"]).await;
    dead_letters(&cluster, 1, "t", 1).await;
    publish(&cluster, "t", &["20", "30", "2"]).await;
    server.shows(sql, &["1", "2"]).await;
    server
        .execute("DELETE FROM t WHERE v = 1; ALTER TABLE t DROP CONSTRAINT passing")
        .await;
    // A new run tries all letters in one pass, and 30 last.
    done(&cluster, &["set", "t", "--batch-messages", "9"]).await;
    server.shows(sql, &["2", "30"]).await;
    server.shows("SELECT v FROM latest", &["2"]).await;
    dead_letters(&cluster, 1, "t", 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_of_bad_rows_is_not_probed_row_by_row() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    // Each attempt uses up an id.
    server
        .execute("CREATE TABLE t (id serial, v int CHECK (v > 60))")
        .await;
    let mut definition = mapped(
        "t",
        &server.url(),
        &json!({"columns": {"v": {"field": ""}}}),
    );
    definition["settings"] = json!({"retry_dead_letters": "false"});
    add_connector(&cluster, definition).await;
    done(&cluster, &["pause", "t"]).await;
    publish_numbers(&cluster.connect(1, "device").open().await, "t", 1..=61).await;
    done(&cluster, &["resume", "t"]).await;
    server
        .shows("SELECT v FROM t WHERE id < 2 * 60", &["61"])
        .await;
}
