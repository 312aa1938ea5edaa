//! The leader's duties for the table: granting leases, declaring silent nodes down, and proposing `Tick`.
//!
//! A node serves clients only while it holds a lease, which it renews through `grant`. When a node stays silent beyond
//! its lease, `run_due` proposes `NodeDown`, and the others stop waiting for it. Leases belong to a *life*: the time from
//! a node's `NodeUp` until it is declared down or restarts. The table has no clock, so the command `Tick` brings it the
//! time when something is due, such as the expiry of a session. `Tick`s also show that the cluster serves, and end
//! abandoned sessions in a nearly full table.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use raftmq_platform::clock::steady_ms;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::{self as proto, Op, op::Kind};

use crate::clock::Moment;
use crate::commands::batcher::{Proposal, ProposalQueue};
use crate::commands::fence::Fence;
use crate::commands::progress::Progress;
use crate::config::Timing;
use crate::liveness::lease::grantor::Grantor;
use crate::liveness::limping::pings::Pings;
use crate::liveness::outage::OutageWatch;
use crate::network::process_exits::ProcessExits;
use crate::node::live_nodes::{LifeId, LivesView};
use crate::node::local::LocalNode;
use crate::raft::election::LeaderActivity;
use crate::raft::leader::leads;
use crate::raft::leader::{LeaderLink, LeaderSeen};
use crate::raft::quorum::{Closed, QuorumContact};
use crate::storage::log::LogStore;
use crate::table::{Outcome, SharedTable};
use crate::time::Timekeeper;

/// The longest interval between two checks for due work.
const LOOK: Duration = Duration::from_millis(100);
/// The interval while `Tick`s work off a backlog. It is a few times as long as the work of one `Tick`, so that messages
/// get most of the time.
const LOOK_IN_BACKLOG: Duration = Duration::from_millis(10);
/// A leader that causes a node's silence should hand over. If that fails, it declares the node down after this multiple
/// of [`Timing::patience`], because all clients wait meanwhile.
const SPARED_FACTOR: u32 = 5;

/// The latest `Tick` that this node has proposed.
pub(crate) struct LastTick {
    now_ms: u64,
    answer: Proposal,
    /// Whether the `Tick` before it had left due work.
    is_in_backlog: bool,
}

/// The leader's duties. On a node that is not the leader they do nothing.
pub(crate) struct LeaderDuties {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) leader: LeaderLink,
    pub(crate) leader_seen: LeaderSeen,
    pub(crate) queue: ProposalQueue,
    pub(crate) contact: Arc<QuorumContact>,
    pub(crate) process_exits: ProcessExits,
    pub(crate) progress: Arc<Progress>,
    pub(crate) fence: Arc<Fence>,
    pub(crate) table: Arc<SharedTable>,
    pub(crate) lives: LivesView,
    pub(crate) timing: Timing,
    pub(crate) time: Arc<Timekeeper>,
    pub(crate) started: Moment,
    /// Whether the log held a vote or an entry at the start.
    pub(crate) is_restart: bool,
    pub(crate) grantor: Mutex<Option<Grantor>>,
    pub(crate) last_tick: Mutex<Option<LastTick>>,
    pub(crate) outage: Mutex<OutageWatch>,
    pub(crate) pings: Arc<Pings>,
    /// The limping nodes that get no lease, because they are too slow to drain themselves.
    pub(crate) evicted: Mutex<Vec<u64>>,
    /// Notified when this leader should give way instead of declaring a node down.
    pub(crate) is_to_blame: tokio::sync::Notify,
}

impl LeaderDuties {
    /// Grants a lease to a life of a node. The error is the reason for a refusal.
    pub(crate) fn grant(&self, life: LifeId, applied: u64) -> Result<Duration, String> {
        let now = Moment::now();
        let leadership = self
            .leader
            .leadership()
            .ok_or("this node is not the leader")?;
        let members = self.leader.membership();
        if !members.nodes().any(|(_, member)| member.node_id == life.0) {
            return Err("the node is not a member".into());
        }
        if self.evicted.lock().contains(&life.0) {
            return Err("the node limps, and has not finished its drain".into());
        }
        if !self.time.is_trusted() {
            return Err("no majority has confirmed the leader's time yet".into());
        }
        // Lock first, because the grantor forgets a life that is down.
        let mut grantor = self.grantor.lock();
        if !self.lives.is_up(life) {
            return Err("the cluster state does not show this run of the node as up".into());
        }
        // No lease is granted until `run` has noticed the new term.
        let grantor = grantor
            .as_mut()
            .filter(|grantor| grantor.term == leadership.term);
        let grantor = grantor.ok_or("the leader is new")?;
        let (own, voters) = (self.local.raft_id, &leadership.voters);
        let quorum = self.contact.rely(own, leadership.term, voters, now);
        let span = grantor.grant(
            life,
            applied,
            self.progress.own(),
            quorum,
            now,
            &self.local.peer_timings.shortest(&self.timing),
        )?;
        Ok(span)
    }

