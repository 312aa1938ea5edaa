//! Tasks that follow the leader and the protocol version, which a node learns only at run time.

use crate::node::engine::Engine;
use raftmq_platform::clock::until_tick;
use raftmq_proto::versions::Spoken;
use std::{sync::Arc, time::Duration};

/// Polling interval for the current leader.
const LEADER_POLL: Duration = Duration::from_millis(200);
/// The pause between two attempts to raise the protocol version.
const RAISE_PAUSE: Duration = Duration::from_millis(100);

/// Logs each change of leader, which operators look for first after a failure.
pub(super) async fn tell_leader(engine: Arc<Engine>) {
    let mut ended = engine.ended.clone();
    let mut told = None;
    while !*ended.borrow_and_update() {
        let status = engine.store.status();
        if let Some(leader) = status
            .leader
            .filter(|leader| told != Some((*leader, status.term)))
        {
            told = Some((leader, status.term));
            tracing::info!(leader, term = status.term, "the cluster has a leader");
        }
        let _ = tokio::time::timeout(until_tick(LEADER_POLL), ended.changed()).await;
    }
}

/// Makes the cluster use each version with new rules, as soon as all members speak it.
pub(super) async fn raise_protocol(engine: Arc<Engine>) {
    let store = &engine.store;
    let raise_to = async |version: u32| {
        while store.table().read().protocol_in_use() < version {
            // An error is the normal result while a member is older or down.
            if !store.leads() || store.use_protocol(version).await.is_err() {
                tokio::time::sleep(RAISE_PAUSE).await;
            }
        }
    };
    let raising = async {
        for version in Spoken::OWN.oldest..=Spoken::OWN.newest {
            raise_to(version).await;
        }
        let version = store.table().read().protocol_in_use();
        tracing::info!(
            version,
            "the protocol between nodes is settled: older nodes cannot join"
        );
        log_narrowed_roles(&engine);
    };
    let mut stopping = engine.stopping.clone();
    tokio::select! {
        () = raising => {}
        _ = stopping.wait_for(|stops| *stops) => {}
    }
}

/// The log names at most this many roles.
const NAMED_ROLES_MAX: usize = 1_000;

fn log_narrowed_roles(engine: &Engine) {
    let accounts = engine.store.table().read().accounts().clone();
    for role in accounts.roles_narrowed_by_upgrade().take(NAMED_ROLES_MAX) {
        tracing::warn!(role, "{NARROWED_ROLE}");
    }
}

const NARROWED_ROLE: &str = "a role delivers less than under RaftMQ 0.6.0, because its grants to receive narrow its \
    grants to subscribe. See: raftmq ctl doctor";
