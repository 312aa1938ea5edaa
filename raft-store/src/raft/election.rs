//! Decides when to stand for election, and which node stands first.
//!
//! openraft's own timers and its pre-vote are off. They know no ended process and no doubted log, and nodes of protocol 18
//! do not answer that pre-vote. The rules are:
//!
//! - A node stands only if it can win: a majority of the voters answers it, has no later log, and has not heard from a
//!   leader either (Raft's pre-vote, thesis §9.6). Each failed election raises the term. That
//!   would depose the leader after a partition, and keep the term of a better candidate behind a slow link too low.
//! - The leader is probed, too. If its process has ended, the election timeout is `election_min`. A leader that does
//!   not answer may be paused or waiting for its disk, so the timeout is `election_max`.
//! - A leader sends nothing while it waits long for its disk. If it says so, the timeout restarts.
//! - If several nodes could win, the node with the most up-to-date log stands first; the greatest id breaks a tie. The
//!   others follow one heartbeat later if it has not stood by then.
//! - A node does not compete with a candidate that answers, and a candidate waits for its voters, whose disks may be
//!   slow to save a vote. This avoids split votes.
//!
//! Safety does not depend on these rules: each voter decides for itself (`LeaderDuties::check_vote`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use parking_lot::Mutex;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1 as proto;

use crate::clock::Moment;
use crate::config::Timing;
use crate::network::pool::Purpose;
use crate::network::process_exits::{Sign, sign};
use crate::raft::leader::{LeaderLink, LeaderSeen};
use crate::raft::leader::{leads, leads_others};
use crate::types::wire::ToRaft;
use crate::types::{LogId, Member, TABLE_GROUP, Vote};

/// The usual pause between two pre-vote rounds.
const LOOK: Duration = Duration::from_millis(50);
/// The shortest pause between two rounds.
const LOOK_MIN: Duration = Duration::from_millis(2);

/// The signs of a leader that restart the election timeout.
pub(crate) trait LeaderActivity: Send + Sync {
    /// The time since a leader, this node or another, was last active. Can be more recent than the local Raft's view,
    /// because the flush of a vote can block Raft for a long time.
    fn leader_seen_ago(&self) -> Option<Duration>;
}

/// The latest result of the search for a leader, for the readiness message. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    found: Arc<Mutex<Found>>,
}

/// Empty while this node hears from a leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Found {
    /// The address of each member that does not answer, by node id, for messages.
    pub(crate) silent: BTreeMap<u64, String>,
    /// Since when another member has heard from a leader that does not reach this node.
    pub(crate) passed_over_since: Option<Moment>,
}

impl Search {
    pub(crate) fn get(&self) -> Found {
        self.found.lock().clone()
    }

    fn end(&self) {
        *self.found.lock() = Found::default();
    }

    fn note(&self, silent: BTreeMap<u64, String>, another_hears: bool) {
        let mut found = self.found.lock();
        let since = found.passed_over_since.filter(|_| another_hears);
        *found = Found {
            silent,
            passed_over_since: since.or_else(|| another_hears.then(Moment::now)),
        };
    }
}

/// How a member answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Silent,
    /// The member's process has ended.
    Ended,
    /// Another data directory answers at the member's address, and cannot vote for it.
    Replaced,
    /// The member hears from a leader, and refuses other candidates for this long.
    HearsLeader(Duration),
    /// The member is a candidate itself, and has this long to win.
    Stands(Duration),
    /// The member doubts its log, and would refuse this node's.
    Abstains,
    /// The member would consider a vote request. Holds its last log id.
    Listens(Option<LogId>),
}

/// The state of one pre-vote round.
#[derive(Debug)]
struct Round {
    own: u64,
    log_end: Option<LogId>,
    /// The voter sets; two during joint consensus.
    voters: Vec<BTreeSet<u64>>,
    /// The last leader that this node accepted, if it is still a member.
    leader: Option<u64>,
    answers: BTreeMap<u64, Answer>,
}

