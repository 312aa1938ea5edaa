//! Finds, checks and creates the durable pull consumer of a connector.

mod opening;

pub(super) use opening::Opened;

use crate::link::Link;
use crate::settings::{own_name, text};
use async_nats::jetstream::ErrorCode;
use raftmq_connector_api::{Definition, Failure};
use serde_json::{Value, json};
use std::time::Duration;

/// After a takeover, the new runner waits this long for the messages of the old one. A slower commit does no harm: the
/// server repeats a message only in a pull, and the next pull comes behind the commit.
const ACK_WAIT: Duration = Duration::from_secs(1);
/// Leaves room for the pulls of several runners that have died.
const ACK_PENDING_MAX: u64 = 10_000;

/// The low bits of a short bookmark have the sequence number.
const SEQUENCE_BITS: u32 = 48;

/// The settings that name a consumer.
pub(super) struct Durable {
    stream: Option<String>,
    subject: Option<String>,
    name: String,
    deliver_policy: &'static str,
}

/// A consumer that exists.
pub(super) struct Consumer {
    pub stream: String,
    pub name: String,
    /// The key of its bookmark. With another name, subject or start, an operator asks for a new beginning.
    pub key: String,
    /// Marks its short bookmarks. Those of another server, stream or subject mean nothing here.
    tag: u16,
}

/// The state of a consumer, as its server shows it.
pub(super) struct State {
    /// The number of its latest delivery. Repeats count, too.
    pub delivered: u64,
    /// The number of delivered messages without an acknowledgement.
    pub outstanding: usize,
    /// Some outstanding messages were delivered more than once.
    pub has_repeats: bool,
    /// The sequence number in the stream up to which all messages are acknowledged.
    pub ack_floor: u64,
    /// The highest sequence number in the stream that was delivered.
    pub last_delivered: u64,
    /// The number of messages that were never delivered.
    pub waiting: u64,
    pub ack_wait: Duration,
    /// The most messages of one pull.
    pub pull_max: usize,
    config: Value,
}

impl State {
    /// The sequence number behind the acknowledged messages.
    pub(super) fn next(&self) -> i64 {
        let last = match self.outstanding {
            0 => self.last_delivered,
            _ => self.ack_floor,
        };
        last.cast_signed().saturating_add(1)
    }

    /// The subjects that the consumer reads.
    pub(super) fn filters(&self) -> Vec<String> {
        let several = self.config["filter_subjects"]
            .as_array()
            .into_iter()
            .flatten();
        let named = several
            .chain([&self.config["filter_subject"]])
            .filter_map(Value::as_str);
        let filters = Vec::from_iter(named.filter(|filter| !filter.is_empty()).map(str::to_owned));
        if filters.is_empty() {
            vec![">".into()]
        } else {
            filters
        }
    }
}

impl Durable {
    pub(super) fn read(definition: &Definition) -> Result<Self, String> {
        for setting in ["stream", "consumer"] {
            let is_wrong =
                |it: char| it.is_whitespace() || it.is_control() || ".*>/\\".contains(it);
            if text(definition, setting)
                .is_some_and(|name| name.contains(is_wrong) || name.len() > 255)
            {
                return Err(format!(
                    "{setting}: a name has at most 255 bytes, no spaces, and none of . * > / \\"
                ));
            }
        }
        let owned = |name| text(definition, name).map(str::to_owned);
        let durable = Self {
            stream: owned("stream"),
            subject: owned("subject"),
            name: owned("consumer").unwrap_or_else(|| own_name(definition)),
            deliver_policy: match definition.choice("start", &["latest", "earliest"])? {
                Some("earliest") => "all",
                _ => "new",
            },
        };
        match (&durable.stream, &durable.subject) {
            (None, None) => {
                Err("an inbound NATS connector needs the setting subject or stream".into())
            }
            _ => Ok(durable),
        }
    }

    /// `config` says where the consumer begins.
    async fn create(
        &self,
        link: &mut Link,
        consumer: &Consumer,
        mut config: Value,
    ) -> Result<(), Failure> {
        let Consumer { stream, name, .. } = consumer;
        config["durable_name"] = json!(name);
        config["filter_subject"] = json!(self.subject.as_deref().unwrap_or(""));
        config["ack_policy"] = json!("explicit");
        config["ack_wait"] = json!(ACK_WAIT.as_nanos() as u64);
        config["max_ack_pending"] = json!(ACK_PENDING_MAX);
        let mut request = json!({"stream_name": stream, "config": config});
        let subject = format!("CONSUMER.DURABLE.CREATE.{stream}.{name}");
        let mut created = link.ask(&subject, &request).await?;
        if created
            .as_ref()
            .is_err_and(|error| error.error_code() == ErrorCode::CONSUMER_MAX_PENDING_ACK_EXCESS)
        {
            // With 0, the consumer gets the limit of its server, account or stream.
            request["config"]["max_ack_pending"] = json!(0);
            created = link.ask(&subject, &request).await?;
        }
        created.map_err(|error| link.refusal(&format!("to create the consumer {name}"), &error))?;
        tracing::info!(stream, consumer = name, "created a consumer in NATS");
        Ok(())
    }

