//! Hands on the unsent jobs of the ordinary members of share groups that are behind.
//!
//! No other shard knows the load of such a member. So at each tick it [offers](Signal) jobs to other ordinary members.
//! One that holds less than its [portion](super::pace) accepts as many as it lacks. The next tick sends these.

use super::{
    heirs::{ORDINARY_PASS_BYTES, ordinary_places},
    pace::Paces,
    signal::{Room, Signal},
};
use crate::{
    node::router::{GroupMember, ShareGroup},
    session::entries::{SessionEntry, SessionKey},
    shard::publish::Publishing,
};
use raftmq_mqtt::{
    codec::QoS,
    publication::{Publication, Stored},
    session::Waiting,
    share::Load,
};
use rustc_hash::{FxHashMap, FxHashSet};
use std::{collections::VecDeque, time::Instant};

/// The most offers of one shard in a tick, and of one member to one group.
const TICK_OFFERS_MAX: usize = 256;
const GROUP_OFFERS_MAX: usize = 32;
/// The messages at the front of a queue among which a member finds its groups.
const SEARCHED_FOR_GROUPS: usize = 256;
/// The same for the jobs that it hands on. It is also the most that one shard hands on in a tick.
const TICK_JOBS_MAX: usize = 8_192;

/// The ordinary members of this shard that give or take jobs.
#[derive(Default)]
pub(crate) struct OrdinaryDonors {
    /// The members that the last patrol has found behind. They take turns.
    pub(super) behind: VecDeque<SessionKey>,
    pub(super) paces: Paces,
    /// Moves the offers round a large group.
    turn: usize,
    /// The members that have accepted an offer in the last tick. Their jobs are still to come.
    expecting: FxHashSet<SessionKey>,
}

/// The work of one tick.
struct Tick<'t> {
    paces: &'t mut Paces,
    now: Instant,
    expecting: FxHashSet<SessionKey>,
    /// A member accepts one offer at a time.
    accepting: FxHashSet<SessionKey>,
    offers_left: usize,
    jobs_left: usize,
    bytes_left: usize,
}

impl Tick<'_> {
    /// The deliveries that a member holds beyond its portion.
    fn surplus_of(&mut self, key: SessionKey, entry: &mut SessionEntry) -> usize {
        let Some(pace) = self.paces.read_ordinary(key, entry, self.now) else {
            return 0;
        };
        if pace.is_silent() {
            return entry.held_deliveries();
        }
        entry.held_deliveries().saturating_sub(pace.portion())
    }

    /// The deliveries that a member lacks to its portion.
    fn lack_of(&mut self, key: SessionKey, entry: &mut SessionEntry) -> usize {
        let pace = self.paces.read_ordinary(key, entry, self.now);
        let Some(pace) = pace.filter(|pace| !pace.is_silent()) else {
            return 0;
        };
        pace.portion().saturating_sub(entry.held_deliveries())
    }
}

