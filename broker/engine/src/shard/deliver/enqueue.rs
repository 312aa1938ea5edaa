//! Offers one message to one session.

use super::Deliverer;
use crate::{
    node::engine::Engine,
    session::{
        connection::Connection,
        entries::{SessionEntry, SessionKey},
        output::LARGE_PAYLOAD_BYTES,
        records::RecordBuffer,
    },
};
use raftmq_mqtt::{
    codec::{QoS, SubscriptionIdentifier},
    fanout::Fanout,
    publication::{Publication, Stored},
    session::{Delivery, DropReason, Offer, QueuedQos0, Session, Waiting},
};
use raftmq_net::connect_request::{DELETION_COPY, RAISED_MESSAGE, is_reserved};
use raftmq_store::queues::{Claim, Options, Path, SessionId, Source, Target};
use raftmq_telemetry::counters::LossReason;

/// The result of offering a message.
pub(crate) enum Enqueued {
    /// Sent or queued, and the connection became dirty. The caller must schedule its write.
    Dirty,
    /// Sent or queued.
    Taken,
    /// Proposed to the replicated queue.
    Proposed,
    /// Queued, and this older message was dropped to make space.
    Displaced(Box<Waiting>),
    Dropped(DropReason),
}

/// Offers a message to one session. Increments `delivered` if the message is sent.
#[inline(always)]
pub(crate) fn offer(
    entry: &mut SessionEntry,
    message: &mut Fanout<'_, '_>,
    delivery: Delivery<'_>,
    records: &mut RecordBuffer,
    engine: &Engine,
    delivered: &mut u64,
) -> Enqueued {
    let offered = match &entry.cursor {
        Some(cursor) if is_proposed_by_owner(entry, delivery.qos) => {
            if entry.connection.is_none() && has_later_claim(engine, cursor.claim) {
                return Enqueued::Dropped(DropReason::Offline);
            }
            if entry.connection.is_none() && are_queues_busy(engine) {
                return Enqueued::Dropped(DropReason::QueueFull);
            }
            let source = source_for(entry, delivery.qos);
            propose(entry.id(), source, &message.stored(), delivery, records);
            return Enqueued::Proposed;
        }
        Some(_) if entry.session.outbound.queued_qos_0() == QueuedQos0::Raised => {
            if are_queues_busy(engine) {
                return Enqueued::Dropped(DropReason::QueueFull);
            }
            propose_raised(entry, message, delivery, RAISED_MESSAGE, records);
            return Enqueued::Proposed;
        }
        Some(cursor) if entry.connection.is_some() && cursor.has_qos_0() => {
            entry.session.outbound.enqueue(message.stored(), delivery)
        }
        _ if message.publication().payload.len() >= LARGE_PAYLOAD_BYTES
            && send_without_copy(
                &entry.session,
                entry.connection.as_deref_mut(),
                message,
                delivery,
            ) =>
        {
            Offer::Sent
        }
        _ => {
            let mut wire = entry.connection.as_deref_mut().map(|connection| {
                connection.make_room(records.applied());
                connection.wire()
            });
            entry
                .session
                .outbound
                .offer(wire.as_mut(), message, delivery)
        }
    };
    match offered {
        Offer::Sent => {
            *delivered += 1;
            let was_dirty = entry.connection.as_deref_mut().is_none_or(|connection| {
                connection.count_sent(1);
                std::mem::replace(&mut connection.dirty, true)
            });
            if was_dirty {
                Enqueued::Taken
            } else {
                Enqueued::Dirty
            }
        }
        Offer::Queued => match entry.connection.as_deref_mut() {
            // The writer decides whether the messages ahead of this one can still wait.
            Some(connection) if connection.awaits_suback() && !connection.dirty => {
                connection.dirty = true;
                Enqueued::Dirty
            }
            _ => Enqueued::Taken,
        },
        Offer::Displaced(waiting) => Enqueued::Displaced(waiting),
        Offer::Dropped(reason) => Enqueued::Dropped(reason),
    }
}

/// Writes a QoS 0 message from the publisher's buffer to the socket. Returns whether that was possible.
#[cold]
fn send_without_copy(
    session: &Session,
    connection: Option<&mut Connection>,
    message: &Fanout<'_, '_>,
    delivery: Delivery<'_>,
) -> bool {
    let Some(connection) = connection.filter(|connection| {
        connection.out.is_empty()
            && !connection.is_withheld()
            && !connection.is_traced()
            && !connection.awaits_suback()
    }) else {
        return false;
    };
    let payload = session
        .outbound
        .offer_head(&mut connection.wire(), message, delivery);
    payload
        .map(|payload| connection.finish_with(payload))
        .is_some()
}

/// Whether a message that nobody waits for must be dropped.
fn are_queues_busy(engine: &Engine) -> bool {
    engine.store.queues().is_congested() || engine.are_queues_full()
}

