//! Decides a request by the roles of a user, in the order of mosquitto's dynamic security.

use std::fmt;
use std::sync::Arc;

use raftmq_mqtt::topic;
use raftmq_proto::v1::{self, RuleKind};

use super::State;
use super::role::Role;

/// No default opens the topics that begin with this text.
const CONTROL: &str = "$CONTROL";

/// The roles of one user in their order, and the defaults. A clone shares the roles.
#[derive(Clone, Debug)]
pub struct Permissions {
    roles: Arc<[Arc<Role>]>,
    defaults: Defaults,
    /// Whether one of the roles narrows a grant to subscribe.
    is_narrowed: bool,
}

/// Whether a request is allowed if no rule matches.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Defaults {
    publish: bool,
    receive: bool,
    subscribe: bool,
    unsubscribe: bool,
}

/// The values of `%c` and `%u`.
#[derive(Clone, Copy, Debug)]
pub struct Names<'a> {
    /// Client identifier.
    pub client_id: &'a str,
    /// Empty: none.
    pub user_name: &'a str,
}

impl Names<'_> {
    /// The filter with these names in the place of its levels `%u` and `%c`.
    pub(super) fn fill(self, filter: &str) -> String {
        let levels = filter.split('/').map(|level| match level {
            "%u" => self.user_name,
            "%c" => self.client_id,
            text => text,
        });
        Vec::from_iter(levels).join("/")
    }
}

