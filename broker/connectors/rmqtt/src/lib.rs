//! RMQTT's bridges to Kafka and NATS, as plugins. Each entry of their files becomes a connector in the table.
//!
//! | module | concern |
//! | --- | --- |
//! | `fields` | takes the settings out of a table of the file, and finds the unknown ones |
//! | `file` | the parts that all four files share, and the names of the connectors |
//! | `kafka`, `librdkafka`, `nats` | the settings of bridges and entries |
//! | `plan` | the steps from the table to the files, without I/O |
//! | `keeper` | the task that takes these steps |

mod fields;
mod file;
mod kafka;
mod keeper;
mod librdkafka;
mod nats;
mod plan;
#[cfg(test)]
mod tests;

use file::{Kind, Translation};
use futures::future::BoxFuture;
use keeper::Wishes;
use parking_lot::Mutex;
use raftmq_connector_api::Target;
use raftmq_connector_runner::{Connectors, without_secrets};
use raftmq_mqtt::consent::Consent;
use raftmq_plugin_api::{Extensions, Host, IgnoredSettings, Plugin, Prepared};
use serde_json::{Value, json};
use std::sync::Arc;

/// The four plugins of a node, and their task.
pub struct RmqttBridges {
    host: Arc<dyn Host>,
    bridges: [Bridge; 4],
}

impl RmqttBridges {
    /// `targets` check the entries of the files.
    pub fn new(host: Arc<dyn Host>, targets: &[Arc<dyn Target>]) -> Self {
        let bridge = |kind| Bridge {
            kind,
            targets: targets.to_vec(),
            wishes: Arc::default(),
        };
        Self {
            host,
            bridges: Kind::ALL.map(bridge),
        }
    }

    /// The plugins, for the loader.
    pub fn plugins(&self) -> [Box<dyn Plugin>; 4] {
        self.bridges
            .clone()
            .map(|bridge| -> Box<dyn Plugin> { Box::new(bridge) })
    }

    /// Makes the table follow the files, and never returns. It runs for inactive plugins, too, which may have left
    /// connectors behind.
    pub async fn keep(self, connectors: Connectors) {
        let files = self.bridges.map(|bridge| (bridge.kind, bridge.wishes));
        let connectors = Arc::new(connectors);
        for (_, wishes) in &files {
            wishes.lock().cluster = Arc::downgrade(&connectors);
        }
        keeper::run(&*self.host, &connectors, &files).await;
    }
}

#[derive(Clone)]
struct Bridge {
    kind: Kind,
    targets: Vec<Arc<dyn Target>>,
    wishes: Arc<Mutex<Wishes>>,
}

impl Plugin for Bridge {
    fn name(&self) -> &'static str {
        self.kind.plugin
    }

    fn description(&self) -> &'static str {
        self.kind.description
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        self.kind.ignored
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let translation = file::translate(self.kind, text, &self.targets)?;
        Ok(Box::new(PreparedBridge {
            translation,
            wishes: self.wishes.clone(),
            consent: Consent::Withheld,
        }))
    }
}

struct PreparedBridge {
    translation: Translation,
    consent: Consent,
    wishes: Arc<Mutex<Wishes>>,
}

impl Prepared for PreparedBridge {
    fn config(&self) -> Value {
        let connectors: Vec<_> = self
            .translation
            .connectors
            .iter()
            .map(without_secrets)
            .collect();
        json!({"connectors": connectors})
    }

    fn attributes(&self) -> Value {
        let names: Vec<_> = self
            .translation
            .connectors
            .iter()
            .map(|connector| &connector.name)
            .collect();
        json!({"connectors": names})
    }

    fn remarks(&self) -> Vec<String> {
        self.translation.remarks.clone()
    }

    fn trouble(&self) -> Option<String> {
        self.wishes.lock().trouble.clone()
    }

    fn extend(&self, extensions: &mut Extensions) {
        for definition in &self.translation.connectors {
            extensions.fingerprints.insert(
                keeper::part_of(&definition.name),
                keeper::fingerprint_of(definition),
            );
        }
    }

    fn forecast(&self) -> BoxFuture<'_, Result<u64, String>> {
        let cluster = self.wishes.lock().cluster.upgrade();
        Box::pin(async move {
            let Some(cluster) = cluster else {
                return Ok(0);
            };
            let mut lost = 0;
            for wanted in &self.translation.connectors {
                let known = cluster.named(&wanted.name);
                if known.is_some_and(|known| known.connector.definition != *wanted) {
                    let forecast = cluster.forecast(wanted).await;
                    lost += forecast.map_err(|error| error.to_string())?;
                }
            }
            Ok(lost)
        })
    }

    fn allow_loss(&mut self) {
        self.consent = Consent::Given;
    }

    fn begin(&self) {
        let connectors = self.translation.connectors.clone();
        self.wishes.lock().replace(connectors, self.consent);
    }

    fn end(&self) {
        self.wishes.lock().replace(Vec::new(), Consent::Withheld);
    }
}
