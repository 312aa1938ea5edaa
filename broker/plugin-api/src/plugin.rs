//! The two traits that every plugin implements.

use super::{AccessDigest, Extensions, IgnoredSettings};
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::time::Instant;

/// A plugin's identity and the parser of its file.
pub trait Plugin: Send + Sync {
    /// The name of the plugin and of its file.
    fn name(&self) -> &'static str;

    /// A description for operators.
    fn description(&self) -> &'static str;

    /// The reason why the plugin cannot be unloaded, if any. Such a plugin is always active.
    fn needed_because(&self) -> Option<&'static str> {
        None
    }

    /// Whether the plugin can be neither unloaded nor reconfigured.
    fn is_immutable(&self) -> bool {
        false
    }

    /// Whether neither the configuration nor a command can deactivate the plugin.
    fn is_always_active(&self) -> bool {
        self.is_immutable() || self.needed_because().is_some()
    }

    /// RMQTT settings that the plugin accepts but ignores.
    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &[]
    }

    /// Parses and validates the whole file without starting anything. A missing file counts as empty.
    ///
    /// # Errors
    /// The file is invalid. The message gives the line.
    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String>;
}

/// A plugin with validated settings.
pub trait Prepared: Send + Sync {
    /// The effective settings, as a JSON object without secrets.
    fn config(&self) -> Value;

    /// Status and counters, as a JSON object.
    fn attributes(&self) -> Value {
        Value::Object(serde_json::Map::new())
    }

    /// The progress of each target to which the plugin delivers messages.
    fn progress(&self) -> Vec<crate::Progress> {
        Vec::new()
    }

    /// Warnings about settings with no effect or a surprising one.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }

    /// Settings that RMQTT interprets differently, for the log and the doctor. Empty while `node.compatibility` is
    /// `rmqtt`.
    fn differences(&self) -> Vec<String> {
        Vec::new()
    }

    /// The plugin's current failure, such as an unresponsive server. The doctor reports it.
    fn trouble(&self) -> Option<String> {
        None
    }

    /// A hash of the current users, secrets or rules of a plugin that controls access. The doctor compares it between
    /// the nodes, so it must not depend on paths, comments or layout.
    fn access_digest(&self) -> Option<AccessDigest> {
        None
    }

    /// The number of unread messages that a reload with these settings would drop or skip.
    fn forecast(&self) -> BoxFuture<'_, Result<u64, String>> {
        Box::pin(std::future::ready(Ok(0)))
    }

    /// Called before [`Prepared::begin`] if the operator has allowed that loss. Otherwise the plugin keeps such messages:
    /// a start or a load has no forecast.
    fn allow_loss(&mut self) {}

    /// Adds the plugin's values to the extensions.
    fn extend(&self, extensions: &mut Extensions);

    /// Called once, when these settings take effect.
    fn begin(&self) {}

    /// Called when the plugin is unloaded, but not on a reload.
    fn end(&self) {}

    /// Called at node shutdown. Finishes as much work as possible before the deadline.
    fn stop(&self, _deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}
