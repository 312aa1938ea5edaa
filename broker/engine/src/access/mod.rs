//! Who a client is, and what it may do. The crate `raftmq-access` has the pure decisions; this module collects their
//! inputs from the table, the plugins and the access server. `shard/policy` applies the result to packets, and `revoke`
//! applies a change of the rules.
//!
//! | module | concern |
//! | --- | --- |
//! | `identity` | a connected client, and the decision on one of its requests |
//! | `login`, `login_extras`, `shown_names` | the parts of that identity: login and roles, rare fields, names that others see |
//! | `caller` | a user that publishes over HTTP |
//! | `account` | the rights that the table's accounts give a client |
//! | `reading` | the topics that a client may receive |
//! | `rights` | judges the subscriptions, the will and the messages that a session already has |
//! | `streams`, `stream_topics` | the rules for reading a stream; whether a reader has lost all its topics |
//! | `questions`, `server_access`, `answer_cache` | the access server: the requests that it decides, its outages, its answers |
//! | `receivers`, `members` | predict from the table whether a subscriber, or a member of a share group, may get a message |
//! | `other_rules` | the rules of the nodes whose files differ from this node's |
//!
//! # Invariants
//!
//! - `TopicRules::decide` has the order of the sources for a request. `tests/topic_rights` compares it with real packets.
//! - This module changes no session: it lies below `session`, and only returns decisions.
//! - The table lacks passwords and the rules of a login. So the decision on an offline client can be "unknown", and such a
//!   decision deletes nothing.

pub(crate) mod account;
mod answer_cache;
pub(crate) mod caller;
pub(crate) mod identity;
pub(crate) mod login;
mod login_extras;
pub(crate) mod members;
pub(crate) mod other_rules;
pub(crate) mod questions;
pub(crate) mod reading;
pub(crate) mod receivers;
pub(crate) mod rights;
pub(crate) mod server_access;
mod shown_names;
pub(crate) mod stream_topics;
pub(crate) mod streams;
