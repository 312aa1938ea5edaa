//! Plugins: parts of the engine that an operator loads and configures while the node runs. They have RMQTT's names, and
//! each has a file `<plugins.dir>/<name>.toml`.
//!
//! A plugin extends the engine only through [`Extensions`]: an immutable set of typed values (access rules, topic
//! rewriting, limits, ...) that the shards read. Every change replaces the whole set. A change is therefore atomic, the
//! message path only checks a version number, and plugins cannot be called in the wrong order.
//!
//! | folder | concern |
//! | --- | --- |
//! | [`host`] | loads, unloads and reloads plugins, and reads their files |
//! | [`contract`] | the types and traits through which the engine consults plugins |
//! | [`authentication`] | logins and access rules |
//! | [`limits`] | plugins that only configure the engine |
//! | [`observers`] | web hooks and `$SYS` topics |
//! | [`bridge`] | connections to other brokers |

mod authentication;
mod bridge;
mod contract;
mod host;
mod limits;
mod observers;

pub(crate) use contract::access::{
    Access, AccessRequest, AccessRules, Judgement, PasswordMark, Principal, ReadFilter, RulesOf,
    Unmatched, Verdict,
};
#[cfg(test)]
pub(crate) use contract::access::{Action, Options, Permission, Rule, Subject, TopicPattern};
pub(crate) use contract::authentication::{
    AnonymousClients, Credentials, Decision, Denial, Grant, LoginKind, Logins, admits_undecided,
    decide, note_on_anonymous,
};
pub(crate) use contract::enhanced_authentication::{AuthenticationMethod, Exchange, Proven, Step};
pub(crate) use contract::placeholder::filled;
#[cfg(test)]
pub(crate) use contract::rewrite::{RewriteRule, RewriteRules, Rewritten};
pub(crate) use host::commands::FILE as COMMANDS_FILE;
pub(crate) use host::engine_handle::EngineHandle;
pub(crate) use host::extensions::{Extensions, ExtensionsCell, ExtensionsView, RetainLimits};
pub(crate) use host::file::{bytes as rmqtt_size, duration as rmqtt_duration, line_of};
pub use host::note::Note;
pub(crate) use host::registry::PluginHost;
pub(crate) use host::startup::Deployment;
pub(crate) use limits::auto_subscription::AutoSubscription;
pub(crate) use limits::flapping_detect::BrokenOn;
pub(crate) use limits::http_api::{HttpControl, HttpSettings};

use futures::future::BoxFuture;
use host::ignored_settings::IgnoredSettings;
use raftmq_config::Compatibility;
use serde_json::Value;
use std::sync::Arc;
use tokio::time::Instant;

/// A plugin's identity and the parser of its file.
pub(crate) trait Plugin: Send + Sync {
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
    fn foreign(&self) -> &'static [IgnoredSettings] {
        &[]
    }

    /// Parses and validates the whole file without starting anything. A missing file counts as empty.
    ///
    /// # Errors
    /// The file is invalid. The message gives the line.
    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String>;
}

/// A plugin with validated settings.
pub(crate) trait Prepared: Send + Sync {
    /// The effective settings, as a JSON object without secrets.
    fn config(&self) -> Value;

    /// Status and counters, as a JSON object.
    fn attributes(&self) -> Value {
        Value::Object(serde_json::Map::new())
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

/// All plugins of a node.
pub(crate) fn all(
    members: &[String],
    http: Arc<HttpControl>,
    engine_handle: &Arc<EngineHandle>,
    compatibility: Compatibility,
    anonymous: AnonymousClients,
) -> Vec<Box<dyn Plugin>> {
    let [egress, ingress] = bridge::both(engine_handle, compatibility);
    vec![
        Box::new(authentication::acl::AccessControl { compatibility }),
        Box::new(authentication::password_file::AuthFile),
        Box::new(authentication::http::AuthHttp {
            compatibility,
            anonymous,
        }),
        Box::new(authentication::jwt::AuthJwt { compatibility }),
        Box::new(limits::auto_subscription::AutoSubscriptionPlugin),
        Box::new(egress),
        Box::new(ingress),
        Box::new(host::built_in::BuiltIn::cluster(members)),
        Box::new(host::built_in::BuiltIn::counter()),
        Box::new(limits::flapping_detect::FlappingDetect),
        Box::new(limits::http_api::HttpApi(http)),
        Box::new(limits::retainer::Retainer),
        Box::new(limits::shared_subscription::SharedSubscription { compatibility }),
        Box::new(observers::sys_topic::SysTopic::new(
            engine_handle.clone(),
            compatibility,
        )),
        Box::new(limits::topic_rewrite::TopicRewrite),
        Box::new(observers::web_hook::WebHook::new(
            engine_handle.clone(),
            compatibility,
        )),
        Box::new(authentication::scram::AuthScram),
    ]
}
