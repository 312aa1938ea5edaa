//! SUBACK (MQTT 5 §3.9): the reason code for each filter, and the errors that close the connection instead.

use super::{
    Subscriptions,
    flow::{CheckedFilter, Request},
};
use crate::session::{
    connection::{Connection, Next, suback_order::Kept},
    entries::SessionKey,
};
use raftmq_mqtt::{
    codec::{Diagnostics, PacketId, QoS, ReasonCode, ReasonCodes, SubAck, Subscribe, Version},
    topic,
};
use raftmq_store::table::Subscribed;

impl Request {
    /// Refuses all remaining filters, because the table did not accept the command.
    pub fn refuse(&mut self, reason: ReasonCode) {
        for checked_filter in self.entries.iter_mut().filter(|e| e.subscription.is_ok()) {
            checked_filter.subscription = Err(reason);
        }
    }
}

/// Closes the connection if a topic filter is invalid in the client's protocol version. A filter that only this broker
/// refuses gets a reason code instead. Before MQTT 5, `$share/g` is an ordinary filter.
/// [MQTT-4.7.1-1], [MQTT-4.7.1-2], [MQTT-4.7.3-1], [MQTT-4.8.2-1], [MQTT-4.8.2-2], [MQTT-4.13.1-1], 3.1.1 [MQTT-4.8.0-1]
pub(super) fn malformed<'f>(
    version: Version,
    filters: impl IntoIterator<Item = &'f str>,
) -> Option<Next> {
    let errors = filters.into_iter().filter_map(|filter| match version {
        Version::V5 => topic::SharedFilter::parse(filter).err(),
        _ => topic::validate_filter(filter).err(),
    });
    let error = errors
        .into_iter()
        .find(|error| error.is_of_the_standard())?;
    let why = format!("a topic filter is invalid: {error}");
    Some(Next::Close(ReasonCode::MalformedPacket, why))
}

/// Applies the table's outcome, and refuses the filters that exceeded a limit. Returns for each granted filter whether
/// it replaced an existing subscription.
pub(crate) fn settle(entries: &mut [CheckedFilter], each: &[Subscribed]) -> Vec<bool> {
    let proposed = entries.iter_mut().filter(|e| e.subscription.is_ok());
    let mut existed = Vec::with_capacity(each.len());
    for (checked_filter, became) in proposed.zip(each) {
        match became {
            Subscribed::Full => checked_filter.subscription = Err(ReasonCode::QuotaExceeded),
            other => existed.push(*other == Subscribed::Replaced),
        }
    }
    existed
}

impl Subscriptions<'_> {
    /// The reason code for a SUBSCRIBE that uses a feature which CONNACK declared unavailable. In MQTT 5 this is a
    /// protocol error (§3.2.2.3.11 to §3.2.2.3.13).
    pub(super) fn not_offered(&self, subscribe: &Subscribe<'_>) -> Option<ReasonCode> {
        let settings = &self.engine.settings;
        let identifier = subscribe.subscription_identifier;
        if identifier.is_some() && !settings.subscription_identifier_available {
            return Some(ReasonCode::SubscriptionIdentifiersNotSupported);
        }
        let filters = subscribe.filters.iter();
        filters
            .filter_map(|wanted| topic::SharedFilter::parse(wanted.filter).ok())
            .find_map(|filter| settings.not_offered(&filter))
    }

    /// Closes the connection when an acknowledgement exceeds the client's Maximum Packet Size. Otherwise the client
    /// would wait forever.
    pub(super) fn cannot_acknowledge(&mut self, key: SessionKey) {
        let why = "the acknowledgement exceeds the client's Maximum Packet Size";
        self.disconnector()
            .close(key, ReasonCode::PacketTooLarge, why);
    }

    /// Makes the request's messages wait for its SUBACK.
    pub(super) fn keep_messages(&mut self, request: &Request, packet_id: PacketId) {
        let Some(connection) = self
            .deliverer
            .sessions
            .connection_of(request.key, request.connection)
        else {
            return;
        };
        let granted = request
            .entries
            .iter()
            .flat_map(|filter| &filter.subscription);
        let kept = Kept::new(
            granted.map(|granted| granted.filter.clone()).collect(),
            connection.recipient.mount_bytes.into(),
            connection.outbound_aliases.as_deref(),
        );
        connection.await_suback(packet_id.get(), kept);
    }

    /// Returns `false` if the connection has ended, or ends because SUBACK is too large.
    pub(super) fn send_suback(
        &mut self,
        request: &Request,
        packet_id: PacketId,
        codes: &[ReasonCode],
    ) -> bool {
        let Some(connection) = self
            .deliverer
            .sessions
            .connection_of(request.key, request.connection)
        else {
            return false;
        };
        let suback = SubAck {
            packet_id,
            diagnostics: diagnostics(connection, request, codes),
            reason_codes: ReasonCodes::new(codes),
        };
        let written = suback.encode(
            connection.version,
            connection.recipient.max_packet_size,
            &mut connection.out,
        );
        if written.is_err() {
            self.cannot_acknowledge(request.key);
        }
        written.is_ok()
    }
}

/// The Reason String for the first refused filter [MQTT-3.1.2-29].
fn diagnostics<'a>(
    connection: &Connection,
    request: &Request,
    codes: &[ReasonCode],
) -> Diagnostics<'a> {
    let failed = codes.iter().find(|code| code.is_failure());
    let text = failed.map(|code| match code {
        ReasonCode::NotAuthorized => "access rules do not allow this subscription",
        ReasonCode::TopicFilterInvalid => "the topic filter is invalid or has too many levels",
        ReasonCode::QuotaExceeded => {
            "the session has too many subscriptions, a limited subscription is taken, or the disk is nearly full"
        }
        _ => "refused",
    });
    let text = failed
        .and_then(|code| request.streams.reason_for(*code))
        .or(text);
    Diagnostics {
        reason_string: text.and_then(|text| connection.reason_string(text)),
        ..Diagnostics::default()
    }
}

pub(crate) fn reason_code(checked_filter: &CheckedFilter) -> ReasonCode {
    match &checked_filter.subscription {
        Err(reason) => *reason,
        Ok(_) => match checked_filter.options.qos {
            QoS::AtMostOnce => ReasonCode::Success,
            QoS::AtLeastOnce => ReasonCode::GrantedQos1,
            QoS::ExactlyOnce => ReasonCode::GrantedQos2,
        },
    }
}
