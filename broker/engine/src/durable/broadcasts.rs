//! The task that names the receivers of broadcasts, one slice in each record. Only the leader of the queues works. The
//! position is part of the state, so a new leader continues there, and two leaders do no harm.

use crate::{
    access::receivers::permitted,
    node::{engine::Engine, router::BroadcastSlice, stored::publication_in},
};
use raftmq_platform::clock::until_tick;
use raftmq_store::{
    Store, Urgency,
    queues::{Message, Queues, Record, Records},
    table::Table,
};
use std::{sync::Arc, time::Duration};
use tokio::sync::Notify;

/// The pause while a broadcast waits and this node cannot distribute it. A small part of an election.
const WAITING_PAUSE: Duration = Duration::from_millis(20);
/// The pause without a broadcast. One that arrives in a snapshot, or before the node is up, wakes nobody.
const IDLE_PAUSE: Duration = Duration::from_millis(500);

/// A copy of [`Queues::next_slice`], so that the queues are not locked while the table is read.
pub(super) struct Step {
    number: u64,
    message: Message,
    routed_at: Option<u64>,
    after: Box<str>,
}

impl Step {
    pub fn next(queues: &Queues) -> Option<Step> {
        queues.next_slice().map(|next| Step {
            number: next.number,
            message: next.message.clone(),
            routed_at: next.routed_at,
            after: next.after.into(),
        })
    }

    /// The receivers. A message that has named its own gets an empty last slice.
    pub fn find(&self, table: &Table) -> BroadcastSlice {
        match self.routed_at.zip(publication_in(&self.message)) {
            Some((routed_at, publication)) => {
                BroadcastSlice::find(table, publication.topic, routed_at, &self.after)
            }
            None => BroadcastSlice {
                subscribers: Vec::new(),
                upto: None,
            },
        }
    }

    pub fn record(&self, slice: BroadcastSlice) -> Records {
        let (mut records, mut targets) = (Records::default(), Vec::new());
        if let Some(publication) = publication_in(&self.message) {
            for subscriber in &slice.subscribers {
                subscriber.append_target(&publication, &mut targets);
            }
        }
        records.push(&Record::Distributed {
            number: self.number,
            after: &self.after,
            upto: slice.upto.as_deref().unwrap_or_default(),
            targets: &targets,
        });
        records
    }

    /// The record, if this node leads and its table is recent enough. With the lease, the table has each subscription
    /// that was acknowledged before the message arrived (G2). It must also have all that the publisher's node has seen,
    /// because those subscribers may have read the retained messages already.
    fn record_of_leader(&self, engine: &Engine) -> Option<Records> {
        if !engine.store.queues().leads() || !engine.lease.is_held() {
            return None;
        }
        let table = engine.store.table().read();
        if self.routed_at > Some(table.applied_index()) {
            return None;
        }
        let mut slice = self.find(&table);
        drop(table);
        let (topic, extensions) = (
            publication_in(&self.message).map_or("", |publication| publication.topic),
            engine.extensions.current(),
        );
        let found = slice.subscribers.len();
        slice.subscribers = permitted(engine, &extensions, topic, slice.subscribers);
        let withheld = (found - slice.subscribers.len()) as u64;
        engine.counters.add(
            raftmq_telemetry::counters::Metric::MessagesWithheld,
            withheld,
        );
        Some(self.record(slice))
    }
}

/// Runs until the node has ended. One slice is in flight, so the records of clients never wait for more than one.
pub(crate) async fn run(engine: Arc<Engine>, begun: Arc<Notify>) {
    let log = engine.store.queues();
    while !*engine.ended.borrow() {
        let Some(step) = Step::next(&log.read()) else {
            let _ = tokio::time::timeout(until_tick(IDLE_PAUSE), begun.notified()).await;
            continue;
        };
        if let Some(records) = step.record_of_leader(&engine)
            && log
                .proposer()
                .propose(records, Urgency::Awaited)
                .await
                .is_ok()
        {
            continue;
        }
        tokio::time::sleep(WAITING_PAUSE).await;
    }
}

/// Waits until the broadcasts that this node has stored so far are in all their queues.
pub async fn await_broadcasts(store: &Store) {
    let last = store.queues().read().last_broadcast();
    while !store.queues().read().is_distributed(last) {
        tokio::time::sleep(WAITING_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        durable::forwarding::carry_all,
        node::router::testing::{Cluster, message},
    };
    use raftmq_proto::{v1, v1::op::Kind};
    use raftmq_store::table::BroadcastSizes;

    /// [MQTT-3.3.4-2], [MQTT-3.3.4-3]
    #[test]
    fn a_broadcast_reaches_each_older_session_once_with_its_merged_options() {
        let mut cluster = Cluster::up().formed();
        cluster.table.set_broadcast_sizes(BroadcastSizes {
            subscriptions_min: 1,
            slice: 1,
        });
        let [a, b] = ["a", "b"].map(|client_id| cluster.connect(1, client_id, 60));
        cluster.subscribe("a", "t", 1, 0);
        cluster.subscribe("b", "t", 2, 5);
        cluster.subscribe("b", "#", 0, 6);
        let dying = v1::ClaimSession {
            client_id: "publisher".into(),
            node_id: 2,
            will: Some(v1::Will {
                message: Some(message(2)),
                delay_seconds: 0,
            }),
            ..Default::default()
        };
        cluster.run(2, Kind::ClaimSession(dying));
        cluster.lose_node_2();
        let young = cluster.connect(1, "young", 60);
        cluster.subscribe("young", "t", 1, 0);
        carry_all(&cluster.table, &mut cluster.queues, &mut ()).expect("valid records");
        assert_eq!(cluster.queues.last_broadcast(), 1);
        let queued = [a, b, young].map(|claim| {
            let deliveries = cluster
                .queues
                .queue(claim.session)
                .expect("a queue")
                .after(0);
            Vec::from_iter(deliveries.map(|it| (it.options().qos, it.options().packed_ids.len())))
        });
        assert_eq!(queued, [vec![(1, 0)], vec![(2, 2)], vec![]]);
    }
}
