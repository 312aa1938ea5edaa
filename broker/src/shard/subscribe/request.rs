//! Proposes a SUBSCRIBE to the replicated table, and answers it when every serving node has applied it (guarantee G2).
//! Publications from this node reach the subscriber as soon as the SUBSCRIBE is read (`router/pending`).

use super::suback;
use crate::log_limit::LogLimit;
use crate::shard::{
    Shard,
    connection::{packets::Next, state::ConnectionId},
    deliver::retained::{LiveMark, RetainedRequest},
    proposals::Continuation,
    sessions::SessionKey,
};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{
    codec::{
        PacketId, QoS, ReasonCode, ReasonCodes, RetainHandling, SubAck, Subscribe,
        SubscriptionIdentifier, SubscriptionOptions, Version,
    },
    topic,
};
use raftmq_proto::v1;
use raftmq_store::{ProposeError, Store, table::Outcome};

static TOO_LARGE: LogLimit = LogLimit::new(10);

/// One topic filter of a request, checked.
pub(in crate::shard) struct CheckedFilter {
    /// The subscription to propose, or the reason code of its refusal.
    pub subscription: Result<v1::Subscription, ReasonCode>,
    pub options: SubscriptionOptions,
}

/// A SUBSCRIBE in flight.
pub(in crate::shard) struct Request {
    pub key: SessionKey,
    pub connection: ConnectionId,
    pub version: Version,
    pub packet_id: PacketId,
    pub entries: Vec<CheckedFilter>,
    pub identifier: Option<SubscriptionIdentifier>,
    /// The position at which these subscriptions began to get live messages. `None` if they get no
    /// messages until the table has them.
    pub live_since: Option<LiveMark>,
}

impl Request {
    /// Whether any granted filter matches the topic name.
    pub(in crate::shard) fn wants(&self, name: &str) -> bool {
        any_matches(&self.entries, name)
    }

    /// The subscriptions that get messages before the table has decided. Limited subscriptions do not, because only the
    /// table knows whether their limit is reached.
    fn pending_subscriptions(&self) -> impl Iterator<Item = &v1::Subscription> {
        let granted = self
            .entries
            .iter()
            .flat_map(|checked_filter| &checked_filter.subscription);
        granted.filter(|subscription| subscription.limit == 0)
    }
}

impl Shard {
    pub(in crate::shard) fn subscribe_packet(
        &mut self,
        key: SessionKey,
        subscribe: &Subscribe<'_>,
    ) -> Next {
        let Some(entry) = self.sessions.get(key) else {
            return Next::More;
        };
        let Some(connection) = entry.connection.as_deref() else {
            return Next::More;
        };
        let (client_id, epoch) = (entry.client_id.clone(), entry.epoch);
        let (version, connection) = (connection.version, connection.id);
        let identifier = subscribe.subscription_identifier;
        if version == Version::V5
            && let Some(reason) = self.not_offered(subscribe)
        {
            return Next::Close(
                reason,
                "SUBSCRIBE uses a feature that CONNACK said is not available".into(),
            );
        }
        if let Some(end) = suback::malformed(
            version,
            subscribe.filters.into_iter().map(|wanted| wanted.filter),
        ) {
            return end;
        }
        for wanted in &subscribe.filters {
            self.notify_subscribe(key, wanted.filter, wanted.options, identifier);
        }
        // Most packets have one filter, and `collect` would reserve space for four.
        let mut entries = Vec::with_capacity(1);
        for wanted in &subscribe.filters {
            entries.push(self.checked_filter(key, wanted.filter, wanted.options, identifier));
        }
        self.counters
            .add(Metric::ClientSubscribe, entries.len() as u64);
        let request = Request {
            key,
            connection,
            version,
            packet_id: subscribe.packet_id,
            entries,
            identifier,
            live_since: Some(self.live_mark(key)),
        };
        let max = self.settings_of(key).max_subscriptions;
        let now_ms = self.clock.unix_ms();
        let op = subscribe_op(&client_id, epoch, &request.entries, max, now_ms);
        let (table, pending) = (self.engine.store.table(), request.pending_subscriptions());
        let pending = self.engine.pending.begin(table, &client_id, epoch, pending);
        self.request_begun(key);
        self.propose(op, Continuation::Subscribe(request, pending));
        Next::More
    }

    pub(super) fn request_begun(&mut self, key: SessionKey) {
        self.proposals.requests += 1;
        if let Some(connection) = self
            .sessions
            .get_mut(key)
            .and_then(|s| s.connection.as_deref_mut())
        {
            connection.requests += 1;
        }
    }

