//! For the doctor: the members of share groups with the longest queues. The shards know the queues, and the table knows
//! the groups. Routing does not use this.

use super::progress::Progress;
use futures::future::join_all;
use raftmq_api::node::ShareMemberState;
use raftmq_engine::Engine;
use std::{cmp::Reverse, collections::HashMap};

/// Maximum number of reported members. The doctor names fewer groups.
const MEMBERS_TOLD: usize = 64;
/// The number of sessions with the longest queues that are checked on each shard, whether they are members or not.
const SESSIONS_MAX: usize = 256;

/// This node's members with the longest queues, at most [`MEMBERS_TOLD`].
pub(super) async fn of_share_members(
    engine: &Engine,
    progress: &Progress,
) -> Vec<ShareMemberState> {
    let mailboxes = engine.mailboxes.iter();
    let asked = mailboxes
        .map(|mailbox| mailbox.ask(|shard| shard.inspector().longest_queues(SESSIONS_MAX)));
    let answers = join_all(asked).await.into_iter().flatten().flatten();
    let mut sessions: Vec<_> = answers.collect();
    sessions.sort_by_key(|session| Reverse(session.queue));
    let queue_max = u64::from(engine.settings.outbound_limits.queue_messages_max);
    let mut told = Vec::new();
    // Each group's size is computed once, however many of its members are reported.
    let mut sizes: HashMap<(String, String), u64> = HashMap::new();
    let now_ms = raftmq_telemetry::clock::steady_ms();
    let table = engine.store.table().read();
    for live in sessions {
        let Some(session) = table.session(&live.client_id) else {
            continue;
        };
        for subscription in session.subscriptions() {
            let Some(share) = subscription.share() else {
                continue;
            };
            if told.len() == MEMBERS_TOLD {
                return told;
            }
            let key = (subscription.filter.to_string(), share.to_string());
            let candidates = sizes
                .entry(key)
                .or_insert_with(|| table.share_candidates(&subscription.filter, share) as u64);
            told.push(ShareMemberState {
                share: share.to_string(),
                filter: subscription.filter.to_string(),
                client_id: live.client_id.to_string(),
                connected: session.connected,
                queue: live.queue as u64,
                queue_max,
                inflight: live.inflight as u64,
                inflight_max: live.inflight_max.into(),
                candidates: *candidates,
                is_catching_up: !progress.is_backlogged(&live.client_id),
                connected_ms: now_ms.saturating_sub(session.attributes().connected_at_ms),
            });
        }
    }
    told
}
