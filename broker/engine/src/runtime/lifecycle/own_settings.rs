//! Reports this node's settings to the table, and extends the sessions that have a lower expiry than they allow. A process
//! does both once, because its settings do not change.
//!
//! Under protocol version 18, a node with a lower default can add such sessions afterwards. Its own restart with the new
//! value extends them.

use crate::node::engine::Engine;
use raftmq_platform::clock::until_tick;
use raftmq_proto::{v1, versions::WITH_NODE_SETTINGS};
use raftmq_store::table::{NodeId, Outcome};
use std::{sync::Arc, time::Duration};

/// The pause while the cluster cannot take the command.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a slice with a command, so that messages get most of the time.
const SLICE_PAUSE: Duration = Duration::from_millis(10);

/// Returns when all sessions are done, or the node stops.
pub(super) async fn spread(engine: Arc<Engine>) {
    let mut stopping = engine.stopping.clone();
    let spreading = async {
        // With a lease, the table has all sessions from before the start.
        while !engine.lease.is_held() {
            tokio::time::sleep(until_tick(RETRY_PAUSE)).await;
        }
        if !engine.store.uses_protocol(WITH_NODE_SETTINGS) {
            extend_all(&engine).await;
        }
        report(&engine).await;
        extend_all(&engine).await;
    };
    tokio::select! {
        () = spreading => {}
        _ = stopping.wait_for(|stops| *stops) => {}
    }
}

/// Returns when the table has the report.
async fn report(engine: &Engine) {
    let store = &engine.store;
    let own = &engine.settings_report;
    let is_reported = || {
        store
            .table()
            .read()
            .node_settings()
            .get(&NodeId(own.node_id))
            == Some(own)
    };
    while !is_reported() {
        let kind = Some(v1::op::Kind::NodeSettings(own.clone()));
        let is_recorded = store.uses_protocol(WITH_NODE_SETTINGS)
            && matches!(store.propose(v1::Op { kind }).await, Ok(Outcome::Recorded));
        if is_recorded {
            return;
        }
        tokio::time::sleep(until_tick(RETRY_PAUSE)).await;
    }
}

async fn extend_all(engine: &Engine) {
    let (store, seconds) = (
        &engine.store,
        engine.settings.session_expiry_default_seconds,
    );
    let (mut after, mut sessions) = (None::<Arc<str>>, 0);
    loop {
        let slice = (store.table().read()).find_sessions_to_extend(after.as_deref(), seconds);
        if let Some(command) = slice.command {
            let kind = Some(v1::op::Kind::ExtendSessions(command));
            let Ok(Outcome::Extended { sessions: count }) = store.propose(v1::Op { kind }).await
            else {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            };
            sessions += count;
            tokio::time::sleep(SLICE_PAUSE).await;
        }
        after = slice.last;
        if after.is_none() {
            break;
        }
        tokio::task::yield_now().await;
    }
    if sessions > 0 {
        tracing::info!(
            sessions,
            "a raised mqtt.session_expiry_default or mqtt.max_session_expiry has extended sessions"
        );
    }
}
