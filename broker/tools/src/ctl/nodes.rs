//! `nodes`: machine and load of each node.

use super::{
    Failure, Server,
    output::{generic::cell, table::Table},
    request::array,
};
use serde_json::Value;

const GIB: f64 = (1_u64 << 30) as f64;

pub async fn nodes(server: &Server) -> Result<(), Failure> {
    let rows = array(server.get("/nodes").await?)?;
    server.show_rows_with_gaps(rows, table)
}

/// A node that does not answer has a row, too: in an outage it is the one that matters.
fn table(rows: &[Value]) -> String {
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
    ]);
    for row in rows {
        let answers = row["error"].is_null();
        let memory = match answers {
            true => format!(
                "{} of {}",
                gib(&row["memory_used"]),
                gib(&row["memory_total"])
            ),
            false => String::new(),
        };
        let state = match (answers, &row["draining"]) {
            (false, _) => "No answer".to_owned(),
            (true, Value::Bool(true)) => "Draining".to_owned(),
            (true, _) => cell(&row["node_status"]),
        };
        table.row(vec![
            cell(&row["node_id"]),
            cell(&row["node_name"]),
            state,
            cell(&row["connections"]),
            cell(&row["load1"]),
            memory,
            gib(&row["disk_free"]),
            cell(&row["version"]),
            short(&cell(&row["uptime"])),
        ]);
    }
    table.render()
}

/// Keeps the two most significant units: `5 days 23 hours, 16 minutes, 3 seconds` becomes `5 days 23 hours`.
fn short(uptime: &str) -> String {
    let words: Vec<_> = uptime.split([' ', ',']).filter(|w| !w.is_empty()).collect();
    let units = words.chunks(2).skip_while(|unit| unit[0] == "0").take(2);
    units.flatten().copied().collect::<Vec<_>>().join(" ")
}

fn gib(bytes: &Value) -> String {
    let bytes = bytes.as_f64();
    bytes.map_or_else(String::new, |bytes| format!("{:.1}", bytes / GIB))
}

#[cfg(test)]
mod tests {
    use super::*;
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
    fn a_node_that_does_not_answer_has_its_row() {
        let rows = [
            json!({"node_id": 1, "node_status": "Running", "memory_used": 0, "memory_total": 1}),
            json!({"node_id": 2, "error": "gone"}),
        ];
        let text = table(&rows);
        let second = text.lines().nth(2).expect("a second row");
        assert!(
            second.trim_start().starts_with("2 ") && second.contains("No answer"),
            "{text}"
        );
        assert!(!second.contains(" of "), "{text}");
    }
}
