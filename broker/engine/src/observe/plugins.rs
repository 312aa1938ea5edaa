//! Notifies plugins about the shard's clients and their messages.
//!
//! The shard builds a notice only if a plugin wants it. Otherwise the cost is one comparison. The notices of a turn are
//! handed over together at its end.

use super::{Reporter, tail::drop_name};
use crate::session::{
    connection::{Connection, named},
    entries::{SessionEntry, SessionKey},
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode, SubscriptionIdentifier, SubscriptionOptions},
    publication::Publication,
    session::{DropReason, Session, Waiting},
    topic,
};
use raftmq_net::connect_request::ConnectRequest;
use raftmq_plugin_api::{Copied, Introduction, Notice, NoticeKind, NoticedMessage, What};
use raftmq_proto::v1;
use raftmq_telemetry::event::EventClient;
use std::{net::SocketAddr, sync::Arc};

/// This many collected notices are handed over at once, before the turn ends.
const NOTICES_MAX: usize = 1024;

/// One copy of a message that was sent to a subscriber, or queued for it.
#[derive(Clone, Copy)]
pub(crate) struct SentCopy {
    pub to: SessionKey,
    /// 0 if the copy has no packet identifier.
    pub packet_id: u16,
    pub qos: QoS,
    pub retain: bool,
}