    /// [`LeaderActivity::leader_seen_ago`] for a probe. A leader that waits for its disk sends no heartbeats, but counts
    /// as active. That ends after the timeout of an RPC, so that a leader whose disk hangs is replaced.
    pub(crate) fn reported_silence(&self, log: &LogStore) -> Option<Duration> {
        let silence = self.leader_seen_ago()?;
        let is_flushing = self.leader.leadership().is_some() && !log.unflushed().is_empty();
        Some(match is_flushing && silence < self.timing.answer() {
            true => Duration::ZERO,
            false => silence,
        })
    }

    /// The latest time at which a leader, this node or another, may count this node as part of its quorum.
    fn last_support(&self, now: Moment) -> Option<Moment> {
        let own = self.contact_as_leader(now).max(self.contact.relied_on());
        own.max(self.leader_seen.asked_at())
            .max(self.support_before_start())
    }

    /// An upper bound on the last acknowledgement of the previous process, on which a lease may still rest.
    fn support_before_start(&self) -> Option<Moment> {
        (self.is_restart && !self.leader.is_only_voter()).then_some(self.started)
    }

    /// Call this before passing a vote request for `term` to Raft. `None` means that the vote must be refused, because
    /// this node recently supported a leader, possibly itself. This is the only guard of the leases: openraft's
    /// own is waived.
    pub(crate) fn check_vote(&self, term: u64) -> Option<Closed> {
        // Close first, so that no lease is based on a later contact than the one checked below.
        let closed = self.contact.close(term);
        let now = Moment::now();
        let last = self.last_support(now);
        let is_free = last.is_none_or(|last| now.since(last) > self.timing.refusal());
        is_free.then_some(closed)
    }

    fn contact_as_leader(&self, now: Moment) -> Option<Moment> {
        let leadership = self.leader.leadership()?;
        let (own, voters) = (self.local.raft_id, &leadership.voters);
        self.contact.last(own, leadership.term, voters, now)
    }

    /// For a new leader: an upper bound on the quorum contacts that earlier leaders based leases on. The other voters
    /// waited out the refusal time before they voted. This node's vote for itself had no such check, so its own part in
    /// earlier quorums counts separately.
    fn earlier_contact(&self, now: Moment) -> Moment {
        let own = self.contact.relied_on().max(self.leader_seen.asked_at());
        let others = now - self.timing.refusal();
        others.max(self.started).max(own.unwrap_or(self.started))
    }

    /// Takes a member's report of its clocks, and returns the time for that member.
    pub(crate) fn tell_time(
        &self,
        raft_id: u64,
        report: Option<proto::ClockReport>,
    ) -> proto::ClusterTime {
        let Some(leadership) = self.leader.leadership() else {
            return proto::ClusterTime::default();
        };
        if let Some(report) = report {
            self.time.note(raft_id, report);
        }
        self.time.lead(self.local.raft_id, &leadership);
        self.time.answer()
    }

    /// Records the applied index that a node reported.
    pub(crate) fn heard(&self, node_id: u64, applied: u64) {
        if self.progress.set_peer(node_id, applied) {
            self.fence.advance();
        }
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let mut metrics = self.leader.roles.clone();
        let look = self.timing.heartbeat.min(LOOK);
        let mut next = None;
        loop {
            let due = next.map_or(LOOK, |next: Moment| next.since(Moment::now()));
            let has_duties = leads(&metrics.borrow());
            tokio::select! {
                () = tokio::time::sleep(due.min(until_tick(look))), if has_duties => {}
                changed = metrics.changed() => if changed.is_err() { return },
            }
            next = self.run_due();
        }
    }

    /// Runs the duties that are due. Returns the time of the next one, if it is known.
    fn run_due(&self) -> Option<Moment> {
        let now = Moment::now();
        let Some(leadership) = self.leader.leadership() else {
            *self.grantor.lock() = None;
            return None;
        };
        let (own, voters) = (self.local.raft_id, &leadership.voters);
        let quorum = self.contact.last(own, leadership.term, voters, now);
        // Both duties end sessions, and stamp their commands with the time.
        let has_time = self.time.lead(own, &leadership);
        let silence = {
            let mut slot = self.grantor.lock();
            let known = slot
                .take()
                .filter(|grantor| grantor.term == leadership.term);
            let grantor = slot.insert(known.unwrap_or_else(|| {
                let (earlier, index) = (self.earlier_contact(now), leadership.last_log_index);
                Grantor::new(leadership.term, now, earlier, index)
                    .succeeding(self.leader_seen.at(), &self.timing)
            }));
            if grantor.note_quorum(quorum, now, &self.timing) {
                tracing::debug!(term = leadership.term, "this node is the leader");
            }
            grantor.note_applied(now, self.progress.own(), &self.timing);
            let has_ended = |(node_id, _): LifeId| self.process_exits.has_ended(node_id);
            let up = self.lives.up();
            grantor.forget_all_but(&up);
            // The table refuses the commands of a node that is not up. On a slow disk, repeated `NodeDown`s would keep
            // overtaking the `NodeUp` of a restarted leader.
            let may_judge = has_time && self.local.is_up();
            let mut judged = up;
            judged.retain(|life| {
                may_judge
                    && (has_ended(*life) || !self.spares(life.0, grantor.silence_of(*life, now)))
            });
            grantor.give_up_silent(judged, has_ended, now, &self.timing)
        };
        for life in silence.over {
            // Debug level only: the proposal has no effect without a majority, and nodes log it when they apply it.
            tracing::debug!(
                node = life.0,
                incarnation = life.1,
                "the leader proposes to declare a silent node down"
            );
            self.command(node_down(life), leadership.term);
        }
        let patience = self.timing.patience();
        if let Some(at) = quorum {
            let followed_at = self.leader_seen.at();
            self.outage.lock().note_quorum(at, followed_at, patience);
        }
        // A `Tick` says that the cluster serves at its time, and can be committed much later.
        let has_quorum = quorum.is_some_and(|at| now.since(at) <= patience);
        let may_tick = has_time && has_quorum && self.local.is_up();
        let next_slice = (may_tick && self.propose_tick()).then(|| now + LOOK_IN_BACKLOG);
        silence.next.into_iter().chain(next_slice).min()
    }

