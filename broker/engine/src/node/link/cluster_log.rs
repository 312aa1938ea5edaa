//! Logs the state of the cluster for operators: one line for each change, on each node.
//!
//! [`ClusterLog::look`] compares the current state with the last logged one. A change is logged only after it has
//! lasted for a moment, so an election or a quick reconnect logs nothing.

use super::{host::Host, receiver::SENDER_NOT_UP};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// Time after which a silent peer is logged.
const SILENT_AFTER: Duration = Duration::from_secs(1);
/// Time after which a peer that has never answered is logged. Nodes seldom start at the same moment.
const ABSENT_AFTER: Duration = Duration::from_secs(5);
/// Time without a lease after which this node logs that it is unavailable.
const UNAVAILABLE_AFTER: Duration = Duration::from_secs(2);
/// Interval of repeated lines about an unresolved host name.
const REPEATED_AFTER: Duration = Duration::from_secs(60);

/// The state of the cluster at one moment.
pub(super) struct Sight {
    /// This node holds a lease.
    pub serves: bool,
    pub peers: Vec<PeerSight>,
}

/// Another member.
#[derive(Clone, Copy)]
pub(super) struct PeerSight {
    pub node: u64,
    /// The link to the peer is established, or the peer refuses it only until this node has caught up.
    pub answers: bool,
    /// The table shows the peer as up.
    pub is_up: bool,
    /// The peer's host name does not resolve.
    pub is_unresolved: bool,
}

/// A log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Line {
    Ready,
    Unavailable,
    ReadyAgain { after: Duration },
    Silent { node: u64 },
    Stopped { node: u64 },
    Back { node: u64, after: Duration },
    Unresolved { node: u64 },
}

/// The last logged state of a peer or of this node, and since when the real state differs.
#[derive(Default)]
struct Told {
    /// `None` until the first state is recorded.
    works: Option<bool>,
    differs_since: Option<Instant>,
    /// When `works` became false.
    failed_at: Option<Instant>,
}

impl Told {
    /// The time since which the state differs from the logged one, or `None` if it does not differ.
    fn differs(&mut self, works: bool, now: Instant) -> Option<Instant> {
        if self.works == Some(works) {
            self.differs_since = None;
            return None;
        }
        Some(*self.differs_since.get_or_insert(now))
    }

    fn tell(&mut self, works: bool, since: Instant) {
        self.works = Some(works);
        self.differs_since = None;
        if !works {
            self.failed_at = Some(since);
        }
    }

    fn failed_for(&self, now: Instant) -> Duration {
        self.failed_at
            .map_or(Duration::ZERO, |at| now.saturating_duration_since(at))
    }
}

#[derive(Default)]
struct Peer {
    told: Told,
    /// The peer had announced a clean stop when its link went down.
    has_left: bool,
    named_at: Option<Instant>,
}

/// The cluster state that this node has logged.
pub(super) struct ClusterLog {
    began: Instant,
    service: Told,
    peers: BTreeMap<u64, Peer>,
}

impl ClusterLog {
    pub fn new(began: Instant) -> ClusterLog {
        ClusterLog {
            began,
            service: Told::default(),
            peers: BTreeMap::new(),
        }
    }

    /// Samples the node and logs the changes.
    pub fn follow(&mut self, host: &Host) {
        // Until the cluster is formed, `formation` logs the progress. A stopping node closes all links on purpose.
        // The members refuse a removed node, which has logged its removal.
        if host.store.members().is_empty() || *host.stopping.borrow() || host.store.is_removed() {
            return;
        }
        let now = Instant::now();
        let sight = sight(host);
        for line in self.look(&sight, now) {
            write(host, line, &sight);
        }
    }

    fn look(&mut self, sight: &Sight, now: Instant) -> Vec<Line> {
        let mut lines = Vec::new();
        self.peers
            .retain(|node, _| sight.peers.iter().any(|peer| peer.node == *node));
        for peer in &sight.peers {
            let known = self.peers.entry(peer.node).or_default();
            lines.extend(known.look(*peer, self.began, now));
        }
        lines.extend(self.look_at_service(sight.serves, now));
        lines
    }

