//! SUBSCRIBE and UNSUBSCRIBE.
//!
//! Subscriptions have three sources: a client (`request`), the operator's rules (`auto_subscribe`) and the HTTP API
//! (`shard/admin/live_sessions`). All three go through `flow`.
//!
//! | module | concern |
//! | --- | --- |
//! | `request` | checks a SUBSCRIBE, proposes it to the table, and answers it |
//! | `suback` | reason codes and reason strings of SUBACK |
//! | `unsubscribe` | UNSUBSCRIBE and UNSUBACK |
//! | `auto_subscribe` | subscriptions that every client gets |
//! | `revoke` | removes subscriptions that the access rules no longer allow |
//! | `flow` | the steps that all new subscriptions take |

mod auto_subscribe;
pub(super) mod flow;
pub(super) mod request;
mod revoke;
pub(super) mod suback;
pub(super) mod unsubscribe;
