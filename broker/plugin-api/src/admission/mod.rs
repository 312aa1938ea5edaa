//! Decides whether a CONNECT is admitted, and on what basis.
//!
//! [`Gate::admit`] is a pure function of the settings, the rules and the decision of the login plugins. The engine
//! calls it for real clients. [`Entrance::ways_in`] calls it for invented ones, on behalf of `raftmq check`,
//! `raftmq convert` and the doctor. `docs/security.md` shows the decision as a table.
//!
//! Users of the cluster and enhanced authentication verify a secret or a certificate themselves, and leave nothing to
//! decide.

mod ways_in;

pub use ways_in::{Entrance, WayIn};

use crate::{
    AccessRules, Action, AnonymousClients, Decision, Denial, Grant, LoginKind, Logins, Permission,
    Principal, Rule, Subject, Unmatched,
};
use raftmq_config::Compatibility;

/// The settings and rules that decide on the clients of one listener.
#[derive(Clone, Copy)]
pub struct Gate<'a> {
    /// The listener's `allow_anonymous`.
    pub anonymous: AnonymousClients,
    /// Whether `mqtt.require_login` or the cluster's accounts require a verified login.
    pub requires_login: bool,
    /// The login plugins that check this listener.
    pub logins: Logins,
    /// See `node.compatibility`.
    pub compatibility: Compatibility,
    /// The rules of `rmqtt-acl`.
    pub rules: Option<&'a AccessRules>,
}

/// The evidence on which a client is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// A login plugin or a rule has verified a password or token.
    Secret,
    /// A verified certificate names the client.
    Certificate,
    /// A rule trusts the client's address.
    Address,
    /// Any client could have sent this CONNECT.
    Nothing,
}

/// An admitted client.
pub struct Admission<'a> {
    /// The evidence.
    pub basis: Basis,
    /// The client's permissions.
    pub grant: Grant,
    /// The rule that has admitted the client, if any.
    pub rule: Option<&'a Rule>,
    /// Set unless a login plugin has admitted the client. With it as [`Gate::logins`], and [`Decision::Pass`], a gate
    /// judges the same login under other rules.
    pub undecided: Option<Logins>,
}

/// The reason why a client is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// A login plugin has refused the client, or its server has failed.
    ByPlugin(Denial),
    /// The rules for CONNECT refuse the client.
    ByRules,
    /// The client has no user name, and the listener requires one.
    Anonymous,
    /// No login plugin knows the user.
    UnknownUser,
    /// Logins are required, and nothing has verified this one.
    Unverified,
}

impl<'a> Gate<'a> {
    /// Whether the login plugins are asked about a client. If not, their decision is [`Decision::Pass`].
    pub fn asks_plugins(&self, kind: LoginKind, password: Option<&[u8]>) -> bool {
        let needs_no_login = self.compatibility == Compatibility::Rmqtt
            && kind == LoginKind::Anonymous
            && self.anonymous == AnonymousClients::Allowed
            && password.is_none();
        self.logins != Logins::Absent && !needs_no_login
    }

    /// Decides on a client, given the decision of the login plugins.
    ///
    /// # Errors
    /// The client is refused.
    pub fn admit(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
        decision: Decision,
    ) -> Result<Admission<'a>, Rejection> {
        match decision {
            Decision::Admit(grant) => Ok(Admission {
                basis: match kind {
                    LoginKind::Certified => Basis::Certificate,
                    LoginKind::Anonymous | LoginKind::Named => Basis::Secret,
                },
                grant,
                rule: None,
                undecided: None,
            }),
            Decision::Deny(denial) => Err(Rejection::ByPlugin(denial)),
            Decision::Declined(denial) => {
                let strict = Gate {
                    logins: Logins::Declined,
                    ..*self
                };
                strict
                    .admit_undecided(who, kind)
                    .or(Err(Rejection::ByPlugin(denial)))
            }
            // The server might have admitted the client, so the client should try again.
            Decision::Unanswered => self
                .admit_undecided(who, kind)
                .or(Err(Rejection::ByPlugin(Denial::Unavailable))),
            Decision::Pass => self.admit_undecided(who, kind),
        }
    }

    /// Applies the rules for CONNECT, and then the default.
    fn admit_undecided(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
    ) -> Result<Admission<'a>, Rejection> {
        let rule = match self.deciding_rule(who, kind) {
            None if kind == LoginKind::Named && self.has_rules_of_rmqtt() => {
                return Err(Rejection::ByRules);
            }
            Some(rule) if rule.permission == Permission::Deny => return Err(Rejection::ByRules),
            rule => rule.filter(|rule| !self.leaves_to_default(rule, kind)),
        };
        let basis = match (kind, rule) {
            (LoginKind::Certified, _) => Basis::Certificate,
            (_, Some(rule)) => basis_of(rule),
            (LoginKind::Anonymous, None) if self.anonymous == AnonymousClients::Refused => {
                return Err(Rejection::Anonymous);
            }
            (LoginKind::Named, None) if self.logins != Logins::Absent => {
                return Err(Rejection::UnknownUser);
            }
            (_, None) => Basis::Nothing,
        };
        let is_verified = matches!(basis, Basis::Secret | Basis::Certificate);
        if !is_verified && (self.requires_login || self.logins == Logins::Declined) {
            return Err(Rejection::Unverified);
        }
        Ok(Admission {
            basis,
            grant: Grant {
                superuser: rule.is_some_and(|rule| rule.superuser),
                ..Grant::default()
            },
            rule,
            undecided: Some(self.logins),
        })
    }

    /// The first rule for CONNECT that matches the client, and either denies or has enough evidence to admit it.
    fn deciding_rule(&self, who: &Principal<'_>, kind: LoginKind) -> Option<&'a Rule> {
        self.rules?.first_for_connect(who, |rule| {
            rule.permission == Permission::Deny || self.suffices(basis_of(rule), kind)
        })
    }

    /// Beside a login plugin, a rule needs more than a user name, because any client can send that name.
    fn suffices(&self, basis: Basis, kind: LoginKind) -> bool {
        match (kind, self.logins) {
            (LoginKind::Certified, _) | (_, Logins::Absent) => true,
            (_, Logins::Declined) => basis == Basis::Secret,
            (LoginKind::Anonymous, _) => true,
            (LoginKind::Named, Logins::PassedOn) if self.has_rules_of_rmqtt() => true,
            (LoginKind::Named, _) => basis != Basis::Nothing,
        }
    }

    /// `["allow", "all"]` admits no client itself, except that RMQTT lets it admit the users that its plugins ignore.
    fn leaves_to_default(&self, rule: &Rule, kind: LoginKind) -> bool {
        let is_ignored_user = kind == LoginKind::Named && self.logins == Logins::PassedOn;
        rule.action == Action::All && rule.subject == Subject::default() && !is_ignored_user
    }

    fn has_rules_of_rmqtt(&self) -> bool {
        self.rules
            .is_some_and(|rules| rules.unmatched == Unmatched::Denied)
    }
}

fn basis_of(rule: &Rule) -> Basis {
    match (&rule.subject.password, rule.subject.network) {
        (Some(_), _) => Basis::Secret,
        (None, Some(_)) => Basis::Address,
        (None, None) => Basis::Nothing,
    }
}
