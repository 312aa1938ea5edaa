//! Chooses the member of a share group that takes over a job. One round reads each group once, however many jobs it
//! has.

use super::{
    pace::{Pace, Paces},
    reassign::Fitness,
};
use crate::{
    access::members::{Admission, MemberRules},
    node::{
        engine::Engine,
        router::{GroupMember, Recipient},
        stored::publication_in,
    },
};
use raftmq_store::{
    queues::{Delivery, Queue, Queues, SessionId},
    table::Table,
};
use rustc_hash::FxHashMap;
use std::{borrow::Cow, time::Instant};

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

/// The members of one group that may get a topic.
#[derive(Default)]
struct Group {
    /// By [`Fitness`].
    ranks: [Vec<GroupMember>; Fitness::Denied as usize + 1],
    /// Whether the paces show that no connected member acknowledges.
    is_silent: bool,
}

/// The members of the groups that a round has asked for.
pub(crate) struct Heirs<'s> {
    queues: &'s Queues,
    table: &'s Table,
    rules: &'s MemberRules<'s>,
    /// A member with a worse admission counts as denied.
    pub admission_max: Admission,
    now_ms: u64,
    /// If a member is denied some topics, each topic has an entry.
    groups: FxHashMap<Box<str>, Group>,
    /// With these and the present time, a persistent member takes only its portion. Otherwise it takes all that fits.
    pub paces: Option<(&'s mut Paces, Instant)>,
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
            paces: None,
            places: FxHashMap::default(),
            ordinary_places,
        }
    }

    /// Whether [`Heirs::take`] may find a member.
    pub fn has_any(&mut self, group: &str, topic: &str, worst: Fitness) -> bool {
        let key = self.read(group, topic);
        self.groups[&*key].ranks[..=worst as usize]
            .iter()
            .any(|members| !members.is_empty())
    }

    /// Whether no connected member of the job's group acknowledges.
    pub fn are_all_silent(&mut self, job: &Delivery) -> bool {
        publication_in(self.queues.message(job)).is_some_and(|publication| {
            let key = self.read(job.options().group, publication.topic);
            self.groups[&*key].is_silent
        })
    }

    /// `None` if this round does not go by portions, or the member is offline.
    pub(super) fn pace_of(&mut self, session: SessionId, queue: &Queue) -> Option<Pace> {
        let (paces, now) = self.paces.as_mut().filter(|_| queue.is_connected())?;
        Some(paces.read(session, queue, *now))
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
        let ranks = &mut self.groups.get_mut(&*key)?.ranks;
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
        let mut members = Vec::new();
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
            let is_up = table.is_node_up(member.node);
            members.push(Candidate {
                is_admitted,
                is_connected: member.connected && is_up,
                member: GroupMember {
                    client_id: member.client_id.clone(),
                    is_stranded: !is_up,
                    recipient: Recipient::of(table, member.client_id),
                    node: member.node,
                    options: member.options,
                    subscription_id: member.subscription_id,
                },
            });
        });
        let mut working = members
            .iter()
            .filter(|candidate| candidate.is_admitted && candidate.is_connected);
        let mut found = Group {
            is_silent: working.all(|candidate| self.is_silent(&candidate.member)),
            ..Group::default()
        };
        for candidate in members {
            let rank = match self.judge(&candidate, &found) {
                Some(fitness) if candidate.is_admitted => fitness,
                Some(_) if candidate.member.is_queued() => Fitness::Denied,
                _ => continue,
            };
            found.ranks[rank as usize].push(candidate.member);
        }
        let key = match depends_on_topic {
            true => Cow::Owned(of_topic),
            false => Cow::Borrowed(group),
        };
        self.groups.insert(Box::from(&*key), found);
        key
    }

    fn queue_of(&self, member: &GroupMember) -> Option<&'s Queue> {
        let queue = self.queues.queue(member.recipient.session);
        queue.filter(|_| member.is_queued())
    }

    fn is_silent(&mut self, member: &GroupMember) -> bool {
        let queue = self.queue_of(member);
        let pace = queue.and_then(|queue| self.pace_of(member.recipient.session, queue));
        pace.is_some_and(Pace::is_silent)
    }

    /// `None` for a member from which the job would return at once, or never.
    fn judge(&mut self, candidate: &Candidate, group: &Group) -> Option<Fitness> {
        let member = &candidate.member;
        let session = member.recipient.session;
        let (fitness, places) = match self.queue_of(member) {
            Some(queue) if candidate.is_connected && queue.is_connected() => {
                self.judge_connected(session, queue, group)
            }
            // The backlog on disk of an absent member takes no job over.
            Some(queue) if queue.has_spill() => (Fitness::Absent, 0),
            Some(queue) => (Fitness::Absent, self.queues.places_in(queue, self.now_ms)),
            None if member.is_queued() && member.recipient.is_inherited => {
                (Fitness::Absent, usize::MAX)
            }
            None if member.is_queued() || !candidate.is_connected => return None,
            // Only its own shard knows the pace of an ordinary member.
            None if self.paces.is_some() => (Fitness::Busy, self.ordinary_places),
            None => (Fitness::Idle, self.ordinary_places),
        };
        match *self.places.entry(session).or_insert(places) {
            0 => Some(Fitness::Full),
            _ => Some(fitness),
        }
    }

    /// The fitness and the places of a persistent member that is connected.
    fn judge_connected(
        &mut self,
        session: SessionId,
        queue: &Queue,
        group: &Group,
    ) -> (Fitness, usize) {
        let queues = self.queues;
        if queue.has_spill() && !queues.takes_jobs_into_head(queue) {
            return (Fitness::Full, 0);
        }
        let places = queues.places_in(queue, self.now_ms);
        let Some(pace) = self.pace_of(session, queue) else {
            let fitness = if queue.has_spill() {
                Fitness::Backlogged
            } else if queues.is_idle(queue, self.now_ms) {
                Fitness::Idle
            } else {
                Fitness::Busy
            };
            return (fitness, places);
        };
        let (fitness, portion) = if group.is_silent {
            (Fitness::Busy, pace.portion_in_silence())
        } else if pace.is_silent() {
            (Fitness::Busy, 0)
        } else {
            (Fitness::Idle, pace.portion())
        };
        let held = queues.counts_of(queue).deliveries() as usize;
        (fitness, places.min(portion.saturating_sub(held)))
    }
}

/// A member of a group, as the table shows it.
struct Candidate {
    member: GroupMember,
    /// Whether it may read the topic.
    is_admitted: bool,
    is_connected: bool,
}
