//! The gate that keeps a node with other plugin files than the majority's from deleting data.
//!
//! Each node reports the fingerprints of its files to the table. A node compares its own present files with the reports
//! of the others, so a reload closes the gate at once.

use crate::engine::Engine;
use raftmq_plugin_api::{Agreement, Extensions, FileReport, Fingerprint};
use raftmq_proto::{v1, versions::WITH_FINGERPRINTS};
use raftmq_store::table::{NodeId, Table};

/// The fingerprints of this node's files, in the form of the table.
pub(crate) fn fingerprints(extensions: &Extensions) -> Vec<v1::Fingerprint> {
    let parts = extensions.fingerprints.iter();
    parts
        .map(|(part, hash)| v1::Fingerprint {
            part: part.clone(),
            hash: hash.0,
        })
        .collect()
}

impl Engine {
    /// See [`Host::agreement`](raftmq_plugin_api::Host::agreement). Locks the table.
    pub fn agreement(&self, part: &str, own: Option<Fingerprint>) -> Agreement {
        let table = self.store.table().read();
        if table.protocol_in_use() < WITH_FINGERPRINTS {
            return Agreement::Split;
        }
        // No node reports while none has such a file.
        if own.is_none() && !table.has_fingerprints() {
            return Agreement::Majority;
        }
        Agreement::of(own, self.reports_of_others(&table, part))
    }

    /// Whether this node's access rules may do more than withhold. A node without rules votes against them.
    ///
    /// While a member is too old to report, each node trusts its own rules, as that member does.
    pub(crate) fn are_rules_agreed(&self, table: &Table, extensions: &Extensions) -> bool {
        let own = extensions
            .fingerprints
            .get(Fingerprint::ACCESS_RULES)
            .copied();
        if own.is_none() || table.protocol_in_use() < WITH_FINGERPRINTS {
            return true;
        }
        let others = self.reports_of_others(table, Fingerprint::ACCESS_RULES);
        let others = others.map(|report| match report {
            FileReport::Lacks => FileReport::Absent,
            report => report,
        });
        Agreement::of(own, others) == Agreement::Majority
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

    /// The command that brings this node's report up to date, if it needs one. Locks the table.
    pub(crate) fn due_fingerprints(&self, extensions: &Extensions) -> Option<v1::Op> {
        let table = self.store.table().read();
        let own = extensions
            .fingerprints
            .iter()
            .map(|(part, hash)| (part, hash.0));
        let is_current = match table.fingerprints_of(NodeId(self.node_id)) {
            Some(all) => own.eq(all.iter().map(|known| (&known.part, known.hash))),
            None => extensions.fingerprints.is_empty() && !table.has_fingerprints(),
        };
        if is_current || table.protocol_in_use() < WITH_FINGERPRINTS {
            return None;
        }
        let report = v1::Fingerprints {
            node_id: self.node_id,
            all: fingerprints(extensions),
        };
        Some(v1::Op {
            kind: Some(v1::op::Kind::Fingerprints(report)),
        })
    }
}
