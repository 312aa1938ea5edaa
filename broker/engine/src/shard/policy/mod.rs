//! Decides whether a connected client may publish, subscribe or receive. `access` has the rules.
//!
//! | module | concern |
//! | --- | --- |
//! | `requests` | access rules and topic rewriting for PUBLISH and SUBSCRIBE |
//! | `questions` | the requests that wait for the access server |
//! | `births` | stored certificates of Sparkplug, which outlive their plugin |
//! | `disk_full` | refusals while the disk is nearly full |
//! | `p2p` | the messages that address one client |
//! | `retain_limits` | the limits for retained messages |

mod births;
pub(super) mod disk_full;
mod p2p;
mod questions;
pub(crate) mod requests;
pub(crate) mod retain_limits;

use crate::{
    node::{engine::Engine, metrics::counters::ShardCounters},
    session::entries::SessionEntry,
};
use raftmq_net::engine_settings::EngineSettings;
use raftmq_plugin_api::Extensions;

/// The rules for one client. It sees no other session, changes only counters, and returns decisions.
pub(crate) struct Policy<'s> {
    pub entry: Option<&'s SessionEntry>,
    pub engine: &'s Engine,
    pub extensions: &'s Extensions,
    pub counters: &'s ShardCounters,
    pub listeners_differ: bool,
}

impl<'s> Policy<'s> {
    pub fn settings(&self) -> &'s EngineSettings {
        let connection = self.entry.and_then(|entry| entry.connection.as_deref());
        connection.map_or(&self.engine.settings, |c| &c.listener.settings)
    }
}
