//! Turns one object of a file into the body that the HTTP API takes, and checks it with the API's own types.

use super::{
    CheckConnector, consumer_groups,
    wanted::{Kind, Passwords},
};
use crate::ctl::{
    accounts, connectors,
    habits::{self, Use},
    streams::{self, measures},
    text_file,
};
use raftmq_connector_api::{Definition, HIDDEN, SecretSource, shown_url};
use serde_json::{Map, Value, json};
use std::path::Path;

/// These fields of the API may be written without `_seconds`.
const TIMES: [&str; 4] = ["deadline", "max_age", "timeout", "keep_old_password"];
const KEEP_OLD: &str = "keep_old_password_seconds";

/// A field, or none for the whole object, and its mistake.
type Mistake = (String, String);

pub struct FieldParser<'a> {
    /// Other paths are relative to it.
    pub file: &'a Path,
    pub passwords: Passwords,
    pub check: CheckConnector,
}

fn at(field: &str, why: impl Into<String>) -> Vec<Mistake> {
    vec![(field.to_owned(), why.into())]
}

impl FieldParser<'_> {
    /// The body, and the start of a connector.
    pub fn object(
        &self,
        kind: Kind,
        name: &str,
        given: &Value,
    ) -> Result<(Value, Option<String>), Vec<Mistake>> {
        let none = Map::new();
        let given = given.as_object().or(given.is_null().then_some(&none));
        let given = given.ok_or_else(|| at("", "it needs a table of fields"))?;
        if kind == Kind::User {
            habits::warn_of_user(name);
        }
        let (mut body, mut start, mut mistakes) = (json!({}), None, Vec::new());
        let base = match kind {
            Kind::Policy => json!({}),
            Kind::Stream => json!({"name": "a", "topics": ["a"]}),
            Kind::ConsumerGroup => json!({"name": "a/a"}),
            _ => json!({"name": "a"}),
        };
        for (field, value) in given {
            let added = self
                .field(kind, name, field, value)
                .and_then(|(key, value)| {
                    if key == "start" && matches!(kind, Kind::Connector | Kind::ConsumerGroup) {
                        start = value.as_str().map(str::to_owned);
                        return Ok(());
                    }
                    // Alone, so that the mistake has the line of its field.
                    let mut alone = base.clone();
                    alone[&key] = value.clone();
                    check_alone(kind, &alone).map_err(|why| explained(field, &value, why))?;
                    match std::mem::replace(&mut body[&key], value) {
                        Value::Null => Ok(()),
                        _ => Err(format!("{field} repeats another field")),
                    }
                });
            mistakes.extend(added.err().map(|why| (field.clone(), why)));
        }
        if !mistakes.is_empty() {
            return Err(mistakes);
        }
        if kind == Kind::Connector && start.is_some() && body["stream"].is_null() {
            return Err(at("start", "a start needs a named stream"));
        }
        if kind != Kind::Policy {
            body["name"] = name.into();
        }
        Ok((
            self.completed(kind, body).map_err(|why| at("", why))?,
            start,
        ))
    }

    /// The key and the value for the API.
    fn field(
        &self,
        kind: Kind,
        name: &str,
        field: &str,
        value: &Value,
    ) -> Result<(String, Value), String> {
        let text = || value.as_str().ok_or(format!("{field} needs a text"));
        let (key, value) = match (kind, field) {
            (_, "name") if value != name => return Err("the name stands in the heading".to_owned()),
            (Kind::User, "password" | "generate_password") => {
                let why = "a password does not belong in this file: give password_file, password_variable or \
                           password_hash";
                return Err(why.to_owned());
            }
            (Kind::User, "password_file" | "password_variable") => {
                ("password", self.password(field, text()?)?.into())
            }
            (Kind::ConsumerGroup, "order") => (field, levels_as_text(value)),
            (Kind::Connector | Kind::ConsumerGroup, "start") => {
                let place = value.as_u64().map(|number| number.to_string());
                (
                    field,
                    streams::place(&place.map_or_else(|| text().map(str::to_owned), Ok)?)?.into(),
                )
            }
            (Kind::Connector, "mapping") if value.is_string() => {
                let beside = self.file.with_file_name(text()?);
                let source = match text()?.trim_start().starts_with(['{', '[']) {
                    true => text()?.into(),
                    false => beside.to_string_lossy(),
                };
                (
                    field,
                    connectors::mapping(&source).map_err(|it| it.to_string())?,
                )
            }
            (Kind::Connector, "settings" | "secrets") => (field, of_target(field, value)?),
            (Kind::Role, "limits") => {
                let mut limits = value.clone();
                for (key, limit) in limits.as_object_mut().into_iter().flatten() {
                    *limit = measured(key, limit)?;
                }
                (field, limits)
            }
            (Kind::Role, "rules") => {
                let rules = value.as_array().into_iter().flatten();
                for rule in rules.filter(|it| !it["action"].to_string().contains("literal")) {
                    let checked = rule["topic"]
                        .as_str()
                        .map(accounts::rule_filter)
                        .transpose();
                    checked.map_err(|why| format!("{}: {why}", rule["topic"]))?;
                }
                (field, with_integers(value))
            }
            (_, "topics") => {
                let filters = value
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str);
                filters.for_each(|it| habits::warn_of(it, Use::Selection));
                (field, value.clone())
            }
            _ => {
                let suffix = if TIMES.contains(&field) {
                    "_seconds"
                } else {
                    ""
                };
                let key = format!("{field}{suffix}");
                if !suffix.is_empty() && value.is_number() && value != 0 {
                    return Err(format!("{field} needs a unit, as in \"30s\" or \"7d\""));
                }
                let value = measured(&key, value)?;
                return Ok((key, value));
            }
        };
        Ok((key.to_owned(), value))
    }

    fn password(&self, field: &str, source: &str) -> Result<String, String> {
        let read = match field {
            _ if self.passwords == Passwords::Unread => return Ok(HIDDEN.to_owned()),
            "password_file" => text_file::read(&self.file.with_file_name(source)),
            _ => std::env::var(source).map_err(|_| "is not set".to_owned()),
        };
        let why = match read
            .as_deref()
            .map(|text| text.trim_end_matches(['\r', '\n']))
        {
            Ok("") => "is empty",
            Ok(text) if text.contains('\n') => "has several lines",
            Ok(text) => return Ok(text.to_owned()),
            Err(why) => why,
        };
        // The source is not quoted: somebody may have written the password there.
        Err(format!(
            "its {field} {why}. raftmq ctl reads it, on this machine"
        ))
    }

    /// Checks the whole object, and adds the defaults that the API would not set.
    fn completed(&self, kind: Kind, mut body: Value) -> Result<Value, String> {
        match kind {
            Kind::Stream => {
                let stream = raftmq_api::check_stream(&body)?;
                return Ok(json!({
                    "topics": stream.filters,
                    "max_age_seconds": stream.max_age_seconds,
                    "max_bytes": stream.max_bytes,
                    "when_full": if stream.refuses { "refuse" } else { "drop_oldest" },
                }));
            }
            Kind::ConsumerGroup => return consumer_groups::completed(body),
            Kind::Connector => return self.connector(body),
            Kind::Policy => {
                let defaults = [
                    ("publish", "deny"),
                    ("subscribe", "deny"),
                    ("receive", "allow"),
                    ("unsubscribe", "allow"),
                ];
                for (action, verdict) in defaults {
                    fill(&mut body["defaults"][action], verdict.into());
                }
                fill(&mut body["require_login"], false.into());
                fill(&mut body["anonymous_group"], "".into());
            }
            Kind::User => {
                // A generated password would be lost, or end in the log of a job.
                body["generate_password"] = false.into();
                if body["password"].is_null() && body["password_hash"].is_null() {
                    body[KEEP_OLD] = Value::Null;
                }
            }
            Kind::Role | Kind::Group => {}
        }
        raftmq_api::check_account(kind.word(), &body).map(|()| body)
    }

    fn connector(&self, body: Value) -> Result<Value, String> {
        let definition = (self.check)(definition(&body)?)?;
        let is_literal =
            |it: &SecretSource| matches!(it, SecretSource::Value(it) if it.expose() != HIDDEN);
        let literal = definition.secrets.iter().find(|(_, it)| is_literal(it));
        if let Some((secret, _)) = literal {
            return Err(format!(
                "a secret does not belong in this file, also not in the URL: write secrets.{secret}.file or \
                 secrets.{secret}.variable. The nodes read those"
            ));
        }
        if shown_url(&definition.url) != definition.url {
            return Err(
                "the query of the URL has a secret, which does not belong in this file".to_owned(),
            );
        }
        Ok(json!(definition))
    }
}

