//! A cluster as the API sees it: this node, peers behind real gRPC, and replicated state.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use raftmq_accounts::{Accounts, Directory};
use raftmq_api::commands::{self, ReplyWait, WaitError};
use raftmq_api::node::EventFeed;
use raftmq_api::node::*;
use raftmq_api::{
    Api, ApiConfig, ApiParts, BanRefusal, CleanupError, DrainOrder, DrainRefusal, Identity,
    KnownDelayed, KnownDrain, KnownNode, KnownQueued, KnownRetained, KnownSession,
    KnownSubscription, Node, NodeError, OfflineChange, PeerNode, Phase, QueuePiece, ReplicatedView,
    ReplicationError, RetainedPiece, Subscribing, SubscriptionPiece, SubscriptionPlace,
    SubscriptionScope, TokenKnowledge, query_server, serve,
};
use raftmq_proto::v1::HealthReport;
use raftmq_store::health::{NodeHealth, NodeState};
use raftmq_store::table::{Ban, BanOf, Lists};
use raftmq_store::{MembershipChange, MembershipError, Mode};
use raftmq_telemetry::counters::{Metric, Metrics, Sample, Stat, Stats};
use raftmq_telemetry::event::{EventFilter, Told};
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio_stream::wrappers::BroadcastStream;

use crate::accounts::Ledger;
use crate::live::{Clock, Events};

pub const CLUSTER: &str = "7d1e2a54-cluster";

/// 2022-07-30 10:14:08 UTC.
pub const CONNECTED_AT_MS: u64 = 1_659_176_048_000;

/// Filter, share group, options, subscription identifier.
pub type Subscription = (String, Option<String>, u8, u32);

/// Bans by kind and target.
pub type Bans = BTreeMap<(BanOf, Arc<str>), Arc<Ban>>;

/// Replicated state in memory.
pub struct View {
    pub nodes: Vec<KnownNode>,
    pub sessions: Mutex<BTreeMap<String, KnownSession>>,
    /// By client, in order of filter and share group.
    pub subscriptions: BTreeMap<String, Vec<Subscription>>,
    pub retained: Mutex<BTreeMap<String, KnownRetained>>,
    /// In order of time.
    pub delayed: Vec<KnownDelayed>,
    /// Clients that reconnect just before their session is ended.
    pub returning: Vec<String>,
    pub no_leader: bool,
    pub unimported_sessions: u64,
    pub not_ready: Option<&'static str>,
    /// Drain requests made through the API.
    pub drains: Mutex<BTreeMap<u64, Option<DrainOrder>>>,
    pub drain_refusal: Option<DrainRefusal>,
    pub bans: Mutex<Bans>,
    pub ban_refusal: Option<BanRefusal>,
    pub accounts: Ledger,
    pub streams: crate::streams::Streams,
    pub connectors: crate::connectors::Connectors,
    pub token_knowledge: Mutex<TokenKnowledge>,
    pub members: BTreeMap<u64, String>,
    /// The answer to every change of the membership.
    pub membership: Result<MembershipChange, MembershipError>,
    /// Changes of the membership that were asked for.
    pub asked: Mutex<Vec<String>>,
    /// Rows that were handed out in pieces.
    pub rows_read: Mutex<usize>,
}

impl Default for View {
    fn default() -> Self {
        Self {
            nodes: Vec::new(),
            sessions: Mutex::default(),
            subscriptions: BTreeMap::new(),
            retained: Mutex::default(),
            delayed: Vec::new(),
            returning: Vec::new(),
            no_leader: false,
            unimported_sessions: 0,
            not_ready: None,
            drains: Mutex::default(),
            drain_refusal: None,
            bans: Mutex::default(),
            ban_refusal: None,
            accounts: Ledger::default(),
            streams: crate::streams::Streams::default(),
            connectors: crate::connectors::Connectors::default(),
            token_knowledge: Mutex::new(TokenKnowledge::Current),
            members: BTreeMap::new(),
            membership: Ok(MembershipChange::default()),
            asked: Mutex::default(),
            rows_read: Mutex::default(),
        }
    }
}

/// The ascending `rows` in a direction, behind the key `after`.
fn following<R, K: Ord>(
    rows: impl DoubleEndedIterator<Item = R>,
    direction: Direction,
    after: Option<K>,
    key: impl Fn(&R) -> K,
) -> impl Iterator<Item = R> {
    let is_behind = move |row: &R| {
        after
            .as_ref()
            .is_none_or(|after| direction.of(key(row).cmp(after)).is_gt())
    };
    direction.walk(rows).filter(is_behind)
}

impl Sessions for View {
    fn count(&self, owners: Owners<'_>) -> usize {
        let sessions = self.sessions.lock().unwrap();
        sessions
            .values()
            .filter(|session| owners.include(session.row.node_id))
            .count()
    }
    fn connected(&self, owners: Owners<'_>, _: usize) -> Option<Vec<Arc<str>>> {
        let sessions = self.sessions.lock().unwrap();
        let rows = sessions.values().rev().map(|session| &session.row);
        let connected = rows.filter(|row| row.connected && owners.include(row.node_id));
        Some(connected.map(|row| row.client_id.as_str().into()).collect())
    }
    fn visit(
        &self,
        query: &ClientQuery,
        owners: Owners<'_>,
        piece: Piece<'_>,
        visitor: &mut Visitor<'_>,
    ) -> Option<String> {
        let sessions = self.sessions.lock().unwrap();
        let piece = match piece {
            Piece::Named(ids) => self.handed_out(ids.iter().filter_map(|id| sessions.get(&**id))),
            Piece::After(after) => {
                let behind = following(sessions.values(), query.direction(), after, |s| {
                    &*s.row.client_id
                });
                self.handed_out(behind.take(PIECE_SESSIONS))
            }
        };
        for KnownSession { row, .. } in &piece {
            if owners.include(row.node_id) {
                visitor(&mut row.into(), &|| row.clone());
            }
        }
        piece
            .get(PIECE_SESSIONS - 1)
            .map(|last| last.row.client_id.clone())
    }
}

