//! The contract between RaftMQ and its plugins. This page has all that you need to write, register and test a plugin.
//!
//! A plugin is compiled into the broker. An operator loads it by name, and configures it in
//! `<plugins.dir>/<name>.toml`. It implements two traits:
//!
//! - [`Plugin`] exists once per node. It has the name, and parses the file.
//! - [`Prepared`] is one valid version of the settings. It adds values to the [`Extensions`], which the engine reads.
//!
//! # A complete plugin
//!
//! This plugin refuses retained messages below a prefix. [`TopicGuard`] says which topics it sees, and what a client
//! gets for a refusal.
//!
//! ```
//! use raftmq_plugin_api::{
//!     AccessRequest, Extensions, Mistake, Plugin, Prepared, Principal, TopicGuard, file,
//! };
//! use serde::{Deserialize, Serialize};
//! use serde_json::{Value, json};
//! use std::sync::Arc;
//!
//! pub(crate) struct NoRetain;
//!
//! #[derive(Clone, Deserialize, Serialize)]
//! #[serde(default, deny_unknown_fields)]
//! struct Settings {
//!     prefix: String,
//! }
//!
//! // A missing file counts as empty, so each setting needs a default or a clear error.
//! impl Default for Settings {
//!     fn default() -> Settings {
//!         Settings { prefix: "commands/".to_owned() }
//!     }
//! }
//!
//! impl Plugin for NoRetain {
//!     fn name(&self) -> &'static str {
//!         "raftmq-no-retain"
//!     }
//!
//!     fn description(&self) -> &'static str {
//!         "Refuses retained messages below a prefix"
//!     }
//!
//!     fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
//!         let settings: Settings = file::parse(text)?;
//!         if settings.prefix.is_empty() {
//!             return Err(Mistake::new("prefix", "must not be empty").render(text));
//!         }
//!         Ok(Box::new(settings))
//!     }
//! }
//!
//! impl Prepared for Settings {
//!     fn config(&self) -> Value {
//!         json!(self)
//!     }
//!
//!     fn extend(&self, extensions: &mut Extensions) {
//!         extensions.guards.push(Arc::new(self.clone()));
//!     }
//! }
//!
//! impl TopicGuard for Settings {
//!     fn check(&self, _: &Principal<'_>, request: &AccessRequest<'_>) -> Result<(), &'static str> {
//!         // `request.access` is `Access::Publish(topic_name)` or `Access::Subscribe(topic_filter)`.
//!         if request.retain == Some(true) && request.access.topic().starts_with(&self.prefix) {
//!             return Err("this topic takes no retained messages");
//!         }
//!         Ok(())
//!     }
//! }
//!
//! // The rest is the body of a `#[test]`, in a `#[cfg(test)] mod tests` with `use super::*`.
//! use raftmq_mqtt::codec::QoS;
//! use raftmq_plugin_api::TEST_CLIENT;
//!
//! let mut extensions = Extensions::default();
//! NoRetain.prepare("prefix = 'jobs/'").expect("a valid file").extend(&mut extensions);
//! let is_refused = |request| extensions.refusal(&TEST_CLIENT, &request).is_some();
//! assert!(is_refused(AccessRequest::publish("jobs/1", QoS::AtLeastOnce, true)));
//! assert!(!is_refused(AccessRequest::publish("jobs/1", QoS::AtLeastOnce, false)));
//! assert!(!is_refused(AccessRequest::subscribe("jobs/#", QoS::AtLeastOnce)));
//!
//! let error = NoRetain.prepare("\nprefix = ''").err();
//! assert_eq!(error.as_deref(), Some("line 2: prefix: must not be empty"));
//! ```
//!
//! # Adding it to the broker
//!
//! 1. Save the code as `broker/plugins/src/no_retain.rs`, with a `//!` comment on its first line. That crate already
//!    depends on all crates of the example. Begin the plugin's name with `raftmq-`; `rmqtt-` is for RMQTT's plugins.
//! 2. Register it in `broker/plugins/src/lib.rs`. Add `mod no_retain;`, and this line to the list in `all`:
//!    `Box::new(no_retain::NoRetain),`
//! 3. Run its tests, which build no engine: `cargo test -p raftmq-plugins no_retain`.
//! 4. Write an example file for operators, `deploy/plugins/raftmq-no-retain.toml`, and add the plugin to
//!    `docs/reference/plugins.md`. The example shows each setting with its default and a comment.
//!    `cargo test -p raftmq node::plugins` fails if the example file is missing or invalid.
//! 5. Try it: start a node with `cargo run`, and then run `cargo run -- ctl plugin load raftmq-no-retain`. The node
//!    reads `etc/plugins/raftmq-no-retain.toml`, if it exists. To load the plugin at each start, append its name to the
//!    default list of `plugins.default_startups`: a shorter list switches the other plugins off.
//!
//! # The order of calls
//!
//! | event | calls |
//! | --- | --- |
//! | start of the node, or `load` | [`Plugin::prepare`], [`Prepared::extend`], [`Prepared::begin`] |
//! | `reload`, or SIGHUP | the same, for a new `Prepared`. The old one is dropped without `end` |
//! | any plugin is loaded, unloaded or reloaded | `extend` again, on a new and empty [`Extensions`] |
//! | `unload` | [`Prepared::end`] |
//! | the node stops | [`Prepared::stop`] |
//! | `raftmq check`, or `config` or `reload` of an inactive plugin | `prepare`, but no `begin` |
//!
//! So `prepare` and `extend` must start nothing, and state that survives a reload belongs to the `Plugin`. If `prepare`
//! fails, the node does not start, or keeps the old settings. All calls run inside a tokio runtime, and only one of
//! them runs at a time. Each node loads its plugins itself. A panic ends the process.
//!
//! # What a plugin can add
//!
//! | purpose | field of [`Extensions`] | value |
//! | --- | --- | --- |
//! | refuse a PUBLISH, a will or a SUBSCRIBE | `guards` | a [`TopicGuard`]. All guards and `rmqtt-acl` must agree |
//! | check the credentials of CONNECT | `authenticators` | an [`Authenticator`] |
//! | log in with AUTH packets | `methods` | an [`AuthenticationMethod`] |
//! | end the logins of deleted users | `accounts` | its [`Accounts`] |
//! | observe clients, sessions and messages | `listeners` | a [`NoticeListener`], which queues in an [`Inbox`] |
//!
//! These fields are lists: add to them, and never replace them. Plugins extend them in the order of their names. Each
//! other field belongs to one existing plugin. The engine calls the values on its own threads, so they must not block.
//!
//! # Using the node
//!
//! A plugin with a task of its own uses [`Host`] to publish, look up sessions, read counters or connect as a client.
//! Its line in `all` passes `setup.host.clone()`, an `Arc<dyn Host>`. Its tests pass a [`TestHost`]:
//!
//! ```
//! use raftmq_mqtt::codec::QoS;
//! use raftmq_plugin_api::{Host, Message, TestHost};
//! use std::sync::Arc;
//!
//! fn announce(host: Arc<dyn Host>) {
//!     let message = Message {
//!         topic: &format!("nodes/{}", host.node_id()),
//!         payload: b"up",
//!         qos: QoS::AtLeastOnce,
//!         retain: false,
//!         expiry_seconds: None,
//!         ordering_key: "",
//!     };
//!     if let Err(error) = host.publish(message) {
//!         tracing::warn!(?error, "the node is not announced");
//!     }
//! }
//!
//! # tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
//! // In a `#[tokio::test]`:
//! let host = TestHost::new();
//! announce(host.clone());
//! assert_eq!(host.next_published().await.topic, "nodes/1");
//! # });
//! ```

