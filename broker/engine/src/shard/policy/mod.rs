//! Decides whether a connected client, or a user over HTTP, may publish, subscribe or receive. `access` has the rules.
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
    access::{caller::Caller, identity::ClientIdentity},
    node::{engine::Engine, metrics::counters::ShardCounters},
    session::entries::SessionEntry,
};
use raftmq_net::{engine_settings::EngineSettings, listener::Listener};
use raftmq_plugin_api::Extensions;

/// The rules for one client. It sees no other session, changes only counters, and returns decisions.
pub(crate) struct Policy<'s> {
    pub entry: Option<&'s SessionEntry>,
    /// Takes the place of the entry for a request over HTTP.
    pub caller: Option<&'s Caller>,
    pub engine: &'s Engine,
    pub extensions: &'s Extensions,
    pub counters: &'s ShardCounters,
    pub listeners_differ: bool,
}

/// The client whose requests are judged.
#[derive(Clone, Copy)]
struct Subject<'s> {
    client_id: &'s str,
    identity: &'s ClientIdentity,
    listener: &'s Listener,
}

impl<'s> Policy<'s> {
    /// `None` if the client is not connected.
    #[inline(always)]
    fn subject(&self) -> Option<Subject<'s>> {
        let Some(entry) = self.entry else {
            return self.caller.map(|caller| Subject {
                client_id: &caller.client_id,
                identity: &caller.identity,
                listener: &caller.listener,
            });
        };
        let connection = entry.connection.as_deref()?;
        Some(Subject {
            client_id: &entry.client_id,
            identity: &connection.identity,
            listener: &connection.listener,
        })
    }

    pub fn settings(&self) -> &'s EngineSettings {
        self.subject()
            .map_or(&self.engine.settings, |subject| &subject.listener.settings)
    }
}
