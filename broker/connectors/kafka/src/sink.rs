//! Writes records in order.
//!
//! The library keeps sending to a partition after Kafka has refused one of its record batches. A later record would
//! overtake the good ones of that batch. So the sink writes in waves: one record batch for each partition, which Kafka
//! takes or refuses as a whole, and the next wave after all answers.

use crate::{
    cluster::{Cluster, Connection},
    failure,
    outbound::Outbound,
    producer::{Answer, ClosingProducer, answer_to},
    throttle::Throttle,
    topics::{Topics, blame_message},
};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use krafka::{Record, admin::DescribeTopicsOptions, producer::DeliveryHandle};
use raftmq_connector_api::{Batch, Carryover, Failure, Message, Opened, Setup, Sink};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// How long missing topics are asked for again. New topics and restarting brokers cause that answer for a moment.
const MISSING_PATIENCE: Duration = Duration::from_secs(4);
const MISSING_PAUSE: Duration = Duration::from_millis(250);

/// After a wait in vain, the sink waits again only when no topic was missing for this long. Publishers can invent any
/// number of names.
const PATIENCE_RETURNS_AFTER: Duration = Duration::from_secs(60);

/// How often the sink looks for the cause of an unanswered wave.
const WATCH_INTERVAL: Duration = Duration::from_millis(300);

/// The most bytes of a wave, unless one record batch may be larger. Azure Event Hubs takes requests of 1,046,528 bytes.
const WAVE_BYTES: usize = 900_000;

struct KafkaSink {
    outbound: Outbound,
    connection: Connection,
    producer: ClosingProducer,
    topics: Topics,
    carryover: Carryover,
}

/// The unsent records of one partition, each with its index in the batch.
struct Lane {
    records: VecDeque<(usize, Record)>,
    /// Halves with each refusal, until the refused record is alone.
    records_max: usize,
}

pub(crate) async fn open(setup: &Setup) -> Result<Opened, Failure> {
    let cluster = Cluster::read(&setup.definition).map_err(Failure::Misconfigured)?;
    let outbound = Outbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
    let connection = cluster.connect(setup, outbound.missing_topics).await?;
    let mut sink = KafkaSink {
        producer: ClosingProducer::start(&connection, &outbound).await?,
        outbound,
        connection,
        topics: Topics::new(),
        carryover: setup.carryover.clone(),
    };
    // A connector without messages should show a missing topic, too.
    let constant = sink.outbound.topic.constant().map(str::to_owned);
    sink.look_up(constant.as_deref().into_iter().collect())
        .await?;
    Ok(Opened {
        sink: Box::new(sink),
        position: None,
    })
}

impl Sink for KafkaSink {
    /// Writes the messages of usable topics first, so that they never wait for a missing one.
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let give_up_at = Instant::now() + MISSING_PATIENCE.min(self.connection.request_timeout);
            loop {
                let Some((index, topic)) = self.write_usable(batch.messages).await? else {
                    return Ok(());
                };
                let undescribed =
                    || Failure::Unavailable(format!("Kafka has not described {topic}"));
                let error = self.topics.refused.get(&topic).ok_or_else(undescribed)?;
                let gave_up_at = self.carryover.lock().gave_up_at;
                let is_patient = Instant::now() < give_up_at
                    && gave_up_at.is_none_or(|at| at.elapsed() > PATIENCE_RETURNS_AFTER);
                if !is_patient || !failure::is_missing_topic(error) {
                    self.carryover.lock().gave_up_at = Some(Instant::now().into_std());
                    return Err(bad(index, blame_message(&self.outbound, &topic, error)?));
                }
                tokio::time::sleep(MISSING_PAUSE).await;
                self.topics.refused.clear();
            }
        })
    }

    fn write_ahead<'a>(
        &'a mut self,
        messages: &'a [Message<'a>],
        held: &'a [Message<'a>],
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let topic_of = |message: &Message<'_>| self.outbound.topic_of(message);
            let held = BTreeSet::from_iter(held.iter().flat_map(topic_of));
            self.topics.announced = messages.iter().flat_map(topic_of).collect();
            let mut messages = messages.to_vec();
            messages.retain(|message| topic_of(message).is_ok_and(|topic| !held.contains(&topic)));
            self.write_usable(&messages).await.map(drop)
        })
    }
}

