//! Collects the reports of all nodes concurrently, and derives the leader, the membership and the lag from them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;

use crate::api::{Api, Member};
use crate::node::{
    HAS_NOT_JOINED, InspectReply, MemberState, Node, NodeDelay, NodeError, VitalsReply,
};

/// Timeout for resolving a host name.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// Why a node that is no member of a cluster knows nothing of the others.
const NOT_ASKED: &str = "not asked: the asking node is not part of a cluster";

/// One node of the cluster.
#[derive(Debug, Clone)]
pub(crate) struct NodeEvidence {
    pub(crate) id: u64,
    /// `{id}@{address}`.
    pub(crate) name: String,
    /// The node's report, or why there is none.
    pub(crate) answer: Result<InspectReply, Silence>,
    pub(crate) clock: Option<ClockReading>,
}

impl NodeEvidence {
    /// The evidence in a node's vitals. It is enough for a view, but not for the doctor.
    pub(crate) fn of_vitals(
        api: &Api,
        member: &Member,
        answer: Result<&VitalsReply, &NodeError>,
    ) -> Self {
        let answer = answer.map(|vitals| InspectReply {
            not_ready: vitals.not_ready.clone(),
            health: vitals.health.clone(),
            term: vitals.term,
            leader: vitals.leader_id.unwrap_or(0),
            members: vitals.members.clone(),
            queues: vitals.queues.clone(),
            ..Default::default()
        });
        Self {
            id: member.id,
            name: member.name.clone(),
            answer: answer.map_err(|error| silence(api, error)),
            clock: None,
        }
    }

    /// "host:port", where the asked node reaches it.
    pub(crate) fn address(&self) -> &str {
        let address = self.name.split_once('@');
        address.map_or(&self.name, |(_, address)| address)
    }
}

/// Why a node gives no report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Silence {
    pub(crate) cause: SilenceCause,
    /// The error text of the operating system or of the node.
    pub(crate) reason: String,
    /// The reason without the node and its address, for a sentence that names them already.
    pub(crate) short_reason: String,
    /// The host name in the node's address, when it does not resolve on the asked node.
    pub(crate) unresolved: Option<String>,
}

impl Silence {
    pub(crate) fn new(cause: SilenceCause, reason: &str) -> Self {
        Self {
            cause,
            reason: reason.to_owned(),
            short_reason: reason.to_owned(),
            unresolved: None,
        }
    }
}

