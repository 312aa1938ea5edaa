//! The life of a stream on the dashboard: added, read, changed, emptied and deleted.

use raftmq_cluster_tests::{Browser, Cluster, Page, SOON};
use serde_json::json;

use super::{HOSTILE, assert_quiet, base, dashboard, pictures, view};

pub(super) const CONFIRM: &str = "dialog[open] [data-action=confirm]";

async fn shows_messages(page: &Page, first: u64, rows: usize) {
    let shown = format!(
        "document.querySelectorAll('[data-sequence]').length === {rows} \
         && document.querySelector('[data-sequence]').dataset.sequence === '{first}'"
    );
    page.wait_for(&shown, SOON).await;
}

pub(super) async fn fits_phone_and_desktop(page: &Page, name: &str) {
    for (width, height) in [(360, 740), (1280, 900)] {
        page.resize(width, height).await;
        let fits = format!("document.documentElement.scrollWidth <= {width}");
        page.wait_for(&fits, SOON).await;
        pictures(page, &format!("{name}-{width}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_is_added_read_changed_emptied_and_deleted() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "streams").await;
    page.click("[data-action=add]", SOON).await;
    page.fill("dialog [name=name]", "house", SOON).await;
    page.fill("dialog [name=topics]", "house/#\ngarden/#\n", SOON)
        .await;
    page.fill("dialog [name=size]", "0.5", SOON).await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text("[data-stream=house]", "0 B of 512 MiB", SOON)
        .await;

    let group = json!({"kind": "group", "name": "workers", "from": "earliest"});
    let answer = http.put_json("/api/v1/streams/house/readers", &group).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    let publisher = cluster.connect(1, "thermometer").open().await;
    for number in 1..=60 {
        let (topic, payload) = match number % 20 {
            0 => ("garden/gate", HOSTILE),
            _ => ("house/kitchen/temperature", "21.5"),
        };
        publisher
            .publish(topic, 1, payload)
            .await
            .expect("a PUBACK");
    }
    page.click("[data-action=refresh]", SOON).await;
    page.wait_for_text("[data-stream=house] [data-label=Messages]", "60", SOON)
        .await;
    fits_phone_and_desktop(&page, "streams").await;

    page.click("[data-stream=house] a", SOON).await;
    page.wait_for_text("[data-reader=workers] [data-label=Lag]", "60", SOON)
        .await;
    page.click("[data-reader=workers] [data-action=group]", SOON)
        .await;
    page.fill("dialog [name=order]", "2", SOON).await;
    fits_phone_and_desktop(&page, "stream-group").await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text("[data-reader=workers]", "Ordered group", SOON)
        .await;
    shows_messages(&page, 1, 50).await;
    page.click(".pager button:last-child", SOON).await;
    shows_messages(&page, 51, 10).await;
    page.click("[data-action=newest]", SOON).await;
    shows_messages(&page, 11, 50).await;
    page.submit("[name=from]", "2020-01-02 03:04:05", SOON)
        .await;
    shows_messages(&page, 1, 50).await;
    page.fill("[name=from]", "21", SOON).await;
    page.submit("[name=topic]", "garden/+", SOON).await;
    shows_messages(&page, 40, 2).await;
    page.wait_for_text("[data-sequence='40']", HOSTILE, SOON)
        .await;
    fits_phone_and_desktop(&page, "stream").await;

    page.click("[data-action=change]", SOON).await;
    page.submit("dialog [name=age]", "1.5", SOON).await;
    page.wait_for_text(".said", "was changed", SOON).await;
    let stream = http.json("/api/v1/streams/house").await;
    let definition = json!([
        stream["topics"],
        stream["max_age_seconds"],
        stream["max_bytes"]
    ]);
    assert_eq!(
        definition,
        json!([["house/#", "garden/#"], 129_600, 512 << 20])
    );

    page.click("[data-action=empty]", SOON).await;
    page.wait_for_text("dialog", "All nodes delete 60 messages", SOON)
        .await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".empty", "No message was found", SOON)
        .await;
    assert_quiet(&page, &base(&cluster, 1));

    page.click("[data-action=delete]", SOON).await;
    page.wait_for_text("dialog", "It has 1 reader", SOON).await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".empty", "This cluster has no streams", SOON)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_loses_unread_messages_is_confirmed_with_their_number() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    crate::streams::add_stream(&cluster, "house", "t").await;
    let group = json!({"kind": "group", "name": "workers", "from": "earliest"});
    http.put_json("/api/v1/streams/house/readers", &group).await;
    let publisher = cluster.connect(1, "camera").open().await;
    for _ in 0..3 {
        assert_eq!(publisher.publish("t", 1, vec![0; 100_000]).await, Ok(0));
    }
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "streams").await;
    page.click("[data-stream=house] a", SOON).await;
    page.click("[data-action=change]", SOON).await;
    page.submit("dialog [name=size]", "0.0001", SOON).await;
    page.wait_for_text(CONFIRM, "Save and lose them", SOON)
        .await;
    page.wait_for_text("dialog", "unread messages", SOON).await;
    fits_phone_and_desktop(&page, "stream-consent").await;
    assert_eq!(
        http.json("/api/v1/streams/house").await["max_bytes"],
        1 << 30
    );
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".said", "was changed", SOON).await;
}
