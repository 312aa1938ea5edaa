//! Remedies for a cluster with `cluster.manage_members`, which needs no `raftmq ctl join`.

use super::Finding;
use super::{Evidence, peers};
use crate::cluster::evidence::answered;

const ADMISSION: &str = "The cluster admits a listed node by itself when it runs with an empty data directory, and all \
    nodes have the same list of peers. If that lasts, the log of the leader names the obstacle.";

/// Replaces the remedies that name the command.
pub(super) fn fit(findings: &mut [Finding], evidence: &Evidence) {
    let is_managed = answered(&evidence.nodes).all(|(_, answer)| {
        let setting = answer.settings.get("cluster.manage_members");
        setting.is_some_and(|value| value == "true")
    });
    if !is_managed {
        return;
    }
    let is_one_listed = peers::non_members(evidence).next().is_some();
    for finding in findings {
        finding.fix = match finding.code {
            "node_not_joined" | "peers_not_members" => ADMISSION.to_owned(),
            "no_spare_node" if is_one_listed => ADMISSION.to_owned(),
            "no_spare_node" | "single_node" => {
                format!("Give all nodes a list of three peers. {ADMISSION}")
            }
            _ => continue,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::super::diagnose;
    use super::super::testing::{healthy, node, silent_because};
    use crate::cluster::evidence::SilenceCause;

    #[test]
    fn an_emptied_node_needs_the_command_only_without_the_setting() {
        for (value, needs_command) in [("false", true), ("true", false)] {
            let member = |id| {
                node(id, |node| {
                    node.settings
                        .insert("cluster.manage_members".into(), value.into());
                })
            };
            let mut evidence = healthy();
            evidence.nodes = vec![
                member(1),
                member(2),
                silent_because(3, SilenceCause::NotJoined, None),
            ];
            let fix = diagnose(&evidence).remove(0).fix;
            assert_eq!(fix.contains("raftmq ctl join"), needs_command, "{fix}");
        }
    }
}
