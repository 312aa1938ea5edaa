//! The backlog of a share group.

use raftmq_cluster_tests::{Browser, Cluster, SOON};

use super::streams::fits_phone_and_desktop;
use super::{dashboard, view};
use crate::mqtt::jobs::{Session, member, publish_jobs};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_group_shows_its_waiting_jobs_and_leads_to_its_members() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    let _worker = member(&cluster, "<b>jobs", 0, (Session::Persistent, 1)).await;
    publish_jobs(&cluster, "<b>jobs", 1, 321).await;
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "shares").await;
    for text in ["<b>jobs", "1 of 1", "321"] {
        page.wait_for_text("[data-share=workers]", text, SOON).await;
    }
    fits_phone_and_desktop(&page, "share-groups").await;
    page.click("[data-share=workers] a", SOON).await;
    page.wait_for_text("[aria-label=Subscriptions]", "<b>jobs-0", SOON)
        .await;
    assert_eq!(page.errors(), [""; 0]);
}