fn fill(field: &mut Value, default: Value) {
    if field.is_null() {
        *field = default;
    }
}

fn definition(body: &Value) -> Result<Definition, String> {
    let mut given = body.as_object().cloned().unwrap_or_default();
    given.retain(|_, value| !value.is_null());
    serde_json::from_value(Value::Object(given)).map_err(|error| error.to_string())
}

fn check_alone(kind: Kind, body: &Value) -> Result<(), String> {
    match kind {
        Kind::Stream => raftmq_api::check_stream(body).map(drop),
        Kind::ConsumerGroup => consumer_groups::completed(body.clone()).map(drop),
        Kind::Connector => definition(body).map(drop),
        _ => raftmq_api::check_account(kind.word(), body),
    }
}

/// Replaces the list of all fields of the API, some of which a file does not have.
fn explained(field: &str, value: &Value, why: String) -> String {
    let Some((_, all)) = why.split_once(&format!("unknown field `{field}`")) else {
        return format!("{field}: {why}");
    };
    let own = ["password_file", "password_variable"]
        .into_iter()
        .filter(|_| all.contains("`password`"));
    let known = all.split('`').skip(1).step_by(2).chain(own);
    let known =
        Vec::from_iter(known.filter(|it| !["name", "password", "generate_password"].contains(it)));
    let hint = match raftmq_config::hint(field, known.iter().copied()) {
        none if none.is_empty() && value.is_object() => {
            ". A name with a dot needs quotes".to_owned()
        }
        none if none.is_empty() => format!(". There are: {}", known.join(", ")),
        hint => hint,
    };
    format!("there is no field {field:?}{hint}")
}