    /// Whether a node must not be declared down, because its silence is this leader's fault (G14).
    fn spares(&self, node_id: u64, silence: Duration) -> bool {
        let patience = self.timing.patience();
        if silence < self.timing.lease * 2 / 3 || silence > patience * SPARED_FACTOR {
            return false;
        }
        self.pings.hurry();
        let is_to_blame = self.pings.is_to_blame_for(node_id);
        if is_to_blame && silence >= patience {
            self.is_to_blame.notify_waiters();
        }
        is_to_blame
    }

    /// When the table needs the next `Tick`, Unix milliseconds.
    fn next_tick_ms(&self) -> Option<u64> {
        let table = self.table.read();
        let owed_ms = table.tick_owed_ms();
        let mut outage = self.outage.lock();
        if owed_ms.is_none() {
            // The outage concerns no session.
            outage.take();
        }
        let report_ms = outage.is_unreported().then_some(0);
        let times = [table.next_due_ms(), owed_ms, report_ms];
        times.into_iter().flatten().min()
    }

    fn abandoned_to_end(&self, now_ms: u64) -> Option<proto::EndAbandoned> {
        let seconds = u32::try_from(self.timing.abandoned_after?.as_secs()).unwrap_or(u32::MAX);
        self.table.abandoned_to_end(now_ms, seconds)
    }

    /// Proposes a `Tick` if the table needs one. Returns whether there is a backlog of due work.
    ///
    /// One `Tick` is under way at a time, and shares its entry with other commands. On a slow disk, more would come
    /// faster than they are committed, and hold up all other commands. Each `Tick` of a backlog waits for the fence, and
    /// so for the slowest node.
    fn propose_tick(&self) -> bool {
        let now_ms = steady_ms();
        let end_abandoned = self.abandoned_to_end(now_ms);
        let next_ms = if end_abandoned.is_some() {
            Some(0)
        } else {
            self.next_tick_ms()
        };
        let Some(due_ms) = next_ms.filter(|due| *due <= now_ms) else {
            return false;
        };
        let mut last = self.last_tick.lock();
        // The answer also waits for the fence, so a later deadline shows sooner that the table has the `Tick`.
        let mut is_in_backlog = false;
        if let Some(last) = last.as_mut().filter(|last| due_ms <= last.now_ms) {
            match (&mut last.answer).now_or_never() {
                None => return last.is_in_backlog,
                Some(answer) => is_in_backlog = matches!(answer, Ok(Outcome::Ticked)),
            }
        }
        let kind = Some(Kind::Tick(proto::Tick {
            end_abandoned,
            ..self.tick(now_ms)
        }));
        *last = Some(LastTick {
            now_ms,
            answer: self.queue.propose(Op { kind }, self.local.incarnation()),
            is_in_backlog,
        });
        is_in_backlog
    }

    /// The command that brings the table this time.
    pub(super) fn tick(&self, now_ms: u64) -> proto::Tick {
        proto::Tick {
            now_ms,
            default_expiry_seconds: self.timing.default_expiry_seconds,
            is_after_outage: self.outage.lock().take() || self.timing.is_closed,
            end_abandoned: None,
        }
    }

    /// Proposes a command as the leader of `term`. It takes effect in that term or not at all. If it is lost, a later
    /// check decides again.
    pub(super) fn command(&self, op: Op, term: u64) {
        drop(
            self.queue
                .propose_in_term(op, self.local.incarnation(), term),
        );
    }
}

fn node_down((node_id, incarnation): LifeId) -> Op {
    let reason = "its serving lease ended".to_owned();
    Op {
        kind: Some(Kind::NodeDown(proto::NodeDown {
            node_id,
            incarnation,
            reason,
            now_ms: steady_ms(),
        })),
    }
}

impl LeaderActivity for LeaderDuties {
    fn leader_seen_ago(&self) -> Option<Duration> {
        if self.leader_seen.is_active() {
            return Some(Duration::ZERO);
        }
        let now = Moment::now();
        let seen = self.leader_seen.at().max(self.last_support(now));
        seen.map(|at| now.since(at))
    }
}