/// Replies to each command at once.
struct PromptDevice;

impl ReplyWait for PromptDevice {
    fn reply(&mut self) -> BoxFuture<'_, Option<commands::Reply>> {
        let reply = commands::Reply {
            payload: "done".into(),
            ..Default::default()
        };
        Box::pin(async { Some(reply) })
    }
    fn end(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

impl ReplicatedView for View {
    fn applied_index(&self) -> u64 {
        42
    }
    fn nodes(&self) -> Vec<KnownNode> {
        let drains = self.drains.lock().unwrap();
        let mut nodes = self.nodes.clone();
        for node in &mut nodes {
            if let Some(order) = drains.get(&node.id) {
                node.drain = order.map(|order| KnownDrain {
                    clients_per_second: order.clients_per_second,
                    since_ms: CONNECTED_AT_MS,
                });
            }
        }
        nodes
    }
    fn lists(&self) -> Lists {
        let sessions = self.sessions.lock().unwrap().len();
        let subscriptions = self.subscriptions.values().flatten();
        Lists {
            sessions,
            subscriptions: subscriptions.clone().count(),
            shared_subscriptions: subscriptions
                .filter(|(_, share, ..)| share.is_some())
                .count(),
            routes: self.routes().len(),
            bans: self.bans.lock().unwrap().len(),
            // Requests can only delete messages.
            retained_changed_at: u64::MAX - self.retained.lock().unwrap().len() as u64,
            delayed_changed_at: 0,
        }
    }
    fn queued_for_offline(&self) -> u64 {
        let sessions = self.sessions.lock().unwrap();
        let offline = sessions.values().filter(|session| !session.row.connected);
        offline.map(|session| session.row.queue).sum()
    }
    fn subscription_count(&self, scope: &SubscriptionScope) -> usize {
        self.subscriptions_in(scope).len()
    }
    fn session(&self, client_id: &str) -> Option<KnownSession> {
        self.sessions.lock().unwrap().get(client_id).cloned()
    }
    fn sessions(&self) -> &dyn Sessions {
        self
    }
    fn subscriptions_after(
        &self,
        scope: &SubscriptionScope,
        direction: Direction,
        after: Option<&SubscriptionPlace>,
        count: usize,
    ) -> SubscriptionPiece {
        let by_filter = *scope == SubscriptionScope::AllByFilter;
        let key = |client_id: &Arc<str>, within: Option<(Arc<str>, Arc<str>)>| {
            let first = within
                .clone()
                .filter(|_| by_filter)
                .map(|(filter, _)| filter);
            (first, client_id.clone(), within)
        };
        let key_of = |s: &KnownSubscription| {
            let share = s.share.clone().unwrap_or_else(|| "".into());
            key(&s.client.client_id, Some((s.filter.clone(), share)))
        };
        let within = if by_filter {
            Direction::Ascending
        } else {
            direction
        };
        let order = |a: (Option<_>, _, _), b: (Option<_>, _, _)| {
            direction
                .of(Ord::cmp(&a.0, &b.0))
                .then(within.of(Ord::cmp(&a, &b)))
        };
        let mut rows = self.subscriptions_in(scope);
        rows.retain(|s| {
            after.is_none_or(|after| {
                order(key_of(s), key(&after.client_id, after.within.clone())).is_gt()
            })
        });
        rows.sort_by(|a, b| order(key_of(a), key_of(b)));
        let more = rows.len() > count;
        rows.truncate(count);
        *self.rows_read.lock().unwrap() += rows.len();
        let place = |s: &KnownSubscription| SubscriptionPlace {
            client_id: s.client.client_id.clone(),
            within: Some((
                s.filter.clone(),
                s.share.clone().unwrap_or_else(|| "".into()),
            )),
        };
        let next = rows.last().filter(|_| more).map(place);
        SubscriptionPiece { rows, next }
    }
    fn routes_after(
        &self,
        direction: Direction,
        after: Option<&(String, u64)>,
        count: usize,
    ) -> Vec<(String, u64)> {
        let routes = self.routes();
        let rows = following(routes.iter(), direction, after, |route| *route);
        self.handed_out(rows.take(count).cloned())
    }
    fn routes_matching(
        &self,
        topic: &str,
        direction: Direction,
        after: Option<&(String, u64)>,
        count: usize,
    ) -> Vec<(String, u64)> {
        let routes = self.routes();
        let rows = following(routes.iter(), direction, after, |route| *route);
        let matching = rows.filter(|route| raftmq_mqtt::topic::matches(&route.0, topic));
        self.handed_out(matching.take(count).cloned())
    }
    fn end_session(&self, client_id: &str) -> BoxFuture<'_, Result<(), ReplicationError>> {
        let ended = self.replicated().map(|()| {
            self.sessions.lock().unwrap().remove(client_id);
        });
        Box::pin(async move { ended })
    }
    fn end_offline(
        &self,
        client_id: &str,
        epoch: u64,
    ) -> BoxFuture<'_, Result<bool, ReplicationError>> {
        let mut sessions = self.sessions.lock().unwrap();
        let stays = |id: &str| self.returning.iter().any(|returning| returning == id);
        let ended = self.replicated().map(|()| {
            let is_meant = sessions.get(client_id).is_some_and(|s| s.epoch == epoch);
            is_meant && !stays(client_id) && sessions.remove(client_id).is_some()
        });
        Box::pin(async move { ended })
    }
    fn set_drain(
        &self,
        node_id: u64,
        order: Option<DrainOrder>,
    ) -> BoxFuture<'_, Result<(), DrainRefusal>> {
        let mut drains = self.drains.lock().unwrap();
        let is_known = self.nodes.iter().any(|node| node.id == node_id);
        let set = match self.drain_refusal.clone() {
            Some(refusal) => Err(refusal),
            None if !is_known => Err(DrainRefusal::UnknownNode),
            None => {
                drains.insert(node_id, order);
                Ok(())
            }
        };
        Box::pin(async move { set })
    }
    fn bans_after(
        &self,
        direction: Direction,
        after: Option<(BanOf, &str)>,
        count: usize,
    ) -> Vec<Arc<Ban>> {
        let bans = self.bans.lock().unwrap();
        let rows = following(bans.values(), direction, after, |ban| (ban.of, &*ban.who));
        self.handed_out(rows.take(count).cloned())
    }
    fn set_ban(&self, ban: Ban) -> BoxFuture<'_, Result<(), BanRefusal>> {
        let set = self.ban_refusal.clone().map_or(Ok(()), Err).map(|()| {
            let key = (ban.of, ban.who.clone());
            self.bans.lock().unwrap().insert(key, Arc::new(ban));
        });
        Box::pin(async move { set })
    }
    fn lift_ban(&self, of: BanOf, who: &str) -> BoxFuture<'_, Result<bool, ReplicationError>> {
        let lifted = self.replicated().map(|()| {
            let mut bans = self.bans.lock().unwrap();
            bans.remove(&(of, who.into())).is_some()
        });
        Box::pin(async move { lifted })
    }
    fn accounts(&self) -> Accounts {
        self.accounts.read().unwrap()
    }
    fn streams(&self) -> &dyn raftmq_api::streams::StreamsView {
        &self.streams
    }
    fn connectors(&self) -> &dyn raftmq_api::connectors::ConnectorsView {
        &self.connectors
    }
    fn directory(&self) -> &dyn Directory {
        &self.accounts
    }
    fn token_knowledge(&self) -> TokenKnowledge {
        *self.token_knowledge.lock().unwrap()
    }
    fn connections_with_old_password(&self, user: &str) -> usize {
        self.connections_of(user)
    }

    fn offline_with_old_password(&self, _user: &str) -> usize {
        0
    }

    fn count_suspensions(&self, _after: Accounts) -> BoxFuture<'_, u64> {
        Box::pin(async { 0 })
    }

    fn connections_of(&self, user: &str) -> usize {
        let sessions = self.sessions.lock().unwrap();
        sessions
            .values()
            .filter(|s| s.row.connected && s.row.username == user)
            .count()
    }
    fn holds_accounts(&self, _: &mut raftmq_api::BackupFile) -> std::io::Result<bool> {
        Ok(false)
    }
    fn members(&self) -> BTreeMap<u64, String> {
        self.members.clone()
    }
    fn admit(
        &self,
        node_id: u64,
        address: String,
        mode: Mode,
    ) -> BoxFuture<'_, Result<MembershipChange, MembershipError>> {
        self.asked
            .lock()
            .unwrap()
            .push(format!("{mode:?} admit {node_id} at {address}"));
        let answer = self.membership.clone();
        Box::pin(async move { answer })
    }
    fn remove(
        &self,
        node_id: u64,
        mode: Mode,
    ) -> BoxFuture<'_, Result<MembershipChange, MembershipError>> {
        self.asked
            .lock()
            .unwrap()
            .push(format!("{mode:?} remove {node_id}"));
        let answer = self.membership.clone();
        let answer = answer.map(|change| MembershipChange {
            change: "leaves".into(),
            ..change
        });
        Box::pin(async move { answer })
    }
    fn retained_after(
        &self,
        filter: &str,
        direction: Direction,
        after: Option<&str>,
        _: usize,
    ) -> RetainedPiece {
        // Pieces of one row check that the caller continues after an empty piece.
        let retained = self.retained.lock().unwrap();
        let from = after.map_or(Unbounded, Excluded);
        let range = match direction {
            Direction::Ascending => (from, Unbounded),
            Direction::Descending => (Unbounded, from),
        };
        let mut behind = direction
            .walk(retained.range::<str, _>(range))
            .map(|(_, message)| message);
        *self.rows_read.lock().unwrap() += 1;
        let Some(first) = behind.next().cloned() else {
            return RetainedPiece::default();
        };
        RetainedPiece {
            next: behind.next().map(|_| first.topic.clone()),
            found: Vec::from_iter(
                Some(first).filter(|m| raftmq_mqtt::topic::matches(filter, &m.topic)),
            ),
        }
    }
    fn retained(&self, topic: &str) -> Option<KnownRetained> {
        self.retained.lock().unwrap().get(topic).cloned()
    }
    fn delayed_after(&self, after: Option<(u64, u64)>, count: usize) -> Vec<KnownDelayed> {
        let behind = |m: &&KnownDelayed| after.is_none_or(|after| (m.due_ms, m.id) > after);
        let behind = self.delayed.iter().filter(behind);
        self.handed_out(behind.take(count).cloned())
    }
    fn delete_retained(&self, topic: &str) -> BoxFuture<'_, Result<(), ReplicationError>> {
        let deleted = self.replicated().map(|()| {
            self.retained.lock().unwrap().remove(topic);
        });
        Box::pin(async move { deleted })
    }
    fn delete_delayed(&self, ids: Vec<u64>) -> BoxFuture<'_, Result<Vec<bool>, CleanupError>> {
        Box::pin(async move { Ok(self.replicated().map(|()| vec![true; ids.len()])?) })
    }
    fn queue_after(
        &self,
        _: &str,
        _: u64,
        _: usize,
        _: usize,
    ) -> BoxFuture<'_, Result<QueuePiece, CleanupError>> {
        let message = KnownQueued {
            number: 7,
            topic: "jobs/1".into(),
            payload: "job".into(),
            qos: 1,
            client_id: "planner".into(),
            queued_at_ms: CONNECTED_AT_MS,
            in_flight: false,
        };
        Box::pin(std::future::ready(Ok(QueuePiece {
            count: 1,
            bytes: 128,
            on_disk: 0,
            denied: 0,
            withheld: 0,
            withheld_until_ms: None,
            found: vec![message],
            has_more: false,
        })))
    }
    fn purge_queue<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<u64, CleanupError>> {
        Box::pin(async { Ok(self.replicated().map(|()| 1)?) })
    }
    fn fillers<'a>(
        &'a self,
        _: raftmq_api::Backlogged<'a>,
    ) -> BoxFuture<'a, Vec<raftmq_api::Filler>> {
        Box::pin(async { Vec::new() })
    }
    fn backlog_length(&self, _: &str) -> Option<std::ops::RangeInclusive<u64>> {
        Some(3..=5)
    }
    fn purgeable(&self, _: &str) -> Result<u64, CleanupError> {
        Ok(1)
    }
    fn change_offline<'a>(
        &'a self,
        _: &'a str,
        _: OfflineChange,
    ) -> BoxFuture<'a, Result<Vec<bool>, CleanupError>> {
        Box::pin(async { Ok(self.replicated().map(|()| vec![true])?) })
    }
    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ReplicationError>> {
        let done = self.replicated();
        Box::pin(async move { done })
    }
    fn checkpoint(&self) -> BoxFuture<'_, Result<u64, ReplicationError>> {
        let written = self.replicated().map(|()| 43);
        Box::pin(async move { written })
    }
    fn queues_checkpoint(&self) -> BoxFuture<'_, Result<u64, ReplicationError>> {
        let written = self.replicated().map(|()| 91);
        Box::pin(async move { written })
    }
    fn export(
        &self,
        _: raftmq_api::BackupExtent,
    ) -> BoxFuture<'_, Result<raftmq_api::BackupStream, ReplicationError>> {
        let file: raftmq_api::BackupStream =
            Box::pin(futures::stream::iter([Ok(bytes::Bytes::from("RAFTMQBK"))]));
        Box::pin(async { Ok(file) })
    }

    fn import(
        &self,
        _: raftmq_api::BackupFile,
        _: raftmq_api::ImportOptions,
    ) -> BoxFuture<'_, Result<raftmq_api::ImportReport, raftmq_api::ImportError>> {
        Box::pin(async { Ok(raftmq_api::ImportReport::default()) })
    }

    fn unimported_sessions(&self, _: u64) -> BoxFuture<'_, u64> {
        Box::pin(async { self.unimported_sessions })
    }
    fn leader(&self) -> Option<u64> {
        Some(1)
    }
    fn await_reply(
        &self,
        _: String,
        _: Option<bytes::Bytes>,
    ) -> BoxFuture<'_, Result<Box<dyn ReplyWait>, WaitError>> {
        Box::pin(async { Ok(Box::new(PromptDevice) as Box<dyn ReplyWait>) })
    }
    fn has_lease(&self) -> bool {
        self.not_ready.is_none()
    }
    fn health(&self) -> NodeHealth {
        let drains = self.drains.lock().unwrap();
        let own = drains.get(&1).copied().flatten();
        match (self.not_ready, own) {
            (Some(why), _) => NodeHealth::new(NodeState::NoQuorum, why),
            (None, Some(_)) => NodeHealth::new(NodeState::Drained, "draining"),
            (None, None) => NodeHealth::serving(),
        }
    }
}

