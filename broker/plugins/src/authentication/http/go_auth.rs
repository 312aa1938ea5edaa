//! The requests and answers of a server that was written for the HTTP backend of mosquitto-go-auth.

use super::{answer::is_refusal, placeholders::Facts, request::Purpose};
use raftmq_plugin_api::Access;
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

// The values of `acc`, which are mosquitto's.
const RECEIVE: u8 = 1;
const PUBLISH: u8 = 2;
const SUBSCRIBE: u8 = 4;

/// The form of a yes, which always has a 2xx status.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ResponseMode {
    #[default]
    Status,
    /// Exactly `ok`.
    Text,
    /// `{"ok": true}`, with the key in any case.
    Json,
}

impl ResponseMode {
    pub fn is_yes(self, status: StatusCode, body: &[u8]) -> Result<bool, String> {
        match self {
            _ if is_refusal(status) => Ok(false),
            _ if !status.is_success() => Err(format!("it answers {status}")),
            ResponseMode::Status => Ok(true),
            ResponseMode::Text => Ok(body == b"ok"),
            ResponseMode::Json => {
                let fields: Map<String, Value> =
                    serde_json::from_slice(body).map_err(|_| "its answer is not a JSON object")?;
                Ok(fields
                    .iter()
                    .any(|(name, value)| name.eq_ignore_ascii_case("ok") && *value == true))
            }
        }
    }
}

/// mosquitto denies such a client every topic without asking, so servers put names into filters as they are.
pub(super) fn has_wildcard_in_name(facts: &Facts<'_>) -> bool {
    [facts.user_name(), &facts.client.client_id]
        .iter()
        .any(|name| name.contains(['+', '#']))
}

/// The fixed parameters of a request.
pub(super) fn parameters(facts: &Facts<'_>, purpose: Purpose) -> Value {
    match (purpose, facts.request) {
        (Purpose::Access, Some(request)) => match (request.access, request.share) {
            (Access::Publish(topic), _) => about_topic(facts, topic, PUBLISH),
            (Access::Subscribe(filter), "") => about_topic(facts, filter, SUBSCRIBE),
            (Access::Subscribe(filter), group) => {
                about_topic(facts, &format!("$share/{group}/{filter}"), SUBSCRIBE)
            }
        },
        (Purpose::Login, _) => {
            json!({"username": facts.user_name(), "password": facts.password(), "clientid": facts.client.client_id})
        }
        _ => json!({"username": facts.user_name()}),
    }
}

/// go-auth asks about each delivery. Here a delivery cannot wait, so the whole filter needs that permission.
pub(super) fn about_receiving(facts: &Facts<'_>, filter: &str) -> Value {
    about_topic(facts, filter, RECEIVE)
}

fn about_topic(facts: &Facts<'_>, topic: &str, acc: u8) -> Value {
    json!({"username": facts.user_name(), "clientid": facts.client.client_id, "topic": topic, "acc": acc})
}
