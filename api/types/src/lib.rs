//! The answers of the HTTP API. The handlers write them, the OpenAPI document describes them, and `raftmq ctl` reads them.
//!
//! A client also reads the answers of other versions. So a missing field gets its default, which `!default` keeps out of
//! the document, and an unknown field is skipped. [`Word`] does the same for the values of an enum.

#![allow(
    missing_docs,
    reason = "a comment becomes a description in the OpenAPI document, so plain fields have none"
)]

mod account_import;
mod accounts;
mod backup;
mod client_history;
mod clients;
mod cluster;
mod code;
mod connectors;
mod error;
mod events;
mod explain;
mod members;
mod messages;
mod monitoring;
mod nodes;
mod roles;
mod streams;
mod traffic;
mod versions;

pub use account_import::*;
pub use accounts::*;
pub use backup::*;
pub use client_history::*;
pub use clients::*;
pub use cluster::*;
pub use code::*;
pub use connectors::*;
pub use error::*;
pub use events::*;
pub use explain::*;
pub use members::*;
pub use messages::*;
pub use monitoring::*;
pub use nodes::*;
pub use roles::*;
pub use streams::*;
pub use traffic::*;
pub use versions::*;
