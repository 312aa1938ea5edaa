//! The topics that one client may receive. The rules for `"receive"` are resolved once for each connection, so a
//! delivery only matches a few topic filters. A client with many such rules uses the shared index instead.

use super::{Access, AccessRules, Action, PasswordMark, Permission, Principal, Rule, TopicPattern};
use crate::placeholder::{self, Placed};
use raftmq_mqtt::topic;
use raftmq_proto::v1::ClientAttributes;
use std::{
    borrow::Cow,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// The most filters that a connection keeps for itself, and tries one by one.
const RESOLVED_MAX: usize = 16;

/// The first matching filter decides.
#[derive(Debug)]
pub struct ReadFilter {
    mount_point: Box<str>,
    filters: Vec<(Permission, Box<str>)>,
    unmatched: Permission,
    /// Replaces `filters` if they would be more than [`RESOLVED_MAX`].
    indexed: Option<Box<Indexed>>,
}

/// The shared rules, and a copy of the [`Principal`] that they judge.
#[derive(Debug)]
struct Indexed {
    rules: Arc<AccessRules>,
    client_id: Box<str>,
    user_name: Option<Box<str>>,
    password: Option<PasswordMark>,
    ip: IpAddr,
    listener: Box<str>,
    protocol_version: Option<u8>,
}

impl Indexed {
    fn new(rules: Arc<AccessRules>, who: &Principal<'_>) -> Indexed {
        Indexed {
            rules,
            client_id: who.client_id.into(),
            user_name: who.user_name.map(Into::into),
            password: who.password.cloned(),
            ip: who.ip,
            listener: who.listener.into(),
            protocol_version: who.protocol_version,
        }
    }

    fn permission(&self, name: &str) -> Option<Permission> {
        self.rules.permission_to_read(&self.who(), name)
    }

    fn who(&self) -> Principal<'_> {
        Principal {
            client_id: &self.client_id,
            user_name: self.user_name.as_deref(),
            password: self.password.as_ref(),
            ip: self.ip,
            listener: &self.listener,
            protocol_version: self.protocol_version,
        }
    }
}

