//! Cleaning up on the dashboard: a queue, a session with an awkward name, and messages by filter.

use raftmq_cluster_tests::{Browser, Cluster, SOON};

use super::{assert_quiet, base, dashboard, pictures, view};

const CONFIRM: &str = "dialog[open] [data-action=confirm]";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_emptied_one_session_is_ended_and_messages_are_deleted_after_a_count() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    for id in ["..", "offlines"] {
        let client = cluster.connect(1, id).persistent().open().await;
        client.subscribed("jobs/#", 1).await;
        client.disconnect().await;
    }
    let publisher = cluster.connect(1, "planner").open().await;
    for topic in ["jobs/a", "jobs/b", "$delayed/3600/jobs/c"] {
        publisher
            .publish_retained(topic, 1, "paint the fence")
            .await
            .unwrap();
    }
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "clients").await;
    page.click("[data-client='..'] a", SOON).await;
    page.wait_for_text("[data-number='2']", "paint the fence", SOON)
        .await;
    pictures(&page, "queue").await;
    page.click(".view [data-action=purge]", SOON).await;
    page.wait_for_text(CONFIRM, "Delete 2 messages", SOON).await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".said", "Deleted 2 queued messages", SOON)
        .await;

    view(&page, "clients").await;
    page.click("[data-client=offlines] a", SOON).await;
    page.click(".view [data-action=kick]", SOON).await;
    page.click(CONFIRM, SOON).await;
    page.wait_for_text(".said", "The session of offlines was ended", SOON)
        .await;
    let left = cluster
        .node(1)
        .http()
        .json("/api/v1/clients/offlines")
        .await;
    assert_eq!(
        (left[0]["clientid"].as_str(), left.get(1)),
        (Some(".."), None)
    );

    for (name, count) in [("retained", 2), ("delayed", 1)] {
        view(&page, name).await;
        page.wait_for_text("[data-topic]", "jobs/", SOON).await;
        page.click("[data-action=purge]", SOON).await;
        page.wait_for_text("dialog", &format!("matches {count} {name} message"), SOON)
            .await;
        pictures(&page, &format!("purge-{name}")).await;
        page.click(CONFIRM, SOON).await;
        page.wait_for_text(".said", &format!("Deleted {count} {name} message"), SOON)
            .await;
    }
    assert_quiet(&page, &base(&cluster, 1));
}
