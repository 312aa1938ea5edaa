//! Chooses the member of a share group that takes over a job. One round reads each group once, however many jobs it
//! has.

use super::reassign::Fitness;
use crate::{
    access::members::{Admission, MemberRules},
    node::{
        engine::Engine,
        router::{GroupMember, Recipient},
        stored::publication_in,
    },
};
use raftmq_store::{
    queues::{Delivery, Queues, SessionId},
    table::{ShareMember, Table},
};
use rustc_hash::FxHashMap;
use std::borrow::Cow;

/// The jobs that an ordinary member gets from other queues in a second, if its own queue can grow.
const GROWING_PLACES: usize = 8_192;
/// An ordinary member gets no further job in a pass after a sum of this size, because its node keeps them in buffers.
pub(crate) const ORDINARY_PASS_BYTES: usize = 4 << 20;

/// The most jobs that an ordinary member gets in one pass.
pub(crate) fn ordinary_places(engine: &Engine) -> usize {
    let limits = engine.settings.outbound_limits;
    match limits.grows {
        true => GROWING_PLACES,
        false => (limits.queue_messages_max as usize / 2).max(1),
    }
}

/// The members of the groups that a round has asked for.
pub(crate) struct Heirs<'s> {
    queues: &'s Queues,
    table: &'s Table,
    rules: &'s MemberRules<'s>,
    /// A member with a worse admission counts as denied.
    pub admission_max: Admission,
    now_ms: u64,
    /// The members of each group by [`Fitness`]. If a member is denied some topics, each topic has an entry.
    groups: FxHashMap<Box<str>, [Vec<GroupMember>; 5]>,
    /// The jobs that each member can still take, from all its groups.
    pub places: FxHashMap<SessionId, usize>,
    /// The first value of `places` for a member whose queue only its own node knows.
    ordinary_places: usize,
}

impl<'s> Heirs<'s> {
    pub fn new(
        queues: &'s Queues,
        table: &'s Table,
        rules: &'s MemberRules<'s>,
        now_ms: u64,
        ordinary_places: usize,
    ) -> Heirs<'s> {
        Heirs {
            queues,
            table,
            rules,
            admission_max: Admission::Unknown,
            now_ms,
            groups: FxHashMap::default(),
            places: FxHashMap::default(),
            ordinary_places,
        }
    }

    /// Whether [`Heirs::take`] may find a member.
    pub fn has_any(&mut self, group: &str, topic: &str, worst: Fitness) -> bool {
        let key = self.read(group, topic);
        self.groups[&*key][..=worst as usize]
            .iter()
            .any(|members| !members.is_empty())
    }

    /// One of the fittest members of a group whose filter matches `topic`, if it is at least as fit as `worst`.
    /// Consecutive turns get them in rotation.
    pub fn take(
        &mut self,
        group: &str,
        topic: &str,
        worst: Fitness,
        turn: u64,
    ) -> Option<GroupMember> {
        debug_assert!(!group.is_empty(), "only a job moves");
        let key = self.read(group, topic);
        let ranks = self.groups.get_mut(&*key)?;
        loop {
            let rank = (0..=worst as usize).find(|rank| !ranks[*rank].is_empty())?;
            let at = (turn % ranks[rank].len() as u64) as usize;
            let places = self
                .places
                .entry(ranks[rank][at].recipient.session)
                .or_default();
            if *places > 0 || rank >= Fitness::Full as usize {
                *places = places.saturating_sub(1);
                return Some(ranks[rank][at].clone());
            }
            let full = ranks[rank].swap_remove(at);
            ranks[Fitness::Full as usize].push(full);
        }
    }

    /// Appends the move of a job of the session `from` to another member. Returns whether it has found one.
    pub fn append_move(
        &mut self,
        from: SessionId,
        job: &Delivery,
        worst: Fitness,
        moves: &mut Vec<u8>,
    ) -> bool {
        let message = self.queues.message(job);
        let Some(publication) = publication_in(message) else {
            return false;
        };
        let group = job.options().group;
        let turns = job.number..job.number + 2;
        let mut chosen = turns.map_while(|turn| self.take(group, publication.topic, worst, turn));
        let Some(heir) = chosen.find(|heir| heir.recipient.session != from) else {
            return false;
        };
        moves.extend(job.number.to_le_bytes());
        heir.append_target(group, &publication, moves);
        if !heir.is_queued() {
            // A large job uses up several places.
            let further =
                message.frame.len().saturating_mul(self.ordinary_places) / ORDINARY_PASS_BYTES;
            let places = self.places.entry(heir.recipient.session).or_default();
            *places = places.saturating_sub(further);
        }
        true
    }

    /// Returns the key of the members that may get this topic.
    fn read<'g>(&mut self, group: &'g str, topic: &str) -> Cow<'g, str> {
        if self.groups.contains_key(group) {
            return group.into();
        }
        let of_topic = format!("{group}\0{topic}");
        if self.groups.contains_key(&*of_topic) {
            return of_topic.into();
        }
        let mut depends_on_topic = false;
        let mut ranks = <[Vec<GroupMember>; 5]>::default();
        let table = self.table;
        table.for_each_share_member(topic, |share, member| {
            let filter = group
                .strip_prefix(&**share)
                .and_then(|rest| rest.strip_prefix('/'));
            if filter != Some(&**member.filter) {
                return;
            }
            depends_on_topic = depends_on_topic
                || self
                    .rules
                    .depend_on_topic(table, member.client_id, member.filter);
            let is_admitted = self.rules.admit(table, share, &member, topic) <= self.admission_max;
            match self.judge(member) {
                Some((fitness, member)) if is_admitted => ranks[fitness as usize].push(member),
                Some((_, member)) if member.is_queued() => {
                    ranks[Fitness::Denied as usize].push(member)
                }
                _ => {}
            }
        });
        let key = match depends_on_topic {
            true => Cow::Owned(of_topic),
            false => Cow::Borrowed(group),
        };
        self.groups.insert(Box::from(&*key), ranks);
        key
    }

    /// `None` for a member from which the job would return at once, or never.
    fn judge(&mut self, found: ShareMember<'_>) -> Option<(Fitness, GroupMember)> {
        let is_up = self.table.is_node_up(found.node);
        let member = GroupMember {
            client_id: found.client_id.clone(),
            is_stranded: !is_up,
            recipient: Recipient::of(self.table, found.client_id),
            node: found.node,
            options: found.options,
            subscription_id: found.subscription_id,
        };
        let (session, is_connected) = (member.recipient.session, found.connected && is_up);
        let (fitness, places) = match self.queues.queue(session).filter(|_| member.is_queued()) {
            Some(queue) => {
                let fitness = match is_connected && queue.is_connected() {
                    true if self.queues.is_idle(queue, self.now_ms) => Fitness::Idle,
                    true => Fitness::Busy,
                    false => Fitness::Absent,
                };
                // A member with a backlog on disk takes no job over.
                let places = self.queues.places_in(queue, self.now_ms);
                (fitness, if queue.has_spill() { 0 } else { places })
            }
            None if member.is_queued() && member.recipient.is_inherited => {
                (Fitness::Absent, usize::MAX)
            }
            None if !member.is_queued() && is_connected => (Fitness::Idle, self.ordinary_places),
            None => return None,
        };
        match *self.places.entry(session).or_insert(places) {
            0 => Some((Fitness::Full, member)),
            _ => Some((fitness, member)),
        }
    }
}
