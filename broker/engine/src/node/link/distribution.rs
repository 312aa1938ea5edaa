//! Gives each shard the publications of a peer that it has subscribers for.
//!
//! The messages of a client that has moved to another node meanwhile are dropped. They could otherwise follow the
//! messages of its next connection (G6).

use super::{
    host::Host,
    progress::{BatchGate, Progress},
};
use crate::node::{
    ids::{ShardId, shard_of},
    router::{CacheOwner, Resolver, ShardSet, TopicCache},
    visit_budget::{Budget, PlaceInTurn, VISITING_PAYLOAD_BYTES},
};
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::publication::{FrameError, FrameSeries, Origin, Publication};
use raftmq_proto::v1;
use std::sync::{Arc, atomic::Ordering};

/// The distribution of one stream.
pub(super) struct Distribution {
    host: Arc<Host>,
    progress: Arc<Progress>,
    topics: TopicCache<ShardSet>,
    /// The frames for each shard. Empty between two calls.
    parts: Vec<Vec<u8>>,
    /// For each shard: whether it has got large publications ahead of its part, without a copy.
    places: Vec<PlaceInTurn>,
    /// The log index at which a life of this process began, once it has had one.
    up_at: Option<u64>,
}

/// The batches of one call of [`Distribution::distribute`].
struct Run<'b> {
    batches: &'b [v1::LinkBatch],
    bytes: usize,
    routed_at: u64,
    budget: Budget,
    is_intact: Option<bool>,
}

impl Run<'_> {
    /// Whether all frames can be read. Otherwise the peer repeats them, so none may be delivered.
    fn is_intact(&mut self) -> bool {
        *self.is_intact.get_or_insert_with(|| {
            self.batches.iter().all(|batch| {
                let mut series = FrameSeries::default();
                let mut rest = &batch.frames[..];
                while let Ok((_, behind)) = series.parse(rest) {
                    rest = behind;
                }
                rest.is_empty()
            })
        })
    }
}

impl Distribution {
    pub fn new(host: Arc<Host>, progress: Arc<Progress>) -> Distribution {
        let table = host.store.table().clone();
        // A cluster usually grows to three nodes.
        let owner = CacheOwner::Link(host.store.members().len().max(3) - 1);
        Distribution {
            topics: TopicCache::new(table, host.budget.of(Part::Caches), owner),
            parts: vec![Vec::new(); host.links.inboxes.len()],
            places: vec![PlaceInTurn::First; host.links.inboxes.len()],
            host,
            progress,
            up_at: None,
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
        let mut run = Run {
            batches,
            bytes: batches.iter().map(|batch| batch.frames.len()).sum(),
            routed_at: self.routed_at(first),
            budget: Budget::default(),
            is_intact: None,
        };
        for batch in batches {
            let timely;
            let may_be_late = batch.owned_at > 0 && self.host.moves.has_any_after(batch.owned_at);
            let frames = match may_be_late {
                true => {
                    timely = self.drop_late(batch)?;
                    &timely[..]
                }
                false => &batch.frames,
            };
            self.sort(frames, &mut run)?;
        }
        for (shard, place) in self.places.iter_mut().enumerate() {
            if std::mem::replace(place, PlaceInTurn::First) == PlaceInTurn::Further
                && self.parts[shard].is_empty()
            {
                self.host.links.inboxes[shard].flush(&mut run.budget);
            }
        }
        let count = self.parts.iter().filter(|part| !part.is_empty()).count();
        if count == 0 {
            self.progress.taken(first.seq..=last.seq);
            return Ok(());
        }
        let gate = BatchGate::new(&self.progress, first.seq..=last.seq, count);
        for (inbox, frames) in self.host.links.inboxes.iter().zip(&mut self.parts) {
            if !frames.is_empty() {
                inbox.deliver(frames, run.routed_at, Some(&gate), &mut run.budget);
            }
        }
        Ok(())
    }

    /// A sender that has not noticed this node's restart repeats batches that the earlier process may have delivered.
    /// With 0 they are older than every session, so no offline one keeps their QoS 0 messages a second time.
    fn routed_at(&mut self, batch: &v1::LinkBatch) -> u64 {
        if self.up_at.is_none() {
            self.up_at = self.host.store.queues().life_began_at();
        }
        match self.up_at.is_some_and(|up_at| up_at <= batch.routed_at) {
            true => batch.routed_at,
            false => 0,
        }
    }

    /// The frames of a batch without those of clients that have left its sender.
    #[cold]
    fn drop_late(&self, batch: &v1::LinkBatch) -> Result<Vec<u8>, FrameError> {
        let (mut timely, mut late) = (Vec::with_capacity(batch.frames.len()), Vec::new());
        let (mut rest, mut series) = (&batch.frames[..], FrameSeries::default());
        while !rest.is_empty() {
            let (publication, behind) = series.parse(rest)?;
            let frame = &rest[..rest.len() - behind.len()];
            rest = behind;
            let moved_at = match publication.origin {
                Origin::Client | Origin::Bridge => self.host.moves.moved_at(publication.publisher),
                _ => 0,
            };
            if moved_at > batch.owned_at {
                self.progress
                    .dropped_for
                    .fetch_max(moved_at, Ordering::AcqRel);
                late.extend_from_slice(frame);
            } else {
                timely.extend_from_slice(frame);
            }
        }
        if !late.is_empty() {
            self.host.links.inboxes[0].lose_late(late);
        }
        Ok(timely)
    }

    /// Appends each frame to the parts of its shards, or delivers a large one at once.
    fn sort(&mut self, mut rest: &[u8], run: &mut Run<'_>) -> Result<(), FrameError> {
        let (node, shards) = (self.host.node_id.into(), self.parts.len());
        let resolver = Resolver { node, shards };
        let mut series = FrameSeries::default();
        let mut append = |shard: ShardId, frame: &[u8], publication: &Publication<'_>| {
            let part = &mut self.parts[shard.index()];
            if part.is_empty() {
                let inbox = &self.host.links.inboxes[shard.index()];
                let place = &mut self.places[shard.index()];
                if publication.payload.len() >= VISITING_PAYLOAD_BYTES
                    && run.is_intact()
                    && inbox.deliver_in_place(publication, run.routed_at, *place, &mut run.budget)
                {
                    *place = PlaceInTurn::Further;
                    return;
                }
                part.reserve(frame.len().max(run.bytes / shards));
            }
            part.extend_from_slice(frame);
        };
        while !rest.is_empty() {
            let (publication, behind) = series.parse(rest)?;
            let frame = &rest[..rest.len() - behind.len()];
            rest = behind;
            if let Some(target) = publication.target {
                append(shard_of(target.client_id, shards), frame, &publication);
                continue;
            }
            let topic = publication.topic;
            let resolved;
            let wanted = match self.topics.get(topic) {
                Some(cached) => cached,
                None => {
                    resolved = (self.topics)
                        .resolve(topic, |table, _, _| resolver.local_shards(table, topic));
                    &resolved
                }
            };
            for shard in wanted.iter() {
                append(shard, frame, &publication);
            }
        }
        Ok(())
    }
}
