//! The memory budget of one node, as `/cluster` shows it.

use schemars::JsonSchema;
use serde::Serialize;

use crate::node::MemoryState;

/// A node's memory budget.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct MemoryBudget<'a> {
    /// The node's `node.max_memory`.
    budget_bytes: u64,
    parts: Vec<MemoryShare<'a>>,
}

/// One part of the memory budget.
#[derive(Debug, Serialize, JsonSchema)]
struct MemoryShare<'a> {
    /// `table`, `queues`, `sessions`, `connections`, `replication`, `http` or `caches`.
    part: &'a str,
    used_bytes: u64,
    limit_bytes: u64,
    /// How often the limit has refused, dropped, slowed or disconnected something since the node started.
    limited: u64,
}

impl<'a> From<&'a MemoryState> for MemoryBudget<'a> {
    fn from(state: &'a MemoryState) -> Self {
        let parts = state.parts.iter().map(|part| MemoryShare {
            part: &part.name,
            used_bytes: part.used_bytes,
            limit_bytes: part.limit_bytes,
            limited: part.limited,
        });
        Self {
            budget_bytes: state.budget_bytes,
            parts: parts.collect(),
        }
    }
}
