//! Finds out whether the rules leave a reader any topic of its stream. A reader without one must not skip messages.
//!
//! The first matching rule decides. So if a rule allows any topic of the reader, it allows one of the
//! [most general names](most_general_name) that it shares with the reader's filter and a filter of the stream.

use super::{
    identity::ClientIdentity,
    streams::{StreamAccess, TopicCheck},
};
use raftmq_mqtt::topic;
use raftmq_plugin_api::{Extensions, ReadFilter, most_general_name};
use raftmq_store::table::Table;
use std::collections::BTreeSet;

/// The topics of a stream that a reader may get.
#[derive(PartialEq, Eq)]
pub(crate) enum TopicsLeft {
    /// At least this name.
    Example(String),
    Unknown,
    Nothing,
}

/// One reader under one node's rules.
pub(crate) struct ReaderRules<'a> {
    access: StreamAccess<'a>,
    client_id: &'a str,
    identity: &'a ClientIdentity,
    extensions: &'a Extensions,
    check: Option<TopicCheck>,
    filter: Option<ReadFilter>,
}

impl<'a> ReaderRules<'a> {
    pub fn new(
        access: StreamAccess<'a>,
        client_id: &'a str,
        identity: &'a ClientIdentity,
        extensions: &'a Extensions,
    ) -> ReaderRules<'a> {
        ReaderRules {
            check: access.check(client_id, identity, extensions),
            // The reader's filter includes the mount point already.
            filter: identity.read_filter(client_id, extensions, ""),
            access,
            client_id,
            identity,
            extensions,
        }
    }

    pub fn allow(&self, name: &str) -> bool {
        self.may_subscribe(name) && self.may_receive(name)
    }

    fn may_subscribe(&self, name: &str) -> bool {
        self.check == Some(TopicCheck::Receiving)
            || self
                .identity
                .allows(self.client_id, self.extensions, &self.access.request(name))
    }

    fn may_receive(&self, name: &str) -> bool {
        self.identity.may_receive(self.filter.as_ref(), name)
    }

    /// Answers `Nothing` only if that is certain.
    pub fn topics_left(&self, table: &Table) -> TopicsLeft {
        let Some((_, stream)) = table.stream(self.access.name) else {
            return TopicsLeft::Unknown;
        };
        let of_rules = self.filters_of_rules();
        let mut names = stream
            .filters
            .iter()
            .flat_map(|captured| self.names_within(captured, &of_rules))
            .peekable();
        if names.peek().is_none() {
            return TopicsLeft::Unknown;
        }
        // A guard has no filters, so it may allow a name that is not tried.
        let mut subscribes = self
            .extensions
            .guards
            .iter()
            .any(|guard| guard.judges_subscriptions());
        let mut receives = false;
        for name in names {
            let may_subscribe = self.may_subscribe(&name);
            let may_receive = self.may_receive(&name);
            if may_subscribe && may_receive {
                return TopicsLeft::Example(name);
            }
            subscribes |= may_subscribe;
            receives |= may_receive;
        }
        match subscribes && receives {
            true => TopicsLeft::Unknown,
            false => TopicsLeft::Nothing,
        }
    }

    /// The names to try for one filter of the stream.
    fn names_within<'n>(
        &'n self,
        captured: &'n str,
        of_rules: &'n BTreeSet<String>,
    ) -> impl Iterator<Item = String> {
        let wanted = match self.access.topics {
            "" => captured,
            topics => topics,
        };
        let near = of_rules
            .iter()
            .map(String::as_str)
            .filter(move |rule| topic::overlaps(rule, captured) && topic::overlaps(rule, wanted));
        // The reader's own filter stands for the defaults, and for rules without topics.
        let filters = [wanted].into_iter().chain(near);
        let levels = filters
            .clone()
            .chain([captured])
            .map(|filter| filter.split('/').count());
        let depth = levels.max().unwrap_or(0) + 1;
        filters
            .flat_map(move |rule| {
                (1..=depth).map(move |levels| most_general_name([wanted, captured, rule], levels))
            })
            .filter(move |name| topic::matches(captured, name) && topic::matches(wanted, name))
    }

    /// The filters of the client's rules, as written and with its names filled in.
    fn filters_of_rules(&self) -> BTreeSet<String> {
        let user_name = self.identity.user_name.as_deref().unwrap_or_default();
        let mut filters = BTreeSet::new();
        let mut add = |prefix: &str, text: &str| {
            let parts = text
                .split("%u")
                .map(|part| part.replace("%c", self.client_id));
            filters.insert([prefix, &Vec::from_iter(parts).join(user_name)].concat());
            filters.insert([prefix, text].concat());
        };
        if let Some(account) = self.identity.account() {
            add(account.mount_point(), "#");
            for rule in account.permissions().reading_rules() {
                add(account.mount_point(), &rule.topic);
            }
        }
        let who = self.identity.who(self.client_id);
        let lists = [
            self.identity.rules.as_deref(),
            self.extensions.access.as_ref(),
        ];
        for list in lists.into_iter().flatten() {
            for rule in list.reading_rules(&who, &self.access.request("name")) {
                rule.topics
                    .iter()
                    .for_each(|pattern| add("", pattern.text()));
            }
        }
        if let Some(server) = self.identity.server_access() {
            filters.extend(server.cache().pinned_filters());
        }
        filters
    }
}
