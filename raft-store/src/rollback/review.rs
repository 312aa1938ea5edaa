//! Asks the other voters for their logs while this node doubts its own, and ends the doubt when it has caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;

use futures::future::join_all;

use super::origin::Origin;
use crate::catch_up::CatchUp;
use crate::config::Timing;
use crate::failure::Failure;
use crate::leader::LeaderLink;
use crate::raft_types::{LogId, QUEUES_GROUP, TABLE_GROUP};
use crate::wire::ToRaft;

pub(crate) struct Review {
    pub(crate) table: LeaderLink,
    pub(crate) catch_up: CatchUp,
    pub(crate) origin: Origin,
    pub(crate) timing: Timing,
    pub(crate) failure: Failure,
}

impl Review {
    /// Runs as long as the store.
    pub(crate) async fn run(self) {
        let Err(error) = self.review_each_doubt().await;
        let path = self.origin.path();
        self.failure
            .set(&format!("{} cannot be written: {error}", path.display()));
    }

    async fn review_each_doubt(&self) -> io::Result<Infallible> {
        let floors = &self.table.local.doubt.floors;
        loop {
            // Cannot fail, because `self` owns the sender.
            let _ = floors.subscribe().wait_for(Option::is_some).await;
            self.write(Origin::doubt).await?;
            tokio::select! {
                () = async { while !self.catch_up.run().await {} } => {}
                never = self.follow_voters() => match never {},
            }
            floors.send_replace(None);
            self.write(Origin::trust).await?;
            tracing::info!("this node has caught up, and trusts its log again");
        }
    }

    async fn write(&self, change: fn(&Origin) -> io::Result<()>) -> io::Result<()> {
        let origin = self.origin.clone();
        tokio::task::spawn_blocking(move || change(&origin)).await?
    }

    /// Keeps the floors current. An end that was never committed can vanish with its node.
    async fn follow_voters(&self) -> Infallible {
        let (local, own) = (&self.table.local, self.table.local.raft_id);
        loop {
            let (table, queues) = tokio::join!(self.ends(TABLE_GROUP), self.ends(QUEUES_GROUP));
            let members = self.table.membership();
            let voters = members.membership().get_joint_config();
            if let (Some(table), Some(queues)) =
                (floor(own, voters, &table), floor(own, voters, &queues))
            {
                local.doubt.floors.send_replace(Some([table, queues]));
            }
            tokio::time::sleep(self.timing.heartbeat).await;
        }
    }

    /// The end of the log of each other member that answers, by Raft id.
    async fn ends(&self, group: u32) -> BTreeMap<u64, Option<LogId>> {
        let (members, own) = (self.table.membership(), self.table.local.raft_id);
        let others = members.nodes().filter(|(id, _)| **id != own);
        let limit = self.timing.heartbeat * 2;
        let asked = others.map(|(id, member)| self.table.probe(group, *id, member, limit));
        let answers = join_all(asked).await.into_iter().flatten();
        answers
            .map(|(id, reply)| (id, reply.last_log_id.map(ToRaft::to_raft)))
            .collect()
    }
}

/// The latest of the `ends`, if they include another member of every majority that `own` can have been part of.
fn floor(
    own: u64,
    voters: &[BTreeSet<u64>],
    ends: &BTreeMap<u64, Option<LogId>>,
) -> Option<Option<LogId>> {
    let is_covered = |set: &BTreeSet<u64>| {
        let silent = set
            .iter()
            .filter(|id| **id != own && !ends.contains_key(id));
        silent.count() < (set.len() / 2).max(1)
    };
    let latest = ends.values().copied().max().flatten();
    voters.iter().all(is_covered).then_some(latest)
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;

    use super::*;

    #[test]
    fn the_floor_needs_an_answer_from_every_majority_that_this_node_was_in() {
        let end = |index| Some(LogId::new(CommittedLeaderId::new(1, 1), index));
        let of = |size: u64, answering: &[u64]| {
            let ends = answering.iter().map(|id| (*id, end(*id))).collect();
            floor(1, &[(1..=size).collect()], &ends)
        };
        assert_eq!(of(1, &[]), Some(None));
        assert_eq!((of(2, &[]), of(2, &[2])), (None, Some(end(2))));
        assert_eq!((of(3, &[3]), of(3, &[2, 3])), (None, Some(end(3))));
        assert_eq!((of(5, &[4, 5]), of(5, &[2, 3, 4])), (None, Some(end(4))));
    }
}
