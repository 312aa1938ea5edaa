//! `/streams/{name}/groups` and `refused-jobs`: the settings of consumer groups, and the jobs that their members refuse.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, StreamGroup, StreamGroupList, StreamRefusedJobs};
use raftmq_store::streams::{DELIVERIES_MIN, GroupRules, KeyOrder};
use schemars::JsonSchema;
use serde::Deserialize;

use super::dead_letters::{FILTER, GROUP, group, unknown_group};
use super::readers::{check_group, title};
use super::{change, find, freshen, place};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::{body::JsonBody, caller::Caller, parameters::Parameters, segment::Segment};
use crate::openapi::{Operation, Text, query};
use crate::replicated::streams::{GroupEdit, ReaderChoice, StreamChange};
use crate::reply;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let listing = Operation::json::<StreamGroupList>(
        "get_stream_groups",
        "Return the settings of a stream's consumer groups",
    )
    .consistent()
    .fails([Code::UnknownStream]);
    let changing = Operation::text("change_stream_group", "Change the settings of a consumer group", Text::Ok)
        .detail("A field that is left out stays as it is. A new order applies to the jobs that no member holds yet.")
        .body::<Change>()
        .fails(change::FAILURES)
        .fails([
            Code::UnknownStream,
            Code::UnknownReader,
            Code::InvalidStream,
            Code::InvalidParameter,
            Code::InvalidTopic,
        ]);
    let refused = Operation::json::<StreamRefusedJobs>(
        "get_stream_refused_jobs",
        "Return the latest jobs that the members of a group have refused",
    )
    .query([
        query::text("group", GROUP).required(),
        query::text("filter", FILTER),
    ])
    .consistent()
    .fails([Code::UnknownStream, Code::UnknownReader]);
    endpoints
        .get("/streams/{name}/groups", list, listing)
        .put("/streams/{name}/groups", configure, changing)
        .get("/streams/{name}/refused-jobs", list_refused, refused)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "StreamGroupChange")]
struct Change {
    #[schemars(description = GROUP)]
    group: String,
    #[schemars(description = FILTER)]
    filter: Option<String>,
    /// The key whose jobs keep their order: `topic`, levels of the topic such as `2,3`, or `none`.
    order: Option<String>,
    /// A member loses its jobs when it has acknowledged none for this time; 0: never.
    deadline_seconds: Option<u32>,
    /// At least 2; 0: no limit.
    max_deliveries: Option<u32>,
    /// Adds the group if it does not exist, at `earliest`, `latest`, a sequence number or a time. It moves no group.
    start: Option<String>,
}

impl Change {
    fn checked(self) -> Result<(ReaderChoice, GroupEdit), ApiError> {
        let order = |text: &str| {
            let invalid = |why| {
                ApiError::new(
                    Code::InvalidParameter,
                    format!("'order' is {text:?}, but {why}."),
                )
            };
            text.parse::<KeyOrder>().map_err(invalid)
        };
        let edit = GroupEdit {
            order: self.order.as_deref().map(order).transpose()?,
            deadline_seconds: self.deadline_seconds,
            deliveries_max: self.max_deliveries.map(checked_deliveries).transpose()?,
            start: self.start.map(|text| place("start", &text)).transpose()?,
        };
        let group = group(self.group, self.filter);
        check_group(&group)?;
        Ok((group, edit))
    }
}

pub(super) fn checked_deliveries(most: u32) -> Result<u32, ApiError> {
    if (1..DELIVERIES_MIN).contains(&most) {
        let message = "'max_deliveries' is at least 2, because a job has its first attempt beside others. 0 means no limit.";
        return Err(ApiError::new(Code::InvalidParameter, message));
    }
    Ok(most)
}

/// Checks the body of `PUT /streams/{name}/groups` without a cluster. Returns the settings that it gives a new group.
///
/// # Errors
/// The reason for refusing it.
pub fn check_stream_group(body: &serde_json::Value) -> Result<StreamGroup, String> {
    let change = Change::deserialize(body).map_err(|error| error.to_string())?;
    let (group, edit) = change.checked().map_err(|error| error.message)?;
    let rules = edit.applied_to(GroupRules::default());
    Ok(StreamGroup {
        group: group.name,
        filter: group.filter.unwrap_or_default(),
        order: rules.order.to_string(),
        deadline_seconds: rules.deadline_seconds,
        max_deliveries: edit.deliveries_max.unwrap_or(0),
    })
}

async fn list(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    freshen(&api, parameters.consistency()?).await?;
    let items = api.replicated().streams().groups(find(&api, &name)?.id);
    Ok(reply::json(&StreamGroupList { items }))
}

async fn configure(
    State(api): State<Api>,
    Extension(caller): Extension<Caller>,
    Segment(stream): Segment,
    JsonBody(body): JsonBody<Change>,
) -> Result<Response, ApiError> {
    let (group, edit) = body.checked()?;
    let settings = [
        edit.order.map(|order| format!("order {order}")),
        edit.deadline_seconds
            .map(|seconds| format!("deadline {seconds} s")),
        edit.deliveries_max
            .map(|most| format!("most deliveries {most}")),
    ];
    let settings = Vec::from_iter(settings.into_iter().flatten()).join(", ");
    let action = format!("set {} of stream {stream:?}: {settings}", title(&group));
    change::make(
        &api,
        caller,
        &stream,
        StreamChange::Group(group, edit),
        action,
    )
    .await?;
    Ok(reply::text("ok"))
}

async fn list_refused(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let group = group(parameters.required("group")?, parameters.text("filter"));
    freshen(&api, parameters.consistency()?).await?;
    let refused = api
        .replicated()
        .streams()
        .refused_jobs(find(&api, &name)?.id, &group);
    Ok(reply::json(&refused.ok_or_else(|| unknown_group(&group))?))
}
