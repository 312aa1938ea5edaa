//! The messages of each client that access rules have denied, for its page and for the doctor.
//!
//! They are a part of its history, because many devices connect for one message.

use super::{
    Reports,
    history::{
        History,
        record::{Kind, Record, cut},
        unsaved::Fate,
    },
};
use crate::{
    node::{clock::CoarseClock, metrics::counters::ShardCounters},
    session::{
        connection::{Connection, ConnectionId, named},
        entries::{SessionEntry, Sessions},
    },
};
use raftmq_mqtt::publication::Publication;
use raftmq_proto::v1::{ClientDenial, ClientEvent};
use raftmq_telemetry::{
    clock::on_calendar,
    counters::Metric,
    event::{Event, EventKind, TraceStep},
};
use std::cmp::Reverse;

/// The most clients that a shard names to the doctor.
const NAMED_MAX: usize = 16;
/// The row of a client shows a denial for this long.
const KEPT_MS: u64 = 3_600_000;
/// The doctor hears of it for this long.
const RECENT_MS: u64 = 300_000;
/// Earlier messages lose weight with this time constant. They have half of it after 30 s.
const DECAY_MS: f64 = 43_000.0;
/// So many earlier messages of a connection count against its first denial. One stray message is then no finding.
const EARLIER_MAX: u64 = 2;

const OF_SUBSCRIBER: &str = "the rules do not let the client receive the topic";
const OF_READER: &str =
    "a reader of a stream must also be allowed to subscribe to each topic, and to receive it";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Publish = 0,
    Receive = 1,
}

impl Action {
    fn name(self) -> &'static str {
        ["publish", "receive"][self as usize]
    }

    fn kind(self) -> Kind {
        [Kind::PublishDenied, Kind::ReceiveDenied][self as usize]
    }

    fn count_of(self, connection: &Connection) -> u64 {
        <[u64; 2]>::from(connection.messages())[self as usize]
    }
}

/// Messages with one topic that were denied just now.
pub(crate) struct Denied<'a> {
    pub action: Action,
    pub topic: &'a str,
    /// `None`: as in the record.
    pub rule: Option<&'a str>,
    pub publisher: &'a str,
    pub count: u64,
    pub is_of_stream: bool,
}

impl<'a> Denied<'a> {
    pub fn of_publisher(topic: &'a str, rule: Option<&'a str>) -> Self {
        Denied {
            action: Action::Publish,
            topic,
            rule,
            publisher: "",
            count: 1,
            is_of_stream: false,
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
            is_of_stream: true,
            ..Denied::of_subscriber(message)
        }
    }
}

#[derive(Default)]
struct Denial {
    count: u64,
    topic: String,
    rule: String,
    is_of_stream: bool,
    first_ms: u64,
    at_ms: u64,
    weights: Weights,
}

/// The weights of the recent messages at `at_ms`.
#[derive(Clone, Copy, Default)]
struct Weights {
    denied: f64,
    passed: f64,
    at_ms: u64,
    /// The connection's count of messages, as far as the weights have them.
    weighed: Option<(ConnectionId, u64)>,
}

impl Weights {
    /// Adds the connection's further messages, as if they were spread evenly over the time since `at_ms`.
    fn at(self, action: Action, connection: Option<&Connection>, now_ms: u64) -> Weights {
        let age = now_ms.saturating_sub(self.at_ms) as f64 / DECAY_MS;
        let decay = (-age).exp();
        let mean_decay = if age > 0.0 { (1.0 - decay) / age } else { 1.0 };
        let weighed = connection.map(|connection| (connection.id, action.count_of(connection)));
        let further = match (self.weighed, weighed) {
            (Some((known, before)), Some((id, count))) if known == id => {
                count.saturating_sub(before)
            }
            _ => weighed.map_or(0, |(_, count)| count),
        };
        Weights {
            denied: self.denied * decay,
            passed: self.passed * decay + further as f64 * mean_decay,
            at_ms: now_ms,
            weighed,
        }
    }
}

impl Denial {
    fn shown(&self, client_id: &str, action: Action) -> ClientDenial {
        ClientDenial {
            client_id: cut(client_id).into_owned(),
            action: action.name().to_owned(),
            count: self.count,
            topic: self.topic.clone(),
            reason: self.rule.clone(),
            at_ms: on_calendar(self.at_ms),
            is_of_stream: self.is_of_stream,
        }
    }
}

/// The denied messages of one client, by [`Action`].
#[derive(Default)]
pub(crate) struct Denials([Denial; 2]);

const ACTIONS: [Action; 2] = [Action::Publish, Action::Receive];

impl Denials {
    fn each(&self) -> impl Iterator<Item = (&Denial, Action)> {
        self.0
            .iter()
            .zip(ACTIONS)
            .filter(|(denial, _)| denial.count > 0)
    }

