//! `/connector-targets`, and the tests that change nothing: the connection, and the dry run for a sample message.

use axum::extract::State;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::future::join_all;
use raftmq_api_types::{Code, ConnectorTestResult};
use raftmq_connector_api::{Definition, Direction, Message, Setting};
use raftmq_mqtt::consent::UnreadLoss;
use raftmq_mqtt::topic;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::definitions::current;
use super::edit::Edit;
use super::operator::Operator;
use super::{invalid, secrets};
use crate::api::Api;
use crate::cluster::reach;
use crate::endpoints::Endpoints;
use crate::http::version::IfMatch;
use crate::node::ConnectorTestReply;
use crate::openapi::Operation;
use crate::time;
use crate::{
    error::ApiError,
    http::{body::JsonTree, segment::Segment},
    reply,
};

const TRYING: &str =
    "Nothing is stored or sent. Each node connects, and reads its own files and variables.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let failures = [
        Code::InvalidConnector,
        Code::UnknownConnector,
        Code::TargetFailed,
        Code::NoLeader,
    ];
    let testing = Operation::json::<ConnectorTestResult>(
        "test_connector",
        "Test the connection and the mapping of a connector",
    );
    let trying = Operation::json::<ConnectorTestResult>(
        "try_connector",
        "Test a definition, and show its output for a message",
    )
    .body::<Trial>()
    .fails([Code::InvalidTopic, Code::InvalidBase64]);
    let listing = Operation::json::<Vec<TargetRow>>(
        "get_connector_targets",
        "Return the targets with their settings",
    );
    endpoints
        .post(
            "/connectors/{name}/test",
            test,
            testing.detail(TRYING).fails(failures),
        )
        .post(
            "/connector-test",
            try_out,
            trying.detail(TRYING).fails(failures),
        )
        .get("/connector-targets", targets, listing)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ConnectorTrial")]
