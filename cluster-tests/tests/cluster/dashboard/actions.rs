//! Operator actions on the dashboard: drain, ban, publish, unsubscribe, switch plugins, follow events.

use raftmq_cluster_tests::{Browser, Cluster, Page, SOON, Setup};
use serde_json::json;

use super::{HOSTILE, POLLED, assert_quiet, base, dashboard, pictures, view};

const CONFIRM: &str = "dialog[open] [data-action=confirm]";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_drained_after_a_preview_and_accepts_clients_again() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(3).await;
    let mut client = cluster.connect(3, "thermometer").open().await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.click("[data-node='3'] [data-action=drain]", SOON)
        .await;
    page.wait_for_text("dialog .facts", "1 moves to node 1 and 2", SOON)
        .await;
    page.wait_for_text("dialog", "the node can be stopped", SOON)
        .await;
    for (pace, forecast) in [(0, "1 stays until"), (100, "1 moves")] {
        let typed = format!(
            "{{ const pace = document.querySelector('[name=clients_per_second]');
                pace.value = {pace}; pace.dispatchEvent(new Event('input')); }}"
        );
        page.try_value(&typed).await.expect("a field");
        page.wait_for_text("dialog .facts", forecast, SOON).await;
    }
    pictures(&page, "drain").await;
    page.click(CONFIRM, SOON).await;
    // DISCONNECT 0x9C (Use another server).
    assert_eq!(client.wait_closed(SOON).await.code, Some(0x9c));
    page.wait_for_text("tr[data-node='3']", "drained, no clients left", POLLED)
        .await;

    page.wait_for_text("#pulse .warn", "2 of 3 nodes in service", POLLED)
        .await;
    page.click("[data-node='3'] [data-action=undrain]", SOON)
        .await;
    page.click(CONFIRM, SOON).await;
    let serving = "tr[data-node='3']:is([data-state=ready], [data-state=slow])";
    page.wait_for_text(serving, "Drain…", POLLED).await;
    let drain = cluster.node(2).http().json("/api/v1/nodes/3/drain").await;
    assert_eq!(drain["draining"], false);
    assert_quiet(&page, &base(&cluster, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_offers_its_start_first_and_is_removed_after_confirmation() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let page = dashboard(&browser, &cluster, 1).await;
    cluster.node_mut(3).kill9();
    page.click("[data-node='3'] [data-action=next-steps]", POLLED)
        .await;
    page.wait_for_text("dialog li", "systemctl start raftmq", POLLED)
        .await;
    page.click("body:not(.no-quorum) dialog [data-action=remove]", POLLED)
        .await;
    let question = "dialog[aria-label^=Remove]";
    page.wait_for_text(question, "the next failure stops the service", SOON)
        .await;
    page.wait_for_text(question, "keep their queued messages", SOON)
        .await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".said", "Node 3 was removed.", SOON)
        .await;
    let gone = "document.querySelectorAll('tr[data-node]').length === 2";
    page.wait_for(gone, POLLED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_is_banned_listed_and_unbanned() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(3).await;
    let mut client = cluster.connect(2, "noisy").open().await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "bans").await;
    page.wait_for_text(".empty", "Nobody is banned", SOON).await;
    page.click("[data-action=ban]", SOON).await;
    page.fill("dialog [name=who]", "noisy", SOON).await;
    page.fill("dialog [name=reason]", "floods", SOON).await;
    page.click(CONFIRM, SOON).await;
    client.wait_closed(SOON).await;
    page.wait_for_text("[data-ban=noisy]", "floods", SOON).await;
    page.wait_for_text(".said", "Client noisy is banned until", SOON)
        .await;
    let refused = cluster.connect(3, "noisy").try_open().await;
    assert!(refused.is_err());

    page.click("[data-ban=noisy] [data-action=lift]", SOON)
        .await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".said", "The ban of noisy was lifted", SOON)
        .await;
    cluster.connect(3, "noisy").open().await;
    assert_quiet(&page, &base(&cluster, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_published_and_a_client_unsubscribed() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(3).await;
    let mut client = cluster.connect(2, "lamp").open().await;
    client.subscribed("house/light", 1).await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "publish").await;
    page.fill("[name=payload]", HOSTILE, SOON).await;
    page.submit("[name=topic]", "house/light", SOON).await;
    page.wait_for_text(".said", "Published to house/light", SOON)
        .await;
    assert_eq!(client.next_message(SOON).await.payload, HOSTILE);
    page.submit("[name=topic]", "house/+", SOON).await;
    page.wait_for_text(".said .bad", "house/+", SOON).await;

    view(&page, "subscriptions").await;
    page.click("[data-client=lamp] [data-action=unsubscribe]", SOON)
        .await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".said", "lamp no longer subscribes to house/light", SOON)
        .await;
    let left = cluster.node(3).http().json("/api/v1/subscriptions").await;
    assert_eq!(left, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_is_loaded_on_all_nodes_at_once() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let rules = "rules = [[\"allow\", \"all\"]]\n";
    let cluster = Setup::nodes(3)
        .plugins(folder.path(), "", &[("rmqtt-acl", rules)])
        .set("RAFTMQ_PLUGINS_DISABLED_DEFAULT_STARTUPS", "rmqtt-acl")
        .start()
        .await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "plugins").await;
    for (action, said, is_active) in [
        ("load-all", "rmqtt-acl on nodes 1, 2 and 3 was loaded", true),
        (
            "unload-all",
            "rmqtt-acl on nodes 1, 2 and 3 was unloaded",
            false,
        ),
    ] {
        let button = format!("[data-plugin='rmqtt-acl'] [data-action={action}]");
        page.click(&button, SOON).await;
        page.click(CONFIRM, SOON).await;
        page.wait_for_text("table .said", said, SOON).await;
        for node in 1..=3 {
            let path = format!("/api/v1/plugins/{node}/rmqtt-acl");
            let plugin = cluster.node(1).http().json(&path).await;
            assert_eq!(plugin["active"], is_active, "node {node}");
        }
    }
    assert_quiet(&page, &base(&cluster, 1));
}

