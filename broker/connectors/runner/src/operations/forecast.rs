//! The unsent messages that a new definition would drop or skip.

use super::{ConnectorError, Connectors};
use crate::stored::{Connector, limits_of};
use raftmq_connector_api::{Definition, Message};
use raftmq_engine::streams::{Change, StreamMessage};
use raftmq_mqtt::topic;

/// Whether `new` can pass over a topic of a named stream that `old` sends. No filter means all topics.
fn has_narrower_filters(old: &Definition, new: &Definition) -> bool {
    if new.stream.is_none() || new.topics.is_empty() {
        return false;
    }
    let is_covered = |filter: &String| new.topics.iter().any(|own| topic::covers(own, filter));
    old.topics.is_empty() || !old.topics.iter().all(is_covered)
}

impl Connectors {
    /// The number of unsent messages that a connector would lose with this checked definition.
    ///
    /// # Errors
    /// [`ConnectorError`].
    pub async fn forecast(&self, new: &Definition) -> Result<u64, ConnectorError> {
        let (stored, _) = self.find(&new.name).await?;
        let old = Connector::read(&stored).map_err(ConnectorError::Conflict)?;
        let Some(stream) = old.stream else {
            return Ok(0);
        };
        let mut lost = 0;
        if new.stream.is_none() {
            let change = Change::Limits(stream, limits_of(new));
            lost += self.engine.forecast(change).await?;
        }
        let by_mapping = self.target(new)?.skips_more(&old.definition, new);
        if by_mapping.is_none() && !has_narrower_filters(&old.definition, new) {
            return Ok(lost);
        }
        let planned = Connector::with(new.clone(), &stored);
        let skips = |stored: &StreamMessage<'_>| {
            let topic = stored.publication.topic;
            let message = Message {
                sequence: stored.sequence,
                at_ms: stored.at_ms,
                user: stored.user,
                publication: stored.publication,
                ..Message::sample(topic, &[])
            };
            let is_left_out = || by_mapping.as_ref().is_some_and(|skips| skips(&message));
            old.sends(topic) && (!planned.sends(topic) || is_left_out())
        };
        let change = Change::ConnectorSkips(stream, old.id, &skips);
        Ok(lost + self.engine.forecast(change).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_that_leaves_out_topics_of_a_named_stream_is_narrower() {
        let reading = |stream: Option<&str>, topics: &[&str]| Definition {
            stream: stream.map(str::to_owned),
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            ..Definition::default()
        };
        let cases: [(&[&str], &[&str], bool); 5] = [
            (&["a/b", "c"], &["c", "a/#"], false),
            (&["a/b"], &[], false),
            (&["a/#"], &["a/b"], true),
            (&["a", "b"], &["a"], true),
            (&[], &["a"], true),
        ];
        for (old, new, expected) in cases {
            let is_narrower =
                has_narrower_filters(&reading(Some("s"), old), &reading(Some("s"), new));
            assert_eq!(is_narrower, expected, "{old:?} to {new:?}");
            assert!(!has_narrower_filters(
                &reading(None, old),
                &reading(None, new)
            ));
        }
    }
}
