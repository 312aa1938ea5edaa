//! Access rules: the first rule that matches the client, the action and the topic decides.
//!
//! A PUBLISH names one topic. A SUBSCRIBE requests all topics that its filter can match: an allow rule must cover the
//! whole filter, while a deny rule only needs to overlap it. Otherwise `+/#` would bypass a rule that protects
//! `secret/#`.
//!
//! A name with slashes expands to several levels. For the client `hall/7`, `of/%c/#` becomes `of/hall/7/#`, which the
//! same rule also covers for the client `hall`. See `placeholder` for other special names.
//!
//! Rules also apply to the CONNECT of a client on which no login plugin has decided; see [`crate::Gate`].

mod ending;
mod index;
mod name_pattern;
mod names;
mod read_filter;
mod request;
#[cfg(test)]
mod tests;

pub use ending::{MissingEnd, Unmatched, idle_grant_to_receive};
pub use index::RuleIndex;
pub use name_pattern::NamePattern;
pub use names::Name;
pub use read_filter::{ReadFilter, most_general_name};
pub use request::{Access, AccessRequest, Options, Share};

use super::placeholder::{self, Placed, Wildcards};
use aws_lc_rs::digest::{SHA256, digest};
use ipnet::IpNet;
use raftmq_mqtt::topic;
use raftmq_proto::v1::ClientAttributes;
use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

/// The client that requests access.
#[derive(Clone, Copy, Debug)]
pub struct Principal<'a> {
    /// The client identifier.
    pub client_id: &'a str,
    /// The user name of CONNECT or of the client's certificate.
    pub user_name: Option<&'a str>,
    /// The hash of the password in CONNECT.
    pub password: Option<&'a PasswordMark>,
    /// The client's address, from the socket or from a trusted proxy.
    pub ip: IpAddr,
    /// The name of the client's listener.
    pub listener: &'a str,
    /// 3, 4 or 5; `None` if unknown.
    pub protocol_version: Option<u8>,
}

impl<'a> Principal<'a> {
    /// A client as the table has it, without its password. An unknown address is the unspecified one, which no host has.
    pub fn stored(client_id: &'a str, client: &'a ClientAttributes) -> Principal<'a> {
        let peer = client.peer_address.parse::<SocketAddr>();
        Principal {
            client_id,
            user_name: Some(client.username.as_str()).filter(|name| !name.is_empty()),
            password: None,
            ip: peer.map_or(Ipv4Addr::UNSPECIFIED.into(), |peer| peer.ip()),
            listener: &client.listener,
            protocol_version: u8::try_from(client.protocol_version).ok(),
        }
    }
}

/// The hash by which rules compare a password, so that the plain text is not kept for the whole connection.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct PasswordMark([u8; 32]);

impl PasswordMark {
    /// Hashes a password.
    pub fn new(password: &[u8]) -> PasswordMark {
        PasswordMark(sha256(password))
    }

    /// The hash.
    pub fn digest(&self) -> [u8; 32] {
        self.0
    }
}

/// The SHA-256 digest. On a processor without SHA instructions, aws-lc needs 40 % fewer instructions than the crate sha2.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}

impl fmt::Debug for PasswordMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

/// The result of checking a list of rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An allow rule matches first.
    Allowed,
    /// A deny rule matches first.
    Denied,
    /// No rule matches.
    NoMatch,
}

/// A list of rules, in their order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessRules {
    /// The first matching rule decides.
    pub rules: Vec<Rule>,
    /// Whether a denied PUBLISH disconnects the client. Otherwise the client gets a reason code, if its MQTT version
    /// has one.
    pub disconnects_publishers: bool,
    /// Applies if no rule matches.
    pub unmatched: Unmatched,
    /// Whether a client with a denied will connects without it. Otherwise the client is refused.
    pub drops_denied_wills: bool,
    /// Whether a will needs no permission from these rules, nor from those of a login.
    pub exempts_wills: bool,
    /// An index of `rules`. Short lists need none.
    pub index: Option<RuleIndex>,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The result if the rule matches.
    pub permission: Permission,
    /// The clients that the rule matches.
    pub subject: Subject,
    /// The requests that the rule matches.
    pub action: Action,
    /// Empty: every topic.
    pub topics: Vec<TopicPattern>,
    /// Conditions on QoS, RETAIN and the form of a subscription.
    pub options: Options,
    /// Whether a client that this rule admits is exempt from all rules.
    pub superuser: bool,
}

/// The result of a matching rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Allows the request.
    Allow,
    /// Denies the request.
    Deny,
}

