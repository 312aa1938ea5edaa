//! Mappings into the user's own table, and the messages that it refuses.

use serde_json::{Value, json};

use super::{cluster_and_server, definition, done, publish};
use crate::connectors::{add_connector, connector_when, dead_letters, error_with};

pub(super) fn mapped(name: &str, url: &str, mapping: &Value) -> Value {
    let mut definition = definition(name, url);
    definition["mapping"] = mapping.clone();
    definition
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mapping_fills_columns_of_many_types_with_a_row_for_each_element() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    // COPY refuses the second table, so it gets parameters.
    server
        .execute(
            r#"CREATE TYPE site AS ENUM ('north'); CREATE DOMAIN instant AS timestamp;
            CREATE TABLE open (id serial, device integer NOT NULL, site site, at instant, value numeric, "Note" varchar(20),
                tags text[], raw jsonb, ok boolean, place smallint);
            CREATE TABLE guarded (LIKE open INCLUDING ALL);
            ALTER TABLE guarded ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
            CREATE POLICY few ON guarded USING (device < 8);
            CREATE FUNCTION few() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'few'; END$$;
            CREATE TRIGGER few BEFORE INSERT ON open FOR EACH ROW WHEN (new.device = 8) EXECUTE FUNCTION few()"#,
        )
        .await;
    let mapping = json!({
        "each": "/readings",
        "when": [{"level": -1, "equals": "data"}, {"element": "/v", "at_least": 0}],
        "columns": {
            "device": {"level": 2},
            "site": {"constant": "north"},
            "at": {"element": "/t", "else": {"field": "/t"}},
            "value": {"element": "/v"},
            "Note": {"element": "/note"},
            "tags": {"field": "/tags"},
            "raw": {"element": "/note"},
            "ok": {"element": "/ok"},
            "place": {"message": "index"},
        },
    });
    let payload = r#"{"t": 1798135200, "tags": ["a,b", "\"", null], "readings": [
        {"v": 0.12345678901234567890123, "note": "'); --\t\\N", "ok": true},
        {"v": -1},
        {"v": "2", "t": 1798135201500, "ok": 0},
        {"v": 3e2, "t": "2026-12-24T19:00:02+01:00", "note": {"a": 1}}]}"#;
    for (table, refusal) in [("open", "P0001"), ("guarded", "row-level security")] {
        add_connector(&cluster, mapped(table, &server.url(), &mapping)).await;
        publish(&cluster, &format!("{table}/7/status"), &["no JSON"]).await;
        let too_long = r#"{"readings": [{"v": 1}, {"v": 1, "note": "twenty-one characters"}]}"#;
        publish(&cluster, &format!("{table}/7/data"), &[too_long, payload]).await;
        let sql = format!(
            r#"SELECT device, site, at, value, "Note", tags, raw, ok, place FROM {table} ORDER BY id"#
        );
        let first = r#"7|north|2026-12-24 18:00:00|0.12345678901234567890123|'); --TAB\N|{"a,b","\"",NULL}|"'); --\t\\N"|t|0"#;
        let rows = [
            &first.replace("TAB", "\t"),
            r#"7|north|2026-12-24 18:00:01.5|2|NULL|{"a,b","\"",NULL}|NULL|f|2"#,
            r#"7|north|2026-12-24 18:00:02|300|{"a": 1}|{"a,b","\"",NULL}|{"a": 1}|NULL|3"#,
        ];
        server.shows(&sql, &rows).await;
        publish(&cluster, &format!("{table}/8/data"), &[payload]).await;
        publish(&cluster, &format!("{table}/7/data"), &[payload]).await;
        let letters = dead_letters(&cluster, 1, table, 2).await;
        assert!(
            letters[1]["reason"].to_string().contains(refusal),
            "{letters:?}"
        );
        assert!(
            letters[0]["reason"].to_string().contains("too long"),
            "{letters:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_messages_become_dead_letters_and_can_be_sent_again() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute(
            "CREATE TABLE known (v integer PRIMARY KEY); INSERT INTO known VALUES (1), (2), (3), (4), (500);
            CREATE TABLE t (id serial, v integer NOT NULL UNIQUE CONSTRAINT small CHECK (v < 100)
                CONSTRAINT listed REFERENCES known DEFERRABLE INITIALLY DEFERRED)",
        )
        .await;
    add_connector(
        &cluster,
        mapped(
            "t",
            &server.url(),
            &json!({"columns": {"v": {"field": ""}}}),
        ),
    )
    .await;
    done(&cluster, &["set", "t", "--set", "retry_dead_letters=false"]).await;
    // The pause puts them into one batch.
    done(&cluster, &["pause", "t"]).await;
    publish(
        &cluster,
        "t/1",
        &["1", "500", "{", "2", "2", "\"x\"", "null", "9", "3"],
    )
    .await;
    done(&cluster, &["resume", "t"]).await;
    let sql = "SELECT v FROM t ORDER BY id";
    server.shows(sql, &["1", "2", "3"]).await;
    let letters = dead_letters(&cluster, 1, "t", 6).await;
    for (letter, named) in letters.iter().zip([
        "small", "not JSON", "t_v_key", "integer", "not-null", "listed",
    ]) {
        assert!(
            letter["reason"].to_string().contains(named),
            "{named}: {letter}"
        );
    }

    server
        .execute("ALTER TABLE t DROP CONSTRAINT small, DROP CONSTRAINT listed")
        .await;
    done(&cluster, &["resend", "t"]).await;
    server.shows(sql, &["1", "2", "3", "500", "9"]).await;
    dead_letters(&cluster, 1, "t", 4).await;

    done(&cluster, &["set", "t", "--set", "on_conflict=skip"]).await;
    done(&cluster, &["resend", "t"]).await;
    dead_letters(&cluster, 1, "t", 3).await;
    server.shows(sql, &["1", "2", "3", "500", "9"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_table_holds_the_messages_until_it_fits_again() {
    let Some((cluster, server)) = cluster_and_server(1).await else {
        return;
    };
    server
        .execute("CREATE TABLE t (sequence bigint, payload bytea)")
        .await;
    add_connector(&cluster, definition("t", &server.url())).await;
    publish(&cluster, "t/1", &["1"]).await;
    server.shows("SELECT sequence FROM t", &["1"]).await;

    server
        .execute("TRUNCATE t; ALTER TABLE t ADD site text NOT NULL")
        .await;
    publish(&cluster, "t/1", &["2"]).await;
    error_with(&cluster, 1, "t", "is NOT NULL and gets no value").await;
    server.execute("ALTER TABLE t DROP site").await;
    server.shows("SELECT sequence FROM t", &["2"]).await;

    // A double has the size of a bigint, so the server would take its bytes without an error.
    server
        .execute("ALTER TABLE t ALTER sequence TYPE double precision")
        .await;
    publish(&cluster, "t/1", &["3"]).await;
    server
        .shows("SELECT sequence FROM t ORDER BY 1", &["2", "3"])
        .await;
    let row = connector_when(&cluster, 1, "t", "no lag", |row| row["lag"] == 0).await;
    assert_eq!(row["dead_letters"], 0);
}
