//! Prints a user's past logins for `user logins`, and its sessions for `user passwd`.

use super::One;
use crate::ctl::{
    Extent, Failure, Format,
    clients::{State, time},
    encoding::query,
    output::{cells, name, nodes, note, table::Table},
    request::{Server, all_typed},
};
use raftmq_api_types::{ClientHistory, ClientJson, PastEvent};
use raftmq_mqtt::text::shell_word;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// The client identifiers that a row names.
const NAMED_MAX: usize = 5;
/// The sessions that `passwd` lists.
const SESSIONS_MAX: usize = 20;

pub(super) async fn show(server: &Server, user: &One) -> Result<(), Failure> {
    let path = format!("/logins{}", query([("username", &*user.name)]));
    server.show_as(&server.get(&path).await?, text)
}

/// One row for each address, because a fleet can share the login. The newest address comes first.
fn text(history: &ClientHistory) -> String {
    let mut by_address = BTreeMap::<&str, Vec<&PastEvent>>::new();
    for event in &history.events {
        by_address.entry(&event.ip_address).or_default().push(event);
    }
    let first_ms = |events: &[&PastEvent]| events.iter().map(|event| event.first_at_ms).min();
    let mut rows = Vec::from_iter(by_address);
    rows.sort_by_key(|(_, events)| Reverse(first_ms(events)));
    let mut table = Table::new(["address", "first", "last", "logins", "refused", "clientids"]);
    for (address, events) in &rows {
        let count_of = |kind: &str| -> u64 {
            let of_kind = events.iter().filter(|event| event.event == kind);
            of_kind.map(|event| event.count).sum()
        };
        let last_ms = events.iter().map(|event| event.last_at_ms).max();
        table.row(cells![
            address,
            time(first_ms(events).unwrap_or(0), ""),
            time(last_ms.unwrap_or(0), ""),
            count_of("connected"),
            count_of("refused"),
            client_ids(events)
        ]);
    }
    let mut text = format!(
        "Logins, complete since {}",
        time(history.complete_since_ms, "now")
    );
    let missing = Vec::from_iter(history.missing_nodes.iter().map(|node| node.node_id));
    if !missing.is_empty() {
        text += &format!(", but without {}", nodes(&missing));
    }
    if rows.is_empty() {
        return text
            + ": none\nCheck the name's spelling. Refusals are not listed for a name that is unknown to the cluster.\n";
    }
    format!("{text}:\n{}", table.render())
}

/// The identifiers of these events, that with the latest first use first.
fn client_ids(events: &[&PastEvent]) -> String {
    let mut events = events.to_vec();
    events.sort_by_key(|event| event.first_at_ms);
    let mut seen = BTreeSet::new();
    events.retain(|event| seen.insert(&event.clientid));
    let newest = events.iter().rev().take(NAMED_MAX);
    let text = Vec::from_iter(newest.map(|event| name(&event.clientid))).join(", ");
    match events.len().saturating_sub(NAMED_MAX) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}

/// Lists the user's sessions on standard error, the newest first. A new password ends none of them. The password is
/// changed by now, so a failure is no error.
pub async fn note_sessions(server: &Server, user: &str) {
    if server.format() != Format::Text {
        return;
    }
    let conditions = vec![
        ("username", user.to_owned()),
        ("_sort", "-created_at".to_owned()),
    ];
    let Ok(rows) = server.rows("/clients", &conditions, Extent::OnePage).await else {
        return;
    };
    let sessions: Vec<ClientJson<'_>> = all_typed(&rows).unwrap_or_default();
    if sessions.is_empty() {
        return;
    }
    let mut table = Table::new(["clientid", "state", "address", "created", "queue"]);
    for session in sessions.iter().take(SESSIONS_MAX) {
        let state = match State::of(session) {
            State::Connected => "connected",
            State::Offline => "offline",
            State::Unknown => "unknown",
        };
        let created = time(session.created_at_ms, "");
        table.row(cells![
            session.clientid,
            state,
            session.ip_address,
            created,
            session.mqueue_len
        ]);
    }
    note(
        "the sessions of this user stay, and collect messages. End a stranger's with: raftmq ctl kick CLIENTID",
    );
    eprint!("{}", table.render());
    if sessions.len() > SESSIONS_MAX {
        let user = shell_word(user);
        note(&format!(
            "these are the newest. All: raftmq ctl clients --username {user}"
        ));
    }
}
