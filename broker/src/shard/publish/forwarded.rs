//! Routes the messages of other shards and nodes to the subscribers of this shard.

use super::route::Route;
use crate::shard::{Shard, deliver::subscriber::OwnSubscriber, sessions::SessionKey};
use raftmq_mqtt::publication::Publication;
use raftmq_store::table::Epoch;

impl Shard {
    /// Delivers a batch of frames from another shard or node. The sender routed them with its table at log index
    /// `routed_at`.
    pub(in crate::shard) fn deliver_frames(&mut self, mut frames: &[u8], routed_at: u64) {
        while !frames.is_empty() {
            let (publication, rest) = match Publication::parse(frames) {
                Ok(parsed) => parsed,
                Err(error) => {
                    // Frames are checked where they enter the node.
                    tracing::error!(%error, "a batch of messages is damaged, and the rest of it is lost: a bug in raftmq");
                    return;
                }
            };
            frames = rest;
            if publication.target.is_some() {
                self.deliverer().deliver_directed(&publication);
                continue;
            }
            let route = self.route(publication.topic);
            let from = self.publisher_session(&publication, &route);
            self.deliverer().deliver_upto(
                &publication,
                &route.own,
                from,
                Epoch::last_of(routed_at).into(),
            );
        }
    }

    /// The publisher's session key. The lookup is skipped unless a subscriber has No Local set.
    pub(in crate::shard) fn publisher_session(
        &self,
        publication: &Publication<'_>,
        route: &Route,
    ) -> Option<SessionKey> {
        let wanted = route.own.iter().any(OwnSubscriber::has_no_local);
        if wanted {
            self.sessions.find(publication.publisher)
        } else {
            None
        }
    }
}
