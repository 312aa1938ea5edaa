//! `log` shows and changes the log filter of running nodes.

use super::{
    Failure,
    output::{cells, nodes, shown_ms, table::Table},
    plan::{length, node},
    request::{Server, Verb, json, typed},
};
use raftmq_api_types::{LogFilter, MissingNode};
use raftmq_config::checked_override;
use serde_json::{Value, json as object};
use std::time::Duration;

#[derive(Debug, PartialEq, clap::Args)]
#[command(after_help = "Examples:\n  \
    raftmq ctl log raftmq=debug --for 10m\n  \
    raftmq ctl log warn,raftmq_engine::node::link=trace --node 2\n  \
    raftmq ctl log --reset")]
pub struct Log {
    /// New level: error, warn, info, debug, trace or off, also for single modules, as in the setting log.filter
    #[arg(value_parser = checked_override)]
    filter: Option<String>,
    /// Time until the configured filter applies again, such as 30s, 10m or 2h [default: until a restart]
    #[arg(long = "for", value_name = "TIME", value_parser = length, requires = "filter")]
    duration: Option<Duration>,
    /// Return to the configured filter
    #[arg(long, conflicts_with_all = ["filter", "duration"])]
    reset: bool,
    /// Only on this node, not on all
    #[arg(long, value_name = "NODE", value_parser = node)]
    node: Option<u64>,
}

/// Prints the filters after the action.
///
/// # Errors
/// The request is refused, or a node has not confirmed a change.
pub async fn log(server: &Server, log: Log) -> Result<(), Failure> {
    let path = log
        .node
        .map_or_else(|| "/log".to_owned(), |node| format!("/log/{node}"));
    let reply = match &log.filter {
        None if !log.reset => server.ask(Verb::Get, &path).await?,
        None => server.ask(Verb::Delete, &path).await?,
        Some(filter) => {
            let seconds = log.duration.map(|duration| duration.as_secs());
            let body = object!({"filter": filter, "duration_seconds": seconds});
            server.put(&path, &body).await?
        }
    };
    let rows = match json(&reply)? {
        Value::Array(rows) => rows,
        row => vec![row],
    };
    let silent = rows.iter().filter_map(|row| typed::<MissingNode>(row).ok());
    let silent = Vec::from_iter(silent.map(|row| row.node_id));
    server.show_rows(&rows, table)?;
    match silent.is_empty() || (log.filter.is_none() && !log.reset) {
        true => Ok(()),
        false => Err(Failure::refused(&format!("failed on {}", nodes(&silent)))),
    }
}

fn table(rows: &[LogFilter]) -> String {
    let mut table = Table::new(["node", "filter", "configured", "until"]);
    for row in rows {
        let until = match row.until_ms.and_then(shown_ms) {
            Some(time) => time,
            None if row.filter == row.configured => String::new(),
            None => "restart".to_owned(),
        };
        table.row(cells![row.node_id, row.filter, row.configured, until]);
    }
    table.render()
}
