//! The replicated queues of persistent sessions: their limit, and replicas that lag or differ.

use raftmq_api_types::{QueuesGroup, Severity};
use raftmq_mqtt::budget::{Part, WARNING_PERCENT};
use serde_json::json;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::cluster::queues::queues_group;
use crate::cluster::queues::{lag, replicas};

const MIB: f64 = 1_048_576.0;
/// With `auto`, a limit of twice a node's own lets the queues take half of its memory.
const LIMITS_FACTOR: u64 = 2;

const REFUSAL: &str = "QoS 1 and 2 messages with a persistent subscriber are refused (0x97)";
const FULL_FIX: &str = "raftmq ctl clients --sort queue shows the longest queues. Let their clients \
    connect, or end sessions that nobody needs: raftmq ctl kick CLIENTID. If all nodes have spare \
    memory, raise mqtt.max_queued_bytes.";
const DISK_FIX: &str = "Free space on the file system of node.data_dir of each node; raftmq ctl \
    cluster shows it. A disk needs room for a snapshot of all queues.";
const LIMITS_FIX: &str = "Set mqtt.max_queued_bytes on all nodes to one size that fits the node with \
    the least memory.";
const BEHIND_FIX: &str = "See whether a disk, a processor or the network is the bottleneck (iostat -x \
    1, top); raftmq ctl cluster --verbose shows the progress of each node.";
const DIFFER_FIX: &str = "Keep a copy of the data directories of all nodes and report this. Then \
    replace the node whose hash differs by an empty one: raftmq ctl join.";
const IMPORT_FIX: &str = "If the import of a backup was interrupted, import the same file again. After an upgrade \
    from 0.1.0, start all nodes with the new version; the log names the missing one. If its \
    disk is gone, replace or remove it: raftmq ctl join, raftmq ctl remove.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    // Another rule reports an outage.
    let Some(group) = queues_group(&evidence.nodes).filter(|_| evidence.view().has_quorum()) else {
        return Vec::new();
    };
    let mut findings = behind(evidence, &group);
    if findings.is_empty() {
        findings.extend(not_compared(evidence));
    }
    findings.extend(differing(evidence));
    findings.extend(filled(evidence, &group));
    findings.extend(unimported(evidence));
    findings.extend(without_disk_space(evidence, &group));
    findings.extend(unequal_limits(evidence, &group));
    findings
}

fn filled(evidence: &Evidence, group: &QueuesGroup) -> Option<Finding> {
    // The account also counts the queues themselves.
    let accounts = answered(&evidence.nodes)
        .filter_map(|(_, answer)| answer.memory.as_ref())
        .flat_map(|memory| &memory.parts)
        .filter(|part| part.name == Part::Queues.name());
    let used = accounts.map(|account| account.used_bytes);
    let (bytes, limit) = (used.fold(group.bytes, u64::max), group.max_bytes);
    let (used_mib, limit_mib) = (bytes as f64 / MIB, limit as f64 / MIB);
    let used =
        format!("The queues of persistent sessions hold {used_mib:.1} of {limit_mib:.1} MiB");
    let finding = if bytes >= limit {
        Finding::new(
            Severity::Critical,
            "queues_full",
            format!("{used}: {REFUSAL}."),
        )
    } else if bytes.saturating_mul(100) >= limit.saturating_mul(WARNING_PERCENT) {
        Finding::new(Severity::Warning, "queues_nearly_full", format!("{used}."))
    } else {
        return None;
    };
    Some(
        finding
            .shown_by("bytes", bytes)
            .shown_by("max_bytes", limit)
            .fixed_by(FULL_FIX),
    )
}

fn unimported(evidence: &Evidence) -> Option<Finding> {
    let count = replicas(&evidence.nodes)
        .map(|replica| replica.unimported)
        .max()?;
    let message = "Sessions wait for the import of their queues, so their clients are refused.";
    (count > 0).then(|| {
        Finding::new(Severity::Warning, "queues_not_imported", message)
            .shown_by("sessions_at_least", count)
            .fixed_by(IMPORT_FIX)
    })
}

fn without_disk_space(evidence: &Evidence, group: &QueuesGroup) -> Option<Finding> {
    replicas(&evidence.nodes)
        .any(|replica| replica.lacks_disk_space)
        .then(|| {
            let message = format!("The queues lack disk space: {REFUSAL}.");
            Finding::new(Severity::Critical, "queues_lack_disk", message)
                .shown_by("bytes", group.bytes)
                .fixed_by(DISK_FIX)
        })
}

/// Each node checks only its own publishers against its limit, but holds the messages of all.
fn unequal_limits(evidence: &Evidence, group: &QueuesGroup) -> Option<Finding> {
    let highest = replicas(&evidence.nodes)
        .map(|replica| replica.bytes_max)
        .max()?;
    let message = "One node accepts far more queued messages than another one has memory for.";
    (highest > group.max_bytes.saturating_mul(LIMITS_FACTOR)).then(|| {
        Finding::new(Severity::Warning, "queue_limits_differ", message)
            .shown_by("lowest_max_bytes", group.max_bytes)
            .shown_by("highest_max_bytes", highest)
            .fixed_by(LIMITS_FIX)
    })
}

