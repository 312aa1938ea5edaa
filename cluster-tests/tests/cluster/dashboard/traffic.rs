//! The largest publishers and backlogs.

use raftmq_cluster_tests::{Browser, Cluster, START};

use super::streams::fits_phone_and_desktop;
use super::{dashboard, view};
use crate::accounts::{add_role, add_user};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publisher_and_a_backlog_have_names_and_roles() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Cluster::start(1).await;
    add_role(&cluster, "meter", "#").await;
    let user = add_user(&cluster, "ann", &["meter"]).await;
    let billing = user
        .connect(&cluster, 1, "billing")
        .persistent()
        .open()
        .await;
    billing.subscribed("t", 1).await;
    billing.disconnect().await;
    let wild = user.connect(&cluster, 1, "<b>wild").open().await;
    for _ in 0..123 {
        assert_eq!(wild.publish("t", 1, "x").await, Ok(0));
    }
    let page = dashboard(&browser, &cluster, 1).await;
    view(&page, "traffic").await;
    for (label, text) in [
        ("Publishers of the last minutes", "<b>wild"),
        ("Publishers of today and yesterday, by role", "123"),
        ("Backlogs", "billing"),
        ("Backlogs, by role", "meter"),
    ] {
        page.wait_for_text(&format!("[aria-label='{label}']"), text, START)
            .await;
    }
    fits_phone_and_desktop(&page, "traffic").await;
    assert_eq!(page.errors(), [""; 0]);
}
