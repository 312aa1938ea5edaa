//! The largest publishers and backlogs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Traffic {
    /// The last one to two minutes.
    pub recent: TrafficPeriod,
    /// Today and yesterday, in UTC. It survives restarts.
    pub days: TrafficPeriod,
    /// The ten largest backlogs of persistent sessions.
    pub backlogs: Vec<NamedBacklog>,
    /// The sums over the sessions of each role, for the 100 largest.
    pub role_backlogs: Vec<RoleLoad>,
}

/// The PUBLISH packets that clients have sent, also the refused ones.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct TrafficPeriod {
    /// The time of its first message, in Unix milliseconds; 0: there was none.
    pub since_ms: u64,
    pub messages: u64,
    pub bytes: u64,
    /// The ten largest.
    pub publishers: Vec<Publisher>,
    /// The sums over the clients of each role, the largest first.
    pub roles: Vec<RoleLoad>,
}

/// The counts of one client identifier over all its connections. They are lower bounds, unless it stands out.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Publisher {
    pub clientid: String,
    /// Empty: none.
    pub username: String,
    pub messages: u64,
    pub bytes: u64,
    /// The most messages within a second.
    pub peak_per_second: u64,
    /// Unix milliseconds.
    pub last_at_ms: u64,
}

/// A client with several roles counts for each.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct RoleLoad {
    pub role: String,
    pub messages: u64,
    pub bytes: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct NamedBacklog {
    pub clientid: String,
    /// In memory and on disk. For an offline client, also the unread ones of streams.
    pub messages: u64,
    /// Without those of streams.
    pub bytes: u64,
    /// The age of the oldest queued message; 0: none is queued.
    pub oldest_age_ms: u64,
}
