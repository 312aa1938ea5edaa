//! Delivers one publication to many subscribers. The packet is encoded once for each form that is needed, then copied
//! and patched.
//!
//! The copies of one publication differ in the version of MQTT, in whether there is a packet
//! identifier, and in a few bits of the first byte; so four templates serve every subscriber. Only a
//! copy with subscription identifiers, or for a client with topic aliases or a mount point, is encoded on its own.
//! So is the first copy, which is often the only one, and every copy of a large message: a template would double the
//! bytes that are moved.

use crate::{
    codec::{OutgoingPublish, PacketId, QoS, Version},
    publication::{Publication, Stored, StoredMeter},
    session::{Delivery, Wire},
    topic_alias::{ALIAS_BYTES_MAX, OutboundAliases},
    user_properties::{ClientKind, with_fewer_additions},
};
use std::sync::Arc;

/// Buffers that are reused for every publication; no allocation once they have grown.
#[derive(Debug, Default)]
pub struct Scratch {
    templates: [Template; 4],
    stored: Arc<StoredMeter>,
}

impl Scratch {
    /// Counts the results of [`Fanout::stored`].
    pub fn stored(&self) -> &StoredMeter {
        &self.stored
    }
}

#[derive(Debug, Default)]
struct Template {
    bytes: Vec<u8>,
    /// Offset of the packet identifier.
    packet_id_at: usize,
}

/// Selects one of the four templates.
#[derive(Clone, Copy)]
struct Form {
    version: Version,
    has_packet_id: bool,
}

impl Form {
    #[inline(always)]
    fn index(self) -> usize {
        usize::from(self.version == Version::V5) * 2 + usize::from(self.has_packet_id)
    }
}

/// A publication being delivered.
#[derive(Debug)]
pub struct Fanout<'p, 's> {
    publication: Publication<'p>,
    /// The remaining Message Expiry Interval, which subscribers receive [MQTT-3.3.2-6].
    expiry_seconds: Option<u32>,
    now_ms: u64,
    scratch: &'s mut Scratch,
    /// Bit per template that holds this publication.
    encoded: u8,
    /// Whether the next copy may come from a template.
    uses_templates: bool,
    stored: Option<Stored>,
    keeps_sent_copies: bool,
}

impl<'p, 's> Fanout<'p, 's> {
    /// Begins with a publication at `now_ms`, Unix milliseconds.
    pub fn new(
        publication: Publication<'p>,
        now_ms: u64,
        scratch: &'s mut Scratch,
    ) -> Fanout<'p, 's> {
        let expiry_seconds = publication
            .expiry
            .map(|e| e.remaining_seconds(now_ms).unwrap_or(0));
        Fanout {
            publication,
            expiry_seconds,
            now_ms,
            scratch,
            encoded: 0,
            uses_templates: false,
            stored: None,
            keeps_sent_copies: true,
        }
    }

    /// Sessions that send the message at once store no copy until its acknowledgement. They then cannot resend it, so
    /// call this only for sessions that end with their connection.
    pub fn keep_no_sent_copies(&mut self) {
        self.keeps_sent_copies = false;
    }

    /// Whether a session stores a delivery with QoS 1 or 2 after its PUBLISH.
    #[inline(always)]
    pub(crate) fn keeps_sent_copies(&self) -> bool {
        self.keeps_sent_copies
    }

