//! The gate that keeps a node with other plugin files than the majority's from deleting data.
//!
//! Each node reports the fingerprints of its files to the table. A node compares its own present files with the reports
//! of the others, so a reload closes the gate at once.

use super::{engine::Engine, lockout::LockoutCause};
use raftmq_plugin_api::{Agreement, Extensions, FileReport, Fingerprint};
use raftmq_proto::v1;
use raftmq_store::table::{NodeId, Table};

/// The longest text of access rules in a report: about 15,000 rules. Each other node parses it while a shard waits.
const RULE_TEXT_BYTES_MAX: usize = 1 << 20;

/// The fingerprints of this node's files, in the form of the table.
pub(crate) fn fingerprints(extensions: &Extensions) -> Vec<v1::Fingerprint> {
    let parts = extensions.fingerprints.iter();
    parts
        .map(|(part, hash)| v1::Fingerprint {
            part: part.clone(),
            hash: hash.0,
            text: String::new(),
        })
        .collect()
}

impl Engine {
    /// See [`Host::agreement`](raftmq_plugin_api::Host::agreement). Locks the table.
    pub fn agreement(&self, part: &str, own: Option<Fingerprint>) -> Agreement {
        let table = self.store.table().read();
        // Such a table may lack the other nodes and their reports.
        if !self.store.is_migrated() {
            return Agreement::Split;
        }
        // No node reports while none has such a file.
        if own.is_none() && !table.has_fingerprints() {
            return Agreement::Majority;
        }
        Agreement::of(own, self.reports_of_others(&table, part))
    }

    fn reports_of_others(&self, table: &Table, part: &str) -> impl Iterator<Item = FileReport> {
        let others = table.nodes().filter(|(id, _)| id.0 != self.node_id);
        others.map(move |(id, node)| match table.fingerprints_of(id) {
            Some(all) => match all.binary_search_by(|known| known.part.as_str().cmp(part)) {
                Ok(at) => FileReport::Has(Fingerprint(all[at].hash)),
                Err(_) => FileReport::Lacks,
            },
            None if node.is_up => FileReport::Pending,
            None => FileReport::Absent,
        })
    }

    /// The text of this node's access rules, if a node with other rules needs it.
    fn due_rule_text<'e>(&self, table: &Table, extensions: &'e Extensions) -> Option<&'e str> {
        let text = &*extensions.rule_text.as_ref()?.text;
        let own = extensions.fingerprints.get(Fingerprint::ACCESS_RULES)?;
        let mut others = self.reports_of_others(table, Fingerprint::ACCESS_RULES);
        let is_due = text.len() <= RULE_TEXT_BYTES_MAX
            && others.any(|report| matches!(report, FileReport::Has(hash) if hash != *own));
        is_due.then_some(text)
    }

    /// Whether this node may have lost a plugin that its report names. The report is then the only memory of that plugin,
    /// and the node's files must decide nothing. Locks the table.
    pub(crate) fn may_have_lost_files(&self) -> bool {
        let lockouts = &self.entrance.lockouts;
        let is_in_doubt =
            lockouts.has(LockoutCause::UncheckedPlugins) || lockouts.has(LockoutCause::LostPlugin);
        is_in_doubt && {
            let table = self.store.table().read();
            table.fingerprints_of(NodeId(self.node_id)).is_some()
        }
    }

    /// The command that brings this node's report up to date, if it needs one. Locks the table.
    pub(crate) fn due_fingerprints(&self, extensions: &Extensions) -> Option<v1::Op> {
        let table = self.store.table().read();
        let rules = self.due_rule_text(&table, extensions).unwrap_or_default();
        let text_of = |part: &str| match part == Fingerprint::ACCESS_RULES {
            true => rules,
            false => "",
        };
        let own = extensions
            .fingerprints
            .iter()
            .map(|(part, hash)| (part, hash.0, text_of(part).len()));
        let is_current = match table.fingerprints_of(NodeId(self.node_id)) {
            Some(all) => own.eq(all
                .iter()
                .map(|known| (&known.part, known.hash, known.text.len()))),
            None => extensions.fingerprints.is_empty() && !table.has_fingerprints(),
        };
        if is_current {
            return None;
        }
        let mut all = fingerprints(extensions);
        for fingerprint in &mut all {
            fingerprint.text = text_of(&fingerprint.part).to_owned();
        }
        let report = v1::Fingerprints {
            node_id: self.node_id,
            all,
        };
        Some(v1::Op {
            kind: Some(v1::op::Kind::Fingerprints(report)),
        })
    }
}
