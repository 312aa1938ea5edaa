//! Describes a client to the group of a stream that it wants to work in: its rights, and its user's limit on groups.

use crate::{
    access::{account::Account, identity::ClientIdentity, streams::StreamAccess},
    session::entries::SessionEntry,
};
use raftmq_mqtt::topic;
use raftmq_plugin_api::{AccessRequest, Action, Extensions, Permission, TopicPattern};
use raftmq_store::streams::{Applicant, Likeness};
use sha2::{Digest, Sha256};

/// Equal for all nodes and versions, and never 0. Clients choose some parts, so they must not find a collision.
fn number_of<'t>(parts: impl IntoIterator<Item = &'t str>) -> u64 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    let digest = hash.finalize();
    digest
        .first_chunk()
        .map_or(1, |it| u64::from_le_bytes(*it) | 1)
}

/// Spells out a client's rules for the topics of a group. Clients with equal words may read the same jobs.
struct GroupRules<'a> {
    /// The topics of the group.
    filters: Vec<&'a str>,
    identity: &'a ClientIdentity,
    client_id: &'a str,
    mount_point: &'a str,
}

impl<'a> GroupRules<'a> {
    /// The words for one topic of a rule. `None`: it matches no job, whatever names fill its placeholders.
    fn of_topic(&self, kind: [&'a str; 3], text: &'a str) -> Option<[&'a str; 6]> {
        let widest = match text.split_once('%') {
            Some((known, _)) => [known.trim_end_matches(|it| it != '/'), "#"].concat(),
            None => text.to_owned(),
        };
        let mounted = [self.mount_point, &widest].concat();
        // Rules for other topics can decide on one with `$`, such as a certificate of Sparkplug.
        let is_concerned = |filter: &&str| {
            filter.contains('$')
                || topic::overlaps(&widest, filter)
                || topic::overlaps(&mounted, filter)
        };
        let user = self
            .identity
            .user_name
            .as_deref()
            .filter(|_| text.contains("%u"));
        let client = if text.contains("%c") {
            self.client_id
        } else {
            ""
        };
        let words = [
            kind[0],
            kind[1],
            kind[2],
            text,
            user.unwrap_or_default(),
            client,
        ];
        self.filters.iter().any(is_concerned).then_some(words)
    }

    fn of_roles(&self) -> Vec<&'a str> {
        let Some(account) = self.identity.account() else {
            return Vec::new();
        };
        let rules = account.permissions().reading_rules().filter_map(|rule| {
            let verdict = if rule.allow { "allow" } else { "deny" };
            self.of_topic([verdict, rule.kind().as_str_name(), ""], &rule.topic)
        });
        let standing = if account.is_superuser() {
            "superuser"
        } else {
            "roles"
        };
        let narrowing = account.permissions().narrowing_roles();
        let words = [standing].into_iter().chain(narrowing);
        words.chain(rules.flatten()).collect()
    }

    /// `None`: a guard can tell any two clients apart.
    fn of_plugins(
        &self,
        extensions: &'a Extensions,
        request: &AccessRequest<'_>,
    ) -> Option<Vec<&'a str>> {
        if extensions
            .guards
            .iter()
            .any(|guard| guard.judges_subscriptions())
        {
            return None;
        }
        let mut words = Vec::from_iter(self.identity.superuser.then_some("superuser"));
        let who = self.identity.who(self.client_id);
        for list in [self.identity.rules.as_deref(), extensions.access.as_ref()] {
            words.push("list");
            for rule in list
                .map(|list| list.reading_rules(&who, request))
                .unwrap_or_default()
            {
                let verdict = match rule.permission {
                    Permission::Allow => "allow",
                    Permission::Deny => "deny",
                };
                let action = match rule.action {
                    Action::Receive | Action::PublishAndReceive => "receive",
                    _ => "subscribe",
                };
                if rule.topics.is_empty() {
                    words.extend([verdict, action, "all"]);
                }
                for pattern in &rule.topics {
                    let form = match pattern {
                        TopicPattern::Filter(_) | TopicPattern::Within(_) => "filter",
                        TopicPattern::Equal(_) => "equal",
                        TopicPattern::Verbatim(_) => "verbatim",
                    };
                    words.extend(
                        self.of_topic([verdict, action, form], pattern.text())
                            .into_iter()
                            .flatten(),
                    );
                }
            }
        }
        let login = self.identity.rules.as_deref();
        let denial = extensions.topic_rules().denial_by_own_grants(&who, login);
        words.extend(denial.map(|_| "deny the rest"));
        Some(words)
    }
}

