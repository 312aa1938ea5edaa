//! Finds the targets of a message of the outbox: its streams, and the persistent sessions that get it with QoS 1 or 2.

use raftmq_proto::v1::Message;

use super::subscribers::Granted;
use super::{ChosenMember, Session, Table};
use crate::queues::{Options, Path, Target};

/// Bits of the subscription options, MQTT 5 §3.8.3.1.
pub(super) const QOS_BITS: u8 = 0b11;
pub(super) const NO_LOCAL: u8 = 1 << 2;
const RETAIN_AS_PUBLISHED: u8 = 1 << 3;

/// A matching subscription of a persistent session.
struct Match<'t> {
    session: &'t Session,
    granted: Granted,
}

impl Table {
    /// The encoded targets of a message that `user` has published. The members of share groups that became targets are
    /// removed from `chosen`. A broadcast is for the sessions that exist at the index `routed_at`.
    pub(super) fn queue_targets(
        &self,
        message: &Message,
        user: &str,
        routed_at: u64,
        chosen: &mut Vec<ChosenMember>,
    ) -> Vec<u8> {
        let mut targets = Vec::new();
        if self.queues_formed.is_none() {
            return targets;
        }
        let is_broadcast = message.qos > 0 && self.is_broadcast(&message.topic);
        if is_broadcast {
            Target::subscribers(routed_at).append_to(&mut targets);
        }
        for stream in self.streams_matching(&message.topic) {
            Target::stream(stream, user).append_to(&mut targets);
        }
        if message.qos == 0 || !self.has_persistent_sessions() {
            return targets;
        }
        if !is_broadcast {
            let matches = self.persistent_matches(message);
            for overlapping in matches.chunk_by(|one, next| one.session.id == next.session.id) {
                self.append_target(message, overlapping, "", &mut targets);
            }
        }
        chosen.retain(|member| {
            let granted = Granted {
                options: member.options,
                id: member.subscription_id,
            };
            let found = self.persistent_match(&member.client_id, granted);
            !self.append_target(message, found.as_slice(), &member.group, &mut targets)
        });
        targets
    }

    /// Sorted by session and subscription identifier, because the order of the routing index differs between nodes.
    fn persistent_matches(&self, message: &Message) -> Vec<Match<'_>> {
        let mut matches: Vec<Match<'_>> = Vec::new();
        self.for_each_queued_subscriber(&message.topic, |one| {
            let (options, id) = (one.options, one.subscription_id);
            // [MQTT-3.8.3-3]
            if options & NO_LOCAL == 0 || **one.client_id != *message.client_id {
                matches.extend(self.persistent_match(one.client_id, Granted { options, id }));
            }
        });
        matches.sort_unstable_by_key(|found| (found.session.id, found.granted.id));
        matches
    }

    fn persistent_match(&self, client_id: &str, granted: Granted) -> Option<Match<'_>> {
        let session = self.sessions.get(client_id)?;
        session.is_persistent.then_some(Match { session, granted })
    }

    /// Merges the subscriptions of one session into one target, with the highest QoS [MQTT-3.3.4-2] and all
    /// subscription identifiers [MQTT-3.3.4-3]. Returns `false` and appends nothing if none has QoS 1 or 2.
    fn append_target(
        &self,
        message: &Message,
        matches: &[Match<'_>],
        group: &str,
        targets: &mut Vec<u8>,
    ) -> bool {
        let granted = || matches.iter().map(|found| found.granted);
        let highest = granted().map(|one| one.options & QOS_BITS).max();
        let (Some(first), Some(qos @ 1..)) = (matches.first(), highest) else {
            return false;
        };
        let ids = granted().map(|one| one.id).filter(|id| *id != 0);
        let packed_ids: Vec<_> = ids.map(u32::to_le_bytes).collect();
        let as_published = granted().any(|one| one.options & RETAIN_AS_PUBLISHED != 0);
        let target = Target {
            session: first.session.id,
            path: match self.is_inherited(first.session) {
                true => Path::InheritedQueue(&first.session.client_id),
                false => Path::Queue,
            },
            options: Options {
                qos: qos.min(message.qos.min(2) as u8),
                retain: message.retain && as_published,
                packed_ids: &packed_ids,
                group,
            },
        };
        target.append_to(targets);
        true
    }
}
