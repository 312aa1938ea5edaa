//! The operations of operators on connectors.
//!
//! | module | concern |
//! | --- | --- |
//! | `check` | the rules for a definition |
//! | `forecast` | the unsent messages that a change would lose |
//! | `known` | position, lag and dead letters |
//! | `letters` | reading, resending and discarding dead letters |

mod check;
mod forecast;
mod known;
mod letters;
mod operator;

pub use check::checked;
pub use known::Known;
pub use raftmq_store::ConnectorError;

use crate::stored::{define, definition_of, note_former_settings};
use raftmq_connector_api::{Definition, HIDDEN, SecretSource, Setup, Target};
use raftmq_engine::Engine;
use raftmq_mqtt::{
    consent::{Consent, UnreadLoss},
    stream_filter::Start,
    topic,
};
use raftmq_proto::{
    v1::{self, op::Kind},
    versions::WITH_MOVING_POSITIONS,
};
use raftmq_store::{
    ReadLimits,
    streams::{Stream, StreamId},
    table::{CONNECTORS_MAX, Outcome, Refusal, check_connector},
};
use raftmq_telemetry::clock::wall_clock_ms;
use std::{sync::Arc, time::Duration};

/// The attempts of a change that other changes of the same connector overtake.
const ATTEMPTS_MAX: usize = 8;
/// How long an operation waits for this node to catch up.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);

/// Reads and changes the connectors of the cluster. Clones are handles to the same engine.
///
/// When a change returns, every serving node has it. A batch that is on its way can still reach the target.
#[derive(Clone)]
pub struct Connectors {
    engine: Arc<Engine>,
    targets: Arc<[Arc<dyn Target>]>,
}

impl Connectors {
    /// A handle that accepts definitions for these targets.
    pub fn new(engine: Arc<Engine>, targets: Vec<Arc<dyn Target>>) -> Connectors {
        let targets = targets.into();
        Connectors { engine, targets }
    }

    /// All connectors as this node knows them, by ascending name.
    pub fn all(&self) -> Vec<Known> {
        let all = Vec::from_iter(self.engine.store.table().read().connectors().cloned());
        all.iter().map(|stored| self.known(stored)).collect()
    }

    /// The connector of this name as this node knows it.
    pub fn named(&self, name: &str) -> Option<Known> {
        let stored = self.engine.store.table().read().connector(name)?.clone();
        Some(self.known(&stored))
    }

    fn known(&self, stored: &v1::TableConnector) -> Known {
        Known::new(stored, &self.engine.store.queues().read())
    }

    /// The age of the oldest message that waits, in milliseconds.
    pub async fn lag_ms(&self, known: &Known) -> u64 {
        let (Some(stream), 1..) = (known.connector.stream, known.lag) else {
            return 0;
        };
        let (log, next) = (self.engine.store.queues(), known.progress.next);
        let read = log
            .streams()
            .read(
                stream,
                next,
                ReadLimits {
                    messages: 1,
                    bytes: 0,
                },
            )
            .await;
        let exact = read
            .ok()
            .and_then(|batch| Some(batch.entries.first()?.at_ms));
        // The file can be damaged on this node.
        let at_ms = exact.or_else(|| {
            let queues = log.read();
            let mut segments = queues.stream(stream)?.segments().iter();
            Some(segments.find(|it| it.end() > next)?.first_ms)
        });
        at_ms.map_or(0, |at_ms| wall_clock_ms().saturating_sub(at_ms))
    }

    /// Waits until this node has all that was committed before the call.
    ///
    /// # Errors
    /// [`ConnectorError::Unavailable`].
    pub async fn caught_up(&self) -> Result<(), ConnectorError> {
        let store = &self.engine.store;
        store.read_barrier().await?;
        let waited = tokio::time::timeout(CATCH_UP_TIME, store.queues().caught_up()).await;
        waited.map_err(|_| ConnectorError::Unavailable("this node has not caught up".to_owned()))
    }

    /// The target that the scheme of the URL names.
    ///
    /// # Errors
    /// [`ConnectorError::Invalid`].
    pub fn target(&self, definition: &Definition) -> Result<Arc<dyn Target>, ConnectorError> {
        check::target_of(&self.targets, definition)
            .cloned()
            .map_err(ConnectorError::Invalid)
    }

