//! Disks that fill up or wear out. A node stops serving with less than 16 MiB free.

use raftmq_api_types::Severity;
use raftmq_mqtt::budget::WARNING_PERCENT;

use super::Evidence;
use super::{Finding, Remedy};
use crate::cluster::evidence::{NodeEvidence, answered};
use crate::node::InspectReply;

const MIB: u64 = 1 << 20;
/// Free space at which a burst of retained messages and a snapshot can end the service.
const FREE_BYTES_CRITICAL: u64 = 256 * MIB;
const FREE_BYTES: u64 = 1024 * MIB;
const FREE_PERCENT: u64 = 5;

const SETTING_FIX: &str = "raftmq ctl clients --sort queue shows the longest queues. Let their clients connect, or \
    raise mqtt.max_queued_disk on all nodes.";
const BTRFS_FIX: &str = "Move node.data_dir to ext4 or XFS while the node is stopped, one node at a time. \
    chattr +C does not help.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    answered(&evidence.nodes)
        .flat_map(|(node, answer)| [low_disk(evidence, node, answer), btrfs(node, answer)])
        .flatten()
        .chain(backlogs(evidence))
        .collect()
}

/// The smallest disk limits the backlogs of all nodes.
fn backlogs(evidence: &Evidence) -> Option<Finding> {
    let replicas = answered(&evidence.nodes).filter_map(|(_, answer)| answer.queues.as_ref());
    let replica = replicas.max_by_key(|replica| replica.applied_index)?;
    let space = replica.backlog_space?;
    let beyond_tenth = |answer: &InspectReply| {
        i128::from(answer.disk_free_bytes) - i128::from(answer.disk_total_bytes / 10)
    };
    let sized = answered(&evidence.nodes).filter(|(_, answer)| answer.disk_total_bytes > 0);
    let (node, answer) = sized.min_by_key(|(_, answer)| beyond_tenth(answer))?;
    // A small disk beside much memory is no news until the queues grow.
    let matters = beyond_tenth(answer) < 0 || replica.bytes > replica.bytes_max / 4;
    let used_mib = space.used_bytes / MIB;
    let max_mib = space.max_bytes / MIB;
    let state = if space.max_bytes == 0 && matters {
        "Backlogs cannot wait on disk, so they lose messages when the memory of the queues is full"
            .to_owned()
    } else if space.used_bytes > space.max_bytes / 100 * WARNING_PERCENT {
        format!(
            "Backlogs take {used_mib} of their {max_mib} MiB on disk. At that limit, the largest ones are full"
        )
    } else {
        return None;
    };
    let finding = |cause: &str| {
        Finding::new(
            Severity::Warning,
            "backlogs_lack_disk",
            format!("{state}. {cause}"),
        )
        .shown_by("used_bytes", space.used_bytes)
        .shown_by("max_bytes", space.max_bytes)
    };
    if space.is_by_setting {
        return Some(finding("The limit is mqtt.max_queued_disk.").fixed_by(SETTING_FIX));
    }
    let cause = format!(
        "The disk of node {} sets the limit: it has {} of {} MiB free.",
        node.name,
        answer.disk_free_bytes / MIB,
        answer.disk_total_bytes / MIB
    );
    Some(
        finding(&cause)
            .at(node.id)
            .fixed_by(evidence.words(Remedy::FreeDisk(node.id))),
    )
}

fn btrfs(node: &NodeEvidence, answer: &InspectReply) -> Option<Finding> {
    answer.is_on_btrfs.then(|| {
        let message = format!(
            "The data directory of node {} is on btrfs, which writes many times as much as ext4 or XFS for a small commit. That wears out flash storage.",
            node.name
        );
        Finding::new(Severity::Notice, "data_on_btrfs", message).at(node.id).fixed_by(BTRFS_FIX)
    })
}

