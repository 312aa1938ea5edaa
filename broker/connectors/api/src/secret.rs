//! Passwords and tokens of targets.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A password or token. `Debug` hides it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps the text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text, for the target's client library alone.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// The place of a secret. The node that runs the connector reads it for each new connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SecretSource {
    /// The secret itself. The cluster stores it, and no answer shows it.
    Value(Secret),
    /// The path of a file on every node.
    File(String),
    /// The name of an environment variable of every node.
    Variable(String),
}
