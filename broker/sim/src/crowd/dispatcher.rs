//! Sends commands to single devices and to small groups, in bursts. It repeats none.

use super::{DEVICES, device::Device, link::Link};
use crate::{client::Closed, cluster::Cluster, machine::now_ms, node::MQTT_PORT};
use rand::{RngExt, rngs::StdRng};
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{ConnectReturnCode, Packet, PubRecReason, PubRel, Publish, PublishProperties},
};

const COMMANDS_MAX: usize = 1_000;
const BURST_COMMANDS: usize = 25;
const BURST_PAUSE_MS: u64 = 400;
const PATIENCE_MS: u64 = 3_000;
/// A quarter of the commands go to the first devices, so that the short queues among them fill up.
const BUSY_DEVICES: usize = 8;

/// A command without an answer may arrive or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Missing,
    Taken,
    Refused,
}

/// Its place among all commands is its number, and one less than its packet identifier.
pub struct Command {
    pub topic: String,
    pub expires: bool,
    pub answer: Answer,
}

#[derive(Default)]
pub struct Dispatcher {
    pub commands: Vec<Command>,
    link: Option<Link>,
    unanswered_count: usize,
    act_at_ms: u64,
}

impl Dispatcher {
    pub fn step(&mut self, cluster: &Cluster, may_send: bool, dice: &mut StdRng) {
        let has_more = may_send && self.commands.len() < COMMANDS_MAX;
        let Some(mut link) = self.link.take() else {
            if has_more && now_ms() >= self.act_at_ms {
                let place = ("dispatcher".to_owned(), MQTT_PORT);
                self.link = Some(Link::open(cluster, place, None, dice));
            }
            return;
        };
        if !may_send || self.listen(&mut link).is_err() || link.silent_ms() > PATIENCE_MS {
            self.unanswered_count = 0;
            self.act_at_ms = now_ms() + BURST_PAUSE_MS;
            return;
        }
        let is_idle = link.is_accepted && self.unanswered_count == 0;
        if has_more && is_idle && now_ms() >= self.act_at_ms {
            (0..BURST_COMMANDS).for_each(|_| self.send(&mut link, dice));
            self.act_at_ms = now_ms() + BURST_PAUSE_MS;
        }
        self.link = Some(link);
    }

    fn listen(&mut self, link: &mut Link) -> Result<(), Closed> {
        while let Some(packet) = link.next()? {
            match packet {
                Packet::ConnAck(ack) => link.is_accepted = ack.code == ConnectReturnCode::Success,
                Packet::PubRec(ack) => {
                    self.unanswered_count -= 1;
                    let command = &mut self.commands[usize::from(ack.pkid) - 1];
                    command.answer = match ack.reason {
                        PubRecReason::Success | PubRecReason::NoMatchingSubscribers => {
                            link.wire.send(&Packet::PubRel(PubRel::new(ack.pkid, None)));
                            Answer::Taken
                        }
                        _ => Answer::Refused,
                    };
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn send(&mut self, link: &mut Link, dice: &mut StdRng) {
        let among = if dice.random_ratio(1, 4) {
            BUSY_DEVICES
        } else {
            DEVICES
        };
        let topics = Device::topics_of(dice.random_range(0..among));
        let topic = topics[dice.random_range(0..topics.len())].clone();
        let expires = dice.random_ratio(1, 4);
        let properties = expires.then(|| PublishProperties {
            message_expiry_interval: Some(2),
            ..PublishProperties::default()
        });
        let width = dice.random_range(1..600);
        let payload = format!("{:<width$}", self.commands.len());
        self.commands.push(Command {
            topic: topic.clone(),
            expires,
            answer: Answer::Missing,
        });
        self.unanswered_count += 1;
        link.wire.send(&Packet::Publish(Publish {
            pkid: self.commands.len() as u16,
            ..Publish::new(topic, QoS::ExactlyOnce, payload, properties)
        }));
    }
}
