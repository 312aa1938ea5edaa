//! Asks the other voters for their logs while this node doubts its own, and ends the doubt when it has caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;

use futures::future::join_all;
use raftmq_proto::v1::ProbeReply;

use super::origin::Origin;
use crate::config::Timing;
use crate::liveness::catch_up::CatchUp;
use crate::queue_log::candidates::log_end;
use crate::raft::leader::LeaderLink;
use crate::storage::failure::Failure;
use crate::types::{LogId, QUEUES_GROUP, TABLE_GROUP};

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
        raftmq_platform::spawn_blocking(move || change(&origin)).await?
    }

    /// Keeps the floors current. An end that was never committed can vanish with its node.
    async fn follow_voters(&self) -> Infallible {
        let (local, own) = (&self.table.local, self.table.local.raft_id);
        loop {
            let (table, queues) = tokio::join!(self.logs(TABLE_GROUP), self.logs(QUEUES_GROUP));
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

    /// The log of each other member that answers, by Raft id.
    async fn logs(&self, group: u32) -> BTreeMap<u64, ProbeReply> {
        let (members, own) = (self.table.membership(), self.table.local.raft_id);
        let others = members.nodes().filter(|(id, _)| **id != own);
        let limit = self.timing.quick_answer();
        let asked = others.map(|(id, member)| self.table.probe(group, *id, member, limit));
        join_all(asked).await.into_iter().flatten().collect()
    }
}

/// The end of the latest of the `logs`, if they are all, or include an undoubted one from every majority that `own` can
/// have been part of.
fn floor(
    own: u64,
    voters: &[BTreeSet<u64>],
    logs: &BTreeMap<u64, ProbeReply>,
) -> Option<Option<LogId>> {
    let is_covered = |set: &BTreeSet<u64>| {
        let others = || set.iter().filter(|id| **id != own).map(|id| logs.get(id));
        let unsure = others().filter(|log| log.is_none_or(|log| log.votes_from.is_some()));
        others().all(|log| log.is_some()) || unsure.count() < set.len() / 2
    };
    let latest = logs.values().map(log_end).max().flatten();
    voters.iter().all(is_covered).then_some(latest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;
    use crate::types::wire::ToWire;

    #[test]
    fn the_floor_needs_an_answer_from_every_majority_that_this_node_was_in() {
        let end = |index| Some(log_id(1, 1, index));
        // Node 6 and higher doubt their logs, too.
        let log = |id: u64| ProbeReply {
            last_log_id: end(id).map(ToWire::to_wire),
            votes_from: end(0).filter(|_| id >= 6).map(ToWire::to_wire),
            ..ProbeReply::default()
        };
        let among = |voters: BTreeSet<u64>, answering: &[u64]| {
            floor(
                1,
                &[voters],
                &answering.iter().map(|id| (*id, log(*id))).collect(),
            )
        };
        let of = |size: u64, answering: &[u64]| among((1..=size).collect(), answering);
        assert_eq!(among([1, 2, 3, 4, 6].into(), &[2, 3, 6]), None);
        assert_eq!(among([1, 2, 3, 4, 6].into(), &[2, 3, 4]), Some(end(4)));
        assert_eq!(among([1, 6, 7].into(), &[6, 7]), Some(end(7)));
        assert_eq!(of(1, &[]), Some(None));
        assert_eq!((of(2, &[]), of(2, &[2])), (None, Some(end(2))));
        assert_eq!((of(3, &[3]), of(3, &[2, 3])), (None, Some(end(3))));
        assert_eq!((of(5, &[4, 5]), of(5, &[2, 3, 4])), (None, Some(end(4))));
    }
}
