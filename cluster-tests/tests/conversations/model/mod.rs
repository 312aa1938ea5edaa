//! A model of the standard, without sockets and time: sessions, subscriptions, responses to requests, and required and
//! allowed deliveries.
//!
//! Events are numbered. A message spans from the event that sent it to the event that settled (acknowledged) it. The
//! end is unknown for QoS 0, for wills, and for messages sent just before a connection was cut. A subscription also
//! spans two events. If the spans overlap, delivery is allowed. It is required if the subscription existed before the
//! message was sent and still exists, and both have QoS 1 or 2.

mod deliveries;
mod expected;
mod message;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};

use crate::wire::{Connect, Publish, Request};
pub use expected::Expected;
use message::Message;
use topics::shared;

/// An event that has not happened yet.
const NEVER: u64 = u64::MAX;

/// The expected state of the server.
#[derive(Default)]
pub struct Model {
    now: u64,
    messages: Vec<Message>,
    sessions: BTreeMap<String, Session>,
    retained: BTreeMap<String, Retained>,
    /// Messages of which one member of a share group has to get a copy, with the group's filter.
    owed_to_groups: BTreeSet<(usize, String)>,
    connections: u64,
}

/// The retained message of a topic.
#[derive(Default)]
struct Retained {
    settled: Option<usize>,
    /// Messages that may have replaced the settled one.
    unsettled: BTreeSet<usize>,
}

#[derive(Default)]
pub struct Session {
    /// The node of the session. The model does not interpret it.
    pub node: u64,
    pub is_connected: bool,
    outlives: bool,
    is_resumed: bool,
    /// The connection has a Receive Maximum, so retained messages can wait for its window.
    is_narrow: bool,
    connection: u64,
    will: Option<(usize, bool)>,
    subscriptions: Vec<Subscription>,
    /// How many copies of a message must have come at the end.
    owed: BTreeMap<usize, u32>,
    /// Expected retained messages. Newer ones may replace them.
    owed_replays: BTreeSet<usize>,
    /// Copies of messages that have come.
    got: BTreeMap<usize, u32>,
    /// QoS 1 messages by their packet identifiers, with the connection on which they came last.
    repeatable: BTreeMap<u16, (usize, u64)>,
    /// Received QoS 2 messages that await PUBREL.
    unreleased: BTreeMap<u16, usize>,
    /// The client's own QoS 2 messages until it sends PUBREL, and whether the server surely has them.
    published: BTreeMap<u16, (Publish, bool)>,
    /// The last message of each publisher, topic and QoS of the delivery. Messages that were published with QoS 2 are
    /// streams of their own, also where a subscription lowers their QoS.
    last: BTreeMap<(String, String, u8, bool), usize>,
}

/// A current or past subscription.
pub struct Subscription {
    /// The topic filter as written in SUBSCRIBE.
    pub text: String,
    /// The subscription options byte.
    pub options: u8,
    pub identifier: u8,
    /// Whether messages retained before the SUBACK are sent, in addition to live copies.
    replays: bool,
    /// Packet identifier of its SUBSCRIBE.
    packet_id: u16,
    /// When SUBACK came.
    answered: u64,
    from: u64,
    until: u64,
}

impl Subscription {
    pub fn qos(&self) -> u8 {
        self.options & 0b11
    }

    /// The filter without a share group.
    pub fn filter(&self) -> &str {
        shared(&self.text).map_or(&self.text, |(_, filter)| filter)
    }

    fn is_shared(&self) -> bool {
        shared(&self.text).is_some()
    }

    fn matches(&self, topic: &str) -> bool {
        topics::matches(self.filter(), topic)
    }

    /// Whether No Local excludes this message.
    fn is_not_for(&self, message: &Message, client_id: &str) -> bool {
        self.options & 0b100 != 0 && message.publisher == client_id
    }
}

impl Model {
    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    pub fn session(&self, client_id: &str) -> Option<&Session> {
        self.sessions.get(client_id)
    }

    pub fn sessions(&self) -> impl Iterator<Item = (&String, &Session)> {
        self.sessions.iter()
    }

