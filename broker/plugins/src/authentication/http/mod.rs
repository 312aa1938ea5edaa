//! `rmqtt-auth-http`: authenticates clients against the operator's HTTP server.
//!
//! Requests run on the node's main runtime, at most [`REQUESTS_MAX`] at once; the shard only awaits the result.
//! `http_timeout` covers the wait for a permit and the whole request. The wait may take half of it.
//!
//! The response carries the client's access rules in `acl`. There is no request per message, so a slow server cannot
//! stall connected clients.
//!
//! The server decides on all clients, including anonymous ones and those with a certificate. The `answer` module
//! describes the responses.

mod answer;
mod emqx;
mod health;
mod request;
#[cfg(test)]
mod tests;

use crate::loader::http_client::without_values;
use answer::{Allowed, Answer, AnswerParser};
use futures::future::BoxFuture;
use health::Health;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{
    AUTHENTICATION_TIME_MAX, AccessRules, AnonymousClients, Authenticator, Credentials, Decision,
    Denial, Extensions, Grant, IgnoredSettings, LoginKind, Mistake, Plugin, Prepared, Principal,
    file,
};
use request::{Asker, RequestSettings};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::{runtime::Handle, sync::Semaphore, time::timeout};

/// Maximum number of requests in flight. Further clients wait for a permit.
const REQUESTS_MAX: usize = 128;
/// A longer response counts as an error.
const ANSWER_BYTES_MAX: usize = 64 << 10;

pub(crate) struct AuthHttp {
    pub compatibility: Compatibility,
    pub anonymous: AnonymousClients,
}

const IGNORED: [IgnoredSettings; 3] = [
    IgnoredSettings {
        names: &["priority", "break_if_allow"],
        instead: "plugins that know clients are asked in the order of their names",
    },
    IgnoredSettings {
        names: &["http_retry"],
        instead: "the server is asked once, and deny_if_error decides if it does not answer",
    },
    IgnoredSettings {
        names: &["http_super_req"],
        instead: "the setting makes no client a superuser; return \"superuser\" in the answer to http_auth_req",
    },
];

/// The broker for which the server was written.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Dialect {
    Rmqtt,
    Emqx5,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
struct File {
    dialect: Dialect,
    http_timeout: String,
    http_headers: BTreeMap<String, String>,
    disconnect_if_pub_rejected: Option<bool>,
    disconnect_if_expiry: Option<bool>,
    deny_if_error: bool,
    fall_through: bool,
    allow_any_text: Option<bool>,
    tls_ca: Option<PathBuf>,
    http_auth_req: Option<RequestSettings>,
    http_acl_req: Option<toml::Value>,
}

impl Default for File {
    fn default() -> Self {
        Self {
            dialect: Dialect::Rmqtt,
            http_timeout: "5s".into(),
            http_headers: BTreeMap::new(),
            disconnect_if_pub_rejected: None,
            disconnect_if_expiry: None,
            deny_if_error: true,
            fall_through: false,
            allow_any_text: None,
            tls_ca: None,
            http_auth_req: None,
            http_acl_req: None,
        }
    }
}

impl File {
    fn check(&self) -> Result<(), Mistake> {
        if self.http_acl_req.is_some() {
            return Err(Mistake::new(
                "http_acl_req",
                "this server is not asked about each message, so what it denies would be allowed: put its rules \
                 into rmqtt-acl.toml, or as \"acl\" into the answer to http_auth_req, and take this setting out",
            ));
        }
        Ok(())
    }

    /// A server for EMQX relies on its `expire_at`.
    fn disconnects_expired(&self) -> bool {
        self.disconnect_if_expiry
            .unwrap_or(self.dialect == Dialect::Emqx5)
    }

    /// EMQX only drops a denied message.
    fn disconnects_publishers(&self) -> bool {
        self.disconnect_if_pub_rejected
            .unwrap_or(self.dialect != Dialect::Emqx5)
    }

    fn allows_any_text(&self, compatibility: Compatibility) -> bool {
        self.dialect == Dialect::Rmqtt
            && self
                .allow_any_text
                .unwrap_or(compatibility == Compatibility::Rmqtt)
    }

    fn timeout(&self) -> Result<Duration, Mistake> {
        let wrong = |problem: String| Mistake::new("http_timeout", problem);
        let timeout = file::duration(&self.http_timeout).map_err(wrong)?;
        match timeout.is_zero() {
            true => Err(wrong("out of range: at least 1ms".into())),
            false => Ok(timeout.min(AUTHENTICATION_TIME_MAX)),
        }
    }

