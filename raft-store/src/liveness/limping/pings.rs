//! Pings each node that is up, and answers their pings with the results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_proto::v1::{NodeDelay, PeerDelay, PingReply, PingRequest};
use raftmq_telemetry::latency::Histogram;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

use super::capacity::Capacities;
use super::reports::{LIMPING, Pace, Reports};
use super::waits::{SLOT, Sample, Waits};
use crate::clock::{Moment, micros, millis};
use crate::commands::applied::Followers;
use crate::config::Timing;
use crate::network::exchanges::Exchanges;
use crate::network::pool::Purpose;
use crate::node::live_nodes::LifeId;
use crate::raft::groups::Group;

/// The pauses between pings after a sign of trouble. They differ, because equal pauses would meet a periodic stall,
/// such as that of a CPU quota, always in the same phase, and take it for distance.
const PAUSES_MS: [u64; 5] = [3, 71, 23, 97, 47];
/// The addition to each pause while all is well.
const CALM_PAUSE: Duration = Duration::from_millis(450);
/// The pause before a failed ping is repeated.
const RETRY: Duration = Duration::from_millis(50);
/// Results count for this long. A node in a crash loop is down for some seconds at a time.
const FRESH: Duration = Duration::from_secs(15);
/// A node that returns after this time begins without a history.
const FORGOTTEN: Duration = Duration::from_secs(60);

/// The stream to one life of a peer, with the request that is repeated on it.
type Stream = (Exchanges<PingRequest, Streaming<PingReply>>, PingRequest);

#[derive(Default)]
struct Peer {
    waits: Waits,
    round_trips: Histogram,
    /// When the latest ping was sent, and whether it is still unanswered.
    sent: Option<Moment>,
    is_pending: bool,
    stalled_at: Option<Moment>,
    /// The results of the peer's own pings, and when they came.
    report: Option<(Moment, Vec<PeerDelay>)>,
}

pub(crate) struct Pings {
    pub(crate) capacities: Capacities,
    table: Group,
    followers: Arc<Followers>,
    timing: Timing,
    peers: Mutex<BTreeMap<u64, Peer>>,
    hurried_until: watch::Sender<Moment>,
}

impl Pings {
    pub(crate) fn new(table: Group, followers: Arc<Followers>, timing: Timing) -> Arc<Self> {
        Arc::new(Self {
            table,
            followers,
            timing,
            peers: Mutex::default(),
            capacities: Capacities::default(),
            hurried_until: watch::Sender::new(Moment::now()),
        })
    }

    /// Pings all peers more often for a while.
    pub(crate) fn hurry(&self) {
        self.hurried_until.send_replace(Moment::now() + SLOT);
    }

    pub(crate) fn reply(&self) -> PingReply {
        PingReply {
            flush_us: micros(self.table.log.flush_times().last(SLOT)),
            peers: self.own_report(),
            capacities: self.capacities.of(self.followers.local.node_id),
        }
    }

    /// The times of the answered pings, by node.
    pub(crate) fn round_trips(&self) -> Vec<(u64, Histogram)> {
        let peers = self.peers.lock();
        peers
            .iter()
            .map(|(id, peer)| (*id, peer.round_trips))
            .collect()
    }

    /// The delay of each member, for the operator.
    pub(crate) fn delays(&self) -> Vec<NodeDelay> {
        let reports = self.reports();
        let own = self.followers.local.node_id;
        // Nobody waits for a node on standby, so its lines harm no client.
        let is_awaited = |id: u64| {
            let table = self.followers.table.read();
            table
                .nodes()
                .any(|(known, node)| known.0 == id && !node.is_standby())
        };
        let line_to = |id| {
            reports
                .slow_line(own, id)
                .filter(|_| is_awaited(own) && is_awaited(id))
        };
        let delay_of = |&node_id: &u64| NodeDelay {
            node_id,
            delay_us: micros(reports.delay(node_id)),
            is_slow: reports.pace(node_id) != Pace::Normal,
            line_delay_us: line_to(node_id).map_or(0, micros),
            waited_us: micros(self.followers.fence.waited_for(node_id)),
        };
        reports.members.iter().map(delay_of).collect()
    }

    /// Whether this node, the leader, is itself the reason why it does not hear that node.
    pub(crate) fn is_to_blame_for(&self, silent: u64) -> bool {
        let own = self.followers.local.node_id;
        self.reports()
            .blames_leader(own, silent, self.timing.patience())
    }

    pub(super) fn reports(&self) -> Reports {
        let mut by_observer = BTreeMap::from([(self.followers.local.node_id, self.own_report())]);
        for (node_id, peer) in self.peers.lock().iter() {
            if let Some((at, report)) = &peer.report
                && Moment::now().since(*at) < FRESH
            {
                by_observer.insert(*node_id, report.clone());
            }
        }
        let membership = self.table.leader.membership();
        let members = BTreeSet::from_iter(membership.nodes().map(|(_, member)| member.node_id));
        Reports {
            members: members.into_iter().collect(),
            by_observer,
        }
    }

