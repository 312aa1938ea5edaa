//! A node's part of a rebalance: it redirects some of its clients as a drain does, and goes on accepting new ones.
//!
//! The order is not replicated. It follows from the client counts of one moment, so it must not survive a restart, and
//! it ends when one of the nodes that should get the clients fails or drains.

use super::run::TICK;
use crate::node::engine::Engine;
use futures::future::join_all;
use raftmq_proto::v1::RebalanceOrder;
use raftmq_store::table::NodeId;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// Executes each order. Never returns.
pub(super) async fn run(engine: &Engine) {
    let rebalance = &engine.draining.rebalance;
    let mut orders = rebalance.order.subscribe();
    loop {
        let order = orders.borrow_and_update().clone();
        let Some(order) = order else {
            let _ = orders.changed().await;
            continue;
        };
        tracing::info!(
            clients = order.clients,
            "rebalancing: some clients are sent to other nodes"
        );
        tokio::select! {
            biased;
            _ = orders.changed() => {}
            () = until_outdated(engine, &order) => tracing::warn!("the rebalance ends early, because a node has failed or drains"),
            () = execute(engine, &order) => {}
        }
        rebalance.finish(&order);
    }
}

async fn until_outdated(engine: &Engine, order: &RebalanceOrder) {
    let takes_clients = |wanted: &u64| {
        let table = engine.store.table().read();
        table
            .nodes()
            .any(|(id, node)| id == NodeId::from(*wanted) && node.takes_clients())
    };
    while engine.lease.is_held()
        && takes_clients(&engine.node_id)
        && order.takers.iter().all(takes_clients)
    {
        tokio::time::sleep(TICK).await;
    }
}

async fn execute(engine: &Engine, order: &RebalanceOrder) {
    let steering = Duration::from_secs(order.steer_seconds.into());
    tokio::time::sleep(steering).await;
    let chosen = choose(engine, order.clients as usize).await;
    // Counting ticks instead of time leaves no burst after a pause.
    let ticks = order.duration_ms.div_ceil(TICK.as_millis() as u64).max(1);
    let mut done = 0;
    for tick in 1..=ticks {
        tokio::time::sleep(TICK).await;
        let due = (chosen.len() as u64 * tick / ticks) as usize;
        join_all(
            chosen[done..due]
                .iter()
                .map(|client_id| redirect(engine, order, client_id.clone())),
        )
        .await;
        done = due;
        engine
            .draining
            .rebalance
            .pending
            .store((chosen.len() - done) as u64, Relaxed);
    }
    tokio::time::sleep(steering).await;
}

/// Chooses all clients at the start, so that a client which returns to this node is not disconnected again.
///
/// Persistent sessions come first, because they miss no message. The shards take turns, and so stay even.
async fn choose(engine: &Engine, count: usize) -> Vec<Arc<str>> {
    let mut candidates = Vec::new();
    for mailbox in &engine.mailboxes {
        let asked = mailbox.ask(move |shard| shard.inspector().movable_clients(count));
        candidates.extend(asked.await.unwrap_or_default().into_iter().enumerate());
    }
    candidates.sort_by_key(|(place, client)| (!client.is_persistent, *place));
    candidates
        .into_iter()
        .take(count)
        .map(|(_, client)| client.client_id)
        .collect()
}

async fn redirect(engine: &Engine, order: &RebalanceOrder, client_id: Arc<str>) {
    let is_taker = |id: NodeId| order.takers.iter().any(|taker| id == NodeId::from(*taker));
    let server_reference = engine.draining.next_server_among(&engine.store, is_taker);
    let mailbox = engine.mailbox_of(&client_id);
    mailbox
        .ask(move |shard| {
            shard
                .disconnector()
                .redirect_client(&client_id, server_reference)
        })
        .await;
}
