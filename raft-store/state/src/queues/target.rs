//! One receiver of a message in a record. The usual target takes ten bytes.

use super::SessionId;
use super::fields::{Fields, Malformed, put_bytes, put_u64};
use super::streams::StreamId;

/// A session or a stream that gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target<'a> {
    /// The session.
    pub session: SessionId,
    /// How the message reaches it.
    pub path: Path<'a>,
    /// The options of the delivery.
    pub options: Options<'a>,
}

/// How a message reaches a session. The text is the client identifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path<'a> {
    /// Through its queue. A session without a queue has ended.
    Queue,
    /// Through its queue, which is created if necessary: the session is older than the group, and may await its import.
    InheritedQueue(&'a str),
    /// Not stored. The client's node delivers the message when it applies the record.
    Direct(&'a str),
    /// Into the stream whose id stands in the place of the session. The text is the publisher's user name. Protocol
    /// version 10.
    Stream(&'a str),
    /// Through the queues of all subscribers, in [slices](super::Queues::next_slice): see [`Target::subscribers`]. Only
    /// for the first target of a published message. Protocol version 12.
    Subscribers,
}

/// The options with which one session receives a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options<'a> {
    /// QoS of the delivery: 0, 1 or 2.
    pub qos: u8,
    /// The RETAIN flag to send.
    pub retain: bool,
    /// Subscription identifiers, little endian.
    pub packed_ids: &'a [[u8; 4]],
    /// The share group that chose the session: its name, a slash, its filter. Empty: none.
    pub group: &'a str,
}

/// The tag of [`Path::Subscribers`].
const SUBSCRIBERS: u8 = 4;

const QOS: u8 = 0b11;
const RETAIN: u8 = 1 << 2;
const HAS_IDS: u8 = 1 << 3;
const HAS_GROUP: u8 = 1 << 4;

impl<'a> Options<'a> {
    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        debug_assert!(self.qos <= 2);
        let (has_ids, has_group) = (!self.packed_ids.is_empty(), !self.group.is_empty());
        let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        out.push(
            self.qos
                | flag(self.retain, RETAIN)
                | flag(has_ids, HAS_IDS)
                | flag(has_group, HAS_GROUP),
        );
        if has_ids {
            put_bytes(out, self.packed_ids.as_flattened());
        }
        if has_group {
            put_bytes(out, self.group.as_bytes());
        }
    }

    pub(super) fn read(from: &mut Fields<'a>) -> Result<Self, Malformed> {
        let flags = from.u8()?;
        if flags & QOS > 2 || flags & !(QOS | RETAIN | HAS_IDS | HAS_GROUP) != 0 {
            return Err(Malformed);
        }
        Ok(Options {
            qos: flags & QOS,
            retain: flags & RETAIN != 0,
            packed_ids: if flags & HAS_IDS == 0 {
                &[]
            } else {
                from.packed()?
            },
            group: if flags & HAS_GROUP == 0 {
                ""
            } else {
                from.text()?
            },
        })
    }
}

impl<'a> Target<'a> {
    /// The target that captures a message of this user in a stream.
    pub fn stream(id: StreamId, user: &'a str) -> Self {
        Target {
            session: SessionId(id.0),
            path: Path::Stream(user),
            options: Options::default(),
        }
    }

    /// The target that makes a message a broadcast. The index `routed_at` of the table's log stands in the place of the
    /// session. A session that a later entry creates does not get the message.
    pub fn subscribers(routed_at: u64) -> Self {
        Target {
            session: SessionId(routed_at),
            path: Path::Subscribers,
            options: Options::default(),
        }
    }

    /// The target that stands for the offline QoS 0 subscribers which the record does not name. `routed_at` is as for
    /// [`Target::subscribers`]. No client has the empty identifier, so a node that does not know this target ignores it.
    pub fn absent(routed_at: u64) -> Self {
        Target {
            session: SessionId(routed_at),
            path: Path::Direct(""),
            options: Options::default(),
        }
    }

    /// Whether the first of the encoded targets has [`Path::Subscribers`].
    #[inline]
    pub(super) fn is_broadcast(targets: &[u8]) -> bool {
        targets.get(size_of::<SessionId>()) == Some(&SUBSCRIBERS)
    }

    /// Appends the target to the `targets` of a record.
    pub fn append_to(&self, out: &mut Vec<u8>) {
        put_u64(out, self.session.0);
        let (tag, client_id) = match self.path {
            Path::Queue => (0, None),
            Path::InheritedQueue(client_id) => (1, Some(client_id)),
            Path::Direct(client_id) => (2, Some(client_id)),
            Path::Stream(user) => (3, Some(user)),
            Path::Subscribers => (SUBSCRIBERS, None),
        };
        out.push(tag);
        if let Some(client_id) = client_id {
            put_bytes(out, client_id.as_bytes());
        }
        self.options.append_to(out);
    }

    /// Reads the target at the start of `bytes`, and advances `bytes` past it.
    pub fn take(bytes: &mut &'a [u8]) -> Result<Self, Malformed> {
        let mut from = Fields(bytes);
        let target = Target {
            session: SessionId(from.u64()?),
            path: match from.u8()? {
                0 => Path::Queue,
                1 => Path::InheritedQueue(from.text()?),
                2 => Path::Direct(from.text()?),
                3 => Path::Stream(from.text()?),
                SUBSCRIBERS => Path::Subscribers,
                _ => return Err(Malformed),
            },
            options: Options::read(&mut from)?,
        };
        *bytes = from.0;
        Ok(target)
    }
}
