//! Handles the outcomes of the shard's own records, and the effects of all records on its sessions.

use crate::{
    node::{
        queue_news::{Lost, News},
        stored::publication_in,
    },
    observe::reasons,
    scheduler,
    session::{
        connection::named,
        entries::{SessionEntry, SessionKey},
        records::{RecordSender, Wait},
    },
    shard::{Shard, ShardRef, publish::pending_acks::Condition},
};
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::queues::{Applied, Claim};
use raftmq_telemetry::counters::LossReason;
use std::collections::BTreeSet;

/// The task that waits for the shard's proposals. It never returns.
pub(super) async fn await_outcomes(shard: ShardRef) {
    loop {
        let outcome = std::future::poll_fn(|cx| shard.lock().record_sender.poll_outcome(cx)).await;
        if !outcome.as_ref().is_ok_and(|it| it.stale.is_empty()) {
            // The table's event goes first if it is in the mailbox, because it has the exact reason for the client.
            scheduler::yield_now().await;
        }
        let mut shard = Shard::enter(&shard);
        match outcome {
            Ok(applied) => shard.proposal_applied(&applied),
            Err(_) => shard.proposals_lost(),
        }
    }
}

impl Shard {
    fn proposal_applied(&mut self, applied: &Applied) {
        if !applied.stale.is_empty() {
            self.close_stale(&applied.stale);
        }
        self.records.advance();
        let mut claimed = Vec::new();
        let mut publishing = self.publishing();
        while let Some(wait) = publishing.deliverer.records.pop_due() {
            match wait {
                Wait::Ack(ack, end) if applied.dropped.binary_search(&end).is_ok() => {
                    publishing.record_dropped(ack);
                }
                Wait::Ack(ack, end) => match applied.undecided_at(end) {
                    Some(number) => publishing.record_undecided(ack, number),
                    None => publishing.record_taken(ack),
                },
                Wait::Released(ack) => publishing.resolve_condition(ack, Condition::Met),
                Wait::Serve(key) => publishing.deliverer.queue_changed(key),
                Wait::Claimed(key) => claimed.push(key),
                Wait::Task(task) => _ = task.send(()),
            }
        }
        for key in claimed {
            self.finish_queue_claim(key);
        }
        while let Some(key) = self.records.pop_held() {
            self.output.mark_dirty(&mut self.sessions, key);
        }
    }

    /// Lets a connection read its queue, if its pending claim is applied.
    pub(crate) fn finish_queue_claim(&mut self, key: SessionKey) {
        let applied = self.records.applied();
        let entry = self.sessions.get_mut(key);
        if entry.is_some_and(|entry| entry.end_queue_claim(applied, &self.engine)) {
            // The replica may have got older messages since CONNACK, and the rules must judge them.
            self.subscriptions().review_queue(key);
            self.deliverer().queue_changed(key);
        }
    }

    /// Closes connections whose records did not count, before their acknowledgements are sent.
    fn close_stale(&mut self, stale: &[Claim]) {
        for key in self.sessions_with(stale) {
            self.disconnector()
                .drop_connection(key, ReasonCode::SessionTakenOver);
        }
    }

    /// The sessions that have one of these claims. After a takeover, the queue names the client.
    fn sessions_with(&self, claims: &[Claim]) -> Vec<SessionKey> {
        let claim_of = |entry: &SessionEntry| (entry.id(), entry.ownership.epoch());
        let queues = self.engine.store.queues().read();
        let mut keys = Vec::new();
        let mut ended = BTreeSet::new();
        for claim in claims {
            let claim = (claim.session, claim.epoch);
            let Some(queue) = queues.queue(claim.0) else {
                ended.insert(claim);
                continue;
            };
            let has_claim = |key: &_| self.sessions.get(*key).map(claim_of) == Some(claim);
            keys.extend(self.sessions.find(queue.client_id()).filter(has_claim));
        }
        drop(queues);
        // No index has the id of a session that has ended, because it would cost each session memory.
        if !ended.is_empty() {
            let all = self.sessions.iter();
            let found = all.filter(|(_, entry)| ended.contains(&claim_of(entry)));
            keys.extend(found.map(|(key, _)| key));
        }
        keys
    }

    /// The node's life has ended, and nobody knows which records count. So no client may get an answer.
    fn proposals_lost(&mut self) {
        for key in self.sessions.keys() {
            self.disconnector().close(
                key,
                ReasonCode::ServerBusy,
                reasons::of_end(ReasonCode::ServerBusy),
            );
        }
        self.record_sender = RecordSender::new(&self.engine);
        self.publishing().records_lost();
    }

    pub(super) fn queues_changed(&mut self, news: &News) {
        for client_id in &news.sendable {
            if let Some(key) = self.sessions.find(client_id) {
                self.deliverer().queue_changed(key);
            }
        }
        self.deliverer().deliver_passed(&news.passed);
        for (client_id, message, options) in &news.offline {
            if let Some(publication) = publication_in(message) {
                self.reporter()
                    .notify_stored(named(client_id, None), &publication, *options);
            }
        }
        for lost in &news.lost {
            self.report_loss(lost);
        }
    }

    fn report_loss(&mut self, lost: &Lost) {
        let publication = lost.message.as_ref().and_then(publication_in);
        let topic = publication.as_ref().map(|publication| publication.topic);
        // The messages of an ended queue make one event, whatever their topics.
        let topic = topic.filter(|_| lost.is_reported_by_topic());
        self.reporter()
            .report_loss(&lost.client_id, topic, lost.reason, lost.count);
        self.counters.add_dropped(lost.reason, lost.count);
        (self.reports).record_loss(&lost.client_id, Some(&lost.topic), lost.reason, lost.count);
        if lost.reason == LossReason::NoRoom {
            self.engine.budget.of(Part::Queues).count_limited();
        }
        // Receivers of web hooks compare the reason, so these keep the words of earlier versions.
        let reason = match lost.reason {
            LossReason::SessionExpired => LossReason::SessionEnded,
            LossReason::NoRoom | LossReason::NoDisk | LossReason::Evicted => LossReason::QueueFull,
            reason => reason,
        };
        if let Some(publication) = publication {
            self.reporter()
                .notify_lost(Some(&lost.client_id), &publication, reason.name());
        }
    }
}
