//! Asks about a PUBLISH or a filter with `http_acl_req`. `docs/internals/access-requests.md` has the table of the responses.
//!
//! RMQTT and EMQX go on to their next rules after 408, 429 and 5xx. Here these are an outage in every dialect,
//! except for 500 with `acl_ignore_status_500`.

use super::{
    Dialect, File,
    answer::{AnswerParser, REFUSALS, content_type, is_free_text, is_refusal, spoken},
    emqx,
    endpoint::{Endpoint, Response, on_runtime},
    go_auth,
    health::Subject,
    placeholders::Facts,
    request::Purpose,
    settings::FOR_EVER,
};
use futures::future::BoxFuture;
use raftmq_plugin_api::{
    Access, AccessRequest, AccessServer, AskedClient, Mistake, Outage, ServerAnswer, ServerVerdict,
};
use reqwest::{RequestBuilder, StatusCode};
use std::{sync::Arc, time::Duration};
use tokio::runtime::Handle;

/// The access server that shards call. It spawns each request on the main runtime.
pub(super) struct Authorizer {
    checks: Arc<Checks>,
    runtime: Handle,
    disconnects_publishers: bool,
    grace_time: Duration,
}

struct Checks {
    topics: Endpoint,
    superusers: Option<Endpoint>,
    reader: AnswerParser,
    cache_time: Duration,
    ignores_500: bool,
}

/// The requests for one question. Only go-auth has more than the first.
struct Requests {
    subject: Subject,
    /// `None` denies the question.
    first: Option<RequestBuilder>,
    receiving: Option<RequestBuilder>,
    superuser: Option<RequestBuilder>,
    /// Whether `X-Cache` counts.
    reads_cache_header: bool,
}

impl Authorizer {
    /// `None` without `http_acl_req`.
    pub fn new(
        file: &File,
        reader: AnswerParser,
        runtime: &Handle,
    ) -> Result<Option<Authorizer>, Mistake> {
        let Some(request) = &file.http_acl_req else {
            return Ok(None);
        };
        let superusers = file
            .superuser_request()?
            .map(|request| Endpoint::new(file, &request, Purpose::Superuser));
        let checks = Checks {
            topics: Endpoint::new(file, request, Purpose::Access)?,
            superusers: superusers.transpose()?,
            reader,
            cache_time: file.cache_time()?,
            ignores_500: file.acl_ignore_status_500,
        };
        Ok(Some(Authorizer {
            checks: Arc::new(checks),
            runtime: runtime.clone(),
            disconnects_publishers: file.disconnects_publishers(),
            grace_time: file.grace_time()?,
        }))
    }

    pub fn trouble(&self) -> Option<String> {
        let of_superusers = || self.checks.superusers.as_ref()?.health.trouble();
        self.checks.topics.health.trouble().or_else(of_superusers)
    }
}

impl AccessServer for Authorizer {
    fn ask(
        &self,
        client: &AskedClient,
        request: &AccessRequest<'_>,
    ) -> BoxFuture<'static, Result<ServerAnswer, Outage>> {
        let checks = self.checks.clone();
        let facts = Facts::of_access(client, *request);
        let asker = &checks.topics.asker;
        let kind = (checks.reader.dialect, request.access);
        let requests = Requests {
            subject: Subject {
                client_id: client.credentials.client_id.clone(),
                topic: request.access.topic().to_owned(),
            },
            first: asker.request(&facts),
            receiving: match kind {
                (Dialect::GoAuth, Access::Subscribe(filter)) => {
                    asker.request_with(&facts, &go_auth::about_receiving(&facts, filter))
                }
                _ => None,
            },
            superuser: checks
                .superusers
                .as_ref()
                .and_then(|endpoint| endpoint.asker.request(&facts)),
            reads_cache_header: matches!(kind, (Dialect::Rmqtt, Access::Publish(_))),
        };
        let asked = on_runtime(&self.runtime, async move { checks.answer(requests).await });
        Box::pin(async { asked.await.unwrap_or(Err(Outage::Strict)) })
    }

    fn name(&self) -> &str {
        &self.checks.topics.health.server
    }

    fn disconnects_publishers(&self) -> bool {
        self.disconnects_publishers
    }

    fn grace_time(&self) -> Duration {
        self.grace_time
    }
}