    /// Ends a SUBSCRIBE or UNSUBSCRIBE that the table has decided. Resumes a paused connection after its last request.
    pub(in crate::shard) fn request_ended(&mut self, key: SessionKey, id: ConnectionId) {
        self.proposals.requests -= 1;
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        connection.requests -= 1;
        if connection.requests == 0 && connection.paused {
            self.unpause(key, id);
        }
    }

    /// Checks one topic filter and its options.
    /// [MQTT-3.2.2-10]
    fn checked_filter(
        &self,
        key: SessionKey,
        filter: &str,
        options: SubscriptionOptions,
        identifier: Option<SubscriptionIdentifier>,
    ) -> CheckedFilter {
        let entry = self.sessions.get(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        let mut granted = connection.map_or(options, |c| c.options_of(filter, options));
        granted.qos = options.qos.min(self.settings_of(key).max_qos);
        let subscription = self.checked(key, filter).and_then(|parsed| {
            let filter = self.rewritten_filter(key, parsed.filter);
            // A mount point can make a filter too long, or end directly before its wildcard.
            if self.listeners_differ && raftmq_mqtt::topic::validate_filter(&filter).is_err() {
                return Err(ReasonCode::TopicFilterInvalid);
            }
            if !self.may_subscribe(key, &filter, options.qos) {
                return Err(ReasonCode::NotAuthorized);
            }
            let share = parsed.share.unwrap_or_default();
            if !self.has_disk_space_for_subscription(key, &filter, share) {
                return Err(ReasonCode::QuotaExceeded);
            }
            Ok(v1::Subscription {
                filter: filter.into_owned(),
                share: share.to_owned(),
                options: u32::from(granted.byte()),
                id: identifier.map_or(0, |id| id.get()),
                limit: parsed.limit,
            })
        });
        CheckedFilter {
            subscription,
            options: granted,
        }
    }

    /// Parses the topic filter, and checks it against the client's settings.
    fn checked<'f>(
        &self,
        key: SessionKey,
        filter: &'f str,
    ) -> Result<topic::SharedFilter<'f>, ReasonCode> {
        let settings = self.settings_of(key);
        let parsed =
            topic::SharedFilter::parse(filter).map_err(|_| ReasonCode::TopicFilterInvalid)?;
        let has_place = parsed.limit == 0 || settings.limited_subscriptions;
        if !has_place || !settings.allows_levels(parsed.filter) {
            return Err(ReasonCode::TopicFilterInvalid);
        }
        if let Some(reason) = settings.not_offered(&parsed) {
            return Err(reason);
        }
        Ok(parsed)
    }

    /// Sends SUBACK and then the retained messages, once the table has decided.
    /// [MQTT-3.8.4-1], [MQTT-3.8.4-5]
    pub(in crate::shard) fn subscribed(
        &mut self,
        mut request: Request,
        outcome: Option<Result<Outcome, ProposeError>>,
    ) {
        let existed = match outcome {
            None => Vec::new(),
            Some(Ok(Outcome::Subscribed { each })) => suback::settle(&mut request.entries, &each),
            Some(Err(ProposeError::TooLarge { bytes, limit })) => {
                if let Some(left_out) = TOO_LARGE.admit(self.clock.now) {
                    let client_id = self
                        .sessions
                        .get(request.key)
                        .map(|entry| &*entry.client_id);
                    let left_out = Some(left_out).filter(|count| *count > 0);
                    tracing::warn!(
                        client_id,
                        bytes,
                        limit,
                        left_out,
                        "refused a SUBSCRIBE that is too large to replicate: send its filters in several packets"
                    );
                }
                request.refuse(ReasonCode::QuotaExceeded);
                Vec::new()
            }
            Some(other) => {
                tracing::debug!(?other, "SUBSCRIBE was not applied");
                return self.refuse_subscribe(&request);
            }
        };
        let codes: Vec<_> = request.entries.iter().map(suback::reason_code).collect();
        let failed = codes.iter().filter(|code| code.is_failure()).count();
        self.count_subscribed(codes.len() - failed, failed);
        for subscription in request.entries.iter().flat_map(|e| &e.subscription) {
            self.report_subscribed(request.key, subscription);
        }
        let Some(connection) = self.connection_of(request.key, request.connection) else {
            return;
        };
        let suback = SubAck {
            packet_id: request.packet_id,
            diagnostics: suback::diagnostics(connection, &codes),
            reason_codes: ReasonCodes::new(&codes),
        };
        let max_packet_size = connection.max_packet_size;
        let written = suback.encode(request.version, max_packet_size, &mut connection.out);
        if written.is_err() {
            return self.cannot_acknowledge(request.key);
        }
        self.send_retained(&request, &existed);
        self.mark_dirty(request.key);
    }

    /// Counts granted and refused subscriptions, even if the client has disconnected.
    pub(in crate::shard) fn count_subscribed(&self, subscribed: usize, failed: usize) {
        self.counters
            .add(Metric::SessionSubscribed, subscribed as u64);
        self.counters
            .add(Metric::ClientSubscribeError, failed as u64);
    }

    /// Closes the connection with 0x89 (Server busy) when the table could not be changed, so that the client reconnects
    /// and retries.
    fn refuse_subscribe(&mut self, request: &Request) {
        self.count_subscribed(0, request.entries.len());
        if self
            .connection_of(request.key, request.connection)
            .is_some()
        {
            let why = "the cluster could not store the subscriptions";
            self.close(request.key, ReasonCode::ServerBusy, why);
        }
    }

    /// Replays retained messages to each subscription according to its Retain Handling (§3.3.1.3). Shared subscriptions
    /// get none.
    /// [MQTT-3.3.1-9], [MQTT-3.3.1-10], [MQTT-3.3.1-11], [MQTT-3.8.4-4]
    pub(super) fn send_retained(&mut self, request: &Request, existed: &[bool]) {
        let mut existed = existed.iter();
        let ids: Vec<_> = request.identifier.into_iter().collect();
        let mut replayed = Vec::new();
        for checked_filter in &request.entries {
            let Ok(subscription) = &checked_filter.subscription else {
                continue;
            };
            let had = existed.next().copied().unwrap_or(false);
            let wanted = match checked_filter.options.retain_handling {
                RetainHandling::SendAtSubscribe => true,
                RetainHandling::SendIfNew => !had,
                RetainHandling::DoNotSend => false,
            };
            if !wanted || !subscription.share.is_empty() {
                continue;
            }
            replayed.push(RetainedRequest {
                filter: subscription.filter.clone(),
                qos: checked_filter.options.qos,
                ids: ids.clone(),
                since: request.live_since.filter(|_| subscription.limit == 0),
            });
        }
        self.replay_retained(request.key, replayed);
    }

    /// Checks the filters and builds the command when the HTTP API subscribes for a client.
    pub(in crate::shard) fn subscribe_for_admin(
        &mut self,
        key: SessionKey,
        filters: &[String],
        qos: QoS,
    ) -> Option<(Vec<CheckedFilter>, Option<v1::Op>)> {
        let options = SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        };
        for filter in filters {
            self.notify_subscribe(key, filter, options, None);
        }
        let entry = self.sessions.get(key)?;
        self.counters
            .add(Metric::ClientSubscribe, filters.len() as u64);
        let entries: Vec<_> = filters
            .iter()
            .map(|filter| self.checked_filter(key, filter, options, None))
            .collect();
        let now_ms = self.clock.unix_ms();
        let max = self.settings_of(key).max_subscriptions;
        let op = subscribe_op(&entry.client_id, entry.epoch, &entries, max, now_ms);
        Some((entries, op))
    }

    /// Replays retained messages to a subscription that the HTTP API made.
    pub(in crate::shard) fn retained_for_admin(
        &mut self,
        key: SessionKey,
        subscription: &v1::Subscription,
        qos: QoS,
    ) {
        if !subscription.share.is_empty() {
            return;
        }
        let replayed = RetainedRequest {
            filter: subscription.filter.clone(),
            qos,
            ids: Vec::new(),
            since: None,
        };
        self.replay_retained(key, [replayed]);
    }
}

