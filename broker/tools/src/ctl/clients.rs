//! `clients`: connected clients and the sessions of offline clients.

use super::{
    Extent, Failure, Format, Parameters,
    output::{generic::cell, name, note, printable, shown_ms, table::Table},
    request::Server,
};
use serde_json::Value;

/// Printed for a value that is not available.
pub const UNKNOWN: &str = "unknown";

pub async fn list(server: &Server, parameters: &Parameters, extent: Extent) -> Result<(), Failure> {
    let rows = server.rows("/clients", parameters, extent).await?;
    let mut asked = parameters.iter();
    let one = asked.find(|(name, _)| *name == "clientid");
    if let (Some((_, client_id)), true, Format::Text) = (one, rows.is_empty(), server.format()) {
        let client_id = name(client_id);
        note(&format!(
            "no client has the identifier {client_id}; --like finds parts of identifiers"
        ));
    }
    server.show_rows(rows, |rows| match (one, rows) {
        (Some(_), [row]) => format!("{}\n{}", table(rows), details(row)),
        _ => table(rows),
    })
}

/// The traffic, the limits, the expiry and the losses of one client.
fn details(row: &Value) -> String {
    let fields = [
        ("messages in", "messages_in", " on this connection"),
        ("messages out", "messages_out", " on this connection"),
        ("queue size", "mqueue_bytes", " bytes"),
        ("in-flight limit", "max_inflight", " messages"),
        ("lost recently", "dropped_recently", " messages"),
        ("session expiry", "expiry_interval", " s"),
        ("keep alive", "keepalive", " s"),
        ("disconnected by", "disconnected_reason", ""),
    ];
    let given = fields
        .iter()
        .filter(|(_, field, _)| !row[field].is_null() && row[field] != "");
    let lines =
        given.map(|(label, field, unit)| format!("{label:<17}{}{unit}\n", cell(&row[field])));
    let limit = match row["mqueue_grows"] == true {
        true => "none but the memory of all queues".to_owned(),
        false => format!("{} messages", cell(&row["max_mqueue"])),
    };
    let denied = row["denied"].as_array().into_iter().flatten().map(|it| {
        let [action, count, topic, reason] =
            ["action", "count", "last_topic", "reason"].map(|name| cell(&it[name]));
        let (label, at) = (format!("denied {action}"), time(it, "last_at"));
        printable(&format!(
            "{label:<17}{count}, the last at {at} on {topic}: {reason}"
        )) + "\n"
    });
    denied
        .chain([format!("queue limit      {limit}\n")])
        .chain(lines)
        .collect()
}

/// The state of a client's session. It is unknown if the session's node does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Connected,
    Offline,
    Unknown,
}

impl State {
    pub fn of(row: &Value) -> State {
        match (&row["node_answers"], &row["connected"]) {
            (Value::Bool(false), _) => State::Unknown,
            (_, Value::Bool(true)) => State::Connected,
            (_, Value::Bool(false)) => State::Offline,
            _ => State::Unknown,
        }
    }

    fn word(self) -> &'static str {
        match self {
            State::Connected => "connected",
            State::Offline => "offline",
            State::Unknown => UNKNOWN,
        }
    }
}

/// Whether a row's message counts have a meaning. Every node has the queue of a persistent session.
pub fn is_queue_known(row: &Value) -> bool {
    State::of(row) != State::Unknown || row["mqueue_known"] == true
}

/// Formats a timestamp of a row, in the local time zone if the node reports it in milliseconds.
pub fn time(row: &Value, field: &str) -> String {
    let unix_ms = row[format!("{field}_ms")].as_u64();
    let time = unix_ms.and_then(shown_ms);
    time.unwrap_or_else(|| cell(&row[field]))
}

fn table(rows: &[Value]) -> String {
    let mut table = Table::new([
        "clientid", "node", "state", "since", "username", "address", "listener", "mqtt", "subs",
        "inflight", "queue",
    ])
    .of_names();
    for row in rows {
        let state = State::of(row);
        let figure = |field: &str| match (is_queue_known(row), &row[field]) {
            (false, _) | (_, Value::Null) => UNKNOWN.to_owned(),
            (_, figure) => cell(figure),
        };
        let since = match state {
            State::Connected => time(row, "connected_at"),
            State::Offline => time(row, "disconnected_at"),
            State::Unknown => UNKNOWN.to_owned(),
        };
        table.row(vec![
            cell(&row["clientid"]),
            cell(&row["node_id"]),
            state.word().to_owned(),
            since,
            match row["username"].as_str() {
                // RMQTT's word for a client without a user name.
                Some("undefined") => "-".to_owned(),
                _ => cell(&row["username"]),
            },
            format!("{}:{}", cell(&row["ip_address"]), cell(&row["port"])),
            cell(&row["listener"]),
            cell(&row["proto_ver"]),
            cell(&row["subscriptions_cnt"]),
            figure("inflight"),
            figure("mqueue_len"),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn row(connected: bool, node_answers: bool) -> Value {
        json!({
            "clientid": "c", "node_id": 1, "connected": connected, "node_answers": node_answers,
            "connected_at": "then", "disconnected_at": "later", "username": "ann", "ip_address": "10.0.0.9",
            "port": 7, "listener": "mqtt", "proto_ver": 4, "subscriptions_cnt": 2, "inflight": 0, "mqueue_len": 0,
        })
    }

    fn words(row: Value) -> Vec<String> {
        let text = table(&[row]);
        let line = text.lines().nth(1).expect("a row");
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn state_and_queue_on_an_unreachable_node_are_unknown() {
        let shown = words(row(false, false));
        assert_eq!(shown[2..4], ["unknown", "unknown"]);
        assert_eq!(shown[8..], ["2", "unknown", "unknown"]);
        let shown = words(row(true, true));
        assert_eq!(shown[2..4], ["connected", "then"]);
        assert_eq!(shown[8..], ["2", "0", "0"]);
        assert_eq!(words(row(false, true))[2..4], ["offline", "later"]);
    }

    #[test]
    fn a_missing_number_is_shown_as_unknown() {
        let mut row = row(false, true);
        row["mqueue_len"] = Value::Null;
        assert_eq!(words(row).last().map(String::as_str), Some("unknown"));
    }

    #[test]
    fn a_replicated_queue_is_shown_without_its_node() {
        let mut row = row(false, false);
        row["mqueue_known"] = true.into();
        assert_eq!(words(row)[8..], ["2", "0", "0"]);
    }
}