mod access_digest;
mod access_server;
mod accounts;
mod agreement;
mod authentication;
mod auto_subscription;
mod backlog;
mod enhanced_authentication;
mod event_queue;
mod extensions;
pub mod file;
mod flapping;
mod host;
pub mod ignored_settings;
mod inbox;
mod mistake;
mod note;
mod notice;
mod p2p;
mod plugin;
mod progress;
mod rewrite;
mod rmqtt_reasons;
pub mod secret;
mod test_host;
pub mod token_name;
mod token_policy;

pub use access_digest::AccessDigest;
pub use access_server::{AccessServer, AskedClient, Outage, ServerAnswer};
pub use accounts::Accounts;
pub use agreement::{Agreement, FileReport, Fingerprint, RuleText};
pub use authentication::{
    AUTHENTICATION_TIME_MAX, Authenticator, CertificateNames, Credentials, LoginError,
    PasswordChecker, decide,
};
pub use auto_subscription::AutoSubscription;
pub use backlog::{Backlog, LetterChange, LetterState, StoredPublish};
pub use enhanced_authentication::{AuthenticationMethod, Exchange, Proven, Step};
pub use event_queue::EventQueue;
pub use extensions::{Extensions, ExtensionsCell, ExtensionsView, MessageStorage, RetainLimits};
pub use flapping::{BrokenOn, FlappingDetector};
pub use host::{
    Counters, Host, KnownClient, KnownMember, KnownRetained, KnownStream, LocalClient, Message,
    NodeStatus, PlannedChange, PublishError, Receipt, StorageCounts,
};
pub use ignored_settings::IgnoredSettings;
pub use inbox::{Inbox, InboxLimits};
pub use mistake::Mistake;
pub use note::Note;
pub use notice::{
    Copied, Interest, Introduction, Notice, NoticeKind, NoticeListener, NoticeListeners,
    NoticedMessage, What,
};
pub use p2p::P2pMode;
pub use plugin::{Plugin, Prepared};
pub use progress::{Progress, ProgressOf};
pub use raftmq_access::*;
pub use rewrite::{RewriteRule, RewriteRules, Rewritten};
pub use rmqtt_reasons::worded;
pub use test_host::{PublishedMessage, TestHost};
pub use token_policy::TokenPolicy;
