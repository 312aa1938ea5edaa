//! The reply topics of one internal client, with their requests. It does no I/O, and collects the packets to send.

use super::{Matching, Order};
use bytes::Bytes;
use raftmq_api::commands::{Reply, WaitError};
use raftmq_mqtt::codec::{
    Ack, AckType, PACKET_SIZE_MAX, Packet, PacketId, Publish, QoS, ReasonCode, RetainHandling,
    Subscribe, SubscribeFilter, SubscribeFilters, SubscriptionOptions, Unsubscribe,
    UnsubscribeFilters, UserProperties, Version,
};
use raftmq_net::mqtt_client::Broken;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// How long a subscription, and the client itself, stay after their last request.
const LINGER: Duration = Duration::from_secs(10);
/// Beyond so many topics, a subscription ends with its last request.
const LINGERING_MAX: usize = 256;

/// One request.
pub(super) struct Waiter {
    pub correlation: Option<Bytes>,
    /// `None` once it may publish.
    pub subscribed: Option<oneshot::Sender<Result<(), WaitError>>>,
    /// `None` once it has its reply.
    pub reply: Option<oneshot::Sender<Reply>>,
}

struct Topic {
    /// That of the SUBSCRIBE, until it is answered.
    requested: Option<PacketId>,
    waiters: Vec<Waiter>,
    used_at: Instant,
}

/// A packet that awaits its answer.
enum Pending {
    Subscribe(String),
    /// Its sender is dropped with the answer.
    Unsubscribe {
        _released: Option<oneshot::Sender<()>>,
    },
}

pub(super) struct Topics {
    matching: Matching,
    all: HashMap<String, Topic>,
    pending: HashMap<PacketId, Pending>,
    last_packet_id: u16,
    used_at: Instant,
    /// The packets to send.
    pub out: Vec<u8>,
}

impl Topics {
    pub fn new(matching: Matching, now: Instant) -> Topics {
        Topics {
            matching,
            all: HashMap::new(),
            pending: HashMap::new(),
            last_packet_id: 0,
            used_at: now,
            out: Vec::new(),
        }
    }

    pub fn handle_order(&mut self, order: Order, now: Instant) -> Result<(), Broken> {
        self.used_at = now;
        match order {
            Order::Wait(name, waiter) => self.add(name, waiter, now),
            Order::Release(name, released) => self.release(&name, released, now),
        }
    }

    fn add(&mut self, name: String, mut waiter: Waiter, now: Instant) -> Result<(), Broken> {
        let Some(topic) = self.all.get_mut(&name) else {
            let topic = Topic {
                requested: Some(self.subscribe(&name)?),
                waiters: vec![waiter],
                used_at: now,
            };
            self.all.insert(name, topic);
            return Ok(());
        };
        if self.matching == Matching::ByTopic {
            waiter.let_go(Err(WaitError::Busy));
            return Ok(());
        }
        if topic.requested.is_none() {
            waiter.let_go(Ok(()));
        }
        topic.waiters.push(waiter);
        Ok(())
    }

    fn release(
        &mut self,
        name: &str,
        released: Option<oneshot::Sender<()>>,
        now: Instant,
    ) -> Result<(), Broken> {
        let may_linger =
            self.matching == Matching::ByCorrelation && self.all.len() <= LINGERING_MAX;
        let Some(topic) = self.all.get_mut(name) else {
            return Ok(());
        };
        topic.waiters.retain(Waiter::is_open);
        topic.used_at = now;
        if topic.waiters.is_empty() && !may_linger {
            self.all.remove(name);
            self.unsubscribe(name, released)?;
        }
        Ok(())
    }

    /// Ends the subscriptions that have lingered. Returns whether the client is still needed.
    pub fn handle_tick(&mut self, now: Instant) -> Result<bool, Broken> {
        let is_over = |topic: &Topic| topic.waiters.is_empty() && now - topic.used_at >= LINGER;
        let ended = Vec::from_iter(self.all.extract_if(|_, topic| is_over(topic)));
        for (name, _) in ended {
            self.unsubscribe(&name, None)?;
        }
        Ok(!self.all.is_empty() || now - self.used_at < LINGER)
    }

