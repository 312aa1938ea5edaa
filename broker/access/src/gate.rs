//! Decides whether a CONNECT is admitted, and on what basis.
//!
//! [`Gate::admit`] is a pure function of the settings, the rules and the [`Evidence`] of the login. The [`Door`] decides
//! on clients without any evidence. `docs/internals/authentication.md` shows the decision as a table.

use crate::{
    AccessRules, Action, ConfirmedSubjects, Decision, Denial, Door, Grant, LoginKind, Logins,
    Permission, Principal, Rule, Subject,
};

/// The settings and rules that decide on the clients of one listener.
#[derive(Clone, Copy)]
pub struct Gate<'a> {
    /// Decides on a client without a verified login.
    pub door: Door,
    /// Whether `mqtt.require_login` or the cluster's accounts require a verified login.
    pub requires_login: bool,
    /// The login plugins that check this listener.
    pub logins: Logins,
    /// Whether `node.compatibility` is `"rmqtt"`.
    pub follows_rmqtt: bool,
    /// The rules of `rmqtt-acl`.
    pub rules: Option<&'a AccessRules>,
    /// The subjects whose rules need no password.
    pub confirmed: &'a ConfirmedSubjects,
    /// The state of the client's user name in the cluster's accounts.
    pub user: ClusterUser,
}

/// The state of a user name in the cluster's accounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterUser {
    /// The accounts do not know the name.
    Absent,
    /// They had such a user.
    Removed,
    /// The user may log in.
    Active,
    /// The user may not log in.
    Disabled,
    /// The user may log in only with another client identifier.
    BoundElsewhere,
}

/// The result of checking a client's credentials.
pub enum Evidence {
    /// The basis on which the client has proved to be the cluster's user of its name, if it has.
    OfAccount(Option<Basis>),
    /// Enhanced authentication has proved the user name.
    OfMethod(Grant),
    /// The decision of the login plugins.
    OfPlugins(Decision),
}

impl From<Decision> for Evidence {
    fn from(decision: Decision) -> Evidence {
        Evidence::OfPlugins(decision)
    }
}

/// The evidence on which a client is admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// An account, a login plugin or a rule has verified a password or token.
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
    /// Set if a rule or the default has admitted the client.
    pub undecided: Option<Undecided>,
}

/// The facts under which a rule or the default has admitted a client. With them and [`Decision::Pass`], a gate judges the
/// same login under other rules. So a later user or login plugin disconnects nobody.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undecided {
    /// How the client has identified itself.
    pub kind: LoginKind,
    /// See [`Gate::logins`].
    pub logins: Logins,
    /// See [`Gate::door`].
    pub door: Door,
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
    /// Nothing has verified the login, and there is authentication, or the listener has `allow_anonymous = false`.
    BesideAuthentication,
    /// There is no authentication, the client is on another machine, and no setting admits it.
    NotLocal,
    /// The name is that of a user of the cluster, and something other than its account has checked the client.
    NameOfClusterUser,
    /// See [`ClusterUser::Removed`].
    RemovedUser,
    /// See [`ClusterUser::Disabled`].
    DisabledUser,
    /// See [`ClusterUser::BoundElsewhere`].
    BoundElsewhere,
}

impl<'a> Gate<'a> {
    /// Whether the login plugins are asked about a client. If not, their decision is [`Decision::Pass`].
    pub fn asks_plugins(&self, kind: LoginKind, password: Option<&[u8]>) -> bool {
        let needs_no_login = self.follows_rmqtt
            && kind == LoginKind::Anonymous
            && self.door.allow_anonymous == Some(true)
            && password.is_none();
        self.logins != Logins::Absent && !needs_no_login
    }

