//! `tail` and `trace`: one line for each event, until the server or the user ends it.

use super::{
    Failure, Format, Parameters,
    clients::time,
    encoding::{pairs, query},
    event_source::EventSource,
    missing_nodes::reason,
    output::{generic::cell, json, note, or_empty, print, printable, warn},
    plan::{node, parameters, shown},
    request::{Server, typed},
};
use raftmq_api_types::{EventHead, FeedState, Skipped, TracedStep};
use raftmq_telemetry::event::EventName;
use serde_json::Value;
use std::collections::BTreeSet;

/// The longest event that is read: a topic and a client identifier are at most 64 KiB each, and
/// escapes make JSON six times as long.
const EVENT_BYTES_MAX: usize = 2 * 1024 * 1024;

fn event_help() -> String {
    let kinds = EventName::ALL.map(EventName::as_str).join(", ");
    format!("Only events of these kinds, with commas between them: {kinds}")
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Tail {
    /// Only events of this client
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Only events with a topic that matches this filter
    #[arg(long, value_name = "FILTER")]
    topic: Option<String>,
    #[arg(long, value_name = "KINDS", help = event_help())]
    event: Option<String>,
    /// Only events of this node
    #[arg(long, value_name = "NODE", value_parser = node)]
    node: Option<u64>,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Trace {
    /// This client, on whichever node it connects
    #[arg(long, value_name = "CLIENTID", required_unless_present = "topic")]
    client: Option<String>,
    /// The messages whose topic matches this filter
    #[arg(long, value_name = "FILTER")]
    topic: Option<String>,
    /// End after this time, 1 to 3600
    #[arg(long, value_name = "SECONDS", default_value_t = 300,
          value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

pub async fn tail(server: &Server, wish: Tail) -> Result<(), Failure> {
    let given = parameters([
        ("clientid", wish.client),
        ("topic", wish.topic),
        ("event", wish.event),
        ("node", shown(wish.node)),
    ]);
    follow(server, "/tail", &given).await
}

pub async fn trace(server: &Server, wish: Trace) -> Result<(), Failure> {
    let given = parameters([
        ("clientid", wish.client),
        ("topic", wish.topic),
        ("seconds", shown(Some(wish.seconds))),
    ]);
    follow(server, "/trace", &given).await
}

/// `route` is `/tail` or `/trace`.
async fn follow(server: &Server, route: &str, parameters: &Parameters) -> Result<(), Failure> {
    let path = format!("{route}{}", query(pairs(parameters)));
    let mut incoming = server.follow(&path).await?;
    let mut events = EventSource::new(EVENT_BYTES_MAX);
    let mut silent = Silent::default();
    while let Some(chunk) = incoming.chunk().await? {
        for event in events.feed(&chunk)? {
            if event.name == "ended" {
                note("The trace has ended. --seconds sets its time.");
                return Ok(());
            }
            tell(server.format(), &event.data, &mut silent)?;
        }
    }
    Err(Failure::Refused(format!(
        "{} has ended the stream: that node stops. --url names another one",
        server.url()
    )))
}

fn tell(format: Format, data: &str, silent: &mut Silent) -> Result<(), Failure> {
    if format == Format::Json {
        return print(&(json(data) + "\n"));
    }
    let event: Value =
        serde_json::from_str(data).map_err(|error| Failure::Unreadable(error.to_string()))?;
    let head: EventHead<'_> = typed(&event)?;
    match head.event {
        "unreachable" | "listening" => silent.notice(&typed(&event)?).map_or((), |it| note(&it)),
        "skipped" => warn(&format!(
            "{} events were left out",
            typed::<Skipped<'_>>(&event)?.count
        )),
        "traced" => print(&(step(&head, &typed(&event)?) + "\n"))?,
        _ => print(&(line(&head, &event) + "\n"))?,
    }
    Ok(())
}

/// Unreachable nodes, whose events are missing.
#[derive(Default)]
struct Silent(BTreeSet<u64>);

impl Silent {
    /// Returns a notice when a node becomes unreachable, and when it is back.
    fn notice(&mut self, event: &FeedState<'_>) -> Option<String> {
        let node = event.node_id;
        if event.event == "listening" {
            let was_silent = self.0.remove(&node);
            return was_silent.then(|| format!("node {node} is back"));
        }
        self.0.insert(node);
        let error = reason(event.error.unwrap_or_default());
        Some(format!(
            "warning: node {node} does not answer, and its events are missing: {error}"
        ))
    }
}

/// `2026-11-25 04:00:00+00:00  node 2  received      sensor-1  dev/1  PUBLISH 7, QoS 1, 4 bytes  payload="21.5"`
fn step(head: &EventHead<'_>, traced: &TracedStep<'_>) -> String {
    let (at, node, client) = (time(head.at_ms, &head.at), head.node_id, head.clientid);
    let TracedStep { step, detail, .. } = traced;
    let topic = or_empty(traced.topic.map(|it| format!("{it}  ")));
    let publisher = or_empty(traced.publisher.map(|it| format!("  publisher={it}")));
    let payload = or_empty(
        traced
            .payload
            .as_ref()
            .map(|it| format!("  payload={it:?}")),
    );
    printable(&format!(
        "{at}  node {node}  {step:<12}  {client}  {topic}{detail}{publisher}{payload}"
    ))
}

/// `2026-11-25 04:00:00+00:00  node 2  connected  clientid  name=value ...`
fn line(head: &EventHead<'_>, event: &Value) -> String {
    const IN_FRONT: [&str; 6] = ["at", "at_ms", "node_id", "event", "clientid", "port"];
    let mut text = format!(
        "{}  node {}  {:<12}  {}",
        time(head.at_ms, &head.at),
        head.node_id,
        head.event,
        head.clientid
    );
    for (name, value) in event.as_object().into_iter().flatten() {
        match name.as_str() {
            "ip_address" => {
                text += &format!("  from={}:{}", cell(value), or_empty(head.port));
            }
            name if !IN_FRONT.contains(&name) => text += &format!("  {name}={}", cell(value)),
            _ => {}
        }
    }
    printable(&text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    #[test]
    fn the_loss_and_return_of_a_node_are_reported() {
        let mut silent = Silent::default();
        let mut notice = |event: &str| {
            let event = json!({"event": event, "node_id": 3, "error": "gone"});
            silent.notice(&sample(&event))
        };
        assert_eq!(notice("listening"), None, "it was never lost");
        assert!(notice("unreachable").is_some_and(|text| text.contains("node 3 does not answer")));
        assert_eq!(notice("listening").as_deref(), Some("node 3 is back"));
        assert_eq!(notice("listening"), None);
    }

    #[test]
    fn an_event_is_one_line_without_control_characters() {
        let event = json!({
            "event": "disconnected", "node_id": 2, "at": "2026-11-25 04:00:00",
            "clientid": "a\x1b[2Jb", "ip_address": "10.0.0.9", "port": 7, "reason": "gone",
        });
        assert_eq!(
            line(&sample(&event), &event),
            "2026-11-25 04:00:00  node 2  disconnected  a\\u{1b}[2Jb  from=10.0.0.9:7  reason=gone"
        );
    }
}
