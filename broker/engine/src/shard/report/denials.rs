//! The messages of each client that access rules have denied, for its page and for the doctor.
//!
//! A record outlives the connection, because many devices connect for one message. A client without a denial has none.

use super::{Reports, tail::named};
use crate::{
    clock::CoarseClock,
    metrics::counters::ShardCounters,
    shard::{
        connection::state::{Connection, ConnectionId},
        sessions::{SessionEntry, Sessions},
    },
};
use raftmq_mqtt::publication::Publication;
use raftmq_proto::v1::ClientDenial;
use raftmq_telemetry::{
    clock::on_calendar,
    counters::Metric,
    event::{Event, EventKind, TraceStep},
};
use rustc_hash::FxHashMap;
use std::sync::Arc;

/// The memory of one shard's records. Beyond it, further clients are only counted until the oldest records have gone.
const BYTES_MAX: usize = 1 << 20;
/// A record keeps this much of its topic, and of its rule.
const TEXT_BYTES_MAX: usize = 256;
/// The memory of a record beside its client identifier.
const RECORD_BYTES: usize = size_of::<Denial>() + 2 * TEXT_BYTES_MAX + 32;
/// A record stays for this long after its last denial.
const KEPT_MS: u64 = 3_600_000;
/// The doctor hears of it for this long.
const RECENT_MS: u64 = 300_000;
/// Each second, earlier messages lose weight by this factor. They have half of it after 30 s.
const DECAY: f64 = 0.977;
/// So many earlier messages of a connection count against its first denial. One stray message is then no finding.
const EARLIER_MAX: u64 = 2;

const OF_SUBSCRIBER: &str = "the rules do not let the client receive the topic";
const OF_READER: &str =
    "a reader of a stream must also be allowed to subscribe to each topic, and to receive it";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::shard) enum Action {
    Publish = 0,
    Receive = 1,
}

impl Action {
    fn name(self) -> &'static str {
        ["publish", "receive"][self as usize]
    }

    fn count_of(self, connection: &Connection) -> u64 {
        <[u64; 2]>::from(connection.messages())[self as usize]
    }
}

/// Messages with one topic that were denied just now.
pub(in crate::shard) struct Denied<'a> {
    pub action: Action,
    pub topic: &'a str,
    /// `None`: as in the record.
    pub rule: Option<&'a str>,
    pub publisher: &'a str,
    pub count: u64,
}

impl<'a> Denied<'a> {
    pub fn of_publisher(topic: &'a str, rule: Option<&'a str>) -> Self {
        Denied {
            action: Action::Publish,
            topic,
            rule,
            publisher: "",
            count: 1,
        }
    }

    pub fn of_subscriber(message: &Publication<'a>) -> Self {
        Denied {
            action: Action::Receive,
            publisher: message.publisher,
            ..Denied::of_publisher(message.topic, Some(OF_SUBSCRIBER))
        }
    }

    pub fn of_reader(message: &Publication<'a>) -> Self {
        Denied {
            rule: Some(OF_READER),
            ..Denied::of_subscriber(message)
        }
    }
}

#[derive(Default)]
struct Denial {
    count: u64,
    topic: String,
    rule: String,
    at_ms: u64,
    /// The weights of the recent messages.
    denied: f64,
    passed: f64,
    /// The connection's count of messages, as far as the weights have them.
    weighed: Option<(ConnectionId, u64)>,
}

impl Denial {
    fn unweighed(&self, action: Action, connection: &Connection) -> u64 {
        let own = self.weighed.filter(|(id, _)| *id == connection.id);
        action
            .count_of(connection)
            .saturating_sub(own.map_or(0, |(_, count)| count))
    }

    fn weigh(&mut self, action: Action, connection: &Connection) {
        self.passed += self.unweighed(action, connection) as f64;
        self.weighed = Some((connection.id, action.count_of(connection)));
    }

