//! A name reaches the API as it is, and looks like no other name.

use raftmq_cluster_tests::{Browser, Cluster, Page, SOON};
use serde_json::{Value, json};

use super::accounts::{act, add, confirm, fill};
use super::{base, dashboard, pictures, view};

async fn texts(page: &Page, selector: &str) -> Value {
    let all = format!("[...document.querySelectorAll({selector:?})].map((one) => one.textContent)");
    page.try_value(&all).await.expect("texts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blanks_are_marked_and_an_action_hits_the_chosen_name() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let mut clients = Vec::new();
    for id in [
        "dev 1",
        "dev  1",
        " dev 1",
        " ",
        "dev\u{a0}1",
        r"dev\u{a0}1",
        "❤️",
    ] {
        clients.push(cluster.connect(1, id).open().await);
    }
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "clients").await;
    page.wait_for_text(".foot", "7 rows", SOON).await;
    let shown = [
        r"\u{20}",
        r"\u{20}dev 1",
        r"dev\u{20}\u{20}1",
        "dev 1",
        r"dev\\u{a0}1",
        r"dev\u{a0}1",
        "❤️",
    ];
    assert_eq!(texts(&page, "td a.client").await, json!(shown));
    pictures(&page, "blanks").await;

    for filter in ["a/cmd", "a/cmd "] {
        clients[0].subscribed(filter, 1).await;
    }
    view(&page, "subscriptions").await;
    page.wait_for_text(".foot", "2 rows", SOON).await;
    page.click("tbody tr:last-child [data-action=unsubscribe]", SOON)
        .await;
    confirm(&page, r"no longer subscribes to a/cmd\u{20}.").await;
    let left = http.json("/api/v1/subscriptions").await;
    assert_eq!(left[0]["topic"], "a/cmd");

    let lamp = clients[0].publish_retained("t/lamp", 1, "on").await;
    lamp.expect("a PUBACK");
    view(&page, "publish").await;
    page.click("[name=retain]", SOON).await;
    page.submit("[name=topic]", "t/lamp ", SOON).await;
    page.click("[data-action=anyway]", SOON).await;
    page.wait_for_text(".said", r"Published to t/lamp\u{20}", SOON)
        .await;
    let retained = http.json("/api/v1/retains").await;
    assert_eq!(retained["items"][0]["topic"], "t/lamp");

    // A text field would drop the line break.
    let address = format!("{}/dashboard/#/clients?id=dev7%0A", base(&cluster, 1));
    page.go(&address).await;
    page.click("[data-action=ban]", SOON).await;
    confirm(&page, r"dev7\n is banned").await;
    assert_eq!(http.json("/api/v1/banned").await[0]["who"], "dev7\n");
    page.wait_for_text(".notice.warn [data-action=lift]", "Lift", SOON)
        .await;

    add(&page, "streams", "plant").await;
    fill(&page, "topics", "plant/+/temp ").await;
    act(&page, "confirm").await;
    page.wait_for_text("dialog .notice", r"“plant/+/temp\u{20}”", SOON)
        .await;
    assert_eq!(http.get("/api/v1/streams/plant").await.status, 404);
    confirm(&page, "The stream plant was added").await;
    let stream = http.json("/api/v1/streams/plant").await;
    assert_eq!(stream["topics"], json!(["plant/+/temp "]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_messages_of_one_moment_each_have_their_payload() {
    let cluster = Cluster::start(1).await;
    let http = cluster.node(1).http();
    let publisher = cluster.connect(1, "burst").open().await;
    let burst = (0..20).map(|number| publisher.publish("$delayed/600/t", 1, "x".repeat(number)));
    futures::future::try_join_all(burst).await.expect("PUBACKs");
    let listed = http.json("/api/v1/delayed_publishs").await;
    let items = listed["items"].as_array().expect("items");
    assert_eq!(items.len(), 20);
    for item in items {
        let (due, id) = (&item["expired_time"], &item["id"]);
        let path = format!("/api/v1/delayed_publishs/detail?topic=t&expired_time={due}&id={id}");
        assert_eq!(http.json(&path).await["payload_len"], item["payload_len"]);
    }
}
