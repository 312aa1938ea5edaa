//! QoS 1 and 2 messages for very many queues. Their record names no such queue, and the leader distributes them in slices.
//!
//! The acknowledgement waits for the last slice. So a subscription that begins or ends after it has no effect on the
//! message. The shard reads no further PUBLISH of the client meanwhile, which makes publishers take turns.

use crate::{
    access::receivers::permitted,
    node::{
        ids::{AckId, topic_key},
        router::queued_addressees_of,
    },
    session::entries::SessionKey,
    shard::{
        Shard, ShardRef,
        publish::{Publishing, pending_acks::Condition, route::Route},
    },
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::queues::{Queues, Source, Target};
use std::time::Duration;

/// The interval at which a shard with an open broadcast reads its progress: about the time of one slice.
const POLL: Duration = Duration::from_millis(5);

/// A broadcast, as one condition of a pending acknowledgement.
struct Open {
    ack: AckId,
    client: Option<SessionKey>,
    /// Its number in the queues, or a later one. `None` until the other conditions are resolved.
    number: Option<u64>,
    /// Its own number, if nobody has taken the message before the slices.
    undecided: Option<u64>,
}

/// The unacknowledged broadcasts of a shard: one for each client, and those of requests. A task runs while there is any.
#[derive(Default)]
pub(crate) struct OpenBroadcasts(Vec<Open>);

impl OpenBroadcasts {
    /// Whether the next PUBLISH of this client must wait.
    #[inline]
    pub fn has_one_of(&self, key: SessionKey) -> bool {
        self.0.iter().any(|open| open.client == Some(key))
    }
}

impl Publishing<'_> {
    /// If the route is that of a broadcast, adds its condition to `ack`, and returns the first target of its record.
    /// The caller must add the record as a condition, too.
    #[inline(always)]
    pub(super) fn begin_broadcast(&mut self, route: &Route, ack: AckId) -> Option<Target<'static>> {
        route.is_broadcast().then(|| self.open_broadcast(ack))
    }

    #[cold]
    fn open_broadcast(&mut self, ack: AckId) -> Target<'static> {
        if self.broadcasts.0.is_empty() {
            self.deliverer.me.spawn(follow_broadcasts);
        }
        self.pending_acks.add_condition(ack);
        self.broadcasts.0.push(Open {
            ack,
            client: self.pending_acks.client_of(ack),
            number: None,
            undecided: None,
        });
        Target::subscribers(self.routes.routed_at())
    }

    /// Resolves the condition of a broadcast's record. The slices will tell whether anybody gets the message.
    #[cold]
    pub(crate) fn record_undecided(&mut self, ack: AckId, number: u64) {
        if let Some(open) = self.broadcasts.0.iter_mut().find(|open| open.ack == ack) {
            open.undecided = Some(number);
        }
        self.resolve_condition(ack, Condition::Met);
    }

    /// The source of a message from the HTTP API or a connector. It must not overtake a broadcast on its topic, which
    /// may have lost subscribers since.
    pub(super) fn source_without_client(
        &self,
        publication: &Publication<'_>,
        route: &Route,
    ) -> Source {
        match route.is_broadcast() || !self.broadcasts.0.is_empty() {
            true => Source::Ordinary {
                client: topic_key(publication.topic),
                epoch: 0,
            },
            false => Source::Unchecked,
        }
    }

    /// Whether the queue of a subscriber refuses a broadcast. Few queues are full, so the search begins with them.
    pub(super) fn is_broadcast_refused(
        &self,
        publication: &Publication<'_>,
        queues: &Queues,
    ) -> bool {
        let (engine, topic) = (self.engine, publication.topic);
        let (bytes, now_ms) = (publication.payload.len() as u64, self.clock.steady_ms());
        let mut full = queues
            .iter()
            .filter(|(_, queue)| queues.refuses(queue, bytes, now_ms));
        full.any(|(session, queue)| {
            let found =
                queued_addressees_of(&engine.store.table().read(), topic, queue.client_id());
            let readers = permitted(engine, self.extensions, topic, found);
            readers.iter().any(|one| one.recipient.session == session)
        })
    }

    /// Answers the publishers whose broadcasts are complete, or have failed. Returns whether any is still open.
    fn settle_broadcasts(&mut self) -> bool {
        let (queues, acks) = (self.engine.store.queues().read(), &*self.pending_acks);
        let settled =
            self.broadcasts
                .0
                .extract_if(.., |open| match acks.outcome_but_one(open.ack) {
                    Some(Condition::Met) => {
                        queues.is_distributed(*open.number.get_or_insert(queues.last_broadcast()))
                    }
                    Some(Condition::Refused | Condition::Unknown) => true,
                    None => false,
                });
        let is_dropped = |open: &Open| open.undecided.is_some_and(|it| queues.is_dropped(it));
        let settled = Vec::from_iter(settled.map(|open| (open.ack, is_dropped(&open))));
        drop(queues);
        for (ack, is_dropped) in settled {
            if is_dropped {
                self.record_dropped(ack);
            } else {
                self.record_taken(ack);
            }
        }
        !self.broadcasts.0.is_empty()
    }
}

async fn follow_broadcasts(shard: ShardRef) {
    loop {
        tokio::time::sleep(POLL).await;
        if !Shard::enter(&shard).publishing().settle_broadcasts() {
            return;
        }
    }
}
