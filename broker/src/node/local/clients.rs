//! This node's sessions as the HTTP API lists them: from the table, completed by the queues and the shards.

use super::LocalNode;
use crate::node::{client_row, sessions::TableSessions};
use futures::future::join_all;
use raftmq_api::node::{
    ClientFacts, ClientPage, ClientQuery, ClientRow, Owners, PIECE_SESSIONS, PageBuilder, Piece,
    Search, Sessions,
};
use raftmq_engine::{LiveSession, shard_of};
use raftmq_telemetry::counters::Gravity;
use std::{collections::HashMap, sync::Arc};

impl LocalNode {
    /// The page that the query asks for. Only connected clients and the rows of the page cost the shards any work.
    pub(super) async fn page(&self, query: ClientQuery) -> ClientPage {
        let sessions = TableSessions(self.engine.clone());
        let own = Owners::Only(self.engine.node_id);
        let mut page = OwnPage {
            builder: PageBuilder::new(query.clone()).within(&self.engine.budget),
            dropped: self.dropped_recently(),
        };
        let mut search = Search::new(&sessions, &query, own);
        loop {
            let mut connected = Vec::<Arc<str>>::new();
            let has_more = search.advance(&mut |facts, row| {
                if !facts.connected {
                    page.offer(facts, row, None);
                } else if query.may_select(facts) {
                    connected.push(facts.client_id.into());
                }
            });
            if !connected.is_empty() {
                let live = self.live_sessions(&connected).await;
                let has_lease = self.engine.lease.is_held();
                sessions.visit(&query, own, Piece::Named(&connected), &mut |facts, row| {
                    let live = live.get(facts.client_id);
                    // Without a lease this node disconnects its clients and cannot write that into the table.
                    facts.connected &= has_lease || live.is_some();
                    page.offer(facts, row, live);
                });
            }
            if !has_more || page.builder.is_complete() {
                break;
            }
            tokio::task::yield_now().await;
        }
        let mut page = page.builder.finish();
        for rows in page.rows.chunks_mut(PIECE_SESSIONS) {
            self.add_traffic(rows).await;
        }
        page
    }

    /// The session of one client, if this node owns it.
    pub(super) async fn one(&self, client_id: &str) -> Option<ClientRow> {
        let query = ClientQuery {
            client_ids: vec![client_id.to_owned()],
            limit: 1,
            ..ClientQuery::default()
        };
        self.page(query).await.rows.pop()
    }

    /// Messages dropped in the last minutes, by client.
    fn dropped_recently(&self) -> HashMap<Arc<str>, Dropped> {
        let mut dropped = HashMap::new();
        for loss in self.engine.events.losses.heaviest(usize::MAX) {
            let of_client: &mut Dropped = dropped.entry(loss.client_id).or_default();
            of_client.all += loss.messages;
            if loss.reason.gravity() == Gravity::Chosen {
                of_client.intended += loss.messages;
            }
        }
        dropped
    }

    async fn add_traffic(&self, rows: &mut [ClientRow]) {
        let client_ids: Vec<_> = rows
            .iter()
            .map(|row| row.client_id.as_str().into())
            .collect();
        let asked = self.by_shard(&client_ids).map(|(shard, client_ids)| {
            self.engine.mailboxes[shard].ask(move |shard| shard.inspector().traffic(client_ids))
        });
        let answers = join_all(asked).await.into_iter().flatten().flatten();
        let mut traffic: HashMap<_, _> = answers.collect();
        for row in rows {
            // The counts of messages stay those by which the page is sorted.
            if let Some(traffic) = traffic.remove(row.client_id.as_str()) {
                row.traffic.get_or_insert_default().denials = traffic.denials;
            }
        }
    }

    async fn live_sessions(&self, client_ids: &[Arc<str>]) -> HashMap<Arc<str>, LiveSession> {
        let asked = self.by_shard(client_ids).map(|(shard, client_ids)| {
            let mailbox = &self.engine.mailboxes[shard];
            mailbox.ask(move |shard| shard.inspector().live_sessions(&client_ids))
        });
        let answers = join_all(asked).await.into_iter().flatten().flatten();
        answers.map(|live| (live.client_id.clone(), live)).collect()
    }

    /// Groups the client identifiers by shard, and omits shards without any.
    fn by_shard(
        &self,
        client_ids: &[Arc<str>],
    ) -> impl Iterator<Item = (usize, Vec<Arc<str>>)> + use<> {
        let shards = self.engine.mailboxes.len();
        let mut groups = vec![Vec::new(); shards];
        for client_id in client_ids {
            groups[shard_of(client_id, shards).index()].push(client_id.clone());
        }
        let groups = groups.into_iter().enumerate();
        groups.filter(|(_, client_ids)| !client_ids.is_empty())
    }
}

#[derive(Clone, Copy, Default)]
struct Dropped {
    all: u64,
    intended: u64,
}

/// A page whose sessions get the values that only their own node knows.
struct OwnPage {
    builder: PageBuilder,
    /// Messages dropped in the last minutes, by client.
    dropped: HashMap<Arc<str>, Dropped>,
}

impl OwnPage {
    fn offer(
        &mut self,
        facts: &mut ClientFacts<'_>,
        row: &dyn Fn() -> ClientRow,
        live: Option<&LiveSession>,
    ) {
        let dropped = self.dropped.get(facts.client_id).copied();
        let dropped = dropped.unwrap_or_default();
        facts.dropped_recently = dropped.all;
        if let Some(live) = live {
            facts.inflight = live.inflight as u64;
            facts.queue = live.queue as u64;
            facts.messages_in = live.messages_in;
            facts.messages_out = live.messages_out;
        }
        self.builder.offer_with(facts, || {
            let mut row = ClientRow {
                connected: facts.connected,
                dropped_recently: facts.dropped_recently,
                discarded_recently: dropped.intended,
                ..row()
            };
            if let Some(live) = live {
                client_row::add_live(&mut row, live);
            }
            row
        });
    }
}