/// The health of a node whose test gives it none: it serves, or starts if it has a problem.
fn health_report(problem: &str) -> HealthReport {
    let state = match problem {
        "" => NodeState::Serving,
        _ => NodeState::Starting,
    };
    HealthReport {
        state: state.word().into(),
        problem: problem.into(),
        since_ms: CONNECTED_AT_MS,
        ..Default::default()
    }
}

impl View {
    fn replicated(&self) -> Result<(), ReplicationError> {
        if self.no_leader {
            Err(ReplicationError("no leader".into()))
        } else {
            Ok(())
        }
    }

    fn handed_out<R>(&self, rows: impl Iterator<Item = R>) -> Vec<R> {
        let rows: Vec<_> = rows.collect();
        *self.rows_read.lock().unwrap() += rows.len();
        rows
    }

    fn subscriptions_in(&self, scope: &SubscriptionScope) -> Vec<KnownSubscription> {
        let mut rows = self.all_subscriptions();
        rows.retain(|s| match scope {
            SubscriptionScope::All | SubscriptionScope::AllByFilter => true,
            SubscriptionScope::Client(id) => **id == *s.client.client_id,
            SubscriptionScope::Filter(filter) => **filter == *s.filter,
            SubscriptionScope::Matching(topic) => raftmq_mqtt::topic::matches(&s.filter, topic),
        });
        rows
    }

