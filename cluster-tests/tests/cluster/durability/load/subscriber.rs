//! The clients that receive the streams, and their records.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_cluster_tests::{Frame, NumberedStream, Receiver, packet};

use super::Shared;
use super::dialer::Dialer;
use super::publisher::{Publisher, QOS_1, QOS_2};

/// The messages that one session has delivered to its application.
#[derive(Default)]
pub struct Inbox {
    receiver: Receiver,
    topics: BTreeMap<String, (NumberedStream, BTreeSet<u64>)>,
}

impl Inbox {
    /// Handles PUBLISH or PUBREL. Returns the reply, and the number of a message that was delivered.
    fn take(&mut self, frame: &Frame) -> (Vec<u8>, Option<u64>) {
        let before = self.receiver.given().numbers().len();
        let reply = self.receiver.take(frame);
        let delivered = self.receiver.given().numbers().get(before).copied();
        if let Some(number) = delivered {
            let (stream, all) = self.topics.entry(frame.topic().to_owned()).or_default();
            stream.push_number(number);
            all.insert(number);
        }
        (reply, delivered)
    }

    pub fn has(&self, topic: &str, number: u64) -> bool {
        self.topics
            .get(topic)
            .is_some_and(|(_, all)| all.contains(&number))
    }

    pub fn stream(&self, topic: &str) -> Option<&NumberedStream> {
        self.topics.get(topic).map(|(stream, _)| stream)
    }
}

/// Resumes a persistent session again and again. Never returns.
pub async fn receive(mut dialer: Dialer, inbox: Shared<Inbox>) {
    loop {
        let mut connection = dialer.connect().await;
        assert!(connection.session_present, "{} lost its session", dialer.id);
        while let Some(frame) = connection.next().await {
            let (reply, _) = inbox.lock().take(&frame);
            connection.client.send(&reply).await;
        }
    }
}

/// The current session of an ordinary subscriber to [`QOS_1`] and [`QOS_2`].
#[derive(Default)]
pub struct OrdinarySession {
    inbox: Inbox,
    /// For each topic, the first number that was published after SUBACK.
    first: BTreeMap<&'static str, u64>,
    last_qos_2: Option<u64>,
}

impl OrdinarySession {
    pub fn is_subscribed(&self) -> bool {
        !self.first.is_empty()
    }

    pub fn lacks(&self, topic: &str, number: u64) -> bool {
        self.first.get(topic).is_some_and(|first| number >= *first)
            && !self.inbox.has(topic, number)
    }

    /// Checks QoS 2 at once, because the record ends with the connection.
    fn take(&mut self, frame: &Frame) -> Vec<u8> {
        let (reply, delivered) = self.inbox.take(frame);
        if let Some(number) = delivered
            && frame.topic() == QOS_2
        {
            let last = self.last_qos_2.replace(number);
            let has_gap = number > 0 && self.lacks(QOS_2, number - 1);
            assert!(
                last < Some(number) && !has_gap,
                "an ordinary subscriber got {number} after {last:?}"
            );
        }
        reply
    }
}

/// Subscribes on each new connection. Never returns.
pub async fn receive_while_connected(
    mut dialer: Dialer,
    session: Shared<OrdinarySession>,
    mut publishers: Vec<Publisher>,
) {
    publishers.retain(|publisher| [QOS_1, QOS_2].contains(&publisher.stream.topic));
    loop {
        *session.lock() = OrdinarySession::default();
        let mut connection = dialer.connect().await;
        connection
            .client
            .send(&packet::subscribe(4, 1, "load/persistent/+", 2))
            .await;
        while let Some(frame) = connection.next().await {
            match (frame.kind(), frame.body.last().copied()) {
                (9, Some(2)) => session.lock().first = next_numbers(&publishers),
                // A node without a majority may refuse the subscription.
                (9, _) => break,
                _ => {
                    let reply = session.lock().take(&frame);
                    connection.client.send(&reply).await;
                }
            }
        }
    }
}

fn next_numbers(publishers: &[Publisher]) -> BTreeMap<&'static str, u64> {
    publishers
        .iter()
        .map(|publisher| (publisher.stream.topic, publisher.sender.lock().begun()))
        .collect()
}
