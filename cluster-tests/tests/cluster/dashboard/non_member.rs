//! A node that is not a member reports the cluster's data as unknown, never as empty.

use raftmq_cluster_tests::{Browser, Cluster, SOON, START, Setup, eventually, run_program};

use super::{base, view};

const UNKNOWN: &str = "unknown here";
const JOIN: &str = "raftmq ctl join 2";

async fn with_node_2_wiped() -> Cluster {
    let mut cluster = Setup::nodes(3).production_timing().start().await;
    cluster.node_mut(2).kill9();
    cluster.node_mut(2).wipe();
    cluster.node_mut(2).start();
    eventually("the join command", START, async || {
        let why = cluster.not_ready(2, SOON).await;
        why.contains(JOIN).then_some(()).ok_or(why)
    })
    .await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_fail_and_ctl_names_the_join_command() {
    let cluster = with_node_2_wiped().await;
    for list in [
        "clients",
        "subscriptions",
        "routes",
        "retains",
        "banned",
        "delayed_publishs",
    ] {
        let answer = cluster.node(2).http().get(&format!("/api/v1/{list}")).await;
        assert_eq!(answer.status, 503, "{list}: {answer:?}");
        assert!(answer.body.contains(UNKNOWN), "{list}: {answer:?}");
    }
    let url = base(&cluster, 2);
    let ran = run_program(&["ctl", "--url", &url, "clients"], &[]).await;
    let unwrapped = ran.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(unwrapped.contains(JOIN), "{ran:?}");
    assert!(!unwrapped.contains("systemctl start"), "{ran:?}");
    assert_ne!(ran.code, Some(0), "{ran:?}");
    assert_eq!(ran.stdout, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dashboard_shows_lists_as_unknown_from_the_first_load() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = with_node_2_wiped().await;
    let page = browser.page().await;
    page.resize(1280, 900).await;
    page.go(&format!("{}/dashboard#/clients", base(&cluster, 2)))
        .await;
    super::loaded(&page).await;
    page.wait_for_text(".view[data-view=clients]", UNKNOWN, SOON)
        .await;
    view(&page, "retained").await;
    page.wait_for_text(".view[data-view=retained]", UNKNOWN, SOON)
        .await;
}
