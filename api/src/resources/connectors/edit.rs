//! Makes a checked definition from the body of a request. Errors name fields, and never quote a secret.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_api_types::Code;
use raftmq_connector_api::{Definition, Secret, SecretSource};
use serde_json::{Map, Value};

use super::invalid;
use super::secrets::{HIDDEN, is_same_server, shown_url};
use crate::api::Api;
use crate::error::ApiError;

/// The fields of a definition that a request gives. Null removes a field, a setting or a secret.
pub(super) struct Edit {
    fields: Map<String, Value>,
    settings: BTreeMap<String, Option<String>>,
    secrets: BTreeMap<String, Option<SecretSource>>,
}

impl Edit {
    pub(super) fn parse(body: Value) -> Result<Edit, ApiError> {
        let mut fields = object("The definition", Some(body))?;
        let settings = object("'settings'", fields.remove("settings"))?
            .into_iter()
            .map(setting);
        let secrets = object("'secrets'", fields.remove("secrets"))?
            .into_iter()
            .map(secret);
        Ok(Edit {
            fields,
            settings: settings.collect::<Result<_, _>>()?,
            secrets: secrets.collect::<Result<_, _>>()?,
        })
    }

    /// The definition of a new connector.
    pub(super) fn create(self, api: &Api) -> Result<Definition, ApiError> {
        self.apply(api, &Definition::default(), None)
    }

    /// Only the given fields, with the secrets of `old`.
    pub(super) fn replace(self, api: &Api, old: &Definition) -> Result<Definition, ApiError> {
        self.apply(
            api,
            &Definition {
                name: old.name.clone(),
                ..Definition::default()
            },
            Some(old),
        )
    }

    /// `old`, with the given fields replaced.
    pub(super) fn amend(self, api: &Api, old: &Definition) -> Result<Definition, ApiError> {
        self.apply(api, old, Some(old))
    }

    fn apply(
        mut self,
        api: &Api,
        base: &Definition,
        old: Option<&Definition>,
    ) -> Result<Definition, ApiError> {
        let mut new = with_fields(base, std::mem::take(&mut self.fields))?;
        if let Some(old) = old.filter(|old| shown_url(&old.url) == new.url) {
            new.url.clone_from(&old.url);
        }
        if new.url.contains(HIDDEN) {
            return Err(invalid(format!(
                "the URL has {HIDDEN} in the place of a secret: give the whole URL"
            )));
        }
        for (name, value) in self.settings {
            match value {
                Some(value) => _ = new.settings.insert(name, value),
                None => _ = new.settings.remove(&name),
            }
        }
        // The check also takes secrets from the URL and the settings. A secret that keeps this mark was not given.
        let left_out = SecretSource::Variable("LEFT_OUT_OF_THE_REQUEST".to_owned());
        let kept = old.into_iter().flat_map(|old| old.secrets.keys());
        new.secrets = kept.map(|name| (name.clone(), left_out.clone())).collect();
        for (name, source) in self.secrets {
            match source {
                Some(SecretSource::Value(value)) if value.expose() == HIDDEN => {
                    if !new.secrets.contains_key(&name) {
                        return Err(invalid(format!(
                            "the secret {name:?} is {HIDDEN}: give its value"
                        )));
                    }
                }
                Some(source) => _ = new.secrets.insert(name, source),
                None => _ = new.secrets.remove(&name),
            }
        }
        let mut new = api.replicated().connectors().check(new)?;
        let Some(old) = old else {
            return Ok(new);
        };
        if (&new.name, new.direction, &new.stream) != (&old.name, old.direction, &old.stream) {
            return Err(invalid(
                "the name, the direction and the stream of a connector stay; add a new connector",
            ));
        }
        let may_keep = is_same_server(old, &new);
        for (name, source) in new
            .secrets
            .iter_mut()
            .filter(|(_, source)| **source == left_out)
        {
            *source = old.secrets.get(name).filter(|_| may_keep).cloned().ok_or_else(|| {
                invalid(format!(
                    "a secret stays only with the same server and the same TLS settings. Give the secret {name:?} \
                     again, or remove it: --unset {name}, or null in the API"
                ))
            })?;
        }
        Ok(new)
    }
}

/// `base` without its secrets, and with these fields.
fn with_fields(base: &Definition, fields: Map<String, Value>) -> Result<Definition, ApiError> {
    let written =
        serde_json::to_value(base).map_err(|error| ApiError::internal(error.to_string()))?;
    let mut all = object("The definition", Some(written))?;
    all.remove("secrets");
    for (name, value) in fields {
        // One field at a time, so that the error can name it.
        let alone = Value::Object(Map::from_iter([(name.clone(), value.clone())]));
        match serde_json::from_value::<Definition>(alone) {
            _ if value.is_null() && all.contains_key(&name) => _ = all.remove(&name),
            Ok(_) => _ = all.insert(name, value),
            Err(error) => return Err(wrong(format!("The field {name:?} is wrong: {error}."))),
        }
    }
    serde_json::from_value(Value::Object(all)).map_err(|error| wrong(error.to_string()))
}

fn object(what: &str, value: Option<Value>) -> Result<Map<String, Value>, ApiError> {
    match value {
        None | Some(Value::Null) => Ok(Map::new()),
        Some(Value::Object(fields)) => Ok(fields),
        Some(_) => Err(wrong(format!("{what} has to be a JSON object."))),
    }
}

fn setting((name, value): (String, Value)) -> Result<(String, Option<String>), ApiError> {
    match value {
        Value::Null => Ok((name, None)),
        Value::String(text) => Ok((name, Some(text))),
        Value::Bool(_) | Value::Number(_) => Ok((name, Some(value.to_string()))),
        _ => Err(wrong(format!("The setting {name:?} has to be a text."))),
    }
}

fn secret((name, value): (String, Value)) -> Result<(String, Option<SecretSource>), ApiError> {
    let source = match value {
        Value::String(text) => Ok(Some(SecretSource::Value(Secret::new(text)))),
        other => serde_json::from_value(other),
    };
    let forms = r#"{"value": TEXT}, {"file": PATH} or {"variable": NAME}"#;
    let source = source.map_err(|_| wrong(format!("The secret {name:?} has to be {forms}.")))?;
    Ok((name, source))
}

fn wrong(message: String) -> ApiError {
    ApiError::new(Code::InvalidJson, message)
}

/// The names of the fields, settings and secrets that differ, for the audit trail.
pub(super) fn differences(old: &Definition, new: &Definition) -> Vec<String> {
    let flat = |definition: &Definition| {
        let fields = object("", serde_json::to_value(definition).ok()).unwrap_or_default();
        let each = fields.into_iter().flat_map(|(name, value)| match value {
            Value::Object(inner) if name != "mapping" => inner
                .into_iter()
                .map(|(key, value)| (format!("{name}.{key}"), value))
                .collect(),
            value => vec![(name, value)],
        });
        each.collect::<BTreeMap<_, _>>()
    };
    let (old, new) = (flat(old), flat(new));
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    names
        .into_iter()
        .filter(|name| old.get(*name) != new.get(*name))
        .cloned()
        .collect()
}
