//! Lets the partitions take turns.
//!
//! The library gives its whole budget of records to the first partition of an answer, and Kafka keeps their order. So a
//! partition that has delivered is paused until the others with waiting records have delivered, too.

use super::Offsets;
use krafka::consumer::{Consumer, TopicPartition};
use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

#[derive(Default)]
pub(super) struct Turns {
    /// The partitions that have had their turn in this round.
    served: HashSet<TopicPartition>,
    /// Set at the end of each round.
    pub has_gone_round: bool,
}

impl Turns {
    /// The time for the next poll. Within a round it is one fetch, so that a stuck partition delays no other.
    pub fn wait(&self, usual: Duration) -> Duration {
        if self.served.is_empty() {
            usual
        } else {
            Duration::ZERO
        }
    }

    /// Follows a poll. `delivered` has the partitions of its records.
    pub async fn pass_on(
        &mut self,
        consumer: &Consumer,
        delivered: &Offsets,
        lags: &HashMap<TopicPartition, u64>,
    ) {
        self.served.extend(delivered.keys().cloned());
        if delivered.is_empty()
            || lags
                .iter()
                .all(|(partition, lag)| *lag == 0 || self.served.contains(partition))
        {
            self.served.clear();
            self.has_gone_round = true;
            for (topic, number) in consumer.paused_partitions().await {
                consumer.resume(&topic, &[number]).await;
            }
            return;
        }
        for TopicPartition {
            topic, partition, ..
        } in delivered.keys()
        {
            // The library fetches nothing while a paused partition fills its buffer.
            if consumer.position(topic, *partition).await
                == consumer.fetch_position(topic, *partition).await
            {
                consumer.pause(topic, &[*partition]).await;
            }
        }
    }
}
