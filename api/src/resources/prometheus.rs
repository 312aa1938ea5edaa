//! `/metrics/prometheus`: gauges, counters and vitals of each node, for Prometheus.
//!
//! Scrape each node at `/metrics`, outside `/api/v1`. Names are those of `/stats` and `/metrics` with
//! `raftmq_` before them and `_` for `.`; where a message comes from is the label `origin`. Labels are
//! from closed sets: nodes, origins, bridges, streams, connectors and parts of the memory budget. Only a bounded number
//! of readers of streams, share groups, publishers and backlogs have labels that a client chooses.
//! `rmqtt_series` has RMQTT's names for the same numbers.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::Response;
use raftmq_api_types::Code;
use raftmq_store::health::{ClusterView, NodeState};
use raftmq_telemetry::counters::{Metric, Metrics, Stat, Stats};

use super::account_series::tell_accounts;
use super::arrival_series::tell_arrivals;
use super::bridge_series::tell_bridges;
use super::certificate_series::tell_certificates;
use super::clock_series::tell_clock;
use super::connectors::tell_connectors;
use super::doctor_series::tell_findings;
use super::exposition::{Exposition, Labels};
use super::latencies::tell_latencies;
use super::memory_series::{tell_backlog, tell_memory};
use super::peer_series::{tell_delays, tell_links};
use super::rmqtt_series::{self, Series};
use super::share_groups::{self, tell_share_groups};
use super::stall_series::tell_stalls;
use super::streams::tell_streams;
use super::traffic::tell_traffic;
use super::view_series::{tell_verdict, tell_vitals};
use crate::api::{Api, Asked, Member};
use crate::cluster::{evidence::NodeEvidence, view};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::caller::Caller;
use crate::http::segment::NodeSegment;
use crate::node::{
    Machine, Node, NodeError, PluginRow, QueuesState, ShareGroupState, TrafficReply, VitalsReply,
};
use crate::openapi::{Header, Operation, Text};
use crate::reply::{self, Qualifiers};

const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The help text of `messages.{kind}.{origin}`, by kind.
const BY_ORIGIN: [(&str, &str); 4] = [
    (
        "acked",
        "Messages that clients acknowledged, by where they come from.",
    ),
    (
        "delivered",
        "Messages sent to clients, by where they come from.",
    ),
    (
        "nonsubscribed",
        "Messages published for which there was no subscription, by where they come from.",
    ),
    ("publish", "Messages published, by where they come from."),
];

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get_at_root(
            "/metrics",
            own,
            Operation::text(
                "get_own_prometheus_metrics",
                "Return the gauges and counters of this node as Prometheus reads them",
                Text::Prometheus,
            )
            .fails([Code::NodeUnreachable]),
        )
        .get(
            "/metrics/prometheus",
            all,
            Operation::text(
                "get_prometheus_metrics",
                "Return the gauges and counters of each node as Prometheus reads them",
                Text::Prometheus,
            )
            .header(Header::UnreachableNodes),
        )
        .get(
            "/metrics/prometheus/sum",
            sum,
            Operation::text(
                "get_prometheus_metrics_sum",
                "Summarize the gauges and counters of all nodes as Prometheus reads them",
                Text::Prometheus,
            )
            .header(Header::UnreachableNodes),
        )
        .get(
            "/metrics/prometheus/{node}",
            one,
            Operation::text(
                "get_node_prometheus_metrics",
                "Return the gauges and counters of one node as Prometheus reads them",
                Text::Prometheus,
            ),
        )
}

/// All exported values of one node.
struct Told {
    vitals: VitalsReply,
    stats: Stats,
    metrics: Metrics,
    machine: Machine,
    plugins: Vec<PluginRow>,
    /// `None`: the node has not answered this query. One of version 0.6.0 does not know it.
    share_groups: Option<Vec<ShareGroupState>>,
    /// `None` in the same case.
    traffic: Option<TrafficReply>,
}

