//! A connector of the table, decoded.

use raftmq_connector_api::{Definition, Secret, SecretSource, WhenFull};
use raftmq_proto::v1;
use raftmq_store::streams::{DEFAULT_MAX_BYTES, Limits, StreamId};
use std::collections::BTreeMap;

/// The limit for the dead letters of a connector, unless its `max_bytes` is lower.
pub(crate) const DEAD_LETTER_BYTES: u64 = 64 << 20;
/// The most places of its position that a connector remembers. A place is done with once a sink has opened.
const FORMER_SETTINGS_MAX: usize = 8;

/// A connector as the table has it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Connector {
    /// Identifies it within the cluster for its whole life.
    pub id: u64,
    /// Rises with each change by an operator.
    pub version: u64,
    /// The definition, with the values of stored secrets.
    pub definition: Definition,
    /// The file that defines it; empty: an operator does.
    pub defined_by: String,
    /// When it was added, in Unix milliseconds.
    pub created_at_ms: u64,
    /// Whether an operator has paused it.
    pub is_paused: bool,
    /// Rises with each rewind.
    pub generation: u64,
    /// The sequence number at which this generation began.
    pub start: u64,
    /// The dead letters below this number are to be sent again.
    pub resend_before: u64,
    /// The dead letters below this number are gone, whether or not they were sent again.
    pub discard_before: u64,
    /// Single dead letters that are given up, ascending.
    pub discarded_letters: Vec<u64>,
    /// The only dead letters below `resend_before` that are to be sent again, ascending; empty: all are.
    pub chosen_letters: Vec<u64>,
    /// A random part of its id in the target, once a copy of the cluster has used the former id; 0: none.
    pub fork: u64,
    /// That copy may have written the messages below this number.
    pub forked_at: u64,
    /// The value for `Setup::former_settings`.
    pub former_settings: Vec<BTreeMap<String, String>>,
    /// The stream that it reads. An inbound connector has none.
    pub stream: Option<StreamId>,
    /// The stream of its dead letters. It exists from the first claim on.
    pub dead_letters: Option<StreamId>,
    /// The node that has claimed it.
    pub node: Option<u64>,
    /// The life in which that node claimed it.
    pub incarnation: u64,
    /// The epoch of the latest claim or release; 0: none.
    pub epoch: u64,
}

/// The operator's order for a dead letter below [`Connector::resend_before`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It is sent again.
    Resent,
    /// It moves to the end under a new number, because the position must pass it to reach a chosen one.
    Kept,
    /// It is given up.
    Discarded,
}

impl Connector {
    /// The order for the dead letter with this number.
    pub fn fate_of(&self, number: u64) -> Fate {
        let is_in = |numbers: &[u64]| numbers.binary_search(&number).is_ok();
        if is_in(&self.discarded_letters) {
            Fate::Discarded
        } else if self.chosen_letters.is_empty() || is_in(&self.chosen_letters) {
            Fate::Resent
        } else {
            Fate::Kept
        }
    }

    /// Decodes a connector.
    ///
    /// # Errors
    /// Its definition comes from a later version.
    pub fn read(stored: &v1::TableConnector) -> Result<Connector, String> {
        let connector = stored
            .connector
            .as_ref()
            .ok_or("the connector has no definition")?;
        Ok(Connector::with(definition_of(connector)?, stored))
    }

    pub(crate) fn with(definition: Definition, stored: &v1::TableConnector) -> Connector {
        let empty = v1::Connector::default();
        let connector = stored.connector.as_ref().unwrap_or(&empty);
        let some = |number: u64| (number != 0).then_some(number);
        Connector {
            id: stored.id,
            version: stored.version,
            definition,
            defined_by: connector.defined_by.clone(),
            created_at_ms: connector.created_at_ms,
            is_paused: connector.is_paused,
            generation: connector.generation,
            start: connector.start,
            resend_before: connector.resend_before,
            discard_before: connector.discard_before,
            discarded_letters: connector.discarded_letters.clone(),
            chosen_letters: connector.chosen_letters.clone(),
            fork: connector.fork,
            forked_at: connector.forked_at,
            former_settings: (connector.former_settings.iter())
                .filter_map(|json| serde_json::from_str(json).ok())
                .collect(),
            stream: some(stored.stream_id).map(StreamId),
            dead_letters: some(stored.dead_letters_id).map(StreamId),
            node: some(stored.node_id),
            incarnation: stored.incarnation,
            epoch: stored.epoch,
        }
    }

