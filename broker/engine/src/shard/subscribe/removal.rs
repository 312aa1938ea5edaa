//! The steps that remove subscriptions, for a client, the HTTP API and the access rules alike.
//!
//! 1. [`Subscriptions::begin_removal`] builds the command.
//! 2. The table decides.
//! 3. [`Subscriptions::finish_removal`] consumes the [`Removal`]: it stops retained messages, reports and counts.

use super::Subscriptions;
use crate::session::{entries::SessionKey, stream_readers::Source};
use raftmq_mqtt::{stream_filter::StreamFilter, topic};
use raftmq_proto::v1;
use raftmq_telemetry::counters::Metric;

/// Why subscriptions are removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A request of the client or the HTTP API. Leaving a share group does not stop retained messages.
    Requested,
    /// The access rules deny the filters, and the table keeps them for a correction.
    Suspended,
}

/// A removal that waits for the table.
#[must_use]
pub(crate) struct Removal {
    key: SessionKey,
    cause: Cause,
    /// The filters whose retained messages stop.
    replayed: Vec<String>,
    /// The readers of streams that stop.
    streams: Vec<Source>,
    reported: Vec<v1::Subscription>,
}

impl Subscriptions<'_> {
    /// Begins a removal for filters as a client writes them.
    pub(crate) fn begin_unsubscribe<'f>(
        &mut self,
        key: SessionKey,
        filters: impl IntoIterator<Item = &'f str>,
    ) -> Option<(Removal, v1::Op)> {
        let subscriptions = Vec::from_iter(filters.into_iter().map(|filter| {
            self.deliverer.reporter().notify_unsubscribe(key, filter);
            self.unsubscription(key, filter)
        }));
        self.counters
            .add(Metric::ClientUnsubscribe, subscriptions.len() as u64);
        self.begin_removal(key, subscriptions, Cause::Requested)
    }

    /// Returns the removal and its command, or `None` if the session is gone.
    pub(crate) fn begin_removal(
        &mut self,
        key: SessionKey,
        subscriptions: Vec<v1::Subscription>,
        cause: Cause,
    ) -> Option<(Removal, v1::Op)> {
        let replayed = subscriptions
            .iter()
            .filter(|s| cause != Cause::Requested || s.share.is_empty());
        let removal = Removal {
            key,
            cause,
            replayed: replayed.map(|s| s.filter.clone()).collect(),
            streams: Vec::from_iter(
                subscriptions
                    .iter()
                    .filter_map(|s| Source::new(&s.share, &s.filter)),
            ),
            reported: subscriptions.clone(),
        };
        let ends = |filter: &str| {
            subscriptions
                .iter()
                .any(|it| it.share.is_empty() && it.filter == filter)
        };
        self.deliverer.end_stored(key, ends);
        let entry = self.deliverer.sessions.get(key)?;
        let op = unsubscribe_op(&entry.client_id, entry.ownership.epoch(), subscriptions);
        Some((removal, op))
    }

    /// Applies the table's outcome, which says for each subscription whether it existed.
    pub(crate) fn finish_removal(&mut self, removal: Removal, existed: &[bool]) {
        for source in &removal.streams {
            match removal.cause {
                Cause::Requested => self.feeder().stop(removal.key, source),
                Cause::Suspended => self.feeder().pause(removal.key, source),
            }
        }
        self.deliverer
            .stop_replaying(removal.key, removal.replayed.iter().map(String::as_str));
        let ended = removal.reported.iter().zip(existed);
        let filters = ended.filter_map(|(subscription, had)| had.then_some(&*subscription.filter));
        let reason = match removal.cause {
            Cause::Requested => "on request",
            Cause::Suspended => "the access rules no longer allow the filter",
        };
        self.deliverer
            .reporter()
            .record_unsubscribed(removal.key, filters, reason);
        self.deliverer
            .reporter()
            .report_unsubscribed(removal.key, removal.reported, existed);
        let gone = existed.iter().filter(|had| **had).count() as u64;
        self.counters.add(Metric::SessionUnsubscribed, gone);
    }

    /// Whether the session has a subscription with exactly this text.
    fn has_literally(&self, key: SessionKey, filter: &str, share: Option<&str>) -> bool {
        let (entry, table) = (
            self.deliverer.sessions.get(key),
            self.engine.store.table().read(),
        );
        let session = entry.and_then(|entry| table.session(&entry.client_id));
        session.is_some_and(|session| {
            session.is_subscribed(filter, share)
                || table.is_suspended(&session.client_id, filter, share)
        })
    }

    /// The subscription to remove for a filter. An invalid filter is passed on, and the table reports that it did not
    /// exist.
    fn unsubscription(&self, key: SessionKey, filter: &str) -> v1::Subscription {
        let (share, filter) = match topic::SharedFilter::parse(filter) {
            // Version 0.2.0 stored `$queue/<filter>` as an ordinary filter.
            Ok(parsed) if parsed.share.is_some() && self.has_literally(key, filter, None) => {
                ("", filter)
            }
            Ok(parsed) => (parsed.share.unwrap_or_default(), parsed.filter),
            Err(_) => ("", filter),
        };
        let stream = StreamFilter::parse(filter).and_then(Result::ok);
        let stream = stream.map(|parsed| self.policy(key).mounted_stream_filter(parsed));
        let group = Some(share).filter(|share| !share.is_empty());
        let stream = stream.filter(|filter| self.has_literally(key, filter, group));
        v1::Subscription {
            filter: stream
                .unwrap_or_else(|| self.policy(key).rewritten_filter(filter).into_owned()),
            share: share.to_owned(),
            ..Default::default()
        }
    }
}

/// Builds the command that removes subscriptions of one client.
pub(crate) fn unsubscribe_op(
    client_id: &str,
    epoch: u64,
    subscriptions: Vec<v1::Subscription>,
) -> v1::Op {
    let unsubscribe = v1::Unsubscribe {
        client_id: client_id.to_owned(),
        epoch,
        subscriptions,
    };
    v1::Op {
        kind: Some(v1::op::Kind::Unsubscribe(unsubscribe)),
    }
}
