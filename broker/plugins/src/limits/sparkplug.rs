//! `raftmq-sparkplug`: makes the broker Sparkplug aware. The engine keeps the births, and this plugin's guard keeps
//! clients from writing certificates themselves. It has no settings.

use raftmq_mqtt::topic::sparkplug;
use raftmq_plugin_api::{
    Access, AccessRequest, Extensions, Plugin, Prepared, Principal, TopicGuard, file,
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Sparkplug {}

impl Plugin for Sparkplug {
    fn name(&self) -> &'static str {
        "raftmq-sparkplug"
    }

    fn description(&self) -> &'static str {
        "Keeps Sparkplug's births below $sparkplug/certificates"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        Ok(Box::new(file::parse::<Sparkplug>(text)?))
    }
}

impl Prepared for Sparkplug {
    fn config(&self) -> Value {
        json!({})
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.keeps_births = true;
        extensions.guards.push(Arc::new(Sparkplug {}));
    }
}

impl TopicGuard for Sparkplug {
    fn judges_subscriptions(&self) -> bool {
        false
    }

    fn check(&self, _: &Principal<'_>, request: &AccessRequest<'_>) -> Result<(), &'static str> {
        match request.access {
            Access::Publish(topic) if sparkplug::birth_of(topic).is_some() => {
                Err("only the broker publishes below $sparkplug/certificates")
            }
            _ => Ok(()),
        }
    }
}
