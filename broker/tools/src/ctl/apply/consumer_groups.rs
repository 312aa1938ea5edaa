//! Consumer groups as declared objects. The name of one is `STREAM/GROUP`, or `STREAM/GROUP/FILTER`.
//!
//! A run adds and changes them, but removes none, because a group has a position.

use super::{
    cluster::{Setback, call, find},
    wanted::Declared,
};
use crate::ctl::{
    encoding::segment,
    request::{Server, typed},
    streams::FRESH,
};
use raftmq_api_types::{StreamGroup, StreamGroupList};
use serde_json::{Value, json};

/// The stream of a group with this name.
pub fn stream_of(name: &str) -> &str {
    name.split_once('/').map_or(name, |(stream, _)| stream)
}

fn path(stream: &str) -> String {
    format!("/streams/{}/groups", segment(stream))
}

fn fields_of(group: &StreamGroup) -> Value {
    json!({
        "order": group.order,
        "deadline_seconds": group.deadline_seconds,
        "max_deliveries": group.max_deliveries,
    })
}

/// The body for the HTTP API.
fn body_of(name: &str, mut fields: Value) -> Result<Value, String> {
    let mut parts = name.splitn(3, '/').skip(1);
    let group = parts.next();
    fields["group"] = group.ok_or("its name is STREAM/GROUP, in quotes")?.into();
    fields["filter"] = parts.next().into();
    Ok(fields)
}

/// Checks an object of a file, and returns all its settings.
pub fn completed(mut object: Value) -> Result<Value, String> {
    let name = object
        .as_object_mut()
        .and_then(|fields| fields.remove("name"));
    let name = name.as_ref().and_then(Value::as_str).unwrap_or_default();
    if let Some(field) = ["group", "filter"]
        .into_iter()
        .find(|field| !object[field].is_null())
    {
        return Err(format!(
            "the {field} stands in the heading: STREAM/GROUP/FILTER"
        ));
    }
    Ok(fields_of(&raftmq_api::check_stream_group(&body_of(
        name, object,
    )?)?))
}

/// The groups of a stream, each with its `name`.
pub async fn rows(server: &Server, stream: &str) -> Result<Vec<Value>, Setback> {
    let Some(answer) = find(server, &(path(stream) + FRESH)).await? else {
        return Ok(Vec::new());
    };
    let list: StreamGroupList = typed(&answer)?;
    let row = |group: &StreamGroup| {
        let parts = [stream, &group.group, &group.filter];
        let mut row = fields_of(group);
        row["name"] = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty()))
            .join("/")
            .into();
        row
    };
    Ok(list.items.iter().map(row).collect())
}

/// Whether a row has other settings than a group gets from its first member.
pub fn is_configured(row: &Value) -> bool {
    let defaults = completed(json!({"name": row["name"]})).unwrap_or_default();
    let mut defaults = defaults.as_object().into_iter().flatten();
    defaults.any(|(field, default)| row[field] != *default)
}

/// Adds or changes a group. A new one skips no message, unless its file says so.
pub async fn put(server: &Server, name: &str, declared: &Declared) -> Result<(), Setback> {
    let mut body = body_of(name, declared.fields.clone()).map_err(crate::ctl::Failure::Refused)?;
    body["start"] = declared.start.as_deref().unwrap_or("earliest").into();
    call(server, "PUT", &path(stream_of(name)), Some(&body))
        .await
        .map(drop)
}