    /// The value for `Setup::id`. A recovered or imported cluster has a new id, and its epochs and sequence numbers can
    /// be lower. So a target must not take its connector for the old one.
    pub fn target_id(&self, cluster_id: &str) -> String {
        match self.fork {
            0 => format!("{cluster_id}-{}", self.id),
            fork => format!("{cluster_id}-{}-{fork:016x}", self.id),
        }
    }

    /// The value for `Message::origin`.
    pub fn origin(&self, cluster_id: &str) -> String {
        format!("{cluster_id}-{}", self.stream.unwrap_or_default())
    }
}

/// The definition with empty values in the place of stored secrets.
pub fn without_secrets(definition: &Definition) -> Definition {
    let mut shown = definition.clone();
    for source in shown.secrets.values_mut() {
        if let SecretSource::Value(value) = source {
            *value = Secret::new("");
        }
    }
    shown
}

pub(crate) fn definition_of(connector: &v1::Connector) -> Result<Definition, String> {
    let mut definition: Definition =
        serde_json::from_str(&connector.definition).map_err(|error| {
            format!("this version cannot read the definition of the connector: {error}")
        })?;
    for secret in &connector.secrets {
        let value = SecretSource::Value(Secret::new(&*secret.value));
        definition.secrets.insert(secret.name.clone(), value);
    }
    Ok(definition)
}

/// Remembers where the target stored the position under `old`, if `new` names another place by one of these settings.
pub(crate) fn note_former_settings(
    connector: &mut v1::Connector,
    names: &[&str],
    old: &Definition,
    new: &Definition,
) {
    let place_of = |definition: &Definition| {
        let mut settings = definition.settings.clone();
        settings.retain(|name, _| names.contains(&name.as_str()));
        serde_json::json!(settings).to_string()
    };
    let old = place_of(old);
    let new = place_of(new);
    if old == new {
        return;
    }
    let former = &mut connector.former_settings;
    former.retain(|place| *place != old && *place != new);
    former.push(old);
    former.drain(..former.len().saturating_sub(FORMER_SETTINGS_MAX));
}

/// The limits of a connector's own stream.
pub(crate) fn limits_of(definition: &Definition) -> Limits {
    Limits {
        max_bytes: definition.max_bytes.unwrap_or(DEFAULT_MAX_BYTES),
        max_age_ms: 0,
        refuses: definition.when_full == WhenFull::Refuse,
    }
}

/// Sets all fields that follow from the definition.
pub(crate) fn define(connector: &mut v1::Connector, definition: &Definition) -> Result<(), String> {
    let json = serde_json::to_string(&without_secrets(definition));
    let secrets = definition
        .secrets
        .iter()
        .filter_map(|(name, source)| match source {
            SecretSource::Value(value) => Some(v1::ConnectorSecret {
                name: name.clone(),
                value: value.expose().to_owned(),
            }),
            SecretSource::File(_) | SecretSource::Variable(_) => None,
        });
    let limits = limits_of(definition);
    *connector = v1::Connector {
        name: definition.name.clone(),
        definition: json.map_err(|error| error.to_string())?,
        secrets: secrets.collect(),
        named_stream: definition.stream.clone().unwrap_or_default(),
        filters: match definition.stream {
            Some(_) => Vec::new(),
            None => definition.topics.clone(),
        },
        max_bytes: limits.max_bytes,
        refuses: limits.refuses,
        dead_letter_bytes: limits.max_bytes.min(DEAD_LETTER_BYTES),
        ..std::mem::take(connector)
    };
    Ok(())
}
