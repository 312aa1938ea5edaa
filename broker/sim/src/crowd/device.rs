//! One device of the crowd, and the promises to it.

use super::{
    Phase,
    dispatcher::{Answer, Command},
    link::Link,
};
use crate::{
    client::Closed,
    cluster::Cluster,
    history::History,
    machine::now_ms,
    node::{MQTT_PORT, REFUSING_PORT, SMALL_QUEUE_PORT},
};
use rand::rngs::StdRng;
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{
        ConnectProperties, ConnectReturnCode, Filter, Packet, PubAck, PubComp, PubRec, Publish,
        Subscribe, SubscribeReasonCode,
    },
};
use std::collections::BTreeSet;

const GROUP_DEVICES: usize = 8;
const RECEIVE_MAXIMUM: u16 = 4;
const RETRY_MS: u64 = 300;
/// The longest wait for an answer.
const PATIENCE_MS: u64 = 10_000;

pub struct Device {
    index: usize,
    /// The end of its present visit.
    pub leave_at_ms: u64,
    link: Option<Link>,
    connect_at_ms: u64,
    is_subscribed: bool,
    unreleased: BTreeSet<u16>,
    /// The numbers of the commands, in the order of their first arrival.
    received: Vec<usize>,
}

fn port_of(index: usize) -> usize {
    match index % GROUP_DEVICES {
        0 | 1 => SMALL_QUEUE_PORT,
        2 | 3 => REFUSING_PORT,
        _ => MQTT_PORT,
    }
}

impl Device {
    pub fn new(index: usize) -> Device {
        Device {
            index,
            leave_at_ms: 0,
            link: None,
            connect_at_ms: 0,
            is_subscribed: false,
            unreleased: BTreeSet::new(),
            received: Vec::new(),
        }
    }

    /// A queue that refuses would stop the commands of its whole group.
    pub fn topics_of(index: usize) -> Vec<String> {
        let mut topics = vec![format!("crowd/device/{index}")];
        if port_of(index) != REFUSING_PORT {
            topics.push(format!("crowd/group/{}", index / GROUP_DEVICES));
        }
        topics
    }

    pub fn received_count(&self) -> usize {
        self.received.len()
    }

    fn client_id(&self) -> String {
        format!("device-{}", self.index)
    }

    /// Returns whether the device has more to do in this phase.
    pub(super) fn step(
        &mut self,
        phase: Phase,
        cluster: &mut Cluster,
        commands: &[Command],
        dice: &mut StdRng,
    ) -> bool {
        let Some(mut link) = self.link.take() else {
            if now_ms() >= self.connect_at_ms {
                let properties = ConnectProperties {
                    session_expiry_interval: Some(3600),
                    receive_maximum: Some(RECEIVE_MAXIMUM),
                    ..ConnectProperties::new()
                };
                let place = (self.client_id(), port_of(self.index));
                self.link = Some(Link::open(cluster, place, Some(properties), dice));
            }
            return true;
        };
        let received_count = self.received.len();
        let heard = self.listen(&mut link, &mut cluster.history);
        if heard.is_err() || link.silent_ms() > PATIENCE_MS {
            self.connect_at_ms = now_ms() + RETRY_MS;
            return phase != Phase::Away;
        }
        let has_finished = match phase {
            Phase::Subscribing => self.is_subscribed,
            // Half of the visits end in the middle of a backlog.
            Phase::Away if self.index % 4 < 2 && self.received.len() > received_count => true,
            Phase::Away => now_ms() >= self.leave_at_ms,
            Phase::Returning => link.is_accepted && self.is_drained(&link, cluster),
        };
        if !has_finished {
            self.link = Some(link);
        } else if phase == Phase::Returning {
            self.check(commands, cluster);
        }
        !has_finished
    }

    /// A look at the queue spares the run a long silence. It proves nothing, because [`Device::check`] follows.
    fn is_drained(&self, link: &Link, cluster: &mut Cluster) -> bool {
        if !(link.silent_ms() + 1).is_multiple_of(RETRY_MS) {
            return false;
        }
        let client_id = self.client_id();
        let leader = cluster.leader().and_then(|id| cluster.process(id));
        let is_empty = leader.and_then(|process| {
            process.ask(|engine| {
                let session = engine.store.table().read().session(&client_id)?.id;
                let queues = engine.store.queues().read();
                let queue = queues.queue(session)?;
                Some(queue.after(0).len() == 0 && !queue.has_spill())
            })?
        });
        is_empty == Some(true)
    }

