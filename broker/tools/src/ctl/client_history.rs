//! The history of one client, for `clients CLIENTID`, and the former subscribers of a topic, for `explain`.

use super::{
    clients::time,
    encoding::query,
    output::{name, nodes, printable},
};
use raftmq_api_types::{ClientHistory, PastEvent};

pub fn path(client_id: &str) -> String {
    format!("/client/history{}", query([("clientid", client_id)]))
}

pub fn text(history: &ClientHistory) -> String {
    let mut text = format!(
        "History, complete since {}",
        time(history.complete_since_ms, "now")
    );
    let missing = Vec::from_iter(history.missing_nodes.iter().map(|node| node.node_id));
    if !missing.is_empty() {
        text += &format!(", but without {}", nodes(&missing));
    }
    text += if history.events.is_empty() {
        ": no events\n"
    } else {
        ":\n"
    };
    text.extend(
        history
            .events
            .iter()
            .map(|event| line(event, &format!("node {}", event.node_id))),
    );
    text
}

pub fn former_subscribers(events: &[PastEvent]) -> String {
    let lines = String::from_iter(
        events
            .iter()
            .map(|event| line(event, &name(&event.clientid))),
    );
    match events {
        [] => lines,
        _ => format!("\nSubscriptions that ended lately, or were refused:\n{lines}"),
    }
}

fn line(event: &PastEvent, label: &str) -> String {
    let at = time(event.last_at_ms, "");
    let mut text = format!(
        "{at}  {label}  {}",
        printable(&event.event.replace('_', " "))
    );
    let since = time(event.first_at_ms, "");
    match (&event.loss, event.count) {
        (Some(loss), count) => text += &format!(" ({count} {} since {since})", printable(loss)),
        (None, count @ 2..) => text += &format!(" {count} times since {since}"),
        (None, _) => {}
    }
    text += &format!(": {}", printable(&event.reason));
    let details = event
        .topics
        .iter()
        .chain([&event.username, &event.ip_address]);
    let details = Vec::from_iter(
        details
            .filter(|detail| !detail.is_empty())
            .map(|detail| name(detail)),
    );
    if !details.is_empty() {
        text += &format!(" ({})", details.join(", "));
    }
    text + "\n"
}
