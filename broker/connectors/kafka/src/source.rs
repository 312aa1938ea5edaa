//! Reads records, and commits their offsets to a consumer group.
//!
//! The claim already chooses one reader. So the source assigns itself the partitions and never joins the group,
//! and its successor waits for no session timeout. A frozen predecessor can at worst commit an older offset, which
//! repeats records.

use crate::{
    cluster::{Cluster, Connection, MissingTopics},
    failure,
    inbound::Inbound,
};
use futures::future::BoxFuture;
use krafka::{
    ConsumerRecord, KrafkaError,
    admin::{AlterConsumerGroupOffsetsOptions, ListConsumerGroupOffsetsOptions},
    consumer::{AutoOffsetReset, Consumer, TopicPartition},
};
use raftmq_connector_api::{Break, Failure, Incoming, Setup, Source};
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// The most bytes from each Kafka broker in one fetch, and of payloads in one read, if the node has room for them.
/// A first record may exceed it.
const FETCH_BYTES: i32 = 2 << 20;

/// The most records from one poll. The library decodes as many again in advance.
const POLL_RECORDS: i32 = 5_000;

/// The library waits for the answers of all brokers. So an idle broker delays the records of the others this long.
const FETCH_WAIT: Duration = Duration::from_millis(100);

const POLL_WAIT: Duration = Duration::from_secs(1);

/// The library hides the errors of fetches. This often, the source asks Kafka for its state.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A partition with new records that has not moved for this many checks is stuck.
const STUCK_CHECKS: u32 = 3;

/// Kafka deletes an offset of a group without members 7 days after its commit, by default.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3_600);

/// The timestamps of ListOffsets for the two ends of a partition.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// For each partition, the offset of the next record.
type Offsets = HashMap<TopicPartition, i64>;

pub(crate) struct KafkaSource {
    inbound: Inbound,
    connection: Connection,
    consumer: Arc<Consumer>,
    /// Records that the library has returned and `read` has not.
    polled: VecDeque<ConsumerRecord>,
    /// Behind the records that `read` has returned.
    read: Offsets,
    committed: Offsets,
    renewed_at: Instant,
    checked_at: Instant,
    /// The ends of the partitions, as the latest checks have asked them from Kafka.
    ends: Offsets,
    /// The partitions in which records wait: their offset, and the checks in a row that have found it.
    standing: HashMap<TopicPartition, (i64, u32)>,
    /// Whether a record has come since the latest check.
    has_read: bool,
    waiting: Option<u64>,
    breaks: Vec<Break>,
}

pub(crate) async fn open(setup: &Setup) -> Result<Box<dyn Source>, Failure> {
    let mut source = KafkaSource::connect(setup).await?;
    source.begin().await?;
    Ok(Box::new(source))
}

impl KafkaSource {
    pub async fn connect(setup: &Setup) -> Result<Self, Failure> {
        let cluster = Cluster::read(&setup.definition).map_err(Failure::Misconfigured)?;
        let inbound = Inbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
        let connection = cluster.connect(setup, MissingTopics::Leave).await?;
        let builder = connection
            .kafka
            .consumer_without_group()
            .enable_auto_commit(false)
            .auto_offset_reset(AutoOffsetReset::None)
            .isolation_level(inbound.isolation)
            .fetch_max_bytes(
                FETCH_BYTES
                    .min(setup.room.batch_bytes().try_into().unwrap_or(i32::MAX))
                    .max(1),
            )
            .fetch_max_wait(FETCH_WAIT)
            .max_poll_records(POLL_RECORDS)
            .max_buffered_records(POLL_RECORDS)
            .metrics_push(false);
        let consumer = builder
            .build()
            .await
            .map_err(|error| failure::of("cannot start a consumer", &error))?;
        Ok(Self {
            inbound,
            connection,
            consumer: Arc::new(consumer),
            polled: VecDeque::new(),
            read: Offsets::new(),
            committed: Offsets::new(),
            renewed_at: Instant::now(),
            checked_at: Instant::now(),
            ends: Offsets::new(),
            standing: HashMap::new(),
            has_read: false,
            waiting: None,
            breaks: Vec::new(),
        })
    }

