//! Both ends of the queries that have a stream of replies.

use std::collections::VecDeque;

use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use prost::Message;
use raftmq_proto::v1;
use raftmq_telemetry::event::EventFilter;
use tonic::{Response, Status};

use crate::node::service::{QueryService, status};
use crate::node::{
    ClientOrder, ClientPage, ClientPlace, ClientQuery, ClientRow, EventFeed, MessageFeed,
    NodeError, PeerNode, feed,
};

/// A message of a list of clients is closed as soon as it is this large.
const PART_BYTES: usize = 256 * 1024;

pub(super) type Replies<T> = BoxStream<'static, Result<T, Status>>;

impl PeerNode {
    pub(super) async fn ask_clients(&self, query: ClientQuery) -> Result<ClientPage, NodeError> {
        // In the order of the table, the client identifier alone is the position.
        let (sort, after, after_place) = match query.order.is_of_table() {
            true => (
                String::new(),
                query.after.map(|place| place.client_id),
                None,
            ),
            false => (query.order.name(), None, query.after),
        };
        let request = v1::ClientsRequest {
            origin: Some(self.origin()?),
            filter: Some(query.filter),
            after,
            client_ids: query.client_ids,
            limit: query.limit,
            sort,
            after_place,
            count_all: query.count_all,
        };
        self.ask_without_deadline(self.stream_clients(request))
            .await
    }

    async fn stream_clients(
        &self,
        request: v1::ClientsRequest,
    ) -> Result<Response<ClientPage>, Status> {
        let mut client = self.query_client();
        let mut stream = client.clients(request).await?.into_inner();
        let mut page = ClientPage::default();
        while let Some(part) = stream.message().await? {
            page.rows.extend(part.rows);
            if let Some(more) = part.more {
                (page.more, page.total) = (more, part.total);
                return Ok(Response::new(page));
            }
        }
        Err(Status::unavailable("the list of clients was cut off"))
    }

    pub(super) async fn ask_events(&self, filter: EventFilter) -> Result<EventFeed, NodeError> {
        let request = v1::EventsRequest {
            origin: Some(self.origin()?),
            filter: Some((&filter).into()),
        };
        let replies = self.ask(self.query_client().events(request)).await?;
        Ok(feed::from_peer(replies, self.name(), self.deadline))
    }

    pub(super) async fn ask_messages(&self, filter: String) -> Result<MessageFeed, NodeError> {
        let origin = Some(self.origin()?);
        let request = v1::MessagesRequest { origin, filter };
        let replies = self.ask(self.query_client().messages(request)).await?;
        Ok(feed::replies(replies, self.name(), self.deadline))
    }
}

impl QueryService {
    pub(super) async fn serve_clients(
        &self,
        request: v1::ClientsRequest,
    ) -> Result<Replies<v1::ClientsReply>, Status> {
        let order = match request.sort.as_str() {
            "" => ClientOrder::default(),
            sort => ClientOrder::parse(sort)
                .ok_or_else(|| Status::invalid_argument("this node cannot sort by that field"))?,
        };
        let after = request.after.map(|client_id| ClientPlace {
            text: client_id.clone(),
            client_id,
            ..Default::default()
        });
        let query = ClientQuery {
            filter: request.filter.unwrap_or_default(),
            order,
            after: request.after_place.or(after),
            client_ids: request.client_ids,
            limit: request.limit,
            count_all: request.count_all,
        };
        let node = self.node.clone();
        let search = async move { node.clients(query).await.map_err(status) };
        let page = self.apart(search).await?;
        Ok(Box::pin(stream::iter(parts(page, order).map(Ok))))
    }

    pub(super) async fn serve_events(
        &self,
        request: v1::EventsRequest,
    ) -> Result<Replies<v1::EventsReply>, Status> {
        let filter = request.filter.unwrap_or_default().into();
        let feed = self.node.events(filter).await.map_err(status)?;
        Ok(feed::to_peer(feed))
    }

    pub(super) async fn serve_messages(
        &self,
        request: v1::MessagesRequest,
    ) -> Result<Replies<v1::MessagesReply>, Status> {
        let feed = self.node.messages(request.filter).await.map_err(status)?;
        Ok(Box::pin(feed.map_err(status)))
    }
}

/// Splits a page into messages. The last one carries the page's metadata.
fn parts(page: ClientPage, order: ClientOrder) -> impl Iterator<Item = v1::ClientsReply> {
    let mut rows: VecDeque<ClientRow> = page.rows.into();
    let mut done = false;
    std::iter::from_fn(move || {
        if done {
            return None;
        }
        let (mut part, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && let Some(row) = rows.pop_front()
        {
            bytes += row.encoded_len();
            part.push(row);
        }
        done = rows.is_empty();
        Some(v1::ClientsReply {
            rows: part,
            more: done.then_some(page.more),
            // Version 0.6.0 checks this against its request.
            sort: if done { order.name() } else { String::new() },
            total: page.total.filter(|_| done),
        })
    })
}
