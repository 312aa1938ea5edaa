//! The body of an error.

use crate::Code;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of every error.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[schemars(rename = "Error")]
pub struct ErrorBody<'a> {
    /// The kind of error: stable, from a closed list.
    #[schemars(extend("enum" = Code::names()))]
    pub code: &'a str,
    /// The cause and the remedy, for people.
    #[schemars(length(min = 1))]
    pub message: &'a str,
    /// Only with the code `loses_unread`: the most unread messages that the change would drop or skip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unread_lost: Option<u64>,
}
