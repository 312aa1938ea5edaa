//! A page of clients: rows of this node's replicated table, completed with live state from the sessions' nodes.
//!
//! A session that moves during a query may be missing from the answers of both nodes, and the cursor would skip it for
//! good. The table has the session at every moment. So the table determines the rows, and the nodes only fill in the
//! queue lengths.
//!
//! The sessions of an unreachable node come from the table. Their clients count as disconnected regardless of the
//! table, which cannot record a disconnect without a majority. This node has the queues of the persistent ones.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use super::client_json::ShownClient;
use crate::api::{Api, Asked, Member};
use crate::node::{
    ClientFilter, ClientOrder, ClientPage, ClientPlace, ClientQuery, ClientRow, Direction, Node,
    PageBuilder, merge,
};
use crate::replicated::{PIECE_SESSIONS, SessionPiece};

/// A page, and where the next one begins.
pub(super) struct Listing {
    pub(super) rows: Vec<ShownClient>,
    /// `None` on the last page.
    pub(super) next: Option<ClientPlace>,
    /// Nodes that did not answer.
    pub(super) unreachable: Vec<u64>,
    /// The number of rows on all pages, if requested and known.
    pub(super) total: Option<u64>,
}

/// The page that the query asks for.
pub(super) async fn read(api: &Api, query: ClientQuery) -> Listing {
    // A node without a majority may have a table that is out of date.
    let may_be_wrong = query.filter.connected.is_some() && api.replicated().readiness().is_err();
    match query.needs_queues() || may_be_wrong {
        true => by_nodes(api, &query, api.members()).await,
        false => by_table(api, query).await,
    }
}

async fn by_table(api: &Api, query: ClientQuery) -> Listing {
    let is_counted = query.count_all && query.filter == ClientFilter::default();
    let total = is_counted.then(|| api.replicated().lists().sessions as u64);
    let of_table = ClientQuery {
        count_all: query.count_all && !is_counted,
        ..query.clone()
    };
    let page = page_from_table(api, &of_table, &Sessions::All).await;
    let last = page.rows.last();
    let next = last.filter(|_| page.more).map(|row| query.order.place(row));
    let live = live_query(api, &query, &page.rows);
    let answers = ask(api, &live, api.members()).await;
    if !answers.unreachable.is_empty() && query.filter.connected.is_some() {
        return by_nodes(api, &query, answers.answering).await;
    }
    let live = answers.pages.into_iter().flat_map(|page| page.rows);
    let live: HashMap<_, _> = live
        .map(|row| ((row.node_id, row.client_id.clone()), row))
        .collect();
    let is_wanted = |row: &ClientRow| query.filter.connected.is_none_or(|v| v == row.connected);
    let answering = ids(&answers.answering);
    let rows = page.rows.into_iter().map(|mut row| {
        if let Some(live) = live.get(&(row.node_id, row.client_id.clone())) {
            complete(&mut row, live);
        }
        shown(row, &answering)
    });
    Listing {
        rows: rows.filter(|client| is_wanted(&client.row)).collect(),
        next,
        unreachable: answers.unreachable,
        total: total.or(page.total),
    }
}

/// The query for the live state of `rows`. It names their range where the order has one, so that no node reads beyond.
fn live_query(api: &Api, query: &ClientQuery, rows: &[ClientRow]) -> ClientQuery {
    let mut live = ClientQuery {
        count_all: false,
        ..query.clone()
    };
    // An empty page requests no rows, but the query still finds the unreachable nodes.
    let id = |row: Option<&ClientRow>| row.map_or_else(String::new, |row| row.client_id.clone());
    match query.order.in_table() {
        Some(Direction::Ascending) => live.until = Some(id(rows.last())),
        // Nodes of older versions understand a range only in ascending order.
        Some(Direction::Descending) => {
            let below =
                (api.replicated()).sessions_after(Direction::Descending, Some(&id(rows.last())), 1);
            live.order = ClientOrder::default();
            live.after = below.first().map(|session| live.order.place(&session.row));
            live.until = Some(id(rows.first()));
        }
        None => {}
    }
    live
}

/// Lets the nodes select the rows, because only they know the queues of connected clients. Omits sessions
/// that have ended in the table.
async fn by_nodes(api: &Api, query: &ClientQuery, members: Vec<Member>) -> Listing {
    let mut answers = ask(api, query, members).await;
    let answering = ids(&answers.answering);
    let all = api.members().into_iter().map(|member| member.id);
    let unreachable = all.filter(|id| !answering.contains(id)).collect();
    let elsewhere = Sessions::Elsewhere(&answering);
    answers
        .pages
        .push(page_from_table(api, query, &elsewhere).await);
    let page = merge(answers.pages, query.order, query.limit);
    let last = page.rows.last().filter(|_| page.more);
    let next = last.map(|row| query.order.place(row));
    let mut rows = Vec::with_capacity(page.rows.len());
    for piece in page.rows.chunks(PIECE_SESSIONS) {
        for live in piece {
            let session = api.replicated().session(&live.client_id);
            rows.extend(session.and_then(|session| {
                let mut row = session.row;
                complete(&mut row, live);
                query.selects(&row).then(|| shown(row, &answering))
            }));
        }
        tokio::task::yield_now().await;
    }
    Listing {
        rows,
        next,
        unreachable,
        total: page.total,
    }
}