    fn inquiry(&self, compatibility: Compatibility) -> Result<Inquiry, Mistake> {
        self.check()?;
        let timeout = self.timeout()?;
        let request = self.http_auth_req.as_ref();
        let missing = || Mistake::new("url", "it is missing").within("http_auth_req");
        let request = request.ok_or_else(missing)?;
        Ok(Inquiry {
            asker: Asker::new(
                request,
                &self.http_headers,
                self.tls_ca.as_deref(),
                timeout,
                self.dialect,
            )?,
            turns: Semaphore::new(REQUESTS_MAX),
            timeout,
            without_answer: if self.deny_if_error {
                WithoutAnswer::Deny
            } else {
                WithoutAnswer::Pass
            },
            disconnects_expired: self.disconnects_expired(),
            disconnects_publishers: self.disconnects_publishers(),
            falls_through: self.fall_through,
            reader: AnswerParser {
                compatibility,
                dialect: self.dialect,
                allows_any_text: self.allows_any_text(compatibility),
            },
            has_passed_anonymous: AtomicBool::new(false),
            health: Health::new(request.server_name()),
        })
    }

    fn shown(&self, compatibility: Compatibility) -> Value {
        json!({
            "dialect": self.dialect,
            "http_timeout": self.http_timeout,
            "http_headers": without_values(&self.http_headers),
            "disconnect_if_pub_rejected": self.disconnects_publishers(),
            "disconnect_if_expiry": self.disconnects_expired(),
            "deny_if_error": self.deny_if_error,
            "fall_through": self.fall_through,
            "allow_any_text": self.allows_any_text(compatibility),
            "tls_ca": self.tls_ca,
            "http_auth_req": self.http_auth_req.as_ref().map(RequestSettings::shown),
        })
    }
}

struct PreparedHttp {
    verifier: Arc<Verifier>,
    config: Value,
    differences: Vec<String>,
}

impl AuthHttp {
    /// Lists the ways in which RMQTT treats the configured server differently.
    fn differences(&self, text: &str, dialect: Dialect) -> Vec<String> {
        if self.compatibility == Compatibility::Rmqtt || dialect == Dialect::Emqx5 {
            return Vec::new();
        }
        let render = |what: &str| Mistake::new("http_auth_req", what).render(text);
        let mut differences = vec![render(
            "only the answer allow accepts a client, and 4xx refuses it; RMQTT accepts it with each 2xx answer but deny \
             and ignore, and takes 4xx and 5xx for ignore",
        )];
        if self.anonymous == AnonymousClients::Allowed {
            differences.push(render(
                "the server is asked about clients without a user name, too, and may refuse them; RMQTT accepts them \
                 without asking while mqtt.allow_anonymous is true",
            ));
        }
        differences
    }
}

impl Plugin for AuthHttp {
    fn name(&self) -> &'static str {
        "rmqtt-auth-http"
    }

    fn description(&self) -> &'static str {
        "Authenticates clients by an HTTP server, which can also return access rules"
    }

    fn ignored_settings(&self) -> &'static [IgnoredSettings] {
        &IGNORED
    }

    fn prepare(&self, text: &str) -> Result<Box<dyn Prepared>, String> {
        let settings: File = file::parse_without(&IGNORED, text)?;
        let inquiry = settings.inquiry(self.compatibility);
        let inquiry = inquiry.map_err(|mistake| mistake.render(text))?;
        // Plugins are prepared on the node's main runtime, at the start and by the HTTP API alike.
        let runtime = Handle::try_current().map_err(|error| error.to_string())?;
        let verifier = Verifier {
            inquiry: Arc::new(inquiry),
            runtime,
        };
        Ok(Box::new(PreparedHttp {
            verifier: Arc::new(verifier),
            config: settings.shown(self.compatibility),
            differences: self.differences(text, settings.dialect),
        }))
    }
}

impl Prepared for PreparedHttp {
    fn config(&self) -> Value {
        self.config.clone()
    }

    fn differences(&self) -> Vec<String> {
        self.differences.clone()
    }

    fn trouble(&self) -> Option<String> {
        self.verifier.inquiry.health.trouble()
    }

    fn remarks(&self) -> Vec<String> {
        let timeout = self.config["http_timeout"].as_str().map(file::duration);
        let is_cut = matches!(timeout, Some(Ok(timeout)) if timeout > AUTHENTICATION_TIME_MAX);
        let remark = || "http_timeout: a client waits for at most 10s".to_owned();
        is_cut.then(remark).into_iter().collect()
    }

    fn extend(&self, extensions: &mut Extensions) {
        extensions.authenticators.push(self.verifier.clone());
    }
}

/// How to treat a client when the server gives no valid response.
#[derive(Clone, Copy)]
enum WithoutAnswer {
    Deny,
    Pass,
}

struct Inquiry {
    asker: Asker,
    turns: Semaphore,
    timeout: Duration,
    without_answer: WithoutAnswer,
    disconnects_expired: bool,
    disconnects_publishers: bool,
    /// Whether a declined client is left to the rules and the default.
    falls_through: bool,
    reader: AnswerParser,
    /// Whether the server has left a client without a user name to the rules and the default.
    has_passed_anonymous: AtomicBool,
    health: Health,
}