impl Reporter<'_> {
    #[inline(always)]
    pub(crate) fn wants(&self, kind: NoticeKind) -> bool {
        self.extensions.listeners.have(kind)
    }

    /// Whether a plugin wants notices of this kind for this topic.
    #[inline(always)]
    pub(crate) fn wants_about(&self, kind: NoticeKind, topic: &str) -> bool {
        self.extensions.listeners.want(kind, Some(topic))
    }

    fn note(&mut self, client: Option<EventClient>, what: What) {
        let notice = Notice {
            node_id: self.reports.node_id,
            at_ms: self.clock.calendar_ms(),
            client,
            what,
        };
        self.push_notice(notice);
    }

    /// Collects a notice for the end of the turn.
    pub(crate) fn push_notice(&mut self, notice: Notice) {
        self.reports.notices.push(Arc::new(notice));
        if self.reports.notices.len() >= NOTICES_MAX {
            self.hand_over_notices();
        }
        self.output.wake();
    }

    /// Hands the collected notices to the plugins.
    #[inline(always)]
    pub(crate) fn hand_over_notices(&mut self) {
        if self.reports.notices.is_empty() {
            return;
        }
        self.extensions.listeners.notify(&self.reports.notices);
        self.reports.notices.clear();
    }

    pub(crate) fn notify_connect(&mut self, request: &ConnectRequest, peer: SocketAddr) {
        if self.wants(NoticeKind::ClientConnect) {
            let client = Some(introduced(request, peer));
            self.note(client, What::Connect(introduction(request)));
        }
    }

    pub(crate) fn notify_connack(
        &mut self,
        request: &ConnectRequest,
        peer: SocketAddr,
        reason: ReasonCode,
    ) {
        if self.wants(NoticeKind::ClientConnack) {
            let client = Some(introduced(request, peer));
            self.note(client, What::Connack(introduction(request), reason));
        }
    }

    pub(crate) fn notify_connected(
        &mut self,
        request: &ConnectRequest,
        peer: SocketAddr,
        epoch: u64,
        session_present: bool,
    ) {
        self.report_if_lost(&request.client_id);
        if self.wants(NoticeKind::ClientConnected) {
            let introduction = introduction(request);
            let what = What::Connected {
                introduction,
                epoch,
                session_present,
                user_properties: request.user_properties.clone(),
            };
            self.note(Some(introduced(request, peer)), what);
        }
    }

    /// `connection` is already detached from its session entry.
    pub(super) fn notify_disconnected(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        reason: &str,
    ) {
        if !self.wants(NoticeKind::ClientDisconnected) {
            return;
        }
        if let Some(entry) = self.sessions.get(key) {
            let client = named(&entry.client_id, Some(connection));
            let (epoch, reason) = (entry.ownership.epoch(), reason.to_owned());
            self.note(Some(client), What::Disconnected { epoch, reason });
        }
    }

    /// Notifies plugins about a client's topic filter. Calls `what` only if a plugin wants the notice.
    pub(super) fn notify_about_filter(
        &mut self,
        key: SessionKey,
        kind: NoticeKind,
        subscription: &v1::Subscription,
        what: fn(v1::Subscription) -> What,
    ) {
        if !self.wants_about(kind, &subscription.filter) {
            return;
        }
        if let Some(entry) = self.sessions.get(key) {
            let client = client_of(entry);
            self.note(Some(client), what(subscription.clone()));
        }
    }

    /// Notifies plugins of a filter in a SUBSCRIBE, before the filter is checked.
    pub(crate) fn notify_subscribe(
        &mut self,
        key: SessionKey,
        filter: &str,
        options: SubscriptionOptions,
        identifier: Option<SubscriptionIdentifier>,
    ) {
        if !self.wants(NoticeKind::ClientSubscribe) {
            return;
        }
        let mut asked = asked(filter);
        asked.options = u32::from(options.byte());
        asked.id = identifier.map_or(0, |id| id.get());
        self.notify_about_filter(key, NoticeKind::ClientSubscribe, &asked, What::Subscribe);
    }

    /// Notifies plugins of a filter in an UNSUBSCRIBE.
    pub(crate) fn notify_unsubscribe(&mut self, key: SessionKey, filter: &str) {
        if self.wants(NoticeKind::ClientUnsubscribe) {
            let kind = NoticeKind::ClientUnsubscribe;
            self.notify_about_filter(key, kind, &asked(filter), What::Unsubscribe);
        }
    }

    /// A client's PUBLISH has been accepted.
    #[inline(always)]
    pub(crate) fn notify_publish(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
        publication: &Publication<'_>,
    ) {
        if !self.offer_publish(publication) {
            return;
        }
        let client = self.sessions.get(key).map(client_of);
        self.notify_published(
            client,
            publication,
            publish.dup,
            publish.packet_id.map_or(0, |id| id.get()),
        );
    }

    /// A message of the HTTP API or a will is about to be routed.
    pub(crate) fn notify_publish_of(&mut self, publication: &Publication<'_>) {
        if self.offer_publish(publication) {
            let client = EventClient {
                client_id: publication.publisher.into(),
                username: None,
                peer: None,
            };
            self.notify_published(Some(client), publication, false, 0);
        }
    }

    /// The same for the message of a user over HTTP.
    pub(crate) fn notify_publish_by(
        &mut self,
        caller: &crate::access::caller::Caller,
        publication: &Publication<'_>,
    ) {
        if self.offer_publish(publication) {
            let client = EventClient {
                client_id: caller.client_id.clone(),
                username: caller.identity.user_name.clone(),
                peer: Some(caller.identity.peer),
            };
            self.notify_published(Some(client), publication, false, 0);
        }
    }

    fn notify_published(
        &mut self,
        client: Option<EventClient>,
        publication: &Publication<'_>,
        dup: bool,
        packet_id: u16,
    ) {
        let copy = Copied {
            message: NoticedMessage::new(publication, self.clock.steady_ms()),
            qos: publication.qos.number(),
            retain: publication.retain,
            dup,
            packet_id,
        };
        self.note(client, What::Publish(copy));
    }

    /// Copies of one message have been sent to subscribers.
    pub(crate) fn notify_delivered(&mut self, publication: &Publication<'_>, copies: &[SentCopy]) {
        self.notify_copies(publication, copies, What::Delivered);
    }

    /// Copies of one message wait for subscribers that are not connected.
    pub(crate) fn notify_offline(&mut self, publication: &Publication<'_>, copies: &[SentCopy]) {
        self.notify_copies(publication, copies, What::Offline);
    }

    /// A message waits in the replicated queue of a client that is not connected.
    pub(crate) fn notify_stored(
        &mut self,
        client: EventClient,
        publication: &Publication<'_>,
        options: raftmq_store::queues::Options<'_>,
    ) {
        if self.wants_about(NoticeKind::OfflineMessage, publication.topic)
            && let Some(message) = NoticedMessage::of(publication, self.clock.steady_ms())
        {
            let copy = Copied {
                message,
                qos: options.qos,
                retain: options.retain,
                dup: false,
                packet_id: 0,
            };
            self.note(Some(client), What::Offline(copy));
        }
    }

    fn notify_copies(
        &mut self,
        publication: &Publication<'_>,
        copies: &[SentCopy],
        what: fn(Copied) -> What,
    ) {
        if copies.is_empty() {
            return;
        }
        let Some(message) = NoticedMessage::of(publication, self.clock.steady_ms()) else {
            return;
        };
        for copy in copies {
            let copied = Copied {
                message: message.clone(),
                qos: copy.qos.number(),
                retain: copy.retain,
                dup: false,
                packet_id: copy.packet_id,
            };
            if let Some(client) = self.sessions.get(copy.to).map(client_of) {
                self.note(Some(client), what(copied));
            }
        }
    }

    /// Notifies plugins of queued messages that were sent or dropped.
    pub(crate) fn notify_dequeued(&mut self, key: SessionKey, pumped: Vec<DequeuedNotice>) {
        for notice in pumped {
            let Some(client) = self.sessions.get(key).map(client_of) else {
                return;
            };
            self.notify_queued(client, &notice.waiting, notice.packet_id, notice.dropped);
        }
    }

    #[inline(always)]
    pub(crate) fn notify_acked(&mut self, key: SessionKey, packet_id: u16, waiting: &Waiting) {
        if !self.wants(NoticeKind::MessageAcked) {
            return;
        }
        let publication = waiting.message().publication();
        if !self.wants_about(NoticeKind::MessageAcked, publication.topic) {
            return;
        }
        let Some(copied) = copied(waiting, packet_id) else {
            return;
        };
        if let Some(client) = self.sessions.get(key).map(client_of) {
            self.note(Some(client), What::Acked(copied));
        }
    }

    /// Notifies plugins of the queued messages that are dropped with a discarded session.
    pub(crate) fn notify_discarded(&mut self, client: EventClient, session: &Session) {
        if !self.wants(NoticeKind::MessageDropped) {
            return;
        }
        for waiting in session.outbound.queue() {
            self.notify_queued(client.clone(), waiting, 0, Some("session_ended"));
        }
    }

    fn notify_queued(
        &mut self,
        client: EventClient,
        waiting: &Waiting,
        packet_id: u16,
        dropped: Option<&'static str>,
    ) {
        let publication = waiting.message().publication();
        let kind = match dropped {
            None => NoticeKind::MessageDelivered,
            Some(_) => NoticeKind::MessageDropped,
        };
        if !self.wants_about(kind, publication.topic) {
            return;
        }
        let Some(copy) = copied(waiting, packet_id) else {
            return;
        };
        let what = match dropped {
            None => What::Delivered(copy),
            Some(reason) => What::Dropped { copy, reason },
        };
        self.note(Some(client), what);
    }

    /// Notifies plugins of a message that was dropped for subscribers of this shard.
    pub(crate) fn note_missed(
        &mut self,
        publication: &Publication<'_>,
        missed: &[(SessionKey, DropReason)],
    ) {
        if missed.is_empty() || !self.wants_about(NoticeKind::MessageDropped, publication.topic) {
            return;
        }
        for (key, reason) in missed {
            let client = self.sessions.get(*key).map(client_of);
            self.notify_dropped(client, publication, drop_name(*reason));
        }
    }

    /// Notifies plugins of a message that was dropped in transit. `client_id` is the subscriber, if known.
    pub(crate) fn notify_lost(
        &mut self,
        client_id: Option<&str>,
        publication: &Publication<'_>,
        reason: &'static str,
    ) {
        if !self.wants_about(NoticeKind::MessageDropped, publication.topic) {
            return;
        }
        let client = client_id.map(|client_id| {
            let entry = self.sessions.of_client(client_id);
            entry.map_or_else(|| named(&client_id.into(), None), client_of)
        });
        self.notify_dropped(client, publication, reason);
    }

    fn notify_dropped(
        &mut self,
        client: Option<EventClient>,
        publication: &Publication<'_>,
        reason: &'static str,
    ) {
        let Some(message) = NoticedMessage::of(publication, self.clock.steady_ms()) else {
            return;
        };
        let copy = Copied {
            message,
            qos: publication.qos.number(),
            retain: publication.retain,
            dup: false,
            packet_id: 0,
        };
        self.note(client, What::Dropped { copy, reason });
    }

    /// Whether any plugin wants notices about dequeued messages, for any topic.
    #[inline(always)]
    pub(crate) fn wants_dequeued(&self) -> bool {
        self.wants(NoticeKind::MessageDelivered) || self.wants(NoticeKind::MessageDropped)
    }
}