    fn all_subscriptions(&self) -> Vec<KnownSubscription> {
        let sessions = self.sessions.lock().unwrap();
        let of_client = |(id, all): (&String, &Vec<Subscription>)| {
            let row = &sessions[id].row;
            let client = Arc::new(Subscribing {
                client_id: id.as_str().into(),
                node_id: row.node_id,
                peer_address: row.peer_address.clone(),
                protocol_version: row.protocol_version,
            });
            let known =
                |(filter, share, options, subscription_id): &Subscription| KnownSubscription {
                    client: client.clone(),
                    filter: filter.as_str().into(),
                    share: share.as_deref().map(Into::into),
                    options: *options,
                    id: *subscription_id,
                    limit: 0,
                };
            all.iter().map(known).collect::<Vec<_>>()
        };
        self.subscriptions.iter().flat_map(of_client).collect()
    }

    fn routes(&self) -> Vec<(String, u64)> {
        let sessions = self.sessions.lock().unwrap();
        let mut routes: Vec<_> = self
            .subscriptions
            .iter()
            .flat_map(|(id, all)| {
                all.iter()
                    .map(|(filter, ..)| (filter.clone(), sessions[id].row.node_id))
            })
            .collect();
        routes.sort();
        routes.dedup();
        routes
    }
}

