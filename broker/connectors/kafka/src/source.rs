//! Reads records, and commits their offsets to a consumer group.
//!
//! The claim already chooses one reader. So the source assigns itself the partitions and never joins the group,
//! and its successor waits for no session timeout. A frozen predecessor can at worst commit an older offset, which
//! repeats records.
//!
//! | module | concern |
//! | --- | --- |
//! | `commits` | the connector's own offsets, which are no positions in a new topic |
//! | `locating` | the partitions, and the offset at which each goes on |
//! | `standing` | names a partition that does not move |
//! | `turns` | no partition's backlog starves the others |

mod commits;
mod locating;
mod standing;
mod turns;

use crate::{
    cluster::{Cluster, Connection, MissingTopics},
    failure,
    inbound::Inbound,
    throttle::Throttle,
};
use futures::future::BoxFuture;
use krafka::{
    ConsumerRecord, KrafkaError,
    admin::AlterConsumerGroupOffsetsOptions,
    consumer::{AutoOffsetReset, Consumer, TopicPartition},
};
use raftmq_connector_api::{Bookmarks, Break, Failure, Incoming, Setup, Source};
use standing::Standing;
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use turns::Turns;

/// The most bytes from each Kafka broker in one fetch, and of payloads in one read, if the node has room for them.
/// A first record may exceed it.
const FETCH_BYTES: i32 = 2 << 20;

/// The most records from one poll. The library decodes as many again in advance.
const POLL_RECORDS: i32 = 5_000;

/// The library waits for the answers of all brokers. So an idle broker delays the records of the others this long.
const FETCH_WAIT: Duration = Duration::from_millis(100);

const POLL_WAIT: Duration = Duration::from_secs(1);

/// The library hides the errors of fetches. This often, the source asks Kafka for its state, and commits all offsets.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a partition is asked for its bounds, and the pause between two requests. A new one needs about a second.
const BOUNDS_WAIT: Duration = Duration::from_secs(5);
const BOUNDS_PAUSE: Duration = Duration::from_millis(100);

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
    /// The offsets that need no commit.
    committed: Offsets,
    /// The ids and leader epochs to which `read` belongs, and the places in the topics that are missing at present.
    bookmarks: Bookmarks,
    /// The topics that are missing or forbidden, while the others go on.
    unusable: BTreeMap<String, Failure>,
    turns: Turns,
    checked_at: Instant,
    /// The ends of the partitions, as the latest checks have asked them from Kafka.
    ends: Offsets,
    /// The partitions in which records wait.
    standing: HashMap<TopicPartition, Standing>,
    throttle: Throttle,
    /// Whether a record has come since the latest check.
    has_read: bool,
    waiting: Option<u64>,
    breaks: Vec<Break>,
}

impl KafkaSource {
    /// Connects, and finds the offsets. It commits none.
    pub async fn open(setup: &Setup) -> Result<Self, Failure> {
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
        let mut source = Self {
            inbound,
            throttle: Throttle::new(&connection),
            connection,
            consumer: Arc::new(consumer),
            polled: VecDeque::new(),
            read: Offsets::new(),
            committed: Offsets::new(),
            bookmarks: setup.bookmarks.clone(),
            unusable: BTreeMap::new(),
            turns: Turns::default(),
            checked_at: Instant::now(),
            ends: Offsets::new(),
            standing: HashMap::new(),
            has_read: false,
            waiting: None,
            breaks: Vec::new(),
        };
        Box::pin(source.locate(&[])).await?;
        Ok(source)
    }

