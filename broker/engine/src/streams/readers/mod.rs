//! Subscriptions that read a stream. Each has a task while its client is connected.
//!
//! A task reads a batch from this node's files outside the shard's lock, and passes it on in a short turn. It keeps no
//! message while it waits, so a slow client only falls behind.
//!
//! | module | concern |
//! | --- | --- |
//! | `task` | the life of a task: its start, its turns, and a stream that is deleted |
//! | `position` | gives a reader its position, and joins a group |
//! | `denied` | whether a reader skips a denied message, or waits at it |
//! | `select` | turns stored messages into deliveries: filter, access rules, expiry, user properties |
//! | `direct` | ordinary sessions: from the files to the socket |
//! | `fed` | persistent sessions: from the files into the replicated queue |
//! | `group`, `turns` | members of groups: bookings; which member takes the next job |
//! | `ordered` | the bookings of a group that keeps the order of each key |

mod denied;
mod direct;
mod fed;
mod group;
mod ordered;
pub(super) mod position;
mod select;
mod task;
mod turns;

use crate::{
    session::{
        entries::SessionKey,
        stream_readers::{Granted, Source, StreamReaders},
    },
    shard::{Shard, ShardRef, deliver::Deliverer},
};
pub(super) use position::Refusal;
use raftmq_mqtt::{
    budget::Holding,
    codec::{SubscriptionIdentifier, SubscriptionOptions, Version},
    stream_filter::StreamFilter,
};
use raftmq_store::{
    queues::{Claim, Record},
    streams::{StreamId, StreamRecord},
};
use std::sync::Arc;
use task::{Client, Task};

/// The most subscriptions of one session that read streams. Each costs a task of about 2 KiB.
pub(super) const READERS_MAX: usize = 100;

/// A subscription that is to read a stream.
pub(crate) struct Wanted {
    pub source: Arc<Source>,
    pub granted: Granted,
    /// The start that the filter or the SUBSCRIBE names; empty: none.
    pub start: String,
    /// The stream and the first sequence number, once [`place`] has found them.
    pub placed: Option<(StreamId, u64)>,
    /// The memory that is reserved for its task.
    pub memory: Holding,
}

/// Starts and stops readers, and lends their tasks a turn.
pub(crate) struct Feeder<'s> {
    pub deliverer: Deliverer<'s>,
}

impl Shard {
    fn feeder(&mut self) -> Feeder<'_> {
        Feeder {
            deliverer: self.deliverer(),
        }
    }
}

/// Fixes the positions of new subscriptions, so that each gets all messages that follow its SUBACK. A failure closes
/// the connection. Returns the readers that the replicated state has refused.
pub(super) async fn place(
    shard: &ShardRef,
    key: SessionKey,
    all: &mut [Wanted],
) -> Vec<(Arc<Source>, Refusal)> {
    let mut refused = Vec::new();
    let Some(client) = Shard::enter(shard).feeder().client(key) else {
        return refused;
    };
    for wanted in all {
        let task = Task::new(shard.clone(), client.clone(), wanted, Arc::default());
        match task.place_for_suback(wanted.granted).await {
            Some(Err(refusal)) => refused.push((wanted.source.clone(), refusal)),
            placed => wanted.placed = placed.and_then(Result::ok),
        }
    }
    refused
}

