//! `/connectors` and `/connectors/{name}`: the definitions with their state.

use axum::response::Response;
use raftmq_api_types::{Code, ConnectorList, ConnectorRow};
use raftmq_connector_api::ConnectorChange;
use raftmq_connector_api::{Definition, Direction};
use raftmq_mqtt::consent::Consent;
use raftmq_mqtt::stream_filter::Start;
use serde_json::Value;

use super::edit::{Edit, differences};
use super::operator::{FAILURES, Operator};
use super::row::shown;
use super::{find, invalid, secrets, trial};
use crate::api::Api;
use crate::api::Consistency;
use crate::cluster::connectors::collect;
use crate::endpoints::Endpoints;
use crate::http::version::IfMatch;
use crate::openapi::{Header, Operation, Text, query};
use crate::reply::{self, Qualifiers};
use crate::resources::connectors::row::connector_row;
use crate::resources::streams::{freshen, place};
use crate::{
    error::ApiError,
    http::{body::JsonTree, parameters::Parameters, segment::Segment},
};

const ADDING: &str =
    "Every node first tests the target. The first connector needs every node up and upgraded.";
const REPLACING: &str = "A secret that is left out or `(hidden)` stays, if server and TLS settings are the same. \
    Otherwise the change is refused.";
const CHANGING: &str = "Fields, settings and secrets that are left out stay, and null removes one. A secret stays only \
    if server and TLS settings are the same. Otherwise the change is refused.";
const FROM: &str = "With `stream`, the first message to send: `earliest`, `latest`, a sequence number, an RFC 3339 \
    time, or a time ago such as `-2h`.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let reading = |operation: Operation| {
        operation
            .needs_full_token()
            .consistent()
            .header(Header::UnreachableNodes)
    };
    let defining = |id, summary, detail| {
        Operation::json::<ConnectorRow>(id, summary)
            .detail(detail)
            .body::<Definition>()
            .query([query::boolean("test", "false: the target is not tested first.").default(true)])
            .header(Header::UnreachableNodes)
            .fails(FAILURES)
            .fails([Code::TargetFailed])
            .versioned()
    };
    let listing = reading(Operation::json::<ConnectorList>(
        "get_connectors",
        "Return the connectors with their state and lag",
    ));
    let showing = reading(Operation::json::<ConnectorRow>(
        "get_connector",
        "Return one connector",
    ));
    let adding = defining("create_connector", "Add a connector", ADDING)
        .query([query::text("from", FROM).default("latest")])
        .fails([Code::ConnectorExists]);
    let summary = "Remove a connector with its unsent messages and dead letters";
    let removing = Operation::text("delete_connector", summary, Text::OK_OR_FORECAST)
        .with_dry_run()
        .fails(FAILURES);
    endpoints
        .get("/connectors", list, listing)
        .post("/connectors", add, adding)
        .get(
            "/connectors/{name}",
            show,
            showing.fails([Code::UnknownConnector]).versioned(),
        )
        .put(
            "/connectors/{name}",
            replace,
            defining(
                "replace_connector",
                "Replace the definition of a connector",
                REPLACING,
            )
            .with_consent()
            .conditional(),
        )
        .patch(
            "/connectors/{name}",
            amend,
            defining("change_connector", "Change parts of a connector", CHANGING)
                .with_consent()
                .conditional(),
        )
        .delete("/connectors/{name}", remove, removing.conditional())
}

async fn list(
    Operator { api, .. }: Operator,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    freshen(&api, parameters.consistency()?).await?;
    let (reports, unreachable) =
        collect(&api, api.replicated().connectors().all(), api.members()).await;
    let qualifiers = Qualifiers {
        unreachable,
        ..Qualifiers::default()
    };
    Ok(qualifiers.attach(reply::json(&ConnectorList {
        items: reports.iter().map(connector_row).collect(),
    })))
}

async fn show(
    Operator { api, .. }: Operator,
    Segment(name): Segment,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    freshen(&api, parameters.consistency()?).await?;
    shown(&api, &name, Vec::new()).await
}

