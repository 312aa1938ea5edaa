//! Fetches the segments that a received snapshot names.
//!
//! The leader keeps no log for the copy. If it has purged the entries behind the snapshot meanwhile, it sends a later
//! one, which needs only the new messages. Each such round is shorter than the one before, until the log suffices.

use std::collections::BTreeMap;
use std::io;

use super::copier::{Copier, Halt};
use super::fetch::{FetchRate, Outcome, Pass, Wanted};
use super::peers::put_silent_last;
use super::staging::Staging;
use super::{Order, blocking};
use crate::queues::Queues;
use crate::stream_files::SegmentKey;

/// The work for one snapshot.
#[derive(Default)]
struct Plan {
    total_bytes: u64,
    /// The segments that this node had already.
    present: Vec<SegmentKey>,
    /// The sizes of the segments that are still to be fetched.
    missing: BTreeMap<SegmentKey, u64>,
    staged: Vec<SegmentKey>,
    has_skipped: bool,
}

impl Plan {
    /// Blocks. Frees the space of dropped segments first: a disk need not hold the old and the new history at once.
    fn new(staging: &Staging, snapshot: &Queues) -> io::Result<Self> {
        staging.files.remove_dropped_by(snapshot)?;
        let mut plan = Self::default();
        for (key, bytes) in segments(snapshot) {
            plan.total_bytes += bytes;
            match staging.files.has(key, bytes)? {
                true => plan.present.push(key),
                false => drop(plan.missing.insert(key, bytes)),
            }
        }
        staging.keep_only(plan.missing.keys().copied())?;
        Ok(plan)
    }
}

fn segments(snapshot: &Queues) -> impl Iterator<Item = (SegmentKey, u64)> {
    snapshot.segment_lists().flat_map(|list| {
        let key = move |first| SegmentKey {
            stream: list.id,
            first,
        };
        (list.segments.iter()).map(move |segment| (key(segment.first), segment.bytes))
    })
}

impl Copier {
    /// Works until the order is answered or replaced. It goes on if the leader has stopped waiting, for the next snapshot.
    pub(super) async fn install(&mut self, order: Order) {
        let mut plan = None;
        // The log of another leader may take this node beyond the snapshot, which Raft then ignores.
        while self.queues.raft.metrics().borrow().last_applied < order.last_log_id {
            let obstacle = match self.attempt(&order, &mut plan).await {
                Ok(true) => break,
                Ok(false) => None,
                Err(Halt::Order) => return,
                Err(Halt::Obstacle(obstacle)) => Some(obstacle),
            };
            obstacle.iter().for_each(|obstacle| self.warn(obstacle));
            self.copy.findings.lock().obstacle = obstacle;
            self.pause().await;
        }
        let mut findings = self.copy.findings.lock();
        (findings.snapshot, findings.obstacle) = (None, None);
        let _ = order.done.send(());
    }

    /// Returns whether the segments are in their places.
    async fn attempt(&mut self, order: &Order, kept: &mut Option<Plan>) -> Result<bool, Halt> {
        self.yield_to_order()?;
        let plan = match kept.take() {
            Some(plan) => plan,
            None => self.plan(order).await?,
        };
        self.fetch_missing(order, kept.insert(plan)).await?;
        // A start removes the segments that its snapshot does not name, so they stay staged until one is installed.
        let Some(plan) = kept.take_if(|_| !order.done.is_closed()) else {
            return Ok(false);
        };
        for key in plan.staged {
            self.put(key).await?;
        }
        let files = self.staging.files.clone();
        blocking(move || files.flush_segments(&plan.present)).await?;
        self.copy.findings.lock().skips += u64::from(plan.has_skipped);
        Ok(true)
    }

    async fn plan(&mut self, order: &Order) -> io::Result<Plan> {
        let (staging, snapshot) = (self.staging.clone(), order.streams.clone());
        let plan = blocking(move || Plan::new(&staging, &snapshot)).await;
        let plan = plan.inspect_err(|_| self.staged.clear())?;
        self.staged.retain(|key, _| plan.missing.contains_key(key));
        if self.history.is_none() {
            let bytes: u64 = plan.missing.values().sum();
            tracing::info!(bytes, "this node copies the streams from the others");
            self.history = Some(plan.missing.keys().copied().collect());
        }
        Ok(plan)
    }

    /// The newest segments come first, because the stream may drop the oldest ones meanwhile.
    async fn fetch_missing(&mut self, order: &Order, plan: &mut Plan) -> Result<(), Halt> {
        let lacking =
            |(key, bytes): (&SegmentKey, &u64)| bytes.saturating_sub(self.staged_bytes(*key));
        let done_bytes = plan.total_bytes - plan.missing.iter().map(lacking).sum::<u64>();
        self.copy.findings.lock().snapshot = Some((done_bytes, plan.total_bytes));
        let mut pass = self.begin_pass();
        put_silent_last(&mut pass.peers, &self.table).await;
        for (key, bytes) in plan.missing.clone().into_iter().rev() {
            let is_history = self.history.as_ref().is_some_and(|all| all.contains(&key));
            let pace = if is_history {
                FetchRate::Limited
            } else {
                FetchRate::Unlimited
            };
            match self.fetch(Wanted { key, bytes, pace }, &mut pass).await? {
                Outcome::Complete => plan.staged.push(key),
                Outcome::Dropped => plan.has_skipped = true,
                Outcome::Lacking if obstacle(&pass, order.leader).is_some() => continue,
                // No member has the rest, so waiting would not bring it back. The repair reports the loss.
                Outcome::Lacking => plan.staged.push(key),
            }
            plan.missing.remove(&key);
            let mut findings = self.copy.findings.lock();
            findings.obstacle = None;
            if let Some((done_bytes, _)) = &mut findings.snapshot {
                *done_bytes += bytes.saturating_sub(self.staged_bytes(key));
            }
        }
        match obstacle(&pass, order.leader).filter(|_| !plan.missing.is_empty()) {
            Some(obstacle) => Err(Halt::Obstacle(obstacle)),
            None => Ok(()),
        }
    }
}

/// `None`: all members have answered in this pass.
fn obstacle(pass: &Pass, leader: u64) -> Option<String> {
    if !pass.peers.iter().any(|peer| peer.raft_id == leader) {
        return Some("it does not know all members yet".into());
    }
    let silent = pass.silent_nodes();
    let named: Vec<_> = silent.iter().map(|id| format!("node {id}")).collect();
    let named = named.join(" and ");
    (!silent.is_empty())
        .then(|| format!("no node that answers has all segments intact. Start {named}, or replace a disk that is lost: raftmq ctl join"))
}

#[cfg(test)]
mod tests {
    use super::super::peers::Peer;
    use super::*;
    use crate::types::Member;

    #[test]
    fn a_copy_does_not_wait_for_a_directory_whose_successor_answers() {
        let peer = |(raft_id, node_id)| Peer {
            raft_id,
            member: Member {
                node_id,
                ..Member::default()
            },
        };
        let pass = |members: &[(u64, u64)]| Pass {
            peers: members.iter().copied().map(peer).collect(),
            silent: BTreeMap::from([(10, 1)]),
        };
        let waiting = obstacle(&pass(&[(10, 1), (30, 3)]), 30);
        assert!(waiting.is_some_and(|text| text.contains("Start node 1")));
        assert_eq!(obstacle(&pass(&[(10, 1), (11, 1), (30, 3)]), 30), None);
    }
}
