//! Reports events of the shard's clients to the node's event listeners, such as `/tail`.
//!
//! The shard builds an event only while there is a listener.

use super::{Reporter, Reports, history::unsaved::Fate};
use crate::{
    node::{events::DropTally, metrics::counters::loss_reason},
    session::{
        connection::{Connection, named},
        entries::SessionKey,
    },
};
use raftmq_mqtt::{
    codec::{ReasonCode, Version},
    session::DropReason,
};
use raftmq_plugin_api::{NoticeKind, What};
use raftmq_proto::v1;
use raftmq_telemetry::{
    counters::LossReason,
    event::{ClaimName, Event, EventClient, EventKind},
};

impl Reporter<'_> {
    #[inline(always)]
    pub(crate) fn is_heard(&self) -> bool {
        self.reports.events.is_heard()
    }

    fn event(&self, client: EventClient, kind: EventKind) -> Event {
        Event {
            node_id: self.reports.node_id,
            at_ms: self.clock.calendar_ms(),
            client,
            kind,
        }
    }

    fn tell(&self, client: EventClient, kind: EventKind) {
        self.reports.events.tell(self.event(client, kind));
    }

    /// The client to name in an event. Returns `None` if there is no event listener or no such session entry.
    fn client_of(&self, key: SessionKey) -> Option<EventClient> {
        if !self.is_heard() {
            return None;
        }
        let entry = self.sessions.get(key)?;
        Some(named(&entry.client_id, entry.connection.as_deref()))
    }

    pub(crate) fn report_connected(
        &mut self,
        key: SessionKey,
        version: Version,
        session_present: bool,
    ) {
        self.record_connected(key, session_present);
        let Some(client) = self.client_of(key) else {
            return;
        };
        let kind = EventKind::Connected {
            protocol_version: version.level(),
            session_present,
            epoch: self
                .sessions
                .get(key)
                .map_or(0, |entry| entry.ownership.epoch()),
        };
        self.tell(client, kind);
    }

    /// `connection` is already detached from its session entry.
    pub(crate) fn report_disconnected(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        reason: &str,
        reason_code: Option<ReasonCode>,
    ) {
        self.record_disconnected(key, connection, reason, reason_code);
        if self.reports.is_reported_by_others {
            return;
        }
        self.notify_disconnected(key, connection, reason);
        if !self.is_heard() {
            return;
        }
        let Some(entry) = self.sessions.get(key) else {
            return;
        };
        let kind = EventKind::Disconnected {
            reason: reason.to_owned(),
            reason_code: reason_code.map(ReasonCode::byte),
        };
        self.tell(named(&entry.client_id, Some(connection)), kind);
    }

    /// Reports a takeover by another claim. Call this while the session entry still has the old connection.
    pub(crate) fn report_taken_over(&self, key: SessionKey, previous_epoch: u64, new: ClaimName) {
        let Some(client) = self.client_of(key).filter(|client| client.peer.is_some()) else {
            return;
        };
        let previous = ClaimName {
            node_id: self.reports.node_id,
            epoch: previous_epoch,
        };
        self.tell(client, EventKind::TakenOver { previous, new });
    }

    pub(crate) fn report_subscribed(&mut self, key: SessionKey, subscription: &v1::Subscription) {
        self.notify_about_filter(
            key,
            NoticeKind::SessionSubscribed,
            subscription,
            What::SessionSubscribed,
        );
        let Some(client) = self.client_of(key) else {
            return;
        };
        let kind = EventKind::Subscribed {
            filter: subscription.filter.clone(),
            share: share(&subscription.share),
            // The lower two bits of the options (MQTT 5 §3.8.3.1).
            qos: (subscription.options & 0b11) as u8,
        };
        self.tell(client, kind);
    }

    pub(crate) fn report_unsubscribed(
        &mut self,
        key: SessionKey,
        subscriptions: Vec<v1::Subscription>,
        existed: &[bool],
    ) {
        let ended = subscriptions.into_iter().zip(existed);
        for (subscription, _) in ended.filter(|(_, existed)| **existed) {
            self.notify_about_filter(
                key,
                NoticeKind::SessionUnsubscribed,
                &subscription,
                What::SessionUnsubscribed,
            );
            let Some(client) = self.client_of(key) else {
                continue;
            };
            let kind = EventKind::Unsubscribed {
                filter: subscription.filter,
                share: share(&subscription.share),
            };
            self.tell(client, kind);
        }
    }

    /// Reports messages that were dropped for a subscriber of this shard. `topic` is `None` if unknown.
    pub(crate) fn report_drops(
        &mut self,
        key: SessionKey,
        topic: Option<&str>,
        reason: DropReason,
        count: u64,
    ) {
        if let Some(client) = self.client_of(key) {
            self.note_drops(client, topic, drop_name(reason), count);
        }
    }

    /// Reports dropped messages of a client that may have no session on this shard.
    pub(crate) fn report_loss(
        &mut self,
        client_id: &str,
        topic: Option<&str>,
        reason: LossReason,
        count: u64,
    ) {
        self.reports.losses.add(client_id, reason, count);
        if self.is_heard() {
            let connection = self.sessions.of_client(client_id);
            let connection = connection.and_then(|entry| entry.connection.as_deref());
            let client = named(&client_id.into(), connection);
            self.note_drops(client, topic, reason.name(), count);
        }
    }

    fn note_drops(
        &mut self,
        client: EventClient,
        topic: Option<&str>,
        reason: &'static str,
        count: u64,
    ) {
        let mut drops = std::mem::take(&mut self.reports.drops);
        let client_id = client.client_id.clone();
        drops.add(&client_id, topic, reason, count, || {
            let kind = EventKind::Dropped {
                reason: reason.into(),
                topic: topic.map(str::to_owned),
                count,
            };
            self.event(client, kind)
        });
        self.reports.drops = drops;
    }

    /// Counts messages that were dropped from a session's queue.
    pub(crate) fn count_lost(
        &mut self,
        key: SessionKey,
        topic: Option<&str>,
        reason: DropReason,
        count: u64,
    ) {
        if let Some(entry) = self.sessions.get(key) {
            self.reports
                .count_lost(&entry.client_id, topic, reason, count);
        }
    }

    /// Passes the counts of lost messages to the node, for the log and the doctor. Runs once a second.
    pub(crate) fn hand_over_losses(&mut self) {
        if !self.reports.losses.is_empty() {
            let losses = self.reports.losses.take();
            self.reports.events.losses.add(&losses, self.clock.now);
        }
    }

    /// Has the node write the history, if that has news. Runs once a second.
    pub(crate) fn announce_history(&self) {
        if !self.reports.history.unsaved.is_empty() {
            self.reports.events.history_changed.notify_one();
        }
    }

    /// Reports the drops counted since the last call. Runs once a second.
    pub(crate) fn report_counted_drops(&mut self) {
        if self.reports.drops.is_empty() {
            return;
        }
        let (events, beyond) = DropTally::take(&mut self.reports.drops);
        for event in events {
            self.reports.events.tell(event);
        }
        if beyond > 0 {
            self.reports.events.lose(beyond);
        }
    }
}

