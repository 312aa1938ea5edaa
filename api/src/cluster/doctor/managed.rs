//! Remedies for a cluster with `cluster.manage_members`, which needs no `raftmq ctl join`.

use crate::cluster::evidence::{NodeEvidence, answered};

const ADMISSION: &str = "The cluster admits a listed node by itself when it runs with an empty data directory, and all \
    nodes have the same list of peers. If that lasts, the log of the leader names the obstacle.";

/// The advice that takes the place of that command; `None` if the cluster needs the command.
pub(super) fn admission(nodes: &[NodeEvidence]) -> Option<String> {
    let is_managed = answered(nodes).all(|(_, answer)| {
        let setting = answer.settings.get("cluster.manage_members");
        setting.is_some_and(|value| value == "true")
    });
    is_managed.then(|| ADMISSION.to_owned())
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