    async fn find(&self, link: &mut Link) -> Result<(Consumer, Option<State>), Failure> {
        let (stream, name) = (self.find_stream(link).await?, self.name.clone());
        let identity = json!([
            link.name,
            link.api,
            stream,
            name,
            self.subject,
            self.deliver_policy
        ]);
        let tag = crc32fast::hash(identity.to_string().as_bytes()) as u16 | 1;
        let subject = self.subject.as_deref().unwrap_or(">");
        let key = format!("{stream} {name} {subject} {}", self.deliver_policy);
        let consumer = Consumer {
            stream,
            name,
            key,
            tag,
        };
        let state = consumer.state(link).await?;
        if let Some(flaw) = state.as_ref().and_then(|state| self.flaw_of(&state.config)) {
            let Consumer { stream, name, .. } = consumer;
            return Err(Failure::Misconfigured(format!(
                "the consumer {name} of the stream {stream} {flaw}; delete it, or name another in the setting consumer"
            )));
        }
        Ok((consumer, state))
    }

    async fn find_stream(&self, link: &mut Link) -> Result<String, Failure> {
        if let Some(stream) = &self.stream {
            return Ok(stream.clone());
        }
        let subject = self.subject.as_deref().unwrap_or(">");
        let why = match link.streams_of(subject).await?.as_deref() {
            Some([]) => return Err(link.no_stream(subject)),
            Some([stream]) => return Ok(stream.clone()),
            Some(several) => format!(
                "the streams {} have the subject {subject}",
                several.join(", ")
            ),
            None => "the user may not list the streams".into(),
        };
        Err(Failure::Misconfigured(format!(
            "{why}; name one in the setting stream"
        )))
    }

    fn flaw_of(&self, config: &Value) -> Option<String> {
        let filter = config["filter_subject"].as_str().unwrap_or("");
        Some(if config["deliver_subject"].is_string() {
            "is no pull consumer".into()
        } else if config["ack_policy"] != "explicit" {
            "needs the ack_policy explicit".into()
        } else if config["max_deliver"].as_i64() > Some(0) || config["backoff"].is_array() {
            "has max_deliver or backoff, so it could drop messages or change their order".into()
        } else if self
            .subject
            .as_deref()
            .is_some_and(|subject| subject != filter)
        {
            format!("has another filter subject, {filter:?}")
        } else {
            return None;
        })
    }
}

impl Consumer {
    /// The short bookmark for the sequence number of the next message.
    pub(super) fn short_bookmark(&self, next: u64) -> u64 {
        u64::from(self.tag) << SEQUENCE_BITS | next
    }

    fn place_of(&self, bookmark: u64) -> Option<u64> {
        let next = bookmark % (1 << SEQUENCE_BITS);
        (self.short_bookmark(next) == bookmark).then_some(next)
    }

    pub(super) async fn existing_state(&self, link: &mut Link) -> Result<State, Failure> {
        let deleted = || Failure::Unavailable(format!("the consumer {} was deleted", self.name));
        self.state(link).await?.ok_or_else(deleted)
    }

    /// `None`: the stream has no such consumer.
    pub(super) async fn state(&self, link: &mut Link) -> Result<Option<State>, Failure> {
        let Self { stream, name, .. } = self;
        let info = match link
            .ask(&format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null)
            .await?
        {
            Ok(info) => info,
            Err(error) if error.error_code() == ErrorCode::CONSUMER_NOT_FOUND => return Ok(None),
            Err(error) => {
                return Err(link.refusal(
                    &format!("the consumer {name} of the stream {stream}"),
                    &error,
                ));
            }
        };
        // The server leaves out a number that is 0, and writes -1 for no limit.
        let number = |path: &str| info.pointer(path).and_then(Value::as_u64).unwrap_or(0);
        let limits = [
            number("/config/max_ack_pending"),
            number("/config/max_batch"),
        ];
        Ok(Some(State {
            delivered: number("/delivered/consumer_seq"),
            outstanding: number("/num_ack_pending") as usize,
            has_repeats: number("/num_redelivered") > 0,
            ack_floor: number("/ack_floor/stream_seq"),
            last_delivered: number("/delivered/stream_seq"),
            waiting: number("/num_pending"),
            ack_wait: Duration::from_nanos(number("/config/ack_wait")),
            pull_max: limits
                .into_iter()
                .filter(|limit| *limit > 0)
                .fold(ACK_PENDING_MAX, u64::min) as usize,
            config: info["config"].clone(),
        }))
    }
}
