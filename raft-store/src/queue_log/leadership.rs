//! Makes the table's leader the leader of the queues. With two leaders, one broken link could stop two of three nodes.
//!
//! The group has no election timer, and no leases that a new leader would have to wait for. The table's leader forms
//! it, and stands for election whenever it does not lead it. If its log is behind, it asks the voter with the latest
//! log to stand. That *interim leader* serves until the table's leader has nearly caught up, and then accepts no more
//! batches, so that the table's leader can win.
//!
//! Safety does not depend on these rules, except that all nodes begin with the same first entry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::{EntryPayload, ServerState};
use prost::Message;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::{self as proto, Op, op::Kind};
use tokio::time::timeout;

use super::candidates::{Candidates, describe};
use crate::clock::Moment;
use crate::commands::applied::Followers;
use crate::commands::batcher::ProposalQueue;
use crate::config::Timing;
use crate::raft::groups::Group;
use crate::raft::leader::{Leader, LeaderLink};
use crate::storage::failure::Failure;
use crate::types::wire::{ToRaft, ToWire};
use crate::types::{
    AppendRequest, ChangeMembers, LogEntry, Member, Membership, Vote, log_id, voters,
};

/// The interval between two checks while the groups have different leaders.
const LOOK: Duration = Duration::from_millis(10);
/// No election waits for this group's heartbeats. They repeat a lost commit index, reveal a later leader, and show that
/// the group is not stalled.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(500);
/// An interim leader accepts no batches when the table's leader lacks at most this many entries.
const ENTRIES_BEHIND_MAX: u64 = 8;

pub(crate) struct Leadership {
    pub(crate) table: Group,
    pub(crate) queues: Group,
    pub(crate) followers: Arc<Followers>,
    pub(crate) commands: ProposalQueue,
    pub(crate) is_leader: Arc<AtomicBool>,
    pub(crate) timing: Timing,
    pub(crate) failure: Failure,
}

/// The efforts of the table's leader to lead the queues, too.
struct Takeover {
    /// When it began, or last started an election.
    since: Moment,
    /// The wait for the result of the next election. It doubles, because the voters' disks may be slow.
    patience: Duration,
    patience_max: Duration,
    /// Until then the votes for this node's last candidacy may still arrive.
    stands_until: Moment,
}

impl Takeover {
    /// Stands for election, unless the last one is still open. The probes go on meanwhile: an election that is lost to a
    /// later log has deposed the interim leader, and the group needs a new one at once.
    async fn stand(&mut self, link: &LeaderLink) -> Duration {
        let is_open = link.raft.server_metrics().borrow().state == ServerState::Candidate;
        if is_open && Moment::now() < self.stands_until {
            return LOOK;
        }
        stand(link).await;
        self.stands_until = Moment::now() + self.patience;
        self.attempted();
        Duration::ZERO
    }

    fn attempted(&mut self) {
        self.since = Moment::now();
        self.patience = (self.patience * 2).min(self.patience_max);
    }
}

