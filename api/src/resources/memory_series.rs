//! The series for Prometheus that warn before a loss: the memory budget, and the extremes of the queues.

use super::exposition::{Exposition, Labels};
use crate::node::{Backlog, MemoryState, QueueMark};

pub(super) fn tell_memory(exposition: &mut Exposition, node: &Labels, memory: &MemoryState) {
    let (help, bytes) = ("Memory that the node may use.", memory.budget_bytes as f64);
    exposition.gauge("raftmq_memory_budget_bytes", help, node.clone(), bytes);
    for part in &memory.parts {
        let mut labels = node.clone();
        labels.push(("part", part.name.clone()));
        for (name, help, bytes) in [
            (
                "raftmq_memory_used_bytes",
                "Memory that a part of the budget holds.",
                part.used_bytes,
            ),
            (
                "raftmq_memory_limit_bytes",
                "Memory that a part of the budget may hold.",
                part.limit_bytes,
            ),
        ] {
            exposition.gauge(name, help, labels.clone(), bytes as f64);
        }
        let help =
            "Times that the limit of a part refused, dropped, slowed or disconnected something.";
        exposition.counter("raftmq_memory_limited_total", help, labels, part.limited);
    }
}

pub(super) fn tell_backlog(exposition: &mut Exposition, node: &Labels, backlog: &Backlog) {
    let value = |mark: &Option<QueueMark>| mark.as_ref().map_or(0.0, |mark| mark.value as f64);
    let suspended = backlog.suspended.unwrap_or_default();
    for (name, help, value) in [
        (
            "raftmq_queues_longest_messages",
            "Messages in the longest queue of a persistent session.",
            value(&backlog.longest_messages),
        ),
        (
            "raftmq_queues_largest_bytes",
            "Memory of the largest queue of a persistent session.",
            value(&backlog.largest_bytes),
        ),
        (
            "raftmq_queues_oldest_message_age_seconds",
            "Age of the oldest message in the queue of a persistent session.",
            value(&backlog.oldest_seconds),
        ),
        (
            "raftmq_queues_fullest_ratio",
            "Length of the fullest queue, divided by its limit. Queues without a fixed limit do not count.",
            value(&backlog.fullest_percent) / 100.0,
        ),
        (
            "raftmq_queues_expiring_messages",
            "Messages of offline sessions that are in the last quarter of their expiry interval.",
            backlog.expiring_messages as f64,
        ),
        (
            "raftmq_queues_withheld_messages",
            "Queued messages that access rules deny, and that are kept for a correction.",
            suspended.withheld_messages as f64,
        ),
        (
            "raftmq_queues_suspended_subscriptions",
            "Subscriptions that access rules deny, and that are kept for a correction.",
            suspended.subscriptions as f64,
        ),
    ] {
        exposition.gauge(name, help, node.clone(), value);
    }
    if let Some(first) = backlog.forecasts.iter().find(|forecast| forecast.is_large) {
        let help = "Time until the first large backlog loses messages or has publishers refused, at the present rates.";
        let seconds = first.in_seconds as f64;
        exposition.gauge(
            "raftmq_queues_first_loss_in_seconds",
            help,
            node.clone(),
            seconds,
        );
    }
}