    async fn begin(&mut self) -> Result<(), Failure> {
        let partitions = self.partitions().await?;
        let offsets = self.first_offsets(&partitions).await?;
        // With its start in the group, a successor cannot begin at a later end. The commit also shows a missing right
        // or a busy group before any message is published.
        self.store(offsets.clone()).await?;
        self.assign(offsets).await
    }

    /// The partitions to read.
    pub async fn partitions(&self) -> Result<Vec<TopicPartition>, Failure> {
        let mut partitions = Vec::new();
        for topic in &self.inbound.topics {
            let subject = format!("topic {topic}");
            let metadata = self.consumer.fetch_metadata(Some(topic.as_str())).await;
            let metadata = metadata.map_err(|error| failure::of(&subject, &error))?;
            let Some(found) = metadata.topics.first() else {
                // Only a description tells a missing topic from a forbidden one.
                crate::probe::describe(&self.connection, topic)
                    .await
                    .map_err(|error| failure::of(&subject, &error))?;
                return Err(Failure::Unavailable(format!("{subject} is not ready")));
            };
            let before = partitions.len();
            for number in found
                .partitions
                .keys()
                .filter(|number| self.inbound.partitions.contains(*number))
            {
                partitions.push(TopicPartition::new(topic.as_str(), *number));
            }
            if partitions.len() == before {
                let count = found.partition_count();
                return Err(Failure::Misconfigured(format!(
                    "{subject}: none of its {count} partitions is chosen"
                )));
            }
        }
        Ok(partitions)
    }

    /// The offsets of the group, and else the configured start. A partition without an offset beside one that has one
    /// was added later, so all its records are new.
    pub async fn first_offsets(&self, partitions: &[TopicPartition]) -> Result<Offsets, Failure> {
        let group = self.inbound.group.as_str();
        let failed = |error: KrafkaError| failure::of(&format!("group {group}"), &error);
        let options = ListConsumerGroupOffsetsOptions::default().partitions(partitions.to_vec());
        let stored = Box::pin(
            self.connection
                .admin
                .list_consumer_group_offsets(group, options),
        )
        .await;
        let mut stored = stored.map_err(failed)?;
        let (mut offsets, mut fresh) = (Offsets::new(), Vec::new());
        for partition in partitions {
            match stored
                .remove(partition)
                .transpose()
                .map_err(failed)?
                .and_then(|stored| stored.offset)
            {
                Some(offset) => drop(offsets.insert(partition.clone(), offset)),
                None => fresh.push(partition.clone()),
            }
        }
        let firsts = self.bounds(&fresh, EARLIEST).await?;
        let begun = Vec::from_iter(offsets.keys().map(|it| it.topic.clone()));
        for (partition, end) in self.bounds(&fresh, LATEST).await? {
            let first = firsts.get(&partition).copied().unwrap_or(0);
            let start = match begun.contains(&partition.topic) {
                true => first,
                false => self.inbound.start.within(first, end),
            };
            offsets.insert(partition, start);
        }
        Ok(offsets)
    }

    /// The first offsets of the partitions, or their ends.
    async fn bounds(&self, partitions: &[TopicPartition], end: i64) -> Result<Offsets, Failure> {
        let mut named = Vec::new();
        for partition in partitions {
            named.push((partition.topic.as_str(), partition.partition));
        }
        let mut offsets = Offsets::new();
        for ((topic, number), offset) in self.consumer.offsets_for_times(&named, end).await {
            let offset = offset
                .map_err(|error| failure::of(&format!("partition {number} of {topic}"), &error))?;
            offsets.insert(TopicPartition::new(topic, number), offset);
        }
        Ok(offsets)
    }

