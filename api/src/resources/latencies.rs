//! The latencies of the nodes: histograms for Prometheus, and recent quantiles at `/cluster/latencies`.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Latencies, LatencyRow};
use raftmq_proto::v1::Latency;
use raftmq_telemetry::latency::{Histogram, Timed};

use super::exposition::{Exposition, Labels};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::{Header, Operation};
use crate::reply::{self, Qualifiers};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let summary =
        "Return the median and the 99th percentile of the latencies in the last five minutes";
    let operation = Operation::json::<Latencies>("get_cluster_latencies", summary);
    endpoints.get(
        "/cluster/latencies",
        recent,
        operation.header(Header::UnreachableNodes),
    )
}

fn help(timed: Timed) -> &'static str {
    match timed {
        Timed::DurablePublish => {
            "Time from a PUBLISH for a persistent session or a stream to its PUBACK or PUBREC."
        }
        Timed::Connect => "Time from CONNECT to the CONNACK that accepts it.",
        Timed::Commit => "Time that the leader takes to commit and apply a log entry.",
        Timed::DiskFlush => "Time of a write of the Raft log, with its flush.",
        Timed::PeerRoundTrip => "Time until another node answers a ping.",
    }
}

fn of_operation(all: &[Latency], timed: Timed) -> impl Iterator<Item = &Latency> {
    all.iter()
        .filter(move |latency| latency.operation == timed.name())
}

pub(super) fn tell_latencies(exposition: &mut Exposition, node: &Labels, all: &[Latency]) {
    for timed in Timed::ALL {
        let name = format!("raftmq_{}_duration_seconds", timed.name());
        for latency in of_operation(all, timed) {
            if let Some(times) = latency.total.as_ref().and_then(Histogram::decode) {
                let mut labels = node.clone();
                labels.extend(latency.peer.map(|peer| ("peer", peer.to_string())));
                exposition.histogram(&name, help(timed), labels, &times);
            }
        }
    }
}

fn row(timed: Timed, times: &Histogram) -> LatencyRow {
    LatencyRow {
        operation: timed.name(),
        node_id: None,
        peer: None,
        count: times.count(),
        median_us: times.quantile_us(0.5),
        p99_us: times.quantile_us(0.99),
    }
}

async fn recent(State(api): State<Api>) -> Response {
    let answers = api
        .ask_all(|node| Box::pin(async move { node.vitals().await }))
        .await;
    let mut qualifiers = Qualifiers::default();
    let mut nodes = Vec::new();
    for (member, answer) in answers {
        match answer {
            Ok(vitals) => nodes.push((member.id, vitals.latencies)),
            Err(_) => qualifiers.unreachable.push(member.id),
        }
    }
    let mut rows = Latencies::default();
    for timed in Timed::ALL {
        let mut parts = Vec::new();
        for (id, all) in &nodes {
            for latency in of_operation(all, timed) {
                if let Some(times) = latency.recent.as_ref().and_then(Histogram::decode) {
                    rows.nodes.push(LatencyRow {
                        node_id: Some(*id),
                        peer: latency.peer,
                        ..row(timed, &times)
                    });
                    parts.push(times);
                }
            }
        }
        rows.cluster
            .push(row(timed, &parts.into_iter().sum::<Histogram>()));
    }
    qualifiers.attach(reply::json(&rows))
}
