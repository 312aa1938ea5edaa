//! Tables whose errors point the wrong way, and commands that must do what their user means.

use serde_json::{Value, json};

use super::mapping::mapped;
use super::{cluster_and_server, ctl, done, publish};
use crate::connectors::runner::publish_all;
use crate::connectors::{add_connector, connector_when, dead_letters, error_with, refusal_of};
use crate::streams::add_stream;

fn whole_payload(name: &str, url: &str) -> Value {
    mapped(name, url, &json!({"columns": {"v": {"field": ""}}}))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_row_blocks_nobody_and_a_broken_table_makes_no_dead_letters() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute(
            "CREATE TABLE t (id smallserial PRIMARY KEY, v int);
            CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                IF new.v = -1 THEN RAISE EXCEPTION 'below zero' USING ERRCODE = '45000'; END IF;
                IF new.v = -2 THEN INSERT INTO nowhere VALUES (1); END IF;
                RETURN new; END $$;
            CREATE TRIGGER g BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION f()",
        )
        .await;
    let added = add_connector(&cluster, whole_payload("t", &server.url())).await;
    assert!(
        added["remarks"].to_string().contains("no unique key"),
        "{added}"
    );
    publish(&cluster, "t/1", &["-1"]).await;
    assert_eq!(
        error_with(&cluster, 1, "t", "no other yet").await["state"],
        "held"
    );
    publish(&cluster, "t/1", &["1", "-2", "2"]).await;
    let sql = "SELECT v FROM t ORDER BY id";
    server.shows(sql, &["1", "2"]).await;
    dead_letters(&cluster, 1, "t", 2).await;

    server.execute("SELECT setval('t_id_seq', 32767)").await;
    publish(&cluster, "t/1", &["3", "4"]).await;
    error_with(&cluster, 1, "t", "2200H").await;
    server.execute("ALTER TABLE t ADD CONSTRAINT never CHECK (v IS NULL) NOT VALID; SELECT setval('t_id_seq', 1000)").await;
    error_with(&cluster, 1, "t", "23514").await;
    server.execute("ALTER TABLE t DROP CONSTRAINT never").await;
    server.shows(sql, &["1", "2", "3", "4"]).await;
    dead_letters(&cluster, 1, "t", 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_needs_too_many_locks_arrives_in_parts() {
    let Some((cluster, mut server)) = cluster_and_server(1).await else {
        return;
    };
    server.configure("max_connections = 10\nmax_locks_per_transaction = 10");
    server.stop();
    server.run().await;
    server
        .execute("CREATE TABLE t (v int) PARTITION BY LIST (v)")
        .await;
    server
        .execute(
            "DO $$ BEGIN FOR n IN 1..1200 LOOP
                EXECUTE format('CREATE TABLE p%s PARTITION OF t FOR VALUES IN (%s)', n, n); COMMIT; END LOOP; END $$",
        )
        .await;
    add_connector(&cluster, whole_payload("t", &server.url())).await;
    done(&cluster, &["pause", "t"]).await;
    publish_all(
        &cluster.connect(1, "p").open().await,
        (1..=1_200).map(|it| it.to_string()),
    )
    .await;
    done(&cluster, &["resume", "t"]).await;
    let row = connector_when(&cluster, 1, "t", "all sent", |row| row["sent"] == 1_200).await;
    assert!(row["last_error"].to_string().contains("53200"), "{row}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rewind_works_with_any_key_and_skips_nothing_for_a_unix_time() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute("CREATE TABLE t (v int, UNIQUE (v) DEFERRABLE INITIALLY DEFERRED)")
        .await;
    add_stream(&cluster, "s", "t/#").await;
    let mut definition = whole_payload("t", &server.url());
    definition["stream"] = json!("s");
    for (filter, cause) in [
        ("u/#", "keeps only"),
        ("$queue/t/#", "for subscriptions"),
        ("$delayed/#", "when it is due"),
    ] {
        let mut never = definition.clone();
        never["topics"] = json!([filter]);
        let refusal = refusal_of(&cluster, &never).await;
        assert!(refusal.contains(cause), "{refusal}");
    }
    let stream = json!({"name": "never", "topics": ["$exclusive/t"]});
    let refusal = cluster
        .node(1)
        .http()
        .post("/api/v1/streams", &stream)
        .await;
    assert!(refusal.body.contains("no message can match"), "{refusal:?}");

    add_connector(&cluster, definition).await;
    publish(&cluster, "t/1", &["1", "2"]).await;
    let sql = "SELECT v FROM t ORDER BY v";
    server.shows(sql, &["1", "2"]).await;
    server.execute("DELETE FROM t WHERE v = 1").await;
    done(&cluster, &["pause", "t"]).await;
    publish(&cluster, "t/1", &["3"]).await;
    let hour_ago = jiff::Timestamp::now().as_second() - 3_600;
    let ran = ctl(&cluster, &["rewind", "t", "--to", "20261224190000"]).await;
    assert!(ran.stderr.contains("write latest"), "{ran:?}");
    for place in [999, hour_ago + 7_200] {
        let skipped = done(&cluster, &["rewind", "t", "--to", &place.to_string()]).await;
        assert!(skipped.contains("message 4."), "{skipped}");
    }
    let rewound = done(&cluster, &["rewind", "t", "--to", &hour_ago.to_string()]).await;
    assert!(rewound.contains("message 1."), "{rewound}");
    done(&cluster, &["resume", "t"]).await;
    server.shows(sql, &["1", "2", "3"]).await;
    dead_letters(&cluster, 1, "t", 0).await;

    let http = cluster.node(1).http();
    let page = http
        .json(&format!("/api/v1/streams/s/messages?from={hour_ago}"))
        .await;
    assert_eq!(page["items"].as_array().map(Vec::len), Some(3), "{page}");
    let url = format!("http://{}", cluster.node(1).http_address());
    for (place, code) in [(20_261_224_190_000, 1), (999, 0), (hour_ago, 0)] {
        let seek = [
            "ctl",
            "stream",
            "seek",
            "s",
            "--group",
            "g",
            "--to",
            &place.to_string(),
        ];
        let ran = raftmq_cluster_tests::run_program(&seek, &[("RAFTMQ_URL", &url)]).await;
        assert_eq!(ran.code, Some(code), "{ran:?}");
    }
    let mut worker = cluster.connect(1, "worker").open().await;
    worker.subscribed("$share/g/$stream/s", 1).await;
    assert_eq!(
        worker
            .next_message(raftmq_cluster_tests::START)
            .await
            .payload,
        "1"
    );
    let mut reader = cluster.connect(1, "reader").persistent().open().await;
    reader
        .subscribed(&format!("$stream/s@{hour_ago}000"), 1)
        .await;
    assert_eq!(
        reader
            .next_message(raftmq_cluster_tests::START)
            .await
            .payload,
        "1"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_dead_letters_are_sent_again_or_discarded() {
    let Some((cluster, server)) = cluster_and_server(3).await else {
        return;
    };
    server
        .execute("CREATE TABLE t (v int CONSTRAINT small CHECK (v < 10))")
        .await;
    add_connector(&cluster, whole_payload("t", &server.url())).await;
    done(&cluster, &["set", "t", "--set", "retry_dead_letters=false"]).await;
    publish(&cluster, "t/1", &["11", "12", "13", "14", "15", "1"]).await;
    let waiting = async |count| {
        let letters = dead_letters(&cluster, 2, "t", count).await;
        Value::from_iter(
            letters
                .iter()
                .map(|it| json!([it["number"], it["payload"]])),
        )
    };
    waiting(5).await;
    server.execute("ALTER TABLE t DROP CONSTRAINT small").await;
    done(&cluster, &["discard", "t", "2", "5"]).await;
    assert_eq!(waiting(3).await, json!([[1, "11"], [3, "13"], [4, "14"]]));
    let again = ctl(&cluster, &["resend", "t", "2"]).await;
    assert!(
        again.stderr.contains("no dead letter with the number 2"),
        "{again:?}"
    );

    done(&cluster, &["resend", "t", "3"]).await;
    let sql = "SELECT v FROM t ORDER BY v";
    server.shows(sql, &["1", "13"]).await;
    assert_eq!(waiting(2).await, json!([[4, "14"], [6, "11"]]));
    let row = connector_when(&cluster, 3, "t", "two letters", |row| {
        row["dead_letters"] == 2
    })
    .await;
    assert_eq!(row["dead_letters_total"], 5);
    done(&cluster, &["resend", "t"]).await;
    server.shows(sql, &["1", "11", "13", "14"]).await;
    waiting(0).await;
}
