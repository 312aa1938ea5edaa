//! Writes records in order.
//!
//! The library keeps sending to a partition after Kafka has refused one of its record batches. A later record would
//! overtake the good ones of that batch. So the sink writes in waves: one record batch for each partition, which Kafka
//! takes or refuses as a whole, and the next wave after all answers.

use crate::{
    cluster::{Cluster, Connection, MissingTopics},
    failure,
    outbound::Outbound,
};
use futures::future::{BoxFuture, join_all};
use krafka::{
    CloseOptions, KrafkaError, Record,
    admin::DescribeTopicsOptions,
    producer::{Acks, DeliveryHandle, Producer},
};
use raftmq_connector_api::{Batch, Failure, Message, Opened, Setup, Sink};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// How long the number of a topic's partitions counts as known.
const PARTITIONS_AGE_MAX: Duration = Duration::from_secs(60);

/// The most topics that the sink remembers as not created. Publishers can choose any number of them.
const UNCREATED_MAX: usize = 4_096;

/// How long a missing topic is asked for again. New topics and restarting brokers cause that answer for a moment.
const MISSING_PATIENCE: Duration = Duration::from_secs(5);
const MISSING_PAUSE: Duration = Duration::from_millis(250);

/// The most bytes of a wave, unless one record batch may be larger. Azure Event Hubs takes requests of 1,046,528 bytes.
const WAVE_BYTES: usize = 900_000;

/// Room for the headers of a request around its largest record, in bytes.
const REQUEST_OVERHEAD_BYTES: usize = 1 << 10;

struct KafkaSink {
    outbound: Outbound,
    connection: Connection,
    producer: ClosingProducer,
    /// The number of partitions of each topic in use.
    partitions: HashMap<String, usize>,
    partitions_since: Instant,
    /// The topics that have stayed missing. Waiting for them again would delay the other messages.
    uncreated: HashSet<String>,
    /// The sequence numbers that Kafka has stored from batches with a bad message. The runner offers them again.
    written: HashSet<u64>,
    /// The generation of `written`.
    generation: u64,
}

/// The unsent records of one partition, each with its index in the batch.
struct Lane {
    records: VecDeque<(usize, Record)>,
    /// Halves with each refusal, until the refused record is alone.
    records_max: usize,
}

/// A producer that stops sending when it is dropped. The library's own would go on beside its successor.
pub(crate) struct ClosingProducer(Arc<Producer>);

impl ClosingProducer {
    pub async fn start(connection: &Connection, outbound: &Outbound) -> Result<Self, Failure> {
        let timeout = connection.request_timeout;
        let request_bytes = outbound.record_bytes_max + REQUEST_OVERHEAD_BYTES;
        let builder = connection
            .kafka
            .producer()
            .idempotent(true)
            .acks(Acks::All)
            .compression(outbound.compression)
            // Neither size nor time ends a record batch, only the flush of its wave.
            .batch_size(request_bytes)
            .linger(timeout)
            .max_request_size(request_bytes)
            .buffer_memory(2 * request_bytes + (64 << 20))
            .delivery_timeout(2 * timeout)
            .max_block(timeout)
            .metrics_push(false);
        let producer = Box::pin(builder.build()).await;
        let producer =
            producer.map_err(|error| failure::of("cannot start an idempotent producer", &error))?;
        Ok(Self(Arc::new(producer)))
    }
}

impl Drop for ClosingProducer {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let producer = self.0.clone();
            let options = CloseOptions::new().timeout(Duration::ZERO);
            runtime.spawn(async move { producer.close_with(options).await.is_ok() });
        }
    }
}

pub(crate) async fn open(setup: &Setup) -> Result<Opened, Failure> {
    let cluster = Cluster::read(&setup.definition).map_err(Failure::Misconfigured)?;
    let outbound = Outbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
    let connection = cluster.connect(setup, outbound.missing_topics).await?;
    let mut sink = KafkaSink {
        producer: ClosingProducer::start(&connection, &outbound).await?,
        outbound,
        connection,
        partitions: HashMap::new(),
        partitions_since: Instant::now(),
        uncreated: HashSet::new(),
        written: HashSet::new(),
        generation: 0,
    };
    // A connector without messages should show a missing topic, too.
    let constant = sink.outbound.topic.constant().map(str::to_owned);
    sink.look_up(constant.into_iter().collect()).await?;
    Ok(Opened {
        sink: Box::new(sink),
        position: None,
    })
}

