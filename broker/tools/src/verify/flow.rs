//! Numbered messages from one publisher to one subscriber, on a topic of their own.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raftmq_mqtt::codec::QoS;

use super::client::{Client, Lifetime};
use super::session::Session;
use super::tally::Tally;
use super::trial::Trial;

/// A publisher that counts from 0.
pub(super) struct Source<'t> {
    pub client: Client<'t>,
    pub sent: usize,
    topic: String,
    qos: QoS,
}

impl Source<'_> {
    /// Queues the next message as soon as the send quota allows it. Cancel safe.
    pub async fn publish_next(&mut self) -> Result<(), String> {
        self.client
            .wait_for("PUBLISH", Session::may_publish)
            .await?;
        self.client
            .session
            .publish(&self.topic, self.qos, self.sent)?;
        self.sent += 1;
        Ok(())
    }

    /// Publishes until `total` messages are acknowledged. After a reconnect, another call goes on.
    pub async fn publish_up_to(&mut self, total: usize) -> Result<(), String> {
        while self.sent < total {
            self.publish_next().await?;
        }
        self.client
            .wait_for("PUBLISH", Session::is_all_acknowledged)
            .await
    }
}

pub(super) struct Flow<'t> {
    pub source: Source<'t>,
    pub subscriber: Client<'t>,
}

impl<'t> Flow<'t> {
    /// Connects a publisher to the node `from`, and a subscriber to the node `to`.
    pub async fn open(
        trial: &'t Trial,
        from: usize,
        to: usize,
        qos: QoS,
        lifetime: Lifetime,
    ) -> Result<Self, String> {
        let topic = trial.new_topic();
        let client = trial.client(from, lifetime).await?;
        let mut subscriber = trial.client(to, lifetime).await?;
        subscriber.subscribe(&topic, qos).await?;
        Ok(Self {
            source: Source {
                client,
                sent: 0,
                topic,
                qos,
            },
            subscriber,
        })
    }

    /// Publishes until `total` messages are acknowledged, while the subscriber reads.
    pub async fn transfer(&mut self, total: usize) -> Result<(), String> {
        tokio::select! {
            published = self.source.publish_up_to(total) => published,
            why = self.subscriber.serve() => Err(why),
        }
    }

    /// Reads until all messages have come, or no new one has come for the time `wait`.
    pub async fn receive_rest(&mut self, wait: Duration) -> Result<(), String> {
        let mut missing: BTreeSet<usize> = (0..self.source.sent).collect();
        let (mut counted, mut progress_at) = (0, Instant::now());
        loop {
            let received = &self.subscriber.session.received;
            for number in &received[counted..] {
                if missing.remove(number) {
                    progress_at = Instant::now();
                }
            }
            counted = received.len();
            let left = wait.saturating_sub(progress_at.elapsed());
            if missing.is_empty() || left.is_zero() {
                return self.subscriber.linger().await;
            }
            self.subscriber
                .listen(left, |session| session.received.len() > counted)
                .await?;
        }
    }
}

/// Counts the messages of flows whose publishers have all their acknowledgements.
pub(super) fn tally(flows: &[Flow<'_>]) -> Tally {
    let mut tally = Tally::default();
    for Flow { source, subscriber } in flows {
        tally.add(source.qos, source.sent, &subscriber.session.received);
    }
    tally
}

pub(super) async fn disconnect(flows: &mut [Flow<'_>]) {
    for flow in flows {
        flow.source.client.disconnect().await;
        flow.subscriber.disconnect().await;
    }
}