#[cfg(test)]
thread_local! {
    /// The number of filters that this thread has matched against a name.
    pub(super) static TRIED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

fn matches(filter: &str, name: &str) -> bool {
    #[cfg(test)]
    TRIED.set(TRIED.get() + 1);
    topic::matches(filter, name)
}

impl Rule {
    pub(super) fn is_for_receiving(&self) -> bool {
        matches!(self.action, Action::Receive | Action::PublishAndReceive)
    }

    pub(super) fn restricts_reading(&self) -> bool {
        self.permission == Permission::Deny && self.is_for_receiving()
    }

    pub(super) fn reads_by_password(&self) -> bool {
        self.is_for_receiving() && self.subject.password.is_some()
    }

    /// The topic filters of this rule for deliveries to one client. `None` stands for every topic.
    fn read_filters(&self, who: &Principal<'_>) -> impl Iterator<Item = Option<Cow<'_, str>>> {
        let applies = self.is_for_receiving() && self.subject.matches(who);
        let patterns = if applies { &self.topics[..] } else { &[] };
        let filters = patterns.iter().filter_map(move |pattern| {
            // No topic name equals a text with wildcards.
            if matches!(pattern, TopicPattern::Equal(text) if text.contains(['+', '#'])) {
                return None;
            }
            match pattern.placed(who) {
                Placed::Known(filter) => Some(Some(filter)),
                Placed::Unknown(_) if self.permission == Permission::Allow => None,
                // An unknown name can have any number of levels.
                Placed::Unknown(unknown) => Some(match placeholder::known_prefix(&unknown) {
                    "" => None,
                    prefix => Some(format!("{prefix}+/#").into()),
                }),
            }
        });
        filters.chain((applies && self.topics.is_empty()).then_some(None))
    }
}

impl AccessRules {
    /// Whether any rule denies deliveries.
    pub fn restricts_reading(&self) -> bool {
        match &self.index {
            Some(index) => index.reading().is_some(),
            None => self.rules.iter().any(Rule::restricts_reading),
        }
    }

    /// The permission of the first rule that concerns the delivery of this topic name.
    fn permission_to_read(&self, who: &Principal<'_>, name: &str) -> Option<Permission> {
        let at = self.first_position(who, Access::Publish(name), |rule| {
            let mut filters = rule.read_filters(who);
            filters.any(|filter| filter.is_none_or(|filter| matches(&filter, name)))
        })?;
        Some(self.rules[at].permission)
    }

    /// Whether the table's attributes of a client prove that it may not receive this topic name.
    pub fn withholds(&self, client_id: &str, client: &ClientAttributes, name: &str) -> bool {
        self.lets_stored_read(client_id, client, name) == Some(false)
    }

    /// Whether a stored client may receive this topic name. `None` if the table's attributes do not tell.
    pub(crate) fn lets_stored_read(
        &self,
        client_id: &str,
        client: &ClientAttributes,
        name: &str,
    ) -> Option<bool> {
        client.peer_address.parse::<SocketAddr>().ok()?;
        let user_name = Some(client.username.as_str());
        // The table has no passwords.
        let needs_password = match &self.index {
            Some(index) => index.reads_by_password(client_id, user_name),
            None => (self.candidates(client_id, user_name)).any(Rule::reads_by_password),
        };
        if client.superuser {
            return Some(true);
        }
        if client.listener.is_empty() || needs_password {
            return None;
        }
        let stored = Principal::stored(client_id, client);
        // Subscriptions include the mount point already.
        let allows = |user_name| {
            self.permission_to_read(
                &Principal {
                    user_name,
                    ..stored
                },
                name,
            ) != Some(Permission::Deny)
        };
        // The table stores a missing user name as an empty one.
        let is_allowed = allows(user_name);
        (!client.username.is_empty() || allows(None) == is_allowed).then_some(is_allowed)
    }
}

impl ReadFilter {
    /// Returns `None` if the client may receive everything.
    pub fn of(
        rules: Option<&AccessRules>,
        who: &Principal<'_>,
        mount_point: &str,
    ) -> Option<ReadFilter> {
        let mut filter = ReadFilter {
            mount_point: mount_point.into(),
            filters: Vec::new(),
            unmatched: Permission::Allow,
            indexed: None,
        };
        if let Some(rules) = rules.filter(|rules| rules.restricts_reading()) {
            filter.add(rules, who);
        }
        while filter
            .filters
            .last()
            .is_some_and(|last| last.0 == filter.unmatched)
        {
            filter.filters.pop();
        }
        let allows_all = filter.filters.is_empty()
            && filter.indexed.is_none()
            && filter.unmatched == Permission::Allow;
        (!allows_all || !mount_point.is_empty()).then_some(filter)
    }

    fn add(&mut self, rules: &AccessRules, who: &Principal<'_>) {
        let shared = rules.index.as_ref().and_then(|index| index.reading());
        let rules = shared.map_or(rules, Arc::as_ref);
        for rule in rules.candidates(who.client_id, who.user_name) {
            for filter in rule.read_filters(who) {
                let Some(filter) = filter else {
                    self.unmatched = rule.permission;
                    return;
                };
                if let Some(shared) = shared.filter(|_| self.filters.len() == RESOLVED_MAX) {
                    self.filters = Vec::new();
                    self.indexed = Some(Box::new(Indexed::new(shared.clone(), who)));
                    return;
                }
                self.filters.push((rule.permission, filter.into()));
            }
        }
    }

    /// Whether the client may receive a message with this topic name.
    pub fn allows(&self, name: &str) -> bool {
        let below_mount = name.strip_prefix(&*self.mount_point);
        let deciding = match &self.indexed {
            Some(indexed) => indexed.permission(name),
            None => (self.filters.iter())
                .find(|(_, filter)| matches(filter, name))
                .map(|found| found.0),
        };
        below_mount.is_some_and(|rest| !rest.is_empty())
            && deciding.unwrap_or(self.unmatched) == Permission::Allow
    }
}

/// One level of a topic name that no filter names.
const ANY_LEVEL: &str = "\0";

/// A topic name with this number of levels. If all filters match some such name, they match this one, and any other
/// filter that matches this one matches them all.
pub fn most_general_name(filters: [&str; 3], levels: usize) -> String {
    let mut filters = filters.map(|filter| filter.split('/'));
    let name = (0..levels).map(|_| {
        let here = filters.each_mut().map(|levels| levels.next());
        let named = here
            .into_iter()
            .flatten()
            .find(|level| !matches!(*level, "+" | "#"));
        named.unwrap_or(ANY_LEVEL)
    });
    name.collect::<Vec<_>>().join("/")
}

impl ReadFilter {
    /// Whether this client may receive every topic of a subscription that the `other` client may receive. `None` may
    /// receive everything.
    ///
    /// A topic that disproves it is allowed by some filter of the other client, and denied by some filter of this one.
    /// So it is enough to try the most general names of each such pair.
    pub fn includes(&self, other: Option<&ReadFilter>, subscription: &str) -> bool {
        let own = self.filters_near(subscription);
        let others = other
            .map(|other| other.filters_near(subscription))
            .unwrap_or_default();
        let is_alike = |other: &ReadFilter| {
            other.mount_point == self.mount_point && other.unmatched == self.unmatched
        };
        if own == others && other.is_some_and(is_alike) {
            return true;
        }
        let all = own.iter().chain(&others).map(|(_, filter)| filter.as_str());
        let depth = all
            .chain([subscription])
            .map(|filter| filter.split('/').count())
            .max();
        // The subscription stands for the topics that no filter matches.
        let having = |filters: &[(Permission, String)], wanted: Permission| {
            let found = filters
                .iter()
                .filter(|(permission, _)| *permission == wanted);
            Vec::from_iter(
                found
                    .map(|(_, filter)| filter.clone())
                    .chain([subscription.to_owned()]),
            )
        };
        let denying = having(&own, Permission::Deny);
        let is_lost = |name: String| {
            topic::matches(subscription, &name)
                && other.is_none_or(|other| other.allows(&name))
                && !self.allows(&name)
        };
        !having(&others, Permission::Allow).iter().any(|allowed| {
            let mut denying = denying
                .iter()
                .filter(|denied| topic::overlaps(allowed, denied));
            denying.any(|denied| {
                let filters = [subscription, allowed.as_str(), denied.as_str()];
                (1..=depth.unwrap_or(0) + 1)
                    .any(|levels| is_lost(most_general_name(filters, levels)))
            })
        })
    }

    /// The filters that share a topic with the subscription, in their order. It stands for a rule without topics.
    fn filters_near(&self, subscription: &str) -> Vec<(Permission, String)> {
        let mut all = Vec::from_iter(
            self.filters
                .iter()
                .map(|(permission, filter)| (*permission, filter.to_string())),
        );
        if let Some(indexed) = &self.indexed {
            let who = indexed.who();
            for rule in indexed.rules.candidates(who.client_id, who.user_name) {
                let filters = rule
                    .read_filters(&who)
                    .map(|filter| filter.as_deref().unwrap_or(subscription).to_owned());
                all.extend(filters.map(|filter| (rule.permission, filter)));
            }
        }
        all.retain(|(_, filter)| topic::overlaps(filter, subscription));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All texts of 1 to `depth` of these levels.
    fn paths(levels: &[&str], depth: usize) -> Vec<String> {
        let mut all = Vec::from_iter(levels.iter().map(|level| (*level).to_owned()));
        if depth > 1 {
            for head in paths(levels, depth - 1) {
                all.extend(levels.iter().map(|level| format!("{head}/{level}")));
            }
        }
        all
    }

    #[test]
    fn one_filter_includes_another_exactly_if_it_loses_no_topic() {
        let mut filters = paths(&["a", "b", "+", "#"], 2);
        filters.retain(|filter| topic::validate_filter(filter).is_ok());
        let names = paths(&["a", "b", "c"], 3);
        let permissions = [Permission::Allow, Permission::Deny];
        let numbered = |n: usize| ReadFilter {
            mount_point: "".into(),
            filters: [n, n / 32]
                .map(|n| (permissions[n % 2], Box::from(filters[n / 2 % 16].as_str())))
                .to_vec(),
            unmatched: permissions[n / 1_024 % 2],
            indexed: None,
        };
        let mut included = 0;
        for n in 0..6_000 {
            let (one, other, subscription) =
                (numbered(n), numbered(n * 613 + n / 7), &filters[n / 3 % 16]);
            let other = (n % 11 > 0).then_some(&other);
            let mut wanted = names
                .iter()
                .filter(|name| topic::matches(subscription, name));
            let expected = wanted
                .all(|name| one.allows(name) || other.is_some_and(|other| !other.allows(name)));
            assert_eq!(
                one.includes(other, subscription),
                expected,
                "{one:?} {other:?} {subscription}"
            );
            included += usize::from(expected);
        }
        assert!((500..5_500).contains(&included), "{included}");
    }
}