    /// Checks a definition without I/O, and returns it as the table stores it.
    ///
    /// # Errors
    /// [`ConnectorError::Invalid`].
    pub fn check(&self, definition: Definition) -> Result<Definition, ConnectorError> {
        checked(&self.targets, definition).map_err(ConnectorError::Invalid)
    }

    /// Refuses the topic filters that no message can match, apart from the `earlier` ones.
    fn check_topics(
        &self,
        definition: &Definition,
        earlier: &[String],
    ) -> Result<(), ConnectorError> {
        self.engine
            .streams()
            .check_filters(&definition.topics, earlier)?;
        let (table, name) = (
            self.engine.store.table().read(),
            definition.stream.as_deref(),
        );
        let Some((_, stream)) = name.and_then(|name| table.stream(name)) else {
            return Ok(());
        };
        let is_apart = |filter: &&String| {
            !earlier.contains(filter)
                && !stream.filters.iter().any(|it| topic::overlaps(it, filter))
        };
        definition.topics.iter().find(is_apart).map_or(Ok(()), |filter| {
            Err(ConnectorError::Invalid(format!(
                "no message of the stream can match the topic filter {filter:?}, because it keeps only {:?}",
                stream.filters
            )))
        })
    }

    /// Makes this node the runner of a connector, unless another claim came first.
    ///
    /// # Errors
    /// [`ConnectorError::Unavailable`].
    pub async fn claim(&self, claim: v1::ClaimConnector) -> Result<(), ConnectorError> {
        let kind = Some(Kind::ClaimConnector(claim));
        match self.engine.proposer.propose(v1::Op { kind }).await? {
            Outcome::Refused(_) => Err(overtaken()),
            _ => Ok(()),
        }
    }

    /// The setup for a probe of a checked definition, without its secrets and its time limit.
    pub fn setup_for_probe(&self, definition: &Definition) -> Setup {
        let known = self.named(&definition.name).unwrap_or_default();
        let source = self
            .engine
            .store
            .queues()
            .read()
            .connector(known.connector.id)
            .map(crate::ledger::SourceState::of);
        Setup {
            definition: definition.clone(),
            bookmarks: source.and_then(Result::ok).unwrap_or_default().bookmarks,
            id: known.connector.target_id(&self.engine.cluster_id()),
            ..Setup::default()
        }
    }