impl Round {
    /// Whether a majority of every voter set would grant its vote.
    fn can_win(&self) -> bool {
        let grants = |id: &&u64| match self.answers.get(id) {
            Some(Answer::Listens(log_end)) => *log_end <= self.log_end,
            _ => **id == self.own,
        };
        let is_won =
            |voters: &BTreeSet<u64>| voters.iter().filter(grants).count() > voters.len() / 2;
        self.is_voter() && self.voters.iter().all(is_won)
    }

    fn is_voter(&self) -> bool {
        self.voters.iter().any(|voters| voters.contains(&self.own))
    }

    /// Whether there is no leader to wait for: none is known, or its process has ended.
    fn leader_has_ended(&self) -> bool {
        let answer = self.leader.map(|leader| self.answers.get(&leader));
        answer.is_none_or(|answer| matches!(answer, Some(Answer::Ended | Answer::Replaced)))
    }

    /// Whether this node ranks above all other possible candidates, by last log id and then by Raft id.
    fn is_first(&self) -> bool {
        let own = (self.log_end, self.own);
        let is_behind = |(id, answer): (&u64, &Answer)| match answer {
            Answer::Listens(log_end) => (*log_end, *id) < own,
            _ => true,
        };
        self.answers.iter().all(is_behind)
    }

    /// The time until an answer may change.
    fn pause(&self) -> Duration {
        let left = self.answers.values().filter_map(|answer| match answer {
            Answer::HearsLeader(left) | Answer::Stands(left) => Some(*left),
            _ => None,
        });
        left.min().unwrap_or(LOOK).clamp(LOOK_MIN, LOOK)
    }
}

/// The result of a pre-vote round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    /// This node can win. `is_first` says whether it should stand before the others.
    CanWin {
        is_first: bool,
    },
    AskAgainIn(Duration),
}

/// The election timer's state, apart from the times of the leader's messages.
struct Wait {
    /// The timer restarts whenever this node votes, for itself or for another node.
    vote: Vote,
    since: Moment,
    /// When this node may stand, if another node has priority.
    turn: Option<Moment>,
    /// When the leader itself last answered a probe as active.
    reassured: Moment,
}

impl Wait {
    fn new(vote: Vote, since: Moment) -> Self {
        Self {
            vote,
            since,
            turn: None,
            reassured: since,
        }
    }
}

pub(crate) struct Election {
    pub(crate) leader: LeaderLink,
    pub(crate) leader_seen: LeaderSeen,
    pub(crate) activity: Arc<dyn LeaderActivity>,
    /// When the store started, and with it the first election timeout.
    pub(crate) started: Moment,
    pub(crate) search: Search,
    pub(crate) timing: Timing,
}

impl Election {
    pub(crate) async fn run(self) {
        let mut wait = Wait::new(self.leader.vote(), self.started);
        while !self.leader.local.is_removed() {
            let can_lose_lead = |metrics: &_| !leads(metrics) || leads_others(metrics);
            self.leader.wait_until(can_lose_lead).await;
            let pause = self.tick(&mut wait).await;
            tokio::time::sleep(pause).await;
        }
    }

