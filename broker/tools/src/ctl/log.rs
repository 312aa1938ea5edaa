//! `log` shows and changes the log filter of running nodes.

use super::{
    Failure, LogAction,
    output::{generic::cell, nodes, shown_ms, table::Table},
    request::{Server, Verb, json},
};
use serde_json::{Value, json as object};

/// Prints the filters after the action.
///
/// # Errors
/// The request is refused, or a node has not confirmed a change.
pub async fn log(server: &Server, node: Option<u64>, action: &LogAction) -> Result<(), Failure> {
    let path = node.map_or_else(|| "/log".to_owned(), |node| format!("/log/{node}"));
    let reply = match action {
        LogAction::Show => server.ask(Verb::Get, &path).await?,
        LogAction::Reset => server.ask(Verb::Delete, &path).await?,
        LogAction::Set(filter, duration) => {
            let seconds = duration.map(|duration| duration.as_secs());
            let body = object!({"filter": filter, "duration_seconds": seconds});
            server.put(&path, &body).await?
        }
    };
    let rows = match json(&reply)? {
        Value::Array(rows) => rows,
        row => vec![row],
    };
    let silent = rows.iter().filter(|row| row["error"].is_string());
    let silent: Vec<_> = silent.map(|row| cell(&row["node_id"])).collect();
    server.show_rows(rows, table)?;
    match silent.is_empty() || *action == LogAction::Show {
        true => Ok(()),
        false => Err(Failure::refused(&format!("failed on {}", nodes(&silent)))),
    }
}

fn table(rows: &[Value]) -> String {
    let mut table = Table::new(["node", "filter", "configured", "until"]);
    for row in rows {
        let until = match row["until_ms"].as_u64().and_then(shown_ms) {
            Some(time) => time,
            None if row["filter"] == row["configured"] => String::new(),
            None => "restart".to_owned(),
        };
        table.row(vec![
            cell(&row["node_id"]),
            cell(&row["filter"]),
            cell(&row["configured"]),
            until,
        ]);
    }
    table.render()
}