    /// The first offsets of the partitions, or their ends.
    async fn bounds(&self, partitions: &[TopicPartition], end: i64) -> Result<Offsets, Failure> {
        let mut named = Vec::new();
        for partition in partitions {
            named.push((partition.topic.as_str(), partition.partition));
        }
        let mut offsets = Offsets::new();
        // Kafka names the leader of a new partition before that broker serves it.
        let deadline = Instant::now() + BOUNDS_WAIT.min(self.connection.request_timeout);
        loop {
            for ((topic, number), offset) in self.consumer.offsets_for_times(&named, end).await {
                let partition = TopicPartition::new(topic, number);
                match offset {
                    Ok(offset) => _ = offsets.insert(partition, offset),
                    Err(error) if error.is_retriable() && Instant::now() < deadline => {}
                    Err(error) => return Err(failure::of(&name_of(&partition), &error)),
                }
            }
            named.retain(|(topic, number)| {
                !offsets.contains_key(&TopicPartition::new(*topic, *number))
            });
            if named.is_empty() {
                return Ok(offsets);
            }
            tokio::time::sleep(BOUNDS_PAUSE).await;
        }
    }

    /// The numbers of the waiting records and of the partitions. Fails if one of the topics is unusable.
    pub async fn backlog(&self) -> Result<(u64, usize), Failure> {
        self.obstacle().map_or(Ok(()), Err)?;
        let partitions = Vec::from_iter(self.read.keys().cloned());
        let mut records = 0_u64;
        for (partition, end) in self.bounds(&partitions, LATEST).await? {
            let behind = end.saturating_sub(self.read.get(&partition).copied().unwrap_or(end));
            records = records.saturating_add(u64::try_from(behind).unwrap_or(0));
        }
        Ok((records, partitions.len()))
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
        // A load balancer may have switched to another Kafka, and only a later answer rules that out.
        let cluster = self.cluster_id().await?;
        for (partition, offset) in &offsets {
            let key = self.inbound.bookmark_key(&partition.topic);
            if let Some(own) = self
                .bookmarks
                .get_mut(&key)
                .and_then(|log| log.commits.as_mut())
            {
                if own.cluster == cluster {
                    commits::confirm(own, partition.partition, *offset);
                } else {
                    commits::doubt(own, partition.partition, *offset);
                }
            }
        }
        self.committed.extend(offsets);
        Ok(())
    }

    /// Finds changes in Kafka, and the cause of a silence. All polled records have been returned.
    async fn check(&mut self) -> Result<(), Failure> {
        // A partition that only waits for its turn is not stuck.
        if std::mem::take(&mut self.turns.has_gone_round) {
            self.compare_with_ends().await;
        }
        self.locate(&[]).await?;
        self.checked_at = Instant::now();
        let has_read = std::mem::take(&mut self.has_read);
        match self.obstacle().filter(|_| !has_read) {
            // A new connection may help. While other partitions flow, it would only disturb them.
            Some(why) if self.standing.values().any(Standing::needs_new_connection) => Err(why),
            _ => Ok(()),
        }
    }

    /// Finds the partitions that stand still. One that does not tell its end may have new records, too.
    async fn compare_with_ends(&mut self) {
        let named = Vec::from_iter(self.read.keys().map(|it| (it.topic.as_str(), it.partition)));
        let ends = self.consumer.offsets_for_times(&named, LATEST).await;
        // The library has passed the markers of transactions, which are no records.
        let states = self.consumer.lag().await;
        // Kafka answers a fetch above the quota without records. So such a time proves nothing.
        let is_throttled = self.throttle.is_active(&self.connection);
        let before = std::mem::take(&mut self.standing);
        for ((topic, number), end) in ends {
            let partition = TopicPartition::new(topic, number);
            let fetched = states.get(&partition).and_then(|it| it.position);
            let offset = fetched.or(self.read.get(&partition).copied()).unwrap_or(0);
            if end.as_ref().ok().is_none_or(|end| offset < *end) {
                let same = before
                    .get(&partition)
                    .filter(|earlier| earlier.offset == offset);
                let mut standing = same
                    .copied()
                    .unwrap_or(Standing::new(offset, Instant::now()));
                let is_excused = is_throttled && end.is_ok();
                standing.checks += u32::from(!is_excused);
                self.standing.insert(partition.clone(), standing);
            }
            self.ends.extend(end.ok().map(|end| (partition, end)));
        }
    }

