//! Proposes an UNSUBSCRIBE to the replicated table, and answers it when every serving node has applied it (guarantee
//! G2).

use super::suback;
use crate::shard::{
    Shard,
    connection::{packets::Next, state::ConnectionId},
    proposals::Continuation,
    sessions::SessionKey,
};
use raftmq_api::counters::Metric;
use raftmq_mqtt::{
    codec::{Diagnostics, PacketId, ReasonCode, ReasonCodes, UnsubAck, Unsubscribe, Version},
    topic,
};
use raftmq_proto::v1;
use raftmq_store::{ProposeError, table::Outcome};

/// An UNSUBSCRIBE in flight.
pub(in crate::shard) struct Request {
    pub key: SessionKey,
    pub connection: ConnectionId,
    version: Version,
    packet_id: PacketId,
    /// The filters that are not shared.
    filters: Vec<String>,
    told: Vec<v1::Subscription>,
}

impl Shard {
    pub(in crate::shard) fn unsubscribe_packet(
        &mut self,
        key: SessionKey,
        unsubscribe: &Unsubscribe<'_>,
    ) -> Next {
        let entry = self.sessions.get(key);
        let Some(connection) = entry.and_then(|entry| entry.connection.as_deref()) else {
            return Next::More;
        };
        let (version, connection, packet_id) =
            (connection.version, connection.id, unsubscribe.packet_id);
        if let Some(end) = suback::malformed(version, &unsubscribe.filters) {
            return end;
        }
        for filter in &unsubscribe.filters {
            self.reporter().notify_unsubscribe(key, filter);
        }

        let subscriptions: Vec<_> = unsubscribe
            .filters
            .iter()
            .map(|filter| self.unsubscription(key, filter))
            .collect();
        self.counters
            .add(Metric::ClientUnsubscribe, subscriptions.len() as u64);
        let told = self.reporter().to_report(&subscriptions);
        let plain = subscriptions.iter().filter(|s| s.share.is_empty());
        let filters: Vec<_> = plain.map(|s| s.filter.clone()).collect();
        let Some(entry) = self.sessions.get(key) else {
            return Next::More;
        };
        let op = unsubscribe_op(&entry.client_id, entry.ownership.epoch(), subscriptions);
        self.request_begun(key);
        let request = Request {
            key,
            connection,
            version,
            packet_id,
            filters,
            told,
        };
        self.propose(Some(op), Continuation::Unsubscribe(request));
        Next::More
    }

    /// Sends UNSUBACK once the table has decided.
    pub(in crate::shard) fn unsubscribed(
        &mut self,
        request: Request,
        outcome: Option<Result<Outcome, ProposeError>>,
    ) {
        let (key, connection) = (request.key, request.connection);
        match outcome {
            Some(Ok(Outcome::Unsubscribed { existed })) => {
                self.deliverer()
                    .stop_replaying(key, request.filters.iter().map(String::as_str));
                self.reporter()
                    .report_unsubscribed(key, request.told, &existed);
                let (version, packet_id) = (request.version, request.packet_id);
                self.acknowledge_unsubscribe(key, connection, version, packet_id, &existed);
            }
            other => {
                tracing::debug!(?other, "UNSUBSCRIBE was not applied");
                if self.connection_of(key, connection).is_some() {
                    let why = "the cluster could not remove the subscriptions";
                    self.close(key, ReasonCode::ServerBusy, why);
                }
            }
        }
    }

    /// The subscription to remove for a filter. An invalid filter is passed on, and the table reports that it did not
    /// exist.
    pub(in crate::shard) fn unsubscription(
        &self,
        key: SessionKey,
        filter: &str,
    ) -> v1::Subscription {
        let (share, filter) = match topic::SharedFilter::parse(filter) {
            Ok(parsed) => (parsed.share.unwrap_or_default(), parsed.filter),
            Err(_) => ("", filter),
        };
        v1::Subscription {
            filter: self.policy(key).rewritten_filter(filter).into_owned(),
            share: share.to_owned(),
            ..Default::default()
        }
    }

    /// [MQTT-3.10.4-4], [MQTT-3.10.4-6]
    fn acknowledge_unsubscribe(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
        version: Version,
        packet_id: PacketId,
        existed: &[bool],
    ) {
        self.count_unsubscribed(existed);
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        let codes: Vec<_> = existed
            .iter()
            .map(|had| {
                if *had {
                    ReasonCode::Success
                } else {
                    ReasonCode::NoSubscriptionExisted
                }
            })
            .collect();
        let unsuback = UnsubAck {
            packet_id,
            diagnostics: Diagnostics::default(),
            reason_codes: ReasonCodes::new(&codes),
        };
        let max_packet_size = connection.max_packet_size;
        let written = unsuback.encode(version, max_packet_size, &mut connection.out);
        if written.is_err() {
            return self.cannot_acknowledge(key);
        }
        self.mark_dirty(key);
    }

    pub(in crate::shard) fn count_unsubscribed(&self, existed: &[bool]) {
        let gone = existed.iter().filter(|had| **had).count() as u64;
        self.counters.add(Metric::SessionUnsubscribed, gone);
    }
}

/// Builds the command that removes subscriptions of one client.
pub(in crate::shard) fn unsubscribe_op(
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