    fn own_report(&self) -> Vec<PeerDelay> {
        let now = Moment::now();
        let report_of = |(&node_id, peer): (&u64, &Peer)| {
            let age = now.since(peer.sent?);
            let is_stalled = peer.is_pending && peer.waits.excess(age) >= self.timing.heartbeat;
            let stalled_at = if is_stalled {
                Some(now)
            } else {
                peer.stalled_at
            };
            (age < FRESH).then(|| PeerDelay {
                node_id,
                delay_us: micros(peer.waits.delay()),
                high_delay_us: micros(peer.waits.high_delay()),
                stalled_ms_ago: stalled_at.map(|at| millis(now.since(at))),
            })
        };
        self.peers.lock().iter().filter_map(report_of).collect()
    }

    /// Keeps one task for each life of another node. Runs as long as the store.
    ///
    /// A cluster whose heartbeat outlasts the longest wait for a ping accepts slow nodes, and sends none.
    pub(crate) async fn run(self: Arc<Self>) {
        if self.timing.heartbeat > SLOT {
            return;
        }
        let mut changes = self.followers.lives.subscribe();
        let mut tasks = JoinSet::new();
        let mut followed = BTreeSet::new();
        loop {
            for life in self.followers.lives.up() {
                if life.0 != self.followers.local.node_id && followed.insert(life) {
                    tasks.spawn(Arc::clone(&self).follow(life));
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(Ok(life)) = tasks.join_next() => drop(followed.remove(&life)),
            }
        }
    }

    /// Returns the life when it has ended.
    async fn follow(self: Arc<Self>, life: LifeId) -> LifeId {
        let mut hurried_until = self.hurried_until.subscribe();
        let mut stream = None;
        for pause_ms in PAUSES_MS.into_iter().cycle() {
            let paused_at = Moment::now();
            let pause = Duration::from_millis(pause_ms);
            if *hurried_until.borrow_and_update() > paused_at {
                sleep(pause).await;
            } else {
                let _ = timeout(CALM_PAUSE + pause, hurried_until.changed()).await;
            }
            if !self.followers.lives.is_up(life) {
                break;
            }
            if self.can_observe(life.0) {
                self.ping(life, &mut stream, paused_at).await;
            }
        }
        life
    }

    /// A node that is cut off from the quorum does not learn which peers are down, and would find them all slow.
    fn can_observe(&self, node_id: u64) -> bool {
        let lease_end = self.followers.lease.end();
        lease_end.is_some_and(|end| Moment::now().since(end) < SLOT)
            && self.followers.local.peer_versions.common(node_id).is_some()
    }

    async fn ping(&self, life: LifeId, stream: &mut Option<Stream>, paused_at: Moment) {
        let sent = Moment::now();
        self.note_sent(life.0, sent);
        let answered = async {
            loop {
                match self.ask(life.0, stream).await {
                    Ok(reply) => return reply,
                    Err(_) => sleep(RETRY).await,
                }
            }
        };
        let ended = async {
            let mut changes = self.followers.lives.subscribe();
            while self.followers.lives.is_up(life) && changes.changed().await.is_ok() {}
        };
        let reply = tokio::select! {
            reply = timeout(SLOT, answered) => reply.ok(),
            () = ended => None,
        };
        let sample = Sample {
            pause: sent.since(paused_at),
            wait: Moment::now().since(sent),
            flush: reply
                .as_ref()
                .map(|reply| Duration::from_micros(reply.flush_us)),
        };
        self.note_result(life.0, sample, reply);
    }

    fn note_sent(&self, node_id: u64, now: Moment) {
        let mut peers = self.peers.lock();
        peers.retain(|_, peer| peer.sent > Some(now - FORGOTTEN));
        let peer = peers.entry(node_id).or_default();
        peer.sent = Some(now);
        peer.is_pending = true;
    }

    fn note_result(&self, node_id: u64, sample: Sample, reply: Option<PingReply>) {
        let now = Moment::now();
        let mut peers = self.peers.lock();
        let peer = peers.entry(node_id).or_default();
        peer.is_pending = false;
        peer.waits.add(sample, now);
        if let Some(reply) = reply {
            peer.round_trips.record(sample.wait);
            peer.report = Some((now, reply.peers));
            self.capacities.set(node_id, reply.capacities);
        }
        let excess = peer.waits.excess(sample.wait);
        if excess >= self.timing.heartbeat {
            peer.stalled_at = Some(now);
        }
        if excess >= LIMPING {
            self.hurry();
        }
    }

    /// An error or a cancellation ends the stream.
    async fn ask(&self, node_id: u64, stream: &mut Option<Stream>) -> Result<PingReply, Status> {
        if let Some((mut exchanges, request)) = stream.take() {
            let reply = exchanges.ask(request.clone()).await?;
            *stream = Some((exchanges, request));
            return Ok(reply);
        }
        let link = &self.table.leader;
        let membership = link.membership();
        let nodes = self.followers.table.nodes();
        let node = nodes.iter().find(|node| node.node_id == node_id);
        let raft_id = node.map_or(0, |node| node.raft_id);
        let member = membership.membership().get_node(&raft_id);
        let member = member.ok_or_else(|| Status::not_found("the node is not a member"))?;
        let mut client = link.pool.client_of(member, Purpose::Ping)?;
        let request = PingRequest {
            header: Some(link.local.header(raft_id, &member.disk_id)),
        };
        let mut exchanges = Exchanges::open(request.clone(), |all| client.ping(all)).await?;
        let reply = exchanges.reply().await;
        let reply =
            reply.inspect_err(|status| link.pool.note_failure(member, Purpose::Ping, status))?;
        *stream = Some((exchanges, request));
        Ok(reply)
    }
}
