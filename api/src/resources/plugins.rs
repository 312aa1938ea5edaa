//! `/plugins`: the switchable parts of each node, their settings, and loading, unloading, reloading.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::{Code, MissingPlugins, NodePlugins, Plugin, Row};
use raftmq_mqtt::consent::Consent;
use serde_json::{Value, value::RawValue};

use crate::api::{Api, Member};
use crate::endpoints::Endpoints;
use crate::error::ApiError;
use crate::http::access::visible;
use crate::http::parameters::Parameters;
use crate::http::segment::{NodeAndName, NodeSegment};
use crate::node::{NodeError, PluginCommand, PluginRow};
use crate::openapi::{Operation, Text};
use crate::reply;

const LOAD_DETAIL: &str =
    "It stays active after a restart, until the node's configuration says something else.";
const UNLOAD_DETAIL: &str = "Whether the plugin was loaded. It stays inactive after a restart, until the \
    node's configuration says something else.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let endpoints = endpoints
        .get(
            "/plugins",
            list,
            Operation::json::<Vec<Row<NodePlugins, MissingPlugins>>>(
                "all_plugins",
                "Return the plugins of each node",
            ),
        )
        .get(
            "/plugins/{node}",
            of_node,
            Operation::json::<Vec<Plugin>>("node_plugins", "Return the plugins of one node"),
        )
        .get(
            "/plugins/{node}/{plugin}",
            one,
            Operation::json::<Plugin>("node_plugin_info", "Return one plugin of one node"),
        )
        .get(
            "/plugins/{node}/{plugin}/config",
            config,
            Operation::json::<serde_json::Map<String, Value>>(
                "node_plugin_config",
                "Return the configuration of a plugin",
            )
            .detail("Settings in force, without secrets.")
            .needs_full_token(),
        );
    endpoints
        .put(
            "/plugins/{node}/{plugin}/config/reload",
            reload,
            Operation::text(
                "node_plugin_config_reload",
                "Read the configuration of a plugin again",
                Text::Line(
                    "`ok`, or a sentence that begins with `inactive` if the plugin is not loaded.",
                ),
            )
            .with_consent()
            .fails([Code::Refused]),
        )
        .put(
            "/plugins/{node}/{plugin}/load",
            load,
            Operation::text("node_plugin_load", "Activate a plugin", Text::Ok)
                .detail(LOAD_DETAIL)
                .fails([Code::Refused]),
        )
        .put(
            "/plugins/{node}/{plugin}/unload",
            unload,
            Operation::json::<bool>("node_plugin_unload", "Deactivate a plugin")
                .detail(UNLOAD_DETAIL)
                .fails([Code::Refused]),
        )
}

fn plugin(row: PluginRow) -> Plugin<'static> {
    Plugin {
        // Unreadable attributes from a node of another version must not hide the rest of the row.
        attrs: serde_json::from_str(&visible(&row.attributes_json)).unwrap_or(Value::Null),
        name: row.name,
        version: row.version,
        descr: row.description,
        active: row.active,
        inited: row.inited,
        immutable: row.immutable,
        authors: "The RaftMQ authors",
        homepage: "",
        license: env!("CARGO_PKG_LICENSE"),
        repository: "",
    }
}

fn plugins(rows: Vec<PluginRow>) -> Vec<Plugin<'static>> {
    rows.into_iter().map(plugin).collect()
}

fn row(
    (member, answer): (Member, Result<Vec<PluginRow>, NodeError>),
) -> Row<NodePlugins<'static>, MissingPlugins> {
    match answer {
        Ok(rows) => Row::Answer(NodePlugins {
            node: member.id,
            plugins: plugins(rows),
        }),
        Err(error) => Row::Missing(MissingPlugins {
            node: member.id,
            error: error.to_string(),
        }),
    }
}

async fn list(State(api): State<Api>) -> Response {
    let answers = api
        .ask_all(|node| Box::pin(async move { node.plugins().await }))
        .await;
    let rows: Vec<_> = answers.into_iter().map(row).collect();
    reply::json(&rows)
}

async fn ask(api: &Api, node: u64) -> Result<Vec<PluginRow>, ApiError> {
    let member = api.known_member(node)?;
    let answer = api
        .ask(&member, |node| {
            Box::pin(async move { node.plugins().await })
        })
        .await?;
    Ok(answer)
}

async fn of_node(
    State(api): State<Api>,
    NodeSegment(node): NodeSegment,
) -> Result<Response, ApiError> {
    Ok(reply::json(&plugins(ask(&api, node).await?)))
}

async fn one(State(api): State<Api>, path: NodeAndName) -> Result<Response, ApiError> {
    let rows = ask(&api, path.node).await?;
    let row = rows.into_iter().find(|row| row.name == path.name);
    let row = row.ok_or(NodeError::UnknownPlugin)?;
    Ok(reply::json(&plugin(row)))
}

async fn config(State(api): State<Api>, path: NodeAndName) -> Result<Response, ApiError> {
    let member = api.known_member(path.node)?;
    let answer = api
        .ask(&member, |node| {
            Box::pin(async move { node.plugin_config(path.name).await })
        })
        .await?;
    let json = RawValue::from_string(answer)
        .map_err(|error| ApiError::internal(format!("the settings are no JSON: {error}")))?;
    Ok(reply::json(&json))
}

async fn command(
    api: &Api,
    path: NodeAndName,
    command: PluginCommand,
    consent: Consent,
) -> Result<bool, ApiError> {
    let allows_loss = consent == Consent::Given;
    let member = api.known_member(path.node)?;
    let changed = api
        .ask(&member, |node| {
            Box::pin(async move { node.command_plugin(path.name, command, allows_loss).await })
        })
        .await?;
    Ok(changed)
}

async fn reload(
    State(api): State<Api>,
    path: NodeAndName,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    Ok(reply::text(
        match command(&api, path, PluginCommand::Reload, parameters.consent()?).await? {
            true => "ok",
            false => "inactive: the plugin is not loaded, so its file has no effect",
        },
    ))
}

async fn load(State(api): State<Api>, path: NodeAndName) -> Result<Response, ApiError> {
    command(&api, path, PluginCommand::Load, Consent::Withheld).await?;
    Ok(reply::text("ok"))
}

async fn unload(State(api): State<Api>, path: NodeAndName) -> Result<Response, ApiError> {
    let changed = command(&api, path, PluginCommand::Unload, Consent::Withheld).await?;
    Ok(reply::json(&changed))
}
