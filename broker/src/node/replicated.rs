//! The replicated table, as the HTTP API reads it.

use super::{
    accounts, api_tokens::TokenWatch, bans, cleanup, client_row, connectors::NodeConnectors,
    connectors_view::NodeConnectorsView, drain, health, listing, offline_subscriptions,
    protections::Protections, queue_view, retained, sessions::TableSessions, streams::NodeStreams,
};
use futures::future::BoxFuture;
use raftmq_accounts::{Accounts, Directory};
use raftmq_api::commands::{ReplyWait, WaitError};
use raftmq_api::{
    BanRefusal, CleanupError, DrainOrder, DrainRefusal, KnownDelayed, KnownDrain, KnownNode,
    KnownRetained, KnownSession, OfflineChange, QueuePiece, ReplicatedView, ReplicationError,
    RetainedPiece, SubscriptionPiece, SubscriptionPlace, SubscriptionScope, TokenKnowledge,
};
use raftmq_engine::Engine;
use raftmq_proto::v1;
use raftmq_store::health::NodeHealth;
use raftmq_store::{
    MembershipChange, MembershipError, Mode,
    table::{Ban, BanOf, Direction, Lists, Outcome},
};
use raftmq_telemetry::clock::{from_calendar, on_calendar};
use std::{collections::BTreeMap, path::Path, sync::Arc};

/// Reads the store of this node.
pub(super) struct TableView {
    engine: Arc<Engine>,
    directory: Arc<dyn Directory>,
    tokens: TokenWatch,
    protections: Arc<Protections>,
    sessions: TableSessions,
    streams: NodeStreams,
    replies: super::replies::Replies,
    connectors: NodeConnectorsView,
}

impl TableView {
    pub fn new(
        engine: Arc<Engine>,
        data_dir: &Path,
        connectors: NodeConnectors,
        protections: Arc<Protections>,
    ) -> TableView {
        TableView {
            protections,
            directory: accounts::directory(&engine),
            tokens: TokenWatch::start(&engine, data_dir),
            sessions: TableSessions(engine.clone()),
            streams: NodeStreams(engine.clone()),
            replies: super::replies::Replies::new(engine.clone()),
            connectors: NodeConnectorsView::new(engine.clone(), connectors),
            engine,
        }
    }
}

impl ReplicatedView for TableView {
    fn applied_index(&self) -> u64 {
        self.engine.store.table().read().applied_index()
    }

