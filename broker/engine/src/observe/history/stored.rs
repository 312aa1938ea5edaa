//! The history as its files have it: rows without secrets, which fold by the rules of a [`Record`].

use super::{
    History,
    record::{Class, Entry, Kind, Record, cut},
    unsaved::{Counted, Fate},
};
use prost::Message;
use raftmq_mqtt::codec::ReasonCode;
use raftmq_plugin_api::token_name::hidden;
use raftmq_proto::v1::{ClientEvent, StoredClientEvents};
use raftmq_telemetry::clock::{from_calendar, on_calendar};
use std::{cmp::Reverse, collections::BTreeMap};

/// The bytes of a batch for each row, beside the row itself.
const ROW_HEAD_BYTES: usize = 3;

/// A client identifier or a user name as the files have it.
pub fn stored_name(name: &str) -> String {
    hidden(&cut(name)).into_owned()
}

fn hide_tokens(event: &mut ClientEvent) {
    let texts = [&mut event.client_id, &mut event.username, &mut event.reason];
    for text in texts.into_iter().chain(&mut event.topics) {
        if raftmq_plugin_api::token_name::has_token(text) {
            *text = hidden(text).into_owned();
        }
    }
}

impl History {
    /// The events since the last call.
    pub fn take_unsaved(&mut self) -> StoredClientEvents {
        let unsaved = self.unsaved.take();
        let mut events = Vec::new();
        for (client_id, entry) in &unsaved.events {
            events.push(entry.shown(client_id));
        }
        events.extend(unsaved.counts().filter_map(|counted| self.row_of(counted)));
        StoredClientEvents {
            events,
            forgotten_ms: on_calendar(unsaved.forgotten_ms),
        }
    }

    fn row_of(&self, counted: &Counted) -> Option<ClientEvent> {
        let at_ms = on_calendar(counted.at_ms);
        let details = match counted.fate {
            Fate::Lost(reason) => ClientEvent {
                client_id: counted.client_id.to_string(),
                kind: Kind::MessagesLost.into(),
                reason: reason.name().to_owned(),
                topics: Vec::from_iter((!counted.topic.is_empty()).then(|| counted.topic.clone())),
                last_at_ms: at_ms,
                ..ClientEvent::default()
            },
            Fate::Denied(kind) => {
                let denials = self.get(&counted.client_id)?.denials.as_ref()?;
                let mut events = denials.events(&counted.client_id);
                events.find(|event| event.kind() == kind)?
            }
        };
        Some(ClientEvent {
            count: counted.messages,
            first_at_ms: at_ms.min(details.last_at_ms),
            ..details
        })
    }
}

/// Puts stand-ins in the place of the tokens in a batch.
pub fn without_tokens(mut batch: StoredClientEvents) -> StoredClientEvents {
    batch.events.iter_mut().for_each(hide_tokens);
    batch
}

fn entry_of(event: ClientEvent) -> Entry {
    let code = event.reason_code.and_then(|code| u8::try_from(code).ok());
    let kind = event.kind();
    Entry {
        code: code.and_then(ReasonCode::from_byte),
        username: (!event.username.is_empty()).then(|| event.username.into()),
        address: event.ip_address.parse().ok(),
        topics: event.topics.into_iter().map(Into::into).collect(),
        count: u32::try_from(event.count).unwrap_or(u32::MAX),
        first_ms: from_calendar(event.first_at_ms),
        ..Entry::new(kind, event.reason, from_calendar(event.last_at_ms))
    }
}

fn rows_of(record: &Record) -> Vec<ClientEvent> {
    let entries = record.entries.iter();
    let mut rows = Vec::from_iter(entries.map(|entry| entry.shown(&record.client_id)));
    if record.forgotten_ms > 0 {
        rows.push(ClientEvent {
            client_id: record.client_id.to_string(),
            last_at_ms: on_calendar(record.forgotten_ms),
            ..ClientEvent::default()
        });
    }
    rows
}

