//! A delivery with QoS 1 or 2, from the queue to its acknowledgement.

use super::outbound::Delivery;
use crate::{
    codec::{QoS, SubscriptionIdentifier},
    publication::{Origin, Stored},
};

/// The state of a delivery with QoS 1 or 2.
#[derive(Clone, Debug)]
pub enum InflightState {
    /// PUBLISH sent, not acknowledged: repeated after a reconnect [MQTT-4.4.0-1].
    /// Boxed, because most deliveries are not kept, and a small state costs fewer cache misses.
    /// [MQTT-4.3.2-3]
    Published(Box<Waiting>),
    /// PUBLISH sent, not acknowledged, and not needed again by this connection.
    Unkept(QoS, Origin),
    /// PUBREC received: PUBREL is repeated after a reconnect.
    /// [MQTT-4.3.3-5], [MQTT-4.3.3-6]
    Released,
}

impl InflightState {
    /// The QoS of a delivery that waits for PUBACK or PUBREC.
    pub(super) fn unacknowledged_qos(&self) -> Option<QoS> {
        match self {
            InflightState::Published(waiting) => Some(waiting.qos),
            InflightState::Unkept(qos, _) => Some(*qos),
            InflightState::Released => None,
        }
    }

    /// The delivery, if this is its first acknowledgement.
    pub(super) fn acknowledged(self, number: u64) -> Option<Acknowledged> {
        match self {
            InflightState::Published(waiting) => Some(Acknowledged::Kept(waiting)),
            InflightState::Unkept(_, origin) => Some(Acknowledged::Unkept(number, origin)),
            InflightState::Released => None,
        }
    }
}

/// A delivery that has got its PUBACK or PUBREC.
#[derive(Debug)]
pub enum Acknowledged {
    /// The session had a copy of the message.
    Kept(Box<Waiting>),
    /// The session knew only the number of the delivery, and the source of the message.
    Unkept(u64, Origin),
}

impl Acknowledged {
    /// See [`Waiting::number`].
    pub fn number(&self) -> u64 {
        match self {
            Acknowledged::Kept(waiting) => waiting.number,
            Acknowledged::Unkept(number, _) => *number,
        }
    }

    /// The source of the message.
    pub fn origin(&self) -> Origin {
        match self {
            Acknowledged::Kept(waiting) => waiting.message.origin(),
            Acknowledged::Unkept(_, origin) => *origin,
        }
    }
}

/// A stored publication and how it is to be delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    pub(super) message: Stored,
    pub(super) number: u64,
    pub(super) qos: QoS,
    pub(super) retain: bool,
    /// It has QoS 0, and waits only because of an earlier message of its topic.
    pub(super) is_behind_topic: bool,
    pub(super) subscription_ids: Option<Box<[SubscriptionIdentifier]>>,
}

impl Waiting {
    /// A delivery of `message`; see [`Waiting::number`].
    #[inline(always)]
    pub fn new(message: Stored, number: u64, delivery: Delivery<'_>) -> Waiting {
        let ids = delivery.subscription_ids;
        Waiting {
            message,
            number,
            qos: delivery.qos,
            retain: delivery.retain,
            is_behind_topic: false,
            subscription_ids: (!ids.is_empty()).then(|| ids.into()),
        }
    }

    /// Whether a larger window would have spared it the queue.
    pub(super) fn waits_for_window(&self) -> bool {
        self.qos != QoS::AtMostOnce || self.is_behind_topic
    }

    /// The message to deliver.
    pub fn message(&self) -> &Stored {
        &self.message
    }

    /// Number of the delivery in the replicated queue; 0: it comes from no such queue.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// QoS of the delivery.
    pub fn qos(&self) -> QoS {
        self.qos
    }

    /// RETAIN flag of the delivery.
    pub fn retain(&self) -> bool {
        self.retain
    }

    /// Subscription identifiers of the delivery.
    pub fn subscription_ids(&self) -> &[SubscriptionIdentifier] {
        self.subscription_ids.as_deref().unwrap_or(&[])
    }

    /// The options of the delivery.
    pub fn delivery(&self) -> Delivery<'_> {
        Delivery {
            qos: self.qos,
            retain: self.retain,
            subscription_ids: self.subscription_ids(),
        }
    }
}
