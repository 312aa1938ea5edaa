//! Moves *jobs*, the messages of a share group, from one member to another. The function `reassign` decides
//! whether a job should move. Each other file collects the facts for one occasion, and moves as many jobs as the other
//! members and the memory allow.
//!
//! | module | runs on | concern |
//! | --- | --- | --- |
//! | `reassign` | both | the decision, as a pure function |
//! | `balance` | the publisher's shard | passes over members whose replicated queues are stalled or full |
//! | `forward` | any shard | sends a job to the chosen member |
//! | `busy_member` | the member's shard | a new job for a member that is stalled, full or denied |
//! | `behind`, `pace` | the member's shard | the unsent jobs of a persistent member beyond its portion; that portion |
//! | `behind_ordinary`, `signal` | the member's shard | the same for a member with a clean session; its offers to the others |
//! | `hung_ordinary` | the member's shard | the unsent jobs of a member with a clean session that acknowledges nothing |
//! | `left_members` | the member's shard | the jobs of a clean session that has ended |
//! | `stale` | the leader | the jobs of offline members, and the expired messages in queues that nobody reads |
//! | `withheld` | the leader | the jobs that their member may not read |
//! | `orphans` | the leader | the jobs of a persistent session that has ended |
//! | `heirs` | both | finds the member that takes a job over |
//!
//! # Invariants
//!
//! - Only the messages of a share group move, and the leader never gives one to the member that has it. `Heirs` and `stale`
//!   assert both.
//! - A QoS 2 job that its member may have seen never moves [MQTT-4.8.2-5].
//! - A job that goes from shard to shard counts its hops, so it stops.

mod balance;
pub(crate) mod behind;
mod behind_ordinary;
mod busy_member;
mod forward;
pub(crate) mod heirs;
mod hung_ordinary;
pub(crate) mod left_members;
pub(crate) mod orphans;
mod pace;
pub(crate) mod reassign;
mod signal;
pub(crate) mod stale;
pub(crate) mod withheld;
