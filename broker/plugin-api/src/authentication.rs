//! The contract of login plugins. [`crate::Gate`] turns their decisions into an admission or a refusal.

use crate::{AccessRules, Extensions, LoginStamp, Principal};
use futures::future::BoxFuture;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// How a client identifies itself. The broker classifies a client once, before it calls a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginKind {
    /// A verified certificate names its user.
    Certified,
    /// The user name is missing or empty.
    Anonymous,
    /// The client sent a user name that is not verified yet.
    Named,
}

impl LoginKind {
    /// Classifies a client.
    pub fn new(is_certified: bool, user_name: Option<&str>) -> LoginKind {
        match user_name {
            _ if is_certified => LoginKind::Certified,
            None | Some("") => LoginKind::Anonymous,
            Some(_) => LoginKind::Named,
        }
    }
}

/// Which kinds of login plugins are loaded. This determines how to treat a client that none of them has admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logins {
    /// There are no login plugins, so this node does not verify user names.
    Absent,
    /// All login plugins have passed the client on.
    PassedOn,
    /// The user name may be one that only enhanced authentication can prove.
    NotProved,
    /// A login plugin has [declined](Decision::Declined) the client.
    Declined,
}

impl Logins {
    /// Classifies the loaded plugins.
    pub fn of(extensions: &Extensions) -> Logins {
        match (
            extensions.authenticators.is_empty(),
            extensions.methods.is_empty(),
        ) {
            (_, false) => Logins::NotProved,
            (false, true) => Logins::PassedOn,
            (true, true) => Logins::Absent,
        }
    }
}

/// `mqtt.allow_anonymous`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnonymousClients {
    /// Clients without a user name may connect.
    Allowed,
    /// Only a plugin or a rule can admit a client without a user name.
    Refused,
}

impl From<bool> for AnonymousClients {
    fn from(allowed: bool) -> Self {
        match allowed {
            true => AnonymousClients::Allowed,
            false => AnonymousClients::Refused,
        }
    }
}

/// The identity that a client presents in CONNECT.
#[derive(Clone)]
pub struct Credentials {
    /// The client identifier.
    pub client_id: String,
    /// The user name of CONNECT or of the client's certificate.
    pub user_name: Option<String>,
    /// The password of CONNECT.
    pub password: Option<Vec<u8>>,
    /// How the client identifies itself.
    pub login_kind: LoginKind,
    /// The client's address, from the socket or from a trusted proxy.
    pub peer: SocketAddr,
    /// The name of the client's listener.
    pub listener: Arc<str>,
    /// 3, 4 or 5.
    pub protocol_version: u8,
    /// The names in the client's certificate.
    pub certificate: CertificateNames,
}

/// The names in a verified certificate. They are empty without one.
#[derive(Clone, Default)]
pub struct CertificateNames {
    /// The common name of the subject.
    pub common_name: String,
    /// The whole subject, as in RFC 4514.
    pub subject: String,
}

/// The decision of an authenticator.
pub enum Decision {
    /// No decision: the next authenticator is called.
    Pass,
    /// Like `Pass`, because the authenticator's server gave no valid response, and a setting tolerates that.
    Unanswered,
    /// The client is refused, unless a later authenticator, a rule's password or its certificate verifies it.
    Declined(Denial),
    /// Like `Declined`, but a certificate does not admit the client.
    NeedsSecret(Denial),
    /// The client may connect.
    Admit(Grant),
    /// The client is refused.
    Deny(Denial),
}

/// The permissions of an admitted client.
#[derive(Clone, Default)]
pub struct Grant {
    /// Exempts the client from access rules.
    pub superuser: bool,
    /// The client's own rules, checked before the node's.
    pub rules: Option<Arc<AccessRules>>,
    /// The time at which the client is disconnected.
    pub until: Option<SystemTime>,
    /// The client is disconnected when the plugin's [`Accounts`](crate::Accounts) no longer give this stamp.
    pub stamp: Option<LoginStamp>,
    /// Precedes all topics of the client, after the listener's mount point. Usually empty.
    pub topic_prefix: String,
    /// Values for the requests to an [`AccessServer`](crate::AccessServer).
    pub attributes: crate::LoginAttributes,
}

