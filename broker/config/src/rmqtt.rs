//! RMQTT's environment variables: `RMQTT_PLUGIN_<PLUGIN>_<SETTING>` and others that begin with `RMQTT_`. This module
//! only collects them. Each plugin reads its own, and the node reports the rest.

use super::environment::is_service_link;
use std::{ffi::OsString, fmt};

const PREFIX: &str = "RMQTT_";
const PLUGIN_PREFIX: &str = "RMQTT_PLUGIN_";

/// One RMQTT variable. `Debug` omits the value, which may be a secret.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RmqttVariable {
    /// The name as spelled in the environment.
    pub name: String,
    /// `None` if the value is not UTF-8.
    pub value: Option<String>,
}

impl RmqttVariable {
    /// Whether the variable sets a plugin setting.
    pub fn is_for_a_plugin(&self) -> bool {
        self.name.to_ascii_uppercase().starts_with(PLUGIN_PREFIX)
    }

    /// The key that this variable sets in the file of `plugin`, with tables separated by dots. `None` if the variable
    /// is not a setting of that plugin.
    pub fn setting_of(&self, plugin: &str) -> Option<String> {
        let name = self.name.to_ascii_lowercase();
        let rest = name.strip_prefix(&PLUGIN_PREFIX.to_ascii_lowercase())?;
        let setting = rest.strip_prefix(&plugin.replace('-', "_"))?;
        let setting = setting.strip_prefix('_')?;
        (!setting.is_empty()).then(|| setting.to_owned())
    }
}

impl fmt::Debug for RmqttVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.name)
    }
}

/// Collects the RMQTT variables, sorted by name. RMQTT accepts them in any letter case. As with our own variables, an
/// empty one counts as unset.
pub(super) fn variables(environment: &[(OsString, OsString)]) -> Vec<RmqttVariable> {
    let mut found = Vec::new();
    for (name, value) in environment {
        let name = name.to_string_lossy();
        let upper = name.to_ascii_uppercase();
        if upper.starts_with(PREFIX) && !value.is_empty() && !is_service_link(&upper, value) {
            found.push(RmqttVariable {
                name: name.into_owned(),
                value: value.to_str().map(str::to_owned),
            });
        }
    }
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_names_a_plugin_and_its_setting() {
        let setting = |name: &str, plugin| {
            let value = Some(String::new());
            let name = name.to_owned();
            RmqttVariable { name, value }.setting_of(plugin)
        };
        let url = "RMQTT_PLUGIN_RMQTT_AUTH_HTTP_HTTP_AUTH_REQ.URL";
        assert_eq!(
            setting(url, "rmqtt-auth-http").as_deref(),
            Some("http_auth_req.url")
        );
        assert_eq!(setting(url, "rmqtt-auth-jwt"), None);
        assert_eq!(
            setting("rmqtt_plugin_rmqtt_acl_rules", "rmqtt-acl").as_deref(),
            Some("rules")
        );
        assert_eq!(setting("RMQTT_PLUGIN_RMQTT_ACL", "rmqtt-acl"), None);
        assert_eq!(setting("RMQTT_NODE_ID", "rmqtt-acl"), None);
    }

    #[test]
    fn variables_of_rmqtt_are_collected_and_those_of_kubernetes_are_not() {
        let environment = [
            ("RMQTT_PLUGIN_RMQTT_HTTP_API_HTTP_BEARER_TOKEN", "s3cret"),
            ("rmqtt_node.id", "1"),
            ("RMQTT_SERVICE_HOST", "10.0.0.1"),
            ("RMQTT_PORT_1883_TCP", "tcp://10.0.0.1:1883"),
            ("RMQTT_EMPTY", ""),
            ("RAFTMQ_NODE_ID", "1"),
        ];
        let found = variables(&environment.map(|(name, value)| (name.into(), value.into())));
        let names: Vec<_> = found.iter().map(|variable| &*variable.name).collect();
        assert_eq!(
            names,
            [
                "RMQTT_PLUGIN_RMQTT_HTTP_API_HTTP_BEARER_TOKEN",
                "rmqtt_node.id"
            ]
        );
        assert!(!format!("{found:?}").contains("s3cret"));
    }
}
