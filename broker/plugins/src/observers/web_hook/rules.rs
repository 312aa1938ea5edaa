//! The rules that route events to URLs.

use super::rule_settings::Method;
use crate::loader::http_client;
use raftmq_mqtt::topic;
use raftmq_plugin_api::{Interest, Notice, NoticeKind};
use serde_json::{Value, json};
use std::{collections::BTreeMap, sync::Arc};

/// One rule.
pub(super) struct Rule {
    /// The event's name in the request body.
    pub action: String,
    /// Topic filters; `None` matches any topic.
    pub topics: Option<Vec<String>>,
    /// Whether a rule without topics also matches the broker's own messages.
    pub tells_system: bool,
    pub targets: Vec<Target>,
}

/// A destination for events.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    pub url: Arc<str>,
    pub method: Method,
}

/// All rules.
#[derive(Default)]
pub(super) struct RuleSet {
    by_kind: BTreeMap<NoticeKind, Vec<Rule>>,
    interest: Interest,
}

impl Rule {
    fn applies(&self, notice: &Notice) -> bool {
        let Some(filters) = &self.topics else {
            return self.tells_system || !notice.is_of_system();
        };
        let matches = |name| filters.iter().any(|filter| topic::matches(filter, name));
        notice.topic().is_some_and(matches)
    }
}

impl RuleSet {
    /// Appends a rule to the rules of its kind.
    pub fn add(&mut self, kind: NoticeKind, rule: Rule) {
        self.interest.add(kind, rule.topics.as_deref());
        self.by_kind.entry(kind).or_default().push(rule);
    }

    /// The notices that these rules need from the shards.
    pub fn interest(&self) -> &Interest {
        &self.interest
    }

    /// The rules of one kind, in their order.
    pub fn of(&self, kind: NoticeKind) -> &[Rule] {
        self.by_kind.get(&kind).map_or(&[], Vec::as_slice)
    }

    /// The rules that apply to a notice, in their order.
    pub fn applying<'r>(&'r self, notice: &'r Notice) -> impl Iterator<Item = &'r Rule> {
        let rules = self.of(notice.kind()).iter();
        rules.filter(|rule| rule.applies(notice))
    }

    /// The targets of all rules.
    pub fn targets(&self) -> impl Iterator<Item = &Target> {
        self.by_kind
            .values()
            .flatten()
            .flat_map(|rule| &rule.targets)
    }

    pub fn len(&self) -> usize {
        self.by_kind.values().map(Vec::len).sum()
    }

    /// The rules for display in the plugin's settings.
    pub fn shown(&self) -> Value {
        let one = |rule: &Rule| {
            let urls: Vec<_> = rule
                .targets
                .iter()
                .map(|t| http_client::shown_url(&t.url))
                .collect();
            json!({"action": rule.action, "topics": rule.topics, "urls": urls})
        };
        let all = self.by_kind.iter();
        all.map(|(kind, rules)| (kind.as_str(), rules.iter().map(one).collect::<Vec<_>>()))
            .map(|(name, rules)| (name.to_owned(), json!(rules)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observers::event_json::tests::{copied, notice};
    use raftmq_mqtt::publication::Origin;
    use raftmq_plugin_api::What;

    #[test]
    fn system_messages_are_reported_only_if_a_rule_asks_for_them() {
        let mut copy = copied("$SYS/brokers");
        Arc::get_mut(&mut copy.message)
            .expect("the only one")
            .origin = Origin::System;
        let own = notice(What::Publish(copy));
        let of_client = notice(What::Publish(copied("a")));
        for (topics, tells_system, expected) in [
            (Some(["$SYS/#"]), false, [true, false]),
            (Some(["#"]), true, [false, true]),
            (None, false, [false, true]),
            (None, true, [true, true]),
        ] {
            let rule = Rule {
                action: "message_publish".to_owned(),
                topics: topics.map(|topics| topics.map(str::to_owned).to_vec()),
                tells_system,
                targets: Vec::new(),
            };
            let applies = [&own, &of_client].map(|notice| rule.applies(notice));
            assert_eq!(applies, expected, "{topics:?} {tells_system}");
        }
    }
}
