//! The connectors between the broker RaftMQ and Kafka: at least once, and in order for each key.
//!
//! | module | concern |
//! | --- | --- |
//! | `settings` | the names of the settings, and their values |
//! | `cluster` | addresses, TLS and SASL; the connection |
//! | `failure` | sorts the errors of the client library |
//! | `outbound`, `topics`, `sink` | the record for a message; the topics that exist; writing records in order |
//! | `inbound`, `source` | the message for a record; reading records and committing offsets |
//! | `producer` | the library's producer, and Kafka's quotas |
//! | `probe` | the test of a new connector |

mod cluster;
mod failure;
mod inbound;
mod outbound;
mod probe;
mod producer;
mod settings;
mod sink;
mod source;
#[cfg(test)]
mod tests;
mod throttle;
mod topics;

use cluster::Cluster;
use futures::future::BoxFuture;
use inbound::Inbound;
use outbound::Outbound;
use raftmq_connector_api::{
    Definition, Direction, Failure, Message, Opened, Preview, Setting, Setup, Source, Target,
    preview_of,
};

/// The target for URLs such as `kafka://host:9092/topic`. The scheme `kafkas` adds TLS.
#[derive(Clone, Copy, Debug, Default)]
pub struct Kafka;

impl Target for Kafka {
    fn schemes(&self) -> &'static [&'static str] {
        &["kafka", "kafkas"]
    }

    fn settings(&self, direction: Direction) -> Option<&'static [Setting]> {
        Some(match direction {
            Direction::Out => &settings::OUTBOUND[..],
            Direction::In => &settings::INBOUND[..],
        })
    }

    fn check(&self, definition: &Definition) -> Result<(), String> {
        if definition.mapping.is_some() {
            return Err("Kafka has no tables, and takes no mapping".into());
        }
        Cluster::read(definition)?;
        match definition.direction {
            Direction::Out => Outbound::read(definition).map(drop),
            Direction::In => Inbound::read(definition).map(drop),
        }
    }

    fn preview(
        &self,
        definition: &Definition,
        message: &Message<'_>,
    ) -> Result<Vec<Preview>, String> {
        let record = Outbound::read(definition)?.record(message)?;
        Ok(vec![preview_of(&outbound::shown(&record))?])
    }

    fn probe<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        Box::pin(probe::run(setup))
    }

    fn open_sink<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Opened, Failure>> {
        Box::pin(sink::open(setup))
    }

    fn open_source<'a>(
        &'a self,
        setup: &'a Setup,
    ) -> BoxFuture<'a, Result<Box<dyn Source>, Failure>> {
        Box::pin(async { Ok(Box::new(source::KafkaSource::open(setup).await?) as Box<dyn Source>) })
    }
}
