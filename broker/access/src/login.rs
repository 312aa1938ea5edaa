//! The facts of a login, as the [`Gate`](crate::Gate) takes and returns them.

use crate::AccessRules;
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::SystemTime,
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
    /// The client is disconnected when the plugin's accounts no longer give this stamp.
    pub stamp: Option<LoginStamp>,
    /// Precedes all topics of the client, after the listener's mount point. Usually empty.
    pub topic_prefix: String,
    /// Values for the requests to an access server.
    pub attributes: LoginAttributes,
}

/// The reason why a client is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The user name or the password is wrong.
    BadCredentials,
    /// The client is known, but may not connect.
    NotAuthorized,
    /// A login server has refused with this HTTP status, which can also mean that its address is wrong.
    ByStatus {
        /// From 400 to 499.
        status: u16,
        /// Whether the client is told as for `NotAuthorized`, or as for `BadCredentials`.
        is_known: bool,
    },
    /// The authentication service is unavailable.
    Unavailable,
    /// Too many logins are pending. The client may retry.
    Busy,
}

/// The `client_attrs` of a login.
pub type LoginAttributes = BTreeMap<String, String>;

/// A digest of everything that a login relied on. It is valid only within one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoginStamp {
    plugin: u32,
    account: [u8; 8],
}

impl LoginStamp {
    /// `account` covers each value whose change ends the login, such as the stored hash of the password and the right
    /// of a superuser.
    pub fn new(plugin: &str, account: impl Hash) -> LoginStamp {
        LoginStamp {
            plugin: digest(plugin) as u32,
            account: digest(account).to_le_bytes(),
        }
    }

    /// Whether this plugin has given the stamp.
    pub fn is_of(self, plugin: &str) -> bool {
        self.plugin == digest(plugin) as u32
    }
}

fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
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
