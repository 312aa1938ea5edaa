//! Makes the pledge of a retained message before its route is looked up.
//!
//! In the other order, a client that subscribes in between is not in the route, and does not wait for the table either.

use super::{
    Publishing,
    packet::NotPublished,
    route::{BorrowedRoute, Route},
};
use crate::session::entries::SessionKey;
use raftmq_mqtt::{
    codec::{Publish, ReasonCode},
    publication::Publication,
    topic,
};
use raftmq_store::Pledge;
use std::sync::Arc;

/// The route of one message, with an older pledge if RETAIN is set. [`Publishing::publish`] accepts no other route.
pub(crate) struct PledgedRoute {
    route: BorrowedRoute,
    pledge: Option<Arc<Pledge>>,
}

impl PledgedRoute {
    /// For a message without RETAIN.
    pub(super) fn unretained(route: Arc<Route>) -> PledgedRoute {
        PledgedRoute {
            route: route.into(),
            pledge: None,
        }
    }

    pub fn get(&self) -> &Route {
        &self.route.route
    }

    #[inline(always)]
    pub fn into_parts(self) -> (BorrowedRoute, Option<Arc<Pledge>>) {
        (self.route, self.pledge)
    }
}

impl Publishing<'_> {
    /// For a message with a valid topic name.
    pub(crate) fn pledged_route(&mut self, publication: &Publication<'_>) -> PledgedRoute {
        let pledge = publication
            .retain
            .then(|| self.proposals.pledge(self.engine));
        let route = self.route(publication.topic).into();
        PledgedRoute { route, pledge }
    }

    /// For a client's PUBLISH, which may have an invalid topic name or need the read barrier.
    #[inline(always)]
    pub(super) fn pledged_route_of_packet(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<PledgedRoute, NotPublished> {
        let pledge = publish.retain.then(|| self.proposals.pledge(self.engine));
        let route = match self.routes.lend(publish.topic) {
            Some(borrowed) if !borrowed.route.is_empty() => borrowed,
            _ if self.needs_read_barrier(key) => return Err(NotPublished::NeedsReadBarrier),
            Some(borrowed) => borrowed,
            None => self.first_route(publish)?.into(),
        };
        Ok(PledgedRoute { route, pledge })
    }

    /// Whether a PUBLISH of this client must wait if its route is empty or not cached. See `connection/read_barrier`.
    fn needs_read_barrier(&self, key: SessionKey) -> bool {
        let entry = self.deliverer.sessions.get(key);
        let connection = entry.and_then(|entry| entry.connection.as_deref());
        self.engine.mailboxes.len() > 1 && connection.is_some_and(|c| !c.has_passed_read_barrier)
    }

    /// Validates a topic name that is not in the cache, and looks up its route.
    /// [MQTT-3.3.2-2]
    fn first_route(&mut self, publish: &Publish<'_>) -> Result<Arc<Route>, ReasonCode> {
        let topic = publish.topic;
        if topic::validate_name(topic).is_err() {
            return Err(ReasonCode::TopicNameInvalid);
        }
        // Devices often retain their state on topics of their own, for later readers. Caching these empty routes costs
        // more than the look-up, and displaces routes that are in use.
        if publish.retain && self.has_no_receiver(topic) {
            return Ok(self.routes.nobody.clone());
        }
        Ok(self.route(topic))
    }

    fn has_no_receiver(&self, topic: &str) -> bool {
        // Under this lock, a new subscription is either pending or in the table.
        let table = self.engine.store.table().read();
        let mut has_filter = false;
        table.for_each_filter(topic, |_| has_filter = true);
        !has_filter
            && table.streams_matching(topic).len() == 0
            && self.engine.pending.matching(topic).is_empty()
    }
}
