//! Messages from the broker to NATS.

mod record;
mod stream;

use crate::link::{FAILURES_MAX, Link, forbidden_subject};
use async_nats::HeaderMap;
use bytes::Bytes;
use futures::future::BoxFuture;
use raftmq_connector_api::{Batch, Definition, Failure, Sink};
use record::Form;
use stream::{Order, StreamSink};

/// Whether a JetStream stream has to acknowledge each message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JetStream {
    Required,
    IfThereIsAStream,
    Unused,
}

/// The receivers of the subjects, as the server shows them.
enum Receivers {
    Streams(Vec<String>),
    /// The user may not list the streams.
    Unknown,
    /// The list lacks the streams of other accounts and domains, so only an acknowledgement can tell. With the failure
    /// for the case that there is none.
    Unlisted(Failure),
    Subscribers,
}

/// The checked settings of an outbound connector.
pub(crate) struct Outbound {
    pub form: Form,
    jetstream: JetStream,
    order: Order,
}

impl Outbound {
    pub(crate) fn read(definition: &Definition) -> Result<Self, String> {
        Ok(Self {
            form: Form::read(definition)?,
            jetstream: match definition.choice("jetstream", &["true", "false", "auto"])? {
                Some("false") => JetStream::Unused,
                Some("auto") => JetStream::IfThereIsAStream,
                _ => JetStream::Required,
            },
            order: match definition.choice("order", &["stream", "subject"])? {
                Some("subject") => Order::OfEachSubject,
                _ => Order::OfAll,
            },
        })
    }

    async fn receivers(&self, link: &mut Link) -> Result<Receivers, Failure> {
        if self.jetstream == JetStream::Unused {
            return Ok(Receivers::Subscribers);
        }
        let (pattern, is_optional) = (
            &self.form.subjects.pattern,
            self.jetstream != JetStream::Required,
        );
        match link.streams_of(pattern).await {
            Ok(None) => Ok(Receivers::Unknown),
            Ok(Some(names)) if !names.is_empty() => Ok(Receivers::Streams(names)),
            Ok(Some(_)) if is_optional => Ok(Receivers::Subscribers),
            Ok(Some(_)) => Ok(Receivers::Unlisted(link.no_stream(pattern))),
            Err(Failure::Misconfigured(_))
                if is_optional && !link.client.server_info().jetstream =>
            {
                Ok(Receivers::Subscribers)
            }
            Err(failure @ Failure::Misconfigured(_)) => Ok(Receivers::Unlisted(failure)),
            Err(failure) => Err(failure),
        }
    }

    /// Whether a stream answers at one of the subjects. It refuses the message, which expects another stream.
    async fn is_answered(&self, link: &mut Link) -> Result<bool, Failure> {
        let (client, mut headers) = (link.client.clone(), HeaderMap::new());
        headers.insert("Nats-Expected-Stream", "raftmq test");
        let subject = self
            .form
            .subjects
            .pattern
            .replace(['*', '>'], "raftmq-test");
        let answer = link
            .guard(client.request_with_headers(subject, headers, Bytes::new()))
            .await?;
        Ok(answer.is_ok())
    }

    pub(crate) async fn probe(&self, mut link: Link) -> Result<Vec<String>, Failure> {
        Ok(vec![match self.receivers(&mut link).await? {
            Receivers::Streams(names) => {
                format!("the messages go to the stream {}", names.join(", "))
            }
            Receivers::Unknown => {
                "the user may not list the streams, so the stream was not checked".into()
            }
            Receivers::Unlisted(failure) => match self.is_answered(&mut link).await? {
                true => "the messages go to a stream of another account or domain".into(),
                false => return Err(failure),
            },
            Receivers::Subscribers => {
                // Without this permission, each batch would write an error into the server's log.
                let _inbox = link.inbox().await?;
                link.round_trip().await?;
                "without a stream, only connected subscribers get a message".into()
            }
        }])
    }

    pub(crate) async fn open(self, mut link: Link) -> Result<Box<dyn Sink>, Failure> {
        let receivers = self.receivers(&mut link).await?;
        let form = self.form;
        Ok(match receivers {
            Receivers::Subscribers => Box::new(PlainSink { link, form }),
            _ => {
                let inbox = link.inbox().await?;
                Box::new(StreamSink::new(link, inbox, form, self.order))
            }
        })
    }
}

/// Publishes without JetStream. A batch is written when the server has read it.
struct PlainSink {
    link: Link,
    form: Form,
}

impl Sink for PlainSink {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let client = &self.link.client;
            let records = self.form.records(batch.messages, client.max_payload())?;
            let mut sent = Vec::new();
            for (index, record) in records.into_iter().enumerate() {
                let sequence = batch.messages[index].sequence;
                if self.link.carryover.lock().confirmed.contains(&sequence) {
                    continue;
                }
                let headers = record.header_map();
                sent.push((index, record.subject.clone()));
                let published = client
                    .publish_with_headers(record.subject, headers, record.payload)
                    .await;
                published.map_err(|error| self.link.broken(&error))?;
            }
            let refusals = self.link.refusals().await?;
            let Some(reason) = refusals.first().cloned() else {
                return Ok(());
            };
            let forbidden: Option<Vec<_>> =
                refusals.iter().map(|why| forbidden_subject(why)).collect();
            let Some(forbidden) = forbidden else {
                return Err(Failure::Misconfigured(reason));
            };
            // The server has passed all other messages on, as far as its refusals are complete.
            let confirmed = &mut self.link.carryover.lock().confirmed;
            let mut refused = Vec::new();
            for (index, subject) in sent {
                if forbidden.contains(&subject) {
                    refused.push(index);
                } else if refused.len() < FAILURES_MAX {
                    confirmed.insert(batch.messages[index].sequence);
                }
            }
            let index = refused.first().copied();
            Err(match index.is_some() && refusals.len() < FAILURES_MAX {
                true => Failure::BadMessage { index, reason },
                false => Failure::Misconfigured(reason),
            })
        })
    }
}
