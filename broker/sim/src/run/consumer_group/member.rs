//! A member of a consumer group that crashes on some jobs, and refuses others.

use crate::run::job_burst::{connect, number_of};
use crate::{client::Wire, cluster::Cluster, machine::now_ms};
use rumqttc::v5::mqttbytes::{
    QoS::AtLeastOnce,
    v5::{
        ConnectProperties, ConnectReturnCode, Filter, Packet, PubAck, PubAckReason, Subscribe,
        Unsubscribe,
    },
};
use std::collections::VecDeque;

const FILTER: &str = "$share/billing/$stream/jobs";
/// The shortest time between two attempts to connect.
const RETRY_MS: u64 = 200;
const CONNACK_MS_MAX: u64 = 5_000;
pub(super) const DEADLINE_SECONDS: u32 = 4;
/// From this silence on, a member may have lost its jobs. The node hears of an acknowledgement later, and books earlier.
const SILENCE_MS: u64 = 2_000;

pub(super) fn is_poison(number: u32) -> bool {
    number % 211 == 50
}

pub(super) fn is_unwanted(number: u32) -> bool {
    number % 37 == 5 && !is_poison(number)
}

/// A job that a member has received, and has not answered.
#[derive(Clone, Copy)]
pub(super) struct Held {
    pub number: u32,
    packet_id: u16,
    /// Whether the member may have lost it as hung.
    pub is_overdue: bool,
}

pub(super) struct Member {
    pub name: String,
    /// The time for one job; `None`: it hangs.
    pub job_ms: Option<u64>,
    pub is_away: bool,
    pub wants_jobs: bool,
    pub inbox: VecDeque<Held>,
    properties: ConnectProperties,
    wire: Option<Wire>,
    opened_at_ms: u64,
    is_accepted: bool,
    /// The last request on this connection: SUBSCRIBE, UNSUBSCRIBE or none.
    has_subscribed: Option<bool>,
    began_at_ms: u64,
}

impl Member {
    pub fn new(name: String, properties: ConnectProperties, job_ms: u64) -> Member {
        Member {
            name,
            job_ms: Some(job_ms),
            is_away: false,
            wants_jobs: true,
            inbox: VecDeque::new(),
            properties,
            wire: None,
            opened_at_ms: 0,
            is_accepted: false,
            has_subscribed: None,
            began_at_ms: 0,
        }
    }

    /// Ends the connection, and forgets its jobs.
    pub fn crash(&mut self) {
        if let Some(mut wire) = self.wire.take() {
            wire.flush();
        }
        self.is_accepted = false;
        self.has_subscribed = None;
        self.inbox.clear();
    }

    /// Runs for a millisecond. Returns the job that it has answered.
    pub fn step(&mut self, cluster: &mut Cluster) -> Option<Held> {
        let pause_ms = if self.wire.is_some() {
            CONNACK_MS_MAX
        } else {
            RETRY_MS
        };
        if !self.is_away && !self.is_accepted && now_ms() >= self.opened_at_ms + pause_ms {
            self.wire = Some(connect(cluster, &self.name, self.properties.clone()));
            self.opened_at_ms = now_ms();
        }
        while let Some(wire) = &mut self.wire {
            wire.flush();
            match wire.receive() {
                Ok(Some(packet)) => self.handle(packet),
                Ok(None) => break,
                Err(_) => self.crash(),
            }
        }
        self.follow_wish();
        if now_ms() >= self.began_at_ms + SILENCE_MS {
            self.inbox.iter_mut().for_each(|job| job.is_overdue = true);
        }
        self.work()
    }

    fn follow_wish(&mut self) {
        let is_changed = self.is_accepted && self.has_subscribed != Some(self.wants_jobs);
        let Some(wire) = self.wire.as_mut().filter(|_| is_changed) else {
            return;
        };
        self.has_subscribed = Some(self.wants_jobs);
        wire.send(&if self.wants_jobs {
            Packet::Subscribe(Subscribe {
                pkid: 1,
                ..Subscribe::new(Filter::new(FILTER, AtLeastOnce), None)
            })
        } else {
            Packet::Unsubscribe(Unsubscribe {
                pkid: 2,
                ..Unsubscribe::new(FILTER, None)
            })
        });
    }

    fn handle(&mut self, packet: Packet) {
        match packet {
            Packet::ConnAck(ack) if ack.code != ConnectReturnCode::Success => self.crash(),
            Packet::ConnAck(_) => self.is_accepted = true,
            Packet::Publish(job) => {
                if self.inbox.is_empty() {
                    self.began_at_ms = now_ms();
                }
                self.inbox.push_back(Held {
                    number: number_of(&job),
                    packet_id: job.pkid,
                    is_overdue: false,
                });
            }
            _ => {}
        }
    }

    fn work(&mut self) -> Option<Held> {
        let end_ms = self.began_at_ms + self.job_ms?;
        let job = self.inbox.pop_front_if(|_| now_ms() >= end_ms)?;
        self.began_at_ms = now_ms();
        if is_poison(job.number) {
            tracing::info!("{} crashes on job {}", self.name, job.number);
            self.crash();
            return None;
        }
        let mut ack = PubAck::new(job.packet_id, None);
        if is_unwanted(job.number) {
            ack.reason = PubAckReason::ImplementationSpecificError;
        }
        self.wire.as_mut()?.send(&Packet::PubAck(ack));
        Some(job)
    }
}