    /// The number of records behind these offsets.
    pub async fn records_behind(&self, offsets: &Offsets) -> Result<u64, Failure> {
        let partitions: Vec<_> = offsets.keys().cloned().collect();
        let mut records = 0_u64;
        for (partition, end) in self.bounds(&partitions, LATEST).await? {
            let behind = end.saturating_sub(offsets.get(&partition).copied().unwrap_or(end));
            records = records.saturating_add(u64::try_from(behind).unwrap_or(0));
        }
        Ok(records)
    }

    /// Reads these partitions, too, from these offsets.
    async fn assign(&mut self, offsets: Offsets) -> Result<(), Failure> {
        let failed = |error: KrafkaError| failure::of("cannot assign the partitions", &error);
        self.read.extend(offsets.clone());
        for topic in &self.inbound.topics {
            let own = self
                .read
                .keys()
                .filter(|partition| partition.topic == *topic);
            let numbers: Vec<_> = own.map(|partition| partition.partition).collect();
            self.consumer.assign(topic, numbers).await.map_err(failed)?;
        }
        self.consumer.seek_many(offsets).await.map_err(failed)
    }

    async fn store(&mut self, offsets: Offsets) -> Result<(), Failure> {
        let group = self.inbound.group.as_str();
        let failed = |error: KrafkaError| failure::of(&format!("group {group}"), &error);
        let options = AlterConsumerGroupOffsetsOptions::default();
        let answers = Box::pin(self.connection.admin.alter_consumer_group_offsets(
            group,
            offsets.clone(),
            options,
        ))
        .await;
        for answer in answers.map_err(failed)?.into_values() {
            answer.map_err(failed)?;
        }
        self.committed.extend(offsets);
        Ok(())
    }

    /// Finds new partitions, and the cause of a silence. All polled records have been returned.
    async fn check(&mut self) -> Result<(), Failure> {
        let mut added = self.partitions().await?;
        added.retain(|partition| !self.read.contains_key(partition));
        if !added.is_empty() {
            // All records of a new partition are new.
            let offsets = self.bounds(&added, EARLIEST).await?;
            self.store(offsets.clone()).await?;
            self.assign(offsets).await?;
        }
        if self.renewed_at.elapsed() > RENEWAL_INTERVAL {
            self.store(self.committed.clone()).await?;
            self.renewed_at = Instant::now();
        }
        self.compare_with_ends().await;
        self.checked_at = Instant::now();
        let has_read = std::mem::take(&mut self.has_read);
        match self.obstacle().filter(|_| !has_read) {
            // A new connection may help. While other partitions flow, it would only disturb them.
            Some(why)
                if self
                    .standing
                    .values()
                    .any(|(_, checks)| *checks > 2 * STUCK_CHECKS) =>
            {
                Err(Failure::Unavailable(why))
            }
            _ => Ok(()),
        }
    }

    /// Finds the partitions that stand still. One that does not tell its end may have new records, too.
    async fn compare_with_ends(&mut self) {
        let named = Vec::from_iter(self.read.keys().map(|it| (it.topic.as_str(), it.partition)));
        let ends = self.consumer.offsets_for_times(&named, LATEST).await;
        // The library has passed the markers of transactions, which are no records.
        let states = self.consumer.lag().await;
        let before = std::mem::take(&mut self.standing);
        for ((topic, number), end) in ends {
            let partition = TopicPartition::new(topic, number);
            let fetched = states.get(&partition).and_then(|it| it.position);
            let offset = fetched.or(self.read.get(&partition).copied()).unwrap_or(0);
            if end.as_ref().ok().is_none_or(|end| offset < *end) {
                let same = before
                    .get(&partition)
                    .filter(|(earlier, _)| *earlier == offset);
                let checks = same.map_or(1, |(_, checks)| checks + 1);
                self.standing.insert(partition.clone(), (offset, checks));
            }
            self.ends.extend(end.ok().map(|end| (partition, end)));
        }
    }