fn question(node: Arc<dyn Node>) -> Asked<Told> {
    Box::pin(async move {
        let (vitals, stats, metrics, machine, plugins) = futures::try_join!(
            node.vitals(),
            node.stats(),
            node.metrics(),
            node.node(),
            node.plugins()
        )?;
        Ok(Told {
            vitals,
            stats,
            metrics,
            machine: machine.machine.unwrap_or_default(),
            plugins,
            share_groups: node.share_groups(share_groups::SERIES_MAX).await.ok(),
            traffic: node.traffic().await.ok(),
        })
    })
}

async fn ask_all(api: &Api) -> (Vec<(Member, Result<Told, NodeError>)>, ClusterView) {
    let answers = api.ask_all(question).await;
    let nodes = Vec::from_iter(answers.iter().map(|(member, answer)| {
        NodeEvidence::of_vitals(api, member, answer.as_ref().map(|told| &told.vitals))
    }));
    (answers, view::of(&nodes))
}

fn answer(exposition: Exposition) -> Response {
    let mut response = reply::text(exposition.finish());
    let content_type = HeaderValue::from_static(CONTENT_TYPE);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, content_type);
    response
}

/// An unreachable node appears only with `raftmq_up 0` and its RMQTT equivalent.
async fn all(State(api): State<Api>, Extension(caller): Extension<Caller>) -> Response {
    let mut exposition = Exposition::default();
    let mut qualifiers = Qualifiers::default();
    let (mut together, mut answering) = (Series::default(), Vec::new());
    let (answers, view) = ask_all(&api).await;
    for (member, answer) in answers {
        up(&mut exposition, &member, &answer);
        match answer {
            Ok(told) => {
                together.add(&told.machine, &told.stats, &told.metrics);
                tell(&mut exposition, member.id, &told, &caller);
                answering.push(member);
            }
            Err(_) => {
                rmqtt_series::tell_running(&mut exposition, &member.id.to_string(), 0);
                qualifiers.unreachable.push(member.id);
            }
        }
    }
    super::stats::count_replicated(&api, &mut together.stats);
    together.tell(&mut exposition, "all");
    tell_verdict(&mut exposition, &view);
    tell_findings(&mut exposition, &api);
    tell_accounts(&mut exposition, &api);
    tell_streams(&mut exposition, &api).await;
    tell_connectors(&mut exposition, &api, answering).await;
    qualifiers.attach(answer(exposition))
}

async fn own(State(api): State<Api>, caller: Extension<Caller>) -> Result<Response, ApiError> {
    let id = api.own_id();
    one(State(api), caller, NodeSegment(id)).await
}

async fn one(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    NodeSegment(id): NodeSegment,
) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let told = Ok(api.ask(&member, question).await?);
    let mut exposition = Exposition::default();
    up(&mut exposition, &member, &told);
    if let Ok(told) = told {
        tell(&mut exposition, id, &told, &caller);
    }
    if id == api.own_id() {
        tell_findings(&mut exposition, &api);
        tell_accounts(&mut exposition, &api);
        tell_streams(&mut exposition, &api).await;
    }
    tell_connectors(&mut exposition, &api, vec![member]).await;
    Ok(answer(exposition))
}

async fn sum(State(api): State<Api>) -> Response {
    let mut metrics = Metrics::default();
    let (mut nodes, mut up) = (0, 0);
    let mut qualifiers = Qualifiers::default();
    let mut together = Series::default();
    let (answers, view) = ask_all(&api).await;
    for (member, answer) in answers {
        nodes += 1;
        let Ok(told) = answer else {
            qualifiers.unreachable.push(member.id);
            continue;
        };
        up += 1;
        metrics.add(&told.metrics);
        together.add(&told.machine, &told.stats, &told.metrics);
    }
    let mut exposition = Exposition::default();
    let ready = view.in_state(NodeState::Serving).len();
    for (name, help, count) in [
        ("raftmq_nodes", "Nodes of the cluster.", nodes),
        ("raftmq_nodes_up", "Nodes that answer.", up),
        ("raftmq_nodes_ready", "Nodes that take clients.", ready),
    ] {
        exposition.gauge(name, help, Vec::new(), count as f64);
    }
    super::stats::count_replicated(&api, &mut together.stats);
    tell_stats(&mut exposition, &Vec::new(), &together.stats);
    tell_metrics(&mut exposition, &Vec::new(), &metrics);
    together.tell(&mut exposition, "all");
    tell_verdict(&mut exposition, &view);
    qualifiers.attach(answer(exposition))
}

