//! Slow or lossy lines between healthy nodes. All are one finding, because one line between zones affects many pairs.

use std::collections::BTreeMap;

use raftmq_api_types::Severity;
use raftmq_store::health::NodeState;
use serde_json::json;

use super::naming::list;
use super::{Evidence, Finding};
use crate::cluster::evidence::answered;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let mut lines = BTreeMap::new();
    for (node, answer) in answered(&evidence.nodes) {
        for delay in answer.delays.iter().filter(|delay| delay.line_delay_us > 0) {
            let ends = [node.id.min(delay.node_id), node.id.max(delay.node_id)];
            lines.insert(ends, delay.line_delay_us / 1_000);
        }
    }
    let Some(delay_ms) = lines.values().copied().max() else {
        return Vec::new();
    };
    let lines = Vec::from_iter(lines.into_keys());
    let named = lines
        .iter()
        .map(|[one, other]| format!("between nodes {one} and {other}"));
    let message = format!(
        "The network is slow or loses packets {}: answers are about {delay_ms} ms late. Clients of all nodes can wait for it.",
        list(&Vec::from_iter(named))
    );
    let mut fix =
        "Check packet loss and load on that path in both directions (ping, mtr).".to_owned();
    if let Some(drains) = drains(evidence, lines.clone()) {
        fix += &format!(" To stop the waiting now: {}.", list(&drains));
    }
    let finding = Finding::new(Severity::Warning, "line_slow", message);
    vec![
        finding
            .shown_by("lines", json!(lines))
            .shown_by("delay_ms", delay_ms)
            .fixed_by(fix),
    ]
}

/// The commands that drain one end of each line; `None` if the cluster needs those nodes.
fn drains(evidence: &Evidence, mut lines: Vec<[u64; 2]>) -> Option<Vec<String>> {
    let mut view = evidence.view();
    let mut commands = Vec::new();
    while !lines.is_empty() {
        let ends = lines.iter().flatten().copied();
        let rank = |id: &u64| {
            (
                ends.clone().filter(|end| end == id).count(),
                view.leader != Some(*id),
            )
        };
        let id = ends
            .clone()
            .filter(|id| view.can_spare(*id))
            .max_by_key(rank)?;
        view.nodes.get_mut(&id)?.state = NodeState::Behind;
        lines.retain(|line| !line.contains(&id));
        commands.push(format!("raftmq ctl drain {id}"));
    }
    Some(commands)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{healthy_with, silent};
    use super::*;
    use crate::node::NodeDelay;

    #[test]
    fn the_follower_of_a_slow_line_is_to_be_drained_if_it_can_be_spared() {
        let mut evidence = healthy_with(2, |node| {
            node.delays = vec![NodeDelay {
                node_id: 1,
                line_delay_us: 60_000,
                ..Default::default()
            }];
        });
        let found = findings(&evidence).remove(0);
        assert!(found.message.contains("between nodes 1 and 2"), "{found:?}");
        assert!(found.fix.ends_with("now: raftmq ctl drain 2."), "{found:?}");
        evidence.nodes[2] = silent(3);
        assert!(!findings(&evidence)[0].fix.contains("drain"));
    }
}
