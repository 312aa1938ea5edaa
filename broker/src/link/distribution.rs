//! Gives each shard the publications of a peer that it has subscribers for.

use super::progress::{BatchGate, Progress};
use crate::{
    engine::Engine,
    ids::{ShardId, shard_of},
    router::{ShardSet, TopicCache},
    shard::event_loop::visit::Budget,
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{FrameError, FrameSeries},
};
use raftmq_proto::v1;
use std::sync::Arc;

/// The distribution of one stream.
pub(super) struct Distribution {
    engine: Arc<Engine>,
    progress: Arc<Progress>,
    topics: TopicCache<ShardSet>,
    /// The frames for each shard. Empty between two calls.
    parts: Vec<Vec<u8>>,
}

impl Distribution {
    pub fn new(engine: Arc<Engine>, progress: Arc<Progress>) -> Distribution {
        Distribution {
            topics: TopicCache::new(engine.store.table().clone()),
            parts: vec![Vec::new(); engine.mailboxes.len()],
            engine,
            progress,
        }
    }

    /// Passes on consecutive batches with one `routed_at` together, so that they share the writes to their subscribers.
    ///
    /// # Errors
    /// A frame is damaged. No shard has got anything then, and the stream must end.
    pub fn distribute(&mut self, batches: &[v1::LinkBatch]) -> Result<(), FrameError> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Ok(());
        };
        let bytes = batches.iter().map(|batch| batch.frames.len()).sum();
        let mut qos = QoS::AtMostOnce;
        for batch in batches {
            qos = qos.max(self.sort(&batch.frames, bytes)?);
        }
        self.progress.arrived(last.seq, bytes, qos);
        let count = self.parts.iter().filter(|part| !part.is_empty()).count();
        if count == 0 {
            self.progress.taken(first.seq..=last.seq);
            return Ok(());
        }
        let gate = BatchGate::new(&self.progress, first.seq..=last.seq, count);
        let mut budget = Budget::default();
        for (mailbox, frames) in self.engine.mailboxes.iter().zip(&mut self.parts) {
            if !frames.is_empty() {
                mailbox.deliver(frames, first.routed_at, Some(&gate), &mut budget);
            }
        }
        Ok(())
    }

    /// Appends each frame to the parts of its shards, and returns the highest QoS. All frames have `total_bytes`.
    fn sort(&mut self, mut rest: &[u8], total_bytes: usize) -> Result<QoS, FrameError> {
        let (shards, resolver) = (self.parts.len(), self.engine.resolver());
        let (mut qos, mut series) = (QoS::AtMostOnce, FrameSeries::default());
        let mut append = |shard: ShardId, frame: &[u8]| {
            let part = &mut self.parts[shard.index()];
            if part.is_empty() {
                part.reserve(frame.len().max(total_bytes / shards));
            }
            part.extend_from_slice(frame);
        };
        while !rest.is_empty() {
            let (publication, behind) = series.parse(rest)?;
            let frame = &rest[..rest.len() - behind.len()];
            (rest, qos) = (behind, qos.max(publication.qos));
            if let Some(target) = publication.target {
                append(shard_of(target.client_id, shards), frame);
                continue;
            }
            let topic = publication.topic;
            let resolved;
            let wanted = match self.topics.get(topic) {
                Some(cached) => cached,
                None => {
                    resolved =
                        (self.topics).resolve(topic, |table| resolver.local_shards(table, topic));
                    &resolved
                }
            };
            for shard in wanted.iter() {
                append(shard, frame);
            }
        }
        Ok(qos)
    }
}
