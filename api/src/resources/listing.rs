//! A page of clients: rows of this node's replicated table, completed with live state from the sessions' nodes.
//!
//! A session that moves during a query may be missing from the answers of both nodes, and the cursor would skip it for
//! good. The table has the session at every moment. So the table determines the rows, and the nodes only fill in the
//! queue lengths.
//!
//! The sessions of an unreachable node come from the table. Their clients count as disconnected regardless of the
//! table, which cannot record a disconnect without a majority. This node has the queues of the persistent ones.

use std::collections::HashMap;
use std::sync::Arc;

use futures::future::join_all;

use super::client_json::ShownClient;
use crate::api::{Api, Asked, Member};
use crate::node::{
    ClientFilter, ClientPage, ClientPlace, ClientQuery, ClientRow, Node, Owners, PIECE_SESSIONS,
    PageBuilder, Search, merge,
};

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
    let may_be_wrong = query.filter.connected.is_some() && !api.replicated().has_lease();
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
    let page = page_from_table(api, &of_table, Owners::All).await;
    let last = page.rows.last();
    let next = last.filter(|_| page.more).map(|row| query.order.place(row));
    let standby = standby_peers(api);
    let answers = ask(api, api.members(), |node_id| {
        live_query(&query, &page.rows, node_id).filter(|_| !standby.contains(&node_id))
    })
    .await;
    // The table has ended the connections of a node that is declared down, but not yet those of another silent one.
    let is_table_behind = answers
        .unreachable
        .iter()
        .any(|id| !api.is_declared_down(*id));
    if is_table_behind && query.filter.connected.is_some() {
        return by_nodes(api, &query, answers.answering).await;
    }
    let live = answers.pages.into_iter().flat_map(|page| page.rows);
    let live: HashMap<_, _> = live
        .map(|row| ((row.node_id, row.client_id.clone()), row))
        .collect();
    let is_wanted = |row: &ClientRow| query.filter.connected.is_none_or(|v| v == row.connected);
    let rows = page.rows.into_iter().map(|mut row| {
        if let Some(live) = live.get(&(row.node_id, row.client_id.clone())) {
            complete(&mut row, live);
        }
        shown(row, &answers.unreachable)
    });
    Listing {
        rows: rows.filter(|client| is_wanted(&client.row)).collect(),
        next,
        unreachable: answers.unreachable,
        total: total.or(page.total),
    }
}

/// The peers whose sessions are all offline, so that this node's table can stand in. They would first have to catch up.
fn standby_peers(api: &Api) -> Vec<u64> {
    let table = api.replicated();
    let ids = api.members().into_iter().map(|member| member.id);
    ids.filter(|id| *id != api.own_id() && table.has_lease() && table.is_on_standby(*id))
        .collect()
}

/// The query for the live state of the `rows` that a node owns; `None` if it owns none.
fn live_query(query: &ClientQuery, rows: &[ClientRow], node_id: u64) -> Option<ClientQuery> {
    let owned = rows.iter().filter(|row| row.node_id == node_id);
    let client_ids: Vec<_> = owned.map(|row| row.client_id.clone()).collect();
    (!client_ids.is_empty()).then(|| ClientQuery {
        client_ids,
        count_all: false,
        ..query.clone()
    })
}

/// Lets the nodes select the rows, because only they know the queues of connected clients. Omits sessions
/// that have ended in the table.
async fn by_nodes(api: &Api, query: &ClientQuery, members: Vec<Member>) -> Listing {
    let standby = standby_peers(api);
    let query_for = |node_id| (!standby.contains(&node_id)).then(|| query.clone());
    let mut answers = ask(api, members, query_for).await;
    let mut answering: Vec<_> = answers.answering.iter().map(|member| member.id).collect();
    let all = api.members().into_iter().map(|member| member.id);
    let unreachable: Vec<_> = all.filter(|id| !answering.contains(id)).collect();
    answering.retain(|id| !standby.contains(id));
    let elsewhere = Owners::Except(&answering);
    answers
        .pages
        .push(page_from_table(api, query, elsewhere).await);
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
                query
                    .selects(&(&row).into())
                    .then(|| shown(row, &unreachable))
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

fn shown(mut row: ClientRow, unreachable: &[u64]) -> ShownClient {
    let node_answers = !unreachable.contains(&row.node_id);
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
        discarded_recently,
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
        suspended: _,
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
    row.discarded_recently = discarded_recently;
    row.traffic.clone_from(traffic);
}

/// The results of querying the nodes.
struct Answers {
    pages: Vec<ClientPage>,
    answering: Vec<Member>,
    unreachable: Vec<u64>,
}

/// Sends each node its query. A node without one only shows that it answers.
async fn ask(
    api: &Api,
    members: Vec<Member>,
    query_for: impl Fn(u64) -> Option<ClientQuery>,
) -> Answers {
    let asking = members.into_iter().map(|member| {
        let query = query_for(member.id);
        let question = |node: Arc<dyn Node>| -> Asked<ClientPage> {
            Box::pin(async move {
                match query {
                    Some(query) => node.clients(query).await,
                    None => node.broker().await.map(|_| ClientPage::default()),
                }
            })
        };
        async move {
            let answer = api.ask_while_alive(&member, question).await;
            (member, answer)
        }
    });
    let mut answers = Answers {
        pages: Vec::new(),
        answering: Vec::new(),
        unreachable: Vec::new(),
    };
    for (member, answer) in join_all(asking).await {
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

/// With [`Owners::Except`], the page stands in for nodes that do not answer, so their clients count as disconnected.
async fn page_from_table(api: &Api, query: &ClientQuery, owners: Owners<'_>) -> ClientPage {
    let stands_in = matches!(owners, Owners::Except(_));
    let mut page = PageBuilder::new(query.clone()).within(&api.config().budget);
    let mut search = Search::new(api.replicated().sessions(), query, owners);
    loop {
        let has_more = search.advance(&mut |facts, row| {
            facts.connected &= !stands_in;
            // An unknown length meets no condition on lengths.
            if facts.queue_is_replicated || !query.filters_queues() {
                page.offer_with(facts, || ClientRow {
                    connected: facts.connected,
                    ..row()
                });
            }
        });
        if !has_more || page.is_complete() {
            return page.finish();
        }
        tokio::task::yield_now().await;
    }
}
