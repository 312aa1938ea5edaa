//! The life of a connector on the dashboard: tested, added, watched, changed and removed.

use raftmq_cluster_tests::{Browser, Cluster, SOON, START};
use serde_json::json;

use super::streams::{CONFIRM, fits_phone_and_desktop};
use super::{HOSTILE, dashboard, view};
use crate::connectors::http_target;

const TYPED_URL: &str =
    "document.querySelector('dialog [name=url]').dispatchEvent(new Event('input'))";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connector_is_tested_added_watched_changed_and_removed() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let (server, url) = http_target(&cluster).await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text("nav", "Connectors", START).await;
    view(&page, "connectors").await;
    page.click("[data-action=add]", SOON).await;
    page.fill("dialog [name=url]", &url, SOON).await;
    page.try_value(TYPED_URL).await.expect("an event");
    for (name, text) in [
        ("name", "hook"),
        ("topics", "house/#\n"),
        ("secret_token", "s3cret"),
        ("setting_retry_dead_letters", "false"),
        ("sample_topic", "house/kitchen"),
        ("sample_payload", "21.5"),
    ] {
        page.fill(&format!("dialog [name={name}]"), text, SOON)
            .await;
    }
    page.click("form > .folded:last-of-type summary", SOON)
        .await;
    server.answer(401);
    page.click("[data-action=connect]", SOON).await;
    page.wait_for_text("dialog .result", "401", START).await;
    page.click("[data-action=dry-run]", SOON).await;
    page.wait_for_text("dialog .result", "\"payload\": \"21.5\"", SOON)
        .await;
    page.fill("dialog [name=setting_payload]", "json", SOON)
        .await;
    page.fill("dialog [name=sample_payload]", "9007199254740993", SOON)
        .await;
    page.click("[data-action=dry-run]", SOON).await;
    page.wait_for_text("dialog .result", ": 9007199254740993", SOON)
        .await;
    page.fill("dialog [name=setting_payload]", "", SOON).await;
    fits_phone_and_desktop(&page, "connector-form").await;
    server.answer(200);
    page.click(CONFIRM, SOON).await;
    page.wait_for_text("[data-connector=hook]", "Running", START)
        .await;

    server.reject(&["harmed"]);
    let publisher = cluster.connect(1, "thermometer").open().await;
    for payload in [HOSTILE, "shut"] {
        let published = publisher.publish("house/door", 1, payload).await;
        published.expect("a PUBACK");
    }
    page.wait_for_text(
        "[data-connector=hook] [data-label='Dead letters']",
        "1",
        START,
    )
    .await;
    server.reject(&[]);
    server.answer(503);
    publisher
        .publish("house/kitchen", 1, "21.5")
        .await
        .expect("a PUBACK");
    page.wait_for_text("[aria-label=Connectors] .notice.warn", "503", START)
        .await;
    page.wait_for_text("[data-connector=hook] [data-label=Lag]", "1", SOON)
        .await;
    fits_phone_and_desktop(&page, "connectors").await;

    page.click("[data-connector=hook] a", SOON).await;
    page.wait_for_text("[data-letter='1']", HOSTILE, SOON).await;
    fits_phone_and_desktop(&page, "connector").await;
    server.answer(200);
    page.click("[data-action=resend]", SOON).await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".empty", "no dead letters", START).await;

    page.click("[data-action=change]", SOON).await;
    page.submit("dialog [name=setting_payload]", "json", SOON)
        .await;
    page.wait_for_text("[aria-label=Definition]", "payload = json", START)
        .await;
    let row = cluster.node(1).http().json("/api/v1/connectors/hook").await;
    assert_eq!(row["definition"]["topics"], json!(["house/#"]));
    assert_eq!(
        server
            .log()
            .last()
            .and_then(|it| it.header("authorization")),
        Some("Bearer s3cret")
    );
    page.click("[data-action=pause]", SOON).await;
    page.wait_for_text("[aria-label=State] .badge", "Paused", START)
        .await;
    page.click("[data-action=rewind]", SOON).await;
    page.submit("dialog [name=to]", "-1h", SOON).await;
    page.wait_for_text(".said", "continues with message 1", START)
        .await;

    page.click("[data-action=remove]", SOON).await;
    page.wait_for_text("dialog[open]", "All nodes delete 3 unsent messages", SOON)
        .await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".empty", "This cluster has no connectors", START)
        .await;
    assert_eq!(
        page.try_value("window.harmed === undefined").await,
        Ok(true.into())
    );
    // The browser logs the refused test, and a poll that follows the removal.
    let errors = page.errors();
    assert!(
        errors
            .iter()
            .all(|error| error.contains("409") || error.contains("404")),
        "{errors:?}"
    );
}
