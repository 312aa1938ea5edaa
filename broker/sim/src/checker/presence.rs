//! G15: the stream has one `connected` and one `disconnected` for each connection, in order for each client.

use super::Checker;
use crate::history::Connection;
use std::collections::{BTreeMap, BTreeSet};

/// The connections of one client identifier, by their numbers.
type Connections<'h> = BTreeMap<u32, &'h Connection>;

pub(super) fn check(checker: &mut Checker<'_>) {
    let Some(presence) = &checker.history.presence else {
        return;
    };
    let mut clients: BTreeMap<String, Connections<'_>> = BTreeMap::new();
    for (client, record) in &checker.history.clients {
        for (connection, number) in record.connections.iter().zip(0..) {
            clients
                .entry(checker.roles[*client].client_id(number))
                .or_default()
                .insert(number, connection);
        }
    }
    for (client_id, connections) in &clients {
        let own = presence
            .events
            .iter()
            .filter(|event| event.client_id == *client_id);
        let events: Vec<_> = own
            .map(|event| (event.connection, event.is_online))
            .collect();
        if let Some((number, fault)) = first_fault(&events, connections, presence.added_at_ms) {
            checker.violations.push(format!(
                "G15: connection {number} of {client_id} {fault}: {events:?}"
            ));
        }
    }
}

/// Each event has the number of its connection, and whether it says "online".
fn first_fault(
    events: &[(u32, bool)],
    connections: &Connections<'_>,
    added_at_ms: u64,
) -> Option<(u32, &'static str)> {
    let is_open = |connection: &Connection| connection.is_accepted && !connection.has_ended;
    let mut seen = BTreeSet::new();
    let mut latest = 0;
    for pair in events.chunks(2) {
        let number = pair[0].0;
        let Some(connection) = connections.get(&number).filter(|_| seen.insert(number)) else {
            return Some((number, "is invented or repeated"));
        };
        let expected = [(number, true), (number, false)];
        if *pair != expected[..if is_open(connection) { 1 } else { 2 }] {
            return Some((number, "has the wrong events"));
        }
        // Exception: a CONNECT without an answer can have its two events, also behind those of a later one.
        if connection.is_accepted && std::mem::replace(&mut latest, number) > number {
            return Some((number, "follows a later one"));
        }
    }
    let missing = connections.iter().find(|(number, connection)| {
        let is_covered = connection.opened_at_ms > added_at_ms || is_open(connection);
        connection.is_accepted && is_covered && !seen.contains(*number)
    });
    missing.map(|(number, _)| (*number, "has no events"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lost_repeated_or_swapped_event_is_a_fault() {
        let all = [true, true, false].map(|has_ended| Connection {
            opened_at_ms: 1,
            is_accepted: true,
            has_ended,
            ..Connection::default()
        });
        let connections = (0..).zip(&all).collect();
        let is_right = |events: &[(u32, bool)]| first_fault(events, &connections, 0).is_none();
        let right = [(0, true), (0, false), (1, true), (1, false), (2, true)];
        assert!(is_right(&right));
        for at in 0..right.len() {
            assert!(!is_right(&[&right[..at], &right[at + 1..]].concat()));
            assert!(!is_right(&[&right[..=at], &right[at..]].concat()));
        }
        assert!(!is_right(&right[2..]));
        assert!(!is_right(&[&right[..2], &right[..]].concat()));
        assert!(!is_right(
            &[&right[2..4], &right[..2], &right[4..]].concat()
        ));
    }
}
