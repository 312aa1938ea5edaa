//! `nodes`: machine and load of each node.

use super::{
    Failure, Server,
    missing_nodes::split_missing,
    output::{cells, table::Table, warn},
    request::array,
};
use raftmq_api_types::{NodeStatus, Row, SilentNode};
use raftmq_store::health::NodeState;

const GIB: f64 = (1_u64 << 30) as f64;

pub async fn nodes(server: &Server) -> Result<(), Failure> {
    let rows = array(server.get("/nodes").await?)?;
    split_missing(&rows).1.iter().for_each(|it| warn(it));
    server.show_as(&rows.into(), |rows: &Vec<_>| table(rows))
}

/// A node that does not answer has a row, too: in an outage it is the one that matters.
fn table(rows: &[Row<NodeStatus<'_>, SilentNode>]) -> String {
    let mut table = Table::new([
        "node",
        "name",
        "state",
        "clients",
        "load",
        "memory GiB",
        "disk free GiB",
        "version",
        "uptime",
        "node memory MiB",
    ]);
    for row in rows {
        table.row(match row {
            Row::Missing(it) => cells![
                it.node_id,
                it.node_name,
                "No answer",
                "",
                "",
                "",
                "",
                "",
                "",
                ""
            ],
            Row::Answer(it) => cells![
                it.node_id,
                it.node_name,
                match state(it) {
                    NodeState::Serving if it.slow => "Slow",
                    NodeState::Serving => it.node_status,
                    NodeState::Drained => "Draining",
                    NodeState::Locked => "Locked",
                    _ => "Not ready",
                },
                it.connections,
                format!("{:?}", it.load1),
                format!("{} of {}", gib(it.memory_used), gib(it.memory_total)),
                gib(it.disk_free),
                it.version,
                short(&it.uptime),
                own_memory(it),
            ],
        });
    }
    let mut text = table.render();
    for node in rows.iter().filter_map(Row::answer) {
        if node.slow {
            text += &format!(
                "Node {} answers the others about {} ms late.\n",
                node.node_id, node.delay_ms
            );
        }
        if let Some(reason) = node.reason.as_ref().filter(|_| state(node).is_fault()) {
            text += &format!("Node {} is not ready: {reason}\n", node.node_id);
        }
    }
    text
}

fn state(node: &NodeStatus<'_>) -> NodeState {
    NodeState::from_word(&node.state.word)
}

/// The memory of the process, and its budget.
fn own_memory(node: &NodeStatus<'_>) -> String {
    let used_mib = node.node_memory_used >> 20;
    let budget_mib = node.node_memory_budget >> 20;
    format!("{used_mib} of {budget_mib}")
}

/// Keeps the two most significant units: `5 days 23 hours, 16 minutes, 3 seconds` becomes `5 days 23 hours`.
fn short(uptime: &str) -> String {
    let words: Vec<_> = uptime.split([' ', ',']).filter(|w| !w.is_empty()).collect();
    let units = words.chunks(2).skip_while(|unit| unit[0] == "0").take(2);
    units.flatten().copied().collect::<Vec<_>>().join(" ")
}

pub fn gib(bytes: u64) -> String {
    format!("{:.1}", bytes as f64 / GIB)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    #[test]
    fn the_uptime_is_short() {
        for (uptime, expected) in [
            ("5 days 23 hours, 16 minutes, 3 seconds", "5 days 23 hours"),
            (
                "0 days 0 hours, 5 minutes, 7 seconds",
                "5 minutes 7 seconds",
            ),
            ("0 days 0 hours, 0 minutes, 7 seconds", "7 seconds"),
            ("", ""),
        ] {
            assert_eq!(short(uptime), expected);
        }
    }

    #[test]
    fn a_node_shows_its_own_memory_and_why_it_is_not_ready() {
        let row = json!({"node_id": 1, "node_memory_used": 20 << 20, "node_memory_budget": 256 << 20, "state": "no_quorum", "reason": "no quorum"});
        let text = table(&[sample(&row)]);
        for part in ["Not ready", "20 of 256", "\nNode 1 is not ready: no quorum"] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn a_node_that_does_not_answer_has_its_row() {
        let rows = [
            json!({"node_id": 1, "node_status": "Running", "state": "serving", "memory_used": 0, "memory_total": 1}),
            json!({"node_id": 2, "error": "gone"}),
        ];
        let text = table(&rows.each_ref().map(sample));
        let second = text.lines().nth(2).expect("a second row");
        assert!(
            second.trim_start().starts_with("2 ") && second.contains("No answer"),
            "{text}"
        );
        assert!(!second.contains(" of "), "{text}");
    }
}