impl Feeder<'_> {
    fn client(&self, key: SessionKey) -> Option<Client> {
        let entry = self.deliverer.sessions.get(key)?;
        Some(Client {
            key,
            id: entry.client_id.clone(),
            connection: entry.connection.as_ref()?.id,
            claim: Claim {
                session: entry.id(),
                epoch: entry.ownership.epoch(),
            },
            is_persistent: entry.cursor.is_some(),
        })
    }

    fn is_subscribed(&self, client: &Client, source: &Source) -> bool {
        let table = self.deliverer.engine.store.table().read();
        let session = table.session(&client.id);
        session.is_some_and(|it| it.is_subscribed(&source.filter, source.group()))
    }

    /// Starts a reader, or gives new options to one that runs. Returns `false` beyond [`READERS_MAX`].
    pub fn start(&mut self, key: SessionKey, mut wanted: Wanted) -> bool {
        // An UNSUBSCRIBE may have overtaken the placing.
        let client = self.client(key);
        let Some(client) = client.filter(|it| self.is_subscribed(it, &wanted.source)) else {
            return true;
        };
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return true;
        };
        let new = || Box::new(StreamReaders::new(client.claim));
        let readers = entry.stream_readers.get_or_insert_with(new);
        let goes_on = wanted.source.group().is_some() || wanted.start.is_empty();
        if let Some(known) = readers
            .find(&wanted.source)
            .filter(|known| goes_on && known.is_running())
        {
            known.granted = wanted.granted;
            return true;
        }
        readers.remove_rival(&wanted.source, self.deliverer.records);
        if readers.count() >= READERS_MAX && readers.find(&wanted.source).is_none() {
            return false;
        }
        // The session has this subscription, so a node that is beyond its limit must run the task too.
        wanted.memory.set(wanted.source.task_bytes());
        let stopped = readers.add(wanted.source.clone(), wanted.granted);
        let signals = readers.signals.clone();
        self.deliverer.me.spawn(|shard| async move {
            let task = Task::new(shard, client, &wanted, signals);
            tokio::select! {
                biased;
                _ = stopped => {}
                () = task.run(wanted.placed) => {}
            }
            drop(wanted);
        });
        true
    }

    /// Starts the readers of a persistent session for its new connection.
    pub fn resume(&mut self, key: SessionKey) {
        let entry = self.deliverer.sessions.get(key);
        if entry.is_some_and(|entry| entry.cursor.is_some()) {
            self.start_subscribed(key, |_| true);
        }
    }

    /// Starts the readers of those subscriptions in the table that `is_selected` accepts.
    pub fn start_subscribed(&mut self, key: SessionKey, is_selected: impl Fn(&Source) -> bool) {
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return;
        };
        let table = self.deliverer.engine.store.table().read();
        if table.streams_version() == 0 {
            return;
        }
        let subscriptions = table.subscriptions_of(&entry.client_id);
        let all = Vec::from_iter(subscriptions.filter_map(|it| {
            let start = StreamFilter::parse(&it.filter)?.ok()?.start;
            let share = it.share().map_or("", |share| &**share);
            Some(Wanted {
                source: Arc::new(Source::new(share, &it.filter).filter(&is_selected)?),
                granted: Granted {
                    options: SubscriptionOptions::from_byte(Version::V5, it.options).ok()?,
                    id: SubscriptionIdentifier::new(it.id),
                },
                start: start.unwrap_or_default().to_owned(),
                placed: None,
                memory: self.deliverer.engine.streaming.readers.tasks.holding(),
            })
        }));
        drop(table);
        for wanted in all {
            self.start(key, wanted);
        }
    }

    /// Stops the reader of a suspended subscription. Its position stays until the leader sees the subscription end.
    pub fn pause(&mut self, key: SessionKey, source: &Source) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let Some(readers) = &mut entry.stream_readers else {
            return;
        };
        // The jobs return to their group, so their unsent copies leave the queue.
        if let (Some(cursor), Some(reader)) = (&mut entry.cursor, readers.find(source)) {
            let unsent = reader
                .jobs
                .forget_unsent(std::slice::from_ref(&(0..u64::MAX)), cursor.read_upto);
            cursor.withdraw(key, &unsent, self.deliverer.records);
        }
        readers.remove(source, self.deliverer.records);
    }

    /// Ends the reader of a subscription that the table has removed. A group keeps its position.
    pub fn stop(&mut self, key: SessionKey, source: &Source) {
        let entry = self.deliverer.sessions.get_mut(key);
        let readers = entry.and_then(|entry| entry.stream_readers.as_mut());
        if !readers.is_some_and(|readers| readers.let_finish(source)) {
            self.pause(key, source);
        }
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let table = self.deliverer.engine.store.table();
        let stream = table.read().stream_read_by(&source.filter);
        if let (Some(stream), Some(cursor), None) = (stream, &entry.cursor, source.group()) {
            let reader = source.key(cursor.claim.session);
            let ended = StreamRecord::ReaderEnded { stream, reader };
            self.deliverer.records.push(&Record::Stream(ended));
        }
        self.deliverer.output.wake();
    }
}
