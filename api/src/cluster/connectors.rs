//! Joins the replicated state of the connectors with the reports of the nodes that run them.

use futures::future::join_all;
use raftmq_api_types::ConnectorState;
use raftmq_connector_api::Direction;

use super::evidence::{self, NodeEvidence};
use crate::api::{Api, Member};
use crate::http::access::without_url_paths;
use crate::node::ConnectorRun;
use crate::replicated::connectors::KnownConnector;
use crate::time;

/// The states that a node reports, with their names.
pub(crate) const OF_RUNS: [(ConnectorState, &str); 5] = [
    (ConnectorState::Starting, "starting"),
    (ConnectorState::Running, "running"),
    (ConnectorState::Retrying, "retrying"),
    (ConnectorState::Misconfigured, "misconfigured"),
    (ConnectorState::Held, "held"),
];

/// `None`: the node does not run the connector.
pub(crate) fn connector_state(run: &ConnectorRun) -> Option<ConnectorState> {
    let found = OF_RUNS.iter().find(|(_, name)| *name == run.state);
    (!run.state.is_empty()).then(|| found.map_or(ConnectorState::Unknown, |(state, _)| *state))
}

/// All that is known of one connector.
#[derive(Debug, Clone)]
pub(crate) struct Report {
    pub(crate) known: KnownConnector,
    /// The age of the oldest unsent message.
    pub(crate) lag_seconds: u64,
    /// The reports of the nodes that run it or have run it, by node.
    pub(crate) runs: Vec<(u64, ConnectorRun)>,
    /// Whether the node with the claim gave no report.
    pub(crate) is_node_silent: bool,
    pub(crate) now_ms: u64,
}

impl Report {
    /// The report of the node that runs it now.
    pub(crate) fn run(&self) -> Option<&ConnectorRun> {
        let of_claim = self
            .runs
            .iter()
            .find(|(node, _)| Some(*node) == self.known.node);
        of_claim
            .map(|(_, run)| run)
            .filter(|run| !run.state.is_empty() && !self.known.is_paused)
    }

    pub(crate) fn state(&self) -> ConnectorState {
        match self.run().and_then(connector_state) {
            Some(state) => state,
            None if self.known.is_paused => ConnectorState::Paused,
            None if self.is_node_silent => ConnectorState::Unknown,
            None => ConnectorState::Starting,
        }
    }

    /// The unsent messages; for an inbound connector, those that wait in the target.
    pub(crate) fn lag(&self) -> u64 {
        match self.known.definition.direction {
            Direction::Out => self.known.lag,
            Direction::In => self.run().and_then(|run| run.waiting).unwrap_or(0),
        }
    }

    /// The messages of which a condition has left nothing for the target.
    pub(crate) fn skipped(&self) -> u64 {
        self.runs.iter().map(|(_, run)| run.skipped).sum()
    }

    /// The part of the stream's size limit that unsent messages use.
    pub(crate) fn fill(&self) -> f64 {
        self.known.lag_bytes as f64 / self.known.stream_max_bytes.max(1) as f64
    }

    /// An error for the doctor or a metric. The path of a web hook can be a secret, and servers quote it.
    pub(crate) fn public(&self, error: &str) -> String {
        let mut text = without_url_paths(error);
        let web = self
            .known
            .definition
            .url
            .strip_prefix("http")
            .unwrap_or_default();
        let tail = web.splitn(4, '/').nth(3).unwrap_or_default();
        let (path, query) = tail.split_once('?').unwrap_or((tail, ""));
        if !path.is_empty() {
            text = text.replace(&format!("/{path}"), "/(hidden)");
        }
        for pair in query.split('&').filter(|pair| pair.contains('=')) {
            text = text.replace(pair, "(hidden)");
        }
        text
    }

    /// The latest error on any node, with its time.
    pub(crate) fn last_error(&self) -> Option<(&str, u64)> {
        let failed = self
            .runs
            .iter()
            .filter(|(_, run)| !run.last_error.is_empty());
        let latest = failed.max_by_key(|(_, run)| run.last_error_ms);
        latest.map(|(_, run)| (&*run.last_error, run.last_error_ms))
    }
}

/// The reports, by name, and those of `members` that do not answer. Without connectors, no node is asked.
pub(crate) async fn collect(
    api: &Api,
    mut all: Vec<KnownConnector>,
    members: Vec<Member>,
) -> (Vec<Report>, Vec<u64>) {
    if all.is_empty() {
        return (Vec::new(), Vec::new());
    }
    all.sort_by(|a, b| a.definition.name.cmp(&b.definition.name));
    let asking = members.iter().map(|member| async move {
        let answer = api.ask(member, |node| {
            Box::pin(async move { node.connectors().await })
        });
        (member.id, answer.await.ok())
    });
    let answers = join_all(asking).await;
    let mut reports = Vec::new();
    for known in all {
        let runs = answers.iter().filter_map(|(node, runs)| {
            let run = runs.as_ref()?.iter().find(|run| run.id == known.id)?;
            Some((*node, run.clone()))
        });
        let runs = runs.collect();
        let has_answered = |node| {
            answers
                .iter()
                .any(|(id, runs)| *id == node && runs.is_some())
        };
        let is_node_silent = known.node.is_some_and(|node| !has_answered(node));
        let lag_ms = api
            .replicated()
            .connectors()
            .lag_ms(&known.definition.name)
            .await;
        reports.push(Report {
            known,
            lag_seconds: lag_ms / 1_000,
            runs,
            is_node_silent,
            now_ms: time::now_ms(),
        });
    }
    let silent = answers.iter().filter(|(_, runs)| runs.is_none());
    (reports, silent.map(|(node, _)| *node).collect())
}

/// The reports for the doctor, who does not wait for a silent node twice.
pub(crate) async fn of_answering(api: &Api, nodes: &[NodeEvidence]) -> Vec<Report> {
    let mut members = api.members();
    members.retain(|member| evidence::answered(nodes).any(|(node, _)| node.id == member.id));
    collect(api, api.replicated().connectors().all(), members)
        .await
        .0
}