    /// Adds a connector. Its own stream captures every message that a node receives from now on. In a named stream, it
    /// begins at `start`. `defined_by` names the file that defines it, and is empty for an operator.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn add(
        &self,
        definition: Definition,
        start: Start,
        defined_by: &str,
    ) -> Result<(), ConnectorError> {
        let definition = self.check(definition)?;
        let mut connector = v1::Connector {
            defined_by: defined_by.to_owned(),
            created_at_ms: wall_clock_ms(),
            start: 1,
            discard_before: 1,
            ..Default::default()
        };
        if let Some(name) = &definition.stream {
            self.caught_up().await?;
            let stream = self
                .engine
                .store
                .table()
                .read()
                .stream(name)
                .map(|(id, _)| id);
            connector.start = self
                .resolve(stream.ok_or_else(|| no_stream(name))?, start)
                .await?;
        }
        self.check_topics(&definition, &[])?;
        define(&mut connector, &definition).map_err(ConnectorError::Invalid)?;
        self.set(connector, 0).await?;
        tracing::info!(connector = definition.name, "connector added");
        Ok(())
    }

    /// Lets `change` edit the definition. It is called again if another change comes between.
    ///
    /// # Errors
    /// [`ConnectorError::Conflict`] if a file defines the connector and `defined_by` is empty,
    /// [`ConnectorError::LosesUnread`] without consent, and others.
    pub async fn change(
        &self,
        name: &str,
        defined_by: &str,
        consent: Consent,
        change: impl Fn(&mut Definition),
    ) -> Result<(), ConnectorError> {
        for _ in 0..ATTEMPTS_MAX {
            let (stored, mut connector) = self.find_complete(name).await?;
            check_author(&connector, defined_by)?;
            let earlier = definition_of(&connector).map_err(ConnectorError::Conflict)?;
            let mut definition = earlier.clone();
            change(&mut definition);
            let fixed = |it: &Definition| (it.name.clone(), it.direction, it.stream.clone());
            if fixed(&definition) != fixed(&earlier) {
                let why = "the name, the direction and the stream of a connector cannot change; add a new connector";
                return Err(ConnectorError::Invalid(why.to_owned()));
            }
            self.check_topics(&definition, &earlier.topics)?;
            let definition = self.check(definition)?;
            defined_by.clone_into(&mut connector.defined_by);
            define(&mut connector, &definition).map_err(ConnectorError::Invalid)?;
            if self.engine.store.uses_protocol(WITH_MOVING_POSITIONS) {
                let names = self.target(&definition)?.position_settings();
                note_former_settings(&mut connector, names, &earlier, &definition);
            }
            check_connector(&connector).map_err(ConnectorError::Invalid)?;
            if consent == Consent::Withheld {
                UnreadLoss::check(self.forecast(&definition).await?)?;
            }
            if self.set(connector, stored.version).await? {
                tracing::info!(connector = name, "connector changed");
                return Ok(());
            }
        }
        Err(overtaken())
    }

    /// Removes a connector with its unsent messages and its dead letters.
    ///
    /// # Errors
    /// As [`Connectors::change`].
    pub async fn remove(&self, name: &str, defined_by: &str) -> Result<(), ConnectorError> {
        for _ in 0..ATTEMPTS_MAX {
            let (stored, connector) = self.find(name).await?;
            check_author(&connector, defined_by)?;
            let delete = v1::DeleteConnector {
                name: name.to_owned(),
                version: stored.version,
            };
            if self
                .propose(Kind::DeleteConnector(delete), &connector)
                .await?
            {
                tracing::info!(connector = name, "connector removed");
                return Ok(());
            }
        }
        Err(overtaken())
    }

    /// Stops sending and receiving. The connector's stream goes on capturing.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn pause(&self, name: &str) -> Result<(), ConnectorError> {
        self.edit(name, "paused", |_, connector| {
            connector.is_paused = true;
            Ok(())
        })
        .await
    }

    /// Ends a pause.
    ///
    /// # Errors
    /// [`ConnectorError::Conflict`] if a stored secret has no value, as after an import, and others.
    pub async fn resume(&self, name: &str) -> Result<(), ConnectorError> {
        self.edit(name, "resumed", |_, connector| {
            let Definition { secrets, url, .. } = definition_of(connector).map_err(ConnectorError::Conflict)?;
            if url.contains(HIDDEN) {
                let why = "the URL lacks a key, because a backup has none; set the whole URL first";
                return Err(ConnectorError::Conflict(why.to_owned()));
            }
            let is_lost = |source: &SecretSource| matches!(source, SecretSource::Value(it) if it.expose().is_empty());
            if let Some((secret, _)) = secrets.iter().find(|(_, source)| is_lost(source)) {
                let why = format!("the secret {secret:?} has no value, because a backup has none; set it first");
                return Err(ConnectorError::Conflict(why));
            }
            connector.is_paused = false;
            Ok(())
        })
        .await
    }

    /// Moves an outbound connector back or forward, within the messages that its stream has. Returns the new position.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn rewind(&self, name: &str, start: Start) -> Result<u64, ConnectorError> {
        let (found, _) = self.find(name).await?;
        if found.stream_id == 0 {
            let why = "an inbound connector cannot be rewound here, because its target keeps the position";
            return Err(ConnectorError::Invalid(why.to_owned()));
        }
        let next = self.resolve(StreamId(found.stream_id), start).await?;
        self.edit(name, "rewound", |stored, connector| {
            (connector.generation, connector.start) = (connector.generation + 1, next);
            (stored.id == found.id)
                .then_some(next)
                .ok_or_else(overtaken)
        })
        .await
    }

    /// A position below the oldest message would count the dropped ones as missed.
    async fn resolve(&self, stream: StreamId, start: Start) -> Result<u64, ConnectorError> {
        let log = self.engine.store.queues();
        let end = log.read().stream(stream).map_or(1, Stream::next);
        let reached = start.check_reached(end, wall_clock_ms());
        if !reached.map_err(ConnectorError::Invalid)? {
            tracing::warn!(
                end,
                "a rewind beyond the end of the stream skips all unsent messages"
            );
        }
        let next = log
            .streams()
            .resolve(stream, start, wall_clock_ms())
            .await?;
        Ok(next.max(log.read().stream(stream).map_or(1, Stream::first)))
    }

    async fn find(
        &self,
        name: &str,
    ) -> Result<(v1::TableConnector, v1::Connector), ConnectorError> {
        self.caught_up().await?;
        let stored = self.engine.store.table().read().connector(name).cloned();
        let found = stored.and_then(|stored| {
            stored
                .connector
                .clone()
                .map(|connector| (stored, connector))
        });
        found.ok_or_else(|| ConnectorError::NoConnector(name.to_owned()))
    }

    /// Like `find`, for a connector that may be changed.
    async fn find_complete(
        &self,
        name: &str,
    ) -> Result<(v1::TableConnector, v1::Connector), ConnectorError> {
        let (stored, connector) = self.find(name).await?;
        if connector.is_importing {
            let why =
                "the import of the connector is not complete; repeat it, or remove the connector";
            return Err(ConnectorError::Conflict(why.to_owned()));
        }
        Ok((stored, connector))
    }

    pub(crate) async fn edit<T>(
        &self,
        name: &str,
        verb: &str,
        edit: impl Fn(&v1::TableConnector, &mut v1::Connector) -> Result<T, ConnectorError>,
    ) -> Result<T, ConnectorError> {
        for _ in 0..ATTEMPTS_MAX {
            let (stored, mut connector) = self.find_complete(name).await?;
            let result = edit(&stored, &mut connector)?;
            if self.set(connector, stored.version).await? {
                tracing::info!(connector = name, "connector {verb}");
                return Ok(result);
            }
        }
        Err(overtaken())
    }

    async fn set(&self, connector: v1::Connector, version: u64) -> Result<bool, ConnectorError> {
        check_connector(&connector).map_err(ConnectorError::Invalid)?;
        let set = v1::SetConnector {
            connector: Some(connector.clone()),
            version,
        };
        self.propose(Kind::SetConnector(set), &connector).await
    }

    /// Changes the table, and passes the result on to the queues. `false`: another change came first.
    async fn propose(&self, kind: Kind, connector: &v1::Connector) -> Result<bool, ConnectorError> {
        let name = connector.name.clone();
        Err(
            match self
                .engine
                .proposer
                .propose(v1::Op { kind: Some(kind) })
                .await?
            {
                Outcome::ConnectorSet { .. } | Outcome::ConnectorDeleted => {
                    self.engine.streams().record_definitions().await?;
                    return Ok(true);
                }
                Outcome::Refused(Refusal::StaleEpoch) => return Ok(false),
                Outcome::Refused(Refusal::ConnectorExists) => ConnectorError::Exists(name),
                Outcome::Refused(Refusal::NoConnector) => ConnectorError::NoConnector(name),
                Outcome::Refused(Refusal::NoStream) => no_stream(&connector.named_stream),
                Outcome::Refused(Refusal::TooMany) => ConnectorError::Full(format!(
                    "a cluster has at most {CONNECTORS_MAX} connectors"
                )),
                _ => ConnectorError::Unavailable("this node is not up".to_owned()),
            },
        )
    }
}

/// The next load of the file would undo an operator's change.
fn check_author(connector: &v1::Connector, defined_by: &str) -> Result<(), ConnectorError> {
    match defined_by.is_empty() && !connector.defined_by.is_empty() {
        true => Err(ConnectorError::Conflict(format!(
            "a file defines this connector, so change it there: {}",
            connector.defined_by
        ))),
        false => Ok(()),
    }
}

fn no_stream(name: &str) -> ConnectorError {
    ConnectorError::Invalid(format!("there is no stream {name:?}"))
}

pub(crate) fn overtaken() -> ConnectorError {
    ConnectorError::Conflict("the connector is being changed by others; try again".to_owned())
}
