//! `rmqtt-web-hook`: Reports events of clients, sessions and messages to HTTP servers.
//!
//! ```toml
//! urls = ["http://127.0.0.1:5656/mqtt/webhook"]
//! rule.client_connected = [{ action = "client_connected" }]
//! rule.message_publish = [{ action = "message_publish", topics = ["a/#"], urls = ["http://127.0.0.1:5657/"] }]
//! ```
//!
//! ```text
//! shard ─ once a turn ─▶ inbox ─▶ dispatch: rules, JSON ─┬▶ outbox of a URL: 64 lanes ─▶ requests
//!                                                        └▶ outbox of another URL ...
//! ```
//!
//! All three queues are bounded; overflowing events are dropped and counted. A slow server delays only the later events
//! in the same lane of the same URL. Events of a kind without a rule are never created.

mod handover;
mod outbox;
mod rule_settings;
mod rules;
mod sending;
mod service;
mod settings;
#[cfg(test)]
mod tests;

use futures::future::BoxFuture;
pub use outbox::reserve_for_web_hook;
use parking_lot::Mutex;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{Extensions, Host, Interest, Notice, NoticeListener, Plugin, Prepared};
use rules::RuleSet;
use sending::Sending;
use serde_json::Value;
use service::Service;
use settings::WebHookSettings;
use std::sync::Arc;
use tokio::time::Instant;

/// The plugin.
pub(crate) struct WebHook {
    host: Arc<dyn Host>,
    compatibility: Compatibility,
    /// Created by the first `prepare` and kept across reloads.
    service: Mutex<Option<Arc<Service>>>,
}

impl WebHook {
    pub fn new(host: Arc<dyn Host>, compatibility: Compatibility) -> WebHook {
        WebHook {
            host,
            compatibility,
            service: Mutex::new(None),
        }
    }
}

struct PreparedHook {
    service: Arc<Service>,
    settings: WebHookSettings,
    sending: Arc<Sending>,
}

/// Receives notices from the shards, for one version of the rules.
struct Listener {
    service: Arc<Service>,
    rules: Arc<RuleSet>,
}

impl Plugin for WebHook {
    fn name(&self) -> &'static str {
        "rmqtt-web-hook"
    }

    fn description(&self) -> &'static str {
        "Reports events of clients, sessions and messages to HTTP servers"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings = WebHookSettings::read(text, self.compatibility)?;
        let sending = Arc::new(Sending::new(settings.delivery.clone())?);
        let mut service = self.service.lock();
        let made = || {
            Arc::new(Service::new(
                self.host.clone(),
                self.compatibility,
                settings.limits,
                sending.clone(),
            ))
        };
        Ok(Box::new(PreparedHook {
            service: service.get_or_insert_with(made).clone(),
            settings,
            sending,
        }))
    }
}

impl Prepared for PreparedHook {
    fn config(&self) -> Value {
        self.settings.shown.clone()
    }

    fn attributes(&self) -> Value {
        let mut shown = self.service.shown();
        shown["rules"] = self.settings.rules.len().into();
        shown
    }

    fn progress(&self) -> Vec<raftmq_plugin_api::Progress> {
        self.service.progress()
    }

    fn remarks(&self) -> Vec<String> {
        self.settings.remarks.clone()
    }

    fn differences(&self) -> Vec<String> {
        self.settings.differences.clone()
    }

    fn trouble(&self) -> Option<String> {
        self.service.trouble()
    }

    fn extend(&self, extensions: &mut Extensions) {
        let listener = Listener {
            service: self.service.clone(),
            rules: self.settings.rules.clone(),
        };
        let listener = Arc::new(listener);
        extensions.event_queue = Some(listener.clone());
        extensions.listeners.add(listener);
    }

    fn begin(&self) {
        self.service.apply(&self.settings, self.sending.clone());
    }

    fn end(&self) {
        self.service.end();
    }

    fn stop(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        let service = self.service.clone();
        Box::pin(async move { service.until_idle(deadline).await })
    }
}

impl NoticeListener for Listener {
    fn interest(&self) -> &Interest {
        self.rules.interest()
    }

    fn receive(&self, notices: &[Arc<Notice>]) {
        let interest = self.rules.interest();
        let wanted = notices
            .iter()
            .filter(|notice| interest.wants(notice.kind(), notice.topic()))
            .map(|notice| (notice.size_bytes(), (self.rules.clone(), notice.clone())));
        self.service
            .inbox
            .put_exempting(wanted, |(_, notice)| self.service.is_of_ending_node(notice));
    }

    fn has_room(&self) -> bool {
        self.service.has_room()
    }

    fn flushed(&self) -> BoxFuture<'static, ()> {
        Box::pin(self.service.clone().until_sent())
    }
}
