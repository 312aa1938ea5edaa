//! Authenticates a client with `http_auth_req`.
//!
//! The server decides on all clients, including anonymous ones and those with a certificate. Only go-auth needs a user
//! name and a password for its request.

use super::{
    Dialect, File,
    answer::{Allowed, Answer, AnswerParser, is_refusal},
    endpoint::{Endpoint, on_runtime},
    placeholders::{EmptyAttributes, Facts, check_prefix},
    request::Purpose,
};
use futures::future::BoxFuture;
use raftmq_plugin_api::{
    AccessRules, Authenticator, Credentials, Decision, Denial, Grant, LoginKind, Mistake, Outage,
};
use raftmq_telemetry::log_limit::LogLimit;
use reqwest::StatusCode;
use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};
use tokio::runtime::Handle;

static UNFIT_PREFIXES: LogLimit = LogLimit::new(10);

struct Inquiry {
    endpoint: Endpoint,
    topic_prefix: String,
    empty_attributes: EmptyAttributes,
    disconnects_expired: bool,
    disconnects_publishers: bool,
    /// Whether a declined client is left to the rules and the default.
    falls_through: bool,
    reader: AnswerParser,
}

/// The authenticator that shards call. It spawns each request on the main runtime.
pub(super) struct Verifier {
    inquiry: Arc<Inquiry>,
    runtime: Handle,
}

impl Verifier {
    /// `None` without `http_auth_req`.
    pub fn new(
        file: &File,
        reader: AnswerParser,
        runtime: &Handle,
    ) -> Result<Option<Verifier>, Mistake> {
        let Some(request) = &file.http_auth_req else {
            return Ok(None);
        };
        check_prefix(&file.topic_prefix)
            .map_err(|problem| Mistake::new("topic_prefix", problem))?;
        let inquiry = Inquiry {
            endpoint: Endpoint::new(file, request, Purpose::Login)?,
            topic_prefix: file.topic_prefix.clone(),
            empty_attributes: file.empty_attributes(),
            disconnects_expired: file.disconnects_expired(),
            disconnects_publishers: file.disconnects_publishers(),
            falls_through: file.fall_through,
            reader,
        };
        Ok(Some(Verifier {
            inquiry: Arc::new(inquiry),
            runtime: runtime.clone(),
        }))
    }

    pub fn trouble(&self) -> Option<String> {
        self.inquiry.endpoint.health.trouble()
    }
}

impl Authenticator for Verifier {
    fn leniency(&self) -> Option<&'static str> {
        self.inquiry.reader.allows_any_text.then_some(
            "rmqtt-auth-http takes an empty or unknown text with status 2xx for allow, unless its type is JSON, as RMQTT does. If the server \
             always says allow, set allow_any_text = false",
        )
    }

    fn decide(&self, credentials: Arc<Credentials>) -> BoxFuture<'static, Decision> {
        let inquiry = self.inquiry.clone();
        let asking = async move { inquiry.decide(&credentials).await };
        let asked = on_runtime(&self.runtime, asking);
        Box::pin(async { asked.await.unwrap_or(Decision::Deny(Denial::Unavailable)) })
    }
}

/// Keeps the server's status in a refusal.
fn with_status(decision: Decision, status: StatusCode) -> Decision {
    let by_status = |denial| Denial::ByStatus {
        status: status.as_u16(),
        is_known: denial == Denial::NotAuthorized,
    };
    match decision {
        Decision::Declined(denial) => Decision::Declined(by_status(denial)),
        Decision::NeedsSecret(denial) => Decision::NeedsSecret(by_status(denial)),
        Decision::Deny(denial) => Decision::Deny(by_status(denial)),
        Decision::Pass | Decision::Unanswered | Decision::Admit(_) => decision,
    }
}

impl Inquiry {
    /// EMQX and go-auth admit no client that their authenticators leave undecided.
    fn may_pass_on(&self) -> bool {
        self.reader.dialect == Dialect::Rmqtt || self.falls_through
    }

