//! Interprets the response of the login server.
//!
//! As plain text: `allow`, `deny` or `ignore`, with the header `X-Superuser: true` for superusers. As JSON:
//!
//! ```json
//! {"result": "allow", "superuser": false, "expire_at": 1827143027, "acl": []}
//! ```
//!
//! | answer | `node.compatibility = "off"` | `"rmqtt"` |
//! | --- | --- | --- |
//! | 2xx with other JSON | error | error |
//! | 2xx with any other text, or an empty body | error | `allow`, by the default of `allow_any_text` |
//! | 403; 401, 404 and the like | "not authorized"; "bad user name or password" | declined |
//! | 408, 429, 5xx | error | error, after which the next plugin is asked |
//!
//! After an error, `deny_if_error` decides whether the client is refused.

use super::{Dialect, emqx, go_auth::ResponseMode};
use crate::authentication::granted_rules::{RuleReader, UnknownFields, login_attributes};
use raftmq_config::Compatibility;
use raftmq_plugin_api::{Credentials, Denial, LoginAttributes, Rule};
use raftmq_telemetry::log_limit::LogLimit;
use reqwest::{
    StatusCode,
    header::{CONTENT_TYPE, HeaderMap, HeaderValue},
};
use serde::Deserialize;
use serde_json::Value;
use std::time::{Duration, Instant, SystemTime};

/// Texts that admit no client even with `allow_any_text`.
pub(super) const REFUSALS: [&str; 7] = [
    "denied",
    "false",
    "null",
    "no",
    "error",
    "forbidden",
    "unauthorized",
];

static IGNORED_SUPERUSERS: LogLimit = LogLimit::new(1);

/// The server's decision on a client.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The server does not know the client.
    Ignore,
    /// The server does not admit the client, but its dialect asks the next plugin.
    Declined,
    /// A server error after which the dialect asks the next plugin.
    Broken(String),
    Allow(Allowed),
    Deny(Denial),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Allowed {
    pub superuser: bool,
    pub expire_at: Option<SystemTime>,
    pub rules: Option<Vec<Rule>>,
    pub attributes: LoginAttributes,
}

#[derive(Deserialize)]
pub(super) struct ParsedAnswer {
    pub result: String,
    /// `None`: the `X-Superuser` header decides.
    #[serde(default)]
    pub superuser: Option<bool>,
    /// EMQX's field, which is read only to name it in the log.
    #[serde(default)]
    pub is_superuser: Value,
    /// Seconds since 1970.
    #[serde(default)]
    pub expire_at: Option<f64>,
    #[serde(default)]
    pub acl: Option<Value>,
    /// The values for `${client_attrs.NAME}` in `acl`.
    #[serde(default)]
    pub client_attrs: Value,
}

/// Parses responses.
#[derive(Clone, Copy)]
pub(super) struct AnswerParser {
    pub compatibility: Compatibility,
    pub dialect: Dialect,
    pub allows_any_text: bool,
    pub response_mode: ResponseMode,
}

impl AnswerParser {
    /// Parses the response for one client.
    ///
    /// # Errors
    /// The response is unusable. The message does not quote its headers or body.
    pub fn read(
        &self,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
        client: &Credentials,
    ) -> Result<Answer, String> {
        if self.dialect == Dialect::Emqx5 {
            return self.meant(emqx::translated(status, body)?, client);
        }
        if self.dialect == Dialect::GoAuth {
            return Ok(match self.response_mode.is_yes(status, body)? {
                true => Answer::Allow(Allowed::default()),
                false => Answer::Declined,
            });
        }
        let as_in_rmqtt = self.compatibility == Compatibility::Rmqtt;
        let is_refusal = is_refusal(status);
        match status {
            _ if status.is_success() => {
                let mut spoken = spoken(headers, body)?;
                if self.allows_any_text && is_free_text(headers, body, &spoken.result) {
                    spoken.result = "allow".to_owned();
                }
                self.meant(spoken, client)
            }
            _ if status.is_redirection() => Err(format!(
                "it answers {status}; only 307 and 308 to the same scheme, host and port are followed, because \
                 passwords go to no other server"
            )),
            _ if as_in_rmqtt && is_refusal => Ok(Answer::Declined),
            _ if as_in_rmqtt => Ok(Answer::Broken(format!("it answers {status}"))),
            StatusCode::FORBIDDEN => Ok(Answer::Deny(Denial::NotAuthorized)),
            _ if is_refusal => Ok(Answer::Deny(Denial::BadCredentials)),
            _ => Err(format!("it answers {status}")),
        }
    }