impl Leadership {
    pub(crate) async fn run(self) {
        let mut table = self.table.leader.roles.clone();
        let mut queues = self.queues.leader.roles.clone();
        let mut takeover = None;
        while table.has_changed().is_ok() && queues.has_changed().is_ok() {
            let leads_table = table.borrow_and_update().state == ServerState::Leader;
            let leads = queues.borrow_and_update().state == ServerState::Leader;
            self.is_leader.store(leads, Ordering::Relaxed);
            let pause = if leads_table && !leads {
                let begin = || Takeover {
                    since: Moment::now(),
                    patience: LOOK,
                    patience_max: self.timing.answer(),
                    stands_until: Moment::now(),
                };
                self.take_over(takeover.get_or_insert_with(begin)).await
            } else {
                takeover = None;
                if leads {
                    self.lead().await
                } else {
                    Duration::MAX
                }
            };
            if !pause.is_zero() {
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    _ = table.changed() => {}
                    _ = queues.changed() => {}
                }
            }
        }
    }

    /// Returns the time until the next call.
    async fn lead(&self) -> Duration {
        let link = &self.queues.leader;
        let Some(Leader::Other(id, member)) = self.table.leader.current() else {
            link.merger.open();
            let _ = link.raft.trigger().heartbeat().await;
            return until_tick(HEARTBEAT);
        };
        let end = link.log_end().map_or(0, |end| end.index);
        let is_near = self
            .queues
            .replicated_index(id)
            .is_some_and(|index| index + ENTRIES_BEHIND_MAX >= end);
        let is_voter = link.is_voter(id);
        match is_voter && is_near {
            true => link.merger.close(),
            false => link.merger.open(),
        }
        let _ = link.raft.trigger().heartbeat().await;
        // The table has elected a node whose removal was interrupted. The lease shows that this is no old news.
        if !is_voter && self.followers.lease.is_held() {
            let change = ChangeMembers::AddVoters(BTreeMap::from([(id, member)]));
            let _ = timeout(
                self.timing.answer(),
                link.raft.change_membership(change, true),
            )
            .await;
        }
        LOOK * 3
    }

    /// Makes one step towards leading the queues. Returns the time until the next one.
    async fn take_over(&self, takeover: &mut Takeover) -> Duration {
        let link = &self.queues.leader;
        link.merger.open();
        let Some(founders) = self.founders().await else {
            return Duration::ZERO;
        };
        if link.log_end().is_none() {
            self.write_first_entry(founders).await;
            return LOOK;
        }
        let members = self.table.leader.membership();
        let own = link.local.raft_id;
        let mut metrics = link.roles.clone();
        let candidates = self.probe(members.membership()).await;
        if candidates.may_change() && self.has_live_leader() {
            return LOOK;
        }
        if candidates.can_win(own, link.membership().membership().get_joint_config()) {
            return takeover.stand(link).await;
        }
        // A hopeless candidacy would only disturb `membership::rescue`.
        if candidates.lack_majority()
            || (candidates.leader().is_some() && self.hears_leader(takeover.since))
        {
            return LOOK;
        } else if let Some(id) = candidates.best_other(own)
            && let Some(member) = members.membership().get_node(&id)
            && let Ok((mut client, header)) = link.client(id, member)
        {
            let asked = client.campaign(proto::CampaignRequest {
                header: Some(header),
            });
            let _ = timeout(self.timing.answer() * 2, asked).await;
        } else {
            return LOOK;
        }
        let before = candidates.0.get(&own).and_then(|own| own.vote);
        let elected = metrics.wait_for(|now| {
            now.state == ServerState::Leader
                || (now.vote.committed && Some(now.vote.to_wire()) != before)
        });
        let _ = timeout(takeover.patience, elected).await;
        takeover.attempted();
        Duration::ZERO
    }

    /// The encoded first members of the group. Returns `None` after a short wait if the table does not name them yet,
    /// or if no quorum confirms this node as the table's leader.
    async fn founders(&self) -> Option<Bytes> {
        let mut applied = self.followers.progress.subscribe();
        let founders = || {
            Some(
                self.followers
                    .table
                    .read()
                    .queues_formed()?
                    .membership
                    .clone(),
            )
        };
        let leadership = self.table.leader.leadership().filter(|own| {
            let contact = self.table.last_contact(&own.voters);
            contact.is_some_and(|at| Moment::now().since(at) < self.timing.lease)
        });
        let Some(leadership) = leadership else {
            let _ = timeout(LOOK, applied.changed()).await;
            return None;
        };
        if founders().is_none() {
            self.propose_formation(leadership.term);
            // The proposal's own answer would wait for nodes that were up before an upgrade, and have not started yet.
            let formed = async { while founders().is_none() && applied.changed().await.is_ok() {} };
            let _ = timeout(self.timing.answer(), formed).await;
        }
        founders()
    }

    /// The table's voters stay the same meanwhile, because every change of the voters begins in this group.
    fn propose_formation(&self, term: u64) {
        let stored = self.table.leader.membership();
        let voters = voters(stored.membership());
        let mut founders = members_of(stored.membership());
        founders.retain(|id, _| voters.contains(id));
        let membership = Membership::from(founders).to_wire().encode_to_vec().into();
        let kind = Some(Kind::FormQueues(proto::FormQueues { membership }));
        let incarnation = self.followers.local.incarnation();
        drop(
            self.commands
                .propose_in_term(Op { kind }, incarnation, term),
        );
    }

    async fn write_first_entry(&self, founders: Bytes) {
        let Ok(Ok(founders)) = proto::RaftMembership::decode(founders).map(ToRaft::to_raft) else {
            self.failure
                .set("the first members of the queues cannot be read from the cluster state");
            return;
        };
        let link = &self.queues.leader;
        // `Raft::initialize` puts this node's id into the entry, but every node that may write it must write the same.
        // So the entry comes from a leader with the unused Raft id 0, which writes no other one.
        let request = AppendRequest {
            vote: Vote::new_committed(link.vote().leader_id.term + 1, 0),
            prev_log_id: None,
            entries: vec![LogEntry {
                log_id: log_id(0, 0, 0),
                payload: EntryPayload::Membership(founders),
            }],
            leader_commit: None,
        };
        let _ = link.raft.append_entries(request).await;
    }

    /// Asks the members for their logs, and stops once this node can win and a live leader has answered.
    async fn probe(&self, members: &Membership) -> Candidates {
        let link = &self.queues.leader;
        let (own, stored) = (link.local.raft_id, link.membership());
        let mut asked = FuturesUnordered::new();
        for (id, member) in members.nodes() {
            if *id != own {
                let limit = self.timing.quick_answer();
                asked.push(self.table.leader.probe(link.group, *id, member, limit));
            }
        }
        let mut candidates = Candidates(BTreeMap::from([(own, describe(link))]));
        let needs_leader = self.has_live_leader();
        while (!candidates.can_win(own, stored.membership().get_joint_config())
            || (needs_leader && candidates.leader().is_none()))
            && let Some(answer) = asked.next().await
        {
            candidates.0.extend(answer);
            candidates.0.insert(own, describe(link));
        }
        candidates
    }

    fn has_live_leader(&self) -> bool {
        self.queues
            .leader_seen
            .at()
            .is_some_and(|at| Moment::now().since(at) < self.timing.heartbeat * 2)
    }

    /// Whether the interim leader reaches this node, or has had too little time for that after `since`.
    fn hears_leader(&self, since: Moment) -> bool {
        let heard = self
            .queues
            .leader_seen
            .at()
            .map_or(since, |at| at.max(since));
        Moment::now().since(heard) < self.timing.answer() * 2
    }
}

