//! `rmqtt-p2p-messaging`: a topic name can address one client, which needs no subscription.
//!
//! ```toml
//! mode = "prefix"   # prefix, suffix, both
//! ```

use raftmq_plugin_api::{Extensions, P2pMode, Plugin, Prepared, file};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) struct P2pMessaging;

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    #[serde(deserialize_with = "file::word")]
    mode: P2pMode,
}

impl Plugin for P2pMessaging {
    fn name(&self) -> &'static str {
        "rmqtt-p2p-messaging"
    }

    fn description(&self) -> &'static str {
        "Messages for one client, which needs no subscription"
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        Ok(Box::new(file::parse::<File>(text)?))
    }
}

impl Prepared for File {
    fn config(&self) -> Value {
        json!(self)
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.p2p = Some(self.mode);
    }
}
