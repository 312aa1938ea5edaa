//! This node's sessions as the HTTP API lists them: from the table, completed by the queues and the shards.

use super::LocalNode;
use crate::node::{client_row, queue_view};
use futures::future::join_all;
use raftmq_api::node::{ClientPage, ClientQuery, ClientRow, Direction, PageBuilder};
use raftmq_engine::{LiveSession, shard_of};
use raftmq_telemetry::clock::steady_ms;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Sessions read per lock of the table, so that its writer is not blocked for long.
const PIECE_SESSIONS: usize = 512;

impl LocalNode {
    /// The page that the query asks for.
    pub(super) async fn page(&self, query: ClientQuery) -> ClientPage {
        let mut page = PageBuilder::new(query.clone()).within(&self.engine.budget);
        if let Some(client_id) = &query.filter.client_id {
            let row = self.one(client_id).await;
            row.into_iter().for_each(|row| page.offer(row));
            return page.finish();
        }
        let mut after = query.read_after().map(str::to_owned);
        loop {
            let (mut rows, next) = self.piece(query.direction(), after.as_deref());
            rows.retain(|row| query.may_select(row));
            self.complete(&mut rows).await;
            rows.into_iter().for_each(|row| page.offer(row));
            let is_in_range = |next: &String| query.until.as_ref().is_none_or(|end| next < end);
            let Some(next) = next.filter(|next| !page.is_complete() && is_in_range(next)) else {
                return page.finish();
            };
            after = Some(next);
            tokio::task::yield_now().await;
        }
    }

    /// The session of one client, if this node owns it.
    pub(super) async fn one(&self, client_id: &str) -> Option<ClientRow> {
        let mut found = {
            let table = self.engine.store.table().read();
            let session = table.session(client_id)?;
            if u64::from(session.node) != self.engine.node_id {
                return None;
            }
            [client_row::from_table(session, &self.engine, steady_ms())]
        };
        self.complete(&mut found).await;
        let [found] = found;
        Some(found)
    }

    /// The next batch of this node's sessions after `after`, and the cursor for the following batch.
    fn piece(&self, direction: Direction, after: Option<&str>) -> (Vec<ClientRow>, Option<String>) {
        let now_ms = steady_ms();
        let table = self.engine.store.table().read();
        let mut rows = Vec::new();
        let mut last = None;
        let mut count = 0;
        for session in table.sessions_behind(direction, after).take(PIECE_SESSIONS) {
            count += 1;
            last = Some(session.client_id.to_string());
            if u64::from(session.node) == self.engine.node_id {
                rows.push(client_row::from_table(session, &self.engine, now_ms));
            }
        }
        (rows, last.filter(|_| count == PIECE_SESSIONS))
    }

    /// Fills in the fields that the table lacks.
    async fn complete(&self, rows: &mut [ClientRow]) {
        let live = self.live_sessions(rows).await;
        queue_view::complete_rows(&self.engine, rows.iter_mut());
        // Without a lease this node disconnects its clients and cannot write that into the table.
        let connected = match self.engine.lease.is_held() {
            true => None,
            false => Some(self.connected(rows).await),
        };
        let dropped = self.dropped_recently();
        let mut traffic = self.traffic(rows).await;
        for row in rows {
            row.traffic = traffic.remove(row.client_id.as_str());
            row.dropped_recently = dropped.get(row.client_id.as_str()).copied().unwrap_or(0);
            if let Some(live) = live.get(row.client_id.as_str()) {
                client_row::add_live(row, live);
            }
            if let Some(connected) = &connected {
                row.connected &= connected.contains(row.client_id.as_str());
            }
        }
    }

    /// Messages lost in the last minutes, by client.
    fn dropped_recently(&self) -> HashMap<Arc<str>, u64> {
        let mut dropped = HashMap::new();
        for loss in self.engine.events.losses.heaviest(usize::MAX) {
            *dropped.entry(loss.client_id).or_default() += loss.messages;
        }
        dropped
    }

    async fn traffic(
        &self,
        rows: &[ClientRow],
    ) -> HashMap<Arc<str>, raftmq_proto::v1::ClientTraffic> {
        let asked = self.by_shard(rows).map(|(shard, client_ids)| {
            self.engine.mailboxes[shard].ask(move |shard| shard.inspector().traffic(client_ids))
        });
        join_all(asked)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    async fn live_sessions(&self, rows: &[ClientRow]) -> HashMap<Arc<str>, LiveSession> {
        let asked = self.by_shard(rows).map(|(shard, client_ids)| {
            let mailbox = &self.engine.mailboxes[shard];
            mailbox.ask(move |shard| shard.inspector().live_sessions(&client_ids))
        });
        let answers = join_all(asked).await.into_iter().flatten().flatten();
        answers.map(|live| (live.client_id.clone(), live)).collect()
    }

    /// The clients of `rows` that have a connection.
    async fn connected(&self, rows: &[ClientRow]) -> HashSet<Arc<str>> {
        let asked = self.by_shard(rows).map(|(shard, client_ids)| {
            let clients = client_ids.into_iter().map(|id| (id, Vec::new())).collect();
            let mailbox = &self.engine.mailboxes[shard];
            mailbox.ask(move |shard| shard.inspector().receiver_states(clients, ""))
        });
        let answers = join_all(asked).await.into_iter().flatten().flatten();
        let connected = answers.filter(|reception| reception.connected);
        connected.map(|reception| reception.client_id).collect()
    }

    /// Groups the client identifiers by shard, and omits shards without any.
    fn by_shard(&self, rows: &[ClientRow]) -> impl Iterator<Item = (usize, Vec<Arc<str>>)> + use<> {
        let shards = self.engine.mailboxes.len();
        let mut client_ids: Vec<Vec<Arc<str>>> = vec![Vec::new(); shards];
        for row in rows {
            let shard = shard_of(&row.client_id, shards);
            client_ids[shard.index()].push(row.client_id.as_str().into());
        }
        let client_ids = client_ids.into_iter().enumerate();
        client_ids.filter(|(_, client_ids)| !client_ids.is_empty())
    }
}
