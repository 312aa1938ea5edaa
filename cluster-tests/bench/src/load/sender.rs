//! The publishers, and the deliveries that their messages must cause.

use super::clients::{Clients, Deliveries};
use super::options::TIMESTAMP_BYTES;
use super::pace::Timetable;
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
    /// `None` in a flow.
    pace: Option<Timetable>,
    pub(super) sent: u64,
    pub(super) expected: Deliveries,
}

impl<'a> Sender<'a> {
    /// The publishers are the clients from index `first_client` on.
    pub(super) fn new(options: &'a Options, first_client: usize, now_ns: u64) -> Self {
        let is_paced = options.scenario == Scenario::Latency;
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
            pace: is_paced.then(|| Timetable::new(options.rate, now_ns)),
            sent: 0,
            expected: Deliveries::default(),
        }
    }

    /// Sends the messages that are due now.
    pub(super) fn send(&mut self, clients: &mut Clients) {
        match &self.pace {
            Some(pace) => self.send_due(clients, pace.due(clients.now_ns())),
            None => self.fill_window(clients),
        }
    }

    /// Sends until `total` messages are sent. Messages that are due together share a write, so that a generator that is
    /// late catches up quickly and returns to reading.
    fn send_due(&mut self, clients: &mut Clients, total: u64) {
        for _ in 0..self.publishers.len() {
            if self.sent < total {
                self.send_burst(clients, total - self.sent);
            }
        }
        if let Some(pace) = &mut self.pace {
            pace.left_over(total - self.sent, clients.now_ns());
        }
    }

    fn fill_window(&mut self, clients: &mut Clients) {
        let (mut idle, window) = (0, self.options.deliveries_max());
        let received = clients.counts.received.count;
        while idle < self.publishers.len() && self.expected.count < received.saturating_add(window)
        {
            idle = match self.send_burst(clients, BURST) {
                0 => idle + 1,
                _ => 0,
            };
        }
    }

    /// Lets the next publisher send up to `most` messages in one write, and returns their number.
    fn send_burst(&mut self, clients: &mut Clients, most: u64) -> usize {
        let turn = self.turn;
        self.turn = (turn + 1) % self.publishers.len();
        let sent = (0..most)
            .take_while(|_| self.send_one(clients, turn))
            .count();
        if sent > 0 {
            clients.flush(self.publishers[turn].client);
        }
        sent
    }

    fn send_one(&mut self, clients: &mut Clients, publisher: usize) -> bool {
        let (qos, inflight) = (self.options.qos, self.options.inflight);
        let publisher = &mut self.publishers[publisher];
        if !clients.take_place(publisher.client, qos, inflight) {
            return false;
        }
        let now_ns = clients.now_ns();
        let sent_ns = match &self.pace {
            _ if !self.options.has_timestamps() => 0,
            Some(pace) => pace.start_ns(self.sent, now_ns),
            None => now_ns,
        };
        if let Some(timestamp) = self.payload.first_chunk_mut::<TIMESTAMP_BYTES>() {
            *timestamp = sent_ns.to_le_bytes();
        }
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
