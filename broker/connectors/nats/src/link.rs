//! One connection to NATS. A loss of the connection, or a refusal by the server, ends the call that waits.

use crate::servers::{Servers, answer_time};
use async_nats::jetstream::{self, response::Response};
use async_nats::{
    Client, ConnectErrorKind, Event, Message, RequestErrorKind, ServerError, Subscriber,
};
use futures::StreamExt;
use raftmq_connector_api::{Carryover, Failure, Room, Setup};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::mpsc;

/// Further failures are dropped until a caller takes these. It is below the 128 events that the library buffers.
pub(crate) const FAILURES_MAX: usize = 120;
/// Stands before the quoted subject in the refusal of a message.
const FORBIDDEN: &str = "Permissions Violation for Publish to ";
/// No valid subject, because `>` is not its last token. The server answers a subscription to it with an error, and keeps
/// the connection open.
const BARRIER: &str = "_INBOX.>.raftmq";
/// The text of that error in the NATS protocol.
const INVALID_SUBJECT: &str = "Invalid Subject";
const STREAM_NAMES: &str = "STREAM.NAMES";

pub(crate) struct Link {
    pub client: Client,
    /// The servers, for errors.
    pub name: String,
    /// Counts the messages of subscriptions that were dropped for lack of room.
    pub dropped: Arc<AtomicU64>,
    pub room: Room,
    pub carryover: Carryover,
    /// The beginning of the subjects of JetStream's requests.
    pub api: String,
    pub answer_time: std::time::Duration,
    reports: mpsc::Receiver<Report>,
}

/// An event of the connection.
enum Report {
    Failed(Failure),
    /// The server has refused the subscription to [`BARRIER`].
    Barrier,
}

/// A subscription for answers. Each request gets a subject of its own, with a number.
pub(crate) struct Inbox {
    pub answers: Subscriber,
    prefix: String,
    /// The number of the next request.
    pub next: u64,
}

impl Inbox {
    pub(crate) fn new_subject(&mut self) -> String {
        self.next += 1;
        format!("{}{}", self.prefix, self.next - 1)
    }

    pub(crate) fn number_of(&self, answer: &Message) -> Option<u64> {
        answer.subject.strip_prefix(&self.prefix)?.parse().ok()
    }
}

impl Link {
    pub(crate) async fn open(setup: &Setup) -> Result<Self, Failure> {
        let servers = Servers::read(&setup.definition).map_err(Failure::Misconfigured)?;
        let (name, dropped) = (servers.name(), Arc::new(AtomicU64::new(0)));
        let (sender, reports) = mpsc::channel(FAILURES_MAX);
        let (server, counter) = (name.clone(), dropped.clone());
        let options = servers.options(setup)?.event_callback(move |event| {
            if let Event::SlowConsumer(_) = event {
                counter.fetch_add(1, Relaxed);
            } else if let Some(report) = report_of(&server, event) {
                let _ = sender.try_send(report);
            }
            async {}
        });
        let connected = Box::pin(options.connect(servers.addresses)).await;
        let client = connected.map_err(|error| match error.kind() {
            ConnectErrorKind::AuthorizationViolation => {
                Failure::Misconfigured(format!("{name} refuses the login: {error}"))
            }
            ConnectErrorKind::Authentication => {
                Failure::Misconfigured("the secret nkey is not the seed of an NKey".into())
            }
            ConnectErrorKind::Tls => {
                Failure::Misconfigured(format!("TLS with {name} failed: {error}"))
            }
            _ => Failure::of_connection(&name, &error),
        })?;
        Ok(Self {
            client,
            name,
            dropped,
            room: setup.room.clone(),
            carryover: setup.carryover.clone(),
            api: servers.api,
            answer_time: answer_time(setup),
            reports,
        })
    }

    /// Awaits `work`, unless the connection fails first.
    pub(crate) async fn guard<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Failure> {
        tokio::select! {
            biased;
            report = self.reports.recv() => Err(match report {
                Some(Report::Failed(failure)) => failure,
                // Only an unusable link has a barrier that nobody awaits.
                Some(Report::Barrier) | None => lost(&self.name),
            }),
            result = work => Ok(result),
        }
    }

    /// The next message of a subscription.
    pub(crate) async fn receive(&mut self, messages: &mut Subscriber) -> Result<Message, Failure> {
        let message = self.guard(messages.next()).await?;
        message.ok_or_else(|| lost(&self.name))
    }

