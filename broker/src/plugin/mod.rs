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
//! | [`authentication`] | logins and access rules |
//! | [`limits`] | plugins that only configure the engine |
//! | [`observers`] | web hooks and `$SYS` topics |
//! | [`bridge`] | connections to other brokers |

mod authentication;
pub(crate) mod bridge;
mod host;
mod limits;
mod observers;

pub(crate) use host::commands::FILE as COMMANDS_FILE;
pub(crate) use host::registry::{Command, CommandError, PluginRegistry};
pub(crate) use host::startup::Deployment;

use raftmq_config::Compatibility;
use raftmq_plugin_api::{AnonymousClients, Host, Plugin};
use std::sync::Arc;

/// The values that a node offers to the constructors of its plugins.
pub struct Setup {
    /// The services of the node.
    pub host: Arc<dyn Host>,
    /// See `node.compatibility`.
    pub compatibility: Compatibility,
    /// See `mqtt.allow_anonymous`.
    pub anonymous: AnonymousClients,
    /// The configured members of the cluster, as `id@address`.
    pub members: Vec<String>,
}

/// Creates the plugins of this crate. A new plugin is registered by one more line in the list; the order has no effect.
pub fn all(setup: &Setup) -> Vec<Box<dyn Plugin>> {
    let (compatibility, anonymous) = (setup.compatibility, setup.anonymous);
    vec![
        Box::new(authentication::acl::AccessControl { compatibility }),
        Box::new(authentication::password_file::AuthFile),
        Box::new(authentication::http::AuthHttp {
            compatibility,
            anonymous,
        }),
        Box::new(authentication::jwt::AuthJwt { compatibility }),
        Box::new(authentication::scram::AuthScram),
        Box::new(host::built_in::BuiltIn::cluster(&setup.members)),
        Box::new(host::built_in::BuiltIn::counter()),
        Box::new(limits::auto_subscription::AutoSubscriptionPlugin),
        Box::new(limits::flapping_detect::FlappingDetect),
        Box::new(limits::retainer::Retainer),
        Box::new(limits::shared_subscription::SharedSubscription { compatibility }),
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