fn share(group: &str) -> Option<String> {
    (!group.is_empty()).then(|| group.to_owned())
}

impl Reports {
    /// Counts losses for the client's history, the log and the doctor. QoS 0 messages for offline subscribers are only in
    /// the history: MQTT never promises these. `cold` keeps this function off the fast path of deliveries.
    #[cold]
    pub(crate) fn count_lost(
        &mut self,
        client_id: &str,
        topic: Option<&str>,
        reason: DropReason,
        count: u64,
    ) {
        self.record_loss(client_id, topic, loss_reason(reason), count);
        if reason != DropReason::Offline {
            self.losses.add(client_id, loss_reason(reason), count);
        }
    }

    /// Adds a loss to the history alone. An empty identifier stands for many subscribers of the topic.
    pub(crate) fn record_loss(
        &mut self,
        client_id: &str,
        topic: Option<&str>,
        reason: LossReason,
        count: u64,
    ) {
        if !client_id.is_empty() || topic.is_some() {
            let topic = topic.unwrap_or_default();
            (self.history.unsaved).count(client_id, Fate::Lost(reason), topic, count);
        }
    }
}

pub(crate) fn drop_name(reason: DropReason) -> &'static str {
    loss_reason(reason).name()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observe::reasons;
    use raftmq_config::Compatibility;
    use raftmq_plugin_api::worded;

    #[test]
    fn reasons_map_to_their_rmqtt_names() {
        for (reason, of_rmqtt) in [
            (reasons::of_end(ReasonCode::SessionTakenOver), "Kicked"),
            (
                reasons::of_end(ReasonCode::AdministrativeAction),
                "ByAdminKick",
            ),
            (drop_name(DropReason::QueueFull), "MessageQueueFull"),
            (drop_name(DropReason::Expired), "MessageExpiration"),
        ] {
            assert_eq!(worded(reason, Compatibility::Rmqtt), of_rmqtt, "{reason}");
        }
    }
}