fn behind(evidence: &Evidence, group: &QueuesGroup) -> Vec<Finding> {
    if replicas(&evidence.nodes).all(|replica| replica.is_behind) {
        let message = "The queues make no progress, so no node accepts persistent sessions.";
        return vec![
            Finding::new(Severity::Critical, "queues_stalled", message)
                .shown_by("voters", group.voters.clone())
                .shown_by("outbox", group.outbox)
                .fixed_by(BEHIND_FIX),
        ];
    }
    // A node that catches up after its start does not serve yet.
    let serving = answered(&evidence.nodes).filter(|(node, _)| node.state().takes_clients());
    let found = serving.filter_map(|(node, answer)| {
        let replica = answer.queues.as_ref().filter(|replica| replica.is_behind)?;
        let message = format!(
            "Node {} is behind with the queues, and refuses persistent sessions.",
            node.name
        );
        Some(
            Finding::new(Severity::Warning, "queues_behind", message)
                .at(node.id)
                .shown_by("lag", lag(&evidence.nodes, replica))
                .shown_by("applied_index", replica.applied_index)
                .fixed_by(BEHIND_FIX),
        )
    });
    found.collect()
}

fn differing(evidence: &Evidence) -> Option<Finding> {
    let compared = evidence.queues.as_ref()?.as_ref().ok()?;
    let hashes = compared.nodes.iter().filter_map(|(id, hash)| {
        let hash = hash.as_ref().ok()?;
        Some(json!({"node_id": id, "hash": format!("{hash:016x}")}))
    });
    let message = "The nodes hold different queues at the same log entry.";
    compared.differs().then(|| {
        Finding::new(Severity::Critical, "queues_differ", message)
            .shown_by("applied_index", compared.index)
            .shown_by("hashes", hashes.collect::<Vec<_>>())
            .fixed_by(DIFFER_FIX)
    })
}

/// If the tables were not compared either, their rule names the cause.
fn not_compared(evidence: &Evidence) -> Option<Finding> {
    let why = evidence.queues.as_ref()?.as_ref().err()?;
    let message = "It is not known whether the queues are equal.";
    evidence.tables.is_ok().then(|| {
        Finding::new(Severity::Notice, "queues_not_compared", message)
            .shown_by("reason", why.as_str())
            .fixed_by("Run raftmq ctl doctor again in a minute.")
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy, node, silent};
    use super::*;
    use crate::node::{MemoryPart, MemoryState, QueuesState};

    /// Three nodes with a limit of 100 bytes, with `change` applied to each.
    fn cluster(change: impl Fn(u64, &mut QueuesState)) -> Evidence {
        let nodes = (1..=3).map(|id| {
            let mut replica = QueuesState {
                last_log_index: 90,
                applied_index: 90,
                bytes_max: 100,
                ..Default::default()
            };
            change(id, &mut replica);
            node(id, |answer| answer.queues = Some(replica))
        });
        Evidence {
            nodes: nodes.collect(),
            ..healthy()
        }
    }

    fn found(change: impl Fn(u64, &mut QueuesState)) -> String {
        codes(&findings(&cluster(change))).join(" ")
    }

    #[test]
    fn queues_near_their_limit_are_one_finding_for_the_cluster() {
        assert_eq!(found(|_, q| q.bytes = 79), "");
        assert_eq!(found(|_, q| q.bytes = 80), "queues_nearly_full");
        assert_eq!(found(|_, q| q.bytes = 100), "queues_full");
        assert_eq!(found(|_, q| q.lacks_disk_space = true), "queues_lack_disk");
    }

    #[test]
    fn the_memory_of_empty_queues_counts_towards_the_warning() {
        let mut evidence = cluster(|_, q| q.bytes = 40);
        let part = MemoryPart {
            name: "queues".into(),
            used_bytes: 80,
            ..Default::default()
        };
        let memory = MemoryState {
            parts: vec![part],
            ..Default::default()
        };
        if let Ok(answer) = &mut evidence.nodes[0].answer {
            answer.memory = Some(memory);
        }
        assert_eq!(codes(&findings(&evidence)), ["queues_nearly_full"]);
    }

    #[test]
    fn limits_may_differ_a_little() {
        assert_eq!(found(|id, q| q.bytes_max += id), "");
        assert_eq!(found(|id, q| q.bytes_max *= id), "queue_limits_differ");
    }

    #[test]
    fn a_replica_that_is_behind_is_named_with_its_lag() {
        let found = findings(&cluster(|id, q| {
            if id == 2 {
                (q.is_behind, q.last_log_index, q.applied_index) = (true, 20, 20);
            }
        }));
        assert_eq!(codes(&found), ["queues_behind"]);
        assert_eq!(found[0].node_id, Some(2));
        assert_eq!(found[0].evidence["lag"], 70);
    }

    #[test]
    fn a_stalled_group_is_one_finding_and_none_in_an_outage() {
        let mut evidence = cluster(|_, q| q.is_behind = true);
        evidence.queues = Some(Err("too late".into()));
        assert_eq!(codes(&findings(&evidence)), ["queues_stalled"]);
        (evidence.nodes[1], evidence.nodes[2]) = (silent(2), silent(3));
        assert_eq!(findings(&evidence), []);
    }

    #[test]
    fn a_failed_comparison_is_reported() {
        let mut evidence = cluster(|_, _| {});
        evidence.queues = Some(Err("too late".into()));
        assert_eq!(codes(&findings(&evidence)), ["queues_not_compared"]);
    }

    #[test]
    fn an_unfinished_import_is_reported() {
        assert_eq!(found(|_, q| q.unimported = 2), "queues_not_imported");
    }
}