/// The authenticator that shards call. It spawns each request on the main runtime.
struct Verifier {
    inquiry: Arc<Inquiry>,
    runtime: Handle,
}

impl Authenticator for Verifier {
    fn may_pass_on(&self, _: &Principal<'_>) -> bool {
        self.inquiry.may_pass_on()
    }

    fn may_refuse_all_anonymous(&self) -> bool {
        matches!(self.inquiry.without_answer, WithoutAnswer::Deny)
            && !self.inquiry.has_passed_anonymous.load(Ordering::Relaxed)
    }

    fn leniency(&self) -> Option<&'static str> {
        self.inquiry.reader.allows_any_text.then_some(
            "rmqtt-auth-http takes an empty or unknown text with status 2xx for allow, unless its type is JSON, as RMQTT does. If the server \
             always says allow, set allow_any_text = false",
        )
    }

    fn decide(&self, credentials: Arc<Credentials>) -> BoxFuture<'static, Decision> {
        let inquiry = self.inquiry.clone();
        let asking = async move { inquiry.decide(&credentials).await };
        let asked = self.runtime.spawn(asking);
        // The task fails only when the node stops.
        Box::pin(async { asked.await.unwrap_or(Decision::Deny(Denial::Unavailable)) })
    }
}

impl Inquiry {
    /// EMQX admits no client that its authenticators leave undecided.
    fn may_pass_on(&self) -> bool {
        self.reader.dialect != Dialect::Emqx5 || self.falls_through
    }

    async fn decide(&self, about: &Credentials) -> Decision {
        let deadline = tokio::time::Instant::now() + self.timeout;
        // Leave at least half of the timeout for the request itself.
        let Ok(Ok(_turn)) = timeout(self.timeout / 2, self.turns.acquire()).await else {
            // Deny regardless of deny_if_error: otherwise clients could bypass the login by flooding the queue.
            self.health
                .failed("more clients wait for its answers than it gives");
            return Decision::Deny(Denial::Unavailable);
        };
        let answer = tokio::time::timeout_at(deadline, self.ask(about)).await;
        match answer.unwrap_or_else(|_| Err("no answer within http_timeout".into())) {
            Ok(answer) => {
                if !matches!(answer, Answer::Broken(_)) {
                    self.health.answered();
                }
                let decision = self.decision(answer, SystemTime::now());
                if about.login_kind == LoginKind::Anonymous && matches!(decision, Decision::Pass) {
                    self.has_passed_anonymous.store(true, Ordering::Relaxed);
                }
                decision
            }
            Err(problem) => self.without_answer(&problem),
        }
    }

    async fn ask(&self, about: &Credentials) -> Result<Answer, String> {
        // The URL may contain secrets.
        let render = |error: reqwest::Error| format!("{:?}", error.without_url());
        let mut response = self.asker.request(about).send().await.map_err(render)?;
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(render)? {
            if body.len() + piece.len() > ANSWER_BYTES_MAX {
                return Err(format!("its answer has more than {ANSWER_BYTES_MAX} bytes"));
            }
            body.extend_from_slice(&piece);
        }
        let (status, headers) = (response.status(), response.headers());
        self.reader.read(status, headers, &body, about)
    }

    fn without_answer(&self, problem: &str) -> Decision {
        self.health.failed(problem);
        match self.without_answer {
            WithoutAnswer::Deny => Decision::Deny(Denial::Unavailable),
            WithoutAnswer::Pass if self.may_pass_on() => Decision::Unanswered,
            WithoutAnswer::Pass => Decision::NeedsSecret(Denial::Unavailable),
        }
    }

    fn decision(&self, answer: Answer, now: SystemTime) -> Decision {
        match answer {
            Answer::Ignore => Decision::Pass,
            Answer::Declined if self.falls_through => Decision::Pass,
            Answer::Declined if !self.may_pass_on() => Decision::NeedsSecret(Denial::NotAuthorized),
            Answer::Declined => Decision::Declined(Denial::NotAuthorized),
            Answer::Broken(problem) => match self.without_answer(&problem) {
                Decision::Deny(denial) => Decision::Declined(denial),
                tolerated => tolerated,
            },
            Answer::Deny(denial) => Decision::Deny(denial),
            Answer::Allow(allowed) => {
                let expiry = allowed.expire_at.filter(|_| self.disconnects_expired);
                if expiry.is_some_and(|expiry| expiry <= now) {
                    return Decision::Deny(Denial::BadCredentials);
                }
                Decision::Admit(self.grant(allowed, expiry))
            }
        }
    }

    fn grant(&self, allowed: Allowed, until: Option<SystemTime>) -> Grant {
        let rules = allowed.rules.map(|rules| AccessRules {
            rules,
            disconnects_publishers: self.disconnects_publishers,
            ..AccessRules::default()
        });
        Grant {
            superuser: allowed.superuser,
            rules: rules.map(Arc::new),
            until,
            stamp: None,
        }
    }
}