/// A message that left a queue, either sent or dropped.
pub(crate) struct DequeuedNotice {
    pub waiting: Waiting,
    pub packet_id: u16,
    /// Why the message was dropped, or `None` if it was sent.
    pub dropped: Option<&'static str>,
}

fn copied(waiting: &Waiting, packet_id: u16) -> Option<Copied> {
    let stored = waiting.message();
    let message = NoticedMessage::of(&stored.publication(), stored.kept_at_ms())?;
    Some(Copied {
        message,
        qos: waiting.qos().number(),
        retain: waiting.retain(),
        dup: false,
        packet_id,
    })
}

/// The client of a session entry, connected or not.
pub(crate) fn client_of(entry: &SessionEntry) -> EventClient {
    named(&entry.client_id, entry.connection.as_deref())
}

/// The subscription for a topic filter as the client sent it, before rewriting.
fn asked(filter: &str) -> v1::Subscription {
    let (share, filter) = match topic::SharedFilter::parse(filter) {
        Ok(parsed) => (parsed.share.unwrap_or_default(), parsed.filter),
        Err(_) => ("", filter),
    };
    v1::Subscription {
        filter: filter.to_owned(),
        share: share.to_owned(),
        ..Default::default()
    }
}

fn introduced(request: &ConnectRequest, peer: SocketAddr) -> EventClient {
    EventClient {
        client_id: request.client_id.as_str().into(),
        username: request.user_name.as_deref().map(Into::into),
        peer: Some(peer),
    }
}

fn introduction(request: &ConnectRequest) -> Introduction {
    Introduction {
        version: request.version,
        clean_start: request.clean_start,
        keep_alive_seconds: request.keep_alive_seconds,
    }
}
