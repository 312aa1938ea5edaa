//! A subscription that the engine adds for every client when it connects.

use super::placeholder;
use raftmq_mqtt::{codec::SubscriptionOptions, topic};

/// One subscription for every client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoSubscription {
    /// May have placeholders.
    pub filter: String,
    /// Subscription options, MQTT 5 §3.8.3.1.
    pub options: SubscriptionOptions,
}

impl AutoSubscription {
    /// The filter for one client. `None`: a placeholder has no value, or its value would change the filter's meaning.
    pub fn filter_for(&self, client_id: &str, user_name: Option<&str>) -> Option<String> {
        let values = [("${clientid}", Some(client_id)), ("${username}", user_name)];
        let filter = topic::SharedFilter::parse(&self.filter).ok()?.filter;
        // In a prefix such as `$share/<group>/`, a slash in a name would shift the start of the filter.
        let before = &self.filter[..self.filter.len() - filter.len()];
        let levels = |text: &str| text.matches('/').count();
        let placed = placeholder::in_topic(before, &values).known()?;
        let filter = placeholder::in_topic(filter, &values).known()?;
        (levels(&placed) == levels(before)).then(|| format!("{placed}{filter}"))
    }
}