    async fn poll(&mut self) -> Result<(), Failure> {
        let polled = Box::pin(self.consumer.poll(self.turns.wait(POLL_WAIT))).await;
        let records = match polled {
            Ok(records) if self.is_same_history().await? => records,
            Ok(_) => return Box::pin(self.locate(&[])).await,
            Err(KrafkaError::NoOffset { partitions }) => {
                return Box::pin(self.locate(&partitions)).await;
            }
            Err(error) => return Err(failure::of("cannot read from Kafka", &error)),
        };
        let mut firsts = Offsets::new();
        for run in records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic) {
            let partition = TopicPartition::new(&*run[0].topic, run[0].partition);
            firsts.entry(partition).or_insert(run[0].offset);
        }
        let mut lags = HashMap::new();
        for (partition, state) in self.consumer.lag().await {
            // The library passes aborted records and the markers of transactions. It goes back in a log that was cut off.
            if let Some(next) = firsts.get(&partition).copied().or(state.position)
                && let Some(wanted) = self.read.insert(partition.clone(), next)
                && next < wanted
            {
                self.note_move(&partition, wanted, next);
            }
            // The library knows only the end at its last good fetch.
            let behind = self.ends.get(&partition).zip(state.position);
            let behind = behind.and_then(|(end, position)| u64::try_from(end - position).ok());
            lags.insert(partition, behind.max(state.lag).unwrap_or(0));
        }
        self.waiting = Some(lags.values().copied().fold(0, u64::saturating_add));
        self.turns.pass_on(&self.consumer, &firsts, &lags).await;
        self.polled = records.into();
        Ok(())
    }

    /// The id of each topic that was made anew.
    fn successor_ids(&self) -> BTreeMap<String, String> {
        let mut ids = BTreeMap::new();
        for topic in &self.inbound.topics {
            if let Some(bookmark) = self.bookmarks.get(&self.inbound.bookmark_key(topic))
                && bookmark.is_successor
                && let Some(id) = &bookmark.identity
            {
                ids.insert(topic.clone(), id.clone());
            }
        }
        ids
    }

    fn note_move(&mut self, partition: &TopicPartition, wanted: i64, next: i64) {
        if let Some(moved) = Break::of_move("Kafka", &name_of(partition), wanted, next) {
            self.breaks.push(moved);
            self.ends.remove(partition);
        }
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
                    // The commit behind a check shows members of the group before more is published.
                    return Box::pin(self.check()).await.map(|()| Vec::new());
                }
                self.poll().await?;
            }
            let successor_ids = self.successor_ids();
            let (mut messages, mut bytes) = (Vec::new(), 0);
            while messages.len() < messages_max
                && bytes < FETCH_BYTES as usize
                && let Some(record) = self.polled.pop_front()
            {
                let message = self.inbound.message(
                    &record,
                    successor_ids.get(&*record.topic).map(String::as_str),
                );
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
        Box::pin(async move {
            // A commit names its topic, so a new topic of that name would get the old offsets.
            if !moved.is_empty() && self.is_same_history().await? {
                self.store(moved).await?;
            }
            Ok(())
        })
    }

    fn waiting(&self) -> Option<u64> {
        Some(self.waiting?.saturating_add(self.polled.len() as u64))
    }

    fn obstacle(&self) -> Option<Failure> {
        if let Some(failure) = self.unusable.values().next() {
            return Some(failure.clone());
        }
        // The latest check decides, because a partition can also wait long for the cluster to take a batch.
        let obstacles = self.standing.iter().filter_map(|(partition, standing)| {
            standing.obstacle(|| name_of(partition), self.checked_at)
        });
        obstacles.min_by_key(Failure::to_string)
    }

    fn bookmarks(&self) -> Bookmarks {
        let mut bookmarks = self.bookmarks.clone();
        for (partition, next) in &self.read {
            if let Some(bookmark) = bookmarks.get_mut(&self.inbound.bookmark_key(&partition.topic))
            {
                bookmark.places.entry(partition.partition).or_default().next = *next;
            }
        }
        bookmarks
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
