//! The promises to a persistent subscription: one session, or all members of a share group.

use std::collections::BTreeSet;

use raftmq_cluster_tests::NumberedStream;

use super::Shared;
use super::dialer::Habit;
use super::publisher::{DELAYED, Publisher, WILLS};
use super::subscriber::Inbox;

pub struct Audience {
    pub name: &'static str,
    pub qos: u8,
    pub members: Vec<Shared<Inbox>>,
}

impl Audience {
    pub fn has(&self, topic: &str, number: u64) -> bool {
        self.members
            .iter()
            .any(|member| member.lock().has(topic, number))
    }

    /// Checks for duplicates, and the order of each stream.
    pub fn judge(&self, publishers: &[Publisher]) {
        let is_group = self.members.len() > 1;
        if self.qos == 2 {
            self.assert_once(WILLS);
        }
        for publisher in publishers {
            let (topic, qos) = (publisher.stream.topic, publisher.stream.qos.min(self.qos));
            // A share group gets a delayed message again if the node that publishes it dies at that moment.
            if qos == 2 && !(is_group && topic == DELAYED) {
                self.assert_once(topic);
            }
            // The clocks of the nodes order delayed messages. The jobs of an absent member reach another one late.
            if topic != DELAYED && !is_group {
                self.assert_order(publisher);
            }
        }
    }

    fn assert_once(&self, topic: &str) {
        let mut all = NumberedStream::default();
        for member in &self.members {
            if let Some(stream) = member.lock().stream(topic) {
                all.extend(stream);
            }
        }
        let repeated = all.repeated();
        assert!(
            repeated.is_empty(),
            "{} got {topic} twice: {repeated:?}",
            self.name
        );
    }

    fn assert_order(&self, publisher: &Publisher) {
        let topic = publisher.stream.topic;
        let acknowledged: BTreeSet<u64> = publisher
            .sender
            .lock()
            .acknowledged()
            .iter()
            .copied()
            .collect();
        // The last messages of a session that has ended have no order with those of the next session.
        let is_ordered = |number: &u64| {
            publisher.stream.habit != Habit::Ordinary || acknowledged.contains(number)
        };
        for member in &self.members {
            let first = member
                .lock()
                .stream(topic)
                .map(NumberedStream::first_copies)
                .unwrap_or_default();
            let numbers: Vec<u64> = first.numbers().iter().copied().filter(is_ordered).collect();
            let wrong = numbers.windows(2).find(|pair| pair[0] > pair[1]);
            assert_eq!(wrong, None, "the order of {topic} for {}", self.name);
        }
    }
}
