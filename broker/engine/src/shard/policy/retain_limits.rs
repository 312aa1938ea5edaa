//! The limits for retained messages.

use super::Policy;
use crate::node::engine::Engine;
use raftmq_mqtt::{codec::Publish, publication::Publication};
use raftmq_plugin_api::{Extensions, RetainLimits};
use raftmq_store::table::{OWNED_OVERHEAD_BYTES, TableFull};

/// The encoding overhead of a command that carries a message: numeric fields and length prefixes.
const COMMAND_BYTES: usize = 128;

/// Why a message may not be retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotRetained {
    /// Retained messages are disabled on this node.
    #[error("this node retains no messages (mqtt.retain_available, rmqtt-retainer)")]
    Unavailable,
    /// The message exceeds this limit in bytes.
    #[error("it is too large to be retained: at most {0} bytes")]
    TooLarge(u64),
    /// The number of retained messages has reached this limit.
    #[error("there are {0} retained messages, as many as rmqtt-retainer allows")]
    TooMany(u64),
    /// The disk is nearly full.
    #[error("the disk of this node is nearly full")]
    DiskFull,
    /// The table has no room.
    #[error("the memory for retained messages is used up (mqtt.max_table_bytes)")]
    TableFull,
    /// The publisher's user has reached its limit.
    #[error("the retained messages of its user have reached retained_bytes of the user's role")]
    UserFull,
    /// The topic belongs to `raftmq-sparkplug`.
    #[error("only the broker publishes below $sparkplug/certificates")]
    Certificate,
}

impl NotRetained {
    /// Whether the same message can be retained once there is room again.
    pub fn is_temporary(self) -> bool {
        matches!(self, NotRetained::DiskFull | NotRetained::TableFull)
    }
}

/// The properties of a message that decide whether it may be retained.
pub(crate) struct Candidate<'a> {
    topic: &'a str,
    payload_bytes: usize,
    /// The total size of topic, payload, properties and publisher.
    bytes: usize,
}

impl<'a> From<&Publication<'a>> for Candidate<'a> {
    fn from(publication: &Publication<'a>) -> Self {
        Candidate {
            topic: publication.topic,
            payload_bytes: publication.payload.len(),
            bytes: table_bytes(publication),
        }
    }
}

fn table_bytes(publication: &Publication<'_>) -> usize {
    publication.topic.len()
        + publication.payload.len()
        + publication.properties.len()
        + publication.publisher.len()
}

/// The table's limit for the total size of a message's topic, payload, properties and publisher.
pub(crate) fn table_bytes_max(engine: &Engine) -> usize {
    engine.store.op_bytes_max().saturating_sub(COMMAND_BYTES)
}

/// Checks that a retained or delayed message is small enough for the table.
///
/// # Errors
/// The limit in bytes, if the message exceeds it.
pub(crate) fn fits_table(engine: &Engine, publication: &Publication<'_>) -> Result<(), usize> {
    let max = table_bytes_max(engine);
    match table_bytes(publication) <= max {
        true => Ok(()),
        false => Err(max),
    }
}

/// Checks that the table has room for a delayed message.
///
/// # Errors
/// It has none.
pub(crate) fn has_room_to_delay(
    engine: &Engine,
    publication: &Publication<'_>,
) -> Result<(), TableFull> {
    let table = engine.store.table();
    table.check_room_for_message(None, table_bytes(publication))
}

/// Whether messages may be retained at all.
pub(crate) fn retain_available(engine: &Engine, extensions: &Extensions) -> bool {
    engine.settings.retain_available && extensions.retain.is_some()
}

/// Whether a client's RETAIN flag is cleared, so that its message is only delivered. RMQTT does that without a retainer.
pub(crate) fn ignores_retain(engine: &Engine, extensions: &Extensions) -> bool {
    engine.settings.compatibility == raftmq_config::Compatibility::Rmqtt
        && !retain_available(engine, extensions)
}

