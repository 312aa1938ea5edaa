//! The end of a connection or session is reported once, even if its own node is down.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_reports_the_sessions_of_a_killed_node_once() {
    let file = "rule.session_terminated = [{}]\nrule.client_connected = [{}]";
    let (mut hooked, server) = Hooked::start(3, file).await;
    let mut clients = Vec::new();
    for node in hooked.cluster.ids() {
        let id = format!("of-{node}");
        clients.push(hooked.cluster.connect(node, &id).open().await);
    }
    let all = |events: &[Value]| events.len() >= 3;
    server.taken_when("three connected", SOON, all).await;
    hooked.cluster.node_mut(2).kill9();
    let all = |events: &[Value]| events.len() >= 4;
    server.taken_when("one terminated", START, all).await;
    drop(clients);
    let all = |events: &[Value]| events.len() >= 6;
    let events = server.taken_when("three terminated", START, all).await;
    let terminated: BTreeMap<_, _> = counted(&events)
        .into_iter()
        .filter(|(name, _)| name.starts_with("session_terminated"))
        .collect();
    let expected = (1..=3).map(|node| (format!("session_terminated of of-{node}"), 1));
    assert_eq!(terminated, expected.collect());
    let of_dead = fixed(found(&events, "session_terminated of of-2"), &["ipaddress"]);
    let expected = json!({"action": "session_terminated", "node": 2, "clientid": "of-2",
        "username": "undefined", "reason": "its node is down"});
    assert_eq!(of_dead, expected);
}

const ENDS: &str = "rule.client_disconnected = [{}]\nrule.session_terminated = [{}]";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_node_reports_the_clients_of_a_killed_node_as_disconnected_once() {
    let (mut hooked, server) = Hooked::start(3, ENDS).await;
    let clean = hooked
        .cluster
        .connect(2, "clean")
        .username("u")
        .open()
        .await;
    let persistent = hooked.cluster.connect(2, "persistent").persistent();
    let persistent = persistent.open().await;
    hooked.cluster.node_mut(2).kill9();
    let all = |events: &[Value]| events.len() >= 3;
    let events = server.taken_when("three ends", START, all).await;
    let clean_ends: Vec<_> = events
        .iter()
        .map(name)
        .filter(|name| name.ends_with(" clean"))
        .collect();
    let expected = [
        "client_disconnected of clean",
        "session_terminated of clean",
    ];
    assert_eq!(clean_ends, expected, "in this order");
    let changing = ["ipaddress", "disconnected_at", "epoch"];
    let told = fixed(found(&events, "client_disconnected of clean"), &changing);
    let expected = json!({"action": "client_disconnected", "node": 2, "clientid": "clean",
        "username": "u", "reason": "its node went down"});
    assert_eq!(told, expected);
    found(&events, "client_disconnected of persistent");
    hooked.cluster.node_mut(2).start();
    hooked.cluster.all_ready().await;
    hooked.quiet().await;
    assert_eq!(server.taken().len(), 3, "not again when the node is back");
    drop((clean, persistent));
}

/// The node resumes, and only then learns that it was declared down.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_clients_of_a_suspended_node_are_reported_as_disconnected_once() {
    let (hooked, server) = Hooked::start(3, "rule.client_disconnected = [{}]").await;
    let client = hooked.cluster.connect(3, "c").persistent().open().await;
    hooked.cluster.node(3).sigstop().await;
    let told = |events: &[Value]| !events.is_empty();
    server.taken_when("the end", START, told).await;
    hooked.cluster.node(3).sigcont();
    let mut client = client;
    client.wait_closed(START).await;
    hooked.cluster.all_ready().await;
    hooked.quiet().await;
    assert_eq!(server.taken().len(), 1, "{:?}", server.taken());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_single_node_reports_its_lost_clients_after_the_restart() {
    let (mut hooked, server) = Hooked::start(1, ENDS).await;
    let _clean = hooked.cluster.connect(1, "clean").open().await;
    let _persistent = hooked
        .cluster
        .connect(1, "persistent")
        .persistent()
        .open()
        .await;
    hooked.cluster.node_mut(1).kill9();
    hooked.cluster.node_mut(1).start();
    hooked.cluster.all_ready().await;
    let all = |events: &[Value]| events.len() >= 3;
    let events = server.taken_when("three ends", START, all).await;
    let told = found(&events, "client_disconnected of persistent");
    assert_eq!(told["reason"], "its node was started anew");
    found(&events, "client_disconnected of clean");
    found(&events, "session_terminated of clean");
    hooked.quiet().await;
    assert_eq!(server.taken().len(), 3);
}

/// More clients than the shards report in one batch, and more than half of the plugin's queue capacity.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_clients_of_a_killed_node_are_reported_despite_a_slow_server_and_a_short_queue() {
    const CLIENTS: usize = 600;
    let file = "queue_capacity = 700\nrule.client_disconnected = [{}]";
    let (mut hooked, server) = Hooked::start(3, file).await;
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        let id = format!("c{number}");
        clients.push(hooked.cluster.connect(2, &id).persistent().open().await);
    }
    server.answer(503);
    hooked.cluster.node_mut(2).kill9();
    tokio::time::sleep(std::time::Duration::from_secs(4)).await;
    server.answer(200);
    let all = |events: &[Value]| counted(events).len() >= CLIENTS;
    let events = server.taken_when("all ends", START * 2, all).await;
    assert_eq!(events.len(), CLIENTS, "each once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_reports_the_end_of_its_connections() {
    let (mut hooked, server) = Hooked::start(1, "rule.client_disconnected = [{}]").await;
    let _client = hooked.cluster.connect(1, "c").open().await;
    hooked.cluster.node_mut(1).sigterm_and_wait(START).await;
    let events = server.taken();
    assert_eq!(events.len(), 1, "{events:?}");
    assert_eq!(events[0]["reason"], "the node stops");
}
