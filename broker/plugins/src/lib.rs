//! The loader of plugins, and the plugins for logins, limits and events. The documentation of [`raftmq_plugin_api`]
//! says how to write a plugin, and [`all`] is the list to which to add it.
//!
//! | module | concern |
//! | --- | --- |
//! | `loader` | loads, unloads and reloads plugins: [`PluginRegistry`] |
//! | `authentication` | logins and access rules |
//! | `limits` | plugins that only configure the engine |
//! | `observers` | web hooks and `$SYS` topics |
//! | [`passwords`], [`scram`] | password files and SCRAM, for the login plugins and the command line |

mod authentication;
mod limits;
mod loader;
mod observers;
pub mod passwords;
pub mod scram;

pub use authentication::jwt::names::TokenListener;
pub use loader::{
    commands::FILE as COMMANDS_FILE,
    counterparts::{Counterpart, PATH_SETTINGS},
    protection::{Gap, OwnProtection, Standing, controls_access},
    registry::{Command, CommandError, PluginRegistry},
    startup::Deployment,
};

pub use observers::web_hook::reserve_for_web_hook;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{Host, Plugin};
use std::sync::Arc;

/// The values that a node offers to the constructors of its plugins.
pub struct Setup {
    /// The services of the node.
    pub host: Arc<dyn Host>,
    /// See `node.compatibility`.
    pub compatibility: Compatibility,
    /// Whether `mqtt.allow_anonymous` is `true`.
    pub allows_anonymous: bool,
    /// See `mqtt.max_packet_size`.
    pub packet_bytes_max: usize,
    /// The configured members of the cluster, as `id@address`.
    pub members: Vec<String>,
}

/// Creates the plugins of this crate. A new plugin is registered by one more line in the list; the order has no effect.
pub fn all(setup: &Setup) -> Vec<Box<dyn Plugin>> {
    let compatibility = setup.compatibility;
    vec![
        Box::new(authentication::acl::AccessControl { compatibility }),
        Box::new(authentication::password_file::AuthFile::new(
            setup.host.clone(),
            passwords::checks::Checks::shared(),
        )),
        Box::new(authentication::http::AuthHttp {
            compatibility,
            allows_anonymous: setup.allows_anonymous,
        }),
        Box::new(authentication::jwt::AuthJwt::new(compatibility)),
        Box::new(authentication::scram::AuthScram),
        Box::new(loader::built_in::BuiltIn::cluster(&setup.members)),
        Box::new(loader::built_in::BuiltIn::counter()),
        Box::new(limits::auto_subscription::AutoSubscriptionPlugin),
        Box::new(limits::flapping_detect::FlappingDetect),
        Box::new(limits::message_storage::MessageStoragePlugin::new(
            setup.host.clone(),
        )),
        Box::new(limits::p2p_messaging::P2pMessaging),
        Box::new(limits::retainer::Retainer),
        Box::new(limits::shared_subscription::SharedSubscription { compatibility }),
        Box::new(limits::sparkplug::Sparkplug {}),
        Box::new(limits::topic_rewrite::TopicRewrite),
        Box::new(observers::sys_topic::SysTopic::new(
            setup.host.clone(),
            compatibility,
        )),
        Box::new(observers::web_hook::WebHook::new(
            setup.host.clone(),
            compatibility,
        )),
    ]
}
