//! Reads the history of clients: for one client, and for one topic.

use crate::{
    node::{clock::CoarseClock, engine::Engine},
    observe::history::{
        record::{Entry, Kind, Record},
        stored::without_tokens,
    },
};
use raftmq_mqtt::topic::{self, SharedFilter};
use raftmq_proto::v1::{ClientEvent, ClientHistoryReply, StoredClientEvents};
use raftmq_telemetry::clock::{on_calendar, steady_ms};
use std::{cmp::Reverse, sync::Arc};

/// The records that a shard searches in one turn.
const SLICE_RECORDS: usize = 512;
/// The most former subscribers that a node names.
const FORMER_MAX: usize = 20;
/// A subscription has ended lately for this long.
const LATELY_MS: u64 = 24 * 3_600_000;

fn started_ms(clock: &CoarseClock) -> u64 {
    clock.steady_ms().saturating_sub(clock.since_start_ms())
}

impl Engine {
    /// The events that the files of the history lack, as those may have them. Each event comes once.
    pub async fn take_unsaved_history(&self) -> StoredClientEvents {
        let mut all = StoredClientEvents::default();
        for mailbox in &self.mailboxes {
            let asked = mailbox.ask(|shard| {
                // At a stop, no further patrol passes on the traffic of the closed connections.
                let now_ms = shard.clock.calendar_ms();
                shard.reports.hand_over_traffic(now_ms);
                shard.reports.history.take_unsaved()
            });
            let of_shard = asked.await.unwrap_or_default();
            all.events.extend(of_shard.events);
            all.forgotten_ms = all.forgotten_ms.max(of_shard.forgotten_ms);
        }
        without_tokens(all)
    }

    /// The entries with this user name in the memory of this node. `None`: the node stops.
    pub async fn user_history(&self, user: Arc<str>) -> Option<ClientHistoryReply> {
        let mut all = ClientHistoryReply::default();
        for mailbox in &self.mailboxes {
            for from in (0..).step_by(SLICE_RECORDS) {
                let user = Some(user.clone());
                let asked = mailbox.ask(move |shard| {
                    let history = &shard.reports.history;
                    let mut events = Vec::new();
                    for record in history.slice(from, SLICE_RECORDS).into_iter().flatten() {
                        let own = record.entries.iter().filter(|entry| entry.username == user);
                        events.extend(own.map(|entry| entry.shown(&record.client_id)));
                    }
                    let since_ms = started_ms(&shard.clock).max(history.evicted_ms());
                    (events, since_ms, history.slice(from, 0).is_none())
                });
                let (events, since_ms, is_last) = asked.await?;
                all.events.extend(events);
                all.complete_since_ms = all.complete_since_ms.max(on_calendar(since_ms));
                if is_last {
                    break;
                }
            }
        }
        Some(all)
    }

    /// The events of a client in the memory of this node. `None`: the node stops.
    pub async fn client_history(&self, client_id: String) -> Option<ClientHistoryReply> {
        let asked = self.mailbox_of(&client_id).ask(move |shard| {
            let history = &shard.reports.history;
            let mut events = Vec::new();
            if let Some(record) = history.get(&client_id) {
                events.extend(record.entries.iter().map(|entry| entry.shown(&client_id)));
                events.extend(
                    record
                        .denials
                        .iter()
                        .flat_map(|denials| denials.events(&client_id)),
                );
            }
            let forgotten_ms = history.forgotten_ms(&client_id);
            let complete_since_ms = on_calendar(started_ms(&shard.clock).max(forgotten_ms));
            ClientHistoryReply {
                events,
                complete_since_ms,
            }
        });
        asked.await
    }

    /// The latest subscriptions to a topic that have ended or were refused, of clients that do not get the topic now.
    /// `None`: the node stops.
    pub async fn former_subscribers(&self, topic: &Arc<str>) -> Option<Vec<ClientEvent>> {
        let since_ms = steady_ms().saturating_sub(LATELY_MS);
        let mut found = Vec::new();
        for mailbox in &self.mailboxes {
            for from in (0..).step_by(SLICE_RECORDS) {
                let name = topic.clone();
                let asked = mailbox.ask(move |shard| {
                    let records = shard.reports.history.slice(from, SLICE_RECORDS)?;
                    Some(Vec::from_iter(
                        records.filter_map(|record| last_end(record, &name)),
                    ))
                });
                let Some(ends) = asked.await? else { break };
                found.extend(ends.into_iter().filter(|(client_id, entry)| {
                    entry.last_ms >= since_ms && !self.subscribes_to(client_id, topic)
                }));
                found.sort_by_key(|(_, entry)| Reverse(entry.last_ms));
                found.truncate(FORMER_MAX);
            }
        }
        Some(
            found
                .iter()
                .map(|(client_id, entry)| entry.shown(client_id))
                .collect(),
        )
    }

    /// Whether the client has a subscription to this topic now.
    pub fn subscribes_to(&self, client_id: &str, name: &str) -> bool {
        let table = self.store.table().read();
        table.session(client_id).is_some_and(|session| {
            let mut subscriptions = session.subscriptions().into_iter();
            subscriptions.any(|subscription| topic::matches(&subscription.filter, name))
        })
    }
}

/// The client's latest entry with a filter for this topic, and only with that filter.
fn last_end(record: &Record, name: &str) -> Option<(Arc<str>, Entry)> {
    record.entries.iter().rev().find_map(|entry| {
        let filter = entry.topics.iter().find(|filter| match entry.kind {
            // The filter is as the client wrote it.
            Kind::SubscriptionRefused => {
                SharedFilter::parse(filter).is_ok_and(|parsed| topic::matches(parsed.filter, name))
            }
            _ => topic::matches(filter, name),
        })?;
        let mut entry = entry.clone();
        entry.topics = [filter.clone()].into();
        Some((record.client_id.clone(), entry))
    })
}
