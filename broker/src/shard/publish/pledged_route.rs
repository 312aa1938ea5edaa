//! Makes the pledge of a retained message before its route is looked up.
//!
//! In the other order, a client that subscribes in between is not in the route, and does not wait for the table either.

use super::{read_barrier::NotPublished, route::Route};
use crate::shard::{Shard, sessions::SessionKey};
use raftmq_mqtt::{codec::Publish, publication::Publication};
use raftmq_store::Pledge;
use std::{rc::Rc, sync::Arc};

/// The route of one message, with an older pledge if RETAIN is set. [`Shard::publish`] accepts no other route.
pub(in crate::shard) struct PledgedRoute {
    route: Arc<Route>,
    pledge: Option<Rc<Pledge>>,
}

impl PledgedRoute {
    pub fn get(&self) -> &Route {
        &self.route
    }

    #[inline(always)]
    pub fn into_parts(self) -> (Arc<Route>, Option<Rc<Pledge>>) {
        (self.route, self.pledge)
    }
}

impl Shard {
    /// For a message with a valid topic name.
    pub(in crate::shard) fn pledged_route(
        &mut self,
        publication: &Publication<'_>,
    ) -> PledgedRoute {
        let pledge = publication.retain.then(|| self.pledge());
        let route = self.route(publication.topic);
        PledgedRoute { route, pledge }
    }

    /// For a client's PUBLISH, which may have an invalid topic name or need the read barrier.
    #[inline(always)]
    pub(super) fn pledged_route_of_packet(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<PledgedRoute, NotPublished> {
        let pledge = publish.retain.then(|| self.pledge());
        let route = match self.routes.cached(publish.topic) {
            Some(route) if !route.is_empty() => route,
            _ if self.needs_read_barrier(key) => return Err(NotPublished::NeedsReadBarrier),
            Some(route) => route,
            None => self.first_route(publish.topic)?,
        };
        Ok(PledgedRoute { route, pledge })
    }
}
