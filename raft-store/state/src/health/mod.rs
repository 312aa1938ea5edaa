//! The health of a node and of the cluster. Each verdict in the API, the doctor, the metrics, a stop or a drain comes
//! from [`ClusterView`].

mod node;
#[cfg(test)]
mod tests;
mod view;

pub use node::{NodeHealth, NodeState};
pub use view::{ClusterView, NodeView, Outage};