struct Trial {
    /// An existing connector. `definition` then has only changes, as for PATCH.
    name: Option<String>,
    #[serde(default)]
    #[schemars(with = "Option<Definition>")]
    definition: Value,
    /// A sample for an outbound connector.
    message: Option<Sample>,
    /// Whether the nodes connect to the target; true if left out.
    connect: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ConnectorSample")]
struct Sample {
    topic: String,
    #[serde(default)]
    payload: String,
    /// Of the payload; `plain` if left out.
    encoding: Option<Encoding>,
    /// The client identifier of the publisher; `sample` if left out.
    clientid: Option<String>,
    /// The user name of the publisher.
    username: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Encoding {
    Plain,
    Base64,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ConnectorTarget")]
struct TargetRow {
    /// The schemes of its URLs. The first is its name.
    schemes: Vec<&'static str>,
    /// The settings of an outbound connector; null: there are no such connectors.
    outbound: Option<Vec<SettingRow>>,
    /// The same for an inbound connector.
    inbound: Option<Vec<SettingRow>>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ConnectorSetting")]
struct SettingRow {
    /// A name that ends with `.` stands for all names that begin so.
    name: &'static str,
    /// Whether it belongs into `secrets`.
    is_secret: bool,
    help: &'static str,
}

async fn targets(State(api): State<Api>) -> Response {
    let row = |&Setting {
                   name,
                   is_secret,
                   help,
               }: &Setting| SettingRow {
        name,
        is_secret,
        help,
    };
    let rows = |settings: &[Setting]| settings.iter().map(row).collect();
    let all = api
        .replicated()
        .connectors()
        .targets()
        .into_iter()
        .map(|target| TargetRow {
            schemes: target.schemes().to_vec(),
            outbound: target.settings(Direction::Out).map(rows),
            inbound: target.settings(Direction::In).map(rows),
        });
    reply::json(&all.collect::<Vec<_>>())
}

/// Tests connection, login, permissions and mapping from every node. Returns the target's remarks.
///
/// The entry in the audit trail comes first, because the server gets the secrets even if the caller hangs up.
pub(super) async fn probe(
    operator: &Operator,
    definition: &Definition,
) -> Result<Vec<String>, ApiError> {
    let (api, server) = (&operator.api, secrets::server(&definition.url));
    let sources = secrets::sources(definition);
    operator
        .note(format!("tested a connection to {server:?}{sources}"))
        .await;
    let mut members = api.members();
    members.sort_by_key(|member| member.id != api.own_id());
    let tests = members
        .iter()
        .map(|it| reach::test(api, it, definition, None));
    let (mut remarks, mut failures) = (Vec::new(), Vec::new());
    for (member, tested) in members.iter().zip(join_all(tests).await) {
        let reply = tested.unwrap_or_else(|error| ConnectorTestReply {
            failure: None,
            remarks: vec![format!("node {} was not tested: {error}", member.id)],
        });
        failures.extend(reply.failure.map(|why| (member.id, why)));
        // Counts of waiting messages can differ from one moment to the next.
        let is_new = |remark: &String| {
            !remarks
                .iter()
                .any(|it: &String| words(it).eq(words(remark)))
        };
        let new = Vec::from_iter(reply.remarks.iter().map(|it| sentence(it)).filter(is_new));
        remarks.extend(new);
    }
    let Some((node, why)) = failures.first() else {
        return Ok(remarks);
    };
    let mut message = format!(
        "The test of {server} from node {node} has failed: {}.",
        why.trim_end_matches('.')
    );
    if failures.len() < members.len() {
        let nodes = Vec::from_iter(failures.iter().map(|(node, _)| node.to_string()));
        message += &format!(
            " Each node must be able to run the connector; it fails on {}.",
            nodes.join(" and ")
        );
    }
    Err(ApiError::new(Code::TargetFailed, message))
}

/// The words of a remark that are no counts.
fn words(remark: &str) -> impl Iterator<Item = &str> {
    let is_of_node = remark.starts_with("Node ");
    remark
        .split(' ')
        .filter(move |word| is_of_node || word.parse::<u64>().is_err())
}

fn sentence(remark: &str) -> String {
    let (first, rest) = remark.split_at_checked(1).unwrap_or(("", remark));
    format!(
        "{}{}.",
        first.to_ascii_uppercase(),
        rest.trim_end_matches('.')
    )
}

async fn test(operator: Operator, Segment(name): Segment) -> Result<Response, ApiError> {
    let remarks = probe(
        &operator,
        &current(&operator.api, &name, &IfMatch::Any).await?,
    )
    .await?;
    Ok(reply::json(&ConnectorTestResult {
        connected: true,
        remarks,
        ..ConnectorTestResult::default()
    }))
}

async fn try_out(
    operator: Operator,
    JsonTree(trial): JsonTree<Trial>,
) -> Result<Response, ApiError> {
    let api = operator.api.clone();
    let edit = Edit::parse(trial.definition)?;
    let mut unread_lost = None;
    let definition = match &trial.name {
        Some(name) => {
            let new = edit.amend(&api, &current(&api, name, &IfMatch::Any).await?)?;
            unread_lost = Some(api.replicated().connectors().forecast(&new).await?);
            new
        }
        None => edit.create(&api)?,
    };
    if let Some(stream) = &definition.stream
        && api.replicated().streams().named(stream).is_none()
    {
        return Err(invalid(format!("there is no stream {stream:?}")));
    }
    let payload = trial
        .message
        .as_ref()
        .map(|it| payload_of(&api, it))
        .transpose()?;
    let message = trial
        .message
        .as_ref()
        .zip(payload.as_deref())
        .map(message_of);
    let mut outcome = match &message {
        Some(message) => preview(&api, &definition, message)?,
        None => ConnectorTestResult::default(),
    };
    outcome.unread_lost = unread_lost;
    if let Some(Err(loss)) = unread_lost.map(UnreadLoss::check) {
        outcome.remarks.push(sentence(&loss.to_string()));
    }
    let mut is_checked = false;
    if trial.connect != Some(false) {
        outcome.remarks.extend(probe(&operator, &definition).await?);
        outcome.connected = true;
        if let Some(message) = message.filter(|_| outcome.output.is_some()) {
            is_checked = rehearse(&api, &definition, message, &mut outcome).await?;
        }
    }
    if !is_checked && outcome.output.as_ref().is_some_and(|it| !it.is_empty()) {
        outcome
            .remarks
            .push("The sample was not sent, so the target has not checked its values.".to_owned());
    }
    Ok(reply::json(&outcome))
}

/// Replaces the preview by the values that the target would store. Returns whether the target can tell them.
async fn rehearse(
    api: &Api,
    definition: &Definition,
    message: Message<'_>,
    outcome: &mut ConnectorTestResult,
) -> Result<bool, ApiError> {
    match api
        .replicated()
        .connectors()
        .dry_run(definition, message)
        .await
    {
        Ok(None) => return Ok(false),
        Ok(output) => outcome.output = output,
        Err(failure) if failure.is_of_message() => {
            (outcome.output, outcome.dead_letter) = (None, Some(failure.to_string()));
        }
        Err(failure) => {
            let message = format!("The dry run of the sample has failed: {failure}.");
            return Err(ApiError::new(Code::TargetFailed, message));
        }
    }
    Ok(true)
}

fn preview(
    api: &Api,
    definition: &Definition,
    message: &Message<'_>,
) -> Result<ConnectorTestResult, ApiError> {
    let mut targets = api.replicated().connectors().targets().into_iter();
    let target = targets.find(|it| {
        it.schemes().contains(&definition.scheme()) && definition.direction == Direction::Out
    });
    let target =
        target.ok_or_else(|| invalid("only an outbound connector takes a sample message"))?;
    let mut outcome = ConnectorTestResult::default();
    let stream = definition
        .stream
        .as_deref()
        .and_then(|name| api.replicated().streams().named(name));
    let of_stream = stream
        .map(|stream| stream.definition.filters)
        .unwrap_or_default();
    for filters in [&definition.topics, &of_stream] {
        if !filters.is_empty()
            && !filters
                .iter()
                .any(|filter| topic::matches(filter, message.publication.topic))
        {
            let filters = filters.join(", ");
            outcome.remarks.push(format!(
                "The connector would not get this message: it reads only {filters}."
            ));
        }
    }
    match target.preview(&secrets::shown(definition.clone()), message) {
        Ok(output) => outcome.output = Some(output),
        Err(reason) => outcome.dead_letter = Some(reason),
    }
    Ok(outcome)
}

fn payload_of(api: &Api, sample: &Sample) -> Result<Vec<u8>, ApiError> {
    topic::validate_name(&sample.topic).map_err(|why| {
        ApiError::new(
            Code::InvalidTopic,
            format!("The topic of the sample is wrong: {why}."),
        )
    })?;
    let payload = match sample.encoding {
        Some(Encoding::Base64) => BASE64_STANDARD.decode(&sample.payload),
        Some(Encoding::Plain) | None => Ok(sample.payload.clone().into_bytes()),
    };
    let payload = payload.map_err(|why| {
        ApiError::new(
            Code::InvalidBase64,
            format!("The payload is not base64: {why}"),
        )
    })?;
    // A preview shows a payload of JSON as a tree.
    crate::http::body::check_tree(&payload, api)?;
    Ok(payload)
}

fn message_of<'a>((sample, payload): (&'a Sample, &'a [u8])) -> Message<'a> {
    let mut message = Message::sample(&sample.topic, payload);
    (message.at_ms, message.user) = (
        time::now_ms(),
        sample.username.as_deref().unwrap_or_default(),
    );
    if let Some(client_id) = &sample.clientid {
        message.publication.publisher = client_id;
    }
    message
}
