//! The connector from the broker RaftMQ to an HTTP server.
//!
//! Each batch is one POST of JSON, and only one request is under way at a time. So the server gets the messages at
//! least once and in order.

mod answer;
mod body;
mod endpoint;
mod settings;

use endpoint::Endpoint;
use futures::future::BoxFuture;
use raftmq_connector_api::{
    Batch, Definition, Direction, Failure, Message, Opened, Preview, Setting, Setup, Sink, Target,
    preview_of,
};
use settings::Settings;

/// The target of URLs that begin with `http://` or `https://`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Http;

impl Target for Http {
    fn schemes(&self) -> &'static [&'static str] {
        &["http", "https"]
    }

    fn settings(&self, direction: Direction) -> Option<&'static [Setting]> {
        (direction == Direction::Out).then_some(settings::ALL)
    }

    fn check(&self, definition: &Definition) -> Result<(), String> {
        Settings::read(definition).map(drop)
    }

    fn preview(
        &self,
        definition: &Definition,
        message: &Message<'_>,
    ) -> Result<Vec<Preview>, String> {
        let object = body::Object::new(message, Settings::read(definition)?.payload);
        Ok(vec![preview_of(&object)?])
    }

    fn probe<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        Box::pin(async {
            let endpoint = Endpoint::new(setup)?;
            let mut remarks = Vec::from_iter(endpoint.warning());
            match endpoint.post(&[]).await {
                Err(Failure::BadMessage { reason, .. }) => remarks.push(format!(
                    "the server is there, but refused the test's empty batch; if it refuses all batches so, the messages \
                     wait: {reason}"
                )),
                other => other?,
            }
            Ok(remarks)
        })
    }

    fn open_sink<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Opened, Failure>> {
        Box::pin(async {
            Ok(Opened {
                sink: Box::new(Endpoint::new(setup)?),
                position: None,
            })
        })
    }
}

impl Sink for Endpoint {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            match batch.messages {
                [] => Ok(()),
                messages => self.post(messages).await,
            }
        })
    }

    fn memory_for(&self, messages: &[Message<'_>]) -> usize {
        body::bytes_max(messages)
    }
}