fn of_node(id: u64) -> Labels {
    vec![("node", id.to_string())]
}

fn up(exposition: &mut Exposition, member: &Member, answer: &Result<Told, NodeError>) {
    let value = f64::from(u8::from(answer.is_ok()));
    let help = "Whether the node answers (1) or not (0).";
    exposition.gauge("raftmq_up", help, of_node(member.id), value);
}

fn tell(exposition: &mut Exposition, id: u64, told: &Told, caller: &Caller) {
    // Without a token, the metrics are open to all, who must learn no names.
    if let (Some(traffic), true) = (&told.traffic, caller.is_trusted()) {
        tell_traffic(exposition, &of_node(id), traffic);
    }
    tell_vitals(exposition, &of_node(id), id, &told.vitals);
    tell_links(exposition, &of_node(id), &told.vitals);
    tell_delays(exposition, &of_node(id), &told.vitals);
    if let Some(queues) = &told.vitals.queues {
        tell_queues(exposition, id, queues);
    }
    if let Some(memory) = &told.vitals.memory {
        tell_memory(exposition, &of_node(id), memory);
    }
    if let Some(backlog) = &told.vitals.backlog {
        tell_backlog(exposition, &of_node(id), backlog);
    }
    if let Some(arrivals) = &told.vitals.arrivals {
        tell_arrivals(exposition, &of_node(id), arrivals);
    }
    if let Some(clock) = &told.vitals.clock {
        tell_clock(exposition, &of_node(id), clock);
    }
    if let Some(parts) = &told.share_groups {
        tell_share_groups(exposition, &of_node(id), parts);
    }
    if let Some(stalls) = &told.vitals.stalls {
        tell_stalls(exposition, &of_node(id), stalls);
    }
    tell_latencies(exposition, &of_node(id), &told.vitals.latencies);
    tell_certificates(exposition, &of_node(id), &told.vitals.tls_usages);
    tell_bridges(exposition, &of_node(id), &told.plugins);
    tell_machine(exposition, id, &told.machine);
    tell_stats(exposition, &of_node(id), &told.stats);
    tell_metrics(exposition, &of_node(id), &told.metrics);
    let series = Series::new(&told.machine, &told.stats, &told.metrics);
    series.tell(exposition, &id.to_string());
}

fn tell_queues(exposition: &mut Exposition, id: u64, queues: &QueuesState) {
    for (name, help, value) in [
        (
            "raftmq_queues_bytes",
            "Memory of the messages of all persistent sessions. Every node holds all of them.",
            queues.bytes,
        ),
        (
            "raftmq_queues_limit_bytes",
            "Memory at which the node refuses messages for persistent sessions.",
            queues.bytes_max,
        ),
        (
            "raftmq_queues_lack_disk",
            "Whether the node refuses such messages for lack of disk space (1) or not (0).",
            u64::from(queues.lacks_disk_space),
        ),
        (
            "raftmq_queues_is_leader",
            "Whether the node leads the Raft group of the queues (1) or not (0).",
            u64::from(queues.leader_id == Some(id)),
        ),
        (
            "raftmq_queues_applied_index",
            "The last entry of the log of the queues that the node has applied.",
            queues.applied_index,
        ),
        (
            "raftmq_queues_lag_entries",
            "Entries of the log of the queues that the node has stored and not applied.",
            queues.last_log_index.saturating_sub(queues.applied_index),
        ),
        (
            "raftmq_queues_behind",
            "Whether the node is too far behind to accept persistent sessions (1) or not (0).",
            u64::from(queues.is_behind),
        ),
        (
            "raftmq_queues_outbox_messages",
            "Due wills and delayed messages on their way into the queues.",
            queues.outbox_messages,
        ),
    ] {
        exposition.gauge(name, help, of_node(id), value as f64);
    }
}

