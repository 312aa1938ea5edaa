//! The messages of the table and the queues, as publications.

use raftmq_mqtt::{
    codec::QoS,
    publication::{Expiry, Origin, Publication},
};
use raftmq_proto::v1;
use raftmq_store::queues::Message;

/// Borrows a message of the table as a publication.
pub(crate) fn publication_of(message: &v1::Message, origin: Origin) -> Option<Publication<'_>> {
    Some(Publication {
        topic: &message.topic,
        payload: &message.payload,
        properties: &message.properties,
        qos: QoS::from_number(message.qos.min(2) as u8)?,
        retain: message.retain,
        expiry: message.expiry_seconds.map(|seconds| Expiry {
            seconds,
            received_at_ms: message.received_at_ms,
        }),
        origin,
        publisher: &message.client_id,
        target: None,
    })
}

/// The publication of a queued message. Only nodes write frames, so a damaged one is a bug.
pub(crate) fn publication_in(message: &Message) -> Option<Publication<'_>> {
    let parsed = Publication::parse(&message.frame).inspect_err(log_damaged);
    parsed.ok().map(|(publication, _)| publication)
}

pub(crate) fn log_damaged(error: &raftmq_mqtt::publication::FrameError) {
    tracing::error!(%error, "a queued message is damaged, and is lost: a bug in raftmq");
}

/// Whether a message in a session's memory is a job of a share group.
pub(crate) fn is_shared(message: &raftmq_mqtt::publication::Stored) -> bool {
    let target = message.publication().target;
    target.is_some_and(|target| !target.group.is_empty())
}
