//! Incomplete responses: warnings on standard error name the nodes that did not answer.

use super::{output::nodes, request::typed};
use raftmq_api_types::{MissingMetrics, MissingNode, MissingPlugins};
use serde_json::Value;

/// Splits an array into data rows and warnings. A warning replaces each placeholder for a missing node:
/// `{"node_id": 2, "error": "..."}`, or `{"node": {"id": 2}, "error": "..."}`, or `{"node": 2, ...}`.
pub fn split_missing(rows: &[Value]) -> (Vec<&Value>, Vec<String>) {
    let mut warnings = Vec::new();
    let mut answers = Vec::new();
    for row in rows {
        match missing(row) {
            Some(warning) => warnings.push(warning),
            None => answers.push(row),
        }
    }
    (answers, warnings)
}

fn missing(row: &Value) -> Option<String> {
    let (id, error) = (typed(row).map(|it: MissingNode| (it.node_id, it.error)))
        .or_else(|_| typed(row).map(|it: MissingMetrics| (it.node.id, it.error)))
        .or_else(|_| typed(row).map(|it: MissingPlugins| (it.node, it.error)))
        .ok()?;
    Some(format!("node {id} does not answer: {}", reason(&error)))
}

/// The cause in an error such as `node 3 at mq3:5363: Unavailable: tcp connect error`.
pub fn reason(error: &str) -> &str {
    let cause = match error.split_once(": ") {
        Some((node, cause)) if node.starts_with("node ") && node.contains(" at ") => cause,
        _ => error,
    };
    cause.trim_prefix("Unavailable: ")
}

/// The warning for the header `X-Unreachable-Nodes`, such as `2,3`.
pub fn unreachable(header: &str) -> String {
    let ids: Vec<_> = header.split(',').map(str::trim).collect();
    let (verb, knower) = match ids.len() {
        1 => ("does", "it knows"),
        _ => ("do", "they know"),
    };
    let nodes = nodes(&ids);
    format!("{nodes} {verb} not answer; details that only {knower} are missing")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_placeholder_for_a_missing_node_becomes_a_warning() {
        let rows = vec![
            json!({"node_id": 1, "version": "x"}),
            json!({"node_id": 2, "error": "gone"}),
            json!({"node": {"id": 3, "name": "3@c:1"}, "error": "slow"}),
            json!({"node": 4, "error": "old"}),
        ];
        let (answers, warnings) = split_missing(&rows);
        assert_eq!(answers, [&json!({"node_id": 1, "version": "x"})]);
        let expected = [
            "node 2 does not answer: gone",
            "node 3 does not answer: slow",
            "node 4 does not answer: old",
        ];
        assert_eq!(warnings, expected);
    }

    #[test]
    fn the_reason_does_not_name_the_node_again() {
        for error in [
            "node 3 at [::1]:5363: Unavailable: tcp connect error",
            "tcp connect error",
        ] {
            assert_eq!(reason(error), "tcp connect error");
        }
    }

    #[test]
    fn unreachable_nodes_in_the_header_are_named() {
        let text = unreachable("2");
        assert!(text.starts_with("node 2 does not answer"), "{text}");
        let text = unreachable("2, 3");
        assert!(text.starts_with("nodes 2 and 3 do not answer"), "{text}");
    }

    #[test]
    fn an_error_that_names_no_node_stays_a_row() {
        let row = json!({"plugin": "a", "error": "cannot be loaded"});
        assert_eq!(
            split_missing(std::slice::from_ref(&row)),
            (vec![&row], vec![])
        );
    }
}
