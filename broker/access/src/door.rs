//! Decides whether a client may connect although nothing has verified its login.
//!
//! The first row that fits decides. `mqtt.require_login` and the cluster's policy overrule all of them.
//!
//! | case | clients without a verified login |
//! | --- | --- |
//! | `allow_anonymous = true` | all |
//! | required certificates, or `check_logins = false` | all; with `allow_anonymous = false` they need a user name |
//! | `allow_anonymous = false` | none |
//! | no authentication | local ones |
//! | an anonymous group | those without a user name, because the group's roles bind no other |
//! | any other | none. Local clients are no exception, because a local proxy would let every stranger in |

use crate::{LoginKind, Rejection, Subject};
use std::collections::HashSet;

/// The facts that decide on a client without a verified login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Door {
    /// The listener's `allow_anonymous`, or that of `[mqtt]`; `None` if neither is given.
    pub allow_anonymous: Option<bool>,
    /// Whether the listener requires certificates, or has `check_logins = false`.
    pub trusts_clients: bool,
    /// Whether there is a user, a login plugin or a rule with a password.
    pub has_authentication: bool,
    /// Whether the cluster's accounts have a group for clients without a user name.
    pub has_anonymous_group: bool,
    /// Whether the client is on this node's machine; see [`is_local`](crate::is_local).
    pub is_local: bool,
}

/// The reason why a client needs no verified login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Welcome {
    /// The settings of its listener say so.
    BySetting,
    /// It is local, and there is no authentication.
    AsLocal,
    /// It has no user name, and gets the roles of the anonymous group.
    ByGroup,
}

impl Door {
    /// Decides by the table above.
    ///
    /// # Errors
    /// The client needs a verified login.
    pub fn welcome(self, kind: LoginKind) -> Result<Welcome, Rejection> {
        let is_anonymous = kind == LoginKind::Anonymous;
        match self.allow_anonymous {
            Some(true) => Ok(Welcome::BySetting),
            Some(false) if is_anonymous => Err(Rejection::Anonymous),
            _ if self.trusts_clients => Ok(Welcome::BySetting),
            Some(false) => Err(Rejection::BesideAuthentication),
            None if self.is_local && !self.has_authentication => Ok(Welcome::AsLocal),
            None if is_anonymous && self.has_anonymous_group => Ok(Welcome::ByGroup),
            None if self.has_authentication => Err(Rejection::BesideAuthentication),
            None => Err(Rejection::NotLocal),
        }
    }
}

/// The subjects whose rules admit clients without a password, whatever the door says: `confirm_without_login`.
#[derive(Clone, Debug, Default)]
pub struct ConfirmedSubjects(HashSet<Subject>);

impl ConfirmedSubjects {
    /// Whether the list has exactly this subject.
    pub fn contains(&self, subject: &Subject) -> bool {
        self.0.contains(subject)
    }
}

impl FromIterator<Subject> for ConfirmedSubjects {
    fn from_iter<I: IntoIterator<Item = Subject>>(subjects: I) -> Self {
        ConfirmedSubjects(subjects.into_iter().collect())
    }
}