impl StreamAccess<'_> {
    /// `captured` are the filters of the stream. `None` without a connection.
    pub fn applicant<'e>(
        &self,
        entry: &'e SessionEntry,
        extensions: &Extensions,
        captured: &[String],
    ) -> Option<Applicant<'e>> {
        let connection = entry.connection.as_deref()?;
        let (identity, client_id) = (&connection.identity, &*entry.client_id);
        let user = identity.user_name.as_deref().unwrap_or_default();
        let account = identity.account().map(|it| &**it);
        let (by_user, by_client) = account.map_or((false, false), |it| {
            it.permissions().reading_depends_on_names()
        });
        let mount_point = identity.mount_point(&connection.listener);
        let names = [
            if by_user { user } else { "" },
            if by_client { client_id } else { "" },
        ];
        let rules = GroupRules {
            filters: match self.topics {
                "" => captured.iter().map(String::as_str).collect(),
                topics => vec![topics],
            },
            identity,
            client_id,
            mount_point,
        };
        let of_plugins = match extensions.restricts_topics() || identity.rules.is_some() {
            // Like a guard, the server can tell any two clients apart.
            _ if identity.server_access().is_some() => None,
            true => rules.of_plugins(
                extensions,
                &AccessRequest::subscribe("job", self.qos).in_group(self.share),
            ),
            false => Some(Vec::new()),
        };
        // The names of the roles outlast a change of their rules.
        let roles = account
            .zip(of_plugins.as_ref())
            .map_or(0, |(account, of_plugins)| {
                let standing = if account.is_superuser() {
                    "superuser"
                } else {
                    ""
                };
                let own = [mount_point, standing].into_iter().chain(names);
                number_of(
                    own.chain(account.permissions().role_names())
                        .chain(of_plugins.iter().copied()),
                )
            });
        let whole = match of_plugins {
            _ if self.allows_all(client_id, identity, extensions, captured) => 1,
            Some(words) => number_of(
                [mount_point]
                    .into_iter()
                    .chain(rules.of_roles())
                    .chain(words),
            )
            .max(2),
            None => 0,
        };
        let limits = account
            .filter(|_| identity.is_table_user())
            .map(Account::limits);
        Some(Applicant {
            user,
            likeness: Likeness {
                user: number_of([user, names[1]]),
                roles,
                whole,
            },
            is_private: limits.is_some_and(|it| it.topic_prefix.contains("%u"))
                && self.topics.starts_with(mount_point),
            groups_max: match limits {
                Some(it) if it.adds_no_groups => 0,
                Some(it) if it.stream_groups > 0 => it.stream_groups,
                _ => u32::MAX,
            },
        })
    }

    /// Whether the client may subscribe to all topics that the group gets.
    fn allows_all(
        &self,
        client_id: &str,
        identity: &ClientIdentity,
        extensions: &Extensions,
        captured: &[String],
    ) -> bool {
        let allows = |filter: &str| {
            let request = AccessRequest::subscribe(filter, self.qos).in_group(self.share);
            identity.allows(client_id, extensions, &request)
        };
        !identity.is_restricted(extensions)
            || (!self.topics.is_empty() && allows(self.topics))
            || captured.iter().all(|filter| allows(filter))
    }

    /// Whether the client's roles deny it every topic of the group's filter. It could only use up the jobs of others.
    pub fn is_all_denied(&self, entry: &SessionEntry) -> bool {
        let account = entry
            .connection
            .as_ref()
            .and_then(|it| it.identity.account());
        !self.topics.is_empty() && account.is_some_and(|it| !it.may_subscribe_within(self.topics))
    }
}
