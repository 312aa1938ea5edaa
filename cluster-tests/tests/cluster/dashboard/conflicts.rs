//! Two operators change one object, and neither undoes the change of the other.

use raftmq_cluster_tests::{Browser, Cluster, Http, Page, SOON, Setup};
use serde_json::{Value, json};

use super::accounts::{act, add, choose, confirm, fill};
use super::streams::fits_phone_and_desktop;
use super::{dashboard, view};
use crate::accounts::create;
use crate::connectors::http_target;

const ROLE: &str = "/api/v1/accounts/roles/device";

async fn conflict(page: &Page, difference: &str) {
    act(page, "confirm").await;
    page.wait_for_text("dialog[open] .notice", difference, SOON)
        .await;
}

async fn rules(http: &Http) -> Vec<String> {
    let role = http.json(ROLE).await;
    let in_words = |rule: &Value| {
        let fields = ["allow", "action", "topic", "priority"].map(|name| rule[name].to_string());
        fields.join(" ").replace('"', "")
    };
    Vec::from_iter(
        role["rules"]
            .as_array()
            .expect("rules")
            .iter()
            .map(in_words),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_keeps_the_deny_of_a_colleague_and_the_order_of_its_rules() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let http = cluster.node(1).http();
    let first = json!([
        {"action": "publish", "topic": "dev/keys", "allow": false},
        {"action": "publish", "topic": "dev/#"},
        {"action": "subscribe", "topic": "k/#"},
    ]);
    create(&cluster, "roles", json!({"name": "device", "rules": first})).await;
    let ann = dashboard(&browser, &cluster, 1).await;
    let bob = dashboard(&browser, &cluster, 1).await;
    for page in [&ann, &bob] {
        view(page, "roles").await;
        choose(page, "data-role=device", "edit").await;
    }
    fill(&bob, "effect", "false").await;
    confirm(&bob, "was changed").await;
    fill(&ann, "priority", "5").await;
    ann.fill("dialog[open] [name=topic]", "dev/+/keys", SOON)
        .await;
    conflict(&ann, "now Deny subscribe k/#").await;
    fits_phone_and_desktop(&ann, "conflict").await;
    confirm(&ann, "was changed").await;
    let expected = [
        "false subscribe k/# 5",
        "false publish dev/+/keys 0",
        "true publish dev/# 0",
        "false receive k/# 0",
    ];
    assert_eq!(rules(http).await, expected);

    choose(&ann, "data-role=device", "edit").await;
    for (topic, effect) in [("dev/late", "false"), ("s-%u/#", "true")] {
        act(&ann, "add-rule").await;
        ann.wait_for(
            "!document.querySelector('dialog[open] form').checkValidity()",
            SOON,
        )
        .await;
        fill(&ann, "topic", topic).await;
        fill(&ann, "effect", effect).await;
    }
    confirm(&ann, "never applies").await;
    ann.wait_for_text(".said", "only as a whole level", SOON)
        .await;

    choose(&ann, "data-role=device", "edit").await;
    fill(&ann, "priority", "7").await;
    let removal = json!({"remove_rules": [{"action": "publish", "topic": "s-%u/#"}]});
    assert_eq!(http.patch(ROLE, &removal).await.status, 200);
    conflict(&ann, "Delete its row, or it comes back").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_and_a_connector_keep_the_topics_of_both_operators() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let (_server, url) = http_target(&cluster).await;
    let page = dashboard(&browser, &cluster, 1).await;
    add(&page, "streams", "plant").await;
    fill(&page, "topics", "a").await;
    confirm(&page, "was added").await;
    let connector = json!({"name": "hook", "url": url, "topics": ["a"]});
    let added = http.post("/api/v1/connectors", &connector).await;
    assert_eq!(added.status, 200, "{added:?}");

    for (kind, name, topics) in [
        ("stream", "plant", "/topics"),
        ("connector", "hook", "/definition/topics"),
    ] {
        view(&page, &format!("{kind}s")).await;
        page.click(&format!("[data-{kind}={name}] a"), SOON).await;
        page.click("[data-action=change]", SOON).await;
        fill(&page, "topics", "a\nmine").await;
        let path = format!("/api/v1/{kind}s/{name}");
        let answer = change(http, &path, &json!({"topics": ["a", "theirs"]})).await;
        assert_eq!(answer, 200);
        conflict(&page, "topics: now theirs").await;
        confirm(&page, "was changed").await;
        let row = http.json(&path).await;
        assert_eq!(row.pointer(topics), Some(&json!(["a", "theirs", "mine"])));
    }
}

/// The status of a partial change.
async fn change(http: &Http, path: &str, body: &Value) -> u16 {
    if path.contains("/streams/") {
        return http.put_json(path, body).await.status;
    }
    http.patch(path, body).await.status
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_the_changes_that_name_one_version_only_one_is_made() {
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
    let (_server, url) = http_target(&cluster).await;
    for kind in ["roles", "groups", "users"] {
        create(&cluster, kind, json!({"name": "one"})).await;
    }
    let http = cluster.node(1).http();
    let stream = json!({"name": "one", "topics": ["a"]});
    assert_eq!(http.post("/api/v1/streams", &stream).await.status, 200);
    let connector = json!({"name": "one", "topics": ["a"], "url": url});
    let added = http.post("/api/v1/connectors", &connector).await;
    assert_eq!(added.status, 200);

    for kind in [
        "accounts/roles",
        "accounts/groups",
        "accounts/users",
        "streams",
        "connectors",
    ] {
        let path = format!("/api/v1/{kind}/one");
        let read = http.get(&path).await;
        let version = read.header("etag").expect("a version");
        let changes = cluster.nodes().iter().map(async |node| {
            let own = node.id().to_string();
            let body = if kind.starts_with("accounts") {
                json!({"text_name": own})
            } else {
                json!({"topics": ["a", own]})
            };
            change(&node.http().if_match(version), &path, &body).await
        });
        let statuses = futures::future::join_all(changes).await;
        let made = statuses.iter().filter(|status| **status == 200).count();
        assert_eq!(made, 1, "{kind}: {statuses:?}");
        let late = http.if_match(version).delete(&path).await;
        assert_eq!(late.json()["code"], "version_changed", "{kind}");
        assert_eq!(late.status, 412);
    }
}
