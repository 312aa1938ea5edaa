//! A planned stop loses no event, although the server takes none and the queue is shorter than the list of clients.

use super::*;

const CLIENTS: usize = 30;
const FILE: &str = "
    queue_capacity = 10
    retry_multiplier = 1.0
    retry_max_elapsed_time = '10m'
    rule.client_disconnected = [{}]
    rule.session_terminated = [{}]";

/// Stops node 1, which has the clients, while the server fails.
async fn after_a_stop(nodes: u64) -> (Hooked, HookServer) {
    let (mut hooked, server) = Hooked::start(nodes, FILE).await;
    server.answer(503);
    let mut clients = Vec::new();
    for number in 0..CLIENTS {
        clients.push(
            hooked
                .cluster
                .connect(1, &format!("c{number}"))
                .open()
                .await,
        );
    }
    hooked.cluster.node_mut(1).sigterm_and_wait(START).await;
    (hooked, server)
}

async fn all_events(server: &HookServer) -> Vec<Value> {
    server.answer(200);
    server
        .taken_when("two ends of each client", START, |events| {
            counted(events).len() == 2 * CLIENTS
        })
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_sends_the_events_of_its_stop_once_after_the_next_start() {
    let (mut hooked, server) = after_a_stop(1).await;
    hooked.cluster.node_mut(1).start();
    let events = all_events(&server).await;
    assert_eq!(
        found(&events, "client_disconnected of c0")["reason"],
        "the node stops"
    );
    hooked.quiet().await;
    hooked.cluster.node_mut(1).kill9();
    hooked.cluster.node_mut(1).start();
    hooked.cluster.all_ready().await;
    hooked.quiet().await;
    assert_eq!(server.taken().len(), 2 * CLIENTS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_events_of_a_stop_go_from_node_to_node_in_a_rolling_restart() {
    let (mut hooked, server) = after_a_stop(3).await;
    hooked.cluster.node_mut(1).start();
    hooked.cluster.all_ready().await;
    hooked.cluster.links_up().await;
    hooked.cluster.node_mut(2).sigterm_and_wait(START).await;
    all_events(&server).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_events_of_a_stop_outlast_a_start_with_a_mistyped_url() {
    let (mut hooked, server) = after_a_stop(1).await;
    hooked.write(OTHER_PORT, FILE);
    hooked.cluster.node_mut(1).start();
    hooked.cluster.all_ready().await;
    let _with_further_events = hooked.cluster.connect(1, "later").open().await;
    hooked.cluster.node_mut(1).sigterm_and_wait(START).await;
    hooked.write(SERVER_PORT, FILE);
    hooked.cluster.node_mut(1).start();
    all_events(&server).await;
}
