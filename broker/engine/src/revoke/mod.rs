//! Applies changed access rules and accounts to the sessions that exist. A denied subscription is *suspended*, and a denied
//! queued message is *withheld*. Both return if the rules are corrected within the grace time.
//!
//! | module | concern |
//! | --- | --- |
//! | `connected` | ends the logins, and suspends the subscriptions and wills, of connected clients |
//! | `review` | judges each message of a connected client until none from before the change is left |
//! | `offline` | the same for offline sessions and their queues |
//! | `withhold` | searches a queue for denied messages, and withholds or reinstates them |
//! | `on_disk` | counts the denied messages behind the head of an offline queue |
//! | `votes` | whether a majority of the nodes confirms a denial |
//! | `suspended` | counts the suspended and withheld parts of a session |
//!
//! # Invariants
//!
//! - A node deletes nothing on its own rules alone: the grace time begins when a majority of the nodes confirms the denial.
//! - The messages of an offline session are withheld only if all members speak the protocol for that. `withhold_denied`
//!   asserts it.
//! - That function leaves the jobs of share groups to `jobs`, and keeps the QoS 2 messages that the client may have seen.

pub(crate) mod connected;
mod offline;
mod on_disk;
mod review;
pub(crate) mod suspended;
pub(crate) mod votes;
pub(crate) mod withhold;
