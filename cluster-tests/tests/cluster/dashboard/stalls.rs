//! The dashboard while messages do not arrive.

use raftmq_cluster_tests::{Browser, SOON, START, Setup};
use serde_json::json;

use super::streams::fits_phone_and_desktop;
use super::{dashboard, traffic, view};
use crate::accounts::{add_role, add_user};
use crate::connectors::{add_connector, http_target};
use crate::diagnostics::mute;
use crate::streams::add_stream;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_page_shows_what_is_stuck_and_a_clients_page_what_is_denied() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let setup = Setup::nodes(3)
        .allow_anonymous()
        .set("RAFTMQ_NODE_STALL_AFTER", "2s");
    let cluster = setup.start().await;
    add_stream(&cluster, "house", "house/#").await;
    let (server, url) = http_target(&cluster).await;
    let definition = json!({"name": "hook", "url": url, "topics": ["house/#"]});
    add_connector(&cluster, definition).await;
    let publishing = traffic(cluster.connect(1, "thermometer").open().await, "house/a");
    let page = dashboard(&browser, &cluster, 1).await;
    for kind in ["[data-running=stream]", "[data-running=connector]"] {
        page.wait_for_text(kind, "Running", START).await;
    }

    server.be_silent();
    let _worker = mute(&cluster, 2, "worker", "$share/bill\ning/$stream/house").await;
    let door = cluster.connect(1, "door").open().await;
    assert_eq!(door.publish("house/door", 1, "open").await, Ok(0));
    page.wait_for_text("[data-connector=hook]", "Stuck", START)
        .await;
    page.wait_for_text("[data-stream=house]", "A reader is stuck", START)
        .await;
    page.wait_for_text(".alarm", "Messages wait for", SOON)
        .await;
    page.wait_for("!document.querySelector('header .badge.ok')", SOON)
        .await;
    fits_phone_and_desktop(&page, "stuck").await;
    page.click("[data-stream=house] a", SOON).await;
    page.wait_for_text("[data-reader] strong", r"bill\ning", SOON)
        .await;
    page.wait_for(
        "/[1-9]/.test(document.querySelector('[data-series=lag] .now')?.textContent)",
        SOON,
    )
    .await;
    page.wait_for_text("[data-reader]", "Stuck", SOON).await;
    fits_phone_and_desktop(&page, "stuck-stream").await;
    publishing.abort();

    add_role(&cluster, "device", "house/#").await;
    let user = add_user(&cluster, "device", &["device"]).await;
    let sensor = user.connect(&cluster, 3, "sensor").v4().open().await;
    view(&page, "clients").await;
    page.click("a[href='#/clients?id=sensor']", SOON).await;
    page.click("[data-action=trace]", SOON).await;
    page.wait_for_text("[aria-label=Trace]", "The trace runs", SOON)
        .await;
    for topic in ["huose/b", "house/b"] {
        assert_eq!(sensor.publish(topic, 1, "21.5").await, Ok(0));
    }
    page.wait_for_text("[aria-label=Trace]", "streams house; connectors hook", SOON)
        .await;
    page.wait_for_text("[aria-label=State]", "The last was on huose/b", START)
        .await;
    page.wait_for_text("[aria-label=State]", "2 in and 0 out", START)
        .await;
    fits_phone_and_desktop(&page, "denied-client").await;
    assert_eq!(page.errors(), [""; 0]);

    sensor.subscribed("house/<b>", 0).await;
    sensor.disconnect().await;
    page.wait_for_text("[aria-label=State]", "has no session", START)
        .await;
    view(&page, "clients").await;
    page.fill("[name=_like_clientid]", "sensor", SOON).await;
    page.click("form [type=submit]", SOON).await;
    page.click(".empty a.client", SOON).await;
    for text in [
        "Publish denied",
        "Session ended",
        "house/<b>",
        "Complete since",
    ] {
        page.wait_for_text("[aria-label=History]", text, START)
            .await;
    }
    fits_phone_and_desktop(&page, "client-history").await;
}
