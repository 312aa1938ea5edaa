//! The topics of a sink: the number of their partitions, or the reason why their messages become dead letters.

use crate::{
    cluster::{Connection, MissingTopics},
    failure,
    outbound::Outbound,
};
use futures::future::join_all;
use krafka::{KrafkaError, admin::DescribeTopicsOptions, producer::Producer};
use raftmq_connector_api::Failure;
use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// How long the number of a topic's partitions counts as known.
const PARTITIONS_AGE_MAX: Duration = Duration::from_secs(60);

/// How long a topic counts as unusable. It ends before the first retry of a dead letter, after 1 s.
const REFUSALS_AGE_MAX: Duration = Duration::from_millis(900);

/// How long one lookup waits for Kafka to create the topics that messages name. The library asks every 100 ms.
const CREATION_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct Topics {
    pub partitions: HashMap<String, usize>,
    /// The unusable topics of the latest lookup.
    pub refused: HashMap<String, KrafkaError>,
    /// The topics of the next batches. Each lookup includes them, because one takes 100 ms before Kafka 3.8.
    pub announced: BTreeSet<String>,
    partitions_since: Instant,
    refused_since: Instant,
}

impl Topics {
    pub fn new() -> Self {
        Self {
            partitions: HashMap::new(),
            refused: HashMap::new(),
            announced: BTreeSet::new(),
            partitions_since: Instant::now(),
            refused_since: Instant::now(),
        }
    }

    /// Puts each of `names` into `partitions` or `refused`.
    pub async fn look_up(
        &mut self,
        names: BTreeSet<&str>,
        connection: &Connection,
        producer: &Producer,
        outbound: &Outbound,
    ) -> Result<(), Failure> {
        if self.partitions_since.elapsed() > PARTITIONS_AGE_MAX {
            self.partitions.clear();
            self.partitions_since = Instant::now();
        }
        let is_fresh = self.refused_since.elapsed() < REFUSALS_AGE_MAX;
        let is_refused = |name: &str| is_fresh && self.refused.contains_key(name);
        if names
            .iter()
            .all(|name| self.partitions.contains_key(*name) || is_refused(name))
        {
            return Ok(());
        }
        let mut unknown = Vec::from_iter(names.into_iter().map(str::to_owned));
        unknown.extend(self.announced.iter().cloned());
        unknown.retain(|name| !self.partitions.contains_key(name));
        let describing = connection
            .admin
            .describe_topics(unknown, DescribeTopicsOptions::default());
        let described = Box::pin(describing)
            .await
            .map_err(|error| failure::of("cannot look up the topics", &error))?;
        let mut counts = Vec::new();
        for (topic, description) in described {
            let was_refused = self.refused.contains_key(&topic);
            counts.push(async move {
                let count = match description {
                    Ok(found) => learn(connection, producer, &topic, found.partitions.len()).await,
                    Err(error) if was_refused => Err(error),
                    Err(error) => create(producer, outbound, &topic, error).await,
                };
                (topic, count)
            });
        }
        self.refused.clear();
        for (topic, count) in join_all(counts).await {
            match count {
                Ok(count) => _ = self.partitions.insert(topic, count),
                Err(error) => {
                    blame_message(outbound, &topic, &error)?;
                    self.refused.insert(topic, error);
                }
            }
        }
        self.refused_since = Instant::now();
        Ok(())
    }
}

/// Makes the producer know the topic as it was described. Returns the number of its partitions.
async fn learn(
    connection: &Connection,
    producer: &Producer,
    topic: &str,
    described: usize,
) -> krafka::Result<usize> {
    if producer.partitions_for(topic).await?.len() != described {
        // The producer has no other way to learn of changed partitions.
        connection.kafka.rebootstrap().await;
    }
    Ok(producer.partitions_for(topic).await?.len())
}

/// Lets Kafka create a topic whose description has failed with `error`, if it may. Returns the number of its partitions.
async fn create(
    producer: &Producer,
    outbound: &Outbound,
    topic: &str,
    error: KrafkaError,
) -> krafka::Result<usize> {
    if outbound.missing_topics == MissingTopics::Leave || !failure::is_missing_topic(&error) {
        return Err(error);
    }
    let creating = producer.partitions_for(topic);
    let partitions = match outbound.topic.constant() {
        Some(_) => creating.await,
        None => timeout(CREATION_WAIT, creating).await.unwrap_or(Err(error)),
    };
    Ok(partitions?.len())
}

/// The reason for a dead letter if the message has chosen an unusable topic, and else the failure of the connector.
/// A publisher must not stop all messages with one topic.
pub(crate) fn blame_message(
    outbound: &Outbound,
    topic: &str,
    error: &KrafkaError,
) -> Result<String, Failure> {
    let failure = failure::of_write(&format!("topic {topic}"), error);
    match outbound.topic.constant().is_none() && failure::is_of_topic(error) {
        true => Ok(failure.to_string()),
        false => Err(failure),
    }
}