fn members_of(membership: &Membership) -> BTreeMap<u64, Arc<Member>> {
    membership
        .nodes()
        .map(|(id, member)| (*id, member.clone()))
        .collect()
}

/// Stands for election, and gives the voters time to answer.
pub(crate) async fn stand(link: &LeaderLink) {
    let (before, begun) = (link.vote(), Instant::now());
    // An error means that Raft has stopped, which ends the store.
    let _ = link.raft.trigger().elect(false).await;
    // Raft answers when the vote is on disk.
    let _ = link.raft.with_raft_state(|_| ()).await;
    // The voters need about as long to save their votes as this node has needed.
    let mut metrics = link.roles.clone();
    let decided = metrics.wait_for(|now| now.vote != before && now.state != ServerState::Candidate);
    let _ = timeout((LOOK + begun.elapsed()) * 4, decided).await;
}

#[cfg(test)]
mod tests {
    use openraft::RaftLogReader;

    use super::*;
    use crate::config::StoreConfig;
    use crate::fixtures::waiting::{TestResult, until};
    use crate::fixtures::{self, NoObserver};
    use crate::store::Store;

    /// Several leaders of the table may write it, and so may those of protocol 18.
    #[tokio::test]
    async fn the_id_of_the_first_entry_does_not_name_its_writer() -> TestResult {
        let dir = tempfile::tempdir()?;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let config = StoreConfig {
            rpc_address: listener.local_addr()?.to_string(),
            ..fixtures::config(dir.path())
        };
        let store = Store::open(config, NoObserver).await?;
        let mut log = store.queues().group.log.clone();
        until(|| log.bytes() > 0).await?;
        let first = log.try_get_log_entries(..1).await?;
        assert_eq!(first[0].log_id, log_id(0, 0, 0));
        Ok(())
    }
}