impl Checks {
    async fn answer(&self, requests: Requests) -> Result<ServerAnswer, Outage> {
        let subject = &requests.subject;
        let response = match requests.first {
            Some(request) => Some(self.topics.send(request, Some(subject)).await?),
            None => None,
        };
        let of_header = response.as_ref().filter(|_| requests.reads_cache_header);
        let mut answer = ServerAnswer {
            verdict: ServerVerdict::Deny,
            cache_time: of_header
                .and_then(time_in_header)
                .unwrap_or(self.cache_time),
        };
        if let Some(response) = &response {
            self.read_about_topic(response, subject, &mut answer)?;
        }
        if let (ServerVerdict::Allow, Some(request)) = (answer.verdict, requests.receiving) {
            let response = self.topics.send(request, Some(subject)).await?;
            self.read_about_topic(&response, subject, &mut answer)?;
        }
        // Most requests are allowed, so asking for a superuser last saves a request. Its failure must not lift a denial.
        if let (ServerVerdict::Deny, Some(request), Some(endpoint)) =
            (answer.verdict, requests.superuser, &self.superusers)
        {
            let response = endpoint.send(request, Some(subject)).await;
            let verdict = response.and_then(|response| self.read(endpoint, &response, subject));
            answer.verdict = verdict.or(Err(Outage::Strict))?;
        }
        Ok(answer)
    }

    /// An ignored 500 is still reported, and is not cached. go-auth has no answer that leaves a topic to a default, so
    /// there only a matching rule can allow it.
    fn read_about_topic(
        &self,
        response: &Response,
        subject: &Subject,
        answer: &mut ServerAnswer,
    ) -> Result<(), Outage> {
        match self.read(&self.topics, response, subject) {
            Err(_) if self.ignores_500 && response.status == StatusCode::INTERNAL_SERVER_ERROR => {
                answer.cache_time = Duration::ZERO;
                answer.verdict = match self.reader.dialect {
                    Dialect::GoAuth => ServerVerdict::Declined,
                    Dialect::Rmqtt | Dialect::Emqx5 => ServerVerdict::Ignore,
                };
            }
            verdict => answer.verdict = verdict?,
        }
        Ok(())
    }

    fn read(
        &self,
        endpoint: &Endpoint,
        response: &Response,
        subject: &Subject,
    ) -> Result<ServerVerdict, Outage> {
        let verdict = self
            .verdict(response)
            .map_err(|problem| endpoint.failed(&problem, Some(subject)))?;
        endpoint.health.answered(Some(subject));
        // Most clients are no superusers, so that endpoint may well refuse all.
        if std::ptr::eq(endpoint, &self.topics) {
            endpoint
                .health
                .note_status(response.status, &subject.client_id);
        }
        Ok(verdict)
    }

    fn verdict(&self, response: &Response) -> Result<ServerVerdict, String> {
        let Response {
            status,
            headers,
            body,
        } = response;
        Ok(match self.reader.dialect {
            Dialect::GoAuth if self.reader.response_mode.is_yes(*status, body)? => {
                ServerVerdict::Allow
            }
            Dialect::GoAuth => ServerVerdict::Deny,
            _ if is_refusal(*status) => ServerVerdict::Declined,
            _ if !status.is_success() => return Err(format!("it answers {status}")),
            Dialect::Emqx5 => emqx::verdict(response),
            Dialect::Rmqtt => match &*spoken(headers, body)?.result.trim().to_ascii_lowercase() {
                "allow" => ServerVerdict::Allow,
                "deny" => ServerVerdict::Deny,
                "ignore" => ServerVerdict::Ignore,
                word if self.reader.allows_any_text && is_free_text(headers, body, word) => {
                    ServerVerdict::Allow
                }
                word if REFUSALS.contains(&word) && !content_type(headers).contains("json") => {
                    ServerVerdict::Deny
                }
                _ => return Err("it says neither allow nor deny nor ignore".into()),
            },
        })
    }
}

/// `X-Cache` has milliseconds. A negative number stands for the rest of the connection.
fn time_in_header(response: &Response) -> Option<Duration> {
    let ms: i64 = response
        .headers
        .get("x-cache")?
        .to_str()
        .ok()?
        .trim()
        .parse()
        .ok()?;
    Some(
        u64::try_from(ms)
            .map_or(FOR_EVER, Duration::from_millis)
            .min(FOR_EVER),
    )
}