/// Checks whether a message may be retained. Nodes that check concurrently can slightly exceed the limit on the count.
/// A refusal for size, count or memory is reported to the operator, because the publisher may never learn of it.
///
/// # Errors
/// The reason why the message may not be retained.
pub(crate) fn may_retain(
    engine: &Engine,
    limits: Option<&RetainLimits>,
    message: &Candidate<'_>,
) -> Result<(), NotRetained> {
    let checked = check(engine, limits, message);
    if let Err(
        why @ (NotRetained::TooLarge(_) | NotRetained::TooMany(_) | NotRetained::TableFull),
    ) = &checked
    {
        let bytes = message.payload_bytes;
        engine.not_retained.note(message.topic, bytes, why);
    }
    checked
}

fn check(
    engine: &Engine,
    limits: Option<&RetainLimits>,
    message: &Candidate<'_>,
) -> Result<(), NotRetained> {
    let Some(limits) = limits.filter(|_| engine.settings.retain_available) else {
        return Err(NotRetained::Unavailable);
    };
    // An empty payload deletes the retained message, so no limit applies.
    if message.payload_bytes == 0 {
        return Ok(());
    }
    if let Some(max) = limits.payload_bytes_max
        && message.payload_bytes as u64 > max
    {
        return Err(NotRetained::TooLarge(max));
    }
    let table_max = table_bytes_max(engine);
    if message.bytes > table_max {
        return Err(NotRetained::TooLarge(table_max as u64));
    }
    if engine.is_disk_full() {
        return Err(NotRetained::DiskFull);
    }
    let table = engine.store.table();
    let room = table.check_room_for_message(Some(message.topic), message.bytes);
    room.map_err(|_| NotRetained::TableFull)?;
    let Some(max) = limits.messages_max else {
        return Ok(());
    };
    let table = table.read();
    let count = table.counts(engine.node_id.into()).retained as u64;
    match count < max || table.retained(message.topic).is_some() {
        true => Ok(()),
        false => Err(NotRetained::TooMany(max)),
    }
}

impl<'s> Policy<'s> {
    /// The user of the table for which the client's retained messages count.
    pub(crate) fn retained_owner(&self) -> Option<&'s str> {
        let identity = self.subject()?.identity;
        identity
            .user_name
            .as_deref()
            .filter(|_| identity.is_table_user())
    }

    /// Whether the client's user has room for a retained message. The table checks again, because it also knows the
    /// messages that are now in flight.
    fn has_room_to_retain(&self, topic: &str, content_bytes: usize) -> bool {
        let limits = self.subject().and_then(|subject| subject.identity.limits());
        let is_limited = limits.is_some_and(|limits| limits.retained_bytes > 0);
        self.retained_owner()
            .filter(|_| is_limited)
            .is_none_or(|owner| {
                let bytes = content_bytes as u64 + OWNED_OVERHEAD_BYTES;
                self.engine
                    .store
                    .table()
                    .read()
                    .fits_retained_limit(owner, topic, bytes)
            })
    }

    /// Whether the message of a client's PUBLISH may be retained.
    pub(crate) fn may_client_retain(&self, publish: &Publish<'_>) -> Result<(), NotRetained> {
        let publisher = self.subject().map_or(0, |subject| subject.client_id.len());
        let properties = publish.properties.properties().as_bytes();
        let message = Candidate {
            topic: publish.topic,
            payload_bytes: publish.payload.len(),
            bytes: publish.topic.len() + publish.payload.len() + properties.len() + publisher,
        };
        self.may_retain(&message)
    }

    /// Like [`may_retain`], and within the limit of the client's user.
    pub(crate) fn may_retain(&self, message: &Candidate<'_>) -> Result<(), NotRetained> {
        may_retain(self.engine, self.extensions.retain.as_ref(), message)?;
        let publisher = self.subject().map_or(0, |subject| subject.client_id.len());
        if message.payload_bytes == 0
            || self.has_room_to_retain(message.topic, message.bytes - publisher)
        {
            return Ok(());
        }
        let why = NotRetained::UserFull;
        self.engine
            .not_retained
            .note(message.topic, message.payload_bytes, &why);
        Err(why)
    }
}
