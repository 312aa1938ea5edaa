//! A client's answers to the packets of a node.

use super::{Client, Link, REQUEST_ID, streams::place_of, wire::Closed};
use crate::{
    history::{Delivery, History, Item},
    machine::now_ms,
};
use rand::RngExt;
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{
        ConnAck, ConnectReturnCode, Packet, PubAck, PubAckReason, PubComp, PubRec, PubRecReason,
        Publish, SubscribeReasonCode, UnsubAckReason,
    },
};

pub(super) fn is_success(reason: PubAckReason) -> bool {
    matches!(
        reason,
        PubAckReason::Success | PubAckReason::NoMatchingSubscribers
    )
}

impl Client {
    pub(super) fn handle(
        &mut self,
        packet: Packet,
        link: &mut Link,
        history: &mut History,
    ) -> Result<(), Closed> {
        match packet {
            Packet::ConnAck(ack) if ack.code == ConnectReturnCode::Success => {
                self.accepted(&ack, link, history)
            }
            Packet::SubAck(ack)
                if matches!(ack.return_codes[..], [SubscribeReasonCode::Success(_)]) =>
            {
                tracing::debug!("{} is subscribed", self.role.name);
                history.served(link.node, link.asked_at_ms.take().unwrap_or(0), "SUBSCRIBE");
                self.connection(link, history).subscribed_at_ms = Some(now_ms());
                self.is_subscribed = true;
                // A repeated SUBSCRIBE needs no commit of its own.
                let client_id = self.role.client_id(link.number);
                let requests = &history.copies.requests;
                if !requests.has_subscription(&client_id, self.session_since_ms) {
                    history.violation(format!("G2: {client_id} has a SUBACK before its commit"));
                }
                if self.role.queues_all() {
                    history.queued_from_ms.get_or_insert(now_ms());
                }
            }
            Packet::UnsubAck(ack) if ack.reasons == [UnsubAckReason::Success] => {
                self.connection(link, history).unsubscribed_at_ms = Some(now_ms());
                // The client listens for a while, and then gives up.
                (link.asked_at_ms, link.patience_ms) =
                    (Some(now_ms()), self.dice.random_range(100..1000));
            }
            Packet::ConnAck(ack) => {
                tracing::debug!("{} is refused: {:?}", self.role.name, ack.code);
                let connection = self.connection(link, history);
                connection.answered_at_ms = now_ms();
                connection.is_unauthorized = matches!(
                    ack.code,
                    ConnectReturnCode::BadUserNamePassword | ConnectReturnCode::NotAuthorized
                );
                return Err(Closed);
            }
            Packet::SubAck(_) | Packet::UnsubAck(_) => return Err(Closed),
            Packet::PingResp(_) => link.asked_at_ms = None,
            Packet::Publish(publish) => self.delivered(&publish, link, history),
            Packet::PubRel(release) => {
                self.unreleased.remove(&release.pkid);
                link.wire
                    .send(&Packet::PubComp(PubComp::new(release.pkid, None)));
            }
            Packet::PubAck(ack) => {
                match is_success(ack.reason) {
                    true => _ = self.acknowledged(ack.pkid, link, history),
                    false => self.refused(ack.pkid, history),
                }
                self.flights.retain(|flight| flight.packet_id != ack.pkid);
            }
            Packet::PubRec(PubRec {
                pkid,
                reason: PubRecReason::Success | PubRecReason::NoMatchingSubscribers,
                ..
            }) => {
                if let Some(place) = self.acknowledged(pkid, link, history) {
                    if self.restarts(12) {
                        self.lose_state();
                        return Err(Closed);
                    }
                    self.flights[place].is_released = true;
                    link.wire.send(&self.packet(&self.flights[place], link));
                }
            }
            Packet::PubRec(PubRec { pkid, .. }) => self.refused(pkid, history),
            Packet::PubComp(PubComp { pkid, .. }) => {
                self.flights.retain(|flight| flight.packet_id != pkid);
            }
            other => history.violation(format!("{} has received {other:?}", self.role.name)),
        }
        Ok(())
    }