impl KafkaSink {
    /// Returns the index of the first message with an unusable topic, and that topic.
    async fn write_usable(
        &mut self,
        messages: &[Message<'_>],
    ) -> Result<Option<(usize, String)>, Failure> {
        loop {
            let (mut lanes, unusable) = self.lanes(messages).await?;
            while !lanes.is_empty() && self.wave(&mut lanes, messages).await? {
                lanes.retain(|lane| !lane.records.is_empty());
            }
            if lanes.is_empty() {
                return Ok(unusable);
            }
            // The producer would keep the records of the deleted topics, and write them into new ones.
            self.producer = ClosingProducer::start(&self.connection, &self.outbound).await?;
            self.topics.partitions.clear();
        }
    }

    /// Sorts the unwritten messages by partition. Also returns the first one with an unusable topic, and that topic.
    async fn lanes(
        &mut self,
        messages: &[Message<'_>],
    ) -> Result<(Vec<Lane>, Option<(usize, String)>), Failure> {
        let mut records = Vec::with_capacity(messages.len());
        for (index, message) in messages.iter().enumerate() {
            if !self.carryover.lock().confirmed.contains(&message.sequence) {
                let unfit = |reason| Failure::Unfit { index, reason };
                records.push((index, self.outbound.record(message).map_err(unfit)?));
            }
        }
        let names = BTreeSet::from_iter(records.iter().map(|(_, record)| &*record.topic));
        self.look_up(names).await?;
        let mut lanes: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        let mut unusable = None;
        for (index, record) in records {
            let Some(partitions) = self.topics.partitions.get(&record.topic) else {
                unusable.get_or_insert((index, record.topic));
                continue;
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
        Ok((lanes.into_values().map(lane).collect(), unusable))
    }

    async fn look_up(&mut self, names: BTreeSet<&str>) -> Result<(), Failure> {
        self.topics
            .look_up(names, &self.connection, &self.producer.0, &self.outbound)
            .await
    }

    /// Sends one record batch from each lane for which the wave has room, and waits for all answers. Returns `false` if
    /// some will never come, because their partitions were deleted.
    async fn wave(&self, lanes: &mut [Lane], messages: &[Message<'_>]) -> Result<bool, Failure> {
        let mut answers = FuturesUnordered::new();
        let mut unanswered = BTreeSet::new();
        let mut room = WAVE_BYTES.max(self.outbound.batch_bytes);
        for (number, lane) in lanes.iter().enumerate() {
            let (count, bytes) = self.next_batch(lane);
            if bytes > room && !answers.is_empty() {
                break;
            }
            room = room.saturating_sub(bytes);
            let deliveries = self.enqueue(lane, count).await?;
            answers.push(async move { (number, count, answer_to(deliveries).await) });
            unanswered.insert(number);
        }
        let mut throttle = Throttle::new(&self.connection);
        // The first poll sends the batches. Their deliveries have the results.
        let _ = self.producer.0.flush().now_or_never();
        let mut refusals = BTreeMap::new();
        while !unanswered.is_empty() {
            if let Ok(Some((number, sent, answer))) = timeout(WATCH_INTERVAL, answers.next()).await
            {
                unanswered.remove(&number);
                refusals.extend(self.settle(&mut lanes[number], sent, answer, messages));
            } else if throttle.is_active(&self.connection) {
                self.carryover.lock().quota_waits += 1;
            } else {
                let waiting =
                    Vec::from_iter(unanswered.iter().map(|number| &lanes[*number].records[0].1));
                if self.are_deleted(&waiting, throttle.until).await? {
                    return Ok(false);
                }
            }
        }
        let refusals = refusals
            .into_iter()
            .map(|(index, reason)| Ok(bad(index, reason?)));
        let refusals = refusals.collect::<Result<Vec<_>, Failure>>()?;
        refusals.into_iter().next().map_or(Ok(true), Err)
    }

    /// Takes the stored records from a lane. Returns the index of one that has failed, with the reason for a dead letter.
    fn settle(
        &self,
        lane: &mut Lane,
        sent: usize,
        (stored, error): Answer,
        messages: &[Message<'_>],
    ) -> Option<(usize, Result<String, Failure>)> {
        let stored = lane.records.drain(..stored);
        let sequences = stored.map(|(index, _)| messages[index].sequence);
        self.carryover.lock().confirmed.extend(sequences);
        let ((index, record), error) = lane.records.front().zip(error)?;
        match failure::refusal(&error) {
            Some(_) if sent > 1 => {
                lane.records_max = sent / 2;
                None
            }
            Some(reason) => Some((*index, Ok(format!("topic {}: {reason}", record.topic)))),
            None => Some((*index, blame_message(&self.outbound, &record.topic, &error))),
        }
    }

    /// Whether Kafka lacks the partitions of all these unanswered records. Fails when their time is up.
    async fn are_deleted(&self, waiting: &[&Record], since: Instant) -> Result<bool, Failure> {
        let limit = 2 * self.connection.request_timeout;
        let is_late = since.elapsed() > limit;
        // A fixed topic holds no other up, and a new producer can repeat records.
        if !is_late && self.outbound.topic.constant().is_some() {
            return Ok(false);
        }
        let names = Vec::from_iter(waiting.iter().map(|record| record.topic.clone()));
        let options = DescribeTopicsOptions::default().timeout(self.connection.request_timeout / 4);
        let describing = Box::pin(self.connection.admin.describe_topics(names, options));
        let described = describing.await.unwrap_or_default();
        for Record {
            topic, partition, ..
        } in waiting
        {
            let number = partition.unwrap_or(0);
            let state = match described.get(topic).map(|topic| {
                topic
                    .as_ref()
                    .map(|found| found.partitions.get(number as usize))
            }) {
                Some(Ok(None)) => continue,
                Some(Err(error)) if failure::is_missing_topic(error) => continue,
                _ if !is_late => return Ok(false),
                Some(Ok(Some(found))) if found.leader.is_none() => "it has no leader".to_owned(),
                Some(Ok(Some(found))) => format!(
                    "{} of its {} replicas are in sync",
                    found.isr.len(),
                    found.replicas.len()
                ),
                _ => "Kafka does not describe it either".to_owned(),
            };
            return Err(Failure::busy(format!(
                "partition {number} of {topic} has confirmed no records for {} s: {state}",
                limit.as_secs()
            )));
        }
        Ok(true)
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
