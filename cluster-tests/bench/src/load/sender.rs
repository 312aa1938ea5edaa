//! The publishers, and the deliveries that their messages must cause.

use std::time::{Duration, Instant};

use super::clients::{Clients, Deliveries};
use super::{Options, Scenario};
use crate::packet::Publish;

/// Messages that a publisher sends at once in a flow, as a busy client's writes are batched.
const BURST: u64 = 8;

struct Topic {
    name: String,
    /// How many subscribers get a message to this topic.
    deliveries: u64,
}

struct Publisher {
    client: usize,
    next_topic: usize,
}

/// Sends the messages of all publishers in turn.
pub(super) struct Sender<'a> {
    options: &'a Options,
    topics: Vec<Topic>,
    publishers: Vec<Publisher>,
    turn: usize,
    payload: Vec<u8>,
    begun: Instant,
    pub(super) sent: u64,
    pub(super) expected: Deliveries,
}

impl<'a> Sender<'a> {
    /// The publishers are the clients from index `first_client` on.
    pub(super) fn new(options: &'a Options, first_client: usize) -> Self {
        let topic = |number| Topic {
            name: topic_name(options, number),
            deliveries: deliveries(options, number),
        };
        let publisher = |number| Publisher {
            client: first_client + number,
            next_topic: number % options.topics,
        };
        Self {
            options,
            topics: (0..options.topics).map(topic).collect(),
            publishers: (0..options.publishers).map(publisher).collect(),
            turn: 0,
            payload: vec![b'x'; options.payload_bytes],
            begun: Instant::now(),
            sent: 0,
            expected: Deliveries::default(),
        }
    }

    /// Sends the messages that are due now.
    pub(super) fn send(&mut self, clients: &mut Clients) {
        let mut idle = 0;
        while idle < self.publishers.len() {
            let due = self.due(clients);
            if due == 0 {
                return;
            }
            let turn = self.turn;
            self.turn = (turn + 1) % self.publishers.len();
            let sent = (0..due)
                .take_while(|_| self.send_one(clients, turn))
                .count();
            if sent == 0 {
                idle += 1;
            } else {
                idle = 0;
                clients.flush(self.publishers[turn].client);
            }
        }
    }

    /// How many messages the next publisher may send now.
    fn due(&self, clients: &Clients) -> u64 {
        match self.options.scenario {
            Scenario::Latency => {
                let until_now = self.begun.elapsed().as_secs_f64() * self.options.rate;
                (until_now as u64).saturating_sub(self.sent).min(1)
            }
            _ => {
                let received = clients.counts.received.count;
                let outstanding = self.expected.count.saturating_sub(received);
                if outstanding < self.options.window {
                    BURST
                } else {
                    0
                }
            }
        }
    }

    fn send_one(&mut self, clients: &mut Clients, publisher: usize) -> bool {
        let (qos, inflight) = (self.options.qos, self.options.inflight);
        let publisher = &mut self.publishers[publisher];
        if !clients.take_place(publisher.client, qos, inflight) {
            return false;
        }
        let sent_ns = match self.options.scenario {
            // Use the scheduled time, so that the latency includes any time for which the broker stalls the publishers.
            Scenario::Latency => {
                let due = Duration::from_secs_f64(self.sent as f64 / self.options.rate);
                clients.ns_of(self.begun + due)
            }
            _ => clients.now_ns(),
        };
        self.payload[..8].copy_from_slice(&sent_ns.to_le_bytes());
        let topic = &self.topics[publisher.next_topic];
        publisher.next_topic = (publisher.next_topic + self.options.publishers) % self.topics.len();
        let publish = Publish {
            topic: topic.name.as_bytes(),
            qos,
            is_retained: self.options.retains,
            id: clients.next_id(publisher.client),
            payload: &self.payload,
        };
        publish.write(self.options.version, clients.outgoing(publisher.client));
        if self.options.times_pubacks() {
            clients.time_puback(publisher.client, sent_ns);
        }
        self.sent += 1;
        self.expected.add(topic.deliveries, sent_ns);
        true
    }
}

fn topic_name(options: &Options, topic: usize) -> String {
    format!("{}/room/{topic}/temperature", options.prefix)
}

/// The filter of a subscriber.
pub(super) fn filter(options: &Options, subscriber: usize) -> String {
    let topic = subscriber % options.topics;
    let filter = match options.has_wildcards {
        true => format!("{}/+/{topic}/#", options.prefix),
        false => topic_name(options, topic),
    };
    match &options.share {
        Some(group) => format!("$share/{group}/{filter}"),
        None => filter,
    }
}

/// How many subscribers a message to this topic reaches.
fn deliveries(options: &Options, topic: usize) -> u64 {
    let subscribers = (topic..options.subscribers).step_by(options.topics).count();
    let reached = match options.share {
        Some(_) => subscribers.min(1),
        None => subscribers,
    };
    reached as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::Arguments;
    use crate::load::FLAGS;

    fn options(line: &str) -> Options {
        let words = line.split_whitespace().map(str::to_owned);
        Options::read(&Arguments::parse(words, FLAGS).expect("options")).expect("valid")
    }

    #[test]
    fn each_topic_reaches_its_subscribers() {
        let options = options("flow --publishers 1 --subscribers 5 --topics 3 --prefix p");
        let reached: Vec<_> = (0..3).map(|topic| deliveries(&options, topic)).collect();
        assert_eq!(reached, [2, 2, 1]);
        assert_eq!(filter(&options, 4), "p/room/1/temperature");
        assert_eq!(topic_name(&options, 1), "p/room/1/temperature");
    }

    #[test]
    fn one_member_of_a_group_gets_each_message() {
        let options = options("flow --subscribers 5 --topics 1 --share g --wildcards --prefix p");
        assert_eq!(deliveries(&options, 0), 1);
        assert_eq!(filter(&options, 4), "$share/g/p/+/0/#");
    }
}
