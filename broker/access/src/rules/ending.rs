//! How a list of rules ends if no setting says so. Each listener is judged by its own rules and the general ones.
//!
//! | the rules about topics | a topic that none matches |
//! | --- | --- |
//! | have a final rule: one for all clients, without topics | as that rule says |
//! | only grant | is denied |
//! | only deny, or there are none | is allowed |
//! | grant and deny | nobody can tell, so the list is refused |
//!
//! Rules for `"connect"` do not count.

use super::{AccessRules, Action, Options, Permission, Rule, Subject, TopicPattern};
use raftmq_mqtt::topic;
use std::collections::{BTreeMap, BTreeSet};

/// The policy for a request that no rule matches. An unmatched PUBLISH below `$SYS` is always denied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Unmatched {
    /// The rules grant nothing. The request is allowed, unless the client's login or its access server grants topics.
    #[default]
    Allowed,
    /// As in RMQTT.
    Denied,
    /// The request is denied, because the rules only grant.
    Ungranted,
    /// `Ungranted` on these listeners, and `Allowed` on the others.
    UngrantedOn(BTreeSet<String>),
    /// The operator has chosen, with `no_match` or with final rules. These leave over only the subscriptions whose
    /// deliveries they judge.
    Chosen(Permission),
}

/// A list grants and denies topics, and does not say how it ends.
#[derive(Debug, PartialEq, Eq)]
pub struct MissingEnd {
    /// The listener whose rules lack the end. `None` stands for all.
    pub listener: Option<String>,
}

impl Unmatched {
    /// The policy that follows from the rules alone.
    ///
    /// # Errors
    /// [`MissingEnd`].
    pub fn of(rules: &[Rule]) -> Result<Unmatched, MissingEnd> {
        let mut general = Tally::default();
        let general_rules = rules.iter().filter(|rule| rule.subject.listener.is_none());
        general_rules.for_each(|rule| general.add(rule));
        let mut by_listener = BTreeMap::new();
        for rule in rules {
            if let Some(listener) = &rule.subject.listener {
                by_listener.entry(listener).or_insert(general).add(rule);
            }
        }
        let everywhere = general.unmatched().ok_or(MissingEnd { listener: None })?;
        let mut closed = BTreeSet::new();
        for (listener, tally) in by_listener {
            let listener = listener.clone();
            match tally.unmatched() {
                Some(Unmatched::Ungranted) => _ = closed.insert(listener),
                Some(_) => {}
                None => {
                    let listener = Some(listener);
                    return Err(MissingEnd { listener });
                }
            }
        }
        if everywhere == Unmatched::Allowed && !closed.is_empty() {
            return Ok(Unmatched::UngrantedOn(closed));
        }
        Ok(everywhere)
    }

    /// Whether the request is denied on every listener.
    #[inline]
    pub fn denies(&self) -> bool {
        matches!(
            self,
            Unmatched::Denied | Unmatched::Ungranted | Unmatched::Chosen(Permission::Deny)
        )
    }

    /// Whether the request is denied on this listener.
    #[inline]
    pub fn denies_on(&self, listener: &str) -> bool {
        match self {
            Unmatched::UngrantedOn(listeners) => listeners.contains(listener),
            _ => self.denies(),
        }
    }

    /// Whether a login or an access server can still deny the request, by granting other topics.
    #[inline]
    pub fn yields_to_grants(&self) -> bool {
        matches!(self, Unmatched::Allowed | Unmatched::UngrantedOn(_))
    }
}

/// A summary of one listener's rules for topics.
#[derive(Clone, Copy, Default)]
struct Tally {
    grants: bool,
    denies: bool,
    ends_publishing: bool,
    ends_subscribing: bool,
    ends_receiving: bool,
}

impl Tally {
    fn add(&mut self, rule: &Rule) {
        if rule.action == Action::Connect {
            return;
        }
        self.grants |= rule.permission == Permission::Allow;
        self.denies |= rule.permission == Permission::Deny;
        if rule.is_final() {
            self.ends_publishing |= rule.is_for_publishing();
            self.ends_subscribing |= rule.is_for_subscribing();
            self.ends_receiving |= rule.is_for_receiving();
        }
    }

    /// `None` if the end is missing.
    fn unmatched(self) -> Option<Unmatched> {
        let ends_reading = self.ends_subscribing || (self.ends_receiving && self.denies);
        if self.ends_publishing && ends_reading {
            Some(Unmatched::Chosen(Permission::Allow))
        } else if !self.grants {
            Some(Unmatched::Allowed)
        } else if !self.denies {
            Some(Unmatched::Ungranted)
        } else {
            None
        }
    }
}

impl Rule {
    /// Whether the rule matches every request of its action, on its listener.
    fn is_final(&self) -> bool {
        let everybody = Subject {
            listener: self.subject.listener.clone(),
            ..Subject::default()
        };
        self.topics.is_empty() && self.options == Options::default() && self.subject == everybody
    }

    fn is_for_publishing(&self) -> bool {
        matches!(
            self.action,
            Action::Publish | Action::PublishAndReceive | Action::Both | Action::All
        )
    }

    fn is_for_subscribing(&self) -> bool {
        matches!(self.action, Action::Subscribe | Action::Both | Action::All)
    }
}

impl AccessRules {
    /// Whether these rules of a login deny the topics on which nothing decides. An empty list is a list of grants: a
    /// server sends it for a user without permissions.
    #[inline]
    pub(crate) fn denies_ungranted(&self) -> bool {
        let is_grant = |rule: &Rule| rule.permission == Permission::Allow;
        self.rules.is_empty() || self.rules.iter().any(is_grant)
    }
}

/// The index of the first grant to receive that looks as if it narrowed a grant to subscribe, but does not: a message
/// that no rule for `"receive"` denies is delivered.
pub fn idle_grant_to_receive(rules: &[Rule]) -> Option<usize> {
    let is_end = |rule: &Rule| {
        rule.is_for_receiving() && (rule.permission == Permission::Deny || rule.is_final())
    };
    let after_last_end = rules.iter().rposition(is_end).map_or(0, |at| at + 1);
    let mut subscribable = BTreeSet::new();
    for rule in rules {
        if rule.permission == Permission::Allow && rule.is_for_subscribing() {
            subscribable.extend(rule.topics.iter().map(TopicPattern::text));
            subscribable.extend(rule.topics.is_empty().then_some("#"));
        }
    }
    let wide = subscribable.iter().filter(|text| text.contains(['+', '#']));
    let wide = Vec::from_iter(wide.map(|text| (*text, for_any_name(text))));
    let seems_to_narrow = |pattern: &TopicPattern| {
        let received = pattern.text();
        let any_received = for_any_name(received);
        !subscribable.contains(received)
            && wide.iter().any(|(subscribed, any_subscribed)| {
                topic::overlaps(any_subscribed, &any_received)
                    && !topic::covers(received, subscribed)
            })
    };
    (after_last_end..rules.len())
        .find(|at| rules[*at].is_for_receiving() && rules[*at].topics.iter().any(seems_to_narrow))
}

/// The filter with `+` for each level that has a placeholder.
fn for_any_name(filter: &str) -> String {
    let has_name = |level: &str| level.contains("%u") || level.contains("%c");
    let levels = filter.split('/');
    Vec::from_iter(levels.map(|level| if has_name(level) { "+" } else { level })).join("/")
}
