//! This node's replica of the queues, as the HTTP API reads it.

use raftmq_api::node::{ClientRow, LiveSubscriber, QueuesState};
use raftmq_engine::{Engine, suspended_parts};
use raftmq_store::{
    queues::{DropPolicy, Growth, Queue, Queues},
    table::{Session, Table},
};
use raftmq_telemetry::clock::steady_ms;

/// Sessions read per lock, so that neither log waits for long.
const PIECE_SESSIONS: usize = 1_024;

/// The progress and the size of the replica.
pub(super) fn state(engine: &Engine) -> QueuesState {
    let log = engine.store.queues();
    let status = log.status();
    let outbox_messages = engine.store.table().read().outbox_after(0).count() as u64;
    let unimported = log.read().offline_on(|node| node == 0).sessions;
    let bytes = log.read().message_bytes();
    QueuesState {
        // The group has the table's voters, so it loses its majority with the table.
        leader_id: engine.store.status().leader.and(status.leader),
        term: status.term,
        last_log_index: status.last_log_index,
        applied_index: status.applied_index,
        log_bytes: status.log_bytes,
        voters: status.voters,
        bytes,
        bytes_max: engine
            .budget
            .of(raftmq_mqtt::budget::Part::Queues)
            .limit_bytes(),
        is_behind: log.is_behind(),
        lacks_disk_space: log.lacks_disk_space(),
        outbox_messages,
        unimported,
        backlog_space: backlog_space(&log.read(), engine.settings.max_queued_disk_bytes),
    }
}

/// `setting` is `mqtt.max_queued_disk`, or `None` for `auto`.
fn backlog_space(queues: &Queues, setting: Option<u64>) -> Option<raftmq_proto::v1::BacklogSpace> {
    let limits = queues.spill_limits()?;
    let is_wanted = setting.is_none_or(|bytes| bytes >= limits.memory_bytes / 2);
    is_wanted.then(|| raftmq_proto::v1::BacklogSpace {
        used_bytes: (queues.spilled_file_bytes()).saturating_sub(queues.ceiling().dead_bytes),
        max_bytes: if queues.uses_disk() {
            limits.mark_bytes()
        } else {
            0
        },
        is_by_setting: setting.is_some_and(|bytes| limits.disk_bytes >= bytes / 10 * 9),
    })
}

/// Fills in the counts of a persistent session, and the suspended parts of any session.
pub(super) fn complete_row(
    row: &mut ClientRow,
    table: &Table,
    queues: &Queues,
    queue: Option<&Queue>,
) {
    row.suspended = suspended_parts(table, &row.client_id, queue);
    if let Some(queue) = queue {
        let counts = queues.counts_of(queue);
        (row.inflight, row.queue) = (counts.in_flight, counts.waiting);
        if is_complete(queue) {
            row.queue_is_replicated = true;
            row.queue_bytes = queues.bytes_of(queue);
            row.queue_max = queue.limits().waiting_max.into();
            row.queue_grows = queue.limits().growth == Growth::Auto;
        }
    }
}

/// Fills in the limits of persistent sessions, and the counts of those that are offline.
pub(super) fn complete_subscribers(engine: &Engine, subscribers: &mut [LiveSubscriber]) {
    let now_ms = steady_ms();
    for piece in subscribers.chunks_mut(PIECE_SESSIONS) {
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        for live in piece {
            let Some(queue) = queue_of(&queues, &table, &live.client_id) else {
                continue;
            };
            live.queue_is_full = Some(queues.is_at_limit(queue, now_ms));
            if !live.connected {
                let counts = queues.counts_of(queue);
                (live.inflight, live.queue) = (counts.in_flight, counts.waiting);
            }
            if is_complete(queue) {
                live.queue_max = queue.limits().waiting_max.into();
                live.queue_grows = queue.limits().growth == Growth::Auto;
                live.drops_oldest = queue.limits().policy == DropPolicy::Oldest;
            }
        }
    }
}

/// The number of sessions whose queues are still only in the journal that version 0.1.0 wrote on this node.
pub(super) async fn unimported_sessions(engine: &Engine, node_id: u64) -> u64 {
    let (mut count, mut after) = (0, None::<String>);
    loop {
        let last = {
            let queues = engine.store.queues().read();
            let table = engine.store.table().read();
            let is_unimported = |session: &Session| {
                u64::from(session.node) == node_id
                    && table.is_inherited(session)
                    && !session.is_restored
                    && !queues.queue(session.id).is_some_and(is_complete)
            };
            let mut last = None;
            for session in table.sessions_from(after.as_deref()).take(PIECE_SESSIONS) {
                count += u64::from(is_unimported(session));
                last = Some(session);
            }
            last.map(|session| session.client_id.to_string())
        };
        if last.is_none() {
            return count;
        }
        after = last;
        tokio::task::yield_now().await;
    }
}

pub(super) fn queue_of<'q>(
    queues: &'q Queues,
    table: &Table,
    client_id: &str,
) -> Option<&'q Queue> {
    if !table.has_persistent_sessions() {
        return None;
    }
    queues.queue(table.session(client_id)?.id)
}

/// A queue that awaits its import lacks its limits and its older messages.
pub(super) fn is_complete(queue: &Queue) -> bool {
    queue.epoch() != 0
}
