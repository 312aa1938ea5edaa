//! Resolves this shard's subscribers to their sessions, and applies their subscription options.

use crate::{
    node::{
        engine::Engine,
        router::{LocalSubscriber, Recipient},
    },
    session::{
        cursor::Cursor,
        entries::{SessionEntry, SessionKey, Sessions},
        ownership::Ownership,
    },
};
use raftmq_config::Durability;
use raftmq_mqtt::{
    codec::{QoS, SubscriptionIdentifier, SubscriptionOptions, Version},
    publication::{Publication, Target},
    session::{Delivery, Session},
};
use raftmq_store::{
    queues::{Claim, Options},
    table::Table,
};

/// A subscriber of this shard, resolved to its session key.
pub(crate) struct OwnSubscriber {
    key: SessionKey,
    subscription: Granted,
    subscription_ids: Vec<SubscriptionIdentifier>,
    /// See [`LocalSubscriber::only_own`].
    only_own: bool,
    /// See [`Recipient::is_queued`].
    is_queued: bool,
}

impl OwnSubscriber {
    pub(crate) fn has_no_local(&self) -> bool {
        self.subscription.no_local
    }

    pub(super) fn is_queued(&self) -> bool {
        self.is_queued
    }

    pub(super) fn only_own(&self) -> bool {
        self.only_own
    }

    pub(crate) fn key(&self) -> SessionKey {
        self.key
    }

    pub(crate) fn delivery(&self, publication: &Publication<'_>) -> Delivery<'_> {
        delivery(self.subscription, &self.subscription_ids, publication)
    }
}

/// The subscription options that affect a delivery.
#[derive(Clone, Copy)]
struct Granted {
    qos: QoS,
    no_local: bool,
    retain_as_published: bool,
}

impl Granted {
    fn new(options: u8) -> Option<Granted> {
        let options = SubscriptionOptions::from_byte(Version::V5, options).ok()?;
        Some(Granted {
            qos: options.qos,
            no_local: options.no_local,
            retain_as_published: options.retain_as_published,
        })
    }
}

/// Finds the session of a subscriber. An offline session may exist only in the table. It then gets a session
/// entry, so that its QoS 0 messages are queued or counted.
pub(crate) fn own_subscriber(
    sessions: &mut Sessions,
    table: &Table,
    engine: &Engine,
    subscriber: LocalSubscriber,
) -> Option<OwnSubscriber> {
    let key = match sessions.find(&subscriber.client_id) {
        Some(key) => key,
        None => known_session(sessions, table, engine, &subscriber.client_id)?,
    };
    if table.has_persistent_sessions()
        && let Some(session) = table.session(&subscriber.client_id)
    {
        let ownership = &mut sessions.get_mut(key)?.ownership;
        // The session's previous node may have queued a message that is older than this claim.
        ownership.see(session.epoch.into());
        // The end of a connection invalidates the routes that were made before it.
        if !session.connected {
            ownership.keep_for_routes();
        }
    }
    Some(OwnSubscriber {
        key,
        subscription: Granted::new(subscriber.options)?,
        subscription_ids: subscriber.subscription_ids,
        only_own: subscriber.only_own,
        is_queued: table.has_persistent_sessions()
            && Recipient::of(table, &subscriber.client_id).is_queued(subscriber.options),
    })
}

/// Creates the entry for a session that exists only in the table.
pub(super) fn known_session(
    sessions: &mut Sessions,
    table: &Table,
    engine: &Engine,
    client_id: &str,
) -> Option<SessionKey> {
    let known = table.session(client_id)?;
    let session = Session::new(engine.settings.outbound_limits_of(client_id));
    let claim = Claim {
        session: known.id,
        epoch: known.epoch.into(),
    };
    let entry = SessionEntry {
        ownership: Ownership::owned(claim.epoch),
        expiry_seconds: known.expiry_seconds,
        cursor: known
            .is_persistent
            .then(|| Cursor::new(claim, Durability::Disk)),
        ..SessionEntry::new(known.client_id.clone(), session)
    };
    Some(sessions.insert(entry))
}

/// The subscriber for one message of the queues' log.
pub(crate) fn passed_to(key: SessionKey, options: Options<'_>) -> Option<OwnSubscriber> {
    Some(OwnSubscriber {
        key,
        subscription: Granted {
            qos: QoS::from_number(options.qos)?,
            no_local: false,
            retain_as_published: options.retain,
        },
        subscription_ids: unpacked(options.packed_ids),
        only_own: false,
        is_queued: false,
    })
}

pub(crate) fn unpacked(packed_ids: &[[u8; 4]]) -> Vec<SubscriptionIdentifier> {
    packed_ids
        .iter()
        .filter_map(|id| SubscriptionIdentifier::new(u32::from_le_bytes(*id)))
        .collect()
}

/// The subscriber that a directed publication targets. Returns `None` if the target's options are invalid.
pub(super) fn targeted(key: SessionKey, target: Target<'_>) -> Option<OwnSubscriber> {
    Some(OwnSubscriber {
        key,
        subscription: Granted::new(target.options)?,
        subscription_ids: target.subscription_ids().collect(),
        only_own: false,
        is_queued: false,
    })
}

/// [MQTT-3.8.4-8], [MQTT-3.3.1-12], [MQTT-3.3.1-13], [MQTT-4.8.2-3]
fn delivery<'a>(
    subscription: Granted,
    subscription_ids: &'a [SubscriptionIdentifier],
    publication: &Publication<'_>,
) -> Delivery<'a> {
    Delivery {
        qos: subscription.qos.min(publication.qos),
        retain: publication.retain && subscription.retain_as_published,
        subscription_ids,
    }
}
