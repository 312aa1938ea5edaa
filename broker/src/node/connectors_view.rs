//! The connectors of this node, as the HTTP API reads and changes them.

use super::connectors::{NodeConnectors, targets};
use futures::future::BoxFuture;
use raftmq_api::{
    connectors::{ConnectorsView, DeadLetters, KnownConnector, KnownDeadLetter},
    node::ConnectorRun,
};
use raftmq_connector_api::{ConnectorChange, Definition, Failure, Message, Preview, Target};
use raftmq_connector_runner::{ConnectorError, DeadLetter, Known, State, Status};
use raftmq_engine::Engine;
use raftmq_store::{ReadLimits, StoredEntry};
use std::sync::Arc;

/// Reads the store of this node, and tests targets from it.
pub(super) struct NodeConnectorsView {
    engine: Arc<Engine>,
    connectors: NodeConnectors,
    targets: Vec<Arc<dyn Target>>,
}

impl NodeConnectorsView {
    pub fn new(engine: Arc<Engine>, connectors: NodeConnectors) -> NodeConnectorsView {
        NodeConnectorsView {
            engine,
            connectors,
            targets: targets(),
        }
    }

    fn known(&self, known: Known) -> KnownConnector {
        let (connector, progress) = (known.connector, known.progress);
        let counts = connector
            .stream
            .map(|id| self.engine.streams().counts(id))
            .unwrap_or_default();
        KnownConnector {
            id: connector.id,
            version: known.version,
            dead_letters_end: known.dead_letters_end,
            definition: connector.definition,
            defined_by: connector.defined_by,
            created_at_ms: connector.created_at_ms,
            is_paused: connector.is_paused,
            is_unstarted_import: connector.generation > 0 && progress.sent == 0,
            last_break: known.last_break.map(|lost| (lost.text, lost.at_ms)),
            node: connector.node,
            epoch: connector.epoch,
            next: connector.stream.map_or(1, |_| progress.next),
            lag: known.lag,
            lag_bytes: known.lag_bytes,
            stream_max_bytes: known.stream_max_bytes,
            is_full: known.is_full,
            sent: progress.sent,
            missed: progress.missed,
            refused: counts.refused,
            dropped: counts.dropped,
            dead_letters_total: progress.dead_letters,
            dead_letters: known.dead_letters_waiting,
            dead_letters_to_resend: known.dead_letters_to_resend,
        }
    }
}

impl ConnectorsView for NodeConnectorsView {
    fn all(&self) -> Vec<KnownConnector> {
        self.connectors
            .cluster
            .all()
            .into_iter()
            .map(|it| self.known(it))
            .collect()
    }

    fn named(&self, name: &str) -> Option<KnownConnector> {
        self.connectors.cluster.named(name).map(|it| self.known(it))
    }

    fn lag_ms<'a>(&'a self, name: &'a str) -> BoxFuture<'a, u64> {
        let cluster = &self.connectors.cluster;
        Box::pin(async move {
            cluster
                .lag_ms(&cluster.named(name).unwrap_or_default())
                .await
        })
    }

    fn targets(&self) -> Vec<&dyn Target> {
        self.targets
            .iter()
            .map(|target| &**target as &dyn Target)
            .collect()
    }

    fn check(&self, definition: Definition) -> Result<Definition, ConnectorError> {
        self.connectors.cluster.check(definition)
    }

    fn dry_run<'a>(
        &'a self,
        definition: &'a Definition,
        message: Message<'a>,
    ) -> BoxFuture<'a, Result<Option<Vec<Preview>>, Failure>> {
        Box::pin(self.connectors.dry_run(definition, message))
    }

    fn change<'a>(
        &'a self,
        name: &'a str,
        change: ConnectorChange,
    ) -> BoxFuture<'a, Result<u64, ConnectorError>> {
        Box::pin(self.connectors.cluster.make(name, change))
    }

    fn forecast<'a>(
        &'a self,
        definition: &'a Definition,
    ) -> BoxFuture<'a, Result<u64, ConnectorError>> {
        Box::pin(self.connectors.cluster.forecast(definition))
    }

    fn dead_letters<'a>(
        &'a self,
        name: &'a str,
        from: u64,
        limits: ReadLimits,
    ) -> BoxFuture<'a, Result<DeadLetters, ConnectorError>> {
        Box::pin(async move {
            let batch = self
                .connectors
                .cluster
                .dead_letters(name, from, limits)
                .await?;
            let letters = batch
                .entries
                .iter()
                .map(dead_letter)
                .collect::<Result<_, _>>();
            Ok(DeadLetters {
                letters: letters?,
                next: batch.next,
                at_end: batch.at_end,
            })
        })
    }
}

fn dead_letter(entry: &StoredEntry) -> Result<KnownDeadLetter, ConnectorError> {
    let letter = DeadLetter::parse(entry).map_err(ConnectorError::Unavailable)?;
    Ok(KnownDeadLetter {
        number: entry.sequence,
        failed_at_ms: entry.at_ms,
        reason: letter.reason.into_owned(),
        source_id: letter.source_id.into_owned(),
        message: StoredEntry {
            sequence: letter.sequence,
            at_ms: letter.at_ms,
            written_ms: letter.at_ms,
            user: (&*letter.user).into(),
            frame: entry.frame.clone(),
        },
    })
}

/// This node's status of a connector, for the node that answers the request.
pub(super) fn run(status: Status) -> ConnectorRun {
    let state = status.state.map_or("", |state| match state {
        State::Starting => "starting",
        State::Running => "running",
        State::Retrying => "retrying",
        State::Misconfigured => "misconfigured",
        State::Held => "held",
    });
    let (error, counts) = (status.last_error.unwrap_or_default(), status.counts);
    ConnectorRun {
        id: status.id,
        state: state.to_owned(),
        since_ms: status.since_ms,
        last_error: error.text,
        last_error_ms: error.at_ms,
        last_sent_ms: status.last_sent_ms,
        waiting: status.waiting,
        sent_bytes: counts.sent_bytes,
        batches: counts.batches,
        errors: counts.errors,
        forgotten: counts.forgotten,
        starts: counts.starts,
        skipped: counts.skipped,
        is_throttled: status.is_throttled,
    }
}