    fn shown(&self, client_id: &str, action: Action) -> ClientDenial {
        ClientDenial {
            client_id: cut(client_id).to_owned(),
            action: action.name().to_owned(),
            count: self.count,
            topic: self.topic.clone(),
            reason: self.rule.clone(),
            at_ms: on_calendar(self.at_ms),
            is_of_stream: self.rule == OF_READER,
        }
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// The records of one shard.
#[derive(Default)]
pub(in crate::shard) struct Denials {
    /// By [`Action`].
    records: [FxHashMap<Arc<str>, Denial>; 2],
    bytes: usize,
    has_overflowed: bool,
}

const ACTIONS: [Action; 2] = [Action::Publish, Action::Receive];

impl Denials {
    /// Whether the client's record has the rule for a PUBLISH on this topic.
    pub fn has_publish(&self, client_id: &str, topic: &str) -> bool {
        let known = self.records[Action::Publish as usize].get(client_id);
        known.is_some_and(|it| it.topic == topic)
    }

    fn add(&mut self, entry: &SessionEntry, denied: &Denied<'_>, now_ms: u64) -> Option<&Denial> {
        let (action, connection) = (denied.action, entry.connection.as_deref());
        let records = &mut self.records[action as usize];
        if !records.contains_key(&entry.client_id) {
            let bytes = self.bytes + RECORD_BYTES + entry.client_id.len();
            self.has_overflowed |= bytes > BYTES_MAX;
            self.bytes = Some(bytes).filter(|bytes| *bytes <= BYTES_MAX)?;
            let weighed =
                connection.map(|it| (it.id, action.count_of(it).saturating_sub(EARLIER_MAX)));
            records.insert(
                entry.client_id.clone(),
                Denial {
                    weighed,
                    ..Denial::default()
                },
            );
        }
        let record = records.get_mut(&entry.client_id)?;
        if let Some(connection) = connection {
            record.weigh(action, connection);
        }
        // The connection counts a denied PUBLISH, too.
        if let (Action::Publish, Some((_, weighed))) = (action, &mut record.weighed) {
            *weighed += denied.count;
        }
        (record.count, record.at_ms) = (record.count + denied.count, now_ms);
        record.denied += denied.count as f64;
        cut(denied.topic).clone_into(&mut record.topic);
        if let Some(rule) = denied.rule {
            cut(rule).clone_into(&mut record.rule);
        }
        Some(record)
    }

    /// Weighs the last messages of a connection that has ended.
    pub fn connection_ended(&mut self, client_id: &str, connection: &Connection) {
        for (records, action) in self.records.iter_mut().zip(ACTIONS) {
            if let Some(record) = records.get_mut(client_id) {
                record.weigh(action, connection);
            }
        }
    }

    /// Call it every second.
    pub fn age(&mut self, sessions: &Sessions, now_ms: u64) {
        let mut oldest_ms = now_ms.saturating_sub(KEPT_MS);
        if std::mem::take(&mut self.has_overflowed) {
            let all = self.records.iter().flat_map(FxHashMap::values);
            let mut times = Vec::from_iter(all.map(|it| it.at_ms));
            times.sort_unstable();
            oldest_ms = oldest_ms.max(times.get(times.len() / 4).copied().unwrap_or(0));
        }
        for (records, action) in self.records.iter_mut().zip(ACTIONS) {
            for (client_id, _) in records.extract_if(|_, it| it.at_ms <= oldest_ms) {
                self.bytes -= RECORD_BYTES + client_id.len();
            }
            for (client_id, record) in records {
                (record.denied, record.passed) = (record.denied * DECAY, record.passed * DECAY);
                let entry = sessions.of_client(client_id);
                if let Some(connection) = entry.and_then(|it| it.connection.as_deref()) {
                    record.weigh(action, connection);
                }
            }
        }
    }

    pub fn of_client(&self, client_id: &str) -> Vec<ClientDenial> {
        let all = self.records.iter().zip(ACTIONS);
        all.filter_map(|(records, action)| Some(records.get(client_id)?.shown(client_id, action)))
            .collect()
    }

    /// The clients whose recent messages were mostly denied: at most `count` of each action, with the most denials.
    pub fn mostly_denied(
        &self,
        sessions: &Sessions,
        now_ms: u64,
        count: usize,
    ) -> Vec<ClientDenial> {
        let mut found = Vec::new();
        for (records, action) in self.records.iter().zip(ACTIONS) {
            let mut worst = Vec::from_iter(records.iter().filter(|(client_id, record)| {
                let connection = sessions
                    .of_client(client_id)
                    .and_then(|it| it.connection.as_deref());
                let later = connection.map_or(0, |it| record.unweighed(action, it));
                now_ms.saturating_sub(record.at_ms) < RECENT_MS
                    && record.denied > record.passed + later as f64
            }));
            worst.sort_by_key(|(client_id, it)| {
                (
                    it.rule == OF_SUBSCRIBER,
                    std::cmp::Reverse(it.count),
                    *client_id,
                )
            });
            found.extend(
                worst
                    .iter()
                    .take(count)
                    .map(|(id, it)| it.shown(id, action)),
            );
        }
        found
    }
}

impl Reports {
    /// Reports denied messages to the counters, the client's record, `/tail` and traces.
    #[cold]
    #[inline(never)]
    pub(in crate::shard) fn count_denied(
        &mut self,
        entry: &SessionEntry,
        denied: Denied<'_>,
        counters: &ShardCounters,
        clock: &CoarseClock,
    ) {
        let Denied {
            action,
            topic,
            count,
            ..
        } = denied;
        if action == Action::Receive {
            counters.add(Metric::MessagesWithheld, count);
        }
        let record = self.denials.add(entry, &denied, clock.steady_ms());
        if !self.events.is_heard() {
            return;
        }
        let rule = denied
            .rule
            .or(record.map(|it| &*it.rule))
            .unwrap_or_default();
        let client = || named(&entry.client_id, entry.connection.as_deref());
        self.drops
            .add(&entry.client_id, Some(topic), action.name(), count, || {
                Event {
                    node_id: self.node_id,
                    at_ms: clock.calendar_ms(),
                    client: client(),
                    kind: EventKind::Denied {
                        action: action.name().into(),
                        topic: topic.to_owned(),
                        reason: rule.to_owned(),
                        count,
                    },
                }
            });
        if action == Action::Receive && self.events.is_tracing() {
            let step = TraceStep {
                step: "withheld".into(),
                topic: Some(topic.to_owned()),
                publisher: Some(denied.publisher.to_owned()),
                detail: rule.to_owned(),
                payload: None,
            };
            self.events.trace(self.node_id, client(), step);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::testing::limits;
    use raftmq_mqtt::session::Session;

    #[test]
    fn the_records_are_bounded_and_the_oldest_make_room() {
        let (mut denials, sessions) = (Denials::default(), Sessions::default());
        let topic = "t".repeat(60_000);
        let deny = |denials: &mut Denials, number: u64| {
            let session = Session::new(limits());
            let entry = SessionEntry::new(format!("c{number}").into(), session);
            let denied = Denied::of_publisher(&topic, Some("a rule"));
            denials.add(&entry, &denied, KEPT_MS + number).is_some()
        };
        let kept = (1..10_000)
            .take_while(|number| deny(&mut denials, *number))
            .count();
        assert!(
            (1000..2000).contains(&kept) && denials.bytes <= BYTES_MAX,
            "{kept}"
        );
        assert_eq!(denials.of_client("c1")[0].topic.len(), TEXT_BYTES_MAX);
        denials.age(&sessions, KEPT_MS + 10_000);
        assert!(denials.of_client("c1").is_empty() && deny(&mut denials, 10_000));
        assert_eq!(
            denials.mostly_denied(&sessions, KEPT_MS + 10_000, 5).len(),
            5
        );
        assert!(
            denials
                .mostly_denied(&sessions, KEPT_MS + 10_000 + RECENT_MS, 5)
                .is_empty()
        );
        denials.age(&sessions, 3 * KEPT_MS);
        assert_eq!(denials.bytes, 0);
    }
}
