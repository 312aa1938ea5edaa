//! The origin of a published message, and its encoding.

use super::Claim;
use super::fields::{Fields, Malformed, put_u16, put_u64};

/// Stands for the topic and the payload of a QoS 2 PUBLISH. The queues only store it.
pub(super) type Fingerprint = std::num::NonZeroU64;

/// The origin of a message, which decides whether the message counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The broker. Until protocol version 6 is in use, also an ordinary session. Always counts.
    Unchecked,
    /// A persistent session. Counts while the claim is the latest, which keeps the order across reconnects.
    Session {
        /// The publisher.
        claim: Claim,
        /// The identifier of a QoS 2 message, which counts once until its release; 0 for QoS 1.
        packet_id: u16,
    },
    /// An ordinary session. Counts unless a later connection of its client has published.
    Ordinary {
        /// A hash of the client identifier, equal on all nodes.
        client: u64,
        /// The claim of the connection.
        epoch: u64,
    },
    /// A persistent session. Counts if it would as [`Source::Session`] and as [`Source::Ordinary`], which also keeps the
    /// order when the client begins a new session.
    Persistent {
        /// As in [`Source::Ordinary`].
        client: u64,
        /// The publisher.
        claim: Claim,
        /// As in [`Source::Session`].
        packet_id: u16,
        /// Of a QoS 2 message. It is kept with the identifier, for the client's next connection. Protocol version 18.
        fingerprint: Option<Fingerprint>,
    },
    /// Another log, read in its order. Each place counts once.
    Carried {
        /// [`TABLE_LOG`](super::TABLE_LOG), or the number of a journal.
        log: u64,
        /// The position in that log, from 1.
        place: u64,
    },
    /// A will or a delayed message. Counts as [`Source::Carried`] from the table's log. Protocol version 12.
    Outbox {
        /// As in [`Source::Ordinary`]. It only keeps the order behind a broadcast.
        client: u64,
        /// The position in the table's outbox.
        place: u64,
    },
    /// The node of offline sessions, with a QoS 0 message. Counts for the queues that have no later claim, because a
    /// later connection gets its messages past the queue [MQTT-4.6.0-5]. Protocol version 14.
    Holder {
        /// The latest claim that the node has known.
        epoch_max: u64,
    },
}

impl Source {
    /// The name of the publisher, if the source has one.
    pub(super) fn client(self) -> Option<u64> {
        match self {
            Source::Ordinary { client, .. }
            | Source::Persistent { client, .. }
            | Source::Outbox { client, .. } => Some(client),
            Source::Unchecked
            | Source::Session { .. }
            | Source::Carried { .. }
            | Source::Holder { .. } => None,
        }
    }

    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        match self {
            Source::Unchecked => out.push(0),
            Source::Session { claim, packet_id } => {
                out.push(1);
                claim.append_to(out);
                put_u16(out, packet_id);
            }
            Source::Carried { log, place } => {
                out.push(2);
                put_u64(out, log);
                put_u64(out, place);
            }
            Source::Ordinary { client, epoch } => {
                out.push(3);
                put_u64(out, client);
                put_u64(out, epoch);
            }
            Source::Persistent {
                client,
                claim,
                packet_id,
                fingerprint,
            } => {
                out.push(if fingerprint.is_some() { 7 } else { 4 });
                put_u64(out, client);
                claim.append_to(out);
                put_u16(out, packet_id);
                if let Some(fingerprint) = fingerprint {
                    put_u64(out, fingerprint.get());
                }
            }
            Source::Outbox { client, place } => {
                out.push(5);
                put_u64(out, client);
                put_u64(out, place);
            }
            Source::Holder { epoch_max } => {
                out.push(6);
                put_u64(out, epoch_max);
            }
        }
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<Self, Malformed> {
        Ok(match from.u8()? {
            0 => Source::Unchecked,
            1 => Source::Session {
                claim: Claim::read(from)?,
                packet_id: from.u16()?,
            },
            2 => Source::Carried {
                log: from.u64()?,
                place: from.u64()?,
            },
            3 => Source::Ordinary {
                client: from.u64()?,
                epoch: from.u64()?,
            },
            tag @ (4 | 7) => Source::Persistent {
                client: from.u64()?,
                claim: Claim::read(from)?,
                packet_id: from.u16()?,
                fingerprint: (tag == 7).then(|| from.non_zero()).transpose()?,
            },
            5 => Source::Outbox {
                client: from.u64()?,
                place: from.u64()?,
            },
            6 => Source::Holder {
                epoch_max: from.u64()?,
            },
            _ => return Err(Malformed),
        })
    }
}