    /// Decides on a client.
    ///
    /// # Errors
    /// The client is refused.
    pub fn admit(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
        evidence: impl Into<Evidence>,
    ) -> Result<Admission<'a>, Rejection> {
        use ClusterUser::{Absent, Active, BoundElsewhere, Disabled, Removed};
        match (evidence.into(), self.user) {
            // Only a client with the right password learns the state of the account.
            (Evidence::OfAccount(None), _) => Err(Rejection::ByPlugin(Denial::BadCredentials)),
            (Evidence::OfAccount(Some(basis)), Active) => Ok(verified(basis, Grant::default())),
            (Evidence::OfAccount(_), Disabled) => Err(Rejection::DisabledUser),
            (Evidence::OfAccount(_), BoundElsewhere) => Err(Rejection::BoundElsewhere),
            (Evidence::OfAccount(_), Absent | Removed) => Err(Rejection::UnknownUser),
            (_, Active | Disabled | BoundElsewhere) => Err(Rejection::NameOfClusterUser),
            (Evidence::OfMethod(grant), Absent) => Ok(verified(Basis::Secret, grant)),
            (Evidence::OfMethod(_), Removed) => Err(Rejection::RemovedUser),
            (Evidence::OfPlugins(decision), Absent) => {
                self.admit_after_plugins(who, kind, decision)
            }
            // The certificate of a removed user stays valid, so only another password can bring the name back.
            (Evidence::OfPlugins(decision), Removed) => {
                Some(self.admit_after_plugins(who, kind, decision)?)
                    .filter(|admission| admission.basis == Basis::Secret)
                    .ok_or(Rejection::RemovedUser)
            }
        }
    }

    fn admit_after_plugins(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
        decision: Decision,
    ) -> Result<Admission<'a>, Rejection> {
        let is_certified = kind == LoginKind::Certified;
        match decision {
            Decision::Admit(grant) if is_certified => Ok(verified(Basis::Certificate, grant)),
            Decision::Admit(grant) => Ok(verified(Basis::Secret, grant)),
            Decision::Deny(denial) => Err(Rejection::ByPlugin(denial)),
            Decision::NeedsSecret(denial) if is_certified => Err(Rejection::ByPlugin(denial)),
            Decision::Declined(denial) | Decision::NeedsSecret(denial) => {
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
        let rule = self.admitting_rule(who, kind)?;
        let basis = match (kind, rule) {
            (LoginKind::Certified, _) => Basis::Certificate,
            (_, Some(rule)) => basis_of(rule),
            (_, None) => {
                self.check_default(kind)?;
                Basis::Nothing
            }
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
            undecided: Some(Undecided {
                kind,
                logins: self.logins,
                door: self.door,
            }),
        })
    }

    /// Decides on a client that no certificate, plugin or rule has admitted.
    fn check_default(&self, kind: LoginKind) -> Result<(), Rejection> {
        if kind == LoginKind::Named && self.logins != Logins::Absent {
            return Err(Rejection::UnknownUser);
        }
        if self.requires_login {
            return Err(Rejection::Unverified);
        }
        self.door.welcome(kind).map(drop)
    }

    /// The rule for CONNECT that admits the client. `None` leaves the client to the default.
    fn admitting_rule(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
    ) -> Result<Option<&'a Rule>, Rejection> {
        let admits = |rule: &&Rule| {
            rule.permission == Permission::Allow && !self.leaves_to_default(rule, kind)
        };
        let Some(first) = self.deciding_rule(who, kind, |_| true) else {
            if kind == LoginKind::Named && self.has_rules_of_rmqtt() {
                return Err(Rejection::ByRules);
            }
            return Ok(None);
        };
        if first.permission == Permission::Deny {
            return Err(Rejection::ByRules);
        }
        let is_welcome = kind == LoginKind::Certified
            || self.door.trusts_clients
            || self.door.welcome(kind).is_ok();
        if is_welcome {
            return Ok(Some(first).filter(admits));
        }
        // The default refuses this client, and says why.
        let is_trusted =
            |rule: &Rule| basis_of(rule) == Basis::Secret || self.confirmed.contains(&rule.subject);
        Ok(self.deciding_rule(who, kind, is_trusted).filter(admits))
    }

    /// The first rule for CONNECT that matches the client, and either denies, or counts and has enough evidence.
    fn deciding_rule(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
        counts: impl Fn(&Rule) -> bool,
    ) -> Option<&'a Rule> {
        self.rules?.first_for_connect(who, |rule| {
            rule.permission == Permission::Deny
                || (self.suffices(basis_of(rule), kind) && counts(rule))
        })
    }

    /// The rule that would have admitted a refused client if `confirm_without_login` named its subject.
    pub fn unconfirmed_rule(
        &self,
        who: &Principal<'_>,
        kind: LoginKind,
        rejection: Rejection,
    ) -> Option<&'a Rule> {
        use Rejection::{Anonymous, BesideAuthentication, NotLocal, UnknownUser};
        let (Anonymous | BesideAuthentication | NotLocal | UnknownUser) = rejection else {
            return None;
        };
        let mut open = *self;
        open.door.allow_anonymous = Some(true);
        open.admit_undecided(who, kind).ok()?.rule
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
        self.follows_rmqtt && self.rules.is_some()
    }
}

fn verified<'a>(basis: Basis, grant: Grant) -> Admission<'a> {
    Admission {
        basis,
        grant,
        rule: None,
        undecided: None,
    }
}

/// The evidence on which an allow rule for CONNECT admits its clients.
fn basis_of(rule: &Rule) -> Basis {
    match (&rule.subject.password, rule.subject.network) {
        (Some(_), _) => Basis::Secret,
        (None, Some(_)) => Basis::Address,
        (None, None) => Basis::Nothing,
    }
}

#[cfg(test)]
mod tests;
