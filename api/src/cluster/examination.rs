//! One run of the doctor: collects the evidence, and passes the findings to the log, the metrics and the timeline.

use std::time::Instant;

use futures::future::OptionFuture;
use raftmq_telemetry::platform::Platform;

use super::doctor::{Evidence, Finding, Logins, Streams, diagnose, is_uneven};
use super::evidence::{self, NodeEvidence};
use super::queues::queues_group;
use super::table_hashes::{Comparison, NOT_CURRENT, Replica, compare, turn};
use super::{connectors, fillers, timeline, view};
use crate::api::{Api, Phase};

/// The doctor compares no larger queues. Each node reads all messages for that, and dashboards ask the doctor often.
const DOCTOR_COMPARES_BYTES: u64 = 64 << 20;

/// The extent of an examination.
#[derive(Clone, Copy)]
pub(crate) enum Depth {
    /// Only the reports of the nodes.
    Reports,
    /// Also their tables and queues, which reads all data and writes a log entry.
    WithComparison,
}

type Compared = Result<Comparison, String>;

/// Compares the tables and the queues, if the cluster has a quorum.
async fn compare_replicas(api: &Api, nodes: &[NodeEvidence]) -> (Compared, Option<Compared>) {
    let behind = nodes.iter().filter(|node| !node.state().is_current());
    let behind = Vec::from_iter(behind.map(|node| node.id));
    let permit = match view::of(nodes).has_quorum() {
        true if behind.contains(&api.own_id()) => Err(NOT_CURRENT.to_owned()),
        true => turn(api).await.map_err(|error| error.message),
        false => Err("the cluster is out of service".to_owned()),
    };
    let are_small = queues_group(nodes).is_some_and(|group| group.bytes <= DOCTOR_COMPARES_BYTES);
    match permit {
        Ok(_turn) => {
            let queues =
                OptionFuture::from(are_small.then(|| compare(api, Replica::Queues, &behind)));
            let (tables, queues) = futures::join!(compare(api, Replica::Table, &behind), queues);
            (
                tables.map_err(|error| error.message),
                queues.map(|queues| queues.map_err(|error| error.message)),
            )
        }
        Err(why) => (Err(why), None),
    }
}

pub(crate) async fn examine(api: &Api, depth: Depth) -> (Evidence, Vec<Finding>) {
    let began = Instant::now();
    let began_ms = crate::time::now_ms();
    let nodes = evidence::collect_for_doctor(api).await;
    let (tables, queues) = match depth {
        Depth::WithComparison => compare_replicas(api, &nodes).await,
        Depth::Reports => (
            Ok(Comparison {
                index: 0,
                nodes: Vec::new(),
            }),
            None,
        ),
    };
    let since = api.uneven_since().unwrap_or(began);
    *api.uneven_since() = is_uneven(&nodes).then_some(since);
    let evidence = Evidence {
        connectors: connectors::of_answering(api, &nodes).await,
        nodes,
        tables,
        queues,
        logins: Logins::of(api),
        uneven_for: api.uneven_for(),
        streams: Streams::of(api),
        platform: Platform::of_this_process(),
    };
    let mut findings = diagnose(&evidence);
    fillers::name_in(&mut findings, api, evidence.platform).await;
    record(api, &evidence.nodes, &findings, began, began_ms);
    (evidence, findings)
}

/// Skips an examination that a later one has overtaken, and those of a node that starts or stops: its own lack of
/// contact would pass for an outage.
fn record(api: &Api, nodes: &[NodeEvidence], findings: &[Finding], began: Instant, began_ms: u64) {
    let mut latest = api.examined_at();
    if latest.is_none_or(|latest| began < latest) || api.phase() == Phase::Draining {
        return;
    }
    *latest = Some(began);
    let term = evidence::leadership(nodes).term;
    let conditions = timeline::conditions(api.own_id(), &view::of(nodes), term, findings);
    let silent = nodes.iter().filter(|node| node.answer.is_err());
    let silent = Vec::from_iter(silent.map(|node| node.id));
    api.timeline().observe(conditions, &silent, began_ms);
    let mut known = api.findings();
    // Each node logs its own mistakes.
    let is_news = |finding: &&Finding| {
        finding.concerns_access() && finding.node_id.is_none() && !known.contains(finding)
    };
    for finding in findings.iter().filter(is_news) {
        tracing::error!(
            code = finding.code,
            "critical: {} {}",
            finding.message,
            finding.fix
        );
    }
    *known = findings.to_vec();
}