    /// Whether the client shares a subscription with others.
    pub fn is_in_group(&self, client_id: &str) -> bool {
        let session = self.sessions.get(client_id);
        session.is_some_and(|session| session.subscriptions().any(Subscription::is_shared))
    }

    /// Topics that may have a retained message.
    pub fn retained_topics(&self) -> Vec<String> {
        self.retained.keys().cloned().collect()
    }

    /// Whether CONNACK must set Session Present (MQTT-3.2.2-2, MQTT-3.2.2-3).
    pub fn goes_on(&self, connect: &Connect) -> bool {
        let session = self.sessions.get(&connect.client_id);
        !connect.clean && session.is_some_and(|session| session.outlives)
    }

    /// Records a CONNACK before the client's earlier connection is read to its end. The takeover has already published
    /// that connection's will. A resumed session may subscribe to it, and the old node may send it from the session's
    /// queue before it learns of the takeover.
    pub fn claimed(&mut self, connect: &Connect) {
        if self.goes_on(connect) {
            self.lost(&connect.client_id);
        }
    }

    /// Records an accepted CONNECT, which closes any earlier connection of the client.
    pub fn connected(
        &mut self,
        client_id: &str,
        connect: &Connect,
        will: Option<usize>,
        node: u64,
    ) {
        if self.sessions.get(client_id).is_some_and(|s| s.is_connected) {
            self.lost(client_id);
        }
        if connect.clean {
            self.end(client_id);
        }
        self.connections += 1;
        let session = self.sessions.entry(client_id.to_owned()).or_default();
        session.node = node;
        session.is_connected = true;
        session.is_resumed = session.connection != 0;
        session.connection = self.connections;
        session.outlives = connect.outlives;
        session.is_narrow = connect.receive_maximum.is_some();
        // Reconnecting in time cancels a delayed will (MQTT-3.1.3-9).
        session.will =
            will.map(|number| (number, connect.will.as_ref().is_some_and(|w| w.is_delayed)));
    }

    /// Records a DISCONNECT, which may change the Session Expiry Interval.
    pub fn disconnected(&mut self, client_id: &str, keeps_will: bool, outlives: Option<bool>) {
        if let Some(session) = self.sessions.get_mut(client_id) {
            session.will = session.will.take().filter(|_| keeps_will);
            session.outlives = outlives.unwrap_or(session.outlives);
        }
        self.lost(client_id);
    }

    /// The connection is closed; without DISCONNECT its will is due (MQTT-3.1.2-8).
    pub fn lost(&mut self, client_id: &str) {
        let Some(session) = self.sessions.get_mut(client_id) else {
            return;
        };
        session.is_connected = false;
        if !session.outlives {
            return self.end(client_id);
        }
        if let Some((will, _)) = session.will.take_if(|(_, is_delayed)| !*is_delayed) {
            self.will_is_due(will);
        }
    }

    fn end(&mut self, client_id: &str) {
        let Some(session) = self.sessions.remove(client_id) else {
            return;
        };
        self.owed_to_groups
            .retain(|(_, text)| session.subscriptions.iter().all(|s| s.text != *text));
        if let Some((will, _)) = session.will {
            self.will_is_due(will);
        }
    }

    fn will_is_due(&mut self, number: usize) {
        let now = self.tick();
        let groups = self.groups();
        self.messages[number].send(now, groups);
        self.note_retained(number);
        self.owe(number);
    }

    /// The next message's number, which goes into its payload. It is not sent yet.
    pub fn new_message(&mut self, publisher: &str, topic: &str, qos: u8, retain: bool) -> usize {
        let message = Message::new(publisher, topic, qos, retain);
        self.messages.push(message);
        self.messages.len() - 1
    }

    /// The client's QoS 2 messages that wait for PUBREL.
    pub fn published(&self, client_id: &str) -> Vec<Publish> {
        let session = self.sessions.get(client_id);
        let published = session.into_iter().flat_map(|s| s.published.values());
        published.map(|(publish, _)| publish.clone()).collect()
    }

