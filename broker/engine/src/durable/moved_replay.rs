//! Puts the unsent retained messages of a persistent session into its replicated queue, after the session has moved to
//! another node. That node knows nothing of the replay. The search can take many turns, so it outlives the session entry.

use crate::{
    session::{
        entries::SessionKey,
        output::turn_budget::Deferred,
        replay::{MovedReplay, Next, Replay, replayed},
    },
    shard::deliver::{Deliverer, enqueue::propose},
};
use raftmq_mqtt::{
    budget::Part,
    codec::QoS,
    publication::Stored,
    session::{Delivery, QueuedQos0},
};
use raftmq_proto::v1;
use raftmq_store::queues::Source;
use raftmq_telemetry::counters::{LossReason, Metric};

impl Deliverer<'_> {
    /// Takes over the replay of a session that leaves this node.
    pub(crate) fn enqueue_unsent_retained(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let Some(replay) = entry.replay.take().filter(|_| entry.cursor.is_some()) else {
            return;
        };
        let limits = self.engine.settings.outbound_limits_of(&entry.client_id);
        let moved = Box::new(MovedReplay {
            replay,
            client_id: entry.client_id.clone(),
            session: entry.id(),
            read_filter: entry.read_filter.take(),
            keeps_qos_0: limits.queue_qos_0 != QueuedQos0::Dropped,
            room: limits.queue_messages_max as usize,
            memory: self.engine.budget.of(Part::Sessions).holding(),
        });
        self.continue_moved(moved);
    }

    pub(crate) fn continue_moved(&mut self, mut moved: Box<MovedReplay>) {
        while moved.room > 0 {
            let table = self.engine.store.table().read();
            let session = table.session(&moved.client_id);
            let Some(session) = session.filter(|session| session.id == moved.session) else {
                return;
            };
            let next = moved.replay.next(&table, &mut self.output.turn);
            let is_subscribed = moved
                .replay
                .first()
                .is_some_and(|first| session.is_subscribed(&first.filter, None));
            drop(table);
            match next {
                Next::Message(message) if is_subscribed => self.enqueue_moved(&mut moved, &message),
                Next::Message(_) => {}
                Next::Later => {
                    let bytes =
                        size_of::<MovedReplay>() + size_of::<Replay>() + moved.replay.heap_bytes();
                    moved.memory.set(bytes as u64);
                    return self.output.turn.defer(Deferred::Moved(moved));
                }
                Next::Nothing => return,
            }
        }
    }

    fn enqueue_moved(&mut self, moved: &mut MovedReplay, message: &v1::Message) {
        let now_ms = self.clock.steady_ms();
        // This node sees no more live messages of the session, so the table can be ahead of those that it remembers.
        let newer = moved.replay.newer(&message.topic, now_ms);
        let newer = newer.filter(|newer| newer.kept_at_ms() >= message.received_at_ms);
        let Some((publication, request)) =
            replayed(message, newer.as_ref()).zip(moved.replay.first())
        else {
            return;
        };
        if moved
            .read_filter
            .as_ref()
            .is_some_and(|filter| !filter.allows(publication.topic))
        {
            return self.counters.add(Metric::MessagesWithheld, 1);
        }
        moved.room -= 1;
        self.counters.add(Metric::MessagesPublishRetain, 1);
        let delivery = Delivery {
            qos: request.qos.min(publication.qos),
            retain: true,
            subscription_ids: &request.ids,
        };
        if delivery.qos == QoS::AtMostOnce && !moved.keeps_qos_0 {
            return self.count_loss(
                &moved.client_id,
                Some(publication.topic),
                LossReason::Offline,
                1,
            );
        }
        let stored = Stored::new(&publication, now_ms);
        propose(
            moved.session,
            Source::Unchecked,
            &stored,
            delivery,
            self.records,
        );
        self.output.turn.charge_staged(stored.frame().len());
        self.output.wake();
    }
}
