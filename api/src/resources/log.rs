//! `/log`: the filter of each node's log, which can be changed while the node runs.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, LogFilter, MissingNode, Row};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::body::JsonBody;
use crate::http::segment::NodeSegment;
use crate::node::{LogChange, LogReply, NodeError};
use crate::openapi::Operation;
use crate::reply;

const SET_DETAIL: &str = "The filter replaces the setting log.filter until its time is over, it is \
    deleted, the node restarts, or a reload finds a new value of the setting.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let of_all = Operation::json::<Vec<Row<LogFilter>>>;
    let of_one = Operation::json::<LogFilter>;
    let setting = |operation: Operation| {
        operation
            .detail(SET_DETAIL)
            .body::<LogFilterBody>()
            .fails([Code::Refused])
    };
    endpoints
        .get(
            "/log",
            read_all,
            of_all("get_log", "Return the log filter of each node"),
        )
        .put(
            "/log",
            set_all,
            setting(of_all("set_log", "Change the log filter of all nodes")),
        )
        .delete(
            "/log",
            reset_all,
            of_all(
                "reset_log",
                "Restore the configured log filter of all nodes",
            ),
        )
        .get(
            "/log/{node}",
            read_one,
            of_one("get_node_log", "Return the log filter of one node"),
        )
        .put(
            "/log/{node}",
            set_one,
            setting(of_one("set_node_log", "Change the log filter of one node")),
        )
        .delete(
            "/log/{node}",
            reset_one,
            of_one(
                "reset_node_log",
                "Restore the configured log filter of one node",
            ),
        )
}

// A misspelled `duration_seconds` must not leave a verbose filter in effect for good.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LogFilterBody {
    /// A level (error, warn, info, debug, trace, off) or module=level; several with commas between.
    #[schemars(example = "raftmq=debug")]
    filter: String,
    /// Time until the configured filter applies again. Default: no limit.
    #[serde(default, deserialize_with = "crate::http::integer::optional")]
    #[schemars(range(min = 1))]
    duration_seconds: Option<u32>,
}

impl LogFilterBody {
    fn change(self) -> LogChange {
        LogChange {
            filter: Some(self.filter),
            duration_seconds: self.duration_seconds,
        }
    }
}

fn log_filter(node_id: u64, reply: LogReply) -> LogFilter {
    LogFilter {
        node_id,
        filter: reply.filter,
        configured: reply.configured,
        until_ms: reply.until_ms,
    }
}

async fn ask_all(api: &Api, change: Option<LogChange>) -> Result<Response, ApiError> {
    let answers = api
        .ask_all(|node| {
            let change = change.clone();
            Box::pin(async move { node.log(change).await })
        })
        .await;
    let mut rows: Vec<Row<LogFilter>> = Vec::new();
    for (member, answer) in answers {
        rows.push(match answer {
            Ok(reply) => Row::Answer(log_filter(member.id, reply)),
            // All nodes check a filter by the same rules.
            Err(error @ NodeError::Refused(_)) => return Err(error.into()),
            Err(error) => Row::Missing(MissingNode {
                node_id: member.id,
                error: error.to_string(),
            }),
        });
    }
    Ok(reply::json(&rows))
}

async fn ask_one(api: &Api, id: u64, change: Option<LogChange>) -> Result<Response, ApiError> {
    let member = api.known_member(id)?;
    let answer = api
        .ask(&member, |node| {
            Box::pin(async move { node.log(change).await })
        })
        .await?;
    Ok(reply::json(&log_filter(id, answer)))
}

async fn read_all(State(api): State<Api>) -> Result<Response, ApiError> {
    ask_all(&api, None).await
}

async fn set_all(
    State(api): State<Api>,
    JsonBody(body): JsonBody<LogFilterBody>,
) -> Result<Response, ApiError> {
    ask_all(&api, Some(body.change())).await
}

async fn reset_all(State(api): State<Api>) -> Result<Response, ApiError> {
    ask_all(&api, Some(LogChange::default())).await
}

async fn read_one(
    State(api): State<Api>,
    NodeSegment(id): NodeSegment,
) -> Result<Response, ApiError> {
    ask_one(&api, id, None).await
}

async fn set_one(
    State(api): State<Api>,
    NodeSegment(id): NodeSegment,
    JsonBody(body): JsonBody<LogFilterBody>,
) -> Result<Response, ApiError> {
    ask_one(&api, id, Some(body.change())).await
}

async fn reset_one(
    State(api): State<Api>,
    NodeSegment(id): NodeSegment,
) -> Result<Response, ApiError> {
    ask_one(&api, id, Some(LogChange::default())).await
}