impl From<&NodeError> for Silence {
    fn from(error: &NodeError) -> Self {
        let (cause, short_reason) = match error {
            NodeError::Unreachable {
                cause,
                is_tls: true,
                ..
            } => (SilenceCause::Tls, cause.clone()),
            NodeError::Unreachable { cause, .. } => (SilenceCause::NoAnswer, cause.clone()),
            NodeError::Late(_, time) => (SilenceCause::NoAnswer, format!("no answer in {time:?}")),
            NodeError::NotJoined(_) => (SilenceCause::NotJoined, HAS_NOT_JOINED.to_owned()),
            NodeError::Incompatible(why) => (SilenceCause::OtherProtocol, why.clone()),
            _ => (SilenceCause::NoAnswer, error.to_string()),
        };
        Self {
            short_reason,
            ..Self::new(cause, &error.to_string())
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SilenceCause {
    /// Nothing answers at its address.
    NoAnswer,
    /// The node runs, but the TLS handshake with it fails.
    Tls,
    /// The node runs, but its data directory is not that of a member.
    NotJoined,
    /// The node runs, but has no version of the protocol in common with the asked one.
    OtherProtocol,
    /// The asked node is not a member of a cluster, so it may not ask others.
    AskerNotJoined,
}

/// Another node's clock relative to this node's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClockReading {
    /// Positive if the other clock is ahead. Assumes that the response took half of the round trip.
    pub(crate) offset_ms: i64,
    /// The maximum error of the offset in either direction.
    pub(crate) uncertainty_ms: u64,
}

impl ClockReading {
    /// Computes the offset from the local time of the request, the round-trip time, and the time in the response.
    pub(crate) fn new(asked_at_ms: u64, round_trip_ms: u64, answered_ms: u64) -> Self {
        let here = asked_at_ms.saturating_add(round_trip_ms / 2);
        let offset_ms = i64::try_from(i128::from(answered_ms) - i128::from(here));
        Self {
            offset_ms: offset_ms.unwrap_or(i64::MAX),
            uncertainty_ms: round_trip_ms.div_ceil(2),
        }
    }
}

/// Asks all nodes at the same time.
pub(crate) async fn collect(api: &Api) -> Vec<NodeEvidence> {
    join_all(api.members().into_iter().map(|member| inspect(api, member))).await
}

/// Like [`collect`], with a question that needs neither the disks nor the shards.
pub(crate) async fn collect_vitals(api: &Api) -> Vec<NodeEvidence> {
    let answers = api
        .ask_all(|node| Box::pin(async move { node.vitals().await }))
        .await;
    answers
        .iter()
        .map(|(member, answer)| NodeEvidence::of_vitals(api, member, answer.as_ref()))
        .collect()
}

/// Like [`collect`], and also looks up the names of the silent nodes. That can wait for a name server.
pub(crate) async fn collect_for_doctor(api: &Api) -> Vec<NodeEvidence> {
    let look_up = |mut node: NodeEvidence| async move {
        if let Err(silence) = &mut node.answer {
            silence.unresolved = unresolved(&node.name).await;
        }
        node
    };
    join_all(collect(api).await.into_iter().map(look_up)).await
}

/// Makes each node record on its disk that there are tokens. It does so whenever it is inspected.
pub(crate) async fn announce_tokens(api: &Api) {
    collect(api).await;
}

async fn inspect(api: &Api, member: Member) -> NodeEvidence {
    let answer = api.ask(&member, |node| Box::pin(question(node))).await;
    let (clock, answer) = match answer {
        Ok((clock, answer)) => (clock, Ok(answer)),
        Err(error) => (None, Err(silence(api, &error))),
    };
    NodeEvidence {
        id: member.id,
        name: member.name,
        answer,
        clock,
    }
}

fn silence(api: &Api, error: &NodeError) -> Silence {
    match api.knows_its_cluster() {
        Ok(_) => error.into(),
        Err(_) => Silence::new(SilenceCause::AskerNotJoined, NOT_ASKED),
    }
}

/// The host in a node's name, when the operating system knows no address for it.
async fn unresolved(name: &str) -> Option<String> {
    let (_, address) = name.split_once('@')?;
    let (host, _) = address.rsplit_once(':')?;
    let looked_up = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address)).await;
    // A name server that is slow proves nothing about the name.
    let is_unknown = matches!(looked_up, Ok(Err(_)));
    is_unknown.then(|| host.to_owned())
}

async fn question(node: Arc<dyn Node>) -> Result<(Option<ClockReading>, InspectReply), NodeError> {
    let answer = node.inspect().await?;
    // The connection is up now, so the round trip does not include connecting.
    Ok((read_clock(node.as_ref()).await, answer))
}

async fn read_clock(node: &dyn Node) -> Option<ClockReading> {
    let asked_at_ms = crate::time::now_ms();
    let began = Instant::now();
    let answered_ms = node.broker().await.ok()?.now_ms;
    let round_trip_ms = u64::try_from(began.elapsed().as_millis()).ok()?;
    Some(ClockReading::new(asked_at_ms, round_trip_ms, answered_ms))
}

/// A node's delay in the reports of several nodes. The highest counts, because a node without recent pings reports none.
pub(crate) fn delay_of<'a>(id: u64, reports: impl IntoIterator<Item = &'a NodeDelay>) -> NodeDelay {
    let of_node = reports.into_iter().filter(|delay| delay.node_id == id);
    of_node
        .max_by_key(|delay| (delay.is_slow, delay.delay_us))
        .copied()
        .unwrap_or_default()
}

/// The nodes that answered.
pub(crate) fn answered(
    nodes: &[NodeEvidence],
) -> impl Iterator<Item = (&NodeEvidence, &InspectReply)> {
    nodes
        .iter()
        .filter_map(|node| node.answer.as_ref().ok().map(|answer| (node, answer)))
}