impl Publishing<'_> {
    /// Called at each tick. Answers the signals that have come, and sends new offers.
    pub(crate) fn share_ordinary_jobs(&mut self, donors: &mut OrdinaryDonors) {
        let signals = std::mem::take(self.deliverer.job_signals);
        let expecting = std::mem::take(&mut donors.expecting);
        if (signals.is_empty() && donors.behind.is_empty()) || !self.engine.lease.is_held() {
            return;
        }
        let mut tick = Tick {
            paces: &mut donors.paces,
            now: self.clock.now,
            expecting,
            accepting: FxHashSet::default(),
            offers_left: TICK_OFFERS_MAX,
            jobs_left: TICK_JOBS_MAX,
            bytes_left: ORDINARY_PASS_BYTES,
        };
        let owned_at = self.deliverer.output.begin_relay();
        for signal in &signals {
            let signal = signal.publication();
            match Signal::decode(signal.payload) {
                Some(Signal::Offer) => self.answer_offer(&signal, &mut tick),
                Some(Signal::Accept(room)) => self.give_jobs(&signal, room, &mut tick),
                None => {}
            }
        }
        donors.turn += 1;
        for _ in 0..donors.behind.len() {
            let Some(key) = donors.behind.pop_front_if(|_| tick.offers_left > 0) else {
                break;
            };
            self.offer_jobs(key, donors.turn, &mut tick);
            donors.behind.push_back(key);
        }
        donors.expecting = tick.accepting;
        self.deliverer.output.owns_clients_at(owned_at);
        self.deliverer.output.wake();
    }

    fn offer_jobs(&mut self, key: SessionKey, turn: usize, tick: &mut Tick<'_>) {
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        if tick.surplus_of(key, entry) == 0 {
            return;
        }
        let donor = entry.client_id.clone();
        for example in one_job_of_each_group(entry) {
            let job = example.publication();
            let route = self.route(job.topic);
            let Some(group) = group_of(route.groups(), &job) else {
                continue;
            };
            let first = turn.wrapping_mul(GROUP_OFFERS_MAX + 1) % group.members.len().max(1);
            let (last_members, first_members) = group.members.split_at(first);
            let ring = first_members.iter().chain(last_members);
            let heirs = ring.filter(|member| member.client_id != donor && takes_offers(member));
            for heir in heirs.take(GROUP_OFFERS_MAX) {
                self.send_signal(Signal::Offer, &donor, job.topic, (&group.name, heir));
                tick.offers_left = tick.offers_left.saturating_sub(1);
            }
        }
    }

    fn answer_offer(&mut self, offer: &Publication<'_>, tick: &mut Tick<'_>) {
        let Some(target) = offer.target else { return };
        let Some(room) = self.room_of(target.client_id, tick) else {
            return;
        };
        let route = self.route(offer.topic);
        let group = group_of(route.groups(), offer);
        if let Some(donor) = group.and_then(|group| member_of(group, offer.publisher)) {
            let to = (target.group, donor);
            self.send_signal(Signal::Accept(room), target.client_id, offer.topic, to);
        }
    }

    /// `None` if the member takes no job now.
    fn room_of(&mut self, client_id: &str, tick: &mut Tick<'_>) -> Option<Room> {
        let key = self.deliverer.sessions.find(client_id)?;
        let entry = self.deliverer.sessions.get_mut(key)?;
        let places = ordinary_places(self.engine).saturating_sub(entry.queue_len());
        let jobs = tick.lack_of(key, entry).min(places);
        let connection = entry.connection.as_ref()?;
        let has_room = jobs > 0
            && !tick.expecting.contains(&key)
            && self.deliverer.memory.has_plenty_for_queues
            && !entry.session.outbound.is_full();
        let room = Room {
            jobs: jobs as u32,
            packet_bytes_max: connection.recipient.max_packet_size,
        };
        (has_room && tick.accepting.insert(key)).then_some(room)
    }

    /// Sends the oldest unsent jobs to the member that has accepted an offer.
    fn give_jobs(&mut self, accept: &Publication<'_>, room: Room, tick: &mut Tick<'_>) {
        let Some(donor) = accept.target else { return };
        let Some(key) = self.deliverer.sessions.find(donor.client_id) else {
            return;
        };
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        let surplus = tick.surplus_of(key, entry);
        let mut wanted = surplus.min(room.jobs as usize).min(tick.jobs_left);
        if wanted == 0 {
            return;
        }
        let outbound = &mut entry.session.outbound;
        let jobs = outbound.take_among_oldest(TICK_JOBS_MAX, |waiting| {
            if wanted == 0 || tick.bytes_left == 0 || group_name_of(waiting) != Some(donor.group) {
                return false;
            }
            // A frame is longer than its packet.
            let bytes = waiting.message().publication().frame_len();
            if bytes > room.packet_bytes_max as usize {
                return false;
            }
            wanted -= 1;
            tick.jobs_left -= 1;
            tick.bytes_left = tick.bytes_left.saturating_sub(bytes);
            true
        });
        for job in jobs {
            self.pass_to_heir(&job.message().publication(), accept.publisher);
        }
    }

    /// The job returns to its member if `heir` has left, or may not read it.
    fn pass_to_heir(&mut self, job: &Publication<'_>, heir: &str) {
        let Some(donor) = job.target else { return };
        let route = self.route(job.topic);
        let Some(group) = group_of(route.groups(), job) else {
            return self.deliverer.deliver_directed(job);
        };
        let Some(heir) = member_of(group, heir).filter(|heir| takes_offers(heir)) else {
            return self.deliverer.deliver_directed(job);
        };
        // A member with a full portion looks stalled. After so many hops it keeps the job all the same.
        let hops = Load::Stalled.hops_max(group.members.len() - 1);
        self.send_after_hops(job, (donor.group, heir), hops);
    }
}

/// Nothing shows the pace of a member with QoS 0. A persistent one gets its portion in `behind`.
fn takes_offers(member: &GroupMember) -> bool {
    let is_qos_0 = member.options & 0b11 == 0;
    !is_qos_0 && !member.is_stranded && !member.recipient.is_persistent
}

/// The group of a message that may move.
fn group_name_of(waiting: &Waiting) -> Option<&str> {
    let group = waiting.message().publication().target?.group;
    (waiting.qos() != QoS::AtMostOnce && !group.is_empty()).then_some(group)
}

fn one_job_of_each_group(entry: &SessionEntry) -> Vec<Stored> {
    let oldest = entry.session.outbound.queue().take(SEARCHED_FOR_GROUPS);
    let by_group: FxHashMap<_, _> = oldest
        .filter_map(|waiting| Some((group_name_of(waiting)?, waiting.message())))
        .collect();
    by_group.into_values().cloned().collect()
}

fn group_of<'g>(groups: &'g [ShareGroup], job: &Publication<'_>) -> Option<&'g ShareGroup> {
    let name = job.target?.group;
    groups.iter().find(|group| *group.name == *name)
}

fn member_of<'g>(group: &'g ShareGroup, client_id: &str) -> Option<&'g GroupMember> {
    let members = &group.members;
    let at = members.binary_search_by(|member| (*member.client_id).cmp(client_id));
    at.ok().map(|at| &members[at])
}