/// Whether the client has moved, although this node's table does not show that yet. Its new node may have the message.
#[cold]
fn has_later_claim(engine: &Engine, claim: Claim) -> bool {
    let queues = engine.store.queues().read();
    (queues.queue(claim.session)).is_some_and(|queue| queue.epoch() > claim.epoch)
}

#[cold]
fn source_for(entry: &SessionEntry, qos: QoS) -> Source {
    match &entry.cursor {
        Some(cursor) if qos == QoS::AtMostOnce => {
            let epoch_max = cursor.claim.epoch.max(entry.ownership.latest());
            Source::Holder { epoch_max }
        }
        _ => Source::Unchecked,
    }
}

/// Only retained messages come here with QoS 1 or 2: `deliver_upto` leaves the others to the publisher's record.
///
/// With `mqtt.queue_qos0`, a QoS 0 message for an offline client enters the replicated queue. For a client that is
/// connecting it waits in this shard, so that later ones cannot overtake it. Without the setting both are dropped.
fn is_proposed_by_owner(entry: &SessionEntry, qos: QoS) -> bool {
    let is_offline = entry.connection.is_none() && !entry.ownership.is_claiming();
    qos != QoS::AtMostOnce
        || (is_offline && entry.session.outbound.queued_qos_0() == QueuedQos0::Kept)
}

/// Queues a copy of a QoS 0 message with RETAIN and without a payload, if the session is a bridge's. After an outage
/// the bridge can read the retained messages from the table, but not their deletions.
#[cold]
pub(super) fn copy_deletion(
    entry: &SessionEntry,
    message: &mut Fanout<'_, '_>,
    delivery: Delivery<'_>,
    records: &mut RecordBuffer,
) {
    if delivery.qos == QoS::AtMostOnce
        && entry.cursor.is_some()
        && is_reserved(&entry.client_id)
        && entry.session.outbound.queued_qos_0() != QueuedQos0::Raised
    {
        propose_raised(entry, message, delivery, DELETION_COPY, records);
    }
}

/// Proposes a QoS 0 message for a bridge with QoS 1. `mark` tells the bridge so.
#[cold]
fn propose_raised(
    entry: &SessionEntry,
    message: &mut Fanout<'_, '_>,
    delivery: Delivery<'_>,
    mark: u32,
    records: &mut RecordBuffer,
) {
    let mark = SubscriptionIdentifier::new(mark);
    let raised = Delivery {
        qos: QoS::AtLeastOnce,
        retain: delivery.retain,
        subscription_ids: mark.as_slice(),
    };
    propose(
        entry.id(),
        Source::Unchecked,
        &message.stored(),
        raised,
        records,
    );
}

/// Proposes a message that only the session's own shard can decide on: a retained message for a new subscription, or a
/// QoS 0 message for a client that is offline or has just left. The publisher's shard proposes all others.
#[cold]
pub(crate) fn propose(
    session: SessionId,
    source: Source,
    stored: &Stored,
    delivery: Delivery<'_>,
    records: &mut RecordBuffer,
) {
    let publication = stored.publication();
    let ids = delivery.subscription_ids.iter();
    let packed_ids: Vec<_> = ids.map(|id| id.get().to_le_bytes()).collect();
    let options = Options {
        qos: delivery.qos.number(),
        retain: delivery.retain,
        packed_ids: &packed_ids,
        group: publication.target.map_or("", |target| target.group),
    };
    let undirected = Publication {
        target: None,
        ..publication
    };
    let mut draft = records.draft(&undirected);
    draft.add_target(Target {
        session,
        path: Path::Queue,
        options,
    });
    draft.stage(source, stored.kept_at_ms());
}

impl Deliverer<'_> {
    /// Drops the QoS 0 messages that wait for a claim of this node, when that of another node has come first. That node
    /// gets the next messages, and the client would have those before these [MQTT-4.6.0-5].
    pub(crate) fn drop_waiting_qos_0(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let (client_id, outbound) = (entry.client_id.clone(), &mut entry.session.outbound);
        for waiting in outbound.take_queued(|it| it.qos() == QoS::AtMostOnce) {
            let (publication, reason) = (waiting.message().publication(), LossReason::Offline);
            self.counters.add_dropped(reason, 1);
            self.reports
                .record_loss(&client_id, Some(publication.topic), reason, 1);
            (self.reporter()).notify_lost(Some(&client_id), &publication, reason.name());
        }
    }

    /// Moves the QoS 0 messages of a persistent session without a connection from this shard to its replicated queue.
    /// Later messages go there, and would overtake them [MQTT-4.6.0-5].
    pub(crate) fn replicate_waiting(&mut self, key: SessionKey) {
        let entry = self.sessions.get_mut(key);
        let Some(entry) = entry.filter(|entry| entry.cursor.is_some()) else {
            return;
        };
        for waiting in entry.session.outbound.take_queued(|_| true) {
            let (message, delivery) = (waiting.message(), waiting.delivery());
            let source = source_for(entry, delivery.qos);
            propose(entry.id(), source, message, delivery, self.records);
            self.output.wake();
        }
    }
}