/// A size or a time with its unit as a number.
fn measured(key: &str, value: &Value) -> Result<Value, String> {
    let number = match value.as_str() {
        Some(text) if key.ends_with("_bytes") => measures::size(text),
        Some(text) if key == KEEP_OLD => accounts::kept_seconds(text),
        Some(text) if key.ends_with("_seconds") => measures::age(text),
        _ => return Ok(with_integers(value)),
    };
    number
        .map(Value::from)
        .map_err(|why| format!("{key}: {why}"))
}

/// A file can also have the levels of an order as a number, or as a list.
fn levels_as_text(order: &Value) -> Value {
    match with_integers(order) {
        Value::Number(level) => level.to_string().into(),
        Value::Array(levels) => Vec::from_iter(levels.iter().map(Value::to_string))
            .join(",")
            .into(),
        other => other,
    }
}

/// Helm writes each number as a float.
fn with_integers(value: &Value) -> Value {
    match (value, value.as_f64()) {
        (Value::Array(list), _) => list.iter().map(with_integers).collect(),
        (Value::Object(fields), _) => {
            Value::from_iter(fields.iter().map(|(key, it)| (key, with_integers(it))))
        }
        (_, Some(float)) if value.is_f64() && float.fract() == 0.0 => (float as i64).into(),
        _ => value.clone(),
    }
}

/// The `settings` or `secrets` of a connector. No mistake quotes a value.
fn of_target(field: &str, given: &Value) -> Result<Value, String> {
    let mut all = Map::new();
    let mut open = vec![(String::new(), given)];
    while let Some((name, value)) = open.pop() {
        let is_source = serde_json::from_value::<SecretSource>(value.clone()).is_ok();
        let value = match value {
            Value::Null => continue,
            Value::Object(_) if field == "secrets" && is_source && !name.is_empty() => {
                value.clone()
            }
            // TOML reads `header.accept` as two keys.
            Value::Object(inner) => {
                let dot = if name.is_empty() { "" } else { "." };
                open.extend(
                    inner
                        .iter()
                        .map(|(key, it)| (format!("{name}{dot}{key}"), it)),
                );
                continue;
            }
            _ if name.is_empty() || value.is_array() => {
                return Err(format!("{field} needs names with single values"));
            }
            Value::String(text) if field == "secrets" => json!({"value": text}),
            _ if field == "secrets" => {
                return Err(format!("the secret {name} needs a file or a variable"));
            }
            Value::String(_) => value.clone(),
            other => other.to_string().into(),
        };
        all.insert(name, value);
    }
    Ok(Value::Object(all))
}
