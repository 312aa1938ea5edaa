//! Linearizable reads (Raft §6.4): the index that a read has to wait for.
//!
//! openraft answers only on the leader, and knows nothing of early commits. This module also asks a remote leader. It
//! keeps one round in flight at a time; requests that arrive meanwhile share the next round.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::LinearizerOption;
use raftmq_proto::v1 as proto;
use tokio::sync::{mpsc, oneshot};

use crate::config::Timing;
use crate::raft::leader::{Leader, LeaderLink};
use crate::types::TABLE_GROUP;

/// Limit on queued requests; more are refused.
const WAITING_MAX: usize = 65_536;
const ROUND_TIMEOUT_MIN: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(20);
/// A node that needs longer to reach the leader's index asks for a newer index.
pub(crate) const CATCH_UP_ROUND: Duration = Duration::from_secs(10);

/// The leader is unknown or unreachable, or cannot confirm a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoIndex;

type Reply = oneshot::Sender<Result<u64, NoIndex>>;

/// Clones share the rounds.
#[derive(Clone, Debug)]
pub(crate) struct ReadIndex {
    questions: mpsc::Sender<(Scope, Reply)>,
    is_failing: Arc<AtomicBool>,
}

/// Which node may supply the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The current leader, local or remote.
    Cluster,
    /// Only this node, if it is the leader. Used for requests from other nodes.
    ThisNode,
}

impl ReadIndex {
    pub(crate) fn start(leader: LeaderLink, timing: &Timing) -> Self {
        let (questions, receiver) = mpsc::channel(WAITING_MAX);
        tokio::spawn(answer(
            leader,
            timing.answer().max(ROUND_TIMEOUT_MIN),
            receiver,
        ));
        Self {
            questions,
            is_failing: Arc::default(),
        }
    }

    /// Whether the last question to the cluster got no index.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// An index that covers all commits before this call. A follower of the queues can be ahead of it.
    pub(crate) async fn ask(&self, scope: Scope) -> Result<u64, NoIndex> {
        let (reply, index) = oneshot::channel();
        self.questions
            .try_send((scope, reply))
            .map_err(|_| NoIndex)?;
        let index = index.await.unwrap_or(Err(NoIndex));
        if scope == Scope::Cluster {
            self.is_failing.store(index.is_err(), Ordering::Relaxed);
        }
        index
    }
}

async fn answer(
    leader: LeaderLink,
    limit: Duration,
    mut questions: mpsc::Receiver<(Scope, Reply)>,
) {
    while let Some(first) = questions.recv().await {
        let mut asking = vec![first];
        while let Ok(next) = questions.try_recv() {
            asking.push(next);
        }
        let scope = if asking.iter().any(|(scope, _)| *scope == Scope::Cluster) {
            Scope::Cluster
        } else {
            Scope::ThisNode
        };
        let round = tokio::time::timeout(limit, round(&leader, scope, limit)).await;
        let index = round.unwrap_or(Err(NoIndex));
        if index.is_err() {
            leader.changed_within(RETRY).await;
        }
        for (scope, reply) in asking {
            let own = matches!(index, Ok((_, Source::ThisNode)));
            let answer = index.map(|(index, _)| index);
            let _ = reply.send(if scope == Scope::Cluster || own {
                answer
            } else {
                Err(NoIndex)
            });
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    ThisNode,
    Other,
}

async fn round(
    leader: &LeaderLink,
    scope: Scope,
    limit: Duration,
) -> Result<(u64, Source), NoIndex> {
    match leader.current().ok_or(NoIndex)? {
        Leader::ThisNode => own_index(leader, limit)
            .await
            .map(|index| (index, Source::ThisNode)),
        Leader::Other(..) if scope == Scope::ThisNode => Err(NoIndex),
        Leader::Other(id, member) => {
            let (mut client, header) = leader.client(id, &member).map_err(|_| NoIndex)?;
            let request = proto::ReadIndexRequest {
                header: Some(header),
            };
            let reply = client.read_index(request).await.map_err(|status| {
                leader.note_failure(&member, &status);
                NoIndex
            })?;
            match reply.into_inner().result {
                Some(proto::read_index_reply::Result::Index(index)) => Ok((index, Source::Other)),
                Some(proto::read_index_reply::Result::NotLeader(_)) | None => Err(NoIndex),
            }
        }
    }
}

async fn own_index(leader: &LeaderLink, limit: Duration) -> Result<u64, NoIndex> {
    // Confirming leadership sends heartbeats, which must not happen during a leadership transfer.
    if leader.merger.is_closed() {
        return Err(NoIndex);
    }
    // A follower can show an entry before the leader knows of its commit (`client::early_commit`). The API reads the
    // table, and must not go back from one node to the next.
    let is_table = leader.group == TABLE_GROUP;
    let shown = (leader.raft.metrics().borrow().last_log_index).filter(|_| is_table);
    // Only answers to requests that are sent from now on count. Without a limit, Raft would keep the read for a day.
    let fresh_quorum = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(limit);
    let confirmed = leader.raft.get_read_log_id(fresh_quorum).await;
    let (read, _) = confirmed.map_err(|_| NoIndex)?;
    Ok(read.index().max(shown.unwrap_or(0)))
}
