//! Drains for the HTTP API: reports this node's progress, and proposes drain orders.

use futures::future::join_all;
use raftmq_api::{
    DrainOrder, DrainRefusal,
    node::{DrainProgress, DrainReply},
};
use raftmq_engine::{DrainLoad, DrainStep, Engine};
use raftmq_proto::v1;
use raftmq_store::table::{Outcome, Refusal};
use raftmq_telemetry::clock::wall_clock_ms;

/// This node's clients and sessions, and the progress of its drain.
pub(super) async fn reply(engine: &Engine) -> DrainReply {
    let shards = engine.mailboxes.iter();
    let asked = shards.map(|mailbox| mailbox.ask(|shard| shard.inspector().drain_load()));
    let loads = join_all(asked).await.into_iter().flatten();
    let load = loads.fold(DrainLoad::default(), |sum, load| sum + load);
    let offline = engine
        .store
        .queues()
        .read()
        .offline_on(|node| node == engine.node_id);
    DrainReply {
        clients: load.clients,
        persistent_clients: load.persistent_clients,
        offline_sessions: offline.sessions,
        offline_with_messages: offline.sessions_with_messages,
        offline_messages: offline.deliveries(),
        leads: engine.store.leads(),
        progress: progress(engine, load.clients),
        rebalance: Some(v1::RebalanceState {
            takes_clients: super::health::of_member(engine).state.takes_clients()
                && !engine.settings.is_closed,
            clients: load.movable_clients,
            pending: engine.draining.rebalance.pending(),
        }),
    }
}

/// Clients connected now.
pub(super) async fn clients(engine: &Engine) -> u64 {
    let shards = engine.mailboxes.iter();
    let asked = shards.map(|mailbox| mailbox.ask(|shard| shard.inspector().connections()));
    let counts = join_all(asked).await.into_iter().flatten();
    counts.sum::<usize>() as u64
}

/// The progress of the drain, or `None` if the node is not draining.
pub(super) fn progress(engine: &Engine, clients: u64) -> Option<DrainProgress> {
    let order = engine.draining.order()?;
    let step = engine.draining.step();
    let reason = match step {
        DrainStep::Waiting(why) => why.to_owned(),
        _ => String::new(),
    };
    Some(DrainProgress {
        step: name(step).to_owned(),
        reason,
        clients,
        sent_away: engine.draining.disconnected(),
        is_automatic: order.is_automatic,
        is_standby: order.is_standby,
        behind: match engine.store.health() {
            health if health.state.is_current() => String::new(),
            health => health.to_string(),
        },
    })
}

fn name(step: DrainStep) -> &'static str {
    match step {
        // `Serving` here means that the drain task has not seen the order yet.
        DrainStep::Serving | DrainStep::Disconnecting => "sending_away",
        DrainStep::HandingOver => "handing_over",
        DrainStep::Holding => "holding",
        DrainStep::Waiting(_) => "waiting",
        DrainStep::Drained => "drained",
    }
}

/// Writes the order into the table, or cancels it.
pub(super) async fn set(
    engine: &Engine,
    node_id: u64,
    order: Option<DrainOrder>,
) -> Result<(), DrainRefusal> {
    let drain = order.map(|order| v1::Drain {
        clients_per_second: order.clients_per_second,
        since_ms: wall_clock_ms(),
    });
    let op = v1::Op {
        kind: Some(v1::op::Kind::SetDrain(v1::SetDrain { node_id, drain })),
    };
    match engine.proposer.propose(op).await {
        Ok(Outcome::DrainSet) => Ok(()),
        Ok(Outcome::Refused(Refusal::UnknownNode)) => Err(DrainRefusal::UnknownNode),
        Ok(Outcome::Refused(Refusal::NoOtherNode)) => Err(DrainRefusal::NoOtherNode),
        Ok(other) => Err(DrainRefusal::NotReplicated(format!("{other:?}"))),
        Err(error) => Err(DrainRefusal::NotReplicated(error.to_string())),
    }
}
