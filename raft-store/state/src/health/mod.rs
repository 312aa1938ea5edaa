//! The health of a node and of the cluster. [`ClusterView`] says whether the cluster serves, and whether it would without
//! a node. The API, the doctor, the metrics, a stop, a drain and a removal ask it.

mod node;
#[cfg(test)]
mod tests;
mod view;

pub use node::{NodeHealth, NodeState};
pub use view::{ClusterView, NodeView, Outage};