    /// Goes on in a partition that lacks the next offset: its records were deleted, or its log has become shorter.
    async fn find_place(&mut self, partition: TopicPartition) -> Result<(), Failure> {
        let one = std::slice::from_ref(&partition);
        let bound = |offsets: Offsets| offsets.into_values().next().unwrap_or(0);
        let first = bound(self.bounds(one, EARLIEST).await?);
        let end = bound(self.bounds(one, LATEST).await?);
        let wanted = self.read.get(&partition).copied().unwrap_or(first);
        let (offset, name) = (wanted.min(end).max(first), name_of(&partition));
        if offset != wanted {
            let missed = u64::try_from(offset - wanted).unwrap_or(0);
            let event = match missed {
                0 => format!("{name} ends before the offset {wanted}, so Kafka has lost records"),
                _ => format!("Kafka has deleted {missed} unread records of {name}"),
            };
            let text = format!("{event}; the connector goes on at the offset {offset}");
            self.breaks.push(Break { missed, text });
        }
        let moved = Offsets::from([(partition.clone(), offset)]);
        self.ends.insert(partition, end);
        self.store(moved.clone()).await?;
        self.assign(moved).await
    }

    async fn poll(&mut self) -> Result<(), Failure> {
        match Box::pin(self.consumer.poll(POLL_WAIT)).await {
            Ok(records) => self.polled = records.into(),
            Err(KrafkaError::NoOffset { partitions }) => {
                for (topic, number) in partitions {
                    Box::pin(self.find_place(TopicPartition::new(topic, number))).await?;
                }
            }
            Err(error) => return Err(failure::of("cannot read from Kafka", &error)),
        }
        let mut waiting = 0_u64;
        for (partition, state) in self.consumer.lag().await {
            // The library knows only the end at its last good fetch.
            let behind = self.ends.get(&partition).zip(state.position);
            let behind = behind.and_then(|(end, position)| u64::try_from(end - position).ok());
            waiting = waiting.saturating_add(behind.max(state.lag).unwrap_or(0));
            // The library has passed the markers of transactions, which are no records.
            if let Some(position) = state.position.filter(|_| self.polled.is_empty()) {
                self.read.insert(partition, position);
            }
        }
        self.waiting = Some(waiting);
        Ok(())
    }
}

fn name_of(partition: &TopicPartition) -> String {
    format!("partition {} of {}", partition.partition, partition.topic)
}

impl Source for KafkaSource {
    fn read(&mut self, messages_max: usize) -> BoxFuture<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async move {
            if self.polled.is_empty() {
                if self.checked_at.elapsed() > CHECK_INTERVAL {
                    Box::pin(self.check()).await?;
                }
                self.poll().await?;
            }
            let (mut messages, mut bytes) = (Vec::new(), 0);
            while messages.len() < messages_max
                && bytes < FETCH_BYTES as usize
                && let Some(record) = self.polled.pop_front()
            {
                let message = self.inbound.message(&record);
                bytes += message.payload.len();
                messages.push(message);
                let partition = TopicPartition::new(&*record.topic, record.partition);
                self.read
                    .insert(partition.clone(), record.offset.saturating_add(1));
                self.has_read = true;
                self.standing.remove(&partition);
            }
            Ok(messages)
        })
    }

    fn commit(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        let mut moved = self.read.clone();
        moved.retain(|partition, offset| self.committed.get(partition).copied() != Some(*offset));
        Box::pin(self.store(moved))
    }

    fn waiting(&self) -> Option<u64> {
        Some(self.waiting?.saturating_add(self.polled.len() as u64))
    }

    fn obstacle(&self) -> Option<String> {
        let stuck = self
            .standing
            .iter()
            .filter(|(_, (_, checks))| *checks >= STUCK_CHECKS);
        let name = stuck.map(|(partition, _)| name_of(partition)).min()?;
        Some(format!("Kafka delivers none of the new records of {name}"))
    }

    fn take_breaks(&mut self) -> Vec<Break> {
        std::mem::take(&mut self.breaks)
    }
}

impl Drop for KafkaSource {
    /// Ends the fetch sessions on the brokers.
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let consumer = self.consumer.clone();
            runtime.spawn(async move { consumer.close().await.is_ok() });
        }
    }
}
