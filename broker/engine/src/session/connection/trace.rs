//! Reports the packets of a connection while an operator traces its client, or a topic.
//!
//! It decodes the bytes a second time, behind the reader and before the writer. So no handler of a packet knows of traces.

use super::{Connection, named};
use crate::node::{
    engine::Engine,
    events::{EventSink, shown_payload},
};
use raftmq_mqtt::codec::{self, PACKET_SIZE_MAX, Packet, Publish, ReasonCode, Version};
use raftmq_telemetry::event::{EventClient, TraceStep};
use std::{collections::BTreeMap, num::NonZeroU16, sync::Arc};

/// A trace names this many filters or reason codes of one packet.
const LISTED_MAX: usize = 8;

/// Follows the out-buffer of one connection.
pub(crate) struct Tracer {
    events: Arc<EventSink>,
    node_id: u64,
    client: EventClient,
    /// The packets before this offset are reported.
    reported: usize,
}

impl Tracer {
    /// The out-buffer has lost its first bytes.
    pub fn forget(&mut self, bytes: usize) {
        self.reported = self.reported.saturating_sub(bytes);
    }
}

impl Connection {
    /// Reports all further output, if the client is traced.
    #[inline]
    pub fn begin_trace(&mut self, client_id: &str, engine: &Engine) {
        if engine.events.is_tracing() && engine.events.traces(client_id, None) && !self.is_traced()
        {
            self.extras().tracer = Some(Box::new(Tracer {
                events: engine.events.clone(),
                node_id: engine.node_id,
                client: named(&client_id.into(), Some(self)),
                reported: self.out.len(),
            }));
        }
    }

    /// Reports the packets before the offset `end`.
    #[cold]
    pub(super) fn trace_output(&mut self, end: usize) {
        let Some(extras) = self.extras.as_deref_mut() else {
            return;
        };
        extras
            .tracer
            .take_if(|it| !it.events.traces(&it.client.client_id, None));
        let Some(tracer) = &mut extras.tracer else {
            return;
        };
        let bytes = self.out.get(tracer.reported..).unwrap_or_default();
        let aliases = self.outbound_aliases.as_deref();
        let length = end.saturating_sub(tracer.reported);
        for packet in unaliased(bytes, length, self.version, |alias| aliases?.get(alias)) {
            let step = step("sent", &packet, self.version);
            tracer
                .events
                .trace(tracer.node_id, tracer.client.clone(), step);
        }
        tracer.reported = tracer.reported.max(end);
    }
}

/// The packets in the first `length` bytes, with the topics of their aliases. `latest` has the aliases as they are
/// after these bytes, so an alias stays unresolved before the packet that sets it anew.
pub(crate) fn unaliased<'a>(
    bytes: &'a [u8],
    length: usize,
    version: Version,
    latest: impl Fn(NonZeroU16) -> Option<&'a str>,
) -> impl Iterator<Item = Packet<'a>> {
    let set_here = packets_in(bytes, version).filter_map(|packet| match packet {
        Packet::Publish(publish) if !publish.topic.is_empty() => publish.properties.topic_alias(),
        _ => None,
    });
    let mut topics: BTreeMap<_, &'a str> = set_here.map(|alias| (alias, "")).collect();
    packets_in(bytes.get(..length).unwrap_or_default(), version).map(move |mut packet| {
        if let Packet::Publish(publish) = &mut packet
            && let Some(alias) = publish.properties.topic_alias()
        {
            if !publish.topic.is_empty() {
                topics.insert(alias, publish.topic);
            }
            let topic = topics.get(&alias).copied().or_else(|| latest(alias));
            publish.topic = topic.unwrap_or_default();
        }
        packet
    })
}

/// Ends before a packet that is incomplete or malformed.
fn packets_in(mut bytes: &[u8], version: Version) -> impl Iterator<Item = Packet<'_>> {
    std::iter::from_fn(move || {
        let frame = codec::frame(bytes, PACKET_SIZE_MAX).ok()??;
        bytes = &bytes[frame.total_len..];
        codec::decode(version, &frame).ok()
    })
}

pub(crate) fn step(direction: &'static str, packet: &Packet<'_>, version: Version) -> TraceStep {
    let mut step = TraceStep {
        step: direction.into(),
        detail: described(packet, version),
        ..TraceStep::default()
    };
    // The payload of an unresolved alias could have a password.
    if let Packet::Publish(Publish { topic, payload, .. }) = packet
        && !topic.is_empty()
    {
        (step.topic, step.payload) = (Some((*topic).to_owned()), shown_payload(topic, payload));
    }
    step
}

/// Leaves out all data of logins.
fn described(packet: &Packet<'_>, version: Version) -> String {
    let code = |reason: ReasonCode| format!("0x{:02X} {reason:?}", reason.byte());
    let listed =
        |items: &mut dyn Iterator<Item = String>| Vec::from_iter(items.take(LISTED_MAX)).join(", ");
    let answer = |name: &str, ack: &codec::Ack<'_>| match version {
        Version::V5 => format!("{name} {}: {}", ack.packet_id.get(), code(ack.reason_code)),
        _ => format!("{name} {}", ack.packet_id.get()),
    };
    match packet {
        Packet::Publish(it) => {
            let id = it.packet_id.map(|id| format!(" {}", id.get()));
            let flags = [(it.retain, ", RETAIN"), (it.dup, ", DUP")];
            let flags = String::from_iter(flags.iter().filter(|it| it.0).map(|it| it.1));
            let (id, qos, bytes) = (id.unwrap_or_default(), it.qos.number(), it.payload.len());
            format!("PUBLISH{id}, QoS {qos}{flags}, {bytes} bytes")
        }
        Packet::PubAck(ack) => answer("PUBACK", ack),
        Packet::PubRec(ack) => answer("PUBREC", ack),
        Packet::PubRel(ack) => answer("PUBREL", ack),
        Packet::PubComp(ack) => answer("PUBCOMP", ack),
        Packet::Subscribe(it) => {
            let mut filters = it
                .filters
                .iter()
                .map(|it| format!("{} with QoS {}", it.filter, it.options.qos.number()));
            format!("SUBSCRIBE {}: {}", it.packet_id.get(), listed(&mut filters))
        }
        Packet::SubAck(it) => {
            let mut codes = it.reason_codes.iter().map(code);
            format!("SUBACK {}: {}", it.packet_id.get(), listed(&mut codes))
        }
        Packet::Unsubscribe(it) => {
            let mut filters = it.filters.iter().map(str::to_owned);
            format!(
                "UNSUBSCRIBE {}: {}",
                it.packet_id.get(),
                listed(&mut filters)
            )
        }
        Packet::UnsubAck(it) => format!("UNSUBACK {}", it.packet_id.get()),
        Packet::ConnAck(it) => format!("CONNACK: {}", code(it.reason_code)),
        Packet::Disconnect(it) => format!("DISCONNECT: {}", code(it.reason_code)),
        Packet::Connect(_) => "CONNECT".to_owned(),
        Packet::Auth(_) => "AUTH".to_owned(),
        Packet::PingReq => "PINGREQ".to_owned(),
        Packet::PingResp => "PINGRESP".to_owned(),
    }
}
