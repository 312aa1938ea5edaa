//! Parameters and fields that an endpoint does not know: deletions refuse them, and other requests name them.

use crate::contract::all;
use crate::world::Setup;

/// A new DELETE endpoint is covered without further work.
#[tokio::test]
async fn no_deletion_overlooks_a_dry_run_and_no_bulk_deletion_a_condition() {
    let world = Setup::default().start().await;
    let document = world.get("/api/v1/openapi.json").await.json();
    let variable = regex::Regex::new(r"\{\w+\}").unwrap();
    let mut bulk_deletions = 0;
    for (path, _, operation) in all(&document).filter(|(_, method, _)| *method == "delete") {
        let mut parameters = operation["parameters"].as_array().into_iter().flatten();
        let mut inputs = vec![
            ("dryRun=true", ""),
            ("dry-run", ""),
            ("", r#"{"dry_run": true}"#),
            ("", "dry_run=true"),
        ];
        if !parameters.any(|parameter| parameter["name"] == "dry_run") {
            inputs.push(("dry_run=true", ""));
        } else if !matches!(
            operation["operationId"].as_str(),
            Some("delete_cluster_node" | "delete_connector")
        ) {
            bulk_deletions += 1;
            inputs.extend([
                ("older_than=1h", ""),
                ("", r#"{"clientid": "a"}"#),
                ("", "[1]"),
                ("", "[]"),
            ]);
        }
        for (query, body) in inputs {
            let url = format!("{}{}?{query}", world.base, variable.replace_all(path, "1"));
            let reply = world.send(world.http.delete(url).body(body)).await;
            let is_refused = reply.status == 400 && reply.body.contains("this request takes no");
            assert!(is_refused, "{path}?{query} {body}: {}", reply.body);
        }
    }
    assert_eq!(bulk_deletions, 8);
}

#[tokio::test]
async fn a_bulk_deletion_accepts_input_that_selects_nothing() {
    let world = Setup::default().start().await;
    for body in ["", "\n", "{ }", "null"] {
        let url = format!("{}/api/v1/clients/offlines?_=1&pretty", world.base);
        let reply = world.send(world.http.delete(url).body(body)).await;
        assert_eq!(
            reply.header("x-ignored-parameters"),
            Some("_,pretty"),
            "{body}"
        );
    }
}

#[tokio::test]
async fn a_deletion_refuses_only_input_that_could_narrow_it() {
    let world = Setup::default().start().await;
    for (request, is_refused) in [
        ("clients/offlines?_like_clientid=t-&_like_username=", false),
        ("clients/offlines?_like_clientid=&_like_username=", true),
        ("clients/offlines?_like_clientid=t-&_sort=clientid", false),
        ("clients/offlines?_sort=created_at&_limit=5", true),
        ("connectors/p?force=true&any=1", false),
        ("streams/s?force=true", false),
    ] {
        let url = format!("{}/api/v1/{request}", world.base);
        let reply = world.send(world.http.delete(url)).await;
        assert_eq!(reply.status == 400, is_refused, "{request}: {}", reply.body);
    }
}

#[tokio::test]
async fn other_requests_name_unknown_parameters_and_fields_as_text() {
    let world = Setup::default().start().await;
    let body =
        r#"{"topic": "a", "payload": "p", "Note": 1, "properties": {"ttl": 5}, "a,\r\nä": 0}"#;
    let reply = world.post("/api/v1/mqtt/publish?x%20y=1", body).await;
    assert_eq!(reply.text(), "ok");
    assert_eq!(
        reply.header("x-ignored-parameters"),
        Some("x%20y,Note,properties.ttl,a%2C%0D%0A%C3%A4")
    );
}
