//! `/traffic`: the largest publishers and backlogs, also by role, and the same for Prometheus.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{NamedBacklog, Publisher, RoleLoad, Traffic, TrafficPeriod};
use raftmq_proto::traffic::add_period;
use raftmq_proto::v1;
use raftmq_telemetry::clock::steady_ms;

use super::exposition::{Exposition, Labels};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::node::TrafficReply;
use crate::openapi::{Header, Operation};
use crate::reply::{self, Qualifiers};
use crate::time;

const NAMED_MAX: usize = 10;
/// Prometheus keeps each series, so it gets names only from one of these sizes on. For a publisher, they count for a
/// second.
const PUBLISHER_MESSAGES_MIN: f64 = 10.0;
const BACKLOG_MESSAGES_MIN: u64 = 1_000;
const PUBLISHER_BYTES_MIN: f64 = 100_000.0;
const BACKLOG_BYTES_MIN: u64 = 10 << 20;
/// The most roles for which a node has series.
const ROLE_SERIES_MAX: usize = 100;
/// A rate is the mean of at least this time, so that one burst makes no series.
const RATE_MS_MIN: u64 = 10_000;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints.get(
        "/traffic",
        traffic,
        Operation::json::<Traffic>(
            "get_traffic",
            "Return the largest publishers and backlogs, also by role",
        )
        .header(Header::UnreachableNodes),
    )
}

async fn traffic(State(api): State<Api>) -> Response {
    let mut recent = v1::TrafficPeriod::default();
    let mut days = v1::TrafficPeriod::default();
    let mut all = Traffic::default();
    let mut qualifiers = Qualifiers::default();
    let asked = api.ask_all(|node| Box::pin(async move { node.traffic().await }));
    for (member, answer) in asked.await {
        let Ok(answer) = answer else {
            qualifiers.unreachable.push(member.id);
            continue;
        };
        add_period(&mut recent, &answer.recent.unwrap_or_default());
        add_period(&mut days, &answer.days.unwrap_or_default());
        // Every node has all queues.
        if member.id == api.own_id() {
            all.backlogs = answer.backlogs.into_iter().map(backlog).collect();
            all.role_backlogs = answer.role_backlogs.into_iter().map(role).collect();
        }
    }
    all.recent = period(recent);
    all.days = period(days);
    qualifiers.attach(reply::json(&all))
}

fn period(period: v1::TrafficPeriod) -> TrafficPeriod {
    let publishers = period
        .publishers
        .into_iter()
        .take(NAMED_MAX)
        .map(|publisher| Publisher {
            clientid: publisher.client_id,
            username: publisher.username,
            messages: publisher.messages,
            bytes: publisher.bytes,
            peak_per_second: publisher.peak,
            last_at_ms: publisher.last_at_ms,
        });
    TrafficPeriod {
        since_ms: period.since_ms,
        messages: period.messages,
        bytes: period.bytes,
        publishers: publishers.collect(),
        roles: period.roles.into_iter().map(role).collect(),
    }
}

fn role(load: v1::RoleLoad) -> RoleLoad {
    RoleLoad {
        role: load.role,
        messages: load.messages,
        bytes: load.bytes,
    }
}

fn backlog(backlog: v1::NamedBacklog) -> NamedBacklog {
    NamedBacklog {
        oldest_age_ms: age_ms(&backlog),
        clientid: backlog.client_id,
        messages: backlog.messages,
        bytes: backlog.bytes,
    }
}

fn age_ms(backlog: &v1::NamedBacklog) -> u64 {
    backlog
        .oldest_ms
        .map_or(0, |at_ms| steady_ms().saturating_sub(at_ms))
}

pub(super) fn tell_traffic(exposition: &mut Exposition, node: &Labels, traffic: &TrafficReply) {
    let mut tell = |name: &str, help: &str, label: (&'static str, &String), value: f64| {
        let mut labels = node.clone();
        labels.push((label.0, label.1.clone()));
        exposition.gauge(name, help, labels, value);
    };
    if let Some(recent) = &traffic.recent {
        let seconds = time::now_ms()
            .saturating_sub(recent.since_ms)
            .max(RATE_MS_MIN) as f64
            / 1_000.0;
        for publisher in recent.publishers.iter().take(NAMED_MAX) {
            let messages = publisher.messages as f64 / seconds;
            let bytes = publisher.bytes as f64 / seconds;
            if messages >= PUBLISHER_MESSAGES_MIN || bytes >= PUBLISHER_BYTES_MIN {
                let label = ("clientid", &publisher.client_id);
                let help =
                    "Mean of the last one to two minutes, for the largest publishers of the node.";
                tell(
                    "raftmq_publisher_messages_per_second",
                    help,
                    label,
                    messages,
                );
                tell("raftmq_publisher_bytes_per_second", help, label, bytes);
            }
        }
        for load in recent.roles.iter().take(ROLE_SERIES_MAX) {
            let label = ("role", &load.role);
            let help =
                "Mean of the last one to two minutes, for the node's publishers with this role.";
            tell(
                "raftmq_role_messages_per_second",
                help,
                label,
                load.messages as f64 / seconds,
            );
            tell(
                "raftmq_role_bytes_per_second",
                help,
                label,
                load.bytes as f64 / seconds,
            );
        }
    }
    for backlog in &traffic.backlogs {
        if backlog.messages >= BACKLOG_MESSAGES_MIN || backlog.bytes >= BACKLOG_BYTES_MIN {
            let label = ("clientid", &backlog.client_id);
            let help = "For the largest backlogs of sessions. Every node has all of them.";
            tell(
                "raftmq_backlog_messages",
                help,
                label,
                backlog.messages as f64,
            );
            tell("raftmq_backlog_bytes", help, label, backlog.bytes as f64);
            tell(
                "raftmq_backlog_oldest_age_seconds",
                help,
                label,
                age_ms(backlog) as f64 / 1_000.0,
            );
        }
    }
    for load in &traffic.role_backlogs {
        let label = ("role", &load.role);
        let help = "The backlogs of the sessions with this role. Every node has all of them.";
        tell(
            "raftmq_role_backlog_messages",
            help,
            label,
            load.messages as f64,
        );
        tell("raftmq_role_backlog_bytes", help, label, load.bytes as f64);
    }
}
