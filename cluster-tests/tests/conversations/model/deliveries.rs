//! Required and allowed deliveries.

use std::collections::{BTreeMap, BTreeSet};

use super::{Message, Model, NEVER, Session, Subscription, number_in, payload};
use crate::wire::Delivery;

impl Model {
    /// Expects the message for all current subscribers. Returns whether there are any.
    pub(super) fn owe(&mut self, number: usize) -> bool {
        let message = &self.messages[number];
        // If a group has a QoS 0 member, the broker may have chosen that member.
        let mut groups: BTreeMap<&str, bool> = BTreeMap::new();
        let mut has_subscribers = false;
        for (client_id, session) in &mut self.sessions {
            for subscription in session.subscriptions.iter().filter(|s| s.until == NEVER) {
                let was_there = subscription.from < message.sent;
                if !was_there || !subscription.matches(&message.topic) {
                    continue;
                }
                let takes_it = subscription.qos().min(message.qos) > 0;
                if subscription.is_shared() {
                    // A member that already has the message may have received it for the group.
                    let is_owed = takes_it && !session.got.contains_key(&number);
                    *groups.entry(&subscription.text).or_insert(true) &= is_owed;
                    has_subscribers = true;
                } else if !subscription.is_not_for(message, client_id) {
                    has_subscribers = true;
                    if takes_it && !session.got.contains_key(&number) {
                        session.owed.entry(number).or_insert(1);
                    }
                }
            }
        }
        let owed = groups.into_iter().filter(|(_, takes_it)| *takes_it);
        let owed: Vec<_> = owed.map(|(text, _)| (number, text.to_owned())).collect();
        self.owed_to_groups.extend(owed);
        has_subscribers
    }

    /// The current share groups.
    pub(super) fn groups(&self) -> BTreeSet<String> {
        let subscriptions = self.sessions.values().flat_map(Session::subscriptions);
        let shared = subscriptions.filter(|s| s.is_shared());
        shared.map(|s| s.text.clone()).collect()
    }

    /// Records a PUBLISH that this client received. `Err` names the violated rule.
    pub fn arrived(&mut self, client_id: &str, delivery: &Delivery) -> Result<(), String> {
        let number = number_in(&delivery.payload).filter(|number| {
            self.messages.len() > *number && delivery.payload == payload(*number, &delivery.topic)
        });
        let number = number.ok_or("a message from nowhere")?;
        let message = &self.messages[number];
        let session = self.sessions.get_mut(client_id);
        let session = session.ok_or("a message for a session that is over")?;
        if message.topic != delivery.topic {
            return Err(format!("a message of another topic: {}", message.topic));
        }
        if session.is_repeat(number, delivery)? {
            return Ok(());
        }
        session.may_have(client_id, number, message, delivery)?;
        session.keeps_order(number, message, delivery)?;
        let copies = session.got.entry(number).or_default();
        *copies += 1;
        let copies = *copies;
        session
            .owed
            .retain(|owed, needed| *owed != number || *needed > copies);
        let groups: BTreeSet<_> = session.subscriptions.iter().map(|s| &s.text).collect();
        self.owed_to_groups
            .retain(|(owed, text)| *owed != number || !groups.contains(text));
        Ok(())
    }

    /// Records a PUBREL, after which the packet identifier may be reused.
    pub fn released(&mut self, client_id: &str, packet_id: u16) {
        if let Some(session) = self.sessions.get_mut(client_id) {
            session.unreleased.remove(&packet_id);
        }
    }

    /// The required deliveries that have not arrived.
    pub fn missing(&self) -> Vec<String> {
        let sessions = self.sessions.iter().flat_map(|(client_id, session)| {
            let owed = session.owed.keys();
            owed.map(move |number| format!("{client_id} lacks {}", self.told(*number)))
        });
        let groups = self.owed_to_groups.iter();
        let groups = groups.map(|(number, text)| format!("{text} lacks {}", self.told(*number)));
        sessions.chain(groups).collect()
    }

