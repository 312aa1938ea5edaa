//! Searches the sessions of the replicated table without building a row for each.
//!
//! A row takes several allocations, and most sessions fail the filter or lie outside the page. So conditions and order
//! work on [`ClientFacts`], which only borrow. A [`Search`] visits them in pieces, each under one lock of the table.

use std::sync::Arc;

use raftmq_store::table::PeerAddress;

use super::{ClientQuery, ClientRow};

/// Sessions examined under one lock.
pub const PIECE_SESSIONS: usize = 512;
/// A search for connected clients copies and sorts up to this many identifiers, which takes a few milliseconds. With
/// more connections it scans the table, where it can stop at a full page.
const CONNECTED_LISTED_MAX: usize = 16_384;

/// The fields of a [`ClientRow`] by which clients are selected and sorted.
#[derive(Debug, Clone, Copy)]
#[allow(missing_docs, reason = "`ClientRow` describes the fields")]
pub struct ClientFacts<'a> {
    pub node_id: u64,
    pub client_id: &'a str,
    pub username: &'a str,
    pub peer_address: PeerAddress<'a>,
    pub listener: &'a str,
    pub protocol_version: u32,
    pub connected: bool,
    pub clean_start: bool,
    pub session_present: bool,
    pub created_at_ms: u64,
    pub connected_at_ms: u64,
    pub disconnected_at_ms: u64,
    pub subscriptions: u64,
    pub inflight: u64,
    pub queue: u64,
    pub queue_is_replicated: bool,
    pub dropped_recently: u64,
    pub messages_in: u64,
    pub messages_out: u64,
}

impl<'a> From<&'a ClientRow> for ClientFacts<'a> {
    fn from(row: &'a ClientRow) -> Self {
        let traffic = row.traffic.as_ref();
        Self {
            node_id: row.node_id,
            client_id: &row.client_id,
            username: &row.username,
            peer_address: PeerAddress::Text(&row.peer_address),
            listener: &row.listener,
            protocol_version: row.protocol_version,
            connected: row.connected,
            clean_start: row.clean_start,
            session_present: row.session_present,
            created_at_ms: row.created_at_ms,
            connected_at_ms: row.connected_at_ms,
            disconnected_at_ms: row.disconnected_at_ms,
            subscriptions: row.subscriptions,
            inflight: row.inflight,
            queue: row.queue,
            queue_is_replicated: row.queue_is_replicated,
            dropped_recently: row.dropped_recently,
            messages_in: traffic.map_or(0, |traffic| traffic.messages_in),
            messages_out: traffic.map_or(0, |traffic| traffic.messages_out),
        }
    }
}

/// The nodes whose sessions are searched.
#[derive(Debug, Clone, Copy)]
pub enum Owners<'a> {
    /// All nodes, also removed ones.
    All,
    /// One node.
    Only(u64),
    /// All but these nodes.
    Except(&'a [u64]),
}

impl Owners<'_> {
    /// Whether the sessions of this node are searched.
    pub fn include(self, node_id: u64) -> bool {
        match self {
            Self::All => true,
            Self::Only(only) => node_id == only,
            Self::Except(nodes) => !nodes.contains(&node_id),
        }
    }
}

/// The sessions that one lock covers.
#[derive(Debug, Clone, Copy)]
pub enum Piece<'a> {
    /// Up to [`PIECE_SESSIONS`] sessions behind this client identifier, in the [direction](ClientQuery::direction).
    After(Option<&'a str>),
    /// The sessions of these clients.
    Named(&'a [Arc<str>]),
}

/// Gets the facts of a session, and a function that builds its row. It runs under the table's lock.
pub type Visitor<'a> = dyn FnMut(&mut ClientFacts<'_>, &dyn Fn() -> ClientRow) + 'a;

/// The sessions of the replicated table.
pub trait Sessions: Sync {
    /// The number of sessions of these nodes.
    fn count(&self, owners: Owners<'_>) -> usize;

    /// The connected clients of these nodes, in any order; `None` if there are more than `count_max`.
    fn connected(&self, owners: Owners<'_>, count_max: usize) -> Option<Vec<Arc<str>>>;

    /// Visits the sessions of `owners` in a piece. Their facts have the queues only if the query
    /// [needs them](ClientQuery::needs_queues). Returns the start of the next [`Piece::After`], if there is one.
    fn visit(
        &self,
        query: &ClientQuery,
        owners: Owners<'_>,
        piece: Piece<'_>,
        visitor: &mut Visitor<'_>,
    ) -> Option<String>;
}

/// A walk over the sessions that can match a query, in its [direction](ClientQuery::direction).
pub struct Search<'a> {
    sessions: &'a dyn Sessions,
    query: &'a ClientQuery,
    owners: Owners<'a>,
    rest: Rest,
}

/// The sessions that a search has yet to visit.
enum Rest {
    After(Option<String>),
    Named(std::vec::IntoIter<Arc<str>>),
}

impl<'a> Search<'a> {
    /// Uses an index where the query allows it, and otherwise scans the table.
    pub fn new(sessions: &'a dyn Sessions, query: &'a ClientQuery, owners: Owners<'a>) -> Self {
        let named = if let Some(client_id) = &query.filter.client_id {
            Some(vec![client_id.as_str().into()])
        } else if !query.client_ids.is_empty() {
            Some(
                query
                    .client_ids
                    .iter()
                    .map(|id| id.as_str().into())
                    .collect(),
            )
        } else if query.filter.connected == Some(true) {
            sessions.connected(owners, CONNECTED_LISTED_MAX)
        } else {
            (sessions.count(owners) == 0).then(Vec::new)
        };
        let rest = match named {
            Some(mut client_ids) => {
                let direction = query.direction();
                client_ids.sort_unstable_by(|one: &Arc<str>, other| direction.of(one.cmp(other)));
                Rest::Named(client_ids.into_iter())
            }
            None => Rest::After(query.read_after().map(str::to_owned)),
        };
        Self {
            sessions,
            query,
            owners,
            rest,
        }
    }

    /// Visits the next piece, and returns whether another one follows.
    pub fn advance(&mut self, visitor: &mut Visitor<'_>) -> bool {
        match &mut self.rest {
            Rest::After(after) => {
                let piece = Piece::After(after.as_deref());
                *after = self.sessions.visit(self.query, self.owners, piece, visitor);
                after.is_some()
            }
            Rest::Named(rest) => {
                let client_ids: Vec<_> = rest.take(PIECE_SESSIONS).collect();
                self.sessions
                    .visit(self.query, self.owners, Piece::Named(&client_ids), visitor);
                !rest.as_slice().is_empty()
            }
        }
    }
}
