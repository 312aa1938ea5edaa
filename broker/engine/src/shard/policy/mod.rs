//! Decides whether a connected client may publish, subscribe or receive.
//!
//! | module | concern |
//! | --- | --- |
//! | `access` | access rules and topic rewriting of the plugins |
//! | `answer_cache`, `questions`, `server_access` | the access server: its answers, the requests that it decides, and its outages |
//! | `births` | stored certificates of Sparkplug, which outlive their plugin |
//! | `disk_full` | refusals while the disk is nearly full |
//! | `login` | the client's login and roles from the table's accounts |
//! | `login_extras` | the parts of a login that few clients have |
//! | `p2p` | the messages that address one client |
//! | `reading` | the topics that a client may receive |
//! | `retain_limits` | the limits for retained messages |
//! | `rights` | judges the subscriptions, the will and the messages that a session already has |
//! | `streams` | the rules for reading a stream |
//! | `stream_topics` | whether a reader has lost all its topics |
//! | `votes` | whether a majority of the nodes confirms a denial |

pub(super) mod access;
mod answer_cache;
mod births;
pub(super) mod disk_full;
pub(super) mod login;
mod login_extras;
mod p2p;
pub(super) mod questions;
pub(super) mod reading;
pub(super) mod retain_limits;
pub(super) mod rights;
pub(super) mod server_access;
mod shown_names;
pub(super) mod stream_topics;
pub(super) mod streams;
pub(super) mod votes;
pub(super) mod workers;

use super::sessions::SessionEntry;
use crate::{engine::Engine, metrics::counters::ShardCounters};
use raftmq_net::engine_settings::EngineSettings;
use raftmq_plugin_api::Extensions;

/// The rules for one client. It sees no other session, changes only counters, and returns decisions.
pub(super) struct Policy<'s> {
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