    fn told(&self, number: usize) -> String {
        let message = &self.messages[number];
        let Message { topic, qos, .. } = message;
        format!(
            "{:?} (QoS {qos}) of {}",
            payload(number, topic),
            message.publisher
        )
    }
}

impl Session {
    /// Whether the delivery is a valid retransmission of a message that the client already has.
    fn is_repeat(&mut self, number: usize, delivery: &Delivery) -> Result<bool, String> {
        match delivery.qos {
            0 => Ok(false),
            1 => {
                let latest = (number, self.connection);
                let earlier = self.repeatable.insert(delivery.packet_id, latest);
                // Retransmission is allowed only on a new connection (MQTT-4.4.0-1).
                let is_known = earlier.is_some_and(|(known, connection)| {
                    known == number && connection < self.connection
                });
                Ok(delivery.is_repeat && is_known)
            }
            _ => match self.unreleased.insert(delivery.packet_id, number) {
                None => Ok(false),
                Some(known) if known == number && delivery.is_repeat => Ok(true),
                Some(known) => Err(format!(
                    "its packet identifier stands for message {known} until PUBREL"
                )),
            },
        }
    }

    fn may_have(
        &self,
        client_id: &str,
        number: usize,
        message: &Message,
        delivery: &Delivery,
    ) -> Result<(), String> {
        if message.sent == NEVER {
            return Err("nobody has published it".into());
        }
        let matching = self.subscriptions.iter();
        let matching: Vec<_> = matching.filter(|s| s.matches(&message.topic)).collect();
        let is_replayed =
            |s: &Subscription| s.replays && message.retain && message.sent < s.answered;
        let replays = matching.iter().filter(|s| is_replayed(s)).count();
        let is_live = |s: &Subscription| {
            let is_heir = message.groups.contains(&s.text);
            let overlap = (s.from <= message.settled || is_heir) && s.until >= message.sent;
            overlap && !s.is_not_for(message, client_id)
        };
        let live: Vec<_> = matching.iter().copied().filter(|s| is_live(s)).collect();
        let copies = self.got.get(&number).copied().unwrap_or_default();
        let copies_max = (replays + live.len()) as u32;
        if copies >= copies_max {
            return Err(format!("it may come {copies_max} times, and has {copies}"));
        }
        let of = if replays > 0 { &matching } else { &live };
        if !of.iter().any(|s| s.qos().min(message.qos) == delivery.qos) {
            return Err("no subscription gives it this QoS MQTT-3.8.4-8".into());
        }
        let keeps_flag = of.iter().any(|s| s.options & 0b1000 != 0);
        if delivery.retain && !(message.retain && (replays > 0 || keeps_flag)) {
            return Err("RETAIN is set MQTT-3.3.1-12".into());
        }
        let is_known = |id: &usize| of.iter().any(|s| usize::from(s.identifier) == *id);
        match delivery.identifiers.iter().all(is_known) {
            true => Ok(()),
            false => Err("a subscription identifier that no matching subscription has".into()),
        }
    }

    /// MQTT-4.6.0-5, MQTT-4.6.0-6
    fn keeps_order(
        &mut self,
        number: usize,
        message: &Message,
        delivery: &Delivery,
    ) -> Result<(), String> {
        let is_shared = |s: &Subscription| s.is_shared() && s.matches(&message.topic);
        let is_apart = message.is_apart || self.subscriptions.iter().any(is_shared);
        if is_apart || delivery.retain || message.retain {
            return Ok(());
        }
        let stream = (
            message.publisher.clone(),
            message.topic.clone(),
            delivery.qos,
            message.qos == 2,
        );
        match self.last.insert(stream, number) {
            Some(last) if last > number => Err(format!("it comes behind message {last}")),
            _ => Ok(()),
        }
    }
}