    fn meant(&self, spoken: ParsedAnswer, client: &Credentials) -> Result<Answer, String> {
        let client_id = &*client.client_id;
        let word = spoken.result.trim().to_ascii_lowercase();
        match &*word {
            "deny" => return Ok(Answer::Deny(Denial::BadCredentials)),
            "ignore" if self.dialect == Dialect::Emqx5 => return Ok(Answer::Declined),
            "ignore" => return Ok(Answer::Ignore),
            "allow" => {}
            "" => {
                return Err(
                    "its answer is empty, where it has to say allow, deny or ignore".into(),
                );
            }
            _ => return Err("it says neither allow nor deny nor ignore".into()),
        }
        if emqx::is_true(&spoken.is_superuser)
            && spoken.superuser != Some(true)
            && IGNORED_SUPERUSERS.admit(Instant::now()).is_some()
        {
            tracing::warn!(
                client_id,
                "the login server's is_superuser is ignored. If the server was written for EMQX 5, set dialect = 'emqx5' in rmqtt-auth-http.toml"
            );
        }
        let acl = spoken.acl.filter(|acl| !acl.is_null());
        let reader = RuleReader {
            unknown_fields: match self.dialect {
                Dialect::Emqx5 => UnknownFields::Ignore,
                Dialect::Rmqtt | Dialect::GoAuth => self.compatibility.into(),
            },
            attributes: &spoken.client_attrs,
            common_name: &client.certificate.common_name,
            client_id,
        };
        let rules = acl.map(|acl| reader.read(&acl));
        Ok(Answer::Allow(Allowed {
            superuser: spoken.superuser.unwrap_or_default(),
            attributes: login_attributes(&spoken.client_attrs),
            expire_at: spoken.expire_at.map(time).transpose()?,
            rules: rules
                .transpose()
                .map_err(|problem| format!("its acl cannot be kept: {problem}"))?,
        }))
    }
}

/// Whether the status is about the client. 408 and 429 concern only this attempt.
pub(super) fn is_refusal(status: StatusCode) -> bool {
    status.is_client_error()
        && ![StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status)
}

/// The content type in lower case; empty if there is none.
pub(super) fn content_type(headers: &HeaderMap) -> String {
    let value = headers
        .get(CONTENT_TYPE)
        .map_or(&[][..], HeaderValue::as_bytes);
    String::from_utf8_lossy(value).to_ascii_lowercase()
}

/// Whether the answer is neither JSON nor a word with a meaning of its own. RMQTT takes such a text for `allow`.
pub(super) fn is_free_text(headers: &HeaderMap, body: &[u8], result: &str) -> bool {
    let is_json = content_type(headers).contains("json")
        || matches!(body.trim_ascii().first(), Some(b'{' | b'['));
    let mut words = ["deny", "ignore"].into_iter().chain(REFUSALS);
    !is_json && !words.any(|word| word.eq_ignore_ascii_case(result.trim()))
}

/// Parses the body, a JSON object or a keyword. Its `superuser` field overrides the header.
pub(super) fn spoken(headers: &HeaderMap, body: &[u8]) -> Result<ParsedAnswer, String> {
    let body = body.trim_ascii();
    let is_true =
        |value: &HeaderValue| value == "1" || value.as_bytes().eq_ignore_ascii_case(b"true");
    let in_header = headers.get("x-superuser").is_some_and(is_true);
    let unclear = |_| "its JSON is not understood".to_owned();
    let spoken = match body.first() {
        Some(b'{') => serde_json::from_slice(body).map_err(unclear)?,
        first => ParsedAnswer {
            result: match first {
                // Many frameworks return text as a JSON string.
                Some(b'"') => serde_json::from_slice(body).map_err(unclear)?,
                _ => String::from_utf8_lossy(body).into_owned(),
            },
            superuser: None,
            is_superuser: Value::Null,
            expire_at: None,
            acl: None,
            client_attrs: Value::Null,
        },
    };
    Ok(ParsedAnswer {
        superuser: Some(spoken.superuser.unwrap_or(in_header)),
        ..spoken
    })
}

