//! QoS 0 deliveries for the offline subscribers that the route of a crowded topic leaves out.
//!
//! Usually they are only counted as dropped. If their queues keep the message, or a plugin hears of each loss, a task
//! *sweeps* the subscribers in slices. Messages take turns, which keeps their order.

use super::{Deliverer, subscriber::passed_to};
use crate::{
    node::{
        ids::shard_of,
        router::{Addressee, BroadcastSlice},
    },
    scheduler,
    shard::{Shard, ShardRef},
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    session::QueuedQos0,
};
use raftmq_plugin_api::NoticeKind;
use raftmq_store::{
    queues::{Path, Source, Target},
    table::{Epoch, NodeId, Selection},
};
use raftmq_telemetry::{clock::steady_ms, counters::LossReason, log_limit::LogLimit};
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The limit of a shard's sweeps. A sweep also counts a byte for each absent subscriber, which bounds their delay.
const SWEEPS_BYTES_MAX: usize = 16 << 20;

/// About the time of one commit.
const TABLE_POLL: Duration = Duration::from_millis(5);

static OVERFLOWED: LogLimit = LogLimit::new(1);

/// The subscriptions that get a message of this QoS without the record of its publisher.
pub(crate) fn lists_for(qos: QoS) -> Selection {
    match qos {
        QoS::AtMostOnce => Selection::All,
        _ => Selection::Direct,
    }
}

/// The client identifiers of the subscribers that a shard serves at once, ascending.
#[derive(Clone)]
pub(crate) struct Present(Arc<[Arc<str>]>);

impl Present {
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.0)
    }

    fn has(&self, client_id: &str) -> bool {
        self.0.binary_search_by(|it| (**it).cmp(client_id)).is_ok()
    }
}

impl FromIterator<Arc<str>> for Present {
    fn from_iter<I: IntoIterator<Item = Arc<str>>>(client_ids: I) -> Present {
        let mut client_ids = Vec::from_iter(client_ids);
        client_ids.sort();
        Present(client_ids.into())
    }
}

struct Sweep {
    message: Stored,
    topic: Box<str>,
    lists: Selection,
    present: Present,
    /// The log index of the table with which the message was routed.
    routed_at: u64,
    /// The subscribers up to this client identifier are done.
    after: Arc<str>,
    bytes: usize,
}

/// The messages that wait for their absent subscribers, the oldest first.
#[derive(Default)]
pub(crate) struct Sweeps {
    waiting: VecDeque<Sweep>,
    bytes: usize,
    has_task: bool,
}