    fn add(&mut self, connection: Option<&Connection>, denied: &Denied<'_>, now_ms: u64) {
        let action = denied.action;
        let denial = &mut self.0[action as usize];
        if denial.count == 0 {
            denial.first_ms = now_ms;
        }
        if denial.count == 0 || now_ms.saturating_sub(denial.at_ms) >= RECENT_MS {
            let weighed = connection.map(|connection| {
                (
                    connection.id,
                    action.count_of(connection).saturating_sub(EARLIER_MAX),
                )
            });
            denial.weights = Weights {
                weighed,
                at_ms: now_ms,
                ..Weights::default()
            };
        }
        denial.weights = denial.weights.at(action, connection, now_ms);
        // The connection counts a denied PUBLISH, too.
        if let (Action::Publish, Some((_, weighed))) = (action, &mut denial.weights.weighed) {
            *weighed += denied.count;
        }
        denial.weights.denied += denied.count as f64;
        denial.count += denied.count;
        denial.at_ms = now_ms;
        denial.is_of_stream = denied.is_of_stream;
        cut(denied.topic).as_ref().clone_into(&mut denial.topic);
        if let Some(rule) = denied.rule {
            cut(rule).as_ref().clone_into(&mut denial.rule);
        }
    }

    /// Weighs the last messages of a connection that has ended.
    pub fn weigh(&mut self, connection: &Connection, now_ms: u64) {
        for (denial, action) in self.0.iter_mut().zip(ACTIONS) {
            denial.weights = denial.weights.at(action, Some(connection), now_ms);
        }
    }

    pub fn last_ms(&self) -> u64 {
        self.0[0].at_ms.max(self.0[1].at_ms)
    }

    pub fn bytes(&self) -> usize {
        let texts = self
            .0
            .iter()
            .map(|denial| denial.topic.capacity() + denial.rule.capacity());
        size_of::<Self>() + texts.sum::<usize>()
    }

    pub fn of_last_hour(&self, client_id: &str, now_ms: u64) -> Vec<ClientDenial> {
        let kept = self
            .each()
            .filter(|(denial, _)| denial.at_ms + KEPT_MS > now_ms);
        kept.map(|(denial, action)| denial.shown(client_id, action))
            .collect()
    }

    pub fn events(&self, client_id: &str) -> impl Iterator<Item = ClientEvent> {
        self.each().map(move |(denial, action)| ClientEvent {
            client_id: cut(client_id).into_owned(),
            kind: action.kind().into(),
            count: denial.count,
            first_at_ms: on_calendar(denial.first_ms),
            last_at_ms: on_calendar(denial.at_ms),
            reason: denial.rule.clone(),
            topics: vec![denial.topic.clone()],
            ..ClientEvent::default()
        })
    }
}

/// The worst of the clients whose recent messages were mostly denied.
pub(crate) fn mostly_denied<'r>(
    records: impl Iterator<Item = &'r Record>,
    sessions: &Sessions,
    now_ms: u64,
) -> Vec<ClientDenial> {
    let mut found = Vec::new();
    for record in records {
        for (denial, action) in record.denials.iter().flat_map(|denials| denials.each()) {
            let entry = sessions.of_client(&record.client_id);
            let connection = entry.and_then(|entry| entry.connection.as_deref());
            let weights = denial.weights.at(action, connection, now_ms);
            if denial.at_ms + RECENT_MS > now_ms && weights.denied > weights.passed {
                found.push((&record.client_id, denial, action));
            }
        }
    }
    found.sort_by_key(|&(client_id, denial, action)| {
        let is_minor = action == Action::Receive && !denial.is_of_stream;
        (is_minor, Reverse(denial.count), client_id)
    });
    let worst = found.into_iter().take(NAMED_MAX);
    worst
        .map(|(client_id, denial, action)| denial.shown(client_id, action))
        .collect()
}

fn denial_of<'h>(history: &'h History, client_id: &str, action: Action) -> Option<&'h Denial> {
    Some(&history.get(client_id)?.denials.as_ref()?.0[action as usize])
}

impl Reports {
    /// Whether the client's record has the rule for a PUBLISH on this topic.
    pub(crate) fn has_denied_publish(&self, client_id: &str, topic: &str) -> bool {
        denial_of(&self.history, client_id, Action::Publish)
            .is_some_and(|denial| denial.topic == topic)
    }

    /// Reports denied messages to the counters, the client's record, `/tail` and traces.
    #[cold]
    #[inline(never)]
    pub(crate) fn count_denied(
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
        self.history.change(&entry.client_id, |record| {
            let denials = record.denials.get_or_insert_default();
            denials.add(entry.connection.as_deref(), &denied, clock.steady_ms());
        });
        let fate = Fate::Denied(action.kind());
        self.history
            .unsaved
            .count(&entry.client_id, fate, "", count);
        if !self.events.is_heard() {
            return;
        }
        let record = denial_of(&self.history, &entry.client_id, action);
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
    use crate::observe::history::record::Class;

    #[test]
    fn the_doctor_hears_of_a_denial_for_minutes_and_the_history_keeps_it() {
        let mut history = History::default();
        let topic = "t".repeat(60_000);
        history.change(&"c".into(), |record| {
            let denials = record.denials.get_or_insert_default();
            denials.add(None, &Denied::of_publisher(&topic, Some("a rule")), 1);
            assert!(denials.bytes() < 1_000);
            assert_eq!(denials.of_last_hour("c", KEPT_MS).len(), 1);
            assert_eq!(denials.of_last_hour("c", KEPT_MS + 1), []);
            assert_eq!(denials.events("c").count(), 1);
        });
        let named = |now_ms| {
            mostly_denied(
                history.newest(Class::Troubled),
                &Sessions::default(),
                now_ms,
            )
            .len()
        };
        assert_eq!([RECENT_MS, RECENT_MS + 1].map(named), [1, 0]);
    }
}
