//! A persistent member of a share group that does one job after the other.

use crate::run::job_burst::{connect, number_of};
use crate::{client::Wire, cluster::Cluster, machine::now_ms};
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{
        ConnectProperties, ConnectReturnCode, Filter, Packet, PubAck, PubComp, PubRec, Publish,
        Subscribe,
    },
};
use std::collections::{BTreeSet, VecDeque};

/// The shortest time between two attempts to connect.
const RETRY_MS: u64 = 200;
const CONNACK_MS_MAX: u64 = 5_000;

/// What a worker has done with the job of this number.
pub(in crate::run) enum Event {
    Received(u32),
    Done(u32),
}

pub(in crate::run) struct Worker {
    pub name: String,
    pub filter: &'static str,
    pub receive_maximum: u16,
    /// The time for one job; `None`: it hangs.
    pub job_ms: Option<u64>,
    /// When it has left; `None`: it runs.
    pub left_at_ms: Option<u64>,
    /// Since when it has been a connected member without a job.
    pub idle_since_ms: Option<u64>,
    qos: QoS,
    wire: Option<Wire>,
    opened_at_ms: u64,
    is_accepted: bool,
    is_subscribed: bool,
    inbox: VecDeque<Publish>,
    began_at_ms: u64,
    /// The packet identifiers between PUBREC and PUBREL. They outlast a restart.
    unreleased: BTreeSet<u16>,
}

impl Worker {
    pub fn new(name: String, qos: QoS, receive_maximum: u16, job_ms: u64) -> Worker {
        Worker {
            name,
            filter: "$share/workers/jobs/+",
            receive_maximum,
            job_ms: Some(job_ms),
            left_at_ms: None,
            idle_since_ms: None,
            qos,
            wire: None,
            opened_at_ms: 0,
            is_accepted: false,
            is_subscribed: false,
            inbox: VecDeque::new(),
            began_at_ms: 0,
            unreleased: BTreeSet::new(),
        }
    }

    pub fn is_member(&self) -> bool {
        self.is_subscribed
    }

    /// Ends the process, which forgets the jobs that it has not done.
    pub fn leave(&mut self) {
        self.left_at_ms = Some(now_ms());
        self.close();
    }

    fn close(&mut self) {
        self.wire = None;
        self.is_accepted = false;
        self.idle_since_ms = None;
        self.inbox.clear();
    }

    /// Runs for a millisecond.
    pub fn step(&mut self, cluster: &mut Cluster) -> Vec<Event> {
        let mut events = Vec::new();
        if self.left_at_ms.is_some() {
            return events;
        }
        let pause_ms = if self.wire.is_some() {
            CONNACK_MS_MAX
        } else {
            RETRY_MS
        };
        if !self.is_accepted && now_ms() >= self.opened_at_ms + pause_ms {
            let properties = ConnectProperties {
                session_expiry_interval: Some(u32::MAX),
                receive_maximum: Some(self.receive_maximum),
                ..ConnectProperties::new()
            };
            self.wire = Some(connect(cluster, &self.name, properties));
            self.opened_at_ms = now_ms();
        }
        while let Some(wire) = &mut self.wire {
            wire.flush();
            match wire.receive() {
                Ok(Some(packet)) => events.extend(self.handle(packet)),
                Ok(None) => break,
                Err(_) => self.close(),
            }
        }
        events.extend(self.work());
        if self.is_accepted && self.is_subscribed && self.inbox.is_empty() {
            self.idle_since_ms.get_or_insert_with(now_ms);
        }
        events
    }

    fn send(&mut self, packet: &Packet) {
        if let Some(wire) = &mut self.wire {
            wire.send(packet);
        }
    }

    fn handle(&mut self, packet: Packet) -> Option<Event> {
        match packet {
            Packet::ConnAck(ack) if ack.code != ConnectReturnCode::Success => self.close(),
            Packet::ConnAck(_) => {
                self.is_accepted = true;
                if !self.is_subscribed {
                    let filter = Filter::new(self.filter, self.qos);
                    self.send(&Packet::Subscribe(Subscribe {
                        pkid: 1,
                        ..Subscribe::new(filter, None)
                    }));
                }
            }
            Packet::SubAck(_) => self.is_subscribed = true,
            Packet::Publish(job) if self.unreleased.contains(&job.pkid) => {
                self.send(&Packet::PubRec(PubRec::new(job.pkid, None)));
            }
            Packet::Publish(job) => {
                let number = number_of(&job);
                if self.inbox.is_empty() {
                    self.began_at_ms = now_ms();
                }
                self.inbox.push_back(job);
                self.idle_since_ms = None;
                return Some(Event::Received(number));
            }
            Packet::PubRel(release) => {
                self.unreleased.remove(&release.pkid);
                self.send(&Packet::PubComp(PubComp::new(release.pkid, None)));
            }
            _ => {}
        }
        None
    }

    fn work(&mut self) -> Option<Event> {
        let end_ms = self.began_at_ms + self.job_ms?;
        let job = self.inbox.pop_front_if(|_| now_ms() >= end_ms)?;
        self.began_at_ms = now_ms();
        if job.qos == QoS::ExactlyOnce {
            self.unreleased.insert(job.pkid);
            self.send(&Packet::PubRec(PubRec::new(job.pkid, None)));
        } else {
            self.send(&Packet::PubAck(PubAck::new(job.pkid, None)));
        }
        Some(Event::Done(number_of(&job)))
    }
}
