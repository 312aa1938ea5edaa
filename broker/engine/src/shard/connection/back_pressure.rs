//! Back-pressure from a full link to another node, and from the log of the replicated queues.
//!
//! The shard pauses only clients whose next QoS 1 or 2 message needs the full path. It drops and counts QoS 0 messages
//! for a full link.

use super::PacketHandler;
use crate::{
    node::engine::Engine,
    session::{
        connection::{ConnectionId, Next},
        entries::{SessionKey, Sessions},
        output::Output,
    },
    shard::publish::pending_acks::ReplyTo,
};
use raftmq_mqtt::{
    codec::{Publish, QoS},
    topic,
};
use std::{
    task::{Context, Poll, Waker},
    time::Instant,
};

/// A connection that the shard has stopped reading for now.
pub(crate) struct Paused {
    pub key: SessionKey,
    pub id: ConnectionId,
    /// The index of the full link that the connection's next message needs.
    pub link: Option<usize>,
}

/// Connections whose input waits for a lease, a link, a shard or a rate limit.
#[derive(Default)]
pub(crate) struct PausedConnections {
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

    /// Resumes all connections, except those whose link is still full or whose rate limit is still reached.
    pub fn resume(&mut self, sessions: &mut Sessions, output: &Output, now: Instant) {
        for paused in std::mem::take(&mut self.waiting) {
            let Some(connection) = sessions.connection_of(paused.key, paused.id) else {
                continue;
            };
            let waits_for_link = paused
                .link
                .is_some_and(|link| output.links()[link].pushes_back());
            match waits_for_link || connection.is_throttled(now) {
                true => self.push(paused),
                false => connection.unpause(),
            }
        }
    }
}

/// Whether another shard is too far behind to take more messages. All publishers wait then.
#[inline]
pub(crate) fn is_any_mailbox_full(engine: &Engine) -> bool {
    engine.mailboxes.iter().any(|mailbox| mailbox.is_full())
}

impl PacketHandler<'_> {
    /// The pause for a PUBLISH that may need a full path.
    pub(super) fn pause_for(&mut self, key: SessionKey, publish: &Publish<'_>) -> Option<Next> {
        if publish.qos == QoS::AtMostOnce {
            return None;
        }
        let is_congested = self.engine.store.queues().is_congested();
        if !is_congested
            && !self
                .publishing
                .deliverer
                .output
                .links()
                .iter()
                .any(|link| link.pushes_back())
        {
            return None;
        }
        let written = self.publishing.known_name(key, publish)?;
        // A delayed message goes into the table and needs no link.
        let Ok((name, 0)) = self.publishing.undelayed_name(written) else {
            return None;
        };
        let address = self.publishing.p2p_address(name);
        let receiver = address.map(|(receiver, _)| receiver.to_owned());
        let name = address.map_or(name, |(_, topic)| topic);
        let topic = self
            .publishing
            .policy(key)
            .rewritten_name(name)
            .into_owned();
        topic::validate_name(&topic).ok()?;
        let route = match receiver {
            Some(receiver) => self.publishing.p2p_route(&receiver, &topic),
            None => self.publishing.route(&topic),
        };
        let reply_to = ReplyTo::Client {
            key,
            qos: publish.qos,
            packet_id: 0,
        };
        if is_congested
            && self
                .publishing
                .needs_queues(&topic, publish.qos, &route, &reply_to)
        {
            return Some(Next::Pause);
        }
        // The member of a share group is chosen later, so check the links of all members.
        let members = route.groups().iter().flat_map(|group| &group.members);
        let nodes: Vec<u64> = members.map(|member| member.node.into()).collect();
        let mut links = self.publishing.deliverer.output.links().iter().enumerate();
        let full = links.find(|(place, link)| {
            link.pushes_back()
                && (route.lanes.links.contains(place) || nodes.contains(&link.peer()))
        });
        full.map(|(place, _)| Next::PauseFor(place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        node::ids::ShardId,
        testing::{Wakes, keys},
    };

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
        paused.resume(
            &mut Sessions::default(),
            &Output::new(ShardId(0), &[]),
            Instant::now(),
        );
        assert!(paused.poll_any(&cx).is_pending());
    }
}
