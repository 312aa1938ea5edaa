//! The topics that one client may receive. The rules for `"receive"` are resolved once for each connection, so a
//! delivery only matches topic filters.

use super::{AccessRules, Action, Permission, Principal, Rule, TopicPattern};
use crate::plugin::contract::placeholder::{self, Placed};
use raftmq_mqtt::topic;
use raftmq_proto::v1::ClientAttributes;
use std::net::SocketAddr;

/// The first matching filter decides.
#[derive(Debug)]
pub(crate) struct ReadFilter {
    mount_point: Box<str>,
    filters: Vec<(Permission, Box<str>)>,
    unmatched: Permission,
}

impl Rule {
    fn is_for_receiving(&self) -> bool {
        matches!(self.action, Action::Receive | Action::PublishAndReceive)
    }

    pub(super) fn restricts_reading(&self) -> bool {
        self.permission == Permission::Deny && self.is_for_receiving()
    }
}

impl AccessRules {
    /// Whether any rule denies deliveries.
    pub fn restricts_reading(&self) -> bool {
        match &self.index {
            Some(index) => index.restricts_reading(),
            None => self.rules.iter().any(Rule::restricts_reading),
        }
    }

    /// Whether the table's attributes of a client prove that it may not receive this topic name.
    pub fn withholds(&self, client_id: &str, client: &ClientAttributes, name: &str) -> bool {
        let Ok(peer) = client.peer_address.parse::<SocketAddr>() else {
            return false;
        };
        let user_name = Some(client.username.as_str());
        // The table has no passwords.
        let needs_password = self
            .candidates(client_id, user_name)
            .any(|rule| rule.is_for_receiving() && rule.subject.password.is_some());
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
            ReadFilter::of(Some(self), &who, "").is_some_and(|filter| !filter.allows(name))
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
        let allows_all = filter.filters.is_empty() && filter.unmatched == Permission::Allow;
        (!allows_all || !mount_point.is_empty()).then_some(filter)
    }

    fn add(&mut self, rules: &AccessRules, who: &Principal<'_>) {
        for rule in rules.candidates(who.client_id, who.user_name) {
            if !rule.is_for_receiving() || !rule.subject.is(who) {
                continue;
            }
            if rule.topics.is_empty() {
                self.unmatched = rule.permission;
                return;
            }
            for pattern in &rule.topics {
                // No topic name equals a text with wildcards.
                if matches!(pattern, TopicPattern::Equal(text) if text.contains(['+', '#'])) {
                    continue;
                }
                let filter = match pattern.placed(who) {
                    Placed::Known(filter) => filter.into_owned(),
                    Placed::Unknown(_) if rule.permission == Permission::Allow => continue,
                    // An unknown name can have any number of levels.
                    Placed::Unknown(unknown) => match placeholder::known_prefix(&unknown) {
                        "" => {
                            self.unmatched = Permission::Deny;
                            return;
                        }
                        prefix => format!("{prefix}+/#"),
                    },
                };
                self.filters.push((rule.permission, filter.into()));
            }
        }
    }

    /// Whether the client may receive a message with this topic name.
    pub fn allows(&self, name: &str) -> bool {
        let below_mount = name.strip_prefix(&*self.mount_point);
        let deciding = self
            .filters
            .iter()
            .find(|(_, filter)| topic::matches(filter, name));
        below_mount.is_some_and(|rest| !rest.is_empty())
            && deciding.map_or(self.unmatched, |found| found.0) == Permission::Allow
    }
}