    /// Applies a request and returns the expected response.
    pub fn request(&mut self, client_id: &str, level: u8, request: &Request) -> Option<Expected> {
        match request {
            Request::Ping => Some(Expected::PingResp),
            Request::Subscribe {
                packet_id,
                identifier,
                wanted,
            } => Some(Expected::SubAck {
                packet_id: *packet_id,
                codes: wanted
                    .iter()
                    .map(|(text, options)| {
                        self.subscribe(client_id, text, *options, *identifier, *packet_id)
                    })
                    .collect(),
            }),
            Request::Unsubscribe { packet_id, filters } => {
                let codes = filters
                    .iter()
                    .map(|text| {
                        if self.unsubscribe(client_id, text) {
                            0
                        } else {
                            0x11
                        }
                    })
                    .collect();
                Some(Expected::UnsubAck {
                    packet_id: *packet_id,
                    codes: if level == 5 { codes } else { Vec::new() },
                })
            }
            Request::Publish(publish) => self.publish(client_id, publish),
            Request::Answer { first, packet_id } => {
                self.stray_answer(client_id, *first, *packet_id)
            }
        }
    }

    /// The code in SUBACK: the QoS that was asked for, since the broker offers all.
    fn subscribe(
        &mut self,
        client_id: &str,
        text: &str,
        options: u8,
        identifier: u8,
        packet_id: u16,
    ) -> u8 {
        let now = self.tick();
        let Some(session) = self.sessions.get_mut(client_id) else {
            return 0x80;
        };
        let existed = session.stop(text, now);
        let replays = match options >> 4 & 0b11 {
            0 => true,
            1 => !existed,
            _ => false,
        };
        let subscription = Subscription {
            text: text.into(),
            options,
            identifier,
            replays: replays && shared(text).is_none(),
            packet_id,
            answered: NEVER,
            from: now,
            until: NEVER,
        };
        if subscription.replays {
            let matching = self
                .retained
                .iter()
                .filter(|(topic, _)| subscription.matches(topic));
            for (_, retained) in matching {
                session.replay(retained, &self.messages, subscription.qos());
            }
        }
        session.subscriptions.push(subscription);
        options & 0b11
    }

    /// Records a SUBACK.
    pub fn subscribed(&mut self, client_id: &str, packet_id: u16) {
        let now = self.tick();
        // A replay that waits for the window has the retained messages of a later time.
        let session = self.sessions.get_mut(client_id).filter(|it| !it.is_narrow);
        let subscriptions = session.into_iter().flat_map(|s| &mut s.subscriptions);
        for subscription in subscriptions {
            if subscription.packet_id == packet_id && subscription.answered == NEVER {
                subscription.answered = now;
            }
        }
    }

    /// Whether there was such a subscription.
    fn unsubscribe(&mut self, client_id: &str, text: &str) -> bool {
        let now = self.tick();
        let messages = &self.messages;
        let Some(session) = self.sessions.get_mut(client_id) else {
            return false;
        };
        let existed = session.stop(text, now);
        // Messages queued for the subscription become optional.
        let Session {
            owed,
            owed_replays,
            subscriptions,
            ..
        } = session;
        owed.retain(|number, _| {
            let topic = &messages[*number].topic;
            let was_replayed = owed_replays.contains(number) && topics::matches(text, topic);
            let mut current = subscriptions
                .iter()
                .filter(|s| s.until == NEVER && !s.is_shared());
            !was_replayed && current.any(|s| s.matches(topic) && s.qos() > 0)
        });
        self.owed_to_groups.retain(|(_, group)| group != text);
        existed
    }

    fn publish(&mut self, client_id: &str, publish: &Publish) -> Option<Expected> {
        let number = number_in(&publish.payload)?;
        let now = self.tick();
        let groups = self.groups();
        let message = &mut self.messages[number];
        if message.sent == NEVER {
            message.send(now, groups);
            message.is_apart = false;
            self.note_retained(number);
        }
        let packet_id = publish.packet_id;
        let session = self.sessions.get_mut(client_id)?;
        if publish.qos == 2 {
            let of_client = session.published.entry(packet_id);
            of_client.or_insert((publish.clone(), false));
        }
        let first = match publish.qos {
            0 => return None,
            1 => 0x40,
            _ => 0x50,
        };
        Some(Expected::Answer {
            first,
            packet_id,
            // `acknowledged` checks whether 0x10 (No matching subscribers) is true.
            codes: &[0, 0x10],
        })
    }