/// A node that serves the given rows and records the commands that it receives.
#[derive(Default)]
pub struct TestNode {
    pub rows: Vec<ClientRow>,
    /// How long a search for clients takes.
    pub search_time: Duration,
    pub stats: Stats,
    pub metrics: Metrics,
    pub told: Mutex<Vec<String>>,
    pub not_serving: bool,
    pub events: Events,
    pub inspection: InspectReply,
    pub drain: DrainReply,
    /// The hash of its table; `None`: it has none.
    pub table_hash: Option<u64>,
    pub queues_hash: u64,
    pub explanation: ExplainReply,
    pub clock: Clock,
    pub vitals: VitalsReply,
    pub features: FeaturesReply,
    pub samples: Vec<Sample>,
    pub more_plugins: Vec<PluginRow>,
}

impl TestNode {
    pub fn with_rows(rows: Vec<ClientRow>) -> Self {
        let mut node = Self {
            rows,
            ..Default::default()
        };
        node.stats.set(Stat::Connections, 2);
        node.stats.set(Stat::Routes, 7);
        node.stats.set(Stat::Retained, 1);
        node.metrics[Metric::MessagesPublish] = 10;
        node
    }

    fn row(&self, id: &str) -> Option<ClientRow> {
        self.rows.iter().find(|row| row.client_id == id).cloned()
    }

    fn tell(&self, what: String) {
        self.told.lock().unwrap().push(what);
    }

    fn connected(&self, id: &str) -> Result<(), NodeError> {
        let row = self.row(id).ok_or(NodeError::UnknownClient)?;
        if row.connected {
            Ok(())
        } else {
            Err(NodeError::ClientOffline)
        }
    }
}

fn now<T: Send + 'static>(value: Result<T, NodeError>) -> Answer<'static, T> {
    Box::pin(async move { value })
}

