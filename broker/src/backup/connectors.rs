//! Imports a connector of a backup: definition, the messages of its own streams, and then its positions.
//!
//! It stays paused, because the cluster may be a copy for tests, and its target the one in production. Its id has the id
//! of this cluster, so no target takes it for the connector of the old cluster, whose epochs and numbers were higher.

use raftmq_api::{ImportReport, SkipReason};
use raftmq_engine::{Engine, streams::StreamError};
use raftmq_proto::v1;
use raftmq_store::{streams::Stream, table::Outcome};
use std::sync::Arc;

/// The cluster's connector of this name, if it awaits the rest of its import.
pub(super) fn importing(
    engine: &Engine,
    name: &str,
    created_at_ms: u64,
) -> Option<v1::TableConnector> {
    let table = engine.store.table().read();
    let stored = table.connector(name)?;
    let known = stored.connector.as_ref()?;
    (known.is_importing && known.created_at_ms == created_at_ms).then(|| stored.clone())
}

pub(super) async fn add(
    engine: &Arc<Engine>,
    saved: &v1::BackupConnector,
    connector: &v1::Connector,
    report: &mut ImportReport,
) -> Result<(), StreamError> {
    let importing = || importing(engine, &connector.name, connector.created_at_ms);
    let begun = v1::Connector {
        is_paused: true,
        is_importing: true,
        generation: 0,
        fork: 0,
        forked_at: 0,
        resend_before: 0,
        chosen_letters: Vec::new(),
        discard_before: 0,
        ..connector.clone()
    };
    if !saved.is_end {
        if engine
            .store
            .table()
            .read()
            .connector(&connector.name)
            .is_none()
        {
            set(engine, begun.clone(), 0).await?;
        }
        // The first change creates the stream of dead letters.
        if let Some(stored) = importing() {
            set(engine, begun, stored.version).await?;
        }
        return Ok(());
    }
    let Some(stored) = importing() else {
        report
            .connectors
            .skip(SkipReason::Existing, 1, &connector.name);
        return Ok(());
    };
    let complete = v1::Connector {
        is_importing: false,
        generation: 1,
        start: start_of(engine, saved, connector),
        discard_before: connector.discard_before,
        ..begun
    };
    set(engine, complete, stored.version).await?;
    report.connectors.imported += 1;
    Ok(())
}

/// The saved position means nothing in a named stream with another history.
fn start_of(engine: &Engine, saved: &v1::BackupConnector, connector: &v1::Connector) -> u64 {
    let queues = engine.store.queues().read();
    match engine.store.table().read().stream(&connector.named_stream) {
        Some((id, stream)) if stream.created_at_ms != saved.stream_created_at_ms => {
            queues.stream(id).map_or(1, Stream::next)
        }
        _ => connector.start,
    }
}

async fn set(
    engine: &Arc<Engine>,
    connector: v1::Connector,
    version: u64,
) -> Result<(), StreamError> {
    let connector = Some(connector);
    let kind = Some(v1::op::Kind::SetConnector(v1::SetConnector {
        connector,
        version,
    }));
    match engine.proposer.propose(v1::Op { kind }).await? {
        Outcome::ConnectorSet { .. } => engine.streams().record_definitions().await,
        Outcome::Refused(raftmq_store::table::Refusal::TooMany) => Err(StreamError::Full(
            "there are too many connectors".to_owned(),
        )),
        other => Err(StreamError::Unavailable(format!(
            "the cluster state answered {other:?}"
        ))),
    }
}
