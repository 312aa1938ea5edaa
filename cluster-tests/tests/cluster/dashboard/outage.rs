//! Every view reports unresponsive nodes first, and shows no unknown state as healthy.

use raftmq_cluster_tests::{Browser, Client, Cluster, Page, SOON};

use super::{POLLED, VIEWS, dashboard, pictures, view};

/// An offline session on node 3 with five queued messages.
async fn with_a_queue(cluster: &Cluster) -> Client {
    let waiting = cluster.connect(3, "truck").persistent().open().await;
    waiting.subscribed("orders", 1).await;
    waiting.disconnect().await;
    let publisher = cluster.connect(1, "office").open().await;
    for _ in 0..5 {
        publisher.publish("orders", 1, "apples").await.unwrap();
    }
    publisher
}

/// Waits until the row of a client contains a text.
async fn row(page: &Page, client: &str, text: &str) {
    let row = format!("[data-client='{client}']");
    page.wait_for_text(&row, text, POLLED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_view_reports_an_outage_first_and_nothing_unknown_is_green() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let _steady = cluster.connect(3, "thermometer").open().await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text("#pulse", "3 of 3 nodes", SOON).await;
    page.wait_for("document.querySelector('.alarm') === null", SOON)
        .await;
    view(&page, "clients").await;
    row(&page, "thermometer", "Connected").await;

    cluster.node_mut(3).kill9();
    let warning = "Node 3 does not answer. The next failure stops the service.";
    page.wait_for_text(".alarm.warn", warning, POLLED).await;
    // The list refreshes automatically.
    let gone = "!document.querySelector(\"[data-client='thermometer']\")?.textContent.includes('Connected')";
    page.wait_for(gone, POLLED).await;

    cluster.node_mut(2).kill9();
    for name in VIEWS {
        view(&page, name).await;
        let outage = "Out of service: 1 of 3 nodes runs, 2 are needed.";
        page.wait_for_text(".alarm.bad", outage, POLLED).await;
        page.wait_for_text(".alarm a[href='#/doctor']", "doctor", SOON)
            .await;
    }
    page.wait_for_text("#pulse .bad", "Out of service", SOON)
        .await;
    page.wait_for_text(".alarm", "Node 2 has been down since", 3 * POLLED)
        .await;
    let is_grey = "getComputedStyle(document.querySelector('.view')).filter !== 'none'";
    page.wait_for(is_grey, SOON).await;
    view(&page, "nodes").await;
    let none_leads = "document.querySelector('[data-node]') !== null && document.querySelector('.node.leader') === null && !document.querySelector('.view').textContent.includes('Leader')";
    page.wait_for(none_leads, SOON).await;
    pictures(&page, "outage").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ending_a_session_warns_of_the_loss_also_while_its_node_is_down() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let _publisher = with_a_queue(&cluster).await;
    let page = dashboard(&browser, &cluster, 1).await;
    // The list reloads on a change of the cluster, so the page must see the healthy state first.
    page.wait_for_text("#pulse", "3 of 3 nodes", SOON).await;
    view(&page, "clients").await;
    row(&page, "truck", "Offline").await;
    page.click("[data-client='truck'] a", SOON).await;
    page.click(".view [data-action=kick]", SOON).await;
    let known = "End session (5 messages are lost)";
    page.wait_for_text("dialog [data-action=confirm]", known, SOON)
        .await;
    page.click("dialog[open] .actions .quiet", SOON).await;

    view(&page, "clients").await;
    cluster.node_mut(3).kill9();
    row(&page, "truck", "Unknown").await;
    page.click("[data-client='truck'] a", SOON).await;
    let queue = "5, limited by memory";
    page.wait_for_text(".view .facts", queue, POLLED).await;
    page.click(".view [data-action=kick]", SOON).await;
    page.wait_for_text("dialog [data-action=confirm]", known, SOON)
        .await;
    pictures(&page, "end-session").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_that_has_lost_its_node_keeps_old_values_and_links_to_other_nodes() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let page = dashboard(&browser, &cluster, 1).await;
    let url = format!("http://{}/dashboard/", cluster.node(2).http_address());
    let link = format!("a[href='{url}']");
    // The addresses come with the name.
    page.wait_for_text("#cluster-name", "Cluster ", SOON).await;
    page.wait_for_text("#pulse", "3 of 3 nodes", SOON).await;

    cluster.node_mut(1).kill9();
    page.wait_for_text(".alarm.bad", "has not answered since", POLLED)
        .await;
    page.wait_for_text(&format!(".alarm {link}"), "Node 2", SOON)
        .await;
    for name in ["rates", "cluster"] {
        view(&page, name).await;
    }
    let unknown = "document.querySelectorAll('tr[data-node]').length === 3 && [...document.querySelectorAll('[data-node]')].every((node) => node.dataset.state === 'unknown')";
    page.wait_for(unknown, SOON).await;
    pictures(&page, "lost").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_that_is_opened_in_an_outage_shows_all_queues_and_the_past_of_the_survivor() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let _publisher = with_a_queue(&cluster).await;
    let page = dashboard(&browser, &cluster, 1).await;
    let (queued, past) = (
        "dt:has(a[href*=mqueue_len]) + dd",
        "document.querySelector('[data-series=in] path.sum')?.getAttribute('d')",
    );
    page.wait_for_text(queued, "5", POLLED).await;
    page.wait_for(&format!("{past}?.includes('L')"), 3 * POLLED)
        .await;
    drop(page);

    cluster.node_mut(3).kill9();
    cluster.node_mut(2).kill9();
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text(".alarm.bad", "Out of service", POLLED)
        .await;
    page.wait_for_text(queued, "5", POLLED).await;
    // The only subscriber was last on node 3.
    page.wait_for_text("dt:has(a[href='#/subscriptions']) + dd", "1", POLLED)
        .await;
    page.wait_for_text("tr[data-node='1']", "B of ", POLLED)
        .await;
    view(&page, "rates").await;
    page.wait_for_text(
        "[data-series=in] .tint:not([hidden])",
        "A node is missing",
        POLLED,
    )
    .await;
    let points = |line: &str| {
        format!(
            "(document.querySelector('[data-series=connections] path.{line}')?.getAttribute('d') ?? '').split('L').length"
        )
    };
    page.wait_for(
        &format!("{0} > 1 && {0} === {1}", points("n1"), points("sum")),
        POLLED,
    )
    .await;
    pictures(&page, "opened-in-outage").await;
}
