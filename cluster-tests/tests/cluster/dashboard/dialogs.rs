//! A dialog does what it has shown, and no more.

use raftmq_cluster_tests::{Browser, Cluster, Page, SOON, START, Setup};
use serde_json::json;

use super::accounts::{act, add, confirm, fill};
use super::streams::CONFIRM;
use super::{dashboard, view};
use crate::connectors::http_target;

/// Each change waits until the test calls `release()`.
const HOLD_CHANGES: &str = "{
    const send = fetch;
    const { promise, resolve } = Promise.withResolvers();
    window.release = resolve;
    window.fetch = async (url, request) => { if (request.method === 'POST') await promise; return send(url, request); };
}";

async fn has_dialogs(page: &Page, count: usize) {
    let open = format!("document.querySelectorAll('dialog[open]').length === {count}");
    page.wait_for(&open, SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keyboard_a_double_click_and_back_act_only_as_meant() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let http = cluster.node(1).http();
    let page = dashboard(&browser, &cluster, 1).await;

    page.try_value(HOLD_CHANGES).await.expect("a script");
    add(&page, "users", "ann").await;
    page.press("Enter").await;
    page.wait_for_text(CONFIRM, "Working…", SOON).await;
    page.wait_for(
        "document.querySelector('[data-action=dismiss]').hidden",
        SOON,
    )
    .await;
    page.press("Escape").await;
    page.press("Escape").await;
    has_dialogs(&page, 1).await;
    page.try_value("release()").await.expect("a script");
    page.wait_for_text("dialog .secret", "", SOON).await;
    page.click_by_mouse("[data-action=dismiss]", 2).await;
    page.press("Escape").await;
    page.wait_for_text("dialog[open] .secret", "", SOON).await;
    page.click_by_mouse("[data-action=dismiss]", 1).await;
    has_dialogs(&page, 0).await;

    // Each click reads the user before it opens a dialog.
    let twice = "for (const _ of [1, 2]) document.querySelector('[data-user=ann] button').click()";
    page.wait_for_text("[data-user=ann]", "ann", SOON).await;
    page.try_value(twice).await.expect("clicks");
    act(&page, "remove").await;
    page.wait_for_text(CONFIRM, "Remove the user", SOON).await;
    has_dialogs(&page, 1).await;
    page.try_value("history.back()").await.expect("a step");
    has_dialogs(&page, 0).await;
    assert_eq!(http.get("/api/v1/accounts/users/ann").await.status, 200);

    let ban = json!({"as": "clientid", "who": "thief", "reason": "stolen"});
    assert_eq!(http.post("/api/v1/banned", &ban).await.status, 200);
    view(&page, "bans").await;
    page.click("[data-action=ban]", SOON).await;
    fill(&page, "who", "thief").await;
    act(&page, "confirm").await;
    page.wait_for_text("dialog .notice:has(button)", "stolen", SOON)
        .await;
    assert_eq!(http.json("/api/v1/banned").await[0]["until"], "infinity");
    act(&page, "lift").await;
    has_dialogs(&page, 2).await;
    page.press("Enter").await;
    page.wait_for_text(".said", "was lifted", SOON).await;
    has_dialogs(&page, 0).await;

    page.click("#skip", SOON).await;
    assert_eq!(page.try_value("location.hash").await, Ok(json!("#/bans")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_takes_no_more_than_its_dialog_has_shown() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let publisher = cluster.connect(1, "plant").open().await;
    let retain = async |topic: &str| {
        let published = publisher.publish_retained(topic, 1, "spoiled").await;
        published.expect("a PUBACK");
    };
    retain("north/1").await;
    retain("south/1").await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "retained").await;
    page.submit("[name=topic_filter]", "north/#", SOON).await;
    page.fill("[name=topic_filter]", "", SOON).await;
    page.click("[data-action=purge]", SOON).await;
    page.wait_for_text("dialog", "north/# matches 1 retained", SOON)
        .await;
    retain("north/2").await;
    act(&page, "confirm").await;
    page.wait_for_text("dialog", "there are 2 retained messages now", SOON)
        .await;
    confirm(&page, "Deleted 2 retained messages").await;
    page.submit("[name=topic_filter]", "south/#", SOON).await;
    page.click("[data-topic='south/1'] button", SOON).await;
    act(&page, "delete").await;
    let newer = publisher.publish_retained("south/1", 1, "newer").await;
    newer.expect("a PUBACK");
    act(&page, "confirm").await;
    page.wait_for_text("dialog[open]", "another payload meanwhile", SOON)
        .await;
    act(&page, "dismiss").await;

    let (server, url) = http_target(&cluster).await;
    let settings = json!({"retry_dead_letters": "false"});
    let connector = json!({"name": "hook", "url": url, "topics": ["d"], "settings": settings});
    let added = http.post("/api/v1/connectors", &connector).await;
    assert_eq!(added.status, 200, "{added:?}");
    server.reject(&["spoiled"]);
    let fail = async |count: usize, total: usize| {
        // A target that has taken nothing is not believed that it refuses a message.
        for payload in [vec!["spoiled"; count], vec!["good"]].concat() {
            publisher.publish("d", 1, payload).await.expect("a PUBACK");
        }
        let listed = format!("document.querySelectorAll('[data-letter]').length === {total}");
        page.wait_for(&listed, START).await;
    };
    view(&page, "connectors").await;
    page.click("[data-connector=hook] a", SOON).await;
    fail(2, 2).await;
    page.wait_for_text("[aria-label=State]", "Dead letters2", SOON)
        .await;
    page.click("[data-action=discard]", SOON).await;
    page.wait_for_text("dialog h2", "Discard 2 dead letters?", SOON)
        .await;
    fail(3, 5).await;
    confirm(&page, "deleted 2 dead letters").await;
    page.wait_for_text("[aria-label=State]", "Dead letters3", SOON)
        .await;
}