/// The reason why a client is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The user name or the password is wrong.
    BadCredentials,
    /// The client is known, but may not connect.
    NotAuthorized,
    /// The authentication service is unavailable.
    Unavailable,
    /// Too many logins are pending. The client may retry.
    Busy,
}

/// How long all authenticators together may take.
pub const AUTHENTICATION_TIME_MAX: Duration = Duration::from_secs(10);

/// A login plugin. It is called on the runtime of a shard and must not block.
pub trait Authenticator: Send + Sync {
    /// Checks a client's credentials.
    fn decide(&self, credentials: Arc<Credentials>) -> BoxFuture<'static, Decision>;

    /// Whether this client, without a password or certificate, can get [`Decision::Pass`] or [`Decision::Unanswered`].
    /// The list of [ways in](crate::Entrance::ways_in) relies on a `false`.
    fn may_pass_on(&self, _client: &Principal<'_>) -> bool {
        true
    }

    /// Whether a server may be refusing all clients without a user name, although the settings let it pass them on.
    /// That doubt ends with the first such client that it passes on.
    fn may_refuse_all_anonymous(&self) -> bool {
        false
    }

    /// A setting with which the plugin admits clients without a clear proof, in words for the operator.
    fn leniency(&self) -> Option<&'static str> {
        None
    }

    /// Whether a [`Grant`] of this plugin can have rules. A node that no longer knows the login of an offline session
    /// then cannot judge the session.
    fn may_grant_rules(&self) -> bool {
        true
    }
}

/// Verifies the passwords of the table's users. It is called on the runtime of a shard and must not block.
pub trait PasswordChecker: Send + Sync {
    /// Whether the client's password is that of `hash`. A missing password and an unreadable hash give `false`.
    ///
    /// # Errors
    /// The password was not checked, as a rule because too many checks wait: [`Denial::Busy`].
    fn check(
        &self,
        hash: &str,
        credentials: Arc<Credentials>,
    ) -> BoxFuture<'static, Result<bool, Denial>>;
}

/// Calls the authenticators in order until one decides.
pub async fn decide(
    authenticators: &[Arc<dyn Authenticator>],
    credentials: Credentials,
) -> Decision {
    let credentials = Arc::new(credentials);
    let asking = async {
        let mut undecided = Decision::Pass;
        for authenticator in authenticators {
            match authenticator.decide(credentials.clone()).await {
                Decision::Pass => {}
                Decision::Unanswered if !matches!(undecided, Decision::Pass) => {}
                doubt @ (Decision::Unanswered
                | Decision::Declined(_)
                | Decision::NeedsSecret(_)) => undecided = doubt,
                decision => return decision,
            }
        }
        undecided
    };
    let decision = tokio::time::timeout(AUTHENTICATION_TIME_MAX, asking).await;
    decision.unwrap_or(Decision::Deny(Denial::Unavailable))
}

/// Why a user may not read a stream over HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginError {
    /// The login is wrong, or no longer holds.
    Wrong(String),
    /// The rules do not allow the request.
    Denied(String),
    /// This node cannot tell at present.
    Undecided(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_classified_by_certificate_and_user_name() {
        for (is_certified, user_name, expected) in [
            (true, Some("boiler"), LoginKind::Certified),
            (true, None, LoginKind::Certified),
            (false, None, LoginKind::Anonymous),
            (false, Some(""), LoginKind::Anonymous),
            (false, Some("ann"), LoginKind::Named),
        ] {
            let login_kind = LoginKind::new(is_certified, user_name);
            assert_eq!(login_kind, expected, "{is_certified} {user_name:?}");
        }
    }
}
