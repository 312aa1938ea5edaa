//! The access rules of the nodes whose files differ from this node's.
//!
//! A denial may cost data only if it is *confirmed*: a majority of the nodes would deny the same request. So this node
//! repeats its judgement under the rules of each other node. Roles decide before any file, and are always confirmed.

use crate::node::engine::Engine;
use parking_lot::Mutex;
use raftmq_plugin_api::{AccessRules, Extensions, Fingerprint, Permission, Unmatched};
use raftmq_proto::v1;
use raftmq_store::table::{NodeId, Table};
use std::{collections::BTreeMap, sync::Arc};

/// The table's knowledge of one node's rules. While these stay the same, so do the votes of the nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct RuleReport {
    node: NodeId,
    /// `None`: the node has no rules, or has not reported.
    hash: Option<u64>,
    has_text: bool,
}

/// The rules of one other node.
#[derive(Clone)]
struct NodeRules {
    report: RuleReport,
    /// The version of this node's extensions, whose guards and automatic subscriptions `extensions` has.
    own_version: u64,
    /// `false`: the node has rules, but this node cannot read them.
    is_known: bool,
    /// Without the node's rules, they allow every undecided topic. So no denial is confirmed on a guess.
    extensions: Arc<Extensions>,
}

/// Saves parsing a report for each question. No lock of the store is taken while this one is held.
#[derive(Default)]
pub(crate) struct ParsedRules(Mutex<BTreeMap<NodeId, NodeRules>>);

/// The nodes with other rules, at one moment. Its methods take no lock.
#[derive(Default)]
pub(crate) struct OtherRules {
    differing: Vec<NodeRules>,
    /// The number of other nodes with this node's rules.
    alike: usize,
    /// See [`OtherRules::outvoting`].
    is_outvoted: bool,
    /// Those of `differing` that are down.
    down: Vec<NodeId>,
}

fn report_of(table: &Table, node: NodeId) -> Option<&v1::Fingerprint> {
    let all = table.fingerprints_of(node)?;
    all.iter()
        .find(|known| known.part == Fingerprint::ACCESS_RULES)
}

/// Any node with the same file can supply the text for one that is down.
fn text_of(table: &Table, hash: u64) -> Option<&str> {
    let mut reports = table.nodes().filter_map(|(node, _)| report_of(table, node));
    let found = reports.find(|report| report.hash == hash && !report.text.is_empty())?;
    Some(&found.text)
}

impl Engine {
    /// Compares the rules of `own` with the reports.
    pub(crate) fn other_rules(&self, table: &Table, own: &Extensions) -> OtherRules {
        let mut others = OtherRules::default();
        let own_hash = own
            .fingerprints
            .get(Fingerprint::ACCESS_RULES)
            .map(|hash| hash.0);
        for (node, _) in table.nodes().filter(|(node, _)| node.0 != self.node_id) {
            let hash = report_of(table, node).map(|report| report.hash);
            if hash == own_hash {
                others.alike += 1;
                continue;
            }
            let text = hash.and_then(|hash| text_of(table, hash));
            let report = RuleReport {
                node,
                hash,
                has_text: text.is_some(),
            };
            others.differing.push(self.parsed(report, text));
            if !table.is_node_up(node) {
                others.down.push(node);
            }
        }
        others
    }

    fn parsed(&self, report: RuleReport, text: Option<&str>) -> NodeRules {
        let own_version = self.extensions.version();
        let own = self.extensions.current();
        let mut cache = self.parsed_rules.0.lock();
        let cached = cache.get(&report.node);
        if let Some(rules) =
            cached.filter(|rules| rules.report == report && rules.own_version == own_version)
        {
            return rules.clone();
        }
        let access = text.and_then(|text| (own.rule_text.as_ref()?.parse)(text));
        let is_known = report.hash.is_none() || access.is_some();
        let allowing = || AccessRules {
            unmatched: Unmatched::Chosen(Permission::Allow),
            ..AccessRules::default()
        };
        let extensions = Arc::new(Extensions {
            access: Some(access.unwrap_or_else(allowing)),
            guards: own.guards.clone(),
            auto_subscriptions: own.auto_subscriptions.clone(),
            ..Extensions::default()
        });
        let rules = NodeRules {
            report,
            own_version,
            is_known,
            extensions,
        };
        cache.insert(report.node, rules.clone());
        rules
    }
}

impl OtherRules {
    /// Whether a majority has this node's file, which confirms each of its denials.
    pub fn is_agreed(&self) -> bool {
        self.is_majority_with(0)
    }

    /// Whether a denial of this node is confirmed. `denies` repeats the judgement under other rules.
    pub fn confirm(&self, denies: impl Fn(&Extensions) -> bool) -> bool {
        self.is_agreed() || self.is_majority_with(self.each().filter(|rules| denies(rules)).count())
    }

    /// Whether a denial of this node is confirmed, and every node that is up would repeat it.
    pub fn all_confirm(&self, denies: impl Fn(&Extensions) -> bool) -> bool {
        let objects = |rules: &NodeRules| {
            !self.down.contains(&rules.report.node) && !denies(&rules.extensions)
        };
        !self.differing.iter().any(objects) && self.confirm(denies)
    }

    /// The same nodes for a client whose mount point here is not the majority's. They confirm nothing: this node cannot
    /// tell how they would judge it.
    pub fn outvoting(self) -> OtherRules {
        OtherRules {
            is_outvoted: true,
            ..self
        }
    }

    /// Like [`OtherRules::confirm`], for a request that this node's rules may allow.
    pub fn is_majority_for(&self, own: &Extensions, denies: impl Fn(&Extensions) -> bool) -> bool {
        match denies(own) {
            true => self.confirm(denies),
            false => self.is_majority(self.each().filter(|rules| denies(rules)).count()),
        }
    }

    /// Whether the nodes with this node's rules, and so many others, are a majority.
    pub fn is_majority_with(&self, votes: usize) -> bool {
        self.is_majority(1 + self.alike + votes)
    }

    pub fn is_majority(&self, votes: usize) -> bool {
        !self.is_outvoted && 2 * votes > 1 + self.alike + self.differing.len()
    }

    /// The rules of each node that differs.
    pub fn each(&self) -> impl Iterator<Item = &Arc<Extensions>> {
        self.differing.iter().map(|rules| &rules.extensions)
    }

    /// The rules of any node; `None` if they are unknown.
    pub fn of_node<'r>(&'r self, node: NodeId, own: &'r Extensions) -> Option<&'r Extensions> {
        match self
            .differing
            .iter()
            .find(|rules| rules.report.node == node)
        {
            None => Some(own),
            Some(rules) => rules.is_known.then_some(&rules.extensions),
        }
    }

    pub fn reports(&self) -> Vec<RuleReport> {
        self.differing.iter().map(|rules| rules.report).collect()
    }
}
