//! The steps that all new subscriptions take, whatever their source. A client's SUBSCRIBE comes here from `request.rs`.
//!
//! 1. [`Subscriptions::begin_subscribe`] checks the filters and builds the command. A limit on subscriptions belongs here.
//! 2. The table decides. Commands of clients go with the batch of their turn, the others through [`Request::propose`].
//! 3. [`Subscriptions::finish_subscribe`] consumes the request: it counts, reports, answers, and replays retained messages.

use super::{Subscriptions, suback};
use crate::{
    node::engine::Engine,
    session::{
        connection::ConnectionId,
        entries::SessionKey,
        replay::{LiveMark, RetainedRequest},
    },
    streams::subscribe::StreamRequest,
};
use raftmq_mqtt::{
    codec::{PacketId, ReasonCode, RetainHandling, SubscriptionIdentifier, SubscriptionOptions},
    topic,
};
use raftmq_proto::v1;
use raftmq_store::table::{Outcome, Subscribed};
use raftmq_telemetry::counters::Metric;

/// The most refused filters of one request that the client's history records. A request can have thousands.
const RECORDED_MAX: usize = 8;

/// The origin of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A SUBSCRIBE packet.
    Client(PacketId),
    /// The HTTP API.
    Api,
    /// The operator's automatic subscriptions. Access rules, rewriting and `max_subscriptions` do not apply.
    Automatic,
}

/// One topic filter of a request, checked.
pub(crate) struct CheckedFilter {
    /// The subscription to propose, or the reason code of its refusal.
    pub subscription: Result<v1::Subscription, ReasonCode>,
    pub options: SubscriptionOptions,
}

/// A SUBSCRIBE in flight.
pub(crate) struct Request {
    pub key: SessionKey,
    pub connection: ConnectionId,
    source: Source,
    pub entries: Vec<CheckedFilter>,
    identifier: Option<SubscriptionIdentifier>,
    /// The position at which these subscriptions began to get live messages. `None` if they get no
    /// messages until the table has them.
    live_since: Option<LiveMark>,
    pub streams: StreamRequest,
}

impl Request {
    /// Whether any granted filter matches the topic name.
    pub(crate) fn wants(&self, name: &str) -> bool {
        let mut granted = self.entries.iter().flat_map(|filter| &filter.subscription);
        granted.any(|subscription| topic::matches(&subscription.filter, name))
    }

    /// The subscriptions that get messages before the table has decided. Limited subscriptions do not, because only the
    /// table knows whether their limit is reached.
    pub(super) fn pending_subscriptions(&self) -> impl Iterator<Item = &v1::Subscription> {
        let granted = self
            .entries
            .iter()
            .flat_map(|checked_filter| &checked_filter.subscription);
        granted.filter(|it| it.limit == 0 && !self.streams.has(&it.filter))
    }

    /// Proposes the command alone. Then waits until the table has the retained messages that were routed without the
    /// new subscriptions. Returns `None` if the table could not be changed.
    pub async fn propose(&self, engine: &Engine, op: Option<v1::Op>) -> Option<Vec<Subscribed>> {
        let outcome = match op {
            None => Ok(Outcome::Subscribed { each: Vec::new() }),
            Some(op) => engine.proposer.propose(op).await,
        };
        let mut large = engine.store.settled().await;
        large.retain(|large| self.wants(&large.topic));
        engine.store.large_settled(&large).await;
        match outcome {
            Ok(Outcome::Subscribed { each }) => Some(each),
            _ => None,
        }
    }

    /// The retained messages for each subscription according to its Retain Handling (§3.3.1.3). Shared subscriptions
    /// get none.
    /// [MQTT-3.3.1-9], [MQTT-3.3.1-10], [MQTT-3.3.1-11], [MQTT-3.8.4-4]
    fn retained_requests(&self, existed: &[bool]) -> Vec<RetainedRequest> {
        let mut existed = existed.iter();
        let ids: Vec<_> = self.identifier.into_iter().collect();
        let mut replayed = Vec::new();
        for checked_filter in &self.entries {
            let Ok(subscription) = &checked_filter.subscription else {
                continue;
            };
            let had = existed.next().copied().unwrap_or(false);
            let wanted = match checked_filter.options.retain_handling {
                RetainHandling::SendAtSubscribe => true,
                RetainHandling::SendIfNew => !had,
                RetainHandling::DoNotSend => false,
            };
            if !wanted || !subscription.share.is_empty() || self.streams.has(&subscription.filter) {
                continue;
            }
            replayed.push(RetainedRequest {
                filter: subscription.filter.clone(),
                qos: checked_filter.options.qos,
                ids: ids.clone(),
                since: self.live_since.filter(|_| subscription.limit == 0),
            });
        }
        replayed
    }
}

