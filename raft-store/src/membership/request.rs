//! Forwards a membership request from any node to the leader.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use raftmq_proto::v1::{self as proto, membership_reply::Result as Reply, membership_request};

use super::{ChangeRequest, Members, MembershipChange, MembershipError, Mode};
use crate::health::NodeState;
use crate::raft::leader::Leader;
use crate::types::Member;

/// Timeouts for finding a leader and for its answer.
const FIND_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(25);
const RETRY: Duration = Duration::from_millis(50);

const NO_LEADER: &str = "there is no leader with a majority, so the members cannot change. Start the missing nodes \
                         with their data. If that is lost for good, see 'raftmq recover --help'";

impl Members {
    /// Lets the current leader make a change, and asks its successor if the leader changes meanwhile.
    pub(crate) async fn request_change(
        &self,
        change: &ChangeRequest,
        mode: Mode,
    ) -> Result<MembershipChange, MembershipError> {
        let end = Instant::now() + FIND_TIMEOUT;
        let mut may_be_done = false;
        loop {
            let retry = match self.ask_leader(change, mode).await {
                Ok(answer) if may_be_done => return accept_repeated_removal(change, answer),
                Ok(answer) => return answer,
                Err(retry) => retry,
            };
            may_be_done |= retry == RetryReason::LeaderLost;
            if Instant::now() > end {
                return Err(MembershipError::Unavailable(NO_LEADER.into()));
            }
            self.leader.changed_within(RETRY).await;
        }
    }

    async fn ask_leader(&self, change: &ChangeRequest, mode: Mode) -> Result<Answer, RetryReason> {
        match self.leader.current().ok_or(RetryReason::NotLeader)? {
            Leader::ThisNode => {
                let answer = self.execute(change, mode).await;
                answer.ok_or(RetryReason::NotLeader)
            }
            Leader::Other(id, member) => self.forward(id, &member, change, mode).await,
        }
    }

    async fn forward(
        &self,
        id: u64,
        member: &Member,
        change: &ChangeRequest,
        mode: Mode,
    ) -> Result<Answer, RetryReason> {
        let client = self.leader.client(id, member);
        let (mut client, header) = client.map_err(|_| RetryReason::NotLeader)?;
        let request = proto::MembershipRequest {
            header: Some(header),
            change: Some(change.clone().into()),
            dry_run: mode == Mode::Forecast,
            states: match change {
                ChangeRequest::Spare { states, .. } => states
                    .iter()
                    .map(|(id, state)| (*id, state.word().to_owned()))
                    .collect(),
                _ => HashMap::new(),
            },
        };
        let asked = client.change_membership(request);
        let reply = match tokio::time::timeout(ANSWER_TIMEOUT, asked).await {
            Ok(Ok(reply)) => reply.into_inner().result,
            // The leader may have died during the request. Ask its successor.
            Ok(Err(_)) => return Err(RetryReason::LeaderLost),
            Err(_) => {
                let why = "the leader did not answer in time".to_owned();
                return Ok(Err(MembershipError::Unavailable(why)));
            }
        };
        match reply.ok_or(RetryReason::NotLeader)? {
            Reply::NotLeader(_) => Err(RetryReason::NotLeader),
            Reply::Done(done) => Ok(Ok(done.into())),
            Reply::Refused(proto::MembershipRefusal { code, reason }) => {
                Ok(Err(MembershipError::Refused { code, reason }))
            }
            Reply::Unavailable(why) => Ok(Err(MembershipError::Unavailable(why))),
        }
    }
}

type Answer = Result<MembershipChange, MembershipError>;

/// Why the leader has to be asked again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetryReason {
    /// Another node is the leader, or there is none.
    NotLeader,
    /// The leader did not answer, but may have made the change.
    LeaderLost,
}

/// Treats `unknown_node` as success for a retried removal, which the previous leader may have completed.
fn accept_repeated_removal(change: &ChangeRequest, answer: Answer) -> Answer {
    match (change, answer) {
        (ChangeRequest::Remove { .. }, Err(MembershipError::Refused { code, .. }))
            if code == "unknown_node" =>
        {
            Ok(MembershipChange {
                change: "leaves".into(),
                ..MembershipChange::default()
            })
        }
        (_, answer) => answer,
    }
}

impl From<ChangeRequest> for membership_request::Change {
    fn from(change: ChangeRequest) -> Self {
        match change {
            ChangeRequest::Admit { node_id, address } => {
                Self::Admit(proto::AdmitNode { node_id, address })
            }
            ChangeRequest::Remove { node_id } => Self::Remove(proto::RemoveNode { node_id }),
            ChangeRequest::Spare { node_id, .. } => Self::Spare(node_id),
        }
    }
}

impl ChangeRequest {
    /// The request of another node.
    pub(crate) fn received(
        change: membership_request::Change,
        states: &HashMap<u64, String>,
    ) -> Self {
        match change {
            membership_request::Change::Admit(proto::AdmitNode { node_id, address }) => {
                Self::Admit { node_id, address }
            }
            membership_request::Change::Remove(proto::RemoveNode { node_id }) => {
                Self::Remove { node_id }
            }
            membership_request::Change::Spare(node_id) => Self::Spare {
                node_id,
                states: states
                    .iter()
                    .map(|(id, word)| (*id, NodeState::from_word(word)))
                    .collect(),
            },
        }
    }
}

/// The answer to another node.
pub(crate) fn reply(
    answer: Option<Result<MembershipChange, MembershipError>>,
) -> proto::MembershipReply {
    let result = match answer {
        None => Reply::NotLeader(proto::NotLeader { leader_id: 0 }),
        Some(Ok(done)) => Reply::Done(done.into()),
        Some(Err(MembershipError::Refused { code, reason })) => {
            Reply::Refused(proto::MembershipRefusal { code, reason })
        }
        Some(Err(MembershipError::Unavailable(why))) => Reply::Unavailable(why),
    };
    proto::MembershipReply {
        result: Some(result),
    }
}
