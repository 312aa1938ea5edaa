//! Decides which nodes may serve clients.
//!
//! | module | concern |
//! | --- | --- |
//! | `lease` | grants and renews the time-limited permission to serve |
//! | `incarnation` | announces this node in the table, at its start and after it was declared down |
//! | `leader_duties` | the leader grants leases, and declares silent nodes down |
//! | `limping` | finds a node that keeps the others waiting, and takes it out of service |
//! | `outage` | the leader notices that the cluster has been without a majority |
//! | `catch_up` | waits until this node has applied all committed entries |

pub(crate) mod catch_up;
pub(crate) mod incarnation;
pub(crate) mod leader_duties;
pub(crate) mod lease;
pub(crate) mod limping;
pub(crate) mod outage;
