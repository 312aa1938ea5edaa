//! `clients`: connected clients and the sessions of offline clients.

use super::{
    Failure, Format, client_history,
    output::{cells, count, name, note, print, printable, shown_ms, table::Table, until},
    plan::{Listing, parameters, shown},
    request::{Server, Verb, json, typed},
};
use raftmq_api_types::ClientJson;

/// Printed for a value that is not available.
pub const UNKNOWN: &str = "unknown";

/// Orders of a list of clients, named as the columns of the table.
#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum Sort {
    Clientid,
    Since,
    Subs,
    Inflight,
    Queue,
    In,
    Out,
}

impl Sort {
    /// The API's name; a minus sign puts the largest value first.
    fn field(self) -> &'static str {
        match self {
            Sort::Clientid => "clientid",
            Sort::Since => "-connected_at",
            Sort::Subs => "-subscriptions_cnt",
            Sort::Inflight => "-inflight",
            Sort::Queue => "-mqueue_len",
            Sort::In => "-messages_in",
            Sort::Out => "-messages_out",
        }
    }
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Clients {
    /// Print only the client with this identifier, and at a terminal its history
    #[arg(value_name = "CLIENTID", conflicts_with = "client")]
    client_id: Option<String>,
    /// The same as CLIENTID
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Print only the history of CLIENTID, as text or JSON
    #[arg(long, requires = "client_id")]
    history: bool,
    /// Only identifiers that contain this text
    #[arg(long, value_name = "TEXT")]
    like: Option<String>,
    /// Only clients of this user
    #[arg(long, value_name = "NAME")]
    username: Option<String>,
    /// Only user names that contain this text
    #[arg(long, value_name = "TEXT")]
    like_username: Option<String>,
    /// Only clients with this IP address
    #[arg(long, value_name = "IP")]
    ip: Option<String>,
    /// Only clients of this listener
    #[arg(long, value_name = "NAME")]
    listener: Option<String>,
    /// true: only connected clients. false: only sessions of offline clients
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    connected: Option<bool>,
    /// Only clients with at least this many queued messages
    #[arg(long, value_name = "MESSAGES")]
    min_queue: Option<u64>,
    /// Sort by this column. The largest numbers and latest times come first. in, out: messages of the present connection
    #[arg(long, value_name = "COLUMN")]
    sort: Option<Sort>,
    #[command(flatten)]
    list: Listing,
}

pub async fn list(server: &Server, wish: Clients) -> Result<(), Failure> {
    let one = wish.client_id.or(wish.client);
    if let (Some(client_id), true) = (&one, wish.history) {
        let answer = server.get(&client_history::path(client_id)).await?;
        return server.show_as(&answer, client_history::text);
    }
    let conditions = parameters([
        ("clientid", one.clone()),
        ("_like_clientid", wish.like),
        ("username", wish.username),
        ("_like_username", wish.like_username),
        ("ip_address", wish.ip),
        ("listener", wish.listener),
        ("connected", shown(wish.connected)),
        ("_gte_mqueue_len", shown(wish.min_queue)),
        ("_sort", shown(wish.sort.map(Sort::field))),
    ]);
    // A script that searches the output would take a past event for the present state.
    let is_plain = conditions.len() == 1
        && server.format() == Format::Text
        && rustix::termios::isatty(std::io::stdout());
    let rows = wish.list.rows(server, "/clients", conditions).await?;
    let history = match one.as_deref().filter(|id| is_plain && !id.is_empty()) {
        Some(client_id) => {
            let path = client_history::path(client_id);
            Some(json(&server.ask(Verb::Get, &path).await?)?)
        }
        None => None,
    };
    if let (Some(client_id), true, Format::Text) = (&one, rows.is_empty(), server.format()) {
        let client_id = name(client_id);
        note(&format!(
            "no session has the identifier {client_id}; --like finds parts of identifiers, and --history shows a session that has ended"
        ));
    }
    server.show_rows(&rows, |rows| match (one, rows) {
        (Some(_), [row]) => format!("{}\n{}", table(rows), details(row)),
        _ if matches!(wish.sort, Some(Sort::In | Sort::Out)) => traffic_table(rows),
        _ => {
            note_suspended(rows);
            table(rows)
        }
    })?;
    match history {
        Some(history) => print(&format!("\n{}", client_history::text(&typed(&history)?))),
        None => Ok(()),
    }
}

