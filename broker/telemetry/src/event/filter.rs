//! Selects the events for a listener. The node where an event happens applies the filter, so only matches are sent.

use raftmq_mqtt::topic;

use super::{Event, EventKind, EventName};

/// An event matches if it meets all given conditions. The default matches every event outside of traces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventFilter {
    /// Only events of this client, and the steps of its messages.
    pub client_id: Option<String>,
    /// Only events whose topic matches this topic filter. A subscribed topic filter is treated as a topic name: `a/#`
    /// matches subscriptions to `a/b`, `a/+` and `a/#`.
    pub topic: Option<String>,
    /// Only events of these kinds; `None`: [`EventName::ALL`].
    pub names: Option<Vec<EventName>>,
}

impl EventFilter {
    /// Whether the event matches.
    pub fn wants(&self, event: &Event) -> bool {
        let publisher = match &event.kind {
            EventKind::Traced(step) => step.publisher.as_deref(),
            _ => None,
        };
        let names = self.names.as_deref().unwrap_or(&EventName::ALL);
        names.contains(&event.kind.name())
            && self.concerns(
                [Some(&*event.client.client_id), publisher],
                event.kind.topic(),
            )
    }

    /// Whether one of the clients, and the topic, meet the conditions.
    pub fn concerns(&self, clients: [Option<&str>; 2], topic: Option<&str>) -> bool {
        let has_topic = |wanted: &str| topic.is_some_and(|it| topic::matches(wanted, it));
        let client_id = self.client_id.as_deref();
        (client_id.is_none() || clients.contains(&client_id))
            && self.topic.as_deref().is_none_or(has_topic)
    }

    /// Whether the filter asks for the steps of a trace.
    pub fn is_trace(&self) -> bool {
        let names = self.names.as_deref().unwrap_or_default();
        names.contains(&EventName::Traced)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{EventClient, EventKind};
    use super::*;

    fn event(client_id: &str, kind: EventKind) -> Event {
        let client = EventClient {
            client_id: client_id.into(),
            username: None,
            peer: None,
        };
        Event {
            node_id: 1,
            at_ms: 0,
            client,
            kind,
        }
    }

    fn subscribed(filter: &str) -> Event {
        let kind = EventKind::Subscribed {
            filter: filter.into(),
            share: None,
            qos: 0,
        };
        event("c", kind)
    }

    fn disconnected(client_id: &str) -> Event {
        let kind = EventKind::Disconnected {
            reason: String::new(),
            reason_code: None,
        };
        event(client_id, kind)
    }

    #[test]
    fn an_empty_filter_matches_every_event() {
        assert!(EventFilter::default().wants(&disconnected("c")));
        assert!(EventFilter::default().wants(&subscribed("a")));
    }

    #[test]
    fn conditions_are_anded() {
        let filter = EventFilter {
            client_id: Some("c".into()),
            names: Some(vec![EventName::Disconnected]),
            topic: None,
        };
        assert!(filter.wants(&disconnected("c")));
        assert!(!filter.wants(&disconnected("d")));
        assert!(!filter.wants(&subscribed("a")));
    }

    #[test]
    fn a_subscribed_filter_is_matched_as_if_it_were_a_name() {
        let filter = EventFilter {
            topic: Some("a/#".into()),
            ..EventFilter::default()
        };
        for wanted in ["a", "a/b", "a/+/c", "a/#"] {
            assert!(filter.wants(&subscribed(wanted)), "{wanted}");
        }
        assert!(!filter.wants(&subscribed("b/a")));
    }

    #[test]
    fn an_event_without_a_topic_matches_no_topic_filter() {
        let filter = EventFilter {
            topic: Some("#".into()),
            ..EventFilter::default()
        };
        assert!(!filter.wants(&disconnected("c")));
    }

    #[test]
    fn an_empty_list_of_kinds_matches_nothing() {
        let filter = EventFilter {
            names: Some(Vec::new()),
            ..EventFilter::default()
        };
        assert!(!filter.wants(&subscribed("a")));
    }
}