impl Node for TestNode {
    fn client_history(
        &self,
        client_id: String,
    ) -> Answer<'_, raftmq_api::node::ClientHistoryReply> {
        let event = raftmq_proto::v1::ClientEvent {
            client_id,
            kind: raftmq_proto::v1::ClientEventKind::Disconnected.into(),
            count: 2,
            first_at_ms: 2_000,
            last_at_ms: 3_000,
            reason: "keep alive timeout".into(),
            reason_code: Some(0x8D),
            ..Default::default()
        };
        now(Ok(raftmq_api::node::ClientHistoryReply {
            events: vec![event],
            complete_since_ms: 1_000,
        }))
    }
    fn logins(&self, _: String) -> Answer<'_, raftmq_api::node::ClientHistoryReply> {
        self.client_history("sensor-1".to_owned())
    }
    fn traffic(&self) -> Answer<'_, raftmq_api::node::TrafficReply> {
        use raftmq_proto::v1;
        let roles = vec![v1::RoleLoad {
            role: "sensor".into(),
            messages: 2_000,
            bytes: 80_000,
        }];
        let days = v1::TrafficPeriod {
            since_ms: 1_000,
            messages: 2_000,
            bytes: 80_000,
            publishers: vec![v1::PublisherTraffic {
                client_id: "sensor-1".into(),
                username: "ann".into(),
                messages: 1_500,
                bytes: 60_000,
                peak: 700,
                last_at_ms: 3_000,
            }],
            roles: roles.clone(),
        };
        let backlog = v1::NamedBacklog {
            client_id: "billing".into(),
            messages: 2_000,
            bytes: 80_000,
            oldest_ms: None,
        };
        now(Ok(v1::TrafficReply {
            recent: None,
            days: Some(days),
            backlogs: vec![backlog],
            role_backlogs: roles,
        }))
    }
    fn unchecked_clients(&self, _: u32) -> Answer<'_, raftmq_api::node::UncheckedReply> {
        now(Ok(Default::default()))
    }
    fn share_groups(&self, _: u32) -> Answer<'_, Vec<raftmq_api::node::ShareGroupState>> {
        now(Ok(vec![raftmq_api::node::ShareGroupState {
            share: "workers".into(),
            filter: "jobs/#".into(),
            members: 2,
            connected: 1,
            jobs: 40,
            bytes: 4_000,
            age_ms: 1_500,
        }]))
    }
    fn connectors(&self) -> Answer<'_, Vec<ConnectorRun>> {
        now(Ok(vec![crate::connectors::run()]))
    }
    fn test_connector(
        &self,
        definition: raftmq_connector_api::Definition,
        _: Option<raftmq_api::node::ClaimConnector>,
    ) -> Answer<'_, raftmq_api::node::ConnectorTestReply> {
        let is_down = definition.url.contains("down");
        now(Ok(raftmq_api::node::ConnectorTestReply {
            failure: is_down.then(|| "down refuses the connection".into()),
            remarks: vec!["The connector will create the table.".into()],
        }))
    }
    fn broker(&self) -> Answer<'_, BrokerReply> {
        now(Ok(BrokerReply {
            description: "RaftMQ Broker".into(),
            version: "raftmq/0.1.0".into(),
            uptime_seconds: 515_763,
            now_ms: self.clock.now_ms(),
            rustc_version: "1.88.0".into(),
        }))
    }
    fn node(&self) -> Answer<'_, NodeReply> {
        now(Ok(NodeReply {
            version: "raftmq/0.1.0".into(),
            uptime_seconds: 61,
            connections: self.rows.len() as u64,
            machine: Some(Machine {
                boot_time_ms: CONNECTED_AT_MS,
                load1: 0.25,
                load5: 0.5,
                load15: 0.75,
                memory_total_bytes: 1_000,
                memory_free_bytes: 300,
                disk_total_bytes: 9_000,
                disk_free_bytes: 8_000,
            }),
            rustc_version: "1.88.0".into(),
        }))
    }
    fn clients(&self, query: ClientQuery) -> Answer<'_, ClientPage> {
        let mut page = PageBuilder::new(query);
        self.rows.iter().for_each(|row| page.offer(row.clone()));
        Box::pin(async {
            tokio::time::sleep(self.search_time).await;
            Ok(page.finish())
        })
    }
    fn client(&self, client_id: String) -> Answer<'_, Option<ClientRow>> {
        now(Ok(self.row(&client_id)))
    }
    fn publish(&self, p: AdminPublication) -> Answer<'_, raftmq_api::node::KeyUse> {
        if self.not_serving {
            return now(Err(NodeError::NotServing("no lease".into())));
        }
        let (from, qos, retain) = (&p.client_id, p.qos, p.retain);
        self.tell(format!(
            "{from} {:?} {:?} qos {qos} retain {retain}",
            p.topics, p.payload
        ));
        now(Ok(raftmq_api::node::KeyUse::Unspecified))
    }
    fn subscribe(&self, client: String, filters: Vec<String>, qos: u8) -> Answer<'_, Vec<bool>> {
        let connected = self.connected(&client);
        self.tell(format!("{client} subscribes {filters:?} qos {qos}"));
        now(connected.map(|()| filters.iter().map(|f| !f.starts_with("secret")).collect()))
    }
    fn unsubscribe(&self, client: String, filter: String) -> Answer<'_, bool> {
        let connected = self.connected(&client);
        self.tell(format!("{client} unsubscribes {filter}"));
        let is_there = ["foo/a", "$share/g/foo/b", "$share/h/foo/b"].contains(&&*filter);
        now(connected.map(|()| is_there))
    }
    fn stats(&self) -> Answer<'_, Stats> {
        now(Ok(self.stats.clone()))
    }
    fn metrics(&self) -> Answer<'_, Metrics> {
        now(Ok(self.metrics.clone()))
    }
    fn vitals(&self) -> Answer<'_, VitalsReply> {
        let mut reply = self.vitals.clone();
        reply.health.get_or_insert(health_report(&reply.not_ready));
        now(Ok(reply))
    }
    fn timeline(&self) -> Answer<'_, raftmq_api::node::Timeline> {
        now(Ok(crate::monitoring::timeline()))
    }
    fn settings(&self) -> Answer<'_, raftmq_api::node::SettingsReply> {
        now(Ok(crate::monitoring::settings()))
    }
    fn features(&self) -> Answer<'_, FeaturesReply> {
        now(Ok(self.features))
    }
    fn history(&self, query: HistoryQuery) -> Answer<'_, Vec<Sample>> {
        self.tell(format!(
            "history by {} ms, {} at most",
            query.window_ms, query.limit
        ));
        now(Ok(self.samples.clone()))
    }
    fn plugins(&self) -> Answer<'_, Vec<PluginRow>> {
        let row = |name: &str, immutable| PluginRow {
            name: name.into(),
            version: "0.1.0".into(),
            description: "A plugin".into(),
            active: true,
            inited: true,
            immutable,
            attributes_json: r#"{"rules":2}"#.into(),
        };
        let rows = [row("rmqtt-acl", false), row("rmqtt-counter", true)];
        now(Ok([&rows[..], &self.more_plugins[..]].concat()))
    }
    fn plugin_config(&self, plugin: String) -> Answer<'_, String> {
        match plugin.as_str() {
            "rmqtt-acl" => now(Ok(r#"{"rules":[["allow","all"]]}"#.into())),
            _ => now(Err(NodeError::UnknownPlugin)),
        }
    }
    fn command_plugin(&self, plugin: String, command: PluginCommand, _: bool) -> Answer<'_, bool> {
        self.tell(format!("{command:?} {plugin}"));
        match plugin.as_str() {
            "rmqtt-acl" => now(Ok(command != PluginCommand::Load)),
            "rmqtt-counter" => now(Err(NodeError::Refused("rmqtt-counter is immutable".into()))),
            _ => now(Err(NodeError::UnknownPlugin)),
        }
    }

    fn log(&self, change: Option<LogChange>) -> Answer<'_, LogReply> {
        let change = change.unwrap_or_default();
        let end_ms = |seconds: u32| CONNECTED_AT_MS + u64::from(seconds) * 1_000;
        now(Ok(LogReply {
            filter: change.filter.unwrap_or_else(|| "info".into()),
            configured: "info".into(),
            until_ms: change.duration_seconds.map(end_ms),
        }))
    }

    fn events(&self, filter: EventFilter) -> Answer<'_, EventFeed> {
        let heard = BroadcastStream::new(self.events.listen()).filter_map(move |told| {
            let wanted = match told {
                Ok(Told::Event(event)) => filter.wants(&event).then_some(Told::Event(event)),
                Ok(skipped) => Some(skipped),
                Err(_) => None,
            };
            std::future::ready(wanted.map(Ok))
        });
        now(Ok(Box::pin(heard) as EventFeed))
    }

    fn messages(&self, filter: String) -> Answer<'_, MessageFeed> {
        let message = WatchedMessage {
            at_ms: CONNECTED_AT_MS,
            topic: filter,
            client_id: "sensor-1".into(),
            payload: "21.5".into(),
            payload_bytes: 4,
            replaced: 2,
            ..Default::default()
        };
        let (messages, skipped) = (vec![message], 7);
        let batch = futures::stream::iter([Ok(MessagesReply { messages, skipped })]);
        now(Ok(
            Box::pin(batch.chain(futures::stream::pending())) as MessageFeed
        ))
    }

    fn inspect(&self) -> Answer<'_, InspectReply> {
        let mut reply = self.inspection.clone();
        reply.health.get_or_insert(health_report(&reply.not_ready));
        now(Ok(reply))
    }
    fn drain(&self) -> Answer<'_, DrainReply> {
        now(Ok(self.drain.clone()))
    }
    fn disconnect(&self, _: raftmq_api::node::Selection) -> Answer<'_, ()> {
        now(Ok(()))
    }
    fn table_hash(&self, index: u64) -> Answer<'_, u64> {
        assert_eq!(index, 43, "that of the checkpoint");
        let none = || NodeError::Failed("no hash".into());
        now(self.table_hash.ok_or_else(none))
    }
    fn queues_hash(&self, index: u64) -> Answer<'_, u64> {
        assert_eq!(index, 91, "that of the checkpoint");
        now(Ok(self.queues_hash))
    }
    fn explain(&self, question: ExplainQuestion) -> Answer<'_, ExplainReply> {
        let ExplainQuestion {
            topic,
            publisher,
            username,
            ip_address,
            limit,
            as_routed,
            addressee: _,
        } = question;
        let who = (username, ip_address.map(|ip| ip.to_string()));
        let who = match who {
            (None, None) => String::new(),
            (username, ip) => format!(
                " as {}@{}",
                username.unwrap_or_default(),
                ip.unwrap_or_default()
            ),
        };
        self.tell(format!(
            "explain {topic} by '{publisher}'{who} limit {limit}{}",
            if as_routed { " as routed" } else { "" }
        ));
        let mut reply = self.explanation.clone();
        if reply.topic.is_empty() {
            reply.topic = topic;
        }
        now(Ok(reply))
    }
}