/// An action with its topic name or topic filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// The client publishes on this topic.
    Publish(&'a str),
    /// The client gets a message on this topic.
    Receive(&'a str),
    /// The client subscribes to this filter.
    Subscribe(&'a str),
    /// The client unsubscribes from this filter.
    Unsubscribe(&'a str),
}

/// The result for a request, with its cause.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Decision<'a> {
    /// The first matching rule.
    Rule {
        /// The name of its role.
        role: &'a str,
        /// The rule.
        rule: &'a v1::RoleRule,
    },
    /// The check of a filter with a wildcard reached a role that denies those.
    NoWildcards {
        /// The name of the role.
        role: &'a str,
    },
    /// No rule for receiving matches, and only narrowed grants to subscribe have the topic.
    Narrowed {
        /// The name of the role with the first such grant.
        role: &'a str,
        /// That grant.
        grant: &'a v1::RoleRule,
    },
    /// No rule matches.
    Default {
        /// The policy's default for the action. Always `false` for `$CONTROL`.
        allows: bool,
    },
}

impl Decision<'_> {
    /// Whether the request is allowed.
    pub fn allows(&self) -> bool {
        match self {
            Decision::Rule { rule, .. } => rule.allow,
            Decision::NoWildcards { .. } | Decision::Narrowed { .. } => false,
            Decision::Default { allows } => *allows,
        }
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.allows() { "allow" } else { "deny" };
        match self {
            Decision::Rule { role, rule } => {
                let action = match rule.kind() {
                    RuleKind::Publish => "publish",
                    RuleKind::Receive => "receive",
                    RuleKind::SubscribeLiteral => "subscribe_literal",
                    RuleKind::SubscribePattern => "subscribe",
                    RuleKind::UnsubscribeLiteral => "unsubscribe_literal",
                    RuleKind::UnsubscribePattern => "unsubscribe",
                    RuleKind::Unspecified => "nothing",
                };
                write!(f, "role {role:?}: {verdict} {action} {:?}", rule.topic)
            }
            Decision::NoWildcards { role } => write!(f, "role {role:?}: deny wildcards"),
            Decision::Narrowed { role, grant } => {
                let filter = &grant.topic;
                write!(
                    f,
                    "role {role:?}: its grants to receive narrow {filter:?}, and none has this topic"
                )
            }
            Decision::Default { .. } => {
                write!(f, "no rule of a role matches: {verdict} by default")
            }
        }
    }
}

/// Whether two roles differ at most in their names, texts and versions.
pub(super) fn decide_alike(one: &v1::Role, other: &v1::Role) -> bool {
    one.denies_wildcards == other.denies_wildcards
        && (one.receiving() == v1::Receiving::Adds) == (other.receiving() == v1::Receiving::Adds)
        && one.limits == other.limits
        && one.rules == other.rules
}

/// Equal permissions give the same decisions and limits.
impl PartialEq for Permissions {
    fn eq(&self, other: &Self) -> bool {
        let mut pairs = self.roles.iter().zip(other.roles.iter());
        self.defaults == other.defaults
            && self.is_narrowed == other.is_narrowed
            && self.roles.len() == other.roles.len()
            && pairs.all(|(a, b)| Arc::ptr_eq(a, b) || (a.name == b.name && decide_alike(a, b)))
    }
}

impl Permissions {
    pub(super) fn new<'a>(
        roles: impl Iterator<Item = &'a Arc<Role>>,
        state: &State,
    ) -> Permissions {
        let roles: Arc<[Arc<Role>]> = roles.cloned().collect();
        let policy = &state.policy;
        Permissions {
            is_narrowed: !state.is_held_back && roles.iter().any(|role| role.narrowing.is_some()),
            roles,
            defaults: Defaults {
                publish: policy.allows_publish,
                receive: !policy.denies_receive,
                subscribe: policy.allows_subscribe,
                unsubscribe: !policy.denies_unsubscribe,
            },
        }
    }

    /// The first matching rule decides. Within a role, a literal rule precedes all patterns.
    pub fn decide(&self, who: Names<'_>, request: Request<'_>) -> Decision<'_> {
        use RuleKind::{
            SubscribeLiteral, SubscribePattern, UnsubscribeLiteral, UnsubscribePattern,
        };
        let Defaults {
            publish,
            receive,
            subscribe,
            unsubscribe,
        } = self.defaults;
        let (topic, literal, pattern, default) = match request {
            Request::Publish(name) => (name, None, RuleKind::Publish, publish),
            Request::Receive(name) => (name, None, RuleKind::Receive, receive),
            Request::Subscribe(it) => (it, Some(SubscribeLiteral), SubscribePattern, subscribe),
            Request::Unsubscribe(it) => (
                it,
                Some(UnsubscribeLiteral),
                UnsubscribePattern,
                unsubscribe,
            ),
        };
        for role in self.roles.iter() {
            if role.denies_wildcards && pattern == SubscribePattern && topic.contains(['+', '#']) {
                return Decision::NoWildcards { role: &role.name };
            }
            let name = || Some(topic).filter(|topic| is_plain(who, topic));
            let equal =
                literal.and_then(|kind| role.first_rule(kind, name, |it| it.topic == topic));
            let found =
                equal.or_else(|| role.first_rule(pattern, name, |it| covers(it, who, topic)));
            if let Some(rule) = found {
                let role = &role.name;
                return Decision::Rule { role, rule };
            }
        }
        let allows = default && !topic.starts_with(CONTROL);
        if allows
            && self.is_narrowed
            && pattern == RuleKind::Receive
            && let Some(denial) = self.narrowed(who, topic)
        {
            return denial;
        }
        Decision::Default { allows }
    }

    /// The denial of a topic that a narrowed grant to subscribe has, unless a grant that is not narrowed has it, too.
    fn narrowed(&self, who: Names<'_>, topic: &str) -> Option<Decision<'_>> {
        let (role, grant) = self.roles.iter().find_map(|role| {
            role.narrowing.as_ref()?;
            let grant = first_grant(role, who, topic, |grant| is_narrowed(role, grant, who))?;
            Some((role.name.as_str(), grant))
        })?;
        let is_granted_whole = self.roles.iter().any(|role| {
            first_grant(role, who, topic, |grant| !is_narrowed(role, grant, who)).is_some()
        });
        (!is_granted_whole).then_some(Decision::Narrowed { role, grant })
    }

    /// The names of the roles that narrow a grant to subscribe. Their rules do not tell that by themselves.
    pub fn narrowing_roles(&self) -> impl Iterator<Item = &str> {
        let roles = self.roles.iter();
        let narrowing = roles.filter(|role| self.is_narrowed && role.narrowing.is_some());
        narrowing.map(|role| role.name.as_str())
    }

    /// Whether a delivery outside `$CONTROL` can be denied.
    pub fn restricts_receiving(&self) -> bool {
        !self.defaults.receive
            || self.is_narrowed
            || self.roles.iter().any(|role| role.denies_some_receiving)
    }

    /// `false` if the user may subscribe to none of the topics that the filter matches.
    pub fn may_subscribe_within(&self, who: Names<'_>, filter: &str) -> bool {
        let overlaps = |rule: &v1::RoleRule| {
            [&who.fill(&rule.topic), &rule.topic]
                .iter()
                .any(|it| topic::overlaps(it, filter))
        };
        let mut rules = self.roles.iter().flat_map(|role| &role.rules);
        self.defaults.subscribe
            || rules.any(|it| {
                let is_for_subscribing = matches!(
                    it.kind(),
                    RuleKind::SubscribeLiteral | RuleKind::SubscribePattern
                );
                it.allow && is_for_subscribing && overlaps(it)
            })
    }

    /// Whether a rule for subscribing or receiving has `%u`, and whether one has `%c`.
    pub fn reading_depends_on_names(&self) -> (bool, bool) {
        let depends = |on: fn(&Role) -> bool| self.roles.iter().any(|role| on(role));
        (
            depends(|it| it.reads_by_user),
            depends(|it| it.reads_by_client),
        )
    }

    /// The rules for subscribing and receiving, in the order in which they decide.
    pub fn reading_rules(&self) -> impl Iterator<Item = &v1::RoleRule> {
        let of_kinds = move |kinds: &'static [RuleKind]| {
            self.roles.iter().flat_map(move |role| {
                kinds.iter().flat_map(move |kind| {
                    role.rules.iter().filter(move |rule| rule.kind() == *kind)
                })
            })
        };
        of_kinds(&[RuleKind::SubscribeLiteral, RuleKind::SubscribePattern])
            .chain(of_kinds(&[RuleKind::Receive]))
    }

    /// The names of the roles, in their order.
    pub fn role_names(&self) -> impl Iterator<Item = &str> {
        self.roles.iter().map(|role| &*role.name)
    }

    /// Each limit from the first role that sets it.
    pub fn limits(&self) -> v1::RoleLimits {
        fn fill<T: Clone + Default + PartialEq>(limit: &mut T, next: &T) {
            if *limit == T::default() {
                limit.clone_from(next);
            }
        }
        let mut limits = v1::RoleLimits::default();
        for next in self.roles.iter().filter_map(|role| role.limits.as_ref()) {
            fill(&mut limits.connections, &next.connections);
            fill(&mut limits.messages_per_second, &next.messages_per_second);
            fill(&mut limits.queue_bytes, &next.queue_bytes);
            fill(&mut limits.retained_bytes, &next.retained_bytes);
            fill(&mut limits.topic_prefix, &next.topic_prefix);
            fill(&mut limits.client_id_prefix, &next.client_id_prefix);
            fill(&mut limits.subscriptions, &next.subscriptions);
            fill(&mut limits.offline_sessions, &next.offline_sessions);
            fill(&mut limits.delayed_messages, &next.delayed_messages);
            fill(&mut limits.stream_groups, &next.stream_groups);
            fill(&mut limits.adds_no_groups, &next.adds_no_groups);
            fill(&mut limits.publishes_over_http, &next.publishes_over_http);
        }
        limits
    }
}