impl Subscriptions<'_> {
    /// Returns the request, and its command if any filter is granted. Returns `None` if the client is not connected.
    pub(crate) fn begin_subscribe<'f>(
        &mut self,
        key: SessionKey,
        source: Source,
        filters: impl Iterator<Item = (&'f str, SubscriptionOptions)>,
        identifier: Option<SubscriptionIdentifier>,
        stream_offset: Option<&str>,
    ) -> Option<(Request, Option<v1::Op>)> {
        let mut streams = StreamRequest::starting_at(stream_offset);
        // Most packets have one filter, and `collect` would reserve space for four.
        let mut entries = Vec::with_capacity(1);
        let mut recorded = 0;
        for (filter, options) in filters {
            if source == Source::Automatic {
                if self.engine.settings.compatibility == raftmq_config::Compatibility::Rmqtt {
                    self.deliverer
                        .reporter()
                        .notify_subscribe(key, filter, options, identifier);
                }
                entries.extend(self.automatic_filter(key, filter, options));
                continue;
            }
            self.deliverer
                .reporter()
                .notify_subscribe(key, filter, options, identifier);
            self.counters.add(Metric::ClientSubscribe, 1);
            let stream =
                self.checked_stream_filter(key, (filter, options), identifier, &mut streams);
            let checked =
                stream.unwrap_or_else(|| self.checked_filter(key, filter, options, identifier));
            if let Err(code) = checked.subscription
                && source != Source::Api
                && recorded < RECORDED_MAX
            {
                recorded += 1;
                self.deliverer
                    .reporter()
                    .record_refused_filter(key, filter, code);
            }
            entries.push(checked);
        }
        let live_since = matches!(source, Source::Client(_)).then(|| self.deliverer.live_mark(key));
        let entry = self.deliverer.sessions.get_mut(key)?;
        if let Some(rights) = entry.reviewed_rights() {
            let granted = entries.iter().flat_map(|filter| &filter.subscription);
            for it in granted {
                rights.grant(it.filter.as_str().into());
            }
            streams.grant_topics(rights);
        }
        let connection = entry.connection.as_deref()?;
        let max = match source {
            Source::Client(_) | Source::Api => {
                let of_role = connection
                    .identity
                    .limits()
                    .map_or(0, |it| it.subscriptions as usize);
                let set = [connection.listener.settings.max_subscriptions, of_role];
                set.into_iter().filter(|max| *max > 0).min().unwrap_or(0)
            }
            Source::Automatic => 0,
        };
        let (epoch, now_ms) = (entry.ownership.epoch(), self.clock.steady_ms());
        let op = subscribe_op(&entry.client_id, epoch, &entries, max, now_ms);
        let request = Request {
            key,
            connection: connection.id,
            source,
            entries,
            identifier,
            live_since,
            streams,
        };
        Some((request, op))
    }

    /// Applies the table's outcome for each proposed filter. Returns the reason codes of all filters.
    pub(crate) fn finish_subscribe(
        &mut self,
        mut request: Request,
        each: &[Subscribed],
    ) -> Vec<ReasonCode> {
        let (key, source) = (request.key, request.source);
        self.record_full(&request, each);
        request.keep_granted_readers(each);
        let existed = suback::settle(&mut request.entries, each);
        let codes: Vec<_> = request.entries.iter().map(suback::reason_code).collect();
        let failed = codes.iter().filter(|code| code.is_failure()).count();
        let is_connected = self
            .deliverer
            .sessions
            .connection_of(key, request.connection)
            .is_some();
        if source != Source::Automatic {
            self.counters
                .add(Metric::ClientSubscribeError, failed as u64);
        }
        if source != Source::Automatic || is_connected {
            self.counters
                .add(Metric::SessionSubscribed, (codes.len() - failed) as u64);
        }
        for subscription in request.entries.iter().flat_map(|e| &e.subscription) {
            self.deliverer
                .reporter()
                .report_subscribed(key, subscription);
        }
        let replays = match source {
            Source::Client(packet_id) => self.send_suback(&request, packet_id, &codes),
            Source::Api => true,
            Source::Automatic => is_connected,
        };
        if replays {
            self.deliverer
                .replay_retained(key, request.retained_requests(&existed));
            if self.extensions.message_storage.is_some() {
                self.replay_stored(&request, &existed);
            }
            self.deliverer.mark_dirty(key);
        }
        if replays && is_connected {
            self.start_readers(request);
        }
        codes
    }

    /// Records in the client's history the filters that the table has refused. Limited subscriptions are left out,
    /// because refusing further subscribers is their purpose.
    fn record_full(&mut self, request: &Request, each: &[Subscribed]) {
        let proposed = request
            .entries
            .iter()
            .flat_map(|filter| &filter.subscription);
        let full = proposed
            .zip(each)
            .filter(|(wanted, outcome)| **outcome == Subscribed::Full && wanted.limit == 0);
        for (wanted, _) in full.take(RECORDED_MAX) {
            self.deliverer.reporter().record_refused_filter(
                request.key,
                &wanted.filter,
                ReasonCode::QuotaExceeded,
            );
        }
    }

    /// Gives the new subscriptions without a share group the messages of `rmqtt-message-storage`.
    fn replay_stored(&mut self, request: &Request, existed: &[bool]) {
        let entries = request.entries.iter();
        let granted = entries.filter_map(|it| Some((it.subscription.as_ref().ok()?, it.options)));
        for ((subscription, options), existed) in granted.zip(existed) {
            if !existed && subscription.share.is_empty() {
                self.deliverer.replay_stored(
                    request.key,
                    &subscription.filter,
                    options,
                    request.identifier,
                );
            }
        }
    }

    /// Counts all filters of a request as refused, because the table could not be changed.
    pub(crate) fn count_unsettled(&self, request: &Request) {
        self.counters
            .add(Metric::ClientSubscribeError, request.entries.len() as u64);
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
        let entry = self.deliverer.sessions.get(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        let mut granted = connection.map_or(options, |c| c.options_of(filter, options));
        granted.qos = options.qos.min(self.policy(key).settings().max_qos);
        let subscription = self.checked(key, filter).and_then(|parsed| {
            let filter = self.policy(key).rewritten_filter(parsed.filter);
            // A mount point can make a filter too long, or end directly before its wildcard.
            if self.listeners_differ && raftmq_mqtt::topic::validate_filter(&filter).is_err() {
                return Err(ReasonCode::TopicFilterInvalid);
            }
            let share = parsed.share.unwrap_or_default();
            if !self.policy(key).may_subscribe(&filter, share, options.qos) {
                return Err(ReasonCode::NotAuthorized);
            }
            if !self
                .policy(key)
                .has_disk_space_for_subscription(&filter, share)
            {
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
    pub(crate) fn checked<'f>(
        &self,
        key: SessionKey,
        filter: &'f str,
    ) -> Result<topic::SharedFilter<'f>, ReasonCode> {
        let settings = self.policy(key).settings();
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
}

/// Builds the command for the granted filters, or returns `None` if there are none. `max` is the session's subscription
/// limit, or 0 for no limit. The table enforces it when it applies the command.
fn subscribe_op(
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{node::router::testing::subscription, testing::keys};

    #[test]
    fn a_refused_filter_does_not_shift_the_outcomes_of_the_others() {
        let options = SubscriptionOptions {
            retain_handling: RetainHandling::SendIfNew,
            ..SubscriptionOptions::default()
        };
        let mut entries = ["denied", "full", "old", "new"].map(|filter| CheckedFilter {
            subscription: Ok(subscription(filter, 0, 0)),
            options,
        });
        entries[0].subscription = Err(ReasonCode::NotAuthorized);
        let existed = suback::settle(
            &mut entries,
            &[Subscribed::Full, Subscribed::Replaced, Subscribed::Added],
        );
        assert_eq!(suback::reason_code(&entries[1]), ReasonCode::QuotaExceeded);
        let [key] = keys();
        let request = Request {
            key,
            connection: ConnectionId(1),
            source: Source::Api,
            entries: entries.into(),
            identifier: None,
            live_since: None,
            streams: StreamRequest::default(),
        };
        let replayed = request.retained_requests(&existed);
        assert_eq!(Vec::from_iter(replayed.iter().map(|r| &*r.filter)), ["new"]);
        assert!(request.wants("old") && !request.wants("full"));
    }
}