/// A client on a node.
pub fn row(node_id: u64, client_id: &str) -> ClientRow {
    ClientRow {
        node_id,
        client_id: client_id.into(),
        protocol_version: 4,
        peer_address: "10.0.0.9:10839".into(),
        listener: "mqtt".into(),
        connected: true,
        connected_at_ms: CONNECTED_AT_MS,
        created_at_ms: CONNECTED_AT_MS,
        keep_alive_seconds: 60,
        clean_start: true,
        expiry_seconds: 7200,
        inflight_max: 16,
        queue_max: 1000,
        ..Default::default()
    }
}

pub fn session(row: ClientRow) -> KnownSession {
    KnownSession {
        row,
        local_address: "10.0.0.1:1883".into(),
        epoch: 1,
    }
}

pub fn subscription(filter: &str, share: &str, options: u8) -> Subscription {
    let share = Some(share.to_owned()).filter(|share| !share.is_empty());
    (filter.into(), share, options, 0)
}

/// A running API server. Stops when dropped.
pub struct World {
    pub base: String,
    pub address: std::net::SocketAddr,
    pub http: reqwest::Client,
    pub phase: watch::Sender<Phase>,
    pub stop: Option<oneshot::Sender<()>>,
    pub server: tokio::task::JoinHandle<()>,
    /// Takes the listener that is served next.
    pub later: tokio::sync::mpsc::Sender<TcpListener>,
}