/// Names the sessions with suspended parts on standard error, so that the columns stay numbers.
fn note_suspended(rows: &[ClientJson<'_>]) {
    for row in rows {
        if let Some(parts) = suspended(row) {
            note(&format!("suspended for {}: {parts}", name(row.clientid)));
        }
    }
}

/// The parts of a session that are kept for a correction.
pub fn suspended(row: &ClientJson<'_>) -> Option<String> {
    let parts = row.suspended.as_ref()?;
    let subscriptions = count(parts.subscriptions, "subscription", "subscriptions");
    let messages = count(
        parts.withheld_messages,
        "withheld message",
        "withheld messages",
    );
    Some(format!(
        "{subscriptions} and {messages}{}",
        until(parts.until_ms)
    ))
}

/// The traffic, the limits, the expiry and the losses of one client.
fn details(row: &ClientJson<'_>) -> String {
    let reason = Some(row.disconnected_reason).filter(|it| !it.is_empty());
    let discarded = row.discarded_recently;
    let fields = [
        ("messages in", shown(row.messages_in), " on this connection"),
        (
            "messages out",
            shown(row.messages_out),
            " on this connection",
        ),
        ("suspended", suspended(row), ""),
        ("queue size", shown(row.mqueue_bytes), " bytes"),
        (
            "in-flight limit",
            shown(Some(row.max_inflight)),
            " messages",
        ),
        (
            "lost recently",
            shown(row.dropped_recently.checked_sub(discarded.unwrap_or(0))),
            " messages",
        ),
        ("discarded", shown(discarded), " messages, as intended"),
        ("session expiry", shown(Some(row.expiry_interval)), " s"),
        ("keep alive", shown(Some(row.keepalive)), " s"),
        ("disconnected by", shown(reason), ""),
    ];
    let lines = (fields.into_iter()).filter_map(|(label, value, unit)| {
        Some(format!("{label:<17}{}{unit}\n", printable(&value?)))
    });
    let limit = match row.mqueue_grows {
        true => "none but the memory of all queues".to_owned(),
        false => format!("{} messages", row.max_mqueue),
    };
    let denied = row.denied.iter().map(|it| {
        let (label, at) = (format!("denied {}", it.action), time(it.last_at_ms, ""));
        printable(&format!(
            "{label:<17}{}, the last at {at} on {}: {}",
            it.count, it.last_topic, it.reason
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
    pub fn of(row: &ClientJson<'_>) -> State {
        match (row.node_answers, row.connected) {
            (false, _) => State::Unknown,
            (true, true) => State::Connected,
            (true, false) => State::Offline,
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
pub fn is_queue_known(row: &ClientJson<'_>) -> bool {
    State::of(row) != State::Unknown || row.mqueue_known
}

/// A time in the local zone. `text` stands for a time of 0.
pub fn time(unix_ms: u64, text: &str) -> String {
    let time = Some(unix_ms).filter(|it| *it > 0).and_then(shown_ms);
    time.unwrap_or_else(|| text.to_owned())
}

pub fn offline_since(row: &ClientJson<'_>) -> String {
    time(row.disconnected_at_ms.unwrap_or(0), &row.disconnected_at)
}

/// The counts begin with the connection, so its start is beside them.
fn traffic_table(rows: &[ClientJson<'_>]) -> String {
    let mut table = Table::new(["clientid", "node", "since", "in", "out"]).of_names();
    let figure = |count: Option<u64>| shown(count).unwrap_or_else(|| UNKNOWN.to_owned());
    for row in rows {
        let since = match State::of(row) {
            State::Connected => time(row.connected_at_ms, &row.connected_at),
            other => other.word().to_owned(),
        };
        table.row(cells![
            row.clientid,
            row.node_id,
            since,
            figure(row.messages_in),
            figure(row.messages_out)
        ]);
    }
    table.render()
}

fn table(rows: &[ClientJson<'_>]) -> String {
    let mut table = Table::new([
        "clientid", "node", "state", "since", "username", "address", "listener", "mqtt", "subs",
        "inflight", "queue",
    ])
    .of_names();
    for row in rows {
        let state = State::of(row);
        let figure = |figure: u64| match is_queue_known(row) {
            true => figure.to_string(),
            false => UNKNOWN.to_owned(),
        };
        let since = match state {
            State::Connected => time(row.connected_at_ms, &row.connected_at),
            State::Offline => offline_since(row),
            State::Unknown => UNKNOWN.to_owned(),
        };
        table.row(cells![
            row.clientid,
            row.node_id,
            state.word(),
            since,
            match row.username {
                // RMQTT's word for a client without a user name.
                "undefined" => "-",
                name => name,
            },
            format!("{}:{}", row.ip_address, row.port),
            row.listener,
            row.proto_ver,
            row.subscriptions_cnt,
            figure(row.inflight),
            figure(row.mqueue_len),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::Value;
    use serde_json::json;

    fn row(connected: bool, node_answers: bool) -> Value {
        json!({
            "clientid": "c", "node_id": 1, "connected": connected, "node_answers": node_answers,
            "connected_at": "then", "disconnected_at": "later", "username": "ann", "ip_address": "10.0.0.9",
            "port": 7, "listener": "mqtt", "proto_ver": 4, "subscriptions_cnt": 2, "inflight": 0, "mqueue_len": 0,
        })
    }

    fn words(row: Value) -> Vec<String> {
        let text = table(&[sample(&row)]);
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
    fn the_node_of_a_row_of_version_0_1_has_answered() {
        assert_eq!(
            State::of(&sample(&json!({"connected": true}))),
            State::Connected
        );
    }

    #[test]
    fn a_replicated_queue_is_shown_without_its_node() {
        let mut row = row(false, false);
        row["mqueue_known"] = true.into();
        assert_eq!(words(row)[8..], ["2", "0", "0"]);
    }
}
