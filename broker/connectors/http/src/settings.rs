//! The settings of an HTTP connector, and their checks.

use crate::body::{Format, Payload};
use percent_encoding::percent_decode_str;
use raftmq_connector_api::{Definition, Setting, tls};
use reqwest::{Url, header::HeaderName};

/// The beginning of the name of a secret that becomes a header.
pub(crate) const HEADER: &str = "header.";
/// The beginning of the name of a secret that becomes a parameter of the URL.
pub(crate) const QUERY: &str = "query.";

/// Headers that the connector or the HTTP client computes.
const OWN_HEADERS: [&str; 4] = [
    "connection",
    "content-length",
    "idempotency-key",
    "transfer-encoding",
];

pub(crate) const ALL: &[Setting] = &[
    Setting {
        name: "format",
        is_secret: false,
        help: "array (default): a JSON array; lines: one JSON object on each line",
    },
    Setting {
        name: "payload",
        is_secret: false,
        help: "plain (default): a string; json: a JSON payload as a value; base64: always Base64",
    },
    Setting {
        name: "username",
        is_secret: false,
        help: "the user of the Basic login; default: the user in the URL",
    },
    Setting {
        name: "password",
        is_secret: true,
        help: "the password of the Basic login",
    },
    Setting {
        name: "token",
        is_secret: true,
        help: "a token, sent as `Authorization: Bearer`",
    },
    Setting {
        name: HEADER,
        is_secret: true,
        help: "a header of each request, such as header.X-Api-Key",
    },
    Setting {
        name: QUERY,
        is_secret: true,
        help: "a secret parameter of the URL, such as query.code",
    },
    tls::CA_FILE,
    tls::CERT_FILE,
    tls::KEY_FILE,
    raftmq_connector_api::RETRY_SETTING,
];

/// The checked settings, without secrets.
pub(crate) struct Settings {
    /// Without user and password.
    pub url: Url,
    pub username: Option<String>,
    pub format: Format,
    pub payload: Payload,
}

impl Settings {
    pub(crate) fn read(definition: &Definition) -> Result<Self, String> {
        let mut url =
            Url::parse(&definition.url).map_err(|error| format!("the URL is invalid: {error}"))?;
        let in_url = percent_decode_str(url.username()).decode_utf8_lossy();
        let username = definition.setting("username").unwrap_or(&in_url);
        let username = (!username.is_empty()).then(|| username.to_owned());
        // These fail only for a URL without a host, which the parser refuses for HTTP.
        let _ = (url.set_username(""), url.set_password(None));
        if tls::check(definition)? && url.scheme() != "https" {
            return Err("the settings for TLS need a URL with https://".into());
        }
        if definition.mapping.is_some() {
            return Err("an HTTP connector has no mapping".into());
        }
        check_login(definition, username.as_deref())?;
        Ok(Self {
            url,
            username,
            format: match definition.choice("format", &["array", "lines"])? {
                Some("lines") => Format::Lines,
                _ => Format::Array,
            },
            payload: match definition.choice("payload", &["plain", "json", "base64"])? {
                Some("json") => Payload::Json,
                Some("base64") => Payload::Base64,
                _ => Payload::Plain,
            },
        })
    }
}

fn check_login(definition: &Definition, username: Option<&str>) -> Result<(), String> {
    let has = |name: &str| definition.secrets.contains_key(name);
    let mut logins = usize::from(username.is_some() || has("password")) + usize::from(has("token"));
    for name in definition.secrets.keys() {
        if let Some(name) = name.strip_prefix(HEADER) {
            logins += usize::from(header_name(name)? == "authorization");
        }
    }
    if logins > 1 {
        return Err(
            "set only one of username and password, token, and header.Authorization".into(),
        );
    }
    match username {
        Some(name) if name.contains(':') => {
            Err("the user of a Basic login cannot contain a colon".into())
        }
        _ => Ok(()),
    }
}

pub(crate) fn header_name(name: &str) -> Result<HeaderName, String> {
    match HeaderName::from_bytes(name.as_bytes()) {
        Ok(header) if OWN_HEADERS.contains(&header.as_str()) => {
            Err(format!("the connector sets the header {name} itself"))
        }
        Ok(header) => Ok(header),
        Err(_) => Err(format!("{name:?} is not the name of a header")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_mistake_is_named() {
        let secret = json!({"value": "s3cret"});
        for (definition, named) in [
            (json!({"url": "http://"}), "URL"),
            (
                json!({"url": "http://h", "settings": {"format": "xml"}}),
                "array or lines",
            ),
            (
                json!({"url": "http://h", "settings": {"tls_ca_file": "ca"}}),
                "https://",
            ),
            (
                json!({"url": "https://h", "settings": {"tls_key_file": "k"}}),
                "tls_cert_file",
            ),
            (
                json!({"url": "http://ann@h", "secrets": {"token": secret}}),
                "only one",
            ),
            (
                json!({"url": "http://h", "secrets": {"header.a b": secret}}),
                "not the name",
            ),
            (
                json!({"url": "http://h", "secrets": {"header.Content-Length": secret}}),
                "itself",
            ),
        ] {
            let definition = serde_json::from_value(definition).unwrap();
            let mistake = Settings::read(&definition).err().unwrap();
            assert!(mistake.contains(named), "{mistake}");
        }
    }
}