/// The asked node, when it is not a member of a cluster: it knows nothing of the others then.
pub(crate) fn outsider(nodes: &[NodeEvidence]) -> Option<(&NodeEvidence, &InspectReply)> {
    let may_not_ask = |node: &NodeEvidence| {
        let silence = node.answer.as_ref().err();
        silence.is_some_and(|silence| silence.cause == SilenceCause::AskerNotJoined)
    };
    let is_outside = nodes.iter().any(may_not_ask);
    answered(nodes).next().filter(|_| is_outside)
}

/// The leader and its term. A partitioned leader of an earlier term does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
}

pub(crate) fn leadership(nodes: &[NodeEvidence]) -> Leadership {
    let term = answered(nodes).map(|(_, answer)| answer.term).max();
    let term = term.unwrap_or(0);
    let leader = answered(nodes)
        .filter(|(_, answer)| answer.term == term && answer.leader != 0)
        .map(|(_, answer)| answer.leader)
        .next();
    Leadership { leader, term }
}

/// The members of the cluster as the leader sees them, or else as another node does.
pub(crate) fn members(nodes: &[NodeEvidence]) -> &[MemberState] {
    let leader = leadership(nodes).leader;
    let told = answered(nodes).max_by_key(|(node, answer)| {
        (
            Some(node.id) == leader && !answer.members.is_empty(),
            answer.members.len(),
            answer.term,
        )
    });
    told.map_or(&[], |(_, answer)| &answer.members)
}

/// How many log entries a node is behind the longest log.
pub(crate) fn lag(nodes: &[NodeEvidence], answer: &InspectReply) -> u64 {
    let last = answered(nodes)
        .filter(|(_, other)| other.term == answer.term)
        .map(|(_, other)| other.last_log_index)
        .max();
    last.unwrap_or(0).saturating_sub(answer.applied_index)
}

#[cfg(test)]
mod tests {
    use super::super::doctor::testing::{node, silent};
    use super::*;

    #[test]
    fn the_response_is_assumed_to_take_half_of_the_round_trip() {
        let reading = ClockReading::new(1_000, 20, 1_010);
        assert_eq!((reading.offset_ms, reading.uncertainty_ms), (0, 10));
        assert_eq!(ClockReading::new(1_000, 0, 400).offset_ms, -600);
        assert_eq!(ClockReading::new(0, 0, u64::MAX).offset_ms, i64::MAX);
    }

    #[test]
    fn a_short_reason_omits_the_node_and_its_address() {
        let refused = |is_tls| NodeError::Unreachable {
            node: "node 3 at c:1: Unavailable".into(),
            cause: "refused".into(),
            is_tls,
        };
        let late = NodeError::Late("3@c:1".into(), Duration::from_secs(5));
        for (error, cause, short) in [
            (refused(false), SilenceCause::NoAnswer, "refused"),
            (refused(true), SilenceCause::Tls, "refused"),
            (late, SilenceCause::NoAnswer, "no answer in 5s"),
        ] {
            let silence = Silence::from(&error);
            assert_eq!((silence.cause, &*silence.short_reason), (cause, short));
        }
    }

    #[test]
    fn the_leader_is_that_of_the_highest_term() {
        let nodes = [
            node(1, |n| (n.term, n.leader) = (3, 1)),
            node(2, |n| (n.term, n.leader) = (4, 2)),
        ];
        let expected = Leadership {
            leader: Some(2),
            term: 4,
        };
        assert_eq!(leadership(&nodes), expected);
    }

    #[test]
    fn a_new_term_without_a_leader_has_none() {
        let nodes = [
            node(1, |n| (n.term, n.leader) = (3, 1)),
            node(2, |n| (n.term, n.leader) = (4, 0)),
            silent(3),
        ];
        assert_eq!(leadership(&nodes).leader, None);
        assert_eq!(
            leadership(&[silent(1)]),
            Leadership {
                leader: None,
                term: 0
            }
        );
    }

    #[test]
    fn the_lag_is_measured_from_the_longest_log() {
        let nodes = [
            node(1, |n| n.last_log_index = 90),
            node(2, |n| n.applied_index = 60),
        ];
        let lags: Vec<_> = answered(&nodes)
            .map(|(_, answer)| lag(&nodes, answer))
            .collect();
        assert_eq!(lags, [40, 30]);
    }
}