    /// Records a PUBACK or PUBREC. `Err` if it wrongly reports no matching subscribers.
    pub fn acknowledged(
        &mut self,
        client_id: &str,
        publish: &Publish,
        code: u8,
    ) -> Result<(), String> {
        let Some(number) = number_in(&publish.payload) else {
            return Ok(());
        };
        if let Some(session) = self.sessions.get_mut(client_id)
            && let Some((_, is_known)) = session.published.get_mut(&publish.packet_id)
        {
            *is_known = true;
        }
        if self.messages[number].settled != NEVER {
            return Ok(());
        }
        self.messages[number].settled = self.tick();
        // A message that is resent after a lost connection may have been retained long ago.
        let is_apart = self.messages[number].is_apart;
        if let Some(retained) = self.retained.get_mut(&publish.topic)
            && !is_apart
            && retained.unsettled.remove(&number)
        {
            retained.settled = Some(number);
        }
        let has_subscribers = self.owe(number);
        match has_subscribers && code == 0x10 {
            true => Err("0x10 (no matching subscribers), and there are some".into()),
            false => Ok(()),
        }
    }

    /// Records that the connection was cut after a publish, whose outcome is unknown.
    pub fn forsaken(&mut self, publish: &Publish) {
        if let Some(number) = number_in(&publish.payload) {
            self.messages[number].is_apart = true;
        }
    }

    /// Handles an unsolicited acknowledgement, or the PUBREL for a message that the client published.
    fn stray_answer(&mut self, client_id: &str, first: u8, packet_id: u16) -> Option<Expected> {
        let published = self
            .sessions
            .get_mut(client_id)?
            .published
            .remove(&packet_id);
        let (first, codes): (u8, &[u8]) = match (first, published) {
            (0x62, _) if self.sessions[client_id].is_resumed => (0x70, &[0]),
            (0x62, Some((_, true))) => (0x70, &[0]),
            (0x62, Some((_, false))) => (0x70, &[0, 0x92]),
            (0x62, None) => (0x70, &[0x92]),
            (0x50, _) => (0x62, &[0x92]),
            _ => return None,
        };
        Some(Expected::Answer {
            first,
            packet_id,
            codes,
        })
    }

    fn note_retained(&mut self, number: usize) {
        let message = &self.messages[number];
        if message.retain {
            let retained = self.retained.entry(message.topic.clone()).or_default();
            retained.unsettled.insert(number);
            for session in self.sessions.values_mut() {
                if let Some(older) = retained.settled
                    && session.owed_replays.remove(&older)
                {
                    session.owed.remove(&older);
                }
            }
        }
    }
}

impl Session {
    /// The current subscriptions.
    pub fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.subscriptions.iter().filter(|s| s.until == NEVER)
    }

    /// Ends the subscription to a filter. `false`: there is none.
    fn stop(&mut self, text: &str, now: u64) -> bool {
        let mut current = self.subscriptions.iter_mut().filter(|s| s.until == NEVER);
        let found = current.find(|subscription| subscription.text == text);
        found.map(|subscription| subscription.until = now).is_some()
    }

    fn replay(&mut self, retained: &Retained, messages: &[Message], qos: u8) {
        if let (Some(number), true) = (retained.settled, retained.unsettled.is_empty())
            && messages[number].qos.min(qos) > 0
        {
            let copies = self.got.get(&number).copied().unwrap_or_default();
            self.owed.insert(number, copies + 1);
            self.owed_replays.insert(number);
        }
    }
}

/// The number of a message, from its payload.
fn number_in(payload: &str) -> Option<usize> {
    payload.split_once(' ')?.0.parse().ok()
}

/// The payload of the message with this number.
pub fn payload(number: usize, topic: &str) -> String {
    format!("{number} {topic}")
}