impl Sink for KafkaSink {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            if self.generation != batch.position.generation {
                self.generation = batch.position.generation;
                self.written.clear();
            }
            let mut lanes = self.lanes(batch.messages).await?;
            while !lanes.is_empty() {
                self.wave(&mut lanes, batch.messages).await?;
                lanes.retain(|lane| !lane.records.is_empty());
            }
            for message in batch.messages {
                self.written.remove(&message.sequence);
            }
            Ok(())
        })
    }
}

impl KafkaSink {
    /// Sorts the unwritten messages by partition.
    async fn lanes(&mut self, messages: &[Message<'_>]) -> Result<Vec<Lane>, Failure> {
        let mut records = Vec::with_capacity(messages.len());
        for (index, message) in messages.iter().enumerate() {
            if !self.written.contains(&message.sequence) {
                records.push((
                    index,
                    self.outbound
                        .record(message)
                        .map_err(|reason| Failure::Unfit { index, reason })?,
                ));
            }
        }
        if self.partitions_since.elapsed() > PARTITIONS_AGE_MAX {
            self.partitions.clear();
            self.partitions_since = Instant::now();
        }
        let mut unknown = BTreeSet::new();
        for (_, record) in &records {
            if !self.partitions.contains_key(&record.topic) {
                unknown.insert(record.topic.clone());
            }
        }
        let refused = self.look_up(unknown.into_iter().collect()).await?;
        let mut lanes: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for (index, record) in records {
            let Some(partitions) = self.partitions.get(&record.topic) else {
                return Err(match refused.get(&record.topic) {
                    Some(reason) => bad(index, reason.clone()),
                    None => {
                        Failure::Unavailable(format!("Kafka has not described {}", record.topic))
                    }
                });
            };
            let partition = self
                .outbound
                .partition_of(&record, &messages[index], *partitions);
            let lane = lanes.entry((record.topic.clone(), partition)).or_default();
            lane.push_back((index, record.partition(partition)));
        }
        let lane = |records| Lane {
            records,
            records_max: usize::MAX,
        };
        Ok(lanes.into_values().map(lane).collect())
    }

    /// Learns the partitions of topics. Returns the topics whose messages become dead letters, with the reason.
    async fn look_up(&mut self, topics: Vec<String>) -> Result<HashMap<String, String>, Failure> {
        let mut refused = HashMap::new();
        if topics.is_empty() {
            return Ok(refused);
        }
        let give_up_at = Instant::now() + MISSING_PATIENCE.min(self.connection.request_timeout);
        // The producer waits for a topic that it may create. A fixed topic makes no dead letters.
        let is_patient = self.outbound.missing_topics == MissingTopics::Leave
            && self.outbound.topic.constant().is_none();
        let described = loop {
            let options = DescribeTopicsOptions::default();
            let described = Box::pin(
                self.connection
                    .admin
                    .describe_topics(topics.clone(), options),
            )
            .await;
            let described =
                described.map_err(|error| failure::of("cannot look up the topics", &error))?;
            let lacks_one = described.iter().any(|(topic, description)| {
                description.as_ref().is_err_and(failure::is_missing_topic)
                    && !self.uncreated.contains(topic)
            });
            if !is_patient || !lacks_one || Instant::now() >= give_up_at {
                break described;
            }
            tokio::time::sleep(MISSING_PAUSE).await;
        };
        let mut counts = Vec::new();
        for (topic, description) in described {
            counts.push(
                self.count_partitions(topic, description.map(|found| found.partitions.len())),
            );
        }
        for (topic, count) in join_all(counts).await {
            match count {
                Ok(count) => {
                    self.uncreated.remove(&topic);
                    self.partitions.insert(topic, count);
                }
                Err(error) => {
                    let reason = self.blame_message(&topic, &error)?;
                    if self.uncreated.len() >= UNCREATED_MAX {
                        self.uncreated.clear();
                    }
                    self.uncreated.insert(topic.clone());
                    refused.insert(topic, reason);
                }
            }
        }
        Ok(refused)
    }

    /// Makes the producer know the topic as it was described. That also creates a missing topic, if it may.
    async fn count_partitions(
        &self,
        topic: String,
        described: krafka::Result<usize>,
    ) -> (String, krafka::Result<usize>) {
        let may_create = self.outbound.missing_topics == MissingTopics::Create
            && !self.uncreated.contains(&topic);
        let described = match described {
            Ok(count) => count,
            Err(error) if may_create && failure::is_missing_topic(&error) => 0,
            Err(error) => return (topic, Err(error)),
        };
        let mut known = self.producer.0.partitions_for(&topic).await;
        if known.as_ref().is_ok_and(|known| known.len() < described) {
            // The producer has no other way to learn of new partitions.
            self.connection.kafka.rebootstrap().await;
            known = self.producer.0.partitions_for(&topic).await;
        }
        (topic, known.map(|known| known.len()))
    }

    /// The reason for a dead letter if the message has chosen an unusable topic, and else the failure of the connector.
    /// A publisher must not stop all messages with one topic.
    fn blame_message(&self, topic: &str, error: &KrafkaError) -> Result<String, Failure> {
        let failure = failure::of_write(&format!("topic {topic}"), error);
        match self.outbound.topic.constant().is_none() && failure::is_of_topic(error) {
            true => Ok(failure.to_string()),
            false => Err(failure),
        }
    }

    /// Sends one record batch from each lane for which the wave has room, and waits for all answers.
    async fn wave(&mut self, lanes: &mut [Lane], messages: &[Message<'_>]) -> Result<(), Failure> {
        let mut deliveries = Vec::with_capacity(lanes.len());
        let mut room = WAVE_BYTES.max(self.outbound.batch_bytes);
        for lane in lanes.iter() {
            let (count, bytes) = self.next_batch(lane);
            if bytes > room && !deliveries.is_empty() {
                break;
            }
            room = room.saturating_sub(bytes);
            deliveries.push(self.enqueue(lane, count).await?);
        }
        let flushed = self.producer.0.flush().await;
        flushed.map_err(|error| failure::of_write("cannot write to Kafka", &error))?;
        let mut refusals = BTreeMap::new();
        for (lane, deliveries) in lanes.iter_mut().zip(deliveries) {
            let sent = deliveries.len();
            for delivery in deliveries {
                let outcome = delivery.await;
                let Some((index, record)) = lane.records.front() else {
                    break;
                };
                let Err(error) = outcome else {
                    self.written.insert(messages[*index].sequence);
                    lane.records.pop_front();
                    continue;
                };
                match failure::refusal(&error) {
                    Some(_) if sent > 1 => lane.records_max = sent / 2,
                    Some(reason) => {
                        drop(refusals.insert(*index, format!("topic {}: {reason}", record.topic)))
                    }
                    None => {
                        drop(refusals.insert(*index, self.blame_message(&record.topic, &error)?))
                    }
                }
                break;
            }
        }
        refusals
            .pop_first()
            .map_or(Ok(()), |(index, reason)| Err(bad(index, reason)))
    }

    /// The number of the records in a lane's next record batch, and their size.
    fn next_batch(&self, lane: &Lane) -> (usize, usize) {
        let (mut count, mut bytes) = (0, 0);
        for (_, record) in lane.records.iter().take(lane.records_max) {
            if count > 0 && bytes + record.estimated_size() > self.outbound.batch_bytes {
                break;
            }
            (count, bytes) = (count + 1, bytes + record.estimated_size());
        }
        (count, bytes)
    }

    async fn enqueue(&self, lane: &Lane, count: usize) -> Result<Vec<DeliveryHandle>, Failure> {
        let mut deliveries = Vec::new();
        for (_, record) in lane.records.iter().take(count) {
            let delivery = self.producer.0.enqueue(record.clone()).await;
            deliveries.push(
                delivery.map_err(|error| {
                    failure::of_write(&format!("topic {}", record.topic), &error)
                })?,
            );
        }
        Ok(deliveries)
    }
}

fn bad(index: usize, reason: String) -> Failure {
    Failure::BadMessage {
        index: Some(index),
        reason,
    }
}