    fn accepted(&mut self, ack: &ConnAck, link: &mut Link, history: &mut History) {
        let name = self.role.name;
        tracing::debug!("{name} is accepted on connection {}", link.number);
        history.served(link.node, link.asked_at_ms.take().unwrap_or(0), "CONNECT");
        (link.is_accepted, self.connection(link, history).is_accepted) = (true, true);
        self.connection(link, history).answered_at_ms = now_ms();
        let opened_at_ms = self.connection(link, history).opened_at_ms;
        let client_id = self.role.client_id(link.number);
        let requests = &history.copies.requests;
        if !requests.has_claim(&client_id, link.node, opened_at_ms) {
            history.violation(format!("G1: {client_id} has a CONNACK before its commit"));
        }
        if !ack.session_present {
            self.session_since_ms = opened_at_ms;
        }
        if self.has_session && !ack.session_present {
            history.violation(format!("G3: the session of {name} is gone"));
        }
        self.has_session = self.role.keeps_session();
        self.is_subscribed &= ack.session_present;
        if let Some(ghost) = &mut self.ghost
            && !std::mem::replace(&mut self.is_ghost_replaced, true)
        {
            let publish = Publish::new("ghost", QoS::AtLeastOnce, "x", None);
            ghost.send(&Packet::Publish(Publish {
                pkid: REQUEST_ID,
                ..publish
            }));
        }
        for place in 0..self.flights.len() {
            link.wire.send(&self.packet(&self.flights[place], link));
            let flight = &mut self.flights[place];
            flight.sent_at_ms = now_ms();
            history.of(self.index).sent[flight.number as usize].is_repeated |= !flight.is_released;
        }
        // Most devices repeat their SUBSCRIBE at each CONNECT.
        let repeats = self.role.queues_all() && self.dice.random();
        if !self.role.publishes() && (!self.is_subscribed || repeats) {
            self.subscribe(link, history);
        }
    }

    /// Returns the place of the message among those in flight.
    fn acknowledged(
        &mut self,
        packet_id: u16,
        link: &Link,
        history: &mut History,
    ) -> Option<usize> {
        let Some(place) = self
            .flights
            .iter()
            .position(|flight| flight.packet_id == packet_id)
        else {
            history.violation(format!(
                "{} has an acknowledgement for no message",
                self.role.name
            ));
            return None;
        };
        let flight = &self.flights[place];
        tracing::debug!(
            "{} has the acknowledgement of {}",
            self.role.name,
            flight.number
        );
        history.served(link.node, flight.sent_at_ms, "PUBLISH");
        let sent = &mut history.of(self.index).sent[flight.number as usize];
        sent.acknowledged_at_ms.get_or_insert(now_ms());
        let at_ms = sent.at_ms;
        history.stored_from_ms.insert(link.node, at_ms);
        history.count_copies(Item::Message(self.index, flight.number), at_ms);
        Some(place)
    }

    fn refused(&mut self, packet_id: u16, history: &mut History) {
        let place = self
            .flights
            .iter()
            .position(|flight| flight.packet_id == packet_id);
        if let Some(flight) = place.and_then(|place| self.flights.remove(place)) {
            tracing::debug!("{} has the refusal of {}", self.role.name, flight.number);
            history.of(self.index).sent[flight.number as usize].is_refused = true;
        }
    }

    fn delivered(&mut self, publish: &Publish, link: &mut Link, history: &mut History) {
        match publish.qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => link
                .wire
                .send(&Packet::PubAck(PubAck::new(publish.pkid, None))),
            QoS::ExactlyOnce => {
                link.wire
                    .send(&Packet::PubRec(PubRec::new(publish.pkid, None)));
                if !self.unreleased.insert(publish.pkid) {
                    return;
                }
            }
        }
        let Some(item) = Item::of(&publish.topic, &publish.payload) else {
            return history.violation(format!(
                "{} has received a damaged message: {publish:?}",
                self.role.name
            ));
        };
        let place = place_of(publish);
        tracing::debug!(
            "{} receives {item:?} under {}, {place:?}",
            self.role.name,
            publish.pkid
        );
        history.delivered_at_ms = now_ms();
        let written_at_ms = Some(link.wire.written_at_ms());
        let delivery = Delivery {
            item,
            connection: link.number,
            at_ms: now_ms(),
            unleased_at_ms: written_at_ms.filter(|at_ms| history.lacked_lease(link.node, *at_ms)),
            is_retained: publish.retain,
            qos: publish.qos,
            place,
        };
        history.of(self.index).deliveries.push(delivery);
    }
}
