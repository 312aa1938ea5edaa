//! Clients on the dashboard: their losses, their own pages, and their odd names.

use raftmq_cluster_tests::{Browser, Cluster, SOON, START, Setup};

use super::{assert_quiet, base, dashboard, pictures, view};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loss_stands_out_on_the_first_page_and_on_the_page_of_its_client() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "5")
        .start()
        .await;
    let worker = cluster.connect(1, "worker?7/#&").persistent().open().await;
    worker.subscribed("jobs/#", 1).await;
    worker.disconnect().await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text("#pulse .ok", "In service", SOON).await;
    let is_calm = "document.querySelector('.tiles dd') !== null \
        && !document.querySelector('.losing, .lost, .view .bad')";
    page.wait_for(is_calm, SOON).await;

    let planner = cluster.connect(1, "planner").open().await;
    let planning = tokio::spawn(async move {
        let mut pace = tokio::time::interval(std::time::Duration::from_millis(50));
        for number in 0..100_000 {
            planner
                .publish(&format!("jobs/{number}"), 1, "paint")
                .await
                .unwrap();
            pace.tick().await;
        }
    });
    page.wait_for_text(".tiles .losing", "Messages lost", START)
        .await;
    page.wait_for_text("#pulse .bad", "Losing messages", SOON)
        .await;
    page.wait_for_text(".notice.bad", "because the client's queue is full", SOON)
        .await;
    pictures(&page, "losing").await;

    // The losses on many topics share one row.
    page.click(".notice.bad a", SOON).await;
    page.wait_for_text("[data-event=dropped]", "and other topics", SOON)
        .await;
    let rows = page
        .try_value("document.querySelectorAll('[data-event=dropped]').length")
        .await;
    assert_eq!(rows, Ok(1.into()));
    planning.abort();
    view(&page, "cluster").await;
    page.wait_for_text(".tiles .lost", "ago", START).await;
    view(&page, "clients").await;
    page.wait_for_text("[data-label='Lost recently'] .bad", "", SOON)
        .await;

    page.go(&format!(
        "{}/dashboard/#/clients?id=worker%3F7%2F%23%26",
        base(&cluster, 1)
    ))
    .await;
    page.wait_for_text("h1", "worker?7/#&", SOON).await;
    page.wait_for_text("[aria-label=Subscriptions] td", "jobs/#", SOON)
        .await;
    page.wait_for_text("[data-number]", "paint", SOON).await;
    page.wait_for_text(".notice.bad", "Cause: the client's queue is full", START)
        .await;
    pictures(&page, "client").await;
    assert_quiet(&page, &base(&cluster, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_and_odd_names_keep_tables_in_shape() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let mut clients = Vec::new();
    for name in [
        "x".repeat(600),
        "a b ".repeat(150),
        "abc\u{202e}def".to_owned(),
    ] {
        let client = cluster.connect(1, &name).username(&name).open().await;
        client.subscribed(&name, 1).await;
        for topic in [name.clone(), format!("$delayed/3600/{name}")] {
            client
                .publish_retained(&topic, 1, name.clone())
                .await
                .unwrap();
        }
        clients.push(client);
    }
    let page = dashboard(&browser, &cluster, 1).await;
    for (width, row_height) in [(1440, 60), (1024, 60), (390, 130)] {
        page.resize(width, 900).await;
        for name in ["clients", "subscriptions", "retained", "delayed"] {
            view(&page, name).await;
            page.wait_for_text("tbody", "abc\\u{202e}def", SOON).await;
            let is_in_shape = format!(
                "[...document.querySelectorAll('tbody tr')].every((row) => row.offsetHeight <= {row_height}) \
                 && [...document.querySelectorAll('html, .sheet')].every((box) => box.scrollWidth <= box.clientWidth)"
            );
            page.wait_for(&is_in_shape, SOON).await;
        }
    }
}
