//! `/routes`: the nodes that receive messages for each topic filter.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, Route};

use super::topics::{plain_filter, topic_name};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::page::{Page, Value};
use crate::http::parameters::Parameters;
use crate::http::rows::{WriteRow, rows};
use crate::http::segment::Segment;
use crate::node::{Direction, OrderField};
use crate::openapi::{Header, Operation, TOPIC_FILTER, query};
use crate::replicated::PIECE_ROWS;
use crate::reply::Qualifiers;

const TOPIC: &str = "A topic name selects the routes that it takes, and a filter with wildcards the routes of exactly \
    that filter.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    endpoints
        .get(
            "/routes",
            list,
            Operation::json::<Vec<Route<'static>>>(
                "get_routes",
                "Return all routes of the cluster",
            )
            .query([query::pattern("topic", TOPIC_FILTER, TOPIC)])
            .fails([Code::InvalidTopic])
            .paged()
            .sorted::<RouteField>()
            .consistent()
            .header(Header::AppliedIndex)
            .header(Header::UnreachableNodes),
        )
        .get(
            "/routes/{topic}",
            of_topic,
            Operation::json::<Vec<Route<'static>>>(
                "get_route",
                "Return the routes that a topic name takes",
            )
            .detail("All stored topic filters that match the topic name, by the rules of MQTT.")
            .paged()
            .sorted::<RouteField>()
            .consistent()
            .fails([Code::InvalidTopic])
            .header(Header::AppliedIndex)
            .header(Header::UnreachableNodes),
        )
}

fn route_row((topic, node_id): &(String, u64)) -> Route<'_> {
    Route {
        node_id: *node_id,
        topic,
    }
}

/// A field by which routes can be sorted.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum RouteField {
    #[default]
    Topic,
    NodeId,
}

impl OrderField for RouteField {
    const NAMED: &'static [(&'static str, Self)] = &[
        ("topic", RouteField::Topic),
        ("node_id", RouteField::NodeId),
    ];
}

/// The routes of exactly this filter that follow `after`. There is one for each node, so they fit into a piece.
fn routes_of_filter(
    api: &Api,
    filter: &str,
    direction: Direction,
    after: Option<&(String, u64)>,
) -> Vec<(String, u64)> {
    let end = (filter.to_owned(), u64::MAX);
    let before = api
        .replicated()
        .routes_after(Direction::Descending, Some(&end), PIECE_ROWS);
    let is_behind =
        |route: &(String, u64)| after.is_none_or(|after| direction.of(route.cmp(after)).is_gt());
    let routes = direction.walk(before.into_iter().rev());
    routes
        .filter(|route| route.0 == filter && is_behind(route))
        .collect()
}

/// Responds with one page of all routes, or of those that match `topic`, and the next cursor.
async fn answer(api: &Api, query: &Parameters, topic: Option<&str>) -> Result<Response, ApiError> {
    let order = query.sort::<RouteField>()?;
    let mut page: Page<(String, u64), (String, u64)> = Page::new(query, order)?;
    api.freshen(query.consistency()?).await?;
    let table = api.replicated();
    let applied_index = Some(table.applied_index());
    if topic.is_none() {
        page = page.with_total(|| table.lists().routes);
    }
    let (direction, mut after) = (page.direction(), page.read_after().cloned());
    loop {
        let routes = match topic {
            None => table.routes_after(direction, after.as_ref(), PIECE_ROWS),
            Some(filter) if filter.contains(['+', '#']) => {
                routes_of_filter(api, filter, direction, after.as_ref())
            }
            Some(topic) => table.routes_matching(topic, direction, after.as_ref(), PIECE_ROWS),
        };
        let is_last = routes.len() < PIECE_ROWS;
        after = routes.last().cloned();
        for route in routes {
            let bytes = 2 * (size_of_val(&route) + route.0.len());
            let value = match order.field {
                RouteField::Topic => Value::default(),
                RouteField::NodeId => (route.1, String::new()),
            };
            page.offer(value, route.clone(), route, bytes);
        }
        if is_last || page.is_complete() {
            break;
        }
        tokio::task::yield_now().await;
    }
    let page = page.finish();
    let qualifiers = Qualifiers {
        applied_index,
        next_cursor: page.next_cursor,
        total: page.total,
        unreachable: api.absent_nodes(),
    };
    let write: WriteRow<(String, u64)> = |route, out| serde_json::to_writer(out, &route_row(route));
    Ok(qualifiers.attach(rows(page.rows, write)))
}

async fn list(State(api): State<Api>, query: Parameters) -> Result<Response, ApiError> {
    let topic = query.filter_to_read("topic");
    answer(
        &api,
        &query,
        topic.as_deref().map(plain_filter).transpose()?,
    )
    .await
}

async fn of_topic(
    State(api): State<Api>,
    Segment(topic): Segment,
    query: Parameters,
) -> Result<Response, ApiError> {
    let topic = topic_name(&topic)?;
    answer(&api, &query, Some(topic)).await
}
