//! The bookings of a group that keeps the order of each key.
//!
//! The state decides which member gets a key, but it reads no file. So a member that finds too few jobs reads the next
//! topics, and records their lanes together with its booking.

use super::{
    group::JOBS_MAX,
    task::{POLL, Stop, Task},
};
use crate::streams::lines::Line;
use raftmq_mqtt::{publication::FrameSeries, topic};
use raftmq_store::{
    Batch, ReadLimits, StreamReadError,
    queues::Queues,
    streams::{
        GroupChange, KeyOrder, Reader, Stream, StreamId, StreamRecord, Taker, Unkeyed, encode_keyed,
    },
};

/// The most messages whose lanes one record has.
const KEYED: ReadLimits = ReadLimits {
    messages: 1_024,
    bytes: 1 << 20,
};

/// The state of an ordered group, as one member sees it.
#[derive(Clone, Copy)]
pub(super) struct KeyOffer {
    order: KeyOrder,
    taker: Taker,
    /// The jobs that have a lane and no holder.
    pub waiting: u64,
    /// The part of these that this member would get.
    offered: u64,
    /// About the part that all members would get.
    pub available: u64,
    pub unkeyed: Option<Unkeyed>,
}

impl KeyOffer {
    pub fn new(queues: &Queues, (stream, group): (&Stream, &Reader), taker: Taker) -> KeyOffer {
        let waiting = group.keyed_waiting();
        let offered = match waiting {
            0 => 0,
            _ => group.offer_in_order(taker, JOBS_MAX as u64),
        };
        KeyOffer {
            order: group.rules().order,
            taker,
            waiting,
            offered,
            available: waiting.min(offered * u64::from(taker.members)),
            unkeyed: group.unkeyed(queues, stream),
        }
    }
}

impl Task {
    /// Stages the lanes of further jobs if the member needs them. Returns the record that books up to `count` jobs.
    pub(super) async fn prepare_in_order(
        &self,
        stream: StreamId,
        line: &Line,
        keys: KeyOffer,
        count: u64,
    ) -> Result<StreamRecord<'_>, Stop> {
        let claim = self.client.claim;
        let reader = self.source.key(claim.session);
        if let Some(unkeyed) = keys.unkeyed.filter(|_| keys.offered < count.max(1)) {
            let wanted = line.interest.wanted_from(unkeyed.from);
            let batch = self.read_topics(stream, wanted, unkeyed.count_max).await?;
            let keyed = GroupChange::Keyed {
                order: keys.order,
                from: unkeyed.from,
                upto: batch.next,
                jobs: &self.lanes_in(&batch, keys.order),
            };
            if unkeyed.from < batch.next {
                let record = StreamRecord::Group {
                    stream,
                    reader,
                    change: keyed,
                };
                // The booking that follows waits for both records.
                drop(self.turn(|feeder| Some(feeder.stage(record)))?);
            }
        }
        let taker = keys.taker;
        let change = GroupChange::TakenInOrder { taker, count };
        Ok(StreamRecord::Group {
            stream,
            reader,
            change,
        })
    }

    /// The batch is empty if the stream has no such message yet, or its file awaits a repair.
    async fn read_topics(
        &self,
        stream: StreamId,
        from: u64,
        count_max: usize,
    ) -> Result<Batch, Stop> {
        let nothing = Batch {
            next: from,
            ..Batch::default()
        };
        let end = self
            .engine
            .store
            .queues()
            .read()
            .stream(stream)
            .map(Stream::next);
        if end.is_none_or(|end| from >= end) {
            return Ok(nothing);
        }
        self.files().wait_for(stream, from).await?;
        let limits = ReadLimits {
            messages: KEYED.messages.min(count_max),
            ..KEYED
        };
        match self.files().read(stream, from, limits).await {
            Err(StreamReadError::Unavailable(why)) => {
                self.warn_unreadable(&why);
                tokio::time::sleep(POLL).await;
                Ok(nothing)
            }
            read => Ok(read?),
        }
    }

    /// A damaged frame is no job, as for any reader.
    fn lanes_in(&self, batch: &Batch, order: KeyOrder) -> Vec<[u8; 10]> {
        let filter = &*self.source.topics;
        let mut frames = FrameSeries::default();
        let jobs = batch.entries.iter().filter_map(|stored| {
            let (message, _) = frames.parse(&stored.frame).ok()?;
            let is_job = filter.is_empty() || topic::matches(filter, message.topic);
            is_job.then(|| encode_keyed(stored.sequence, order.lane_of(message.topic)))
        });
        jobs.collect()
    }
}