/// The configuration of a [`World`].
pub struct Setup {
    pub view: Arc<View>,
    pub local: Arc<TestNode>,
    /// Peers by address.
    pub peers: Vec<(u64, String)>,
    pub config: ApiConfig,
    pub tls: Option<Arc<raftmq_tls::Tls>>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            view: Arc::new(View::default()),
            local: Arc::new(TestNode::with_rows(Vec::new())),
            peers: Vec::new(),
            config: ApiConfig {
                peer_timeout: Duration::from_secs(2),
                listens_on_loopback: true,
                ..Default::default()
            },
            tls: None,
        }
    }
}

pub fn identity(node_id: u64) -> Arc<Identity> {
    let identity = Identity::new(node_id);
    identity.set_cluster_id(CLUSTER);
    Arc::new(identity)
}

impl Setup {
    pub async fn start(self) -> World {
        self.start_with_queries_on(tokio::runtime::Handle::current())
            .await
    }

    pub async fn start_with_queries_on(self, queries: tokio::runtime::Handle) -> World {
        let identity = identity(1);
        let deadline = self.config.peer_timeout;
        let peer = |(id, address): &(u64, String)| {
            PeerNode::new(identity.clone(), *id, address, deadline).unwrap()
        };
        let (phase, phases) = watch::channel(Phase::Serving);
        let api = Api::new(ApiParts {
            config: self.config,
            replicated: self.view,
            identity: identity.clone(),
            address: "n1:7000".into(),
            local: self.local,
            timeline: Arc::default(),
            peers: self.peers.iter().map(peer).collect(),
            phase: phases,
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (stop, stopped) = oneshot::channel();
        let (later, listeners) = tokio::sync::mpsc::channel(1);
        let server = tokio::spawn(serve(
            listener,
            listeners,
            self.tls,
            api,
            queries,
            async move {
                let _ = stopped.await;
            },
        ));
        let base = format!("http://{address}");
        World {
            base,
            address,
            http: reqwest::Client::new(),
            phase,
            stop: Some(stop),
            server,
            later,
        }
    }
}

/// Serves a node to peers over gRPC, and returns its address.
pub async fn serve_peer(id: u64, node: Arc<TestNode>) -> String {
    serve_as(identity(id), node).await
}

pub async fn serve_as(identity: Arc<Identity>, node: Arc<TestNode>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
    let server = tonic::transport::Server::builder().add_service(query_server(
        identity,
        node,
        tokio::runtime::Handle::current(),
    ));
    tokio::spawn(server.serve_with_incoming(incoming));
    address
}

/// An address that takes connections and never answers.
pub async fn silent_peer() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let mut held = Vec::new();
        while let Ok((stream, _)) = listener.accept().await {
            held.push(stream);
        }
    });
    address
}

/// An address without a listener.
pub async fn dead_peer() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    listener.local_addr().unwrap().to_string()
}

/// Status, headers and body of an answer.
pub struct Reply {
    pub status: u16,
    pub headers: reqwest::header::HeaderMap,
    pub body: String,
}

impl Reply {
    pub fn json(&self) -> serde_json::Value {
        assert_eq!(
            self.header("content-type"),
            Some("application/json; charset=utf-8")
        );
        serde_json::from_str(&self.body).unwrap()
    }

    pub fn text(&self) -> &str {
        assert_eq!(
            self.header("content-type"),
            Some("text/plain; charset=utf-8")
        );
        &self.body
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    /// The error's code; checks that the body has the one shape of errors.
    pub fn code(&self) -> String {
        let json = self.json();
        assert_eq!(json.as_object().unwrap().len(), 2, "{json}");
        assert!(!json["message"].as_str().unwrap().is_empty());
        json["code"].as_str().unwrap().to_owned()
    }

    /// One field of every row.
    pub fn column(&self, field: &str) -> Vec<String> {
        let text = |value: &serde_json::Value| match value {
            serde_json::Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        self.json()
            .as_array()
            .unwrap()
            .iter()
            .map(|row| text(&row[field]))
            .collect()
    }
}

impl World {
    pub async fn get(&self, path: &str) -> Reply {
        self.send(self.http.get(format!("{}{path}", self.base)))
            .await
    }

    pub async fn delete(&self, path: &str) -> Reply {
        self.send(self.http.delete(format!("{}{path}", self.base)))
            .await
    }

    pub async fn post(&self, path: &str, body: &str) -> Reply {
        self.send(
            self.http
                .post(format!("{}{path}", self.base))
                .body(body.to_owned()),
        )
        .await
    }

    pub async fn send(&self, request: reqwest::RequestBuilder) -> Reply {
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        Reply {
            status,
            headers,
            body: response.text().await.unwrap(),
        }
    }
}
