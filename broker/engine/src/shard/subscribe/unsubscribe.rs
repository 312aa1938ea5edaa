//! Proposes an UNSUBSCRIBE to the replicated table, and answers it when every serving node has applied it (guarantee
//! G2).

use super::{Subscriptions, removal::Removal, suback};
use crate::{
    session::{
        connection::{ConnectionId, Next},
        entries::SessionKey,
    },
    shard::proposals::Continuation,
};
use raftmq_mqtt::codec::{
    Diagnostics, PacketId, ReasonCode, ReasonCodes, UnsubAck, Unsubscribe, Version,
};
use raftmq_store::{ProposeError, table::Outcome};

/// An UNSUBSCRIBE in flight.
pub(crate) struct Request {
    pub key: SessionKey,
    pub connection: ConnectionId,
    version: Version,
    packet_id: PacketId,
    removal: Removal,
    /// For each filter, whether the command has it. The roles deny the others.
    allowed: Vec<bool>,
}

impl Subscriptions<'_> {
    pub(crate) fn unsubscribe_packet(
        &mut self,
        key: SessionKey,
        unsubscribe: &Unsubscribe<'_>,
    ) -> Next {
        let entry = self.deliverer.sessions.get(key);
        let Some(connection) = entry.and_then(|entry| entry.connection.as_deref()) else {
            return Next::More;
        };
        let (version, connection, packet_id) =
            (connection.version, connection.id, unsubscribe.packet_id);
        if let Some(end) = suback::malformed(version, &unsubscribe.filters) {
            return end;
        }
        let filters = (&unsubscribe.filters).into_iter();
        let allowed: Vec<_> = filters
            .map(|filter| self.policy(key).may_unsubscribe(filter))
            .collect();
        let filters = (&unsubscribe.filters).into_iter().zip(&allowed);
        let filters = filters.filter_map(|(filter, is_allowed)| is_allowed.then_some(filter));
        let Some((removal, op)) = self.begin_unsubscribe(key, filters) else {
            return Next::More;
        };
        let is_unchanged = self.is_unsubscribed_already(key, &op);
        let count = allowed.iter().filter(|is_allowed| **is_allowed).count();
        self.request_begun(key);
        let request = Request {
            key,
            connection,
            version,
            packet_id,
            removal,
            allowed,
        };
        let continuation = Continuation::Unsubscribe(request);
        if is_unchanged {
            let existed = vec![false; count];
            self.skip_commit(connection, continuation, Outcome::Unsubscribed { existed });
        } else {
            self.propose(Some(op), continuation);
        }
        Next::More
    }

    /// Sends UNSUBACK once the table has decided.
    pub(crate) fn unsubscribed(
        &mut self,
        request: Request,
        outcome: Option<Result<Outcome, ProposeError>>,
    ) {
        let (key, connection) = (request.key, request.connection);
        match outcome {
            Some(Ok(Outcome::Unsubscribed { existed })) => {
                self.finish_removal(request.removal, &existed);
                let (version, packet_id) = (request.version, request.packet_id);
                self.acknowledge_unsubscribe(
                    key,
                    connection,
                    version,
                    packet_id,
                    &reason_codes(&request.allowed, &existed),
                );
            }
            other => {
                tracing::debug!(?other, "UNSUBSCRIBE was not applied");
                if self
                    .deliverer
                    .sessions
                    .connection_of(key, connection)
                    .is_some()
                {
                    let why = "the cluster could not remove the subscriptions";
                    self.disconnector().close(key, ReasonCode::ServerBusy, why);
                }
            }
        }
    }

    /// [MQTT-3.10.4-4], [MQTT-3.10.4-6]
    fn acknowledge_unsubscribe(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
        version: Version,
        packet_id: PacketId,
        codes: &[ReasonCode],
    ) {
        let Some(connection) = self.deliverer.sessions.connection_of(key, id) else {
            return;
        };
        let unsuback = UnsubAck {
            packet_id,
            diagnostics: Diagnostics::default(),
            reason_codes: ReasonCodes::new(codes),
        };
        let max_packet_size = connection.recipient.max_packet_size;
        let written = unsuback.encode(version, max_packet_size, &mut connection.out);
        if written.is_err() {
            return self.cannot_acknowledge(key);
        }
        self.deliverer.mark_dirty(key);
    }
}

/// `existed` has an entry for each allowed filter.
fn reason_codes(allowed: &[bool], existed: &[bool]) -> Vec<ReasonCode> {
    let mut existed = existed.iter();
    let codes = allowed
        .iter()
        .map(|is_allowed| match is_allowed.then(|| existed.next()) {
            None => ReasonCode::NotAuthorized,
            Some(Some(true)) => ReasonCode::Success,
            Some(_) => ReasonCode::NoSubscriptionExisted,
        });
    codes.collect()
}
