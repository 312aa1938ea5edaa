//! Reports broken connections to the plugin that detects flapping clients.
//!
//! Behind a load balancer such a client reaches a different node each time, so every node counts all broken
//! connections. Nodes learn of them from the Raft log, which records the end of each connection anyway (see
//! [`table_observer`](crate::runtime::table_observer)). Only the node where the connection broke proposes the ban.

use super::{Disconnector, end::End};
use crate::scheduler;
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::connect_request;
use raftmq_plugin_api::BrokenOn;
use raftmq_store::table::{Ban, BanOf, Outcome};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

impl Disconnector<'_> {
    /// Whether the release should mark the connection as broken, for the flapping detector to count.
    pub(super) fn is_counted(&self, end: &End) -> bool {
        self.extensions.flapping.is_some()
            && match end {
                End::Lost { .. } => true,
                End::Broker { reason, .. } => is_caused_by_client(*reason),
                End::Disconnect { .. } | End::Redirected { .. } => false,
            }
    }

    /// Counts a broken connection of this client, on any node. Returns a duration if this node should ban the client.
    pub(crate) fn flaps(&self, client_id: &Arc<str>, on: BrokenOn) -> Option<Duration> {
        let detector = self.extensions.flapping.as_ref()?;
        // Internal clients are never banned for flapping.
        if connect_request::is_reserved(client_id) {
            return None;
        }
        detector.connection_broke(client_id, Instant::now(), on)
    }

    /// Bans the client on all nodes.
    pub(crate) fn ban_flapping(&self, client_id: Arc<str>, time: Duration) {
        let at_ms = raftmq_telemetry::clock::steady_ms();
        let time_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let ban = Ban {
            of: BanOf::Client,
            who: client_id,
            by: "rmqtt-flapping-detect".into(),
            reason: "its connections break all the time".into(),
            at_ms,
            until_ms: Some(at_ms.saturating_add(time_ms)),
        };
        let engine = self.engine.clone();
        scheduler::spawn(async move {
            match engine.proposer.propose(ban.order()).await {
                Ok(Outcome::BanSet) => {
                    let extensions = engine.extensions.current();
                    if let Some(detector) = &extensions.flapping {
                        detector.has_banned();
                    }
                    tracing::info!(
                        client_id = &*ban.who,
                        "rmqtt-flapping-detect banned a client: {}",
                        ban.reason
                    );
                }
                // No retry: the detector counts the client's broken connections from zero again.
                other => {
                    tracing::warn!(
                        client_id = &*ban.who,
                        ?other,
                        "rmqtt-flapping-detect could not ban a client"
                    );
                }
            }
        });
    }
}

/// Whether the client's behaviour caused the broker to end the connection.
fn is_caused_by_client(reason: ReasonCode) -> bool {
    !matches!(
        reason,
        ReasonCode::AdministrativeAction
            | ReasonCode::QuotaExceeded
            | ReasonCode::ServerBusy
            | ReasonCode::ServerMoved
            | ReasonCode::ServerShuttingDown
            | ReasonCode::ServerUnavailable
            | ReasonCode::UseAnotherServer
    )
}
