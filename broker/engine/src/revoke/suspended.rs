//! Counts the parts of a session that are kept for a correction: suspended subscriptions and withheld messages.

use raftmq_mqtt::stream_filter::PREFIX;
use raftmq_proto::v1::SuspendedParts;
use raftmq_store::{
    queues::Queue,
    table::{Suspension, Table},
};
use raftmq_telemetry::clock::on_calendar;

/// The suspended parts of a client's session, which has this queue. `None`: it has none.
pub fn suspended_parts(
    table: &Table,
    client_id: &str,
    queue: Option<&Queue>,
) -> Option<SuspendedParts> {
    let suspension = table.suspension_of(client_id);
    let subscriptions = suspension.map_or(&[][..], Suspension::deadlines);
    let withheld_messages = queue.map_or(0, Queue::withheld_count) as u64;
    if subscriptions.is_empty() && withheld_messages == 0 {
        return None;
    }
    let readers = subscriptions
        .iter()
        .filter(|(subscription, _)| subscription.filter.starts_with(PREFIX));
    let deadlines = [
        suspension.and_then(Suspension::due_ms),
        queue.and_then(Queue::withheld_until_ms),
    ];
    Some(SuspendedParts {
        subscriptions: subscriptions.len() as u64,
        stream_readers: readers.count() as u64,
        withheld_messages,
        until_ms: deadlines.into_iter().flatten().min().map(on_calendar),
    })
}