/// Builds the command for the granted filters, or returns `None` if there are none. `max` is the session's subscription
/// limit, or 0 for no limit. The table enforces it when it applies the command.
pub(super) fn subscribe_op(
    client_id: &str,
    epoch: u64,
    entries: &[CheckedFilter],
    max: usize,
    now_ms: u64,
) -> Option<v1::Op> {
    let granted = entries.iter().flat_map(|filter| &filter.subscription);
    let mut subscriptions = Vec::with_capacity(entries.len());
    subscriptions.extend(granted.cloned());
    if subscriptions.is_empty() {
        return None;
    }
    let subscribe = v1::Subscribe {
        client_id: client_id.to_owned(),
        epoch,
        subscriptions,
        now_ms,
        subscriptions_max: u32::try_from(max).unwrap_or(u32::MAX),
    };
    Some(v1::Op {
        kind: Some(v1::op::Kind::Subscribe(subscribe)),
    })
}

fn any_matches(filters: &[CheckedFilter], name: &str) -> bool {
    let mut granted = filters.iter().flat_map(|filter| &filter.subscription);
    granted.any(|subscription| topic::matches(&subscription.filter, name))
}

/// Waits until the table has the retained messages that were routed without these new subscriptions.
pub(in crate::shard) async fn await_retained(store: &Store, filters: &[CheckedFilter]) {
    let mut large = store.settled().await;
    large.retain(|large| any_matches(filters, &large.topic));
    store.large_settled(&large).await;
}