    fn listen(&mut self, link: &mut Link, history: &mut History) -> Result<(), Closed> {
        while let Some(packet) = link.next()? {
            match packet {
                Packet::ConnAck(ack) if ack.code == ConnectReturnCode::Success => {
                    link.is_accepted = true;
                    if !self.is_subscribed {
                        link.wire.send(&self.subscribe());
                    } else if !ack.session_present {
                        history
                            .violation(format!("G3: the session of {} is gone", self.client_id()));
                    }
                }
                Packet::SubAck(ack) => {
                    let is_granted = |code| matches!(code, SubscribeReasonCode::Success(_));
                    self.is_subscribed = ack.return_codes.into_iter().all(is_granted);
                }
                Packet::Publish(publish) => self.take(&publish, link, history),
                Packet::PubRel(release) => {
                    self.unreleased.remove(&release.pkid);
                    link.wire
                        .send(&Packet::PubComp(PubComp::new(release.pkid, None)));
                }
                _ => return Err(Closed),
            }
        }
        Ok(())
    }

    fn subscribe(&self) -> Packet {
        let qos = [QoS::AtLeastOnce, QoS::ExactlyOnce][self.index % 2];
        let topics = Device::topics_of(self.index).into_iter();
        Packet::Subscribe(Subscribe {
            pkid: 1,
            ..Subscribe::new_many(topics.map(|topic| Filter::new(topic, qos)), None)
        })
    }

    fn take(&mut self, publish: &Publish, link: &mut Link, history: &mut History) {
        let is_exact = publish.qos == QoS::ExactlyOnce;
        if !is_exact {
            link.wire
                .send(&Packet::PubAck(PubAck::new(publish.pkid, None)));
        } else {
            link.wire
                .send(&Packet::PubRec(PubRec::new(publish.pkid, None)));
            if !self.unreleased.insert(publish.pkid) {
                return;
            }
        }
        let text = String::from_utf8_lossy(&publish.payload);
        let number = text.trim_end().parse().expect("an intact command");
        if !self.received.contains(&number) {
            self.received.push(number);
        } else if is_exact {
            history.violation(format!(
                "G3: {} has command {number} twice",
                self.client_id()
            ));
        }
    }

    fn check(&self, commands: &[Command], cluster: &mut Cluster) {
        let topics = Device::topics_of(self.index);
        let is_own = |number: &usize| topics.contains(&commands[*number].topic);
        let is_taken = |number: &usize| commands[*number].answer == Answer::Taken;
        let history = &mut cluster.history;
        let may_have_evicted = history.may_have_evicted_spills;
        let mut report = |fault| history.violation(format!("G3, G6: {} {fault}", self.client_id()));
        let is_foreign = |it: &&usize| !is_own(it) || commands[**it].answer == Answer::Refused;
        if let Some(number) = self.received.iter().find(is_foreign) {
            report(format!("has the refused or foreign command {number}"));
        }
        if !self.received.iter().copied().filter(is_taken).is_sorted() {
            report(format!(
                "has its commands out of order: {:?}",
                self.received
            ));
        }
        // Exception: backlogs on disk give way to streams and logs.
        if may_have_evicted {
            return;
        }
        let taken = (0..commands.len()).filter(is_own).filter(is_taken);
        let mut due = Vec::from_iter(taken.filter(|number| !commands[*number].expires));
        // Exception: a full queue drops messages. It keeps those at one end, if few others lie beyond them.
        if port_of(self.index) == SMALL_QUEUE_PORT {
            let mut own = Vec::from_iter((0..commands.len()).filter(is_own));
            if cluster.setup.small_queue_drop == "oldest" {
                own.reverse();
            }
            own.truncate(crate::node::SMALL_QUEUE_MESSAGES);
            due.retain(|number| own.contains(number));
        }
        if let Some(number) = due.iter().find(|it| !self.received.contains(it)) {
            report(format!(
                "lacks command {number}, and has {:?}",
                self.received
            ));
        }
    }
}
