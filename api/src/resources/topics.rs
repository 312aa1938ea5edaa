//! Topic names and filters in requests, by MQTT's rules.

use raftmq_api_types::Code;
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_mqtt::topic::{SharedFilter, TopicError, validate_filter, validate_name};

use crate::error::ApiError;

/// A valid topic name, or 400.
pub(super) fn topic_name(topic: &str) -> Result<&str, ApiError> {
    validate_name(topic)
        .map(|()| topic)
        .map_err(|e| invalid("topic name", topic, &e))
}

/// A valid topic filter, split from its share group, or 400.
pub(super) fn topic_filter(filter: &str) -> Result<SharedFilter<'_>, ApiError> {
    SharedFilter::parse(filter).map_err(|e| invalid("topic filter", filter, &e))
}

/// A valid topic filter, or 400. No share group is split off, because retained messages have none.
pub(super) fn plain_filter(filter: &str) -> Result<&str, ApiError> {
    validate_filter(filter)
        .map(|()| filter)
        .map_err(|e| invalid("topic filter", filter, &e))
}

/// The topics to observe for a filter as a subscriber writes it, or 400. No message has `$share/GROUP/` or a similar prefix
/// in its topic, so the observer would see nothing.
pub(super) fn observed_filter(filter: &str) -> Result<String, ApiError> {
    topic_filter(filter).map(|parsed| parsed.filter.to_owned())
}

fn invalid(what: &str, text: &str, error: &TopicError) -> ApiError {
    let shown = shortened(text, Keep::Chars(100), "");
    // curl and browsers cut a URL at `#`.
    let hint = if text.is_empty() {
        ". In a URL, write # as %23"
    } else {
        ""
    };
    ApiError::new(
        Code::InvalidTopic,
        format!("'{shown}' is not a valid {what}: {error}{hint}"),
    )
}

/// `topic` as it is, followed by the trimmed parts of `topics`, without repeats; 400 if there is no topic.
pub(super) fn united(topic: Option<&str>, topics: Option<&str>) -> Result<Vec<String>, ApiError> {
    let several = topics.into_iter().flat_map(|topics| topics.split(','));
    let mut seen = std::collections::HashSet::new();
    let all = topic
        .into_iter()
        .chain(several.map(str::trim))
        .filter(|topic| !topic.is_empty());
    let united: Vec<String> = all
        .filter(|topic| seen.insert(*topic))
        .map(str::to_owned)
        .collect();
    if united.is_empty() {
        let message =
            "Name at least one topic in 'topic' or, with commas between them, in 'topics'.";
        return Err(ApiError::new(Code::MissingTopic, message));
    }
    Ok(united)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_parts_of_topics_are_trimmed() {
        assert_eq!(
            united(Some(" a "), Some("b, a ,,c,b")).unwrap(),
            [" a ", "b", "a", "c"]
        );
        assert_eq!(united(Some("a,b"), None).unwrap(), ["a,b"]);
        assert_eq!(united(None, Some("x")).unwrap(), ["x"]);
    }

    #[test]
    fn a_request_without_a_topic_is_refused() {
        for (topic, topics) in [(None, None), (Some(""), None), (None, Some(" , ,"))] {
            assert_eq!(united(topic, topics).unwrap_err().code, "missing_topic");
        }
    }
}
