//! The connectors between the broker RaftMQ and NATS.
//!
//! | module | concern |
//! | --- | --- |
//! | `settings` | the names of the settings |
//! | `servers` | addresses, TLS and login |
//! | `link` | one connection, and the requests of JetStream |
//! | `subject` | the rules for subjects |
//! | `outbound` | from the broker to a JetStream stream, or to plain subscribers |
//! | `inbound` | from a durable consumer or a plain subscription to the broker |

mod inbound;
mod link;
mod outbound;
mod servers;
mod settings;
mod subject;
#[cfg(test)]
mod tests;

use futures::future::BoxFuture;
use inbound::Inbound;
use link::Link;
use outbound::Outbound;
use raftmq_connector_api::{
    Definition, Direction, Failure, Message, Opened, Preview, Setting, Setup, Source, Target,
    preview_of,
};
use servers::Servers;

/// The target of URLs that begin with `nats://` or `tls://`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Nats;

impl Target for Nats {
    fn schemes(&self) -> &'static [&'static str] {
        &["nats", "tls"]
    }

    fn settings(&self, direction: Direction) -> Option<&'static [Setting]> {
        Some(match direction {
            Direction::Out => settings::OUTBOUND.as_slice(),
            Direction::In => settings::INBOUND.as_slice(),
        })
    }

    fn check(&self, definition: &Definition) -> Result<(), String> {
        if definition.mapping.is_some() {
            return Err("a NATS connector has no mapping".into());
        }
        Servers::read(definition)?;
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
        let record = Outbound::read(definition)?.form.record(message)?;
        Ok(vec![preview_of(&record.shown())?])
    }

    fn probe<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        Box::pin(async {
            let (definition, link) = (&setup.definition, Link::open(setup).await?);
            match definition.direction {
                Direction::Out => {
                    let outbound = Outbound::read(definition).map_err(Failure::Misconfigured)?;
                    outbound.probe(link).await
                }
                Direction::In => {
                    let inbound = Inbound::read(definition).map_err(Failure::Misconfigured)?;
                    inbound.probe(link).await
                }
            }
        })
    }

    fn open_sink<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Opened, Failure>> {
        Box::pin(async {
            let outbound = Outbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
            Ok(Opened {
                sink: outbound.open(Link::open(setup).await?).await?,
                position: None,
            })
        })
    }

    fn open_source<'a>(
        &'a self,
        setup: &'a Setup,
    ) -> BoxFuture<'a, Result<Box<dyn Source>, Failure>> {
        Box::pin(async {
            let inbound = Inbound::read(&setup.definition).map_err(Failure::Misconfigured)?;
            inbound.open(Link::open(setup).await?, setup).await
        })
    }
}
