//! Gives this node's `mqtt.session_expiry_default` to the sessions that have a lower one, once after its start.
//!
//! A node with a lower default can add such sessions afterwards. Its own restart with the new value extends them.

use crate::node::engine::Engine;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1;
use raftmq_store::table::Outcome;
use std::{sync::Arc, time::Duration};

/// The pause while the cluster cannot take the command.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a slice with a command, so that messages get most of the time.
const SLICE_PAUSE: Duration = Duration::from_millis(10);

/// Returns when all sessions are done, or the node stops.
pub(super) async fn extend_sessions(engine: Arc<Engine>) {
    let mut stopping = engine.stopping.clone();
    tokio::select! {
        () = extend_all(&engine) => {}
        _ = stopping.wait_for(|stops| *stops) => {}
    }
}

async fn extend_all(engine: &Engine) {
    let (store, seconds) = (
        &engine.store,
        engine.settings.session_expiry_default_seconds,
    );
    // With a lease, the table has all sessions from before the start.
    while !engine.lease.is_held() {
        tokio::time::sleep(until_tick(RETRY_PAUSE)).await;
    }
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
            seconds,
            "a raised mqtt.session_expiry_default has extended sessions of MQTT 3"
        );
    }
}