fn time(seconds: f64) -> Result<SystemTime, String> {
    let since = Duration::try_from_secs_f64(seconds).ok();
    let time = since.and_then(|since| SystemTime::UNIX_EPOCH.checked_add(since));
    time.ok_or_else(|| "its expire_at is not a time".into())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::{super::tests::credentials, *};

    const OWN: AnswerParser = AnswerParser {
        compatibility: Compatibility::Off,
        dialect: Dialect::Rmqtt,
        allows_any_text: false,
        response_mode: ResponseMode::Status,
    };
    const RMQTT: AnswerParser = AnswerParser {
        compatibility: Compatibility::Rmqtt,
        dialect: Dialect::Rmqtt,
        allows_any_text: true,
        response_mode: ResponseMode::Status,
    };

    fn read(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Result<Answer, String> {
        OWN.read(status, headers, body, &credentials())
    }

    fn read_ok(body: &str) -> Result<Answer, String> {
        read(StatusCode::OK, &HeaderMap::new(), body.as_bytes())
    }

    fn superuser() -> Allowed {
        Allowed {
            superuser: true,
            ..Allowed::default()
        }
    }

    #[test]
    fn allow_deny_and_ignore_are_parsed() {
        assert_eq!(read_ok("allow"), Ok(Answer::Allow(Allowed::default())));
        assert_eq!(read_ok(" deny\n"), Ok(Answer::Deny(Denial::BadCredentials)));
        assert_eq!(read_ok("ignore"), Ok(Answer::Ignore));
        for allow in ["Allow", "ALLOW\r\n", "\"allow\"", "{\"result\": \"Allow\"}"] {
            assert_eq!(
                read_ok(allow),
                Ok(Answer::Allow(Allowed::default())),
                "{allow}"
            );
        }
        for wrong in [
            "\"",
            "\"yes\"",
            "null",
            "",
            "yes",
            "allow everything",
            "[]",
            "{",
            "{}",
        ] {
            assert!(read_ok(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_json_response_can_carry_superuser_expiry_and_rules() {
        let answer = read_ok(
            r#"{"result": "allow", "superuser": true, "expire_at": 5,
                "acl": [{"permission": "allow", "topic": "a"}], "more": 1}"#,
        );
        let Ok(Answer::Allow(allowed)) = answer else {
            panic!("{answer:?}");
        };
        assert!(allowed.superuser);
        let expected = SystemTime::UNIX_EPOCH + Duration::from_secs(5);
        assert_eq!(allowed.expire_at, Some(expected));
        assert_eq!(allowed.rules.map(|rules| rules.len()), Some(1));
        let denied = Ok(Answer::Deny(Denial::BadCredentials));
        assert_eq!(read_ok(r#"{"result": "deny"}"#), denied);
        assert_eq!(read_ok(r#"{"result": "ignore"}"#), Ok(Answer::Ignore));
        for wrong in [
            r#"{"result": "allow", "superuser": "yes"}"#,
            r#"{"result": "allow", "acl": "all"}"#,
            r#"{"result": "allow", "expire_at": -1}"#,
        ] {
            assert!(read_ok(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_header_may_say_that_the_client_is_a_superuser() {
        let mut headers = HeaderMap::new();
        headers.insert("X-Superuser", "1".parse().expect("a value"));
        let answer = read(StatusCode::OK, &headers, b"allow");
        assert_eq!(answer, Ok(Answer::Allow(superuser())));
        headers.insert("X-Superuser", "false".parse().expect("a value"));
        let answer = read(StatusCode::OK, &headers, b"allow");
        assert_eq!(answer, Ok(Answer::Allow(Allowed::default())));
    }

    #[test]
    fn the_status_takes_precedence_over_the_body() {
        let read = |status| {
            let status = StatusCode::from_u16(status).expect("a status");
            read(status, &HeaderMap::new(), b"allow")
        };
        assert_eq!(read(401), Ok(Answer::Deny(Denial::BadCredentials)));
        assert_eq!(read(404), Ok(Answer::Deny(Denial::BadCredentials)));
        assert_eq!(read(403), Ok(Answer::Deny(Denial::NotAuthorized)));
        for status in [302, 408, 429, 500, 503] {
            assert!(read(status).is_err(), "{status}");
        }
    }

    #[test]
    fn the_body_wins_over_the_header() {
        let mut headers = HeaderMap::new();
        headers.insert("X-Superuser", "true".parse().expect("a value"));
        for (body, expected) in [
            (r#"{"result": "allow", "superuser": false}"#, false),
            (r#"{"result": "allow", "superuser": true}"#, true),
            (r#"{"result": "allow", "superuser": null}"#, true),
            (r#"{"result": "allow"}"#, true),
        ] {
            let answer = read(StatusCode::OK, &headers, body.as_bytes());
            let Ok(Answer::Allow(allowed)) = answer else {
                panic!("{answer:?}");
            };
            assert_eq!(allowed.superuser, expected, "{body}");
        }
    }

    #[test]
    fn in_rmqtt_mode_free_text_admits_but_other_json_and_refusals_do_not() {
        let read = |status, body: &str| {
            let status = StatusCode::from_u16(status).expect("a status");
            RMQTT.read(status, &HeaderMap::new(), body.as_bytes(), &credentials())
        };
        let allow = || Ok(Answer::Allow(Allowed::default()));
        for (status, body) in [(200, ""), (200, "ok"), (200, "allow"), (204, "")] {
            assert_eq!(read(status, body), allow(), "{status} {body}");
        }
        assert_eq!(read(200, "deny"), Ok(Answer::Deny(Denial::BadCredentials)));
        for status in [401, 403, 404] {
            assert_eq!(read(status, ""), Ok(Answer::Declined), "{status}");
        }
        assert_matches!(read(500, ""), Ok(Answer::Broken(_)));
        assert!(read(302, "").is_err());
        for body in ["{}", r#"{"result":"denied"}"#, "[]", "Denied", "false"] {
            assert!(read(200, body).is_err(), "{body}");
        }
        let json = HeaderMap::from_iter([(
            CONTENT_TYPE,
            HeaderValue::from_static("Application/JSON; charset=utf-8"),
        )]);
        for body in ["", "0", "true", "\"ok\"", r#"{"result":"ok"}"#] {
            assert!(
                RMQTT
                    .read(StatusCode::OK, &json, body.as_bytes(), &credentials())
                    .is_err(),
                "{body}"
            );
        }
    }
}