impl Deliverer<'_> {
    /// Whether a count is not enough for the absent subscribers of a topic.
    pub(crate) fn sweeps_absent(&mut self, topic: &str) -> bool {
        self.keeps_qos_0() || (self.reporter()).wants_about(NoticeKind::MessageDropped, topic)
    }

    fn keeps_qos_0(&self) -> bool {
        self.engine.settings.outbound_limits.queue_qos_0 != QueuedQos0::Dropped
    }

    /// Serves this shard's subscribers that are not `present`. All shards together have `count` of them. The message
    /// was routed with the table at the log index `routed_at`.
    #[cold]
    pub(crate) fn deliver_absent(
        &mut self,
        publication: &Publication<'_>,
        (present, count): (&Present, usize),
        routed_at: u64,
    ) {
        let shards = self.engine.mailboxes.len();
        let share = ((count + self.id.index()) / shards) as u64;
        if self.id.index() == 0 && !self.keeps_qos_0() {
            self.reports
                .record_loss("", Some(publication.topic), LossReason::Offline, 1);
        }
        if !self.sweeps_absent(publication.topic) {
            return self.counters.add_dropped(LossReason::Offline, share);
        }
        let last = self.sweeps.waiting.back();
        let is_shared = last.is_some_and(|last| Arc::ptr_eq(&last.present.0, &present.0));
        let list_bytes = if is_shared { 0 } else { present.bytes() };
        let bytes = size_of::<Sweep>() + publication.frame_len() + list_bytes + count;
        if last.is_some() && self.sweeps.bytes + bytes > SWEEPS_BYTES_MAX {
            return self.overflow(publication, share);
        }
        self.sweeps.bytes += bytes;
        self.sweeps.waiting.push_back(Sweep {
            message: Stored::new(publication, steady_ms()),
            topic: publication.topic.into(),
            lists: lists_for(publication.qos),
            present: present.clone(),
            routed_at,
            after: "".into(),
            bytes,
        });
        if !std::mem::replace(&mut self.sweeps.has_task, true) {
            self.me.spawn(sweep_all);
        }
    }

    fn overflow(&mut self, publication: &Publication<'_>, count: u64) {
        let reason = match self.keeps_qos_0() {
            true => LossReason::QueueFull,
            false => LossReason::Offline,
        };
        self.counters.add_dropped(reason, count);
        self.reporter()
            .notify_lost(None, publication, reason.name());
        if let Some(left_out) = OVERFLOWED.admit(self.clock.now) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(
                left_out,
                topic = publication.topic,
                "a QoS 0 message was dropped for its offline subscribers, because earlier ones still wait for theirs"
            );
        }
    }

    /// Completes the sweeps that a delivery to all subscribers in `lists` would overtake [MQTT-4.6.0-5]. That takes as
    /// long as such a delivery, for each of them.
    #[inline]
    pub(crate) fn finish_sweeps(&mut self, topic: &str, lists: Selection) {
        if !self.sweeps.waiting.is_empty() {
            self.finish_waiting(topic, lists);
        }
    }

    #[cold]
    fn finish_waiting(&mut self, topic: &str, lists: Selection) {
        let mut all = std::mem::take(&mut self.sweeps.waiting);
        all.retain_mut(|sweep| {
            let is_due =
                *sweep.topic == *topic && (lists == Selection::All || sweep.lists == lists);
            while is_due && self.sweep_slice(sweep) {}
            !is_due
        });
        self.sweeps.waiting = all;
    }

    /// A record can be ahead of the table, which may then show sessions here that another node sweeps.
    fn is_table_behind(&self) -> bool {
        let oldest = self.sweeps.waiting.front();
        oldest.is_some_and(|it| it.routed_at > self.engine.store.table().read().applied_index())
    }

    /// Does a slice of the oldest sweep. The answer comes when its record is applied. `None`: no sweep is left.
    fn sweep_oldest(&mut self) -> Option<oneshot::Receiver<()>> {
        let Some(mut oldest) = self.sweeps.waiting.pop_front() else {
            *self.sweeps = Sweeps::default();
            return None;
        };
        if self.sweep_slice(&mut oldest) {
            self.sweeps.waiting.push_front(oldest);
        }
        Some(self.records.barrier())
    }

    /// Returns whether a further slice follows.
    fn sweep_slice(&mut self, sweep: &mut Sweep) -> bool {
        let (engine, publication) = (self.engine, sweep.message.publication());
        let table = engine.store.table().read();
        let is_absent = |client_id: &str| {
            shard_of(client_id, engine.mailboxes.len()) == self.id && !sweep.present.has(client_id)
        };
        let place = (sweep.lists, NodeId(engine.node_id));
        let slice = BroadcastSlice::on_node(&table, &sweep.topic, place, &sweep.after, is_absent);
        let epoch_max = u64::from(Epoch::last_of(sweep.routed_at));
        // A client that has been connected since can have later messages already.
        let has_slept = |one: &&Addressee| {
            table.session(&one.client_id).is_some_and(|session| {
                !session.connected
                    && u64::from(session.epoch) <= epoch_max
                    && session.disconnected_at_ms <= sweep.message.kept_at_ms()
            })
        };
        let older = slice.subscribers.iter();
        let older = older.filter(|one| one.recipient.session.0 <= epoch_max);
        let (asleep, returned): (Vec<_>, Vec<_>) = older.partition(has_slept);
        drop(table);
        for (client_id, _) in qos_0_targets(&returned, &publication) {
            self.lose_absent(client_id, &publication, LossReason::Offline);
        }
        self.deliver_asleep(&asleep, &sweep.message, epoch_max);
        match slice.upto {
            Some(upto) => sweep.after = upto,
            None => {
                self.sweeps.bytes -= sweep.bytes;
                return false;
            }
        }
        true
    }

    /// One record serves all sessions that exist only in the table.
    fn deliver_asleep(&mut self, asleep: &[&Addressee], message: &Stored, epoch_max: u64) {
        let (engine, publication) = (self.engine, message.publication());
        // Small queues grow faster than they can drop, and would fill the room of connected clients.
        let is_short = || engine.are_queues_full() || engine.store.queues().read().is_near_mark();
        let loss = match self.keeps_qos_0() {
            true => is_short().then_some(LossReason::NoRoom),
            false => Some(LossReason::Offline),
        };
        let (mut with_entry, mut kept) = (Vec::new(), Vec::new());
        for (client_id, target) in qos_0_targets(asleep, &publication) {
            match (self.sessions.find(client_id), loss) {
                (Some(key), _) => with_entry.extend(passed_to(key, target.options)),
                (None, Some(reason)) => self.lose_absent(client_id, &publication, reason),
                (None, None) => kept.push(target),
            }
        }
        self.deliver_local(&publication, &with_entry, None);
        let mut draft = self.records.draft(&publication);
        for target in kept {
            let path = Path::Queue;
            draft.add_target(Target { path, ..target });
        }
        draft.stage_if_addressed(Source::Holder { epoch_max }, message.kept_at_ms());
    }

    fn lose_absent(&mut self, client_id: &str, publication: &Publication<'_>, reason: LossReason) {
        match reason {
            LossReason::Offline => self.counters.add_dropped(reason, 1),
            _ => self.count_loss(client_id, Some(publication.topic), reason, 1),
        }
        (self.reporter()).notify_lost(Some(client_id), publication, reason.name());
    }
}

/// Leaves out the subscribers that get the message from its publisher's record, or not at all.
fn qos_0_targets<'a>(
    subscribers: &'a [&'a Addressee],
    publication: &'a Publication<'a>,
) -> impl Iterator<Item = (&'a str, Target<'a>)> {
    let targets = subscribers
        .iter()
        .filter_map(|one| Some((&*one.client_id, one.target(publication)?)));
    targets.filter(|(_, target)| target.options.qos == 0)
}

/// One slice is in flight, so the records of clients never wait for more than one of each shard.
async fn sweep_all(shard: ShardRef) {
    loop {
        while shard.lock().deliverer().is_table_behind() {
            tokio::time::sleep(TABLE_POLL).await;
        }
        let Some(applied) = Shard::enter(&shard).deliverer().sweep_oldest() else {
            return;
        };
        // A lost record loses only QoS 0 messages.
        let _ = applied.await;
        scheduler::yield_now().await;
    }
}