    /// Sorts an error of the library. It has checked nothing that the connector has not checked before.
    pub(crate) fn broken(&self, error: &(dyn std::error::Error + 'static)) -> Failure {
        Failure::of_connection(&self.name, error)
    }

    pub(crate) async fn inbox(&self) -> Result<Inbox, Failure> {
        let prefix = format!("{}.", self.client.new_inbox());
        let answers = self.client.subscribe(format!("{prefix}*")).await;
        Ok(Inbox {
            answers: answers.map_err(|error| self.broken(&error))?,
            prefix,
            next: 0,
        })
    }

    /// Returns when the server has handled all earlier packets, and has refused none.
    pub(crate) async fn round_trip(&mut self) -> Result<(), Failure> {
        let first = self.refusals().await?.into_iter().next();
        first.map_or(Ok(()), |why| Err(Failure::Misconfigured(why)))
    }

    /// Returns the refusals of all earlier packets, in their order. With [`FAILURES_MAX`] of them, further ones may be
    /// lost or come late, and the link is unusable.
    ///
    /// The library passes the server's errors through a task of their own, so any message can overtake a refusal. Only
    /// another error keeps its place behind them. So this provokes one, and waits for it.
    pub(crate) async fn refusals(&mut self) -> Result<Vec<String>, Failure> {
        let barrier = self.client.subscribe(BARRIER).await;
        let _barrier = barrier.map_err(|error| self.broken(&error))?;
        let mut refusals = Vec::new();
        while refusals.len() < FAILURES_MAX {
            match self.reports.recv().await.ok_or_else(|| lost(&self.name))? {
                Report::Barrier => break,
                Report::Failed(Failure::Misconfigured(why)) => refusals.push(why),
                Report::Failed(failure) => return Err(failure),
            }
        }
        Ok(refusals)
    }

    /// Sends a request to JetStream, at a subject below its API. Returns its answer, or its refusal.
    pub(crate) async fn ask(
        &mut self,
        subject: &str,
        body: &Value,
    ) -> Result<Result<Value, jetstream::Error>, Failure> {
        let (client, subject) = (self.client.clone(), format!("{}.{subject}", self.api));
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let answer = match self
            .guard(client.request(subject.clone(), body.into()))
            .await?
        {
            Ok(answer) => answer,
            Err(error) if error.kind() == RequestErrorKind::NoResponders => {
                let name = &self.name;
                return Err(
                    match (self.api.as_str(), self.client.server_info().jetstream) {
                        ("$JS.API", true) => Failure::Unavailable(format!(
                            "JetStream of {name} does not answer at present"
                        )),
                        ("$JS.API", false) => {
                            Failure::Misconfigured(format!("{name} does not run JetStream"))
                        }
                        _ => Failure::Misconfigured(format!(
                            "{name} reaches no JetStream in that domain"
                        )),
                    },
                );
            }
            Err(error) => return Err(self.broken(&error)),
        };
        match serde_json::from_slice(&answer.payload) {
            Ok(Response::Ok(value)) => Ok(Ok(value)),
            Ok(Response::Err { error }) => Ok(Err(error)),
            Err(error) => Err(Failure::Unavailable(format!(
                "{} answers {subject} wrongly: {error}",
                self.name
            ))),
        }
    }

    /// Sorts a refusal of JetStream that concerns no single message.
    pub(crate) fn refusal(&self, what: &str, error: &jetstream::Error) -> Failure {
        let text = format!("{} refuses {what}: {error}", self.name);
        let is_disabled =
            error.error_code() == jetstream::ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT;
        match error.code() {
            409 | 429 | 503 if !is_disabled => Failure::Unavailable(text),
            _ => Failure::Misconfigured(text),
        }
    }

    /// The streams that have some of these subjects. `None`: the user may not ask.
    pub(crate) async fn streams_of(
        &mut self,
        subjects: &str,
    ) -> Result<Option<Vec<String>>, Failure> {
        let answer = match self.ask(STREAM_NAMES, &json!({"subject": subjects})).await {
            Err(Failure::Misconfigured(why)) if why.contains(STREAM_NAMES) => return Ok(None),
            other => other?.map_err(|error| self.refusal("the list of streams", &error))?,
        };
        let names = answer["streams"].as_array().into_iter().flatten();
        Ok(Some(
            names.filter_map(Value::as_str).map(str::to_owned).collect(),
        ))
    }

    pub(crate) fn no_stream(&self, subjects: &str) -> Failure {
        Failure::Misconfigured(format!(
            "{} has no JetStream stream for the subject {subjects}",
            self.name
        ))
    }
}

/// The subject that a refusal of the server names.
pub(crate) fn forbidden_subject(refusal: &str) -> Option<String> {
    serde_json::from_str(refusal.split_once(FORBIDDEN)?.1).ok()
}

fn lost(server: &str) -> Failure {
    Failure::Unavailable(format!("the connection to {server} was lost"))
}

fn report_of(server: &str, event: Event) -> Option<Report> {
    Some(Report::Failed(match event {
        Event::Disconnected | Event::Closed => lost(server),
        // For a user who may not subscribe to the barrier, the error is a violation that names it.
        Event::ServerError(ServerError::Other(text))
            if text == INVALID_SUBJECT
                || text.ends_with(&format!("Subscription to \"{BARRIER}\"")) =>
        {
            return Some(Report::Barrier);
        }
        Event::ServerError(ServerError::Other(text))
            if text.starts_with("Permissions Violation") =>
        {
            Failure::Misconfigured(format!("{server} reports: {text}"))
        }
        Event::ServerError(error) => Failure::Unavailable(format!("{server} reports: {error}")),
        _ => return None,
    }))
}