/// The clients to which a rule applies. All given conditions must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Subject {
    /// The exact user name.
    pub user_name: Option<String>,
    /// The hash of the password.
    pub password: Option<PasswordMark>,
    /// The exact client identifier.
    pub client_id: Option<String>,
    /// An expression that the user name matches. A client without a user name never does.
    pub user_pattern: Option<NamePattern>,
    /// An expression that the client identifier matches.
    pub client_pattern: Option<NamePattern>,
    /// A network that contains the client's address.
    pub network: Option<IpNet>,
    /// The name of the client's listener.
    pub listener: Option<String>,
    /// Whether the user name is missing or empty.
    pub anonymous: Option<bool>,
    /// Whether the user name or the client identifier contains `+` or `#`.
    pub wildcard_in_name: Option<bool>,
    /// 3, 4 or 5.
    pub protocol_version: Option<u8>,
}

/// The requests to which a rule applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// CONNECT.
    Connect,
    /// PUBLISH, and the will of a CONNECT.
    Publish,
    /// SUBSCRIBE.
    Subscribe,
    /// PUBLISH and SUBSCRIBE.
    Both,
    /// CONNECT, PUBLISH and SUBSCRIBE.
    All,
    /// The delivery of a message; see [`ReadFilter`].
    Receive,
    /// PUBLISH, and the delivery of a message.
    PublishAndReceive,
}

/// Topics of a rule; `%c` in them stands for the client identifier, `%u` for the user name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicPattern {
    /// Names that the filter matches.
    Filter(String),
    /// Exactly this name or filter, wildcards included.
    Equal(String),
    /// Like `Filter`, but a deny rule applies only to subscriptions that it covers completely.
    Within(String),
    /// Like `Filter`, without placeholders.
    Verbatim(String),
}

impl TopicPattern {
    /// The pattern as written.
    pub fn text(&self) -> &str {
        let (Self::Filter(text) | Self::Equal(text) | Self::Within(text) | Self::Verbatim(text)) =
            self;
        text
    }

    fn placed(&self, who: &Principal<'_>) -> Placed<'_> {
        let values = [("%c", Some(who.client_id)), ("%u", who.user_name)];
        match self {
            Self::Verbatim(text) => Placed::Known(text.as_str().into()),
            _ => placeholder::in_topic(self.text(), &values),
        }
    }
}

impl AccessRules {
    /// The verdict of the first matching rule.
    pub fn verdict<'a>(
        &self,
        who: &Principal<'_>,
        request: impl Into<AccessRequest<'a>>,
    ) -> Verdict {
        match self
            .deciding(who, &request.into())
            .map(|(_, rule)| rule.permission)
        {
            Some(Permission::Allow) => Verdict::Allowed,
            Some(Permission::Deny) => Verdict::Denied,
            None => Verdict::NoMatch,
        }
    }

    /// The first rule for CONNECT that matches the client, among those that count. Its topics are ignored.
    pub(crate) fn first_for_connect(
        &self,
        who: &Principal<'_>,
        counts: impl Fn(&Rule) -> bool,
    ) -> Option<&Rule> {
        let mut rules = self.candidates(who.client_id, who.user_name);
        rules.find(|rule| rule.is_for_connect() && rule.subject.matches(who) && counts(rule))
    }

    /// Whether a rule admits a client by a password.
    pub fn has_passwords(&self) -> bool {
        let mut rules = self.rules.iter();
        rules.any(|rule| rule.admits_clients() && rule.subject.password.is_some())
    }

    /// Whether a rule admits a client by a password, or a named user by its address.
    pub fn checks_logins(&self) -> bool {
        self.rules.iter().any(|rule| {
            let subject = &rule.subject;
            rule.admits_clients()
                && (subject.password.is_some()
                    || subject.user_name.is_some() && subject.network.is_some())
        })
    }

    /// Whether the table's attributes of a client suffice for a verdict on its topics. They have no password, and those
    /// of version 0.1.0 have no listener.
    pub fn can_judge_absent(&self, who: &Principal<'_>) -> bool {
        !self.candidates(who.client_id, who.user_name).any(|rule| {
            let subject = &rule.subject;
            rule.action != Action::Connect
                && subject
                    .user_name
                    .as_deref()
                    .is_none_or(|name| who.user_name == Some(name))
                && (subject.password.is_some()
                    || subject.listener.is_some() && who.listener.is_empty())
        })
    }

    /// The rules that can decide whether this client gets a message, whatever their topics are. `request` is its
    /// subscription to any topic name.
    pub fn reading_rules(&self, who: &Principal<'_>, request: &AccessRequest<'_>) -> Vec<&Rule> {
        let can_decide = |rule: &&Rule| match rule.action {
            Action::Connect | Action::Publish => false,
            Action::Receive | Action::PublishAndReceive => true,
            Action::Subscribe | Action::Both | Action::All => {
                rule.options.include(request, who, rule.permission)
            }
        };
        let rules = self.candidates(who.client_id, who.user_name);
        rules
            .filter(|rule| rule.subject.matches(who))
            .filter(can_decide)
            .collect()
    }

