//! The MQTT engine's pure core: bytes in, packets out; (now, packet) in, effects out. No socket, no
//! clock, no lock, no await: `Cargo.toml` proves it.
//!
//! - [`codec`]: packets on the wire, MQTT 3.1, 3.1.1 and 5.0.
//! - [`topic`]: topic names, topic filters and matching.
//! - [`publication`]: a message on its way through the broker.
//! - [`questionable`]: text on which some clients close their connection.
//! - [`fanout`]: one publication, encoded once for many subscribers.
//! - [`session`]: state that outlives a connection: inflight windows, queues, packet identifiers.
//! - [`share`]: the choice of a share group's member, and its strategies.
//! - [`stream_filter`]: topic filters that read a stream, and their start.
//! - [`topic_alias`]: numbers that stand for topic names on one connection.
//! - [`user_properties`]: the properties that the broker adds to a message.
//! - [`consent`]: whether a change of settings may lose unread messages.
//! - [`budget`]: the memory of a node, and the bytes that each part holds.

pub mod budget;
pub mod client_id;
pub mod codec;
pub mod consent;
pub mod fanout;
pub mod publication;
pub mod questionable;
pub mod session;
pub mod share;
pub mod stream_filter;
pub mod text;
pub mod topic;
pub mod topic_alias;
pub mod user_properties;
