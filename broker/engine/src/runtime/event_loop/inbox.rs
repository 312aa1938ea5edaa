//! What links and queues send to a shard. It arrives by a visit, or else by mail.

use crate::node::{
    link::{self, BatchGate},
    mailbox::{Mail, Mailbox},
    queue_news::{self, News},
    visit_budget::{BYTES_OF_DELIVERY, Budget, PlaceInTurn, take},
};
use futures::{FutureExt, future::BoxFuture};
use raftmq_mqtt::publication::Publication;
use raftmq_store::queues::Message;
use std::sync::Arc;

/// A sender reuses a buffer of frames up to this capacity.
const KEPT_BYTES_MAX: usize = 64 << 10;

impl link::Inbox for Mailbox {
    fn deliver(
        &self,
        frames: &mut Vec<u8>,
        routed_at: u64,
        gate: Option<&Arc<BatchGate>>,
        budget: &mut Budget,
    ) {
        let visited = self.visit(budget, |shard, budget| {
            shard.forwarded().deliver_frames(frames, routed_at, budget)
        });
        frames.drain(..visited.unwrap_or(0));
        if !frames.is_empty() {
            return self.put(Mail::Publications {
                frames: std::mem::take(frames),
                routed_at,
                gate: gate.cloned(),
            });
        }
        if frames.capacity() > KEPT_BYTES_MAX {
            *frames = Vec::new();
        }
        if let Some(gate) = gate {
            gate.taken();
        }
    }

    fn deliver_in_place(
        &self,
        publication: &Publication<'_>,
        routed_at: u64,
        place: PlaceInTurn,
        budget: &mut Budget,
    ) -> bool {
        self.try_deliver(publication, routed_at, place, budget)
    }

    fn flush(&self, budget: &mut Budget) {
        self.end_turn(budget);
    }

    fn confirm(&self, count: usize, budget: &mut Budget) {
        let is_visited = take(&mut budget.deliveries, count)
            && self
                .visit(budget, |shard, _| shard.publishing().links_acknowledged())
                .is_some();
        if !is_visited {
            self.put(Mail::LinksAcknowledged);
        }
    }

    fn release_publishers(&self) {
        self.put(Mail::LinksAcknowledged);
    }

    fn lose_late(&self, frames: Vec<u8>) {
        self.put(Mail::Late(frames));
    }

    fn caught_up(&self) -> BoxFuture<'_, ()> {
        self.ask(|_| ()).map(drop).boxed()
    }
}

impl queue_news::Inbox for Mailbox {
    fn notify(&self, news: Box<News>, budget: &mut Budget) {
        let (count, bytes) = news.queued;
        let has_only_deliveries =
            news.passed.is_empty() && news.lost.is_empty() && news.offline.is_empty();
        let is_visited = has_only_deliveries
            && news.sendable.len() <= budget.writes
            && take(&mut budget.deliveries, count + bytes / BYTES_OF_DELIVERY)
            && self
                .visit(budget, |shard, _| shard.queues_changed(&news))
                .is_some();
        if !is_visited {
            self.put(Mail::Queues(news));
        }
    }

    fn lose_unaddressed(&self, messages: Vec<Message>) {
        self.put(Mail::Unaddressed(messages));
    }
}
