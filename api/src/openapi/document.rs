//! The OpenAPI document: all operations by path, and their shared components.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use raftmq_api_types::{Code, ErrorBody};
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::operation::{Answer, Operation, Text};
use super::{parameter, portable};
use crate::openapi::Endpoint;

const ABOUT: &str = "Every node answers for the whole cluster. Path segments are split on `/` first and \
    percent-decoded then, so `/routes/foo%2F1` is about the topic `foo/1`. What answers GET answers HEAD, \
    too. Query parameters that an endpoint does not know are ignored, and the header \
    X-Ignored-Parameters names them; a bulk deletion refuses them. One that is given twice is refused. A \
    method that a path does not answer is 405 with the header Allow. Times without a zone are in the zone of the node that answers \
    (YYYY-MM-DD HH:MM:SS); a field beside them that ends in _ms has the same time as Unix milliseconds. Every error has the body `{\"code\", \"message\"}`; programs may rely on \
    `code` and status. A node that does not answer never makes an answer silently shorter: arrays have a row \
    with `error` for it, other answers the header X-Unreachable-Nodes.";

const TOKEN: &str = "The setting http.bearer_token, or a token from /accounts/tokens. Where there is neither, callers \
    on the node's machine need no token. Other machines then get only the operations that do not list the code \
    not_local, unless http.allow_without_token is set. Operations that do not list the code forbidden also accept a \
    read-only token, such as the setting http.read_only_token. A token with the scope accounts reaches this document, \
    /api/v1, and /accounts apart from its tokens; everywhere else it gets 403.";
const USER: &str = "The MQTT user name and password of a user that reads a stream or publishes. Its access rules apply to each message.";

/// Separate generators, because a field that is optional in a request is always present in a response.
struct Shapes {
    read: SchemaGenerator,
    written: SchemaGenerator,
}

/// The OpenAPI document of these endpoints.
pub(crate) fn document(endpoints: &[Endpoint]) -> Value {
    let settings = || {
        SchemaSettings::draft2020_12().with(|settings| {
            settings.definitions_path = "/components/schemas".into();
            settings.meta_schema = None;
            settings.transforms = vec![Box::new(RecursiveTransform(portable::rewrite))];
        })
    };
    let mut shapes = Shapes {
        read: settings().for_deserialize().into_generator(),
        written: settings().for_serialize().into_generator(),
    };
    let mut paths: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    for endpoint in endpoints {
        let item = paths.entry(endpoint.full_path()).or_default();
        let method = endpoint.method.as_str().to_ascii_lowercase();
        item.insert(method, operation(endpoint, &mut shapes));
    }
    let tags: BTreeSet<_> = endpoints.iter().map(tag).collect();
    let tags: Vec<_> = tags.iter().map(|name| json!({"name": name})).collect();
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "RaftMQ HTTP API", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT,
            "license": {"name": env!("CARGO_PKG_LICENSE"), "identifier": env!("CARGO_PKG_LICENSE")},
        },
        "servers": [{"url": "/", "description": "The node that serves this document."}],
        "security": [{"bearer": []}],
        "tags": tags,
        "paths": paths,
        "components": {
            "schemas": components(shapes),
            "securitySchemes": {
                "bearer": {"type": "http", "scheme": "bearer", "description": TOKEN},
                "user": {"type": "http", "scheme": "basic", "description": USER},
            },
        },
    })
}

fn components(mut shapes: Shapes) -> Map<String, Value> {
    let mut all = shapes.written.take_definitions(true);
    all.extend(shapes.read.take_definitions(true));
    all
}

/// The resource: the first word of the path.
fn tag(endpoint: &Endpoint) -> &str {
    let first = endpoint.path.split('/').find(|part| !part.is_empty());
    first.unwrap_or("api")
}