/// Folds the repeats among rows that are in the order of their writing, and leaves out the rows that have ended before
/// `since_ms`. Beyond `bytes_max`, the largest class of clients loses its least recently active one.
pub fn folded(stored: StoredClientEvents, since_ms: u64, bytes_max: usize) -> StoredClientEvents {
    let mut records = BTreeMap::<String, Record>::new();
    for event in stored.events {
        if event.last_at_ms < since_ms {
            continue;
        }
        let record = records
            .entry(event.client_id.clone())
            .or_insert_with_key(|client_id| Record::new(client_id.as_str().into(), 0));
        if event.kind() == Kind::Unspecified {
            record.forgotten_ms = record.forgotten_ms.max(from_calendar(event.last_at_ms));
        } else {
            record.add(entry_of(event));
        }
    }
    let mut records = Vec::from_iter(records.into_values());
    records.sort_by_key(|record| Reverse(record.last_ms()));
    let mut classes: [ClassRows; Class::COUNT] = Default::default();
    for record in records {
        classes[record.class() as usize].push(rows_of(&record));
    }
    let mut forgotten_ms = stored.forgotten_ms;
    while classes.iter().map(|class| class.bytes).sum::<usize>() > bytes_max
        && let Some(largest) = classes.iter_mut().max_by_key(|class| class.bytes)
        && let Some(rows) = largest.clients.pop()
    {
        largest.bytes -= bytes_of(&rows);
        forgotten_ms = (rows.iter().map(|row| row.last_at_ms)).fold(forgotten_ms, u64::max);
    }
    let clients = classes.into_iter().flat_map(|class| class.clients);
    StoredClientEvents {
        events: clients.flatten().collect(),
        forgotten_ms,
    }
}

/// The rows of the clients of one class, the most recently active client first.
#[derive(Default)]
struct ClassRows {
    clients: Vec<Vec<ClientEvent>>,
    bytes: usize,
}

impl ClassRows {
    fn push(&mut self, rows: Vec<ClientEvent>) {
        self.bytes += bytes_of(&rows);
        self.clients.push(rows);
    }
}

fn bytes_of(rows: &[ClientEvent]) -> usize {
    rows.iter()
        .map(|row| row.encoded_len() + ROW_HEAD_BYTES)
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn row(client_id: &str, kind: Kind, detail: &str, hour: u64) -> ClientEvent {
        let mut entry = Entry::new(kind, "expired", hour * HOUR_MS);
        match kind {
            Kind::MessagesLost => entry.topics = [detail.into()].into(),
            _ => entry.address = detail.parse().ok(),
        }
        entry.shown(client_id)
    }

    fn fold(events: Vec<ClientEvent>, since_hour: u64, bytes_max: usize) -> StoredClientEvents {
        let stored = StoredClientEvents {
            events,
            forgotten_ms: 0,
        };
        folded(stored, since_hour * HOUR_MS, bytes_max)
    }

    #[test]
    fn losses_have_one_row_for_each_reason_with_the_last_topic() {
        let rows = (1..=50).map(|hour| row("c", Kind::MessagesLost, &format!("t/{hour}"), hour));
        let [only] = &fold(rows.collect(), 11, usize::MAX).events[..] else {
            panic!("not one row");
        };
        assert_eq!((only.count, only.first_at_ms), (40, 11 * HOUR_MS));
        assert_eq!(only.topics, ["t/50"]);
    }

    #[test]
    fn the_address_of_one_login_outlasts_the_routine() {
        let mut rows = vec![row("c", Kind::Connected, "192.0.2.9", 1)];
        rows.extend((2..100).map(|hour| row("c", Kind::Connected, "10.0.0.1", hour)));
        let events = fold(rows, 0, usize::MAX).events;
        assert_eq!((&*events[0].ip_address, events[0].count), ("192.0.2.9", 1));
        assert_eq!(events.iter().map(|event| event.count).sum::<u64>(), 99);
    }

    #[test]
    fn guessers_displace_no_device_from_a_full_file() {
        let mut rows = vec![row("meter", Kind::Connected, "10.0.0.1", 1)];
        let guesses = (2..2_000).map(|hour| row(&format!("guess-{hour}"), Kind::Refused, "", hour));
        rows.extend(guesses);
        let kept = fold(rows, 0, 10_000);
        assert!(kept.encoded_len() <= 10_000 && kept.forgotten_ms > 1_000 * HOUR_MS);
        let has = |client_id| kept.events.iter().any(|event| event.client_id == client_id);
        assert!(has("meter") && has("guess-1999") && !has("guess-2"));
    }
}