    fn look_at_service(&mut self, serves: bool, now: Instant) -> Option<Line> {
        let since = self.service.differs(serves, now)?;
        let line = match (self.service.works, serves) {
            (None, true) => Line::Ready,
            (_, true) => Line::ReadyAgain {
                after: self.service.failed_for(now),
            },
            (None, false) if now.saturating_duration_since(since) < ABSENT_AFTER => return None,
            (_, false) if now.saturating_duration_since(since) < UNAVAILABLE_AFTER => return None,
            (_, false) => Line::Unavailable,
        };
        self.service.tell(serves, since);
        Some(line)
    }
}

impl Peer {
    fn look(&mut self, peer: PeerSight, began: Instant, now: Instant) -> Option<Line> {
        let node = peer.node;
        let is_new = self.told.differs_since.is_none();
        let Some(since) = self.told.differs(peer.answers, now) else {
            return self.name_again(peer, now);
        };
        if is_new {
            self.has_left = !peer.is_up;
        }
        let line = match (self.told.works, peer.answers) {
            (None, true) => None,
            (_, true) => Some(Line::Back {
                node,
                after: self.told.failed_for(now),
            }),
            (None, false) if now.saturating_duration_since(began.max(since)) < ABSENT_AFTER => {
                return None;
            }
            (_, false) if now.saturating_duration_since(since) < SILENT_AFTER => return None,
            (Some(true), false) if self.has_left => Some(Line::Stopped { node }),
            (_, false) => Some(Line::Silent { node }),
        };
        self.told.tell(peer.answers, since);
        self.named_at = Some(now);
        line
    }

    fn name_again(&mut self, peer: PeerSight, now: Instant) -> Option<Line> {
        let is_recent = |at| now.saturating_duration_since(at) < REPEATED_AFTER;
        if peer.answers || !peer.is_unresolved || self.named_at.is_some_and(is_recent) {
            return None;
        }
        self.named_at = Some(now);
        Some(Line::Unresolved { node: peer.node })
    }
}

fn sight(host: &Host) -> Sight {
    let table = host.store.table().read();
    let links = host.links.at_work();
    let peers = links.iter().map(|link| PeerSight {
        node: link.peer(),
        answers: link.is_up() || link.trouble() == SENDER_NOT_UP,
        is_up: table.is_node_up(link.peer().into()),
        is_unresolved: !link.is_up() && link.trouble() == raftmq_store::NAME_UNRESOLVED,
    });
    Sight {
        serves: host.store.lease().is_held(),
        peers: peers.collect(),
    }
}

fn write(host: &Host, line: Line, sight: &Sight) {
    let trouble_of = |node| {
        let address = host.store.members().remove(&node).unwrap_or_default();
        // A link has no trouble until its first attempt has ended.
        let trouble = host.links.find(node).map(|link| link.trouble());
        let trouble = trouble.filter(|trouble| !trouble.is_empty());
        (
            address,
            trouble.unwrap_or_else(|| "no answer yet".to_owned()),
        )
    };
    match line {
        Line::Ready => tracing::info!("ready: this node serves clients"),
        Line::ReadyAgain { after } => tracing::info!(
            after_seconds = after.as_secs(),
            "ready: this node serves clients again"
        ),
        Line::Unavailable => write_unavailable(host, sight),
        Line::Silent { node } => {
            let (address, reason) = trouble_of(node);
            tracing::warn!(address, reason, "node {node} does not answer");
        }
        Line::Stopped { node } => tracing::info!("node {node} has stopped"),
        Line::Back { node, after } => {
            tracing::info!(after_seconds = after.as_secs(), "node {node} is back");
        }
        Line::Unresolved { node } => {
            let (address, _) = trouble_of(node);
            tracing::warn!(
                address,
                "node {node} still does not answer: the name in its address does not resolve"
            );
        }
    }
}

