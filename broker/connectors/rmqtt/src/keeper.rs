//! The task that takes the steps of `plan`.

use crate::{
    file::Kind,
    plan::{Case, Stage, Step},
};
use parking_lot::Mutex;
use raftmq_connector_api::{Definition, Direction};
use raftmq_connector_runner::{ConnectorError, Connectors, Known, without_secrets};
use raftmq_mqtt::{consent::Consent, stream_filter::Start};
use raftmq_plugin_api::{Agreement, Fingerprint, Host, NodeStatus};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// A new connector captures messages only from its creation, so a starting node looks more often.
const START_INTERVAL: Duration = Duration::from_millis(50);

/// The time for other nodes to object, and for the last captured messages to reach the stream: five rounds.
const SETTLING_TIME: Duration = Duration::from_secs(5);

/// The filter of a retired connector. A stream needs one, and no device publishes there.
const NO_TOPIC: &str = "$connectors/retired";

/// The connectors that a plugin's file asks for. An inactive plugin asks for none.
#[derive(Default)]
pub(crate) struct Wishes {
    connectors: Arc<Vec<Definition>>,
    /// Whether they may lose unsent messages.
    consent: Consent,
    /// Rises with each load, reload and unload.
    loads: u64,
    loaded: Arc<Notify>,
    pub trouble: Option<String>,
    /// For forecasts. A plugin must not keep the engine alive.
    pub cluster: Weak<Connectors>,
}

impl Wishes {
    pub fn replace(&mut self, connectors: Vec<Definition>, consent: Consent) {
        self.consent = consent;
        self.connectors = Arc::new(connectors);
        self.loads += 1;
        self.loaded.notify_one();
    }
}

/// The name under which the nodes compare their entries for a connector.
pub(crate) fn part_of(name: &str) -> String {
    format!("connector {name}")
}

pub(crate) fn fingerprint_of(definition: &Definition) -> Fingerprint {
    Fingerprint::of(&serde_json::json!(without_secrets(definition)).to_string())
}

/// The state of the task for one plugin.
struct Keeper<'a> {
    plugin: &'static str,
    connectors: &'a Connectors,
    /// That of the latest load.
    consent: Consent,
    /// The load to which `fresh` belongs.
    load: Option<u64>,
    /// The names that the node has not dealt with since that load.
    fresh: BTreeSet<String>,
    /// For each connector, its version and the time at which this node first saw that.
    versions: BTreeMap<String, (u64, Instant)>,
    /// The messages of the last round, which the log has already.
    logged: Vec<String>,
}

pub(crate) async fn run(
    host: &dyn Host,
    connectors: &Connectors,
    files: &[(Kind, Arc<Mutex<Wishes>>)],
) {
    let mut tasks = Vec::new();
    for (kind, wishes) in files {
        let keeper = Keeper {
            plugin: kind.plugin,
            connectors,
            consent: Consent::Withheld,
            load: None,
            fresh: BTreeSet::new(),
            versions: BTreeMap::new(),
            logged: Vec::new(),
        };
        tasks.push(keeper.run(host, wishes));
    }
    futures::future::join_all(tasks).await;
}