fn is_narrowed(role: &Role, grant: &v1::RoleRule, who: Names<'_>) -> bool {
    let narrowing = role.narrowing.as_ref();
    narrowing.is_some_and(|narrowing| narrowing.narrows(&role.rules, grant, who))
}

/// The first grant to subscribe that has this topic name, and passes the test.
fn first_grant<'r>(
    role: &'r Role,
    who: Names<'_>,
    topic: &str,
    test: impl Fn(&v1::RoleRule) -> bool,
) -> Option<&'r v1::RoleRule> {
    let name = || is_plain(who, topic).then_some(topic);
    let literal = role.first_rule(RuleKind::SubscribeLiteral, name, |rule| {
        rule.allow && topic::matches(&rule.topic, topic) && test(rule)
    });
    literal.or_else(|| {
        role.first_rule(RuleKind::SubscribePattern, name, |rule| {
            rule.allow && covers(rule, who, topic) && test(rule)
        })
    })
}

/// Describes the denials of a role that can never decide, because an earlier rule allows all their topics.
pub fn shadowed_denials(role: &v1::Role) -> Vec<String> {
    /// The search is quadratic, and a role can have 10,000 rules.
    const DENIALS_MAX: usize = 200;
    let mut rules = Vec::from_iter(&role.rules);
    rules.sort_by_key(|rule| std::cmp::Reverse(rule.priority));
    let placeholders = Names {
        client_id: "%c",
        user_name: "%u",
    };
    let denials = rules
        .iter()
        .enumerate()
        .filter(|(_, rule)| !rule.allow)
        .take(DENIALS_MAX);
    let shadowed = denials.filter_map(|(at, denial)| {
        let mut earlier = rules[..at].iter().filter(|rule| rule.kind == denial.kind);
        let first = earlier.find(|rule| match denial.kind() {
            RuleKind::SubscribeLiteral | RuleKind::UnsubscribeLiteral => rule.topic == denial.topic,
            _ => covers(rule, placeholders, &denial.topic),
        })?;
        let denial = Decision::Rule { role: &role.name, rule: denial };
        first.allow.then(|| format!("{denial} never applies, because an earlier rule allows {:?}. Put the denial first, or give it a higher priority", first.topic))
    });
    shadowed.collect()
}