fn write_unavailable(host: &Host, sight: &Sight) {
    let answering = 1 + sight.peers.iter().filter(|peer| peer.answers).count();
    let members = 1 + sight.peers.len();
    let needed = members / 2 + 1;
    let versions = host.store.peer_versions();
    let mut peers = sight.peers.iter();
    let obstacle = peers.find_map(|peer| versions.obstacle(peer.node));
    if answering < needed
        && let Some(reason) = obstacle
    {
        tracing::error!(
            answering,
            needed,
            members,
            reason,
            "no majority: this node stops serving clients"
        );
        return;
    }
    if answering < needed {
        tracing::error!(
            answering,
            needed,
            members,
            "no majority: this node stops serving clients; start the nodes that do not answer"
        );
        return;
    }
    let health = host.store.health();
    if !health.state.is_current() {
        let reason = health.to_string();
        tracing::warn!(reason, "this node does not serve clients");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(node: u64, answers: bool, is_up: bool) -> PeerSight {
        PeerSight {
            node,
            answers,
            is_up,
            is_unresolved: false,
        }
    }

    /// Feeds one sample per tenth of a second, and returns each line with the second in which it was logged.
    fn lines(tenths: u64, sight_at: impl Fn(u64) -> Sight) -> Vec<(u64, Line)> {
        let start = Instant::now();
        let mut log = ClusterLog::new(start);
        let mut lines = Vec::new();
        for tenth in 0..tenths {
            let now = start + Duration::from_millis(100 * tenth);
            let told = log.look(&sight_at(tenth), now);
            lines.extend(told.into_iter().map(|line| (tenth / 10, line)));
        }
        lines
    }

    #[test]
    fn a_healthy_start_has_one_line() {
        let told = lines(300, |tenth| Sight {
            serves: tenth > 8,
            peers: vec![peer(2, tenth > 5, true), peer(3, tenth > 30, tenth > 30)],
        });
        assert_eq!(told, [(0, Line::Ready)]);
    }

    #[test]
    fn node_failure_outage_and_recovery_log_one_line_for_each_change() {
        let told = lines(1_000, |tenth| {
            let (two, three) = (!(300..600).contains(&tenth), !(100..600).contains(&tenth));
            Sight {
                serves: two || three,
                // Without a majority, no node is declared down.
                peers: vec![
                    peer(2, two, true),
                    peer(3, three, !(115..600).contains(&tenth)),
                ],
            }
        });
        let after = |seconds| Duration::from_secs(seconds);
        let expected = [
            (0, Line::Ready),
            (11, Line::Silent { node: 3 }),
            (31, Line::Silent { node: 2 }),
            (32, Line::Unavailable),
            (
                60,
                Line::Back {
                    node: 2,
                    after: after(30),
                },
            ),
            (
                60,
                Line::Back {
                    node: 3,
                    after: after(50),
                },
            ),
            (60, Line::ReadyAgain { after: after(30) }),
        ];
        assert_eq!(told, expected);
    }

    #[test]
    fn a_node_that_announces_its_shutdown_is_logged_as_stopped() {
        let told = lines(200, |tenth| Sight {
            serves: true,
            peers: vec![peer(2, tenth < 101, tenth < 100)],
        });
        assert_eq!(told, [(0, Line::Ready), (11, Line::Stopped { node: 2 })]);
    }

    #[test]
    fn an_election_and_a_quick_reconnect_are_not_logged() {
        let told = lines(200, |tenth| Sight {
            serves: !(100..115).contains(&tenth),
            peers: vec![peer(2, !(100..108).contains(&tenth), true)],
        });
        assert_eq!(told, [(0, Line::Ready)]);
    }

    #[test]
    fn a_name_that_does_not_resolve_is_logged_each_minute() {
        let told = lines(1_500, |_| Sight {
            serves: true,
            peers: vec![PeerSight {
                is_unresolved: true,
                ..peer(3, false, false)
            }],
        });
        let expected = [
            (0, Line::Ready),
            (5, Line::Silent { node: 3 }),
            (65, Line::Unresolved { node: 3 }),
            (125, Line::Unresolved { node: 3 }),
        ];
        assert_eq!(told, expected);
    }
}