fn shown(mut row: ClientRow, answering: &BTreeSet<u64>) -> ShownClient {
    let node_answers = answering.contains(&row.node_id);
    row.connected &= node_answers;
    ShownClient { row, node_answers }
}

/// Takes the fields that only the session's node knows from its row. The others come from this node's table. The
/// pattern names every field, so a new one cannot be forgotten here.
fn complete(row: &mut ClientRow, live: &ClientRow) {
    let ClientRow {
        connected,
        inflight,
        inflight_max,
        queue,
        dropped_recently,
        node_id: _,
        client_id: _,
        username: _,
        superuser: _,
        protocol_version: _,
        peer_address: _,
        connected_at_ms: _,
        disconnected_at_ms: _,
        disconnected_reason: _,
        keep_alive_seconds: _,
        clean_start: _,
        session_present: _,
        expiry_seconds: _,
        created_at_ms: _,
        subscriptions: _,
        subscriptions_max: _,
        queue_max: _,
        extra_attributes: _,
        will: _,
        listener: _,
        queue_is_replicated: _,
        queue_bytes: _,
        queue_grows: _,
        ref traffic,
    } = *live;
    row.connected &= connected;
    row.inflight = inflight;
    row.inflight_max = inflight_max;
    row.queue = queue;
    row.dropped_recently = dropped_recently;
    row.traffic.clone_from(traffic);
}

/// The results of querying the nodes.
struct Answers {
    pages: Vec<ClientPage>,
    answering: Vec<Member>,
    unreachable: Vec<u64>,
}

fn ids(members: &[Member]) -> BTreeSet<u64> {
    members.iter().map(|member| member.id).collect()
}

async fn ask(api: &Api, query: &ClientQuery, members: Vec<Member>) -> Answers {
    let question = |node: Arc<dyn Node>| -> Asked<ClientPage> {
        let query = query.clone();
        Box::pin(async move { node.clients(query).await })
    };
    let mut answers = Answers {
        pages: Vec::new(),
        answering: Vec::new(),
        unreachable: Vec::new(),
    };
    for (member, answer) in api.ask_members(members, question).await {
        match answer {
            Ok(page) => {
                answers.pages.push(page);
                answers.answering.push(member);
            }
            Err(_) => answers.unreachable.push(member.id),
        }
    }
    answers
}

/// Sessions of the table.
enum Sessions<'a> {
    All,
    /// Sessions that are not on these nodes, shown as disconnected.
    Elsewhere(&'a BTreeSet<u64>),
}

impl Sessions<'_> {
    fn take(&self, mut row: ClientRow, query: &ClientQuery) -> Option<ClientRow> {
        match self {
            Self::All => Some(row),
            Self::Elsewhere(nodes) if nodes.contains(&row.node_id) => None,
            // An unknown length meets no condition on lengths.
            Self::Elsewhere(_) if query.filters_queues() && !row.queue_is_replicated => None,
            Self::Elsewhere(_) => {
                row.connected = false;
                Some(row)
            }
        }
    }

    /// The piece of the table following `after`.
    fn piece(&self, api: &Api, direction: Direction, after: Option<&str>) -> SessionPiece {
        let table = api.replicated();
        match self {
            Self::All => {
                let found = table.sessions_after(direction, after, PIECE_SESSIONS);
                let last = found.last().filter(|_| found.len() == PIECE_SESSIONS);
                let next = last.map(|session| session.row.client_id.clone());
                SessionPiece { found, next }
            }
            Self::Elsewhere(nodes) => {
                table.sessions_elsewhere(nodes, direction, after, PIECE_SESSIONS)
            }
        }
    }
}

async fn page_from_table(api: &Api, query: &ClientQuery, sessions: &Sessions<'_>) -> ClientPage {
    let mut page = PageBuilder::new(query.clone()).within(&api.config().budget);
    if let Some(client_id) = &query.filter.client_id {
        let session = api.replicated().session(client_id);
        let row = session.and_then(|session| sessions.take(session.row, query));
        row.into_iter().for_each(|row| page.offer(row));
        return page.finish();
    }
    let mut after = query.read_after().map(str::to_owned);
    loop {
        let piece = sessions.piece(api, query.direction(), after.as_deref());
        let rows = piece.found.into_iter();
        let rows = rows.filter_map(|session| sessions.take(session.row, query));
        rows.for_each(|row| page.offer(row));
        after = piece.next;
        if after.is_none() || page.is_complete() {
            return page.finish();
        }
        tokio::task::yield_now().await;
    }
}
