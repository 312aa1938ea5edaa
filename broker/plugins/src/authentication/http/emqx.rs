//! The answers of a server that was written for EMQX 5, with `dialect = "emqx5"`.
//!
//! | answer | meaning |
//! | --- | --- |
//! | 204 | `allow` |
//! | 200 with JSON or a form | its `result`; `ignore` without a known one |
//! | 4xx, except 408 and 429 | `ignore` |
//! | any other | an error, on which `deny_if_error` decides |
//!
//! EMQX refuses a client that all its authenticators ignore, so `ignore` declines the client.

use super::{
    answer::{ParsedAnswer, content_type, is_refusal},
    endpoint::Response,
};
use raftmq_plugin_api::ServerVerdict;
use reqwest::{StatusCode, Url};
use serde_json::{Value, json};

/// Translates an answer into the plugin's own form. Only `is_superuser` makes a superuser.
pub(super) fn translated(status: StatusCode, body: &[u8]) -> Result<ParsedAnswer, String> {
    let fields = match status.as_u16() {
        200 => fields(body).ok_or("its answer is neither a JSON object nor a form")?,
        204 => json!({"result": "allow"}),
        _ if is_refusal(status) => Value::Null,
        _ => return Err(format!("it answers {status}")),
    };
    let result = fields["result"]
        .as_str()
        .filter(|word| ["allow", "deny"].contains(word));
    let granted = |name: &str| {
        fields
            .get(name)
            .filter(|value| !value.is_null() && result == Some("allow"))
    };
    Ok(ParsedAnswer {
        result: result.unwrap_or("ignore").to_owned(),
        superuser: Some(is_true(&fields["is_superuser"])),
        is_superuser: Value::Null,
        expire_at: granted("expire_at")
            .map(|time| number(time).ok_or("its expire_at is not a time"))
            .transpose()?,
        acl: granted("acl").cloned(),
        client_attrs: fields["client_attrs"].clone(),
    })
}

/// The meaning of a 2xx response about a topic. EMQX reads only JSON and forms, and only with status 200.
pub(super) fn verdict(response: &Response) -> ServerVerdict {
    let content_type = content_type(&response.headers);
    let is_read = content_type.is_empty()
        || ["application/json", "application/x-www-form-urlencoded"]
            .iter()
            .any(|known| content_type.starts_with(known));
    let fields = fields(&response.body).unwrap_or_default();
    match (response.status.as_u16(), fields["result"].as_str()) {
        (204, _) => ServerVerdict::Allow,
        (200, Some("allow")) if is_read => ServerVerdict::Allow,
        (200, Some("deny")) => ServerVerdict::Deny,
        (200, Some("ignore")) => ServerVerdict::Ignore,
        _ => ServerVerdict::Declined,
    }
}

fn fields(body: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(body).ok()?.trim();
    if text.starts_with('{') {
        return serde_json::from_str(text).ok();
    }
    // A form has the encoding of a query.
    let form = Url::parse(&format!("form:?{text}")).ok()?;
    Some(Value::from_iter(form.query_pairs())).filter(|form| form.get("result").is_some())
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// Servers often pass on a database's column as it is.
pub(super) fn is_true(value: &Value) -> bool {
    value.as_bool() == Some(true) || value == "true" || number(value) == Some(1.0)
}