    async fn decide(&self, about: &Credentials) -> Decision {
        match self.ask(about).await {
            Ok((answer, None)) => self.decision(answer, about),
            Ok((answer, Some(status))) => with_status(self.decision(answer, about), status),
            Err(outage) => self.without_answer(outage),
        }
    }

    /// Also returns the status with which the server has refused, if it has.
    async fn ask(&self, about: &Credentials) -> Result<(Answer, Option<StatusCode>), Outage> {
        match (self.reader.dialect, about.login_kind, &about.password) {
            (Dialect::GoAuth, LoginKind::Certified, _) => return Ok((Answer::Ignore, None)),
            (Dialect::GoAuth, LoginKind::Anonymous, _) | (Dialect::GoAuth, _, None) => {
                return Ok((Answer::Declined, None));
            }
            _ => {}
        }
        let Some(request) = self.endpoint.asker.request(&Facts::of_login(about)) else {
            return Ok((Answer::Deny(Denial::BadCredentials), None));
        };
        let response = self.endpoint.send(request, None).await?;
        let answer = self
            .reader
            .read(response.status, &response.headers, &response.body, about);
        let answer = answer.map_err(|problem| self.endpoint.failed(&problem, None))?;
        if !matches!(answer, Answer::Broken(_)) {
            self.endpoint.health.answered(None);
        }
        self.endpoint
            .health
            .note_status(response.status, &about.client_id);
        Ok((
            answer,
            is_refusal(response.status).then_some(response.status),
        ))
    }

    fn without_answer(&self, outage: Outage) -> Decision {
        match outage {
            Outage::Strict => Decision::Deny(Denial::Unavailable),
            Outage::Tolerated if self.may_pass_on() => Decision::Unanswered,
            Outage::Tolerated => Decision::NeedsSecret(Denial::Unavailable),
        }
    }

    fn decision(&self, answer: Answer, about: &Credentials) -> Decision {
        match answer {
            Answer::Ignore => Decision::Pass,
            Answer::Declined if self.falls_through => Decision::Pass,
            Answer::Declined if !self.may_pass_on() => Decision::NeedsSecret(Denial::NotAuthorized),
            Answer::Declined => Decision::Declined(Denial::NotAuthorized),
            Answer::Broken(problem) => {
                match self.without_answer(self.endpoint.failed(&problem, None)) {
                    Decision::Deny(denial) => Decision::Declined(denial),
                    tolerated => tolerated,
                }
            }
            Answer::Deny(denial) => Decision::Deny(denial),
            Answer::Allow(allowed) => self
                .grant(allowed, about)
                .map_or_else(Decision::Deny, Decision::Admit),
        }
    }

    fn grant(&self, allowed: Allowed, about: &Credentials) -> Result<Grant, Denial> {
        let until = allowed.expire_at.filter(|_| self.disconnects_expired);
        if until.is_some_and(|expiry| expiry <= SystemTime::now()) {
            return Err(Denial::BadCredentials);
        }
        let facts = Facts {
            attributes: Some(&allowed.attributes),
            ..Facts::of_login(about)
        };
        let Some(topic_prefix) = facts.prefix(&self.topic_prefix, self.empty_attributes) else {
            if let Some(left_out) = UNFIT_PREFIXES.admit(Instant::now()) {
                tracing::warn!(
                    client_id = about.client_id,
                    left_out,
                    "a client was refused: a value for topic_prefix is missing, or does not fit into a topic. An empty \
                     attribute needs allow_empty_attributes = true"
                );
            }
            return Err(Denial::NotAuthorized);
        };
        let rules = allowed.rules.map(|rules| AccessRules {
            rules,
            disconnects_publishers: self.disconnects_publishers,
            ..AccessRules::default()
        });
        Ok(Grant {
            superuser: allowed.superuser,
            rules: rules.map(Arc::new),
            until,
            stamp: None,
            topic_prefix,
            attributes: allowed.attributes,
        })
    }
}
