//! The names on which a rule relies. A client chooses its names freely, so its login has to prove them.

use super::{Action, Rule, Share, TopicPattern};

/// One of the two names of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// The user name.
    User,
    /// The client identifier.
    Client,
}

impl Name {
    /// Both names.
    pub const ALL: [Name; 2] = [Name::User, Name::Client];

    /// The placeholder in a rule.
    pub fn short_placeholder(self) -> &'static str {
        match self {
            Name::User => "%u",
            Name::Client => "%c",
        }
    }

    /// The placeholder in other settings.
    pub fn long_placeholder(self) -> &'static str {
        match self {
            Name::User => "${username}",
            Name::Client => "${clientid}",
        }
    }

    /// The term of the MQTT standard.
    pub fn term(self) -> &'static str {
        match self {
            Name::User => "user name",
            Name::Client => "client identifier",
        }
    }
}

impl Rule {
    /// Whether a client can get other topics from this rule by sending another name. A denial counts, because another
    /// name escapes it. A rule with a password does not, because it is a login of its own.
    pub fn relies_on(&self, name: Name) -> bool {
        let subject = &self.subject;
        if self.action == Action::Connect || subject.password.is_some() {
            return false;
        }
        let is_in_subject = match name {
            Name::User => subject.user_name.is_some() || subject.user_pattern.is_some(),
            Name::Client => subject.client_id.is_some() || subject.client_pattern.is_some(),
        };
        let placeholder = name.short_placeholder();
        let is_in_topic = |pattern: &TopicPattern| {
            !matches!(pattern, TopicPattern::Verbatim(_)) && pattern.text().contains(placeholder)
        };
        is_in_subject
            || self.topics.iter().any(is_in_topic)
            || matches!(&self.options.share, Some(Share::Group(group)) if group.contains(placeholder))
    }
}
