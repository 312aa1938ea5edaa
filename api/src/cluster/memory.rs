//! The memory budget of one node, as `/cluster` shows it.

use raftmq_api_types::{MemoryBudget, MemoryShare};

use crate::node::MemoryState;

pub(crate) fn memory_budget(state: &MemoryState) -> MemoryBudget<'_> {
    let parts = state.parts.iter().map(|part| MemoryShare {
        part: &part.name,
        used_bytes: part.used_bytes,
        limit_bytes: part.limit_bytes,
        limited: part.limited,
    });
    MemoryBudget {
        budget_bytes: state.budget_bytes,
        parts: parts.collect(),
    }
}
