//! `/connector-targets`, and the tests that change nothing: the connection, and the dry run for a sample message.

use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_connector_api::{Definition, Direction, Message, Setting};
use raftmq_mqtt::topic;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::definitions::current;
use super::edit::Edit;
use super::operator::Operator;
use super::{invalid, secrets};
use crate::api::Api;
use crate::http::{body::JsonBody, code::Code, error::ApiError, reply, segment::Segment};
use crate::openapi::Operation;
use crate::router::Endpoints;
use crate::time;

/// The longest test of a connection. Its result must arrive within the time limit of the request.
const PROBE_TIME_MAX: Duration = Duration::from_secs(20);

const TRYING: &str =
    "Nothing is stored or sent. The asked node connects, and reads its own files and variables.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let failures = [
        Code::InvalidConnector,
        Code::UnknownConnector,
        Code::TargetFailed,
        Code::NoLeader,
    ];
    let testing = Operation::json::<Outcome>(
        "test_connector",
        "Test the connection and the mapping of a connector",
    );
    let trying = Operation::json::<Outcome>(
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
    /// Whether the node connects to the target; true if left out.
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

#[derive(Default, Serialize, JsonSchema)]
#[schemars(rename = "ConnectorTestResult")]
struct Outcome {
    /// Whether the node has connected to the target.
    connected: bool,
    /// Sentences for the operator, such as about a table that the connector will create.
    remarks: Vec<String>,
    /// The rows, records or requests for the sample. Null without a sample, and for a dead letter.
    output: Option<Vec<Value>>,
    /// The reason why the sample would become a dead letter.
    dead_letter: Option<String>,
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

/// Tests connection, login, permissions and mapping. Returns the target's remarks.
pub(super) async fn probe(api: &Api, definition: &Definition) -> Result<Vec<String>, ApiError> {
    let limit = PROBE_TIME_MAX.min(api.config().request_timeout);
    let why = match tokio::time::timeout(limit, api.replicated().connectors().probe(definition))
        .await
    {
        Ok(Ok(remarks)) => return Ok(remarks.iter().map(|remark| sentence(remark)).collect()),
        Ok(Err(failure)) => failure.to_string(),
        Err(_) => format!(
            "no answer in {limit:?}. Check host and port, and whether a firewall drops the packets"
        ),
    };
    let (node, server) = (api.own_id(), secrets::server(&definition.url));
    let message = format!(
        "The test of {server} from node {node} has failed: {}.",
        why.trim_end_matches('.')
    );
    Err(ApiError::new(Code::TargetFailed, message))
}

fn sentence(remark: &str) -> String {
    let (first, rest) = remark.split_at_checked(1).unwrap_or(("", remark));
    format!(
        "{}{}.",
        first.to_ascii_uppercase(),
        rest.trim_end_matches('.')
    )
}

async fn test(
    Operator { api, .. }: Operator,
    Segment(name): Segment,
) -> Result<Response, ApiError> {
    let remarks = probe(&api, &current(&api, &name).await?).await?;
    Ok(reply::json(&Outcome {
        connected: true,
        remarks,
        ..Outcome::default()
    }))
}

async fn try_out(
    Operator { api, .. }: Operator,
    JsonBody(trial): JsonBody<Trial>,
) -> Result<Response, ApiError> {
    let edit = Edit::parse(trial.definition)?;
    let definition = match &trial.name {
        Some(name) => edit.amend(&api, &current(&api, name).await?)?,
        None => edit.create(&api)?,
    };
    if let Some(stream) = &definition.stream
        && api.replicated().streams().named(stream).is_none()
    {
        return Err(invalid(format!("there is no stream {stream:?}")));
    }
    let mut outcome = match &trial.message {
        Some(sample) => dry_run(&api, &definition, sample)?,
        None => Outcome::default(),
    };
    if trial.connect != Some(false) {
        outcome.remarks.extend(probe(&api, &definition).await?);
        outcome.connected = true;
    }
    if outcome
        .output
        .as_ref()
        .is_some_and(|output| !output.is_empty())
    {
        outcome
            .remarks
            .push("The sample was not sent, so the target has not checked its values.".to_owned());
    }
    Ok(reply::json(&outcome))
}

fn dry_run(api: &Api, definition: &Definition, sample: &Sample) -> Result<Outcome, ApiError> {
    let mut targets = api.replicated().connectors().targets().into_iter();
    let target = targets.find(|it| {
        it.schemes().contains(&definition.scheme()) && definition.direction == Direction::Out
    });
    let target =
        target.ok_or_else(|| invalid("only an outbound connector takes a sample message"))?;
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
    let mut message = Message::sample(&sample.topic, &payload);
    (message.at_ms, message.user) = (
        time::now_ms(),
        sample.username.as_deref().unwrap_or_default(),
    );
    if let Some(client_id) = &sample.clientid {
        message.publication.publisher = client_id;
    }
    let mut outcome = Outcome::default();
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
                .any(|filter| topic::matches(filter, &sample.topic))
        {
            let filters = filters.join(", ");
            outcome.remarks.push(format!(
                "The connector would not get this message: it reads only {filters}."
            ));
        }
    }
    match target.preview(&secrets::shown(definition.clone()), &message) {
        Ok(output) => outcome.output = Some(output),
        Err(reason) => outcome.dead_letter = Some(reason),
    }
    Ok(outcome)
}