/// Waits until the events on the page contain a text.
async fn heard(page: &Page, event: &str, text: &str) {
    let event = format!(".events [data-event={event}]");
    page.wait_for_text(&event, text, SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_all_nodes_are_followed_filtered_and_paused() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(3).await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "events").await;
    for node in 1..=3 {
        heard(&page, "listening", &format!("to node {node}")).await;
    }
    let client = cluster.connect(3, HOSTILE).open().await;
    heard(&page, "connected", HOSTILE).await;
    client.subscribed("house/#", 1).await;
    heard(&page, "subscribed", "to house/#, QoS 1").await;

    page.click("[data-action=pause]", SOON).await;
    client.subscribed("garden/#", 0).await;
    page.wait_for_text(".view [role=status]", "Paused. 1 new event.", SOON)
        .await;
    page.click("[data-action=pause]", SOON).await;
    heard(&page, "subscribed", "to garden/#, QoS 0").await;

    page.submit("[name=clientid]", "lamp", SOON).await;
    heard(&page, "listening", "to node 3").await;
    client.subscribed("attic/#", 0).await;
    let _lamp = cluster.connect(3, "lamp").open().await;
    heard(&page, "connected", "lamp").await;
    let filtered = "!document.querySelector('.events').textContent.includes('attic')";
    page.wait_for(filtered, SOON).await;
    assert_quiet(&page, &base(&cluster, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_page_shows_the_history_in_its_charts() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let _client = cluster.connect(1, "thermometer").open().await;
    let http = cluster.node(1).http();
    raftmq_cluster_tests::eventually("samples of the node", 4 * POLLED, async || {
        let past = http.json("/api/v1/stats/history?minutes=5").await;
        match past["nodes"]["1"]["count"].as_u64() {
            Some(3..) => Ok(()),
            _ => Err(past.to_string()),
        }
    })
    .await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "rates").await;
    // The page has been open for less than one sampling interval.
    let curve =
        "document.querySelector('[data-series=connections] path.sum').getAttribute('d').length > 0";
    page.wait_for(curve, SOON).await;
    page.click("[data-reach=hour]", SOON).await;
    page.wait_for_text("[data-reach=hour][aria-pressed=true]", "1 hour", SOON)
        .await;
    page.wait_for(curve, SOON).await;
    assert_quiet(&page, &base(&cluster, 1));
}
