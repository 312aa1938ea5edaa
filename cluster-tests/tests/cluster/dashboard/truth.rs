//! A result is the API's own, and a page follows the cluster or says that it is old.

use raftmq_cluster_tests::{Browser, Cluster, Page, SOON, START, Setup, eventually};
use serde_json::json;

use super::accounts::{act, add, confirm};
use super::{POLLED, base, dashboard, pictures, view};
use crate::accounts::create;

/// The next change reaches the node, but its answer does not reach the page.
const LOSE_AN_ANSWER: &str = "{
    const send = fetch;
    window.fetch = async (url, request) => {
        const answer = await send(url, request);
        if (request.method !== 'POST') return answer;
        window.fetch = send;
        throw new TypeError('Failed to fetch');
    };
}";

async fn open(page: &Page, cluster: &Cluster, place: &str) {
    page.go(&format!("{}/dashboard/#/{place}", base(cluster, 1)))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_answer_is_unknown_and_a_repeated_publish_arrives_once() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let rules = "rules = [[\"allow\", \"all\"]]\n";
    let setup = Setup::nodes(1).plugins(folder.path(), "", &[("rmqtt-acl", rules)]);
    let cluster = setup.allow_anonymous().start().await;
    let mut lock = cluster.connect(1, "lock").open().await;
    lock.subscribed("open", 1).await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text("#pulse", "In service", SOON).await;
    view(&page, "publish").await;
    page.try_value(LOSE_AN_ANSWER).await.expect("a script");
    page.fill("[name=payload]", "first", SOON).await;
    page.submit("[name=topic]", "open", SOON).await;
    page.wait_for_text(".said", "The result is unknown", SOON)
        .await;
    pictures(&page, "unknown-result").await;
    page.click("[data-action=retry]", SOON).await;
    page.wait_for_text(".said", "Published to open", SOON).await;
    page.submit("[name=payload]", "second", SOON).await;
    for payload in ["first", "second"] {
        assert_eq!(lock.next_message(SOON).await.payload, payload);
    }

    page.try_value(LOSE_AN_ANSWER).await.expect("a script");
    add(&page, "groups", "fleet").await;
    act(&page, "confirm").await;
    page.wait_for_text("dialog .notice", "The result is unknown", SOON)
        .await;

    view(&page, "plugins").await;
    page.click("[data-plugin='1/rmqtt-acl'] [data-action=unload]", SOON)
        .await;
    page.wait_for_text("dialog", "rules no longer apply", SOON)
        .await;
    act(&page, "dismiss").await;
    page.click("[data-plugin='1/rmqtt-acl'] [data-action=reload]", SOON)
        .await;
    let http = cluster.node(1).http();
    let unloaded = http.put("/api/v1/plugins/1/rmqtt-acl/unload").await;
    assert_eq!(unloaded.status, 200);
    confirm(&page, "on node 1 is inactive").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_follow_a_client_and_show_exact_figures() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = Setup::nodes(1).allow_anonymous().start().await;
    let http = cluster.node(1).http();
    let mut meter = cluster.connect(1, "meter").open().await;
    let page = dashboard(&browser, &cluster, 1).await;
    open(&page, &cluster, "clients?id=meter").await;
    page.click("[data-action=kick]", SOON).await;
    confirm(&page, "its session ended").await;
    meter.wait_closed(SOON).await;
    let meter = cluster.connect(1, "meter").persistent().open().await;
    page.wait_for_text("[aria-label=State]", "Connected since", POLLED)
        .await;

    meter.subscribed("orders", 1).await;
    open(&page, &cluster, "routes?topic=orders&qos=1").await;
    page.wait_for_text(".answer [data-client]", "no fixed limit", SOON)
        .await;

    open(&page, &cluster, "topics?filter=m&topic=m").await;
    page.wait_for_text(".watching", "Live from", START).await;
    let readings = [&[r#"{"wh":12345683}"#][..], &[r#"{"volts":3}"#; 11]].concat();
    for (number, reading) in readings.into_iter().enumerate() {
        meter.publish("m", 1, reading).await.expect("a PUBACK");
        if number == 0 {
            page.wait_for_text(".detail .now", "12,345,683", SOON).await;
        }
    }
    page.wait_for(
        "document.querySelectorAll('.detail li').length === 12",
        SOON,
    )
    .await;
    let field = page.try_value("document.querySelector('[name=field]').value");
    assert_eq!(field.await, Ok(json!("wh")));

    let rules = (0..60).map(|number| json!({"action": "publish", "topic": format!("t/{number}")}));
    let role = json!({"name": "wide", "rules": Vec::from_iter(rules)});
    create(&cluster, "roles", role).await;
    view(&page, "audit").await;
    page.wait_for_text(".view table", "t/59", SOON).await;
    create(&cluster, "users", json!({"name": "ann"})).await;
    let rotation = json!({"generate_password": true, "keep_old_password_seconds": 600});
    let rotated = http.patch("/api/v1/accounts/users/ann", &rotation).await;
    assert_eq!(rotated.status, 200);
    view(&page, "users").await;
    page.wait_for_text("[data-user=ann]", "Two passwords", SOON)
        .await;

    view(&page, "policy").await;
    page.wait_for_text(".setting", "1 user,", SOON).await;
    create(&cluster, "users", json!({"name": "bob"})).await;
    page.wait_for_text(".setting", "2 users,", START).await;

    open(&page, &cluster, "node?id=abc").await;
    page.wait_for_text(".view", "no such node", SOON).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_the_living_node_is_not_called_dead() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let setup = Setup::nodes(3).set("RAFTMQ_HTTP_BEARER_TOKEN", "right");
    let mut cluster = setup.start().await;
    let http = cluster.node(1).http().clone().with_token("right");
    let named = json!({"name": "ann", "scope": "full"});
    let named = http.post("/api/v1/accounts/tokens", &named).await.json();
    let ann = dashboard(&browser, &cluster, 1).await;
    let token = format!(" {} ", named["token"].as_str().expect("a token"));
    ann.submit("#login [name=token]", &token, SOON).await;
    view(&ann, "doctor").await;
    ann.wait_for_text(".view .foot", "As of", START).await;

    cluster.node_mut(3).kill9();
    ann.wait_for_text(".findings", "node_unreachable", START)
        .await;
    cluster.node_mut(2).kill9();
    ann.wait_for_text(".alarm.bad", "runs, and answers", START)
        .await;
    pictures(&ann, "refused-page").await;

    let bob = dashboard(&browser, &cluster, 1).await;
    bob.submit("#login [name=token]", "mistyped", SOON).await;
    bob.wait_for_text("#login .notice.bad", "", SOON).await;
    assert_eq!(bob.try_value("sessionStorage.length").await, Ok(json!(0)));
    bob.submit("#login [name=token]", "right", SOON).await;
    bob.click("tr[data-node='3'] [data-action=next-steps]", START)
        .await;
    bob.wait_for_text("dialog .steps", "Start it again", SOON)
        .await;

    cluster.node_mut(1).kill9();
    ann.wait_for_text(".alarm.bad", "has not answered", START)
        .await;
    cluster.start_all();
    bob.wait_for_text("dialog", "Node 3 answers again", 2 * START)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_in_which_no_node_ran_is_an_outage() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let page = dashboard(&browser, &cluster, 1).await;
    page.wait_for_text("#pulse", "3 of 3 nodes", SOON).await;
    // A node knows of its downtime only if it has a record from before.
    let is_recorded = async || {
        let history = cluster.node(1).http().try_json("/api/v1/cluster/history");
        let episodes = history.await?["episodes"].take();
        let mut all = episodes.as_array().into_iter().flatten();
        let is_seen = all.any(|row| row["seen_by"] == json!([1, 2, 3]));
        is_seen.then_some(()).ok_or(episodes.to_string())
    };
    eventually("a record on each node", START, is_recorded).await;
    for id in 1..=3 {
        cluster.node_mut(id).kill9();
    }
    // A node dates its end by its samples, of which it takes one in 10 s.
    let is_long =
        "Number(document.querySelector('#pulse').textContent.match(/for (\\d+) s/)?.[1]) > 14";
    page.wait_for(is_long, 2 * START).await;
    cluster.start_all();
    view(&page, "history").await;
    page.wait_for_text(".view table", "o node ran", 2 * START)
        .await;
    pictures(&page, "standstill").await;
}
