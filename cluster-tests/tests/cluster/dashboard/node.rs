//! The way from a route to its node, whose page needs no connection to that node.

use raftmq_cluster_tests::{Browser, START, Setup};

use super::{HOSTILE, assert_quiet, base, dashboard, pictures, view};

const TOKEN: &str = "a-secret-token";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_has_a_page_without_secrets_that_says_since_when_it_is_down() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let setup = Setup::nodes(3).set("raftmq_cluster_name", HOSTILE);
    let mut cluster = setup.start().await;
    cluster.node_mut(3).set("RAFTMQ_HTTP_BEARER_TOKEN", TOKEN);
    cluster.node_mut(3).restart();
    cluster.all_ready().await;
    let worker = cluster.connect(3, "worker").open().await;
    worker.subscribed("$share/g/jobs/+/#", 1).await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text("#cluster-name", HOSTILE, START).await;
    page.wait_for_text("nav h2", "Operation", START).await;
    view(&page, "routes").await;
    page.click("td a[href^='#/subscriptions']", START).await;
    page.wait_for_text("[data-client=worker]", "jobs/+/#", START)
        .await;

    view(&page, "routes").await;
    page.click("td a[href='#/node?id=3']", START).await;
    for (part, text) in [
        (".facts", "Ready"),
        (".facts", " free of "),
        ("[aria-label=Links]", "3 → 1"),
        ("[aria-label=Memory]", "queues"),
        ("[data-operation=connect] [data-label=p99]", "s"),
        (
            "[aria-label=Listeners]",
            &cluster.node(3).mqtt().to_string(),
        ),
        ("[aria-label^=Settings]", "http.bearer_token"),
    ] {
        page.wait_for_text(part, text, START).await;
    }
    let settings = cluster
        .node(1)
        .http()
        .json("/api/v1/nodes/3/settings")
        .await;
    assert!(!settings.to_string().contains(TOKEN), "{settings}");
    assert_quiet(&page, &base(&cluster, 1));
    page.resize(360, 740).await;
    let fits = "document.documentElement.scrollWidth <= document.documentElement.clientWidth";
    page.wait_for(fits, START).await;
    pictures(&page, "node").await;

    cluster.node_mut(3).kill9();
    for (part, text) in [
        (".alarm", "Node 3 has been down since 2"),
        (".facts", "Down"),
        ("[aria-label='Next steps']", "systemctl start raftmq"),
        ("[data-code=node_unreachable]", "Ongoing"),
        (".old", "http.bearer_token"),
    ] {
        page.wait_for_text(part, text, START).await;
    }
}
