//! The connectors for Prometheus. A cluster without connectors has none of these series.
//!
//! The asked node reports the replicated state of each connector. The node that runs one reports its state and errors.

use std::collections::HashMap;

use raftmq_api_types::ConnectorState;

use super::secrets;
use crate::api::{Api, Member};
use crate::cluster::connectors::OF_RUNS;
use crate::cluster::connectors::connector_state;
use crate::cluster::connectors::{Report, collect};
use crate::node::ConnectorRun;
use crate::resources::exposition::{Exposition, Labels};

/// The label `error` is cut here.
const ERROR_CHARS_MAX: usize = 200;

pub(in crate::resources) async fn tell_connectors(
    exposition: &mut Exposition,
    api: &Api,
    members: Vec<Member>,
) {
    let has_own = members.iter().any(|member| member.id == api.own_id());
    let (reports, _) = collect(api, api.replicated().connectors().all(), members).await;
    let mut first_by_server = HashMap::new();
    for report in &reports {
        let labels = |node: u64| {
            vec![
                ("node", node.to_string()),
                ("connector", report.known.definition.name.clone()),
            ]
        };
        if has_own {
            tell_replicated(exposition, &labels(api.own_id()), report);
            let definition = &report.known.definition;
            let first = first_by_server
                .entry(secrets::server(&definition.url))
                .or_insert(&definition.name);
            tell_server(exposition, labels(api.own_id()), first);
        }
        for (node, run) in &report.runs {
            tell_counts(exposition, &labels(*node), run);
            if let Some(state) = connector_state(run) {
                tell_state(exposition, &labels(*node), state, run, report);
            }
        }
    }
}

/// The address of the server stays out of the label, because anybody may read the metrics.
fn tell_server(exposition: &mut Exposition, mut labels: Labels, first_connector: &str) {
    labels.push(("server_of", first_connector.to_owned()));
    let help = "Always 1. It names the first connector that has the same server.";
    exposition.gauge("raftmq_connector_server", help, labels, 1.0);
}

fn tell_replicated(exposition: &mut Exposition, labels: &Labels, report: &Report) {
    let known = &report.known;
    if let Some(stream) = &known.definition.stream {
        let mut labels = labels.clone();
        labels.push(("stream", stream.clone()));
        let help = "Always 1. It names the stream of a connector that has none of its own.";
        exposition.gauge("raftmq_connector_stream", help, labels, 1.0);
    }
    for (name, help, value) in [
        (
            "lag_messages",
            "Messages that wait in the stream of the connector.",
            known.lag as f64,
        ),
        (
            "lag_seconds",
            "Age of the oldest waiting message.",
            report.lag_seconds as f64,
        ),
        (
            "backlog_ratio",
            "Part of the stream's size limit that the waiting messages use.",
            report.fill(),
        ),
        (
            "refusing",
            "Whether the stream is full and refuses publishers (1) or not (0).",
            known.is_full.into(),
        ),
        (
            "paused",
            "Whether the connector is paused (1) or not (0).",
            known.is_paused.into(),
        ),
        (
            "waiting_dead_letters",
            "Dead letters that are neither sent again nor discarded.",
            known.dead_letters as f64,
        ),
    ] {
        exposition.gauge(
            &format!("raftmq_connector_{name}"),
            help,
            labels.clone(),
            value,
        );
    }
    for (name, help, value) in [
        (
            "sent",
            "Messages that have reached their destination. Equal on all nodes.",
            known.sent,
        ),
        (
            "dead_letters",
            "Messages that became dead letters. Equal on all nodes.",
            known.dead_letters_total,
        ),
        (
            "missed",
            "Messages that the stream dropped before they were sent. Equal on all nodes.",
            known.missed,
        ),
        (
            "refused",
            "QoS 1 and 2 messages that this node refused: the stream or the disks were full.",
            known.refused,
        ),
        (
            "dropped",
            "QoS 0 messages and wills that this node left out of the stream.",
            known.dropped,
        ),
    ] {
        exposition.counter(
            &format!("raftmq_connector_{name}_total"),
            help,
            labels.clone(),
            value,
        );
    }
}

fn tell_counts(exposition: &mut Exposition, labels: &Labels, run: &ConnectorRun) {
    for (name, help, value) in [
        (
            "sent_bytes",
            "Payload bytes that this node has passed on.",
            run.sent_bytes,
        ),
        (
            "batches",
            "Batches that this node has passed on.",
            run.batches,
        ),
        (
            "errors",
            "Failed attempts of this node, apart from bad messages.",
            run.errors,
        ),
        (
            "skipped",
            "Messages that count as sent, but of which a condition has left nothing for the target.",
            run.skipped,
        ),
        (
            "forgotten",
            "Messages that the target had confirmed and then lost.",
            run.forgotten,
        ),
        (
            "starts",
            "How often this node has begun to run the connector.",
            run.starts,
        ),
    ] {
        exposition.counter(
            &format!("raftmq_connector_{name}_total"),
            help,
            labels.clone(),
            value,
        );
    }
    let (name, help) = (
        "raftmq_connector_last_error_timestamp_seconds",
        "Time of this node's last error; 0: none.",
    );
    exposition.gauge(
        name,
        help,
        labels.clone(),
        (run.last_error_ms / 1_000) as f64,
    );
}

fn tell_state(
    exposition: &mut Exposition,
    labels: &Labels,
    state: ConnectorState,
    run: &ConnectorRun,
    report: &Report,
) {
    let with = |name, value: String| labels.iter().cloned().chain([(name, value)]).collect();
    for (each, name) in OF_RUNS {
        let help = "1 for the state of the connector. Only the node that runs it has the series.";
        exposition.gauge(
            "raftmq_connector_state",
            help,
            with("state", name.to_owned()),
            (each == state).into(),
        );
    }
    if state.is_failing() {
        let error = report
            .public(crate::http::access::own_words(&run.last_error))
            .chars()
            .take(ERROR_CHARS_MAX)
            .collect();
        let help = "The last error, while the connector fails.";
        exposition.gauge(
            "raftmq_connector_error_info",
            help,
            with("error", error),
            1.0,
        );
    }
    if let Some(waiting) = run.waiting {
        let help = "Messages that wait in the target of an inbound connector.";
        exposition.gauge(
            "raftmq_connector_source_lag_messages",
            help,
            labels.clone(),
            waiting as f64,
        );
    }
}