    /// Stands for election if that is due. Returns the time until the next check.
    async fn tick(&self, wait: &mut Wait) -> Duration {
        let (since, silence) = self.silence(wait);
        let left = self.patience().saturating_sub(silence);
        if self.leader.is_only_voter() && self.leader.leadership().is_some() {
            return until_tick(self.timing.heartbeat);
        }
        // While a leader is heard, only its silence can make an election due.
        if silence < self.timing.heartbeat * 2 && since > wait.since && !left.is_zero() {
            return left.min(until_tick(self.timing.heartbeat));
        }
        if !left.is_zero() || self.stands() {
            return left.min(until_tick(LOOK)).max(LOOK_MIN);
        }
        let patience = since.max(wait.reassured) + self.timing.election_max;
        let is_first = match self.probe_members(patience, wait).await {
            Finding::CanWin { is_first } => is_first,
            Finding::AskAgainIn(pause) => return pause,
        };
        let now = Moment::now();
        let turn = match is_first {
            true => now,
            false => *wait.turn.get_or_insert(now + self.timing.heartbeat),
        };
        if now < turn {
            return turn.since(now).max(LOOK_MIN);
        }
        // This node may have heard from a leader or a candidate meanwhile. The metrics show a vote only after its flush.
        let latest = self.leader.raft.with_raft_state(|state| *state.vote_ref());
        let latest = latest.await.ok();
        let is_time = self.silence(wait).1 >= self.patience() && latest == Some(wait.vote);
        // A node that is about to leave stands, too, because it may have the only log that can win.
        if is_time && !self.leader.local.is_removed() {
            tracing::debug!(?silence, "this node stands for election");
            self.leader_seen.stands_now(self.leader.next_candidacy());
            // An error means that Raft has stopped, which ends the store.
            let _ = self.leader.raft.trigger().elect(false).await;
            // Raft answers when the vote is on disk. If the timer ran meanwhile, candidacies would queue up behind a
            // slow disk, and each would depose the next leader.
            let _ = self.leader.raft.with_raft_state(|_| ()).await;
            *wait = Wait::new(wait.vote, Moment::now());
        }
        LOOK
    }

    /// The minimum election timeout.
    fn patience(&self) -> Duration {
        match self.leader.is_only_voter() {
            true => Duration::ZERO,
            false => self.timing.election_min,
        }
    }

    /// Whether this node is a candidate that still waits for votes.
    fn stands(&self) -> bool {
        let stood = self.leader_seen.stood_at(self.leader.vote());
        let limit = self.timing.answer();
        stood.is_some_and(|at| Moment::now().since(at) < limit)
    }

    /// The start and the length of the current period without a leader's message or a new vote.
    fn silence(&self, wait: &mut Wait) -> (Moment, Duration) {
        let now = Moment::now();
        let vote = self.leader.vote();
        if vote != wait.vote {
            *wait = Wait::new(vote, now);
        }
        let heard = self.activity.leader_seen_ago().map(|ago| now - ago);
        if let Some(heard) = heard
            && now.since(heard) < self.timing.election_min
        {
            self.search.end();
            wait.turn = None;
        }
        let since = heard.map_or(wait.since, |heard| heard.max(wait.since));
        (since, now.since(since))
    }

    /// Probes all members, and stops once this node can win. Waits until `patience` for a leader whose process may
    /// still be running.
    async fn probe_members(&self, mut patience: Moment, wait: &mut Wait) -> Finding {
        let (mut round, members, leads) = self.begin_round();
        let may_stand = !leads && round.log_end >= self.leader.local.votes_from(TABLE_GROUP);
        // After a start, all answers count: a later log may hold entries that an older copy of another one has lost.
        let is_hasty = self.leader_seen.at().is_some();
        let others = members.iter().filter(|(id, _)| *id != round.own);
        let mut asked: FuturesUnordered<_> = others
            .map(async |(id, member)| (*id, self.ask(*id, member).await))
            .collect();
        loop {
            let left = patience.since(Moment::now());
            let is_due =
                (left.is_zero() || round.leader_has_ended()) && (is_hasty || asked.is_empty());
            if may_stand && is_due && round.can_win() {
                let is_first = round.is_first();
                return Finding::CanWin { is_first };
            }
            let next = asked.next();
            let answer = match left.is_zero() {
                true => next.await,
                false => match tokio::time::timeout(left, next).await {
                    Ok(answer) => answer,
                    Err(_) => continue,
                },
            };
            let Some((id, answer)) = answer else { break };
            if round.leader == Some(id) && matches!(answer, Answer::HearsLeader(_)) {
                wait.reassured = Moment::now();
                patience = wait.reassured + self.timing.election_max;
            }
            round.answers.insert(id, answer);
        }
        self.note(&round, &members);
        let left = patience.since(Moment::now());
        let pause = match left.is_zero() {
            true => round.pause(),
            false => round.pause().min(left.max(LOOK_MIN)),
        };
        Finding::AskAgainIn(pause)
    }