fn tell_machine(exposition: &mut Exposition, id: u64, machine: &Machine) {
    for (name, help, bytes) in [
        (
            "raftmq_machine_memory_bytes",
            "Memory of the machine.",
            machine.memory_total_bytes,
        ),
        (
            "raftmq_machine_memory_free_bytes",
            "Memory that programs could still get.",
            machine.memory_free_bytes,
        ),
        (
            "raftmq_disk_bytes",
            "Size of the file system with the data directory.",
            machine.disk_total_bytes,
        ),
        (
            "raftmq_disk_free_bytes",
            "Free space of the file system with the data directory.",
            machine.disk_free_bytes,
        ),
    ] {
        exposition.gauge(name, help, of_node(id), bytes as f64);
    }
    let help = "Load average of the machine over one minute.";
    exposition.gauge("raftmq_machine_load1", help, of_node(id), machine.load1);
}

fn tell_stats(exposition: &mut Exposition, labels: &Labels, stats: &Stats) {
    for stat in Stat::ALL {
        let name = format!("raftmq_{}", stat.name());
        let value = stats.count[*stat as usize] as f64;
        exposition.gauge(&name, stat.meaning(), labels.clone(), value);
    }
}

fn tell_metrics(exposition: &mut Exposition, labels: &Labels, metrics: &Metrics) {
    for metric in Metric::ALL {
        let mut labels = labels.clone();
        let (name, help) = match split(*metric) {
            Split::Sum => continue,
            Split::Part { kind, help, origin } => {
                labels.push(("origin", origin.to_owned()));
                (format!("raftmq_messages_{kind}_total"), help)
            }
            Split::Whole => {
                let name = metric.name().replace('.', "_");
                (format!("raftmq_{name}_total"), metric.meaning())
            }
        };
        exposition.counter(&name, help, labels, metrics[*metric]);
    }
}

/// How a metric of the HTTP API is exported.
enum Split {
    /// A counter of its own.
    Whole,
    /// One origin of a family.
    Part {
        kind: &'static str,
        help: &'static str,
        origin: &'static str,
    },
    /// The sum of a family: Prometheus adds it up itself.
    Sum,
}

fn split(metric: Metric) -> Split {
    let Some(rest) = metric.name().strip_prefix("messages.") else {
        return Split::Whole;
    };
    let (kind, origin) = rest
        .split_once('.')
        .map_or((rest, None), |(k, o)| (k, Some(o)));
    let Some((kind, help)) = BY_ORIGIN.into_iter().find(|(known, _)| *known == kind) else {
        return Split::Whole;
    };
    match origin {
        Some(origin) => Split::Part { kind, help, origin },
        None => Split::Sum,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_is_exported_once_and_the_sums_are_left_to_prometheus() {
        let sums = Metric::ALL
            .iter()
            .filter(|m| matches!(split(**m), Split::Sum));
        assert_eq!(sums.count(), BY_ORIGIN.len());
        assert!(matches!(split(Metric::MessagesDropped), Split::Whole));
        assert!(matches!(split(Metric::ClientConnect), Split::Whole));
        let Split::Part { kind, origin, .. } = split(Metric::MessagesPublishCustom) else {
            panic!("a part");
        };
        assert_eq!((kind, origin), ("publish", "custom"));
    }

    #[test]
    fn every_gauge_and_counter_has_a_help_text() {
        for stat in Stat::ALL {
            assert!(stat.meaning().trim().ends_with('.'), "{}", stat.name());
        }
        for metric in Metric::ALL {
            assert!(metric.meaning().trim().ends_with('.'), "{}", metric.name());
        }
    }
}