async fn add(
    operator: Operator,
    parameters: Parameters,
    JsonTree(body): JsonTree<Value>,
) -> Result<Response, ApiError> {
    let api = &operator.api;
    let start = parameters
        .text("from")
        .map(|text| place("from", &text))
        .transpose()?;
    let definition = Edit::parse(body)?.create(api)?;
    let name = definition.name.clone();
    if start.is_some() && definition.stream.is_none() {
        return Err(invalid(
            "a start needs a named stream, because a connector's own stream begins empty",
        ));
    }
    if api.replicated().connectors().named(&name).is_some() {
        let message = format!("Nothing was changed: the connector {name:?} exists already.");
        return Err(ApiError::new(Code::ConnectorExists, message));
    }
    let remarks = tested(&operator, &parameters, &definition).await?;
    let way = match definition.direction {
        Direction::Out => "to",
        Direction::In => "from",
    };
    let mut action = format!(
        "created connector {name:?} {way} {}",
        secrets::server(&definition.url)
    );
    action.extend(
        definition
            .stream
            .iter()
            .map(|stream| format!(", stream {stream:?}")),
    );
    action.extend(
        definition
            .topics
            .iter()
            .map(|filter| format!(", topic {filter:?}")),
    );
    let change = ConnectorChange::Add(Box::new(definition), start.unwrap_or(Start::Latest));
    operator.make(&name, change, action).await?;
    shown(api, &name, remarks).await
}

async fn replace(
    operator: Operator,
    Segment(name): Segment,
    parameters: Parameters,
    condition: IfMatch,
    JsonTree(body): JsonTree<Value>,
) -> Result<Response, ApiError> {
    let old = current(&operator.api, &name, &condition).await?;
    let new = Edit::parse(body)?.replace(&operator.api, &old)?;
    change(&operator, &parameters, old, new).await
}

async fn amend(
    operator: Operator,
    Segment(name): Segment,
    parameters: Parameters,
    condition: IfMatch,
    JsonTree(body): JsonTree<Value>,
) -> Result<Response, ApiError> {
    let old = current(&operator.api, &name, &condition).await?;
    let new = Edit::parse(body)?.amend(&operator.api, &old)?;
    change(&operator, &parameters, old, new).await
}

/// The definition, with every change that was answered before.
pub(super) async fn current(
    api: &Api,
    name: &str,
    condition: &IfMatch,
) -> Result<Definition, ApiError> {
    api.freshen(Consistency::Leader).await?;
    let known = find(api, name)?;
    condition.check(known.version)?;
    Ok(known.definition)
}

async fn change(
    operator: &Operator,
    parameters: &Parameters,
    old: Definition,
    new: Definition,
) -> Result<Response, ApiError> {
    let (name, changed) = (old.name.clone(), differences(&old, &new));
    let consent = parameters.consent()?;
    // The limits must be adjustable while the target is down.
    let is_of_broker = |field: &String| {
        [
            "max_bytes",
            "when_full",
            "topics",
            "batch_messages",
            "timeout_seconds",
        ]
        .contains(&field.as_str())
    };
    let remarks = match changed.iter().all(is_of_broker) {
        true => Vec::new(),
        false => tested(operator, parameters, &new).await?,
    };
    if !changed.is_empty() {
        let mut action = format!(
            "changed connector {name:?} at {}: {}",
            secrets::server(&new.url),
            changed.join(", ")
        );
        if consent == Consent::Given {
            action += ", with allow_loss";
        }
        let change = ConnectorChange::Replace {
            old: Box::new(old),
            new: Box::new(new),
            consent,
        };
        operator.make(&name, change, action).await?;
    }
    shown(&operator.api, &name, remarks).await
}

async fn tested(
    operator: &Operator,
    parameters: &Parameters,
    definition: &Definition,
) -> Result<Vec<String>, ApiError> {
    if parameters.boolean("test")? == Some(false) {
        return Ok(Vec::new());
    }
    trial::probe(operator, definition).await.map_err(|mut error| {
        error.message +=
            " Nothing was changed. The test can be left out (--no-test; test=false in the API).";
        error
    })
}

async fn remove(
    operator: Operator,
    Segment(name): Segment,
    parameters: Parameters,
    condition: IfMatch,
) -> Result<Response, ApiError> {
    if condition.is_given() {
        current(&operator.api, &name, &condition).await?;
    }
    if parameters.dry_run()? {
        let known = find(&operator.api, &name)?;
        let amounts = format!(
            "{} unsent messages and {} dead letters",
            known.lag, known.dead_letters
        );
        return Ok(reply::forecast(&amounts));
    }
    let known = operator
        .api
        .replicated()
        .connectors()
        .named(&name)
        .unwrap_or_default();
    let action = format!(
        "removed connector {name:?}: unsent = {}, dead letters = {}",
        known.lag, known.dead_letters
    );
    operator
        .make(&name, ConnectorChange::Remove, action)
        .await?;
    Ok(reply::text("ok"))
}