fn low_disk(evidence: &Evidence, node: &NodeEvidence, answer: &InspectReply) -> Option<Finding> {
    let (free, total) = (answer.disk_free_bytes, answer.disk_total_bytes);
    let is_low = answer.out_of_room
        || free < FREE_BYTES
        || free.saturating_mul(100) < total.saturating_mul(FREE_PERCENT);
    // A total of 0 means that the operating system reports no size.
    if total == 0 || !is_low {
        return None;
    }
    let severity = match answer.out_of_room || free < FREE_BYTES_CRITICAL {
        true => Severity::Critical,
        false => Severity::Warning,
    };
    let refuses = match answer.out_of_room {
        true => {
            "; it refuses new sessions, subscriptions and messages that have to be kept (0x97) until space is available"
        }
        false => "",
    };
    let message = format!(
        "The disk of node {} has {} MiB left{refuses}.",
        node.name,
        free / MIB
    );
    Some(
        Finding::new(severity, "low_disk", message)
            .at(node.id)
            .shown_by("free_bytes", free)
            .shown_by("total_bytes", total)
            .shown_by("log_bytes", answer.log_disk_bytes)
            .fixed_by(evidence.words(Remedy::FreeDisk(node.id))),
    )
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;

    fn with_disk(free: u64, total: u64) -> Vec<Finding> {
        findings(&healthy_with(2, |node| {
            (node.disk_free_bytes, node.disk_total_bytes) = (free, total);
        }))
    }

    #[test]
    fn low_disk_space_is_found_by_bytes_and_by_percent() {
        assert_eq!(with_disk(50 << 30, 1_000 << 30), []);
        assert_eq!(
            with_disk(49 << 30, 1_000 << 30)[0].severity,
            Severity::Warning
        );
        assert_eq!(codes(&with_disk(1023 * MIB, 2 << 30)), ["low_disk"]);
        assert_eq!(
            with_disk(255 * MIB, 2 << 30)[0].severity,
            Severity::Critical
        );
    }

    #[test]
    fn a_node_that_refuses_new_data_is_reported_whatever_its_free_space() {
        let found = findings(&healthy_with(2, |node| node.out_of_room = true));
        assert_eq!(codes(&found), ["low_disk"]);
        assert_eq!(found[0].severity, Severity::Critical);
        assert!(found[0].message.contains("refuses"), "{found:?}");
    }

    #[test]
    fn backlogs_without_disk_space_are_reported_before_a_loss_with_the_node_or_the_setting() {
        let found = |free_gib: u64, (used_mib, max_mib): (u64, u64), is_by_setting| {
            findings(&healthy_with(2, |node| {
                (node.disk_free_bytes, node.disk_total_bytes) = (free_gib << 30, 100 << 30);
                node.queues = Some(raftmq_proto::v1::QueuesState {
                    applied_index: u64::MAX,
                    backlog_space: Some(raftmq_proto::v1::BacklogSpace {
                        used_bytes: used_mib * MIB,
                        max_bytes: max_mib * MIB,
                        is_by_setting,
                    }),
                    ..Default::default()
                });
            }))
        };
        let named = |all: Vec<Finding>| (codes(&all).join(" "), all[0].node_id);
        let code = "backlogs_lack_disk".to_owned();
        assert_eq!(named(found(9, (0, 0), false)), (code.clone(), Some(2)));
        assert_eq!(
            named(found(11, (900, 1_000), false)),
            (code.clone(), Some(2))
        );
        assert_eq!(named(found(50, (900, 1_000), true)), (code, None));
        assert_eq!(found(11, (700, 1_000), false), []);
        assert_eq!(found(11, (0, 0), false), [], "the queues are empty");
    }

    #[test]
    fn btrfs_is_a_notice_for_its_node() {
        let found = findings(&healthy_with(2, |node| node.is_on_btrfs = true));
        assert_eq!(codes(&found), ["data_on_btrfs"]);
        assert_eq!(
            (found[0].severity, found[0].node_id),
            (Severity::Notice, Some(2))
        );
    }

    #[test]
    fn a_disk_that_is_not_known_is_no_finding() {
        assert_eq!(with_disk(0, 0), []);
    }
}