    /// Returns an empty round, the members, and whether this node considers itself the leader.
    fn begin_round(&self) -> (Round, Vec<(u64, Arc<Member>)>, bool) {
        let log_end = self.leader.log_end();
        let metrics = self.leader.raft.server_metrics();
        let metrics = metrics.borrow();
        let membership = metrics.membership_config.membership();
        let members = membership.nodes();
        let members: Vec<_> = members.map(|(id, member)| (*id, member.clone())).collect();
        let is_member = |id: &u64| members.iter().any(|(member, _)| member == id);
        let own = self.leader.local.raft_id;
        let round = Round {
            own,
            log_end,
            voters: membership.get_joint_config().clone(),
            leader: metrics
                .current_leader
                .filter(|id| *id != own && is_member(id)),
            answers: BTreeMap::new(),
        };
        let leads = metrics.state == ServerState::Leader;
        (round, members, leads)
    }

    fn note(&self, round: &Round, members: &[(u64, Arc<Member>)]) {
        let is_silent = |id: &u64| {
            let answer = round.answers.get(id);
            matches!(
                answer,
                Some(Answer::Silent | Answer::Ended | Answer::Replaced)
            )
        };
        let silent = members.iter().filter(|(id, _)| is_silent(id));
        let silent = silent.map(|(id, member)| {
            let address = self.leader.pool.address_of(member);
            let remark = match round.answers.get(id) {
                Some(Answer::Replaced) => ", with its old data directory",
                _ => "",
            };
            (member.node_id, format!("{address}{remark}"))
        });
        let mut answers = round.answers.values();
        let another_hears = answers.any(|answer| matches!(answer, Answer::HearsLeader(_)));
        self.search.note(silent.collect(), another_hears);
    }

    async fn ask(&self, id: u64, member: &Member) -> Answer {
        let limit = self.timing.quick_answer();
        let mut broken = false;
        loop {
            let asked = tokio::time::timeout(limit, self.greet(id, member)).await;
            let reply = match asked {
                Err(_) => return Answer::Silent,
                Ok(Ok(reply)) => reply,
                Ok(Err(status)) => match sign(&status) {
                    Sign::Refused => return Answer::Ended,
                    Sign::Broken if broken => return Answer::Ended,
                    Sign::Broken => {
                        broken = true;
                        continue;
                    }
                    Sign::Unclear => return Answer::Silent,
                },
            };
            return match reply.raft_id == id {
                true => self.interpret(reply),
                false => Answer::Replaced,
            };
        }
    }

    async fn greet(&self, id: u64, member: &Member) -> Result<proto::HelloReply, tonic::Status> {
        let local = &self.leader.local;
        let mut client = self.leader.pool.client_of(member, Purpose::Raft)?;
        let header = Some(local.header(id, &member.disk_id));
        let request = proto::HelloRequest {
            header,
            peers_hash: local.peers_hash,
        };
        client.hello(request).await.map(tonic::Response::into_inner)
    }

    fn interpret(&self, reply: proto::HelloReply) -> Answer {
        if reply.removed {
            // The member has applied the removal of this data directory.
            self.leader.local.set_removed();
            return Answer::HearsLeader(LOOK);
        }
        let left = |ago: Option<u64>, time: Duration| {
            let left = time.saturating_sub(Duration::from_millis(ago?));
            (!left.is_zero()).then_some(left)
        };
        if let Some(left) = left(reply.leader_seen_ms_ago, self.timing.refusal()) {
            return Answer::HearsLeader(left);
        }
        match left(reply.stood_ms_ago, self.timing.answer()) {
            Some(left) => Answer::Stands(left),
            None if reply.votes_from.map(ToRaft::to_raft) > self.leader.log_end() => {
                Answer::Abstains
            }
            None => Answer::Listens(reply.last_log_id.map(ToRaft::to_raft)),
        }
    }
}

#[cfg(test)]
mod tests;
