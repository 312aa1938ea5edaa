//! The view Topics: tree, payloads, chart, the past from a stream, and its limits.

use raftmq_cluster_tests::{Browser, Cluster, Page, RawClient, SOON, START, Setup, packet};
use serde_json::json;

use super::{HOSTILE, assert_quiet, base, dashboard, pictures, view};

/// The row of a topic in the tree.
fn row(path: &str) -> String {
    format!("[data-path='{path}'] > .twig .pick")
}

async fn watching(browser: &Browser, cluster: &Cluster, nodes: &str) -> Page {
    let page = dashboard(browser, cluster, 1).await;
    view(&page, "topics").await;
    page.wait_for_text(".watching", &format!("Live from {nodes}:"), START)
        .await;
    page
}

async fn chart_has_points(page: &Page, points: usize) {
    let drawn = format!(
        "document.querySelector('.detail path.sum')?.getAttribute('d').split('L').length === {points}"
    );
    page.wait_for(&drawn, SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tree_has_the_topics_of_all_nodes_with_values_rates_and_a_chart() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let lamp = cluster.connect(2, "lamp").open().await;
    lamp.publish_retained("house/lamp", 1, "on").await.unwrap();
    let page = watching(&browser, &cluster, "nodes 1, 2 and 3").await;
    page.wait_for_text(&row("house/lamp"), "onretained", SOON)
        .await;

    let sensor = cluster.connect(3, "sensor").open().await;
    for celsius in [-3, -1, 2] {
        let reading =
            format!(r#"{{"id":12345678901234567890123,"air":{{"celsius":{celsius}}},"volts":3}}"#);
        sensor.publish("house/cellar", 1, reading).await.unwrap();
    }
    page.wait_for_text(&row("house/cellar"), "/s", SOON).await;
    page.click(&row("house/cellar"), SOON).await;
    let laid_out = "{\n  \"id\": 12345678901234567890123,\n  \"air\": {\n    \"celsius\": 2\n  },";
    page.wait_for_text(".last-value .payload", laid_out, SOON)
        .await;
    page.wait_for_text(".last-value", "from sensor on node 3", SOON)
        .await;
    page.wait_for(
        "document.querySelector('[name=field]').value === 'air.celsius'",
        SOON,
    )
    .await;
    chart_has_points(&page, 3).await;
    page.wait_for_text(".detail .axis", "-4", SOON).await;
    pictures(&page, "topics").await;
    sensor.publish("house/a\r\nb", 1, "x").await.unwrap();
    page.wait_for_text("[data-path=house]", r"a\r\nb", SOON)
        .await;

    lamp.publish("house/raw", 1, vec![0, 0xff, 0x41])
        .await
        .unwrap();
    lamp.publish(&format!("house/{HOSTILE}\u{202e}"), 1, HOSTILE)
        .await
        .unwrap();
    lamp.publish_retained("house/lamp", 1, "").await.unwrap();
    page.click(&row("house/raw"), SOON).await;
    page.click(".messages summary", SOON).await;
    page.wait_for_text(".messages .payload.hex", "0000  00 ff 41", SOON)
        .await;
    page.wait_for_text(
        ".tree .pick",
        &format!("{HOSTILE}\\u{{202e}}{HOSTILE}"),
        SOON,
    )
    .await;
    page.wait_for_text(&row("house/lamp"), "(empty)", SOON)
        .await;
    let is_clean = "!document.querySelector('.tree .chip, .view img') && !window.harmed";
    page.wait_for(is_clean, SOON).await;

    page.submit("[name=filter]", "garden/#", SOON).await;
    page.wait_for_text(".watching", "Live from nodes 1, 2 and 3: 0 topics", SOON)
        .await;
    cluster.node_mut(3).kill9();
    page.wait_for_text(".notice", "The messages of node 3 are missing", SOON)
        .await;
    assert_quiet(&page, &base(&cluster, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_past_comes_from_a_stream_and_live_messages_follow_it_once() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let stream = json!({"name": "house", "topics": ["house/#"]});
    let answer = cluster
        .node(1)
        .http()
        .post("/api/v1/streams", &stream)
        .await;
    assert_eq!(answer.status, 200, "{answer:?}");
    let sensor = cluster.connect(1, "sensor").open().await;
    for value in ["1", "2", "3"] {
        sensor.publish("house/level", 1, value).await.unwrap();
    }
    let page = watching(&browser, &cluster, "node 1").await;
    sensor.publish("house/level", 1, "4").await.unwrap();
    page.click(&row("house/level"), SOON).await;
    chart_has_points(&page, 1).await;
    page.click("[data-stream=house] [data-from='-1h']", SOON)
        .await;
    page.wait_for_text(".detail", "4 messages from the stream house.", SOON)
        .await;
    sensor.publish("house/level", 1, "5").await.unwrap();
    let listed = "[...document.querySelectorAll('.messages .preview')].map((it) => it.textContent).join() === '5,4,3,2,1'";
    page.wait_for(listed, SOON).await;
    chart_has_points(&page, 5).await;

    // The address has the topic and the past.
    page.try_value("location.reload()").await.expect("a reload");
    page.wait_for_text(".detail", "5 messages from the stream house.", START)
        .await;
    page.wait_for(listed, SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_load_the_page_says_that_it_samples_and_keeps_a_limited_number_of_topics() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let page = watching(&browser, &cluster, "node 1").await;
    let mut publisher = RawClient::open(cluster.node(1).mqtt())
        .await
        .connected(4, "fleet")
        .await;
    publisher
        .send(&packet::publish(4, "quiet", 0, 0, b"1"))
        .await;
    let flood = tokio::spawn(async move {
        for first in (0..).step_by(5_000).take(1_000) {
            let topics = (first..first + 5_000).map(|number| format!("fleet/{number}"));
            let packets = topics.flat_map(|topic| packet::publish(4, &topic, 0, 0, b"1"));
            publisher.send(&packets.collect::<Vec<_>>()).await;
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    });
    page.wait_for_text(".notice", "This is a sample", START)
        .await;
    page.wait_for_text(".notice", "more topics than the page keeps", START)
        .await;
    let is_bounded = "document.querySelector('.watching').textContent \
        .match(/([\\d,]+) topics/)[1].replace(',', '') <= 5000 \
        && document.querySelector('[data-path=quiet]') !== null \
        && document.querySelectorAll('.view li').length < 250";
    assert_eq!(page.try_value(is_bounded).await, Ok(true.into()));
    flood.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_only_token_is_told_that_it_cannot_watch() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let setup = Setup::nodes(1).set("RAFTMQ_HTTP_BEARER_TOKEN", "admin");
    let cluster = setup
        .set("RAFTMQ_HTTP_READ_ONLY_TOKEN", "reader")
        .start()
        .await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.submit("#login [name=token]", "reader", SOON).await;
    view(&page, "topics").await;
    page.wait_for_text(".view .notice", "needs a full token", SOON)
        .await;
}
