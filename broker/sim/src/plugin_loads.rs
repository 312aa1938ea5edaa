//! An operator who loads plugins on single nodes during all faults, and the check that the table keeps these commands.
//!
//! A command belongs to the node's number, so it outlasts a wiped disk. It ends when the node is removed. The node then
//! returns as a new number, which gets the plugin that all members share, and nothing else.

use crate::{
    cluster::{Cluster, Job},
    machine::now_ms,
    run::{RECOVERY_MS, Run, Stuck},
};
use raftmq_proto::v1;
use raftmq_store::table::{NodeId, Outcome};
use rand::RngExt;
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

/// The plugin that each node loads before the faults begin.
const SHARED: &str = "shared";
const PAUSE_MS_MAX: u64 = 2000;

/// One command. Each has a plugin of its own, except the first of each node.
struct Load {
    plugin: String,
    is_acknowledged: Arc<OnceLock<bool>>,
}

impl Load {
    fn begin(cluster: &Cluster, id: usize, plugin: String) -> Load {
        let changed = vec![v1::PluginLoad {
            plugin: plugin.clone(),
            is_loaded: true,
            ..v1::PluginLoad::default()
        }];
        let kind = Some(v1::op::Kind::ReportPluginLoads(v1::ReportPluginLoads {
            changed,
            forgotten: Vec::new(),
        }));
        let answer = cluster.process(id).map(|process| {
            process.begin(|engine| async move {
                let outcome = engine.store.propose(v1::Op { kind }).await;
                matches!(outcome, Ok(Outcome::Recorded))
            })
        });
        Load {
            plugin,
            is_acknowledged: answer.unwrap_or_default(),
        }
    }

    fn has_succeeded(&self) -> bool {
        self.is_acknowledged.get() == Some(&true)
    }
}

#[derive(Default)]
pub struct PluginOperator {
    shared: BTreeMap<usize, Load>,
    /// The commands of each node since its last removal.
    own: BTreeMap<usize, Vec<Load>>,
    act_at_ms: u64,
}

impl PluginOperator {
    /// Adds the operator to a run, and waits until each node has loaded the shared plugin.
    pub fn join(run: &mut Run) -> Result<(), Stuck> {
        run.plugin_operator = Some(PluginOperator::default());
        run.until("the shared plugin", RECOVERY_MS, |run| {
            let operator = run.plugin_operator.as_ref();
            operator.is_some_and(|operator| operator.has_shared_one(&run.cluster))
        })
    }

    fn has_shared_one(&self, cluster: &Cluster) -> bool {
        let has_it = |id| self.shared.get(&id).is_some_and(Load::has_succeeded);
        cluster.ids().all(has_it)
    }

    pub fn step(&mut self, cluster: &mut Cluster, is_calm: bool) {
        for id in cluster.ids() {
            if cluster.node(id).job == Some(Job::Remove) {
                self.own.remove(&id);
            }
        }
        if is_calm || now_ms() < self.act_at_ms {
            return;
        }
        self.act_at_ms = now_ms() + cluster.dice.random_range(1..PAUSE_MS_MAX);
        if self.has_shared_one(cluster) {
            let ids = cluster.ids();
            let id = cluster.dice.random_range(ids);
            let load = Load::begin(cluster, id, format!("of {id} at {}", now_ms()));
            self.own.entry(id).or_default().push(load);
            return;
        }
        for id in cluster.ids() {
            if !self.shared.get(&id).is_some_and(Load::has_succeeded) {
                self.shared
                    .insert(id, Load::begin(cluster, id, SHARED.to_owned()));
            }
        }
    }

    /// Checks the table of node 1. The run compares it with those of the others.
    pub fn check(run: &mut Run) {
        let Some(operator) = &run.plugin_operator else {
            return;
        };
        let cluster = &mut run.cluster;
        for id in cluster.ids() {
            let stored = cluster.process(1).and_then(|process| {
                process.ask(|engine| {
                    let table = engine.store.table().read();
                    let all = table.plugin_loads_of(NodeId(id as u64)).unwrap_or_default();
                    Vec::from_iter(all.iter().map(|load| load.plugin.clone()))
                })
            });
            let stored = stored.unwrap_or_default();
            let own = operator.own.get(&id).into_iter().flatten();
            let acknowledged = own.filter(|load| load.has_succeeded());
            for plugin in acknowledged.map(|load| &*load.plugin).chain([SHARED]) {
                if !stored.iter().any(|known| known == plugin) {
                    let lost = format!("plugin loads: node {id} has lost {plugin:?}");
                    cluster.history.violation(lost);
                }
            }
            let prefix = format!("of {id} ");
            let is_foreign = |plugin: &&String| *plugin != SHARED && !plugin.starts_with(&prefix);
            if let Some(plugin) = stored.iter().find(is_foreign) {
                let foreign = format!("plugin loads: node {id} has got {plugin:?}");
                cluster.history.violation(foreign);
            }
        }
    }
}
