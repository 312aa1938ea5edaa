//! `definitions`: the objects of the cluster as a file that `apply` takes without a difference.

use super::{
    cluster::{Setback, call, rows},
    consumer_groups,
    plan::is_of_plugin,
    wanted::{Kind, Pattern},
};
use crate::ctl::{
    Failure,
    output::json,
    request::Server,
    streams::{
        FRESH,
        measures::{age, shown_age, shown_size, size},
    },
};
use raftmq_connector_api::HIDDEN;
use serde_json::{Map, Value, json as object};

/// The arguments of `definitions`.
#[derive(Debug, PartialEq, clap::Args)]
pub struct Definitions {
    /// Also print the users with this name, or with this prefix before a *; can be repeated
    #[arg(long, value_name = "PATTERN", value_parser = Pattern::parse)]
    users: Vec<Pattern>,
}

/// The fields that a file can have, in the order in which they are printed.
fn fields_of(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Policy => &["require_login", "anonymous_group", "defaults"],
        Kind::Role => &[
            "text_name",
            "text_description",
            "allow_wildcards",
            "narrow_subscriptions",
            "limits",
            "rules",
        ],
        Kind::Group => &["text_name", "text_description", "roles"],
        Kind::User => &[
            "text_name",
            "text_description",
            "client_id",
            "disabled",
            "by_certificate",
            "superuser",
            "roles",
            "groups",
        ],
        Kind::Stream => &["topics", "max_age_seconds", "max_bytes", "when_full"],
        Kind::ConsumerGroup => &["order", "deadline_seconds", "max_deliveries"],
        Kind::Connector => &[
            "direction",
            "url",
            "stream",
            "topics",
            "max_bytes",
            "when_full",
            "batch_messages",
            "timeout_seconds",
            "settings",
            "secrets",
            "mapping",
        ],
    }
}

impl Definitions {
    pub(in crate::ctl) async fn run(&self, server: &Server) -> Result<(), Failure> {
        let policy = call(server, "GET", &(Kind::Policy.path() + FRESH), None).await?;
        let mut all = object!({"policy": declared(Kind::Policy, &policy)});
        let mut text = table("policy", Kind::Policy, &all["policy"]);
        let everything = [Pattern::parse("*").map_err(Failure::Refused)?];
        for kind in [
            Kind::Role,
            Kind::Group,
            Kind::User,
            Kind::Stream,
            Kind::Connector,
        ] {
            let patterns = if kind == Kind::User {
                &self.users[..]
            } else {
                &everything
            };
            for pattern in patterns {
                for row in rows(server, kind, pattern).await? {
                    let name = row["name"].as_str().unwrap_or_default();
                    if is_of_plugin(kind, name, &row) || !all[kind.section()][name].is_null() {
                        continue;
                    }
                    let fields = declared(kind, row.get("definition").unwrap_or(&row));
                    text += &format!(
                        "\n{}",
                        table(&format!("{}.{}", kind.section(), key(name)), kind, &fields)
                    );
                    all[kind.section()][name] = fields;
                }
            }
        }
        let kind = Kind::ConsumerGroup;
        for row in configured_groups(server, &all[Kind::Stream.section()]).await? {
            let name = row["name"].as_str().unwrap_or_default();
            let fields = declared(kind, &row);
            text += &format!(
                "\n{}",
                table(&format!("{}.{}", kind.section(), key(name)), kind, &fields)
            );
            all[kind.section()][name] = fields;
        }
        server.show(&all, |_| text)
    }
}

/// The consumer groups of these streams that an operator has changed.
async fn configured_groups(server: &Server, streams: &Value) -> Result<Vec<Value>, Setback> {
    let mut all = Vec::new();
    for stream in streams.as_object().into_iter().flat_map(Map::keys) {
        all.extend(consumer_groups::rows(server, stream).await?);
    }
    all.retain(consumer_groups::is_configured);
    Ok(all)
}

/// The fields of a row that differ from their defaults.
fn declared(kind: Kind, row: &Value) -> Value {
    let fields = fields_of(kind).iter().filter_map(|&field| {
        let value = match (field, &row[field]) {
            ("mapping", Value::Null) => return None,
            // TOML has no null, which a mapping can contain.
            ("mapping", mapping) => mapping.to_string().into(),
            ("settings", settings) if settings.as_object().is_some_and(|it| !it.is_empty()) => {
                settings.clone()
            }
            ("direction", value) if value == "out" => return None,
            ("when_full", value) if kind == Kind::Connector && value == "refuse" => return None,
            (_, value) => shortest(field, value)?,
        };
        Some((field.to_owned(), value))
    });
    Value::Object(fields.collect())
}

fn shortest(field: &str, value: &Value) -> Option<Value> {
    let is_true_at_first = matches!(field, "allow" | "allow_wildcards" | "narrow_subscriptions");
    let with_unit = |text: String, parse: fn(&str) -> Result<u64, String>| match parse(&text).ok()
        == value.as_u64()
    {
        true => text.replace(' ', "").into(),
        false => value.clone(),
    };
    Some(match value {
        Value::Null => return None,
        Value::Bool(flag) if *flag == is_true_at_first && field != "require_login" => return None,
        Value::String(text) if text.is_empty() => return None,
        Value::Number(number) if field.ends_with("_bytes") => {
            with_unit(shown_size(number.as_u64()?), size)
        }
        Value::Number(number) if field.ends_with("_seconds") => {
            with_unit(shown_age(number.as_u64()?), age)
        }
        Value::Array(list) if list.is_empty() => return None,
        Value::Array(list) => list.iter().filter_map(|it| shortest(field, it)).collect(),
        Value::Object(link) if value["priority"] == -1 && link.contains_key("name") => {
            value["name"].clone()
        }
        Value::Object(_) if value["value"].is_string() => HIDDEN.into(),
        Value::Object(inner) => {
            let kept = inner
                .iter()
                .filter(|(key, it)| (field, key.as_str()) != ("rules", "priority") || **it != 0);
            let kept: Map<_, _> = kept
                .filter_map(|(key, it)| Some((key.clone(), shortest(key, it)?)))
                .collect();
            Value::Object(Some(kept).filter(|it| !it.is_empty())?)
        }
        other => other.clone(),
    })
}

fn table(heading: &str, kind: Kind, fields: &Value) -> String {
    let lines = fields_of(kind).iter().filter_map(|&field| {
        Some(match fields.get(field)? {
            Value::Array(rules) if field == "rules" => {
                let lines = rules.iter().map(|rule| format!("    {},\n", inline(rule)));
                format!("rules = [\n{}]\n", String::from_iter(lines))
            }
            Value::String(text)
                if field == "mapping" && !text.contains('\'') && json(text) == *text =>
            {
                format!("mapping = '{text}'\n")
            }
            value => format!("{field} = {}\n", inline(value)),
        })
    });
    format!("[{heading}]\n{}", String::from_iter(lines))
}

/// A string of JSON with all control characters escaped is also one of TOML, and safe for a terminal.
fn inline(value: &Value) -> String {
    match value {
        Value::Array(list) => format!("[{}]", Vec::from_iter(list.iter().map(inline)).join(", ")),
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(name, it)| format!("{} = {}", key(name), inline(it)));
            format!("{{ {} }}", Vec::from_iter(fields).join(", "))
        }
        other => json(&other.to_string()),
    }
}

fn key(name: &str) -> String {
    let is_bare = |it: char| it.is_ascii_alphanumeric() || matches!(it, '_' | '-');
    match !name.is_empty() && name.chars().all(is_bare) {
        true => name.to_owned(),
        false => inline(&name.into()),
    }
}
