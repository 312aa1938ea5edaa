//! Back-pressure from a full link to another node, and from the log of the replicated queues.
//!
//! The shard pauses only clients whose next QoS 1 or 2 message needs the full path. It drops and counts QoS 0 messages
//! for a full link.

use super::{packets::Next, state::ConnectionId};
use crate::shard::{Shard, publish::pending_acks::ReplyTo, sessions::SessionKey};
use raftmq_mqtt::{
    codec::{Publish, QoS},
    topic,
};
use std::task::{Context, Poll, Waker};

/// A connection that the shard has stopped reading for now.
pub(in crate::shard) struct Paused {
    pub key: SessionKey,
    pub id: ConnectionId,
    /// The index of the full link that the connection's next message needs.
    pub link: Option<usize>,
}

/// Connections whose input waits for a lease, a link, a shard or a rate limit.
#[derive(Default)]
pub(in crate::shard) struct PausedConnections {
    waiting: Vec<Paused>,
    resumer: Option<Waker>,
}

impl PausedConnections {
    /// Adds a connection, and wakes the task that resumes connections.
    pub fn push(&mut self, paused: Paused) {
        self.waiting.push(paused);
        if let Some(resumer) = self.resumer.take() {
            resumer.wake();
        }
    }

    /// Ready while any connection is paused.
    pub fn poll_any(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.waiting.is_empty() {
            self.resumer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// The caller resumes each connection, or pushes it again.
    #[must_use]
    pub fn take(&mut self) -> Vec<Paused> {
        std::mem::take(&mut self.waiting)
    }
}

impl Shard {
    /// The pause for a PUBLISH that may need a full path.
    pub(super) fn pause_for(&mut self, key: SessionKey, publish: &Publish<'_>) -> Option<Next> {
        if publish.qos == QoS::AtMostOnce {
            return None;
        }
        let is_congested = self.engine.store.queues().is_congested();
        if !is_congested && !self.output.links().iter().any(|link| link.is_full()) {
            return None;
        }
        let topic = match self.undelayed_name(self.known_name(key, publish)?) {
            Ok((name, 0)) => self.policy(key).rewritten_name(name).into_owned(),
            // A delayed message goes into the table and needs no link.
            _ => return None,
        };
        topic::validate_name(&topic).ok()?;
        let route = self.route(&topic);
        let reply_to = ReplyTo::Client {
            key,
            qos: publish.qos,
            packet_id: 0,
        };
        if is_congested && self.needs_queues(&topic, publish.qos, &route, &reply_to) {
            return Some(Next::Pause);
        }
        // The member of a share group is chosen later, so check the links of all members.
        let members = route.others.groups.iter().flat_map(|group| &group.members);
        let nodes: Vec<u64> = members.map(|member| member.node.into()).collect();
        let mut links = self.output.links().iter().enumerate();
        let full = links.find(|(place, link)| {
            link.is_full() && (route.lanes.links.contains(place) || nodes.contains(&link.peer()))
        });
        full.map(|(place, _)| Next::PauseFor(place))
    }

    /// Whether the connection waits for a link that is still full.
    pub(in crate::shard) fn waits_for_link(&mut self, paused: &Paused) -> bool {
        let is_full = paused
            .link
            .is_some_and(|link| self.output.links()[link].is_full());
        is_full && self.connection_of(paused.key, paused.id).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::testing::{Wakes, keys};

    #[test]
    fn the_resumer_sleeps_until_a_connection_is_paused() {
        let (mut paused, (wakes, waker)) = (PausedConnections::default(), Wakes::with_waker());
        let cx = Context::from_waker(&waker);
        assert!(paused.poll_any(&cx).is_pending());
        for key in keys::<2>() {
            paused.push(Paused {
                key,
                id: ConnectionId(1),
                link: None,
            });
        }
        assert_eq!(wakes.count(), 1);
        assert!(paused.poll_any(&cx).is_ready());
        assert_eq!(paused.take().len(), 2);
        assert!(paused.poll_any(&cx).is_pending());
    }
}