impl Keeper<'_> {
    async fn run(mut self, host: &dyn Host, wishes: &Mutex<Wishes>) {
        let loaded = wishes.lock().loaded.clone();
        loop {
            let (wanted, load) = {
                let wishes = wishes.lock();
                self.consent = wishes.consent;
                (wishes.connectors.clone(), wishes.loads)
            };
            // A plugin that was never active here may be active on a node that has not started yet.
            let may_judge = load > 0 || host.nodes().iter().all(|node| node.is_up);
            let serves = host.status() != NodeStatus::Unavailable;
            if serves && may_judge {
                let troubles = self.round(host, &wanted, load).await;
                for trouble in troubles
                    .iter()
                    .filter(|trouble| !self.logged.contains(trouble))
                {
                    tracing::warn!(plugin = self.plugin, "{trouble}");
                }
                wishes.lock().trouble = Some(troubles.join("; ")).filter(|text| !text.is_empty());
                self.logged = troubles;
            } else {
                self.versions.clear();
            }
            let is_starting = !serves && self.load.is_none() && !wanted.is_empty();
            let interval = if is_starting {
                START_INTERVAL
            } else {
                ROUND_INTERVAL
            };
            let _ = tokio::time::timeout(interval, loaded.notified()).await;
        }
    }

    /// Takes the next step for each connector. Returns the messages for the operator.
    async fn round(&mut self, host: &dyn Host, wanted: &[Definition], load: u64) -> Vec<String> {
        let table = self.connectors.all();
        // New connectors come first, so that a renamed entry misses no message.
        let mut names: Vec<_> = wanted
            .iter()
            .map(|definition| definition.name.clone())
            .collect();
        for known in table
            .iter()
            .filter(|known| Stage::of(self.plugin, known).is_some())
        {
            if !names.contains(&known.connector.definition.name) {
                names.push(known.connector.definition.name.clone());
            }
        }
        if self.load.replace(load) != Some(load) {
            self.fresh = names.iter().cloned().collect();
        }
        self.versions.retain(|name, _| names.contains(name));
        let mut troubles = Vec::new();
        for name in &names {
            let known = table
                .iter()
                .find(|known| known.connector.definition.name == *name);
            let wanted = wanted.iter().find(|definition| definition.name == *name);
            let agreement = host.agreement(&part_of(name), wanted.map(fingerprint_of));
            let case = Case {
                wanted,
                is_agreed: agreement == Agreement::Majority,
                known,
                stage: known.and_then(|known| Stage::of(self.plugin, known)),
                is_fresh: self.fresh.contains(name),
                is_settled: known.is_some_and(|known| self.is_settled(known)),
            };
            match self.take_step(name, case).await {
                Ok(report) => {
                    // A file that is outvoted takes effect when it gets the majority.
                    if case.is_agreed {
                        self.fresh.remove(name);
                    } else {
                        self.fresh.insert(name.clone());
                    }
                    troubles.extend(report.map(|report| format!("connector {name}: {report}")));
                }
                // Another node was quicker. The next round sees its work.
                Err(ConnectorError::Exists(_) | ConnectorError::NoConnector(_)) => {}
                Err(error) => troubles.push(format!("connector {name}: {error}")),
            }
        }
        troubles
    }

    fn is_settled(&mut self, known: &Known) -> bool {
        let now = (known.connector.version, Instant::now());
        let seen = self
            .versions
            .entry(known.connector.definition.name.clone())
            .or_insert(now);
        if seen.0 != now.0 {
            *seen = now;
        }
        seen.1.elapsed() >= SETTLING_TIME
    }

    async fn take_step(
        &self,
        name: &str,
        case: Case<'_>,
    ) -> Result<Option<&'static str>, ConnectorError> {
        let Some(step) = case.step() else {
            return Ok(None);
        };
        let connectors = self.connectors;
        let (defined, retired) = (
            Stage::Defined.label(self.plugin),
            Stage::Retired.label(self.plugin),
        );
        let is_inbound = case
            .known
            .is_some_and(|known| known.connector.definition.direction == Direction::In);
        let wanted = case.wanted.cloned().unwrap_or_default();
        match step {
            Step::Report(report) => return Ok(Some(report)),
            Step::Add => connectors.add(wanted, Start::Latest, &defined).await?,
            Step::Define | Step::Revive => {
                if step == Step::Revive && is_inbound {
                    connectors.resume(name).await?;
                }
                connectors
                    .change(name, &defined, self.consent, |definition| {
                        definition.clone_from(&wanted)
                    })
                    .await?;
            }
            Step::Mark(stage) => {
                // An objection can come just after the retirement.
                let restore = |definition: &mut Definition| {
                    if stage == Stage::Defined && definition.topics == [NO_TOPIC] {
                        definition.clone_from(&wanted);
                    }
                };
                connectors
                    .change(name, &stage.label(self.plugin), self.consent, restore)
                    .await?;
            }
            Step::Retire if is_inbound => {
                connectors.pause(name).await?;
                connectors
                    .change(name, &retired, Consent::Withheld, |_| {})
                    .await?;
            }
            Step::Retire => {
                connectors
                    .change(name, &retired, Consent::Withheld, |definition| {
                        definition.topics = vec![NO_TOPIC.to_owned()]
                    })
                    .await?;
            }
            Step::Remove => {
                // The lag of this round may be from before the last messages.
                connectors.caught_up().await?;
                let known = connectors.named(name);
                let is_same = |now: &&Known| {
                    Some(now.connector.version) == case.known.map(|known| known.connector.version)
                };
                if (Case {
                    known: known.as_ref().filter(is_same),
                    ..case
                })
                .step()
                    == Some(Step::Remove)
                {
                    connectors.remove(name, &retired).await?;
                }
            }
        }
        Ok(None)
    }
}
