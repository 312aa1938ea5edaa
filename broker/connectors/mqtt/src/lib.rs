//! `rmqtt-bridge-ingress-mqtt` and `rmqtt-bridge-egress-mqtt`: messages from another broker, and to one.
//!
//! ```text
//!   egress:   local node ── persistent session, not acknowledged yet ──▶ relay ── PUBLISH ──▶ remote broker
//!   ingress:  local node ◀── PUBLISH ── relay ◀── persistent session, not acknowledged yet ── remote broker
//! ```
//!
//! Each entry of the file is a pair of clients: an in-process client of the local node, and a client of the remote
//! broker. The bridge acknowledges a message to the source only after the target has acknowledged it. It therefore
//! stores nothing: queued messages stay in the persistent session at the source, and the in-flight window bounds the
//! memory. After a failure, a message may be duplicated but is never lost.
//!
//! **One runner in the cluster.** Every node with the plugin loaded is a candidate. The node on which the entry's local
//! client is connected runs the entry. The replicated table records that node, and the claim of the client identifier
//! decides between candidates (see `election`). These identifiers are reserved for bridges.
//!
//! | module | concern |
//! | --- | --- |
//! | `settings`, `recipe`, `entry`, `defaults`, `entries`, `limits`, `checks`, `remote`, `last_will` | parse and validate the files |
//! | `two_way`, `two_way_flow` | both directions over one connection |
//! | `from_stream` | outgoing messages that wait in a stream |
//! | `findings` | warnings about valid files |
//! | `majority` | compares the entries with those of the other nodes |
//! | `handover` | keeps the backlog of a removed entry, and passes its topics to its successor |
//! | `forecast` | the waiting messages that a reload would lose |
//! | `loop_check` | detects configurations that loop |
//! | `mapping` | maps topic, QoS and RETAIN, and adds marks against loops |
//! | `relay`, `pending` | messages in flight and their acknowledgements, without socket or clock |
//! | `subscriptions` | SUBSCRIBE and SUBACK at the source |
//! | `pace` | window and rate towards the target |
//! | `refused_topics` | the topics whose messages keep failing |
//! | `backlog` | stores and retries dead letters, and reads probes from behind the window |
//! | `mirror` | makes the retained messages agree after an outage |
//! | `connecting` | CONNECT and CONNACK |
//! | `election`, `reach` | elect the node that runs an entry, and replace one that cannot connect |
//! | `marker` | shows a fact about an entry to all nodes |
//! | `runner`, `io_loop` | the task of an entry |
//! | `service` | runs all tasks on a dedicated thread |
//! | `tally` | status and counters of an entry |

mod backlog;
mod checks;
mod connecting;
mod defaults;
mod election;
mod entries;
mod entry;
mod findings;
mod forecast;
mod from_stream;
mod handover;
#[cfg(test)]
mod host_tests;
mod io_loop;
mod last_will;
mod limits;
mod loop_check;
mod majority;
mod mapping;
mod marker;
mod mirror;
mod pace;
mod pending;
#[cfg(test)]
mod progress_tests;
mod reach;
mod recipe;
mod refused_topics;
mod relay;
mod remote;
mod runner;
mod service;
mod settings;
#[cfg(test)]
mod stream_tests;
mod subscriptions;
mod tally;
#[cfg(test)]
mod tests;
mod two_way;
mod two_way_flow;

use futures::future::BoxFuture;
use handover::Handover;
use loop_check::{LoopCheck, LoopSettings};
use parking_lot::Mutex;
use raftmq_config::Compatibility;
use raftmq_mqtt::consent::Consent;
use raftmq_plugin_api::{Extensions, Fingerprint, Host, Plugin, Prepared};
use serde_json::Value;
use service::Service;
use settings::{BridgeSettings, Direction};
use std::sync::Arc;
use tokio::time::Instant;

/// One of the two plugins.
struct Bridge {
    direction: Direction,
    compatibility: Compatibility,
    packet_bytes_max: usize,
    host: Arc<dyn Host>,
    loop_check: Arc<LoopCheck>,
    handover: Arc<Handover>,
    /// Created by the first `prepare` and kept across reloads.
    service: Mutex<Option<Arc<Service>>>,
}

/// Creates the egress plugin and the ingress plugin. Each checks its settings against the other's for loops.
/// `packet_bytes_max` is `mqtt.max_packet_size`.
pub fn plugins(
    host: &Arc<dyn Host>,
    compatibility: Compatibility,
    packet_bytes_max: usize,
) -> [Box<dyn Plugin>; 2] {
    let loop_check = Arc::new(LoopCheck::default());
    let handover = Arc::new(Handover::new(host.clone()));
    [Direction::Egress, Direction::Ingress].map(|direction| -> Box<dyn Plugin> {
        Box::new(Bridge {
            direction,
            compatibility,
            packet_bytes_max,
            host: host.clone(),
            loop_check: loop_check.clone(),
            handover: handover.clone(),
            service: Mutex::new(None),
        })
    })
}

struct PreparedBridge {
    service: Arc<Service>,
    settings: BridgeSettings,
    loop_settings: Arc<LoopSettings>,
    /// See [`Handover::votes`].
    votes: Vec<(String, Fingerprint)>,
    consent: Consent,
}

impl Plugin for Bridge {
    fn name(&self) -> &'static str {
        self.direction.plugin_name()
    }

    fn description(&self) -> &'static str {
        match self.direction {
            Direction::Ingress => "Messages of other brokers are published here",
            Direction::Egress => "Messages are published to other brokers",
        }
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings = BridgeSettings::read(
            self.direction,
            self.compatibility,
            self.packet_bytes_max,
            text,
        )?;
        let loop_settings = self
            .loop_check
            .set_loop_settings(self.direction, &settings)?;
        let mut service = self.service.lock();
        let made = || {
            Arc::new(Service::new(
                self.direction,
                self.host.clone(),
                self.loop_check.clone(),
                self.handover.clone(),
            ))
        };
        Ok(Box::new(PreparedBridge {
            service: service.get_or_insert_with(made).clone(),
            votes: self.handover.votes(self.direction, &settings),
            settings,
            loop_settings,
            consent: Consent::Withheld,
        }))
    }
}

impl Prepared for PreparedBridge {
    fn config(&self) -> Value {
        self.settings.shown.clone()
    }

    fn attributes(&self) -> Value {
        self.service.shown()
    }

    fn progress(&self) -> Vec<raftmq_plugin_api::Progress> {
        self.service.progress()
    }

    fn remarks(&self) -> Vec<String> {
        self.settings.findings.remarks()
    }

    fn differences(&self) -> Vec<String> {
        self.settings.findings.differences()
    }

    fn trouble(&self) -> Option<String> {
        self.service.trouble()
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.fingerprints.extend(self.settings.fingerprints());
        extensions.fingerprints.extend(self.votes.iter().cloned());
    }

    fn forecast(&self) -> BoxFuture<'_, Result<u64, String>> {
        Box::pin(self.service.forecast(&self.settings))
    }

    fn allow_loss(&mut self) {
        self.consent = Consent::Given;
    }

    fn begin(&self) {
        self.loop_settings.activate();
        self.service.apply(&self.settings, self.consent);
    }

    fn end(&self) {
        self.loop_settings.ended();
        self.service.end();
    }

    fn stop(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let service = self.service.clone();
        Box::pin(async move { service.stop(deadline).await })
    }
}
