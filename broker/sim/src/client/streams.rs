//! A client's subscription to the stream, and the properties of its deliveries.

use super::{Client, Link};
use crate::{
    fleet::{Session, Topics, Work},
    history::{History, Place, Start},
    machine::{JUMP_MS, now_ms, unix_ms_at},
    streams::NAME,
};
use rand::RngExt;
use rumqttc::v5::mqttbytes::v5::{Publish, SubscribeProperties};

impl Client {
    /// The filter and the properties of a SUBSCRIBE that reads the stream.
    pub(super) fn stream_subscription(
        &mut self,
        link: &Link,
        history: &mut History,
    ) -> (String, Option<SubscribeProperties>) {
        let last = history
            .of(self.index)
            .deliveries
            .last()
            .and_then(|it| it.place);
        let start = match (self.dice.random_range(0..8), last) {
            _ if self.role.is_durable_reader() => Start::Earliest,
            (0, _) => Start::Latest,
            (1, _) => {
                let jump_ms = history.jumped_at_ms.map_or(0, |_| JUMP_MS);
                Start::UnixMs(unix_ms_at(now_ms()) + jump_ms - self.dice.random_range(0..3000))
            }
            (2, _) | (_, None) => Start::Earliest,
            (_, Some(last)) => Start::Sequence(last.sequence + 1),
        };
        self.connection(link, history).start = Some(start);
        tracing::debug!("{} starts at {start:?}", self.role.name);
        let start = match start {
            Start::Earliest => "earliest".to_owned(),
            Start::Latest => "latest".to_owned(),
            Start::Sequence(sequence) => sequence.to_string(),
            Start::UnixMs(at_ms) => format!("{at_ms}000"),
        };
        let (group, topics) = match self.role.work {
            Work::StreamJob => ("$share/clerks/", ""),
            Work::Stream(Topics::Values) => ("", "/fleet/value/+"),
            _ => ("", ""),
        };
        // A second filter would be a second subscription of a persistent session.
        let is_in_filter = match self.role.session {
            Session::Persistent => self.index.is_multiple_of(2),
            Session::Ordinary => self.dice.random(),
        };
        if is_in_filter {
            return (format!("{group}$stream/{NAME}@{start}{topics}"), None);
        }
        let properties = SubscribeProperties {
            id: None,
            user_properties: vec![("stream-offset".to_owned(), start)],
        };
        (format!("{group}$stream/{NAME}{topics}"), Some(properties))
    }
}

/// `None` for a delivery that does not come from a stream.
pub(super) fn place_of(publish: &Publish) -> Option<Place> {
    let properties = &publish.properties.as_ref()?.user_properties;
    let number = |name: &str| {
        let (_, value) = properties.iter().find(|(key, _)| key == name)?;
        value.parse::<u64>().ok()
    };
    Some(Place {
        sequence: number("stream-sequence")?,
        gap: number("stream-gap").unwrap_or(0),
    })
}