    fn export(
        &self,
        extent: raftmq_api::BackupExtent,
    ) -> BoxFuture<'_, Result<raftmq_api::BackupStream, ReplicationError>> {
        Box::pin(crate::backup::export(&self.engine, extent))
    }

    fn import(
        &self,
        file: raftmq_api::BackupFile,
        options: raftmq_api::ImportOptions,
    ) -> BoxFuture<'_, Result<raftmq_api::ImportReport, raftmq_api::ImportError>> {
        Box::pin(crate::backup::import(&self.engine, file, options))
    }

    fn nodes(&self) -> Vec<KnownNode> {
        let table = self.engine.store.table().read();
        let nodes = table.nodes();
        nodes
            .map(|(id, node)| KnownNode {
                id: id.into(),
                rpc_address: node.rpc_address.to_string(),
                is_up: node.is_up,
                drain: node.drain.map(|drain| KnownDrain {
                    clients_per_second: drain.clients_per_second,
                    since_ms: drain.since_ms,
                }),
            })
            .collect()
    }

    fn lists(&self) -> Lists {
        self.engine.store.table().read().lists()
    }

    fn queued_for_offline(&self) -> u64 {
        self.engine
            .store
            .queues()
            .read()
            .offline_on(|_| true)
            .waiting
    }

    fn subscription_count(&self, scope: &SubscriptionScope) -> usize {
        let table = self.engine.store.table().read();
        table.subscriptions_counted(listing::scope(scope))
    }

    fn session(&self, client_id: &str) -> Option<KnownSession> {
        let queues = self.engine.store.queues().read();
        let table = self.engine.store.table().read();
        let session = table.session(client_id)?;
        let now_ms = raftmq_telemetry::clock::steady_ms();
        let mut row = client_row::from_table(session, &table, &self.engine, now_ms);
        queue_view::complete_row(&mut row, &table, &queues, queues.queue(session.id));
        Some(KnownSession {
            row,
            local_address: session.attributes().local_address,
            epoch: session.epoch.into(),
        })
    }

    fn sessions(&self) -> &dyn raftmq_api::node::Sessions {
        &self.sessions
    }

    fn subscriptions_after(
        &self,
        scope: &SubscriptionScope,
        direction: Direction,
        after: Option<&SubscriptionPlace>,
        count: usize,
    ) -> SubscriptionPiece {
        let after = after.map(listing::place_in_table);
        let table = self.engine.store.table().read();
        let piece =
            table.subscriptions_listed(listing::scope(scope), direction, after.as_ref(), count);
        listing::known(piece)
    }

    fn routes_after(
        &self,
        direction: Direction,
        after: Option<&(String, u64)>,
        count: usize,
    ) -> Vec<(String, u64)> {
        let after = after.map(|(filter, node)| (filter.as_str(), (*node).into()));
        let table = self.engine.store.table().read();
        let routes = table.routes_from(direction, after).take(count);
        routes
            .map(|(filter, node)| (filter.to_string(), node.into()))
            .collect()
    }

    fn routes_matching(
        &self,
        topic: &str,
        direction: Direction,
        after: Option<&(String, u64)>,
        count: usize,
    ) -> Vec<(String, u64)> {
        let after = after.map(|(filter, node)| (filter.as_str(), (*node).into()));
        let table = self.engine.store.table().read();
        let routes = table.routes_matching(topic, direction, after, count);
        routes
            .into_iter()
            .map(|(filter, node)| (filter.to_string(), node.into()))
            .collect()
    }

    fn end_session(&self, client_id: &str) -> BoxFuture<'_, Result<(), ReplicationError>> {
        let end = v1::EndSession {
            client_id: client_id.to_owned(),
            now_ms: raftmq_telemetry::clock::steady_ms(),
            offline_epoch: None,
        };
        let op = v1::Op {
            kind: Some(v1::op::Kind::EndSession(end)),
        };
        Box::pin(async move {
            let ended = self.engine.proposer.propose(op).await;
            ended
                .map(drop)
                .map_err(|error| ReplicationError(error.to_string()))
        })
    }

    fn set_drain(
        &self,
        node_id: u64,
        order: Option<DrainOrder>,
    ) -> BoxFuture<'_, Result<(), DrainRefusal>> {
        Box::pin(drain::set(&self.engine, node_id, order))
    }

    fn bans_after(
        &self,
        direction: Direction,
        after: Option<(BanOf, &str)>,
        count: usize,
    ) -> Vec<Arc<Ban>> {
        let table = self.engine.store.table().read();
        table
            .bans_behind(direction, after)
            .take(count)
            .map(|ban| Arc::new(bans::with_times(Ban::clone(ban), on_calendar)))
            .collect()
    }

    fn set_ban(&self, ban: Ban) -> BoxFuture<'_, Result<(), BanRefusal>> {
        let ban = bans::with_times(ban, from_calendar);
        Box::pin(bans::set(&self.engine, ban))
    }

    fn lift_ban(&self, of: BanOf, who: &str) -> BoxFuture<'_, Result<bool, ReplicationError>> {
        Box::pin(bans::lift(&self.engine, of, who.to_owned()))
    }

    fn accounts(&self) -> Accounts {
        self.engine.store.table().read().accounts().clone()
    }

    fn streams(&self) -> &dyn raftmq_api::streams::StreamsView {
        &self.streams
    }

    fn connectors(&self) -> &dyn raftmq_api::connectors::ConnectorsView {
        &self.connectors
    }

    fn directory(&self) -> &dyn Directory {
        &*self.directory
    }

    fn token_knowledge(&self) -> TokenKnowledge {
        self.tokens.knowledge(&self.engine)
    }

    fn connections_with_old_password(&self, user: &str) -> usize {
        let table = self.engine.store.table().read();
        table.connections_with_old_password(user)
    }

    fn offline_with_old_password(&self, user: &str) -> usize {
        self.engine
            .store
            .table()
            .read()
            .offline_with_old_password(user)
    }

    fn count_suspensions(&self, after: Accounts) -> BoxFuture<'_, u64> {
        Box::pin(self.engine.count_suspensions(after))
    }

    fn connections_of(&self, user: &str) -> usize {
        self.engine.store.table().read().connections_of(user)
    }

    fn holds_accounts(&self, file: &mut raftmq_api::BackupFile) -> std::io::Result<bool> {
        accounts::are_in_backup(&self.engine, file)
    }

    fn members(&self) -> BTreeMap<u64, String> {
        self.engine.store.members()
    }

    fn admit(
        &self,
        node_id: u64,
        address: String,
        mode: Mode,
    ) -> BoxFuture<'_, Result<MembershipChange, MembershipError>> {
        Box::pin(async move { self.engine.store.admit(node_id, &address, mode).await })
    }

    fn remove(
        &self,
        node_id: u64,
        mode: Mode,
    ) -> BoxFuture<'_, Result<MembershipChange, MembershipError>> {
        Box::pin(self.engine.store.remove(node_id, mode))
    }

    fn end_offline(
        &self,
        client_id: &str,
        epoch: u64,
    ) -> BoxFuture<'_, Result<bool, ReplicationError>> {
        let end = v1::EndSession {
            client_id: client_id.to_owned(),
            now_ms: raftmq_telemetry::clock::steady_ms(),
            offline_epoch: Some(epoch),
        };
        let op = v1::Op {
            kind: Some(v1::op::Kind::EndSession(end)),
        };
        Box::pin(async move {
            match self.engine.proposer.propose(op).await {
                Ok(outcome) => Ok(matches!(outcome, Outcome::Ended(_))),
                Err(error) => Err(ReplicationError(error.to_string())),
            }
        })
    }

    fn retained_after(
        &self,
        filter: &str,
        direction: Direction,
        after: Option<&str>,
        count: usize,
    ) -> RetainedPiece {
        let table = self.engine.store.table().read();
        retained::piece(&table, filter, direction, after, count)
    }

    fn retained(&self, topic: &str) -> Option<KnownRetained> {
        let table = self.engine.store.table().read();
        table.retained(topic).map(retained::known)
    }

    fn delayed_after(&self, after: Option<(u64, u64)>, count: usize) -> Vec<KnownDelayed> {
        let table = self.engine.store.table().read();
        let after = after.map(|(due_ms, id)| (from_calendar(due_ms), id));
        let waiting = table.delayed_waiting(after).take(count);
        let known = waiting.map(|delayed| KnownDelayed {
            id: delayed.id,
            due_ms: on_calendar(delayed.due_ms),
            topic: delayed.message.topic.clone(),
            payload: delayed.message.payload.clone(),
            qos: delayed.message.qos,
            retain: delayed.message.retain,
            client_id: delayed.message.client_id.clone(),
        });
        known.collect()
    }

    fn delete_retained(&self, topic: &str) -> BoxFuture<'_, Result<(), ReplicationError>> {
        let op = retained::deletion(topic, raftmq_telemetry::clock::steady_ms());
        Box::pin(async move {
            match self.engine.proposer.propose(op).await {
                Ok(Outcome::Retained) => Ok(()),
                Ok(other) => Err(ReplicationError(format!("{other:?}"))),
                Err(error) => Err(ReplicationError(error.to_string())),
            }
        })
    }

    fn delete_delayed(&self, ids: Vec<u64>) -> BoxFuture<'_, Result<Vec<bool>, CleanupError>> {
        Box::pin(cleanup::delete_delayed(&self.engine, ids))
    }

    fn queue_after<'a>(
        &'a self,
        client_id: &'a str,
        after: u64,
        count: usize,
        bytes_max: usize,
    ) -> BoxFuture<'a, Result<QueuePiece, CleanupError>> {
        Box::pin(super::queue_list::after(
            &self.engine,
            client_id,
            after,
            count,
            bytes_max,
        ))
    }

    fn purge_queue<'a>(&'a self, client_id: &'a str) -> BoxFuture<'a, Result<u64, CleanupError>> {
        Box::pin(cleanup::purge_queue(&self.engine, client_id))
    }

    fn fillers<'a>(
        &'a self,
        backlogged: raftmq_api::Backlogged<'a>,
    ) -> BoxFuture<'a, Vec<raftmq_api::Filler>> {
        Box::pin(super::traffic::fillers(&self.engine, backlogged))
    }

    fn backlog_length(&self, client_id: &str) -> Option<std::ops::RangeInclusive<u64>> {
        let log = self.engine.store.queues();
        if log.is_behind() {
            return None;
        }
        let queues = log.read();
        raftmq_engine::backlog_length(&queues, &self.engine.store.table().read(), client_id)
    }

    fn purgeable(&self, client_id: &str) -> Result<u64, CleanupError> {
        cleanup::purgeable(&self.engine, client_id)
    }

    fn change_offline<'a>(
        &'a self,
        client_id: &'a str,
        change: OfflineChange,
    ) -> BoxFuture<'a, Result<Vec<bool>, CleanupError>> {
        Box::pin(offline_subscriptions::change(
            &self.engine,
            client_id,
            change,
        ))
    }

    fn read_barrier(&self) -> BoxFuture<'_, Result<(), ReplicationError>> {
        Box::pin(async {
            self.engine
                .store
                .read_barrier()
                .await
                .map_err(|error| ReplicationError(error.to_string()))
        })
    }

    fn checkpoint(&self) -> BoxFuture<'_, Result<u64, ReplicationError>> {
        Box::pin(async {
            let written = self.engine.store.checkpoint().await;
            written.map_err(|error| ReplicationError(error.to_string()))
        })
    }

    fn queues_checkpoint(&self) -> BoxFuture<'_, Result<u64, ReplicationError>> {
        Box::pin(async {
            let written = self.engine.store.queues().checkpoint().await;
            written.map_err(|error| ReplicationError(error.to_string()))
        })
    }

    fn unimported_sessions(&self, node_id: u64) -> BoxFuture<'_, u64> {
        Box::pin(queue_view::unimported_sessions(&self.engine, node_id))
    }

    fn is_on_standby(&self, node_id: u64) -> bool {
        let table = self.engine.store.table().read();
        table
            .nodes()
            .any(|(id, node)| id.0 == node_id && node.is_standby())
    }

    fn may_be_standby(&self) -> bool {
        self.engine.draining.may_be_standby()
    }

    fn leader(&self) -> Option<u64> {
        self.engine.store.status().leader
    }

    fn await_reply(
        &self,
        topic: String,
        correlation: Option<bytes::Bytes>,
    ) -> BoxFuture<'_, Result<Box<dyn ReplyWait>, WaitError>> {
        Box::pin(self.replies.begin(topic, correlation))
    }

    fn has_lease(&self) -> bool {
        self.engine.lease.is_held()
    }

    fn health(&self) -> NodeHealth {
        health::of_member(&self.engine)
    }

    fn down_since_ms(&self, node_id: u64) -> Option<u64> {
        let table = self.engine.store.table().read();
        let (_, node) = table.nodes().find(|(id, _)| id.0 == node_id)?;
        (!node.is_up).then_some(node.since_ms)
    }

    fn lost_token(&self) -> Option<String> {
        let lost = self.protections.lost_token()?;
        Some(format!("{} {}", lost.message, lost.fix))
    }

    fn steers_clients_away(&self) -> bool {
        self.engine.draining.rebalance.steers()
    }

    fn is_fuller_than_another(&self) -> bool {
        self.engine.store.is_fuller_than_another()
    }
}
