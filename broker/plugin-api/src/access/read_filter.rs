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
        let who = Principal {
            client_id: &self.client_id,
            user_name: self.user_name.as_deref(),
            password: self.password.as_ref(),
            ip: self.ip,
            listener: &self.listener,
            protocol_version: self.protocol_version,
        };
        self.rules.permission_to_read(&who, name)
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
        let applies = self.is_for_receiving() && self.subject.is(who);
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
        let Ok(peer) = client.peer_address.parse::<SocketAddr>() else {
            return false;
        };
        let user_name = Some(client.username.as_str());
        // The table has no passwords.
        let needs_password = match &self.index {
            Some(index) => index.reads_by_password(client_id, user_name),
            None => (self.candidates(client_id, user_name)).any(Rule::reads_by_password),
        };
        if client.superuser || client.listener.is_empty() || needs_password {
            return false;
        }
        let denies = |user_name: Option<&str>| {
            let who = Principal {
                client_id,
                user_name,
                password: None,
                ip: peer.ip(),
                listener: &client.listener,
                protocol_version: u8::try_from(client.protocol_version).ok(),
            };
            // Subscriptions include the mount point already.
            self.permission_to_read(&who, name) == Some(Permission::Deny)
        };
        // The table stores a missing user name as an empty one.
        denies(user_name) && (!client.username.is_empty() || denies(None))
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
