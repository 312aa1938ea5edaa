//! `tail` and `trace`: one line for each event, until the server or the user ends it.

use super::{
    Failure, Format, Parameters,
    clients::time,
    encoding::{pairs, query},
    event_source::EventSource,
    missing_nodes::reason,
    output::{generic::cell, json, note, print, printable, warn},
    request::Server,
};
use serde_json::Value;
use std::collections::BTreeSet;

/// The longest event that is read: a topic and a client identifier are at most 64 KiB each, and
/// escapes make JSON six times as long.
const EVENT_BYTES_MAX: usize = 2 * 1024 * 1024;

/// `route` is `/tail` or `/trace`.
pub async fn follow(server: &Server, route: &str, parameters: &Parameters) -> Result<(), Failure> {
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
    match event["event"].as_str() {
        Some("unreachable" | "listening") => silent.notice(&event).map_or((), |text| note(&text)),
        Some("skipped") => warn(&format!("{} events were left out", cell(&event["count"]))),
        Some("traced") => print(&(step(&event) + "\n"))?,
        _ => print(&(line(&event) + "\n"))?,
    }
    Ok(())
}

/// Unreachable nodes, whose events are missing.
#[derive(Default)]
struct Silent(BTreeSet<u64>);

impl Silent {
    /// Returns a notice when a node becomes unreachable, and when it is back.
    fn notice(&mut self, event: &Value) -> Option<String> {
        let node = event["node_id"].as_u64()?;
        if event["event"] == "listening" {
            let was_silent = self.0.remove(&node);
            return was_silent.then(|| format!("node {node} is back"));
        }
        self.0.insert(node);
        let error = cell(&event["error"]);
        let error = reason(&error);
        Some(format!(
            "warning: node {node} does not answer, and its events are missing: {error}"
        ))
    }
}

/// `2026-11-25 04:00:00+00:00  node 2  received      sensor-1  dev/1  PUBLISH 7, QoS 1, 4 bytes  payload="21.5"`
fn step(event: &Value) -> String {
    let [node, step, client, detail] =
        ["node_id", "step", "clientid", "detail"].map(|it| cell(&event[it]));
    let given =
        |name: &str, shown: fn(&str) -> String| event[name].as_str().map(shown).unwrap_or_default();
    let topic = given("topic", |it| format!("{it}  "));
    let publisher = given("publisher", |it| format!("  publisher={it}"));
    let payload = given("payload", |it| format!("  payload={it:?}"));
    let at = time(event, "at");
    printable(&format!(
        "{at}  node {node}  {step:<12}  {client}  {topic}{detail}{publisher}{payload}"
    ))
}

/// `2026-11-25 04:00:00+00:00  node 2  connected  clientid  name=value ...`
fn line(event: &Value) -> String {
    const IN_FRONT: [&str; 6] = ["at", "at_ms", "node_id", "event", "clientid", "port"];
    let mut text = format!(
        "{}  node {}  {:<12}  {}",
        time(event, "at"),
        cell(&event["node_id"]),
        cell(&event["event"]),
        cell(&event["clientid"])
    );
    for (name, value) in event.as_object().into_iter().flatten() {
        match name.as_str() {
            "ip_address" => {
                text += &format!("  from={}:{}", cell(value), cell(&event["port"]));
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
    use serde_json::json;

    #[test]
    fn the_loss_and_return_of_a_node_are_reported() {
        let mut silent = Silent::default();
        let mut notice = |event: &str| {
            let event = json!({"event": event, "node_id": 3, "error": "gone"});
            silent.notice(&event)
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
            line(&event),
            "2026-11-25 04:00:00  node 2  disconnected  a\\u{1b}[2Jb  from=10.0.0.9:7  reason=gone"
        );
    }
}