fn operation(endpoint: &Endpoint, shapes: &mut Shapes) -> Value {
    let operation = &endpoint.operation;
    let in_path = parameter::of_path(endpoint.path);
    let takes_key = operation.headers.contains(&super::Header::Idempotency);
    let key = takes_key.then(parameter::idempotency_key);
    let is_conditional = operation.codes.contains(&Code::VersionChanged);
    let condition = is_conditional.then(parameter::if_match);
    let headers = key.iter().chain(&condition);
    let parameters = in_path.iter().chain(&operation.query).chain(headers);
    let parameters: Vec<_> = parameters.map(|parameter| parameter.to_json()).collect();
    let mut json = json!({
        "operationId": operation.id, "summary": operation.summary, "tags": [tag(endpoint)],
        "responses": responses(operation, shapes),
    });
    if let Some(detail) = operation.detail {
        json["description"] = detail.into();
    }
    if !parameters.is_empty() {
        json["parameters"] = parameters.into();
    }
    if let Some(shape) = operation.body {
        let schema = shape(&mut shapes.read);
        json["requestBody"] =
            json!({"required": true, "content": {"application/json": {"schema": schema}}});
    }
    if operation.admitted.users {
        json["security"] = json!([{"bearer": []}, {"user": []}]);
    }
    if !operation.needs_token {
        json["security"] = json!([]);
    }
    json
}

fn responses(operation: &Operation, shapes: &mut Shapes) -> Map<String, Value> {
    let mut by_status: BTreeMap<StatusCode, Vec<Code>> = BTreeMap::new();
    for code in &operation.codes {
        by_status.entry(code.status()).or_default().push(*code);
    }
    let mut responses = Map::new();
    responses.insert("200".into(), good(operation, shapes));
    for (status, codes) in by_status {
        let body = match operation.unavailable {
            Some(shape) if status == StatusCode::SERVICE_UNAVAILABLE => shape(&mut shapes.written),
            _ => shapes.written.subschema_for::<ErrorBody>(),
        };
        responses.insert(status.as_str().into(), failure(status, &codes, &body));
    }
    responses
}

fn good(operation: &Operation, shapes: &mut Shapes) -> Value {
    let text = |schema: Value| json!({"text/plain": {"schema": schema}});
    let (description, content) = match &operation.answer {
        Answer::Json(shape) => {
            let schema = shape(&mut shapes.written);
            (
                "The answer.",
                json!({"application/json": {"schema": schema}}),
            )
        }
        Answer::Text(Text::File) => (
            "A file.",
            json!({"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}),
        ),
        Answer::Text(Text::Ok) => ("Done.", text(json!({"type": "string", "const": "ok"}))),
        Answer::Text(Text::Line(what)) => (*what, text(json!({"type": "string"}))),
        Answer::Text(Text::Prometheus) => (
            "Prometheus' text format, version 0.0.4.",
            text(json!({"type": "string"})),
        ),
        Answer::Events(shape) => {
            // OpenAPI 3.1 cannot describe a stream, so the schema describes each event's data.
            let schema = shape(&mut shapes.written);
            let description = "Server-sent events, without end: `event: <name>`, `data: <JSON>`. The \
                schema is that of the data. Comments come when nothing happens.";
            (
                description,
                json!({"text/event-stream": {"schema": {"type": "string"}, "x-event-data": schema}}),
            )
        }
    };
    let mut json = json!({"description": description, "content": content});
    if !operation.headers.is_empty() {
        let headers = operation.headers.iter().map(|header| header.describe());
        let headers: Map<_, _> = headers
            .map(|(name, json)| (name.to_owned(), json))
            .collect();
        json["headers"] = headers.into();
    }
    json
}

fn failure(status: StatusCode, codes: &[Code], body: &Schema) -> Value {
    let meanings = codes.iter().map(|code| {
        let (name, meaning) = (code.name(), code.meaning().trim());
        format!("`{name}`: {meaning}")
    });
    let meanings: Vec<_> = meanings.collect();
    let names: Vec<_> = codes.iter().map(|code| code.name()).collect();
    let schema = json!({
        "allOf": [body],
        "properties": {"code": {"enum": names}},
    });
    let mut json = json!({
        "description": meanings.join(" "),
        "content": {"application/json": {"schema": schema}},
    });
    let header = match status {
        StatusCode::UNAUTHORIZED => Some(("WWW-Authenticate", json!({"const": "Bearer"}))),
        StatusCode::TOO_MANY_REQUESTS => {
            Some(("Retry-After", json!({"type": "integer", "minimum": 0})))
        }
        _ => None,
    };
    if let Some((name, schema)) = header {
        json["headers"] = json!({name: {"required": true, "schema": schema}});
    }
    json
}
