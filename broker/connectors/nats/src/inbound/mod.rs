//! Messages from NATS to the broker.

mod consumer;
mod durable;
mod subscription;
mod translation;
mod unreadable;

use crate::link::Link;
use crate::settings::text;
use crate::subject;
use consumer::ConsumerSource;
use durable::Durable;
use raftmq_connector_api::{Definition, Failure, Setup, Source};
use std::time::Duration;
use subscription::Subscription;
use translation::Translation;

/// How long a read waits for its first message.
const READ_WAIT: Duration = Duration::from_secs(1);
/// A read ends at this size, or earlier on a node with little room.
const READ_BYTES_MAX: usize = 4 << 20;

fn read_bytes(link: &Link) -> usize {
    link.room.batch_bytes().clamp(1, READ_BYTES_MAX)
}

enum Reading {
    Durable(Durable),
    Plain {
        subject: String,
        queue_group: Option<String>,
    },
}

/// The checked settings of an inbound connector.
pub(crate) struct Inbound {
    reading: Reading,
    translation: Translation,
}

impl Inbound {
    pub(crate) fn read(definition: &Definition) -> Result<Self, String> {
        for name in ["subject", "queue_group"] {
            let checked = text(definition, name).map_or(Ok(()), subject::check);
            checked.map_err(|mistake| format!("{name}: {mistake}"))?;
        }
        let owned = |name| text(definition, name).map(str::to_owned);
        let refuse = |names: &[&str], needed: &str| match names
            .iter()
            .find(|name| text(definition, name).is_some())
        {
            Some(name) => Err(format!("{name} needs jetstream={needed}")),
            None => Ok(()),
        };
        let reading = if definition.choice("jetstream", &["true", "false"])? == Some("false") {
            refuse(&["stream", "consumer", "start"], "true")?;
            Reading::Plain {
                subject: owned("subject")
                    .ok_or("a plain subscription needs the setting subject")?,
                queue_group: owned("queue_group"),
            }
        } else {
            refuse(&["queue_group"], "false")?;
            Reading::Durable(Durable::read(definition)?)
        };
        Ok(Self {
            reading,
            translation: Translation::read(definition)?,
        })
    }

    pub(crate) async fn probe(&self, mut link: Link) -> Result<Vec<String>, Failure> {
        match &self.reading {
            Reading::Durable(durable) => durable.probe(&mut link).await,
            Reading::Plain { subject, .. } => {
                // In the queue group, the test would take messages from the connector.
                let _subscriber = subscription::subscribe(&mut link, subject, None).await?;
                Ok(vec![
                    "a plain subscription loses the messages that come while it is not connected"
                        .into(),
                ])
            }
        }
    }

    pub(crate) async fn open(
        self,
        mut link: Link,
        setup: &Setup,
    ) -> Result<Box<dyn Source>, Failure> {
        Ok(match self.reading {
            Reading::Durable(durable) => {
                let consumer = durable.open(&mut link, setup).await?;
                Box::new(ConsumerSource::new(link, consumer, self.translation).await?)
            }
            Reading::Plain {
                subject,
                queue_group,
            } => {
                let subscriber = subscription::subscribe(&mut link, &subject, queue_group).await?;
                Box::new(Subscription::new(link, subscriber, self.translation))
            }
        })
    }
}
