//! `top`: per-second rates of the nodes, from two samples of their counters.

use super::{
    Failure, Format,
    missing_nodes::split_missing,
    output::{Page, generic::cell, json_line, print, screen::Screen, table::Table},
    request::{Server, all_typed, array},
    service,
};
use raftmq_api_types::{NodeMetrics, NodeStats};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};

/// Counters whose rates are shown, with their columns.
const RATES: [(&str, &str); 5] = [
    ("connects/s", "client.connected"),
    ("disconnects/s", "client.disconnected"),
    ("messages in/s", "messages.publish"),
    ("messages out/s", "messages.delivered"),
    ("drops/s", "messages.dropped"),
];
/// Gauges, with their columns.
const GAUGES: [(&str, &str); 3] = [
    ("clients", "connections.count"),
    ("sessions", "sessions.count"),
    ("queued", "message_queues.count"),
];

/// One sample of all nodes that answered.
struct Look {
    at: Instant,
    nodes: BTreeMap<u64, Numbers>,
    missing: Vec<String>,
    /// The description of the outage, if the cluster is out of service.
    outage: Option<String>,
}

#[derive(Default)]
struct Numbers {
    counters: [u64; RATES.len()],
    gauges: [u64; GAUGES.len()],
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Top {
    /// Print the rates once and end
    #[arg(long)]
    once: bool,
    /// Seconds over which rates are measured, 1 to 3600
    #[arg(long, value_name = "SECONDS", default_value_t = 2,
          value_parser = clap::value_parser!(u64).range(1..=3600))]
    interval: u64,
}

pub async fn watch(server: &Server, top: Top) -> Result<(), Failure> {
    let interval = Duration::from_secs(top.interval);
    let mut before = look(server).await?;
    if top.once {
        tokio::time::sleep(interval).await;
        let now = look(server).await?;
        return show_once(server, &before, &now);
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let screen = Screen::take();
    let quit = screen.quit_pressed();
    tokio::pin!(quit);
    loop {
        tokio::select! {
            () = tokio::time::sleep(interval) => {}
            () = &mut quit => return Ok(()),
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
        }
        let now = look(server).await?;
        match server.format() {
            Format::Json => print(&json_line(&rates_json(&before, &now)))?,
            Format::Text => screen.draw(&frame(server, &before, &now))?,
        }
        before = now;
    }
}

fn show_once(server: &Server, before: &Look, now: &Look) -> Result<(), Failure> {
    match server.format() {
        Format::Json => print(&json_line(&rates_json(before, now))),
        Format::Text => print(&frame(server, before, now)),
    }
}

async fn look(server: &Server) -> Result<Look, Failure> {
    let (metrics, stats, outage) = futures::join!(
        server.get("/metrics"),
        server.get("/stats"),
        service::outage(server)
    );
    let at = Instant::now();
    let (metrics, stats) = (array(metrics?)?, array(stats?)?);
    let (metrics, missing) = split_missing(&metrics);
    let mut nodes: BTreeMap<u64, Numbers> = BTreeMap::new();
    for row in all_typed::<NodeMetrics<Value>>(metrics)? {
        let numbers = nodes.entry(row.node.id).or_default();
        numbers.counters = RATES.map(|(_, name)| number(&row.metrics[name]));
    }
    for row in all_typed::<NodeStats<'_, Value>>(split_missing(&stats).0)? {
        let numbers = nodes.entry(row.node.id).or_default();
        numbers.gauges = GAUGES.map(|(_, name)| number(&row.stats[name]));
    }
    Ok(Look {
        at,
        nodes,
        missing,
        outage: outage?,
    })
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

/// Rates and gauges by node. A node without an earlier sample has no rates yet, and a restarted node begins at zero.
fn rows(before: &Look, now: &Look) -> Vec<Value> {
    let seconds = now.at.duration_since(before.at).as_secs_f64().max(0.001);
    let row = |(id, numbers): (&u64, &Numbers)| {
        let mut row = json!({"node": id});
        let earlier = before.nodes.get(id);
        for (at, (column, _)) in RATES.iter().enumerate() {
            let grown =
                earlier.map(|earlier| numbers.counters[at].saturating_sub(earlier.counters[at]));
            row[*column] = grown.map_or(Value::Null, |n| {
                ((n as f64 / seconds).round() as u64).into()
            });
        }
        for (at, (column, _)) in GAUGES.iter().enumerate() {
            row[*column] = numbers.gauges[at].into();
        }
        row
    };
    now.nodes.iter().map(row).collect()
}

fn columns() -> Vec<&'static str> {
    let names = RATES.iter().chain(&GAUGES).map(|(column, _)| *column);
    std::iter::once("node").chain(names).collect()
}

fn rates_json(before: &Look, now: &Look) -> Value {
    json!({"nodes": rows(before, now), "missing": now.missing})
}

fn frame(server: &Server, before: &Look, now: &Look) -> String {
    let columns = columns();
    let mut table = Table::new(columns.iter().copied());
    let rows = rows(before, now);
    for row in &rows {
        table.row(columns.iter().map(|column| cell(&row[*column])).collect());
    }
    if rows.len() > 1 {
        table.row(columns.iter().map(|column| total(&rows, column)).collect());
    }
    let page = Page::of_terminal();
    let outage = now.outage.as_deref();
    let outage = outage.map_or_else(String::new, |outage| page.paragraph("", outage) + "\n");
    let missing = page.sentences(&now.missing);
    format!("{}\n\n{outage}{}{missing}", server.url(), table.render())
}

fn total(rows: &[Value], column: &str) -> String {
    match column {
        "node" => "all".to_owned(),
        _ => rows
            .iter()
            .map(|row| number(&row[column]))
            .sum::<u64>()
            .to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn look(at: Instant, nodes: &[(u64, u64)]) -> Look {
        let numbers = |counter: u64| Numbers {
            counters: [counter; RATES.len()],
            gauges: [3; GAUGES.len()],
        };
        Look {
            at,
            nodes: nodes.iter().map(|(id, n)| (*id, numbers(*n))).collect(),
            missing: Vec::new(),
            outage: None,
        }
    }

    #[test]
    fn rates_are_per_second_and_new_nodes_have_none() {
        let start = Instant::now();
        let before = look(start, &[(1, 100), (2, 500)]);
        let now = look(start + Duration::from_secs(2), &[(1, 300), (2, 7), (3, 9)]);
        let rows = rows(&before, &now);
        let of = |at: usize| rows[at]["connects/s"].clone();
        assert_eq!(of(0), 100);
        assert_eq!(of(1), 0, "started anew");
        assert_eq!(of(2), Value::Null);
        assert_eq!(rows[2]["sessions"], 3);
        assert_eq!(total(&rows, "connects/s"), "100");
    }
}
