//! A connector as an operator defines it.

use crate::SecretSource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The way of the messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ConnectorDirection")]
pub enum Direction {
    /// From the broker to the target.
    #[default]
    Out,
    /// From the target to the broker.
    In,
}

/// The reaction to a new message while a connector's own stream is full of unsent messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ConnectorWhenFull")]
pub enum WhenFull {
    /// The publisher is refused, and nothing is lost.
    #[default]
    Refuse,
    /// The oldest messages are dropped and counted.
    Drop,
}

/// A connector. The table stores it as JSON, so a field is never renamed or removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "ConnectorDefinition")]
pub struct Definition {
    /// The name, unique in the cluster.
    pub name: String,
    /// The way of the messages.
    pub direction: Direction,
    /// The target's address. Its scheme selects the target. A password in it moves to the secret `password`.
    pub url: String,
    /// Outbound: the topic filters of the messages to send. With `stream`, none means all of its messages.
    pub topics: Vec<String>,
    /// Outbound: an existing stream to read. Without it, the connector has a stream of its own.
    pub stream: Option<String>,
    /// The size limit of the connector's own stream, in bytes.
    pub max_bytes: Option<u64>,
    /// The reaction to a new message while the connector's own stream is full.
    pub when_full: WhenFull,
    /// The most messages in one batch.
    pub batch_messages: Option<u32>,
    /// How long the target may take for a connection or a batch, in seconds.
    pub timeout_seconds: Option<u32>,
    /// The settings of the target, such as `table`.
    pub settings: BTreeMap<String, String>,
    /// The secrets of the target, such as `password`.
    pub secrets: BTreeMap<String, SecretSource>,
    /// The rows for a message, for a target with tables.
    pub mapping: Option<serde_json::Value>,
}

impl Definition {
    /// The scheme of the URL; empty if it has none.
    pub fn scheme(&self) -> &str {
        self.url.split_once("://").map_or("", |(scheme, _)| scheme)
    }

    /// The value of a setting of the target.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(String::as_str)
    }

    /// The value of a setting that is one of a few words; `None` if it is not set.
    ///
    /// # Errors
    /// The value is another word.
    pub fn choice(&self, name: &str, words: &[&str]) -> Result<Option<&str>, String> {
        match self.setting(name).map(str::trim) {
            Some(word) if !words.contains(&word) => {
                Err(format!("{name} is {word:?}; use {}", words.join(" or ")))
            }
            word => Ok(word),
        }
    }
}