    /// The first matching rule and its index.
    pub(crate) fn deciding(
        &self,
        who: &Principal<'_>,
        request: &AccessRequest<'_>,
    ) -> Option<(usize, &Rule)> {
        let at = self.first_position(who, request.access, |rule| rule.applies(who, request))?;
        Some((at, &self.rules[at]))
    }

    /// The index of the first rule that counts, and that matches if the unknown facts of a stored client fit it.
    pub(crate) fn first_possible(
        &self,
        who: &Principal<'_>,
        request: &AccessRequest<'_>,
        counts: impl Fn(&Rule) -> bool,
    ) -> Option<usize> {
        self.first_position(who, request.access, |rule| {
            let subject = &rule.subject;
            let fitting = Principal {
                password: subject.password.as_ref(),
                listener: subject
                    .listener
                    .as_deref()
                    .filter(|_| who.listener.is_empty())
                    .unwrap_or(who.listener),
                protocol_version: who.protocol_version.or(subject.protocol_version),
                ..*who
            };
            counts(rule) && rule.applies(&fitting, request)
        })
    }
}

impl Rule {
    fn is_for_connect(&self) -> bool {
        matches!(self.action, Action::Connect | Action::All)
    }

    /// Whether this is an allow rule for CONNECT.
    pub fn admits_clients(&self) -> bool {
        self.permission == Permission::Allow && self.is_for_connect()
    }

    fn applies(&self, who: &Principal<'_>, request: &AccessRequest<'_>) -> bool {
        let access = request.access;
        let of_this_action = matches!(
            (self.action, access),
            (Action::Both | Action::All, _)
                | (
                    Action::Publish | Action::PublishAndReceive,
                    Access::Publish(_)
                )
                | (Action::Subscribe, Access::Subscribe(_))
        );
        // An allow rule must name a `$SYS` topic explicitly, just as `#` does not match one [MQTT-4.7.2-1].
        let matches_any_topic = self.topics.is_empty()
            && !(self.permission == Permission::Allow && access.is_to_system());
        of_this_action
            && self.options.include(request, who, self.permission)
            && self.subject.matches(who)
            && (matches_any_topic
                || self
                    .topics
                    .iter()
                    .any(|t| self.matches_topic(t, who, access)))
    }

    fn matches_topic(
        &self,
        pattern: &TopicPattern,
        who: &Principal<'_>,
        access: Access<'_>,
    ) -> bool {
        let (Access::Publish(asked) | Access::Subscribe(asked)) = access;
        let is_equal = matches!(pattern, TopicPattern::Equal(_));
        let filter = match pattern.placed(who) {
            Placed::Known(filter) => filter,
            // With an unknown name, the rule allows nothing, and denies every topic that any name could produce.
            Placed::Unknown(unknown) => {
                let wildcards = match is_equal {
                    true => Wildcards::AreText,
                    false => Wildcards::Match,
                };
                return self.permission == Permission::Deny
                    && placeholder::could_be(&unknown, asked, wildcards);
            }
        };
        match (access, self.permission) {
            _ if is_equal => filter == asked,
            (Access::Publish(name), _) => topic::matches(&filter, name),
            _ if matches!(pattern, TopicPattern::Within(_)) => topic::covers(&filter, asked),
            (Access::Subscribe(asked), Permission::Allow) => topic::covers(&filter, asked),
            (Access::Subscribe(asked), Permission::Deny) => topic::overlaps(&filter, asked),
        }
    }
}

impl Subject {
    fn matches(&self, who: &Principal<'_>) -> bool {
        let user = self.user_name.as_deref();
        let client = self.client_id.as_deref();
        let ip = who.ip.to_canonical();
        let (password, version) = (self.password.as_ref(), self.protocol_version);
        let name = who.user_name.unwrap_or_default();
        let has_wildcard = || name.contains(['+', '#']) || who.client_id.contains(['+', '#']);
        user.is_none_or(|user| who.user_name == Some(user))
            && password.is_none_or(|password| who.password == Some(password))
            && version.is_none_or(|version| who.protocol_version == Some(version))
            && client.is_none_or(|client| who.client_id == client)
            && self.network.is_none_or(|network| network.contains(&ip))
            && self
                .listener
                .as_deref()
                .is_none_or(|listener| who.listener == listener)
            && self
                .anonymous
                .is_none_or(|wanted| name.is_empty() == wanted)
            && self
                .wildcard_in_name
                .is_none_or(|wanted| has_wildcard() == wanted)
            && self
                .user_pattern
                .as_ref()
                .is_none_or(|pattern| pattern.matches(who.user_name))
            && self
                .client_pattern
                .as_ref()
                .is_none_or(|pattern| pattern.matches(Some(who.client_id)))
    }
}