    /// The publication being delivered.
    pub fn publication(&self) -> &Publication<'p> {
        &self.publication
    }

    /// The stored copy of the publication, which all callers share.
    pub fn stored(&mut self) -> Stored {
        let (publication, meter) = (&self.publication, Some(&self.scratch.stored));
        let stored = self
            .stored
            .get_or_insert_with(|| Stored::counted_by(meter, publication, self.now_ms));
        stored.clone()
    }

    /// Whether the packet respects the client's Maximum Packet Size [MQTT-3.1.2-24].
    #[inline(always)]
    pub fn fits(&self, wire: &Wire<'_>, delivery: Delivery<'_>) -> bool {
        wire.recipient.max_packet_size >= crate::codec::PACKET_SIZE_MAX
            || self.packet(delivery).encoded_len(wire.version)
                <= wire.recipient.max_packet_size as usize
    }

    /// For a message that does not [fit](Fanout::fits): calls `retry` with a copy that has fewer of the properties that
    /// the broker has added. `None`: it has none.
    #[cold]
    #[inline(never)]
    pub(crate) fn trimmed<T>(
        &mut self,
        subscriber: ClientKind,
        retry: impl FnOnce(&mut Fanout<'_, '_>) -> T,
    ) -> Option<T> {
        let properties = with_fewer_additions(self.publication.properties, subscriber)?;
        let publication = Publication {
            properties: &properties,
            ..self.publication
        };
        // The copy may overwrite the templates.
        self.encoded = 0;
        let mut trimmed = Fanout::new(publication, self.now_ms, self.scratch);
        trimmed.keeps_sent_copies = self.keeps_sent_copies;
        Some(retry(&mut trimmed))
    }

    /// Appends the PUBLISH, which [`Fanout::fits`], and returns where it begins. `packet_id` is 0
    /// with QoS 0.
    #[inline(always)]
    pub fn append_to(
        &mut self,
        wire: &mut Wire<'_>,
        delivery: Delivery<'_>,
        packet_id: u16,
    ) -> usize {
        let at = wire.out.len();
        let form = Form {
            version: if wire.version == Version::V5 {
                Version::V5
            } else {
                Version::V4
            },
            has_packet_id: delivery.qos != QoS::AtMostOnce,
        };
        let is_own = !delivery.subscription_ids.is_empty() || wire.aliases.is_some();
        if (form.version == Version::V5 && is_own) || wire.recipient.mount_bytes > 0 {
            wire.prepare_for(self.publication.payload);
            append_own(self.packet(delivery), packet_id, wire);
            return at;
        }
        if !self.uses_templates {
            wire.prepare_for(self.publication.payload);
            self.uses_templates = self.publication.frame_len() <= TEMPLATE_BYTES_MAX;
            let mut packet = self.packet(delivery);
            packet.packet_id = PacketId::new(packet_id);
            encode(&packet, form.version, wire.out);
            return at;
        }
        if self.encoded & (1 << form.index()) == 0 {
            self.encode_template(form, delivery.qos);
        }
        let template = &self.scratch.templates[form.index()];
        wire.out.extend_from_slice(&template.bytes);
        wire.out[at] = FIRST_BYTE | (delivery.qos.number() << 1) | u8::from(delivery.retain);
        if form.has_packet_id {
            let id_at = at + template.packet_id_at;
            wire.out[id_at..id_at + 2].copy_from_slice(&packet_id.to_be_bytes());
        }
        at
    }

    /// Appends a PUBLISH with QoS 0, which [`Fanout::fits`], up to its payload.
    pub(crate) fn append_head_to(&self, wire: &mut Wire<'_>, delivery: Delivery<'_>) {
        wire.note_payload(self.publication.payload);
        let packet = own_packet(self.packet(delivery), 0, wire);
        let written = packet.encode_head(wire.version, u32::MAX, wire.out);
        debug_assert!(written.is_ok(), "{written:?}");
    }

    fn encode_template(&mut self, form: Form, qos: QoS) {
        self.encoded |= 1 << form.index();
        let mut packet = self.packet(Delivery {
            qos,
            retain: false,
            subscription_ids: &[],
        });
        packet.packet_id = PacketId::new(1);
        let template = &mut self.scratch.templates[form.index()];
        template.bytes.clear();
        encode(&packet, form.version, &mut template.bytes);
        // After the fixed header: two bytes of length, the topic name, the identifier.
        let continued = template.bytes[1..].iter().take_while(|b| **b & 0x80 != 0);
        let fixed_header = 1 + continued.count() + 1;
        template.packet_id_at = fixed_header + 2 + self.publication.topic.len();
    }

    #[inline(always)]
    fn packet<'a>(&self, delivery: Delivery<'a>) -> OutgoingPublish<'a>
    where
        'p: 'a,
    {
        let mut packet = OutgoingPublish::new(self.publication.topic, self.publication.payload);
        packet.qos = delivery.qos;
        packet.retain = delivery.retain;
        packet.forwardable = self.publication.properties;
        packet.message_expiry_interval = self.expiry_seconds;
        packet.subscription_identifiers = delivery.subscription_ids;
        packet
    }
}

#[inline(never)]
fn append_own(packet: OutgoingPublish<'_>, packet_id: u16, wire: &mut Wire<'_>) {
    encode(&own_packet(packet, packet_id, wire), wire.version, wire.out);
}

/// A copy that no other subscriber can share.
fn own_packet<'a>(
    mut packet: OutgoingPublish<'a>,
    packet_id: u16,
    wire: &mut Wire<'_>,
) -> OutgoingPublish<'a> {
    packet.packet_id = PacketId::new(packet_id);
    let below_mount = packet.topic.get(usize::from(wire.recipient.mount_bytes)..);
    packet.topic = below_mount
        .filter(|topic| !topic.is_empty())
        .unwrap_or(packet.topic);
    if let Some(aliases) = wire.aliases.as_deref_mut() {
        alias(&mut packet, aliases, wire.recipient.max_packet_size);
    }
    packet
}

/// Replaces the topic name with an alias. The first use of an alias carries both, so the packet grows, and it must
/// still respect the client's Maximum Packet Size [MQTT-3.1.2-24].
///
/// QoS 2 always carries both. MQTT.js stores such a message until PUBREL, and then does not resolve its alias.
fn alias(packet: &mut OutgoingPublish<'_>, aliases: &mut OutboundAliases, max_packet_size: u32) {
    if !OutboundAliases::shortens(packet.topic) {
        return;
    }
    let known = aliases.known(packet.topic);
    if known.is_some() && packet.qos != QoS::ExactlyOnce {
        packet.topic_alias = known;
        packet.topic = "";
    } else if packet.encoded_len(Version::V5) + ALIAS_BYTES_MAX <= max_packet_size as usize {
        packet.topic_alias = known.or_else(|| aliases.assign(packet.topic));
    }
}

const FIRST_BYTE: u8 = 0x30;
/// For a larger publication, encoding takes no longer than copying.
const TEMPLATE_BYTES_MAX: usize = 4096;

fn encode(packet: &OutgoingPublish<'_>, version: Version, out: &mut Vec<u8>) {
    let written = packet.encode(version, u32::MAX, out);
    debug_assert!(
        written.is_ok(),
        "a publication that came in as a packet goes out as one: {written:?}"
    );
}
