//! The shard's part in a request with an idempotency key, and the end of the keys.
//!
//! Like a QoS 2 message of a persistent session, such a request reaches all its subscribers through one record. A
//! retained message enters the table first, because a repeat would no longer bring it there.

use crate::{
    node::{engine::Engine, metrics::counters},
    shard::publish::{
        Publishing,
        pending_acks::{PublishOutcome, ReplyTo},
    },
};
use raftmq_mqtt::{
    codec::{QoS, ReasonCode},
    publication::Publication,
};
use raftmq_platform::clock::until_tick;
use raftmq_store::{
    Pledge, Urgency,
    queues::{Record, Records, Target},
};
use raftmq_telemetry::clock::steady_ms;
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The interval at which the leader frees the memory of ended keys. Each keyed request does that, too.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The message of one topic, which nobody has got yet.
pub(crate) struct Drafted {
    /// Its part of the request's record.
    pub record: Records,
    pub is_broadcast: bool,
    frame: Vec<u8>,
    has_subscribers: bool,
    /// Set if the message is to be retained, until that is proposed.
    pledge: Option<Arc<Pledge>>,
}

impl Drafted {
    pub fn is_retained(&self) -> bool {
        self.pledge.is_some()
    }

    fn publication(&self) -> Publication<'_> {
        let (publication, _) = Publication::parse(&self.frame).expect("an own frame");
        publication
    }
}

impl Publishing<'_> {
    /// Finds the receivers of a message, and changes nothing. The error says why nobody may get it.
    pub(crate) fn draft_keyed(
        &mut self,
        publication: Publication<'_>,
    ) -> Result<Drafted, PublishOutcome> {
        let properties = self.properties_of_api(&publication);
        let publication = Publication {
            properties: properties.as_deref().unwrap_or(publication.properties),
            ..publication
        };
        let publication = &self
            .completed(publication, 0)
            .map_err(PublishOutcome::NotRetained)?;
        let topic = publication.topic;
        let (route, pledge) = match publication.target {
            Some(target) => (self.p2p_route(target.client_id, topic), None),
            None => {
                let (borrowed, pledge) = self.pledged_route(publication).into_parts();
                (borrowed.route, pledge)
            }
        };
        let queued = route.queued(self.engine, self.extensions, topic);
        let queued = queued.filter(|_| publication.qos != QoS::AtMostOnce);
        if let Some(why) = queued.and_then(|queued| self.refusal(publication, &route, queued)) {
            self.log_refusal(why);
            return Err(PublishOutcome::Failed);
        }
        if self.is_refused_by_stream(publication, &route, None) {
            return Err(PublishOutcome::Failed);
        }
        let is_broadcast = route.is_broadcast();
        let broadcast = is_broadcast.then(|| Target::subscribers(self.routes.routed_at()));
        let source = self.source_without_client(publication, &route);
        let now_ms = self.clock.steady_ms();
        let (draft, _) = self.draft_for_everybody(publication, &route, broadcast, None);
        let mut frame = Vec::with_capacity(publication.frame_len());
        publication.append_to(&mut frame);
        Ok(Drafted {
            record: draft.into_record(source, now_ms),
            is_broadcast,
            frame,
            has_subscribers: !route.is_empty(),
            pledge,
        })
    }

    /// Proposes the message to the table, if it is to be retained. The receiver gets the result.
    pub(crate) fn retain_drafted(
        &mut self,
        drafted: &mut Drafted,
    ) -> Option<oneshot::Receiver<PublishOutcome>> {
        let pledge = drafted.pledge.take()?;
        let (answer, answered) = oneshot::channel();
        let open = self.acknowledger().defer(ReplyTo::Admin(answer));
        self.retain(&drafted.publication(), None, Some(open.id()), Some(pledge));
        self.all_conditions_added(open, ReasonCode::Success);
        Some(answered)
    }

    /// Counts and reports a message that the queues have taken for new.
    pub(crate) fn report_drafted(&mut self, drafted: &Drafted) {
        let publication = drafted.publication();
        self.counters
            .add(counters::published(publication.origin), 1);
        if !drafted.has_subscribers {
            self.counters
                .add(counters::nonsubscribed(publication.origin), 1);
        }
        self.report_of_api(&publication);
        if publication.target.is_none() {
            self.keep_birth(&publication, None);
        }
    }
}

/// Runs until the node has ended.
pub(crate) async fn forget_ended_keys(engine: Arc<Engine>) {
    let log = engine.store.queues();
    while !*engine.ended.borrow() {
        tokio::time::sleep(until_tick(SWEEP_INTERVAL)).await;
        let at_ms = steady_ms();
        if log.leads() && engine.lease.is_held() && log.read().has_ended_keys(at_ms) {
            let mut records = Records::default();
            records.push(&Record::KeysEnded { at_ms });
            // The next round repeats a record that is lost.
            _ = log.proposer().propose(records, Urgency::Lazy).await;
        }
    }
}