/// Whether [`covers`] follows the ordinary matching of topic names for this request.
fn is_plain(who: Names<'_>, topic: &str) -> bool {
    let has_one_level = |name: &str| !name.as_bytes().contains(&b'/');
    !topic.starts_with('$')
        && !topic.bytes().any(|byte| matches!(byte, b'+' | b'#'))
        && has_one_level(who.user_name)
        && has_one_level(who.client_id)
}

/// Whether the rule's filter matches a topic name, or every name that a filter matches.
fn covers(rule: &v1::RoleRule, who: Names<'_>, topic: &str) -> bool {
    // Neither a wildcard nor a name opens `$SYS` or `$CONTROL`. A denied pattern `#` includes them, as in mosquitto 2.0.
    let denies_filters =
        || !rule.allow && !matches!(rule.kind(), RuleKind::Publish | RuleKind::Receive);
    if topic.starts_with('$') && !rule.topic.starts_with('$') && !denies_filters() {
        return false;
    }
    let mut rest = Some(topic);
    for level in rule.topic.split('/') {
        if level == "#" {
            return true;
        }
        let Some(levels) = rest else { return false };
        let wanted = match level {
            "+" if levels == "#" => return false,
            "+" => levels.split('/').next().unwrap_or_default(),
            "%u" | "%c" => {
                let name = if level == "%u" {
                    who.user_name
                } else {
                    who.client_id
                };
                // Such a name would reach the topics of others. It still matches a denying rule, as text.
                if name.is_empty() || (rule.allow && name.contains(['+', '#', '/'])) {
                    return false;
                }
                name
            }
            text => text,
        };
        rest = match levels.strip_prefix(wanted) {
            Some("") => None,
            Some(more) if more.starts_with('/') => Some(&more[1..]),
            _ => return false,
        };
    }
    rest.is_none()
}