    pub fn handle_packet(&mut self, packet: &Packet<'_>) -> Result<(), Broken> {
        match packet {
            Packet::ConnAck(ack) if ack.reason_code != ReasonCode::Success => {
                return Err(Broken(format!("CONNECT is refused, {:?}", ack.reason_code)));
            }
            Packet::SubAck(ack) => self.subscribed(ack.packet_id, ack.reason_codes.iter().next()),
            Packet::UnsubAck(ack) => _ = self.pending.remove(&ack.packet_id),
            Packet::Publish(message) => self.received(message),
            _ => {}
        }
        Ok(())
    }

    fn subscribed(&mut self, packet_id: PacketId, code: Option<ReasonCode>) {
        let Some(Pending::Subscribe(name)) = self.pending.remove(&packet_id) else {
            return;
        };
        // The topic can have been released meanwhile, and requested again.
        let topic = self.all.get_mut(&name);
        let Some(topic) = topic.filter(|topic| topic.requested == Some(packet_id)) else {
            return;
        };
        topic.requested = None;
        let refusal = code.filter(|code| code.is_failure());
        for waiter in &mut topic.waiters {
            let refused =
                |code| WaitError::Unavailable(format!("its subscription is refused, {code:?}"));
            waiter.let_go(refusal.map(refused).map_or(Ok(()), Err));
        }
        if refusal.is_some() {
            self.all.remove(&name);
        }
    }

    fn received(&mut self, message: &Publish<'_>) {
        if let Some(packet_id) = message.packet_id {
            Ack::encode_success(AckType::PubAck, packet_id, &mut self.out);
        }
        let Some(topic) = self.all.get_mut(message.topic) else {
            return;
        };
        let mut properties =
            crate::node::retained::properties(message.properties.properties().as_bytes());
        properties.expiry_seconds = message.properties.message_expiry_interval();
        for waiter in &mut topic.waiters {
            let is_reply =
                waiter.subscribed.is_none() && waiter.correlation == properties.correlation_data;
            if let Some(reply) = waiter.reply.take_if(|_| is_reply) {
                _ = reply.send(Reply {
                    payload: Bytes::copy_from_slice(message.payload),
                    properties: properties.clone(),
                });
            }
        }
    }

    fn subscribe(&mut self, filter: &str) -> Result<PacketId, Broken> {
        let packet_id = self.await_answer(Pending::Subscribe(filter.to_owned()))?;
        let options = SubscriptionOptions {
            qos: QoS::AtLeastOnce,
            retain_handling: RetainHandling::DoNotSend,
            ..SubscriptionOptions::default()
        };
        self.put(&Packet::Subscribe(Subscribe {
            packet_id,
            subscription_identifier: None,
            user_properties: UserProperties::default(),
            filters: SubscribeFilters::new(&[SubscribeFilter { filter, options }]),
        }))?;
        Ok(packet_id)
    }

    fn unsubscribe(
        &mut self,
        filter: &str,
        released: Option<oneshot::Sender<()>>,
    ) -> Result<(), Broken> {
        let packet_id = self.await_answer(Pending::Unsubscribe {
            _released: released,
        })?;
        self.put(&Packet::Unsubscribe(Unsubscribe {
            packet_id,
            user_properties: UserProperties::default(),
            filters: UnsubscribeFilters::new(&[filter]),
        }))
    }

    /// The answers come in order, so the next identifier is in use only if all are.
    fn await_answer(&mut self, pending: Pending) -> Result<PacketId, Broken> {
        self.last_packet_id = self.last_packet_id.checked_add(1).unwrap_or(1);
        let packet_id = PacketId::new(self.last_packet_id).expect("not 0");
        match self.pending.insert(packet_id, pending) {
            None => Ok(packet_id),
            Some(_) => Err(Broken("the node answers no SUBSCRIBE".to_owned())),
        }
    }

    pub fn put(&mut self, packet: &Packet<'_>) -> Result<(), Broken> {
        let encoded = packet.encode(Version::V5, PACKET_SIZE_MAX, &mut self.out);
        encoded.map_err(|error| Broken(error.to_string()))
    }
}

impl Waiter {
    fn let_go(&mut self, result: Result<(), WaitError>) {
        if let Some(subscribed) = self.subscribed.take() {
            _ = subscribed.send(result);
        }
    }

    /// Whether the request still waits for its reply.
    fn is_open(&self) -> bool {
        self.reply.as_ref().is_some_and(|reply| !reply.is_closed())
    }
}
