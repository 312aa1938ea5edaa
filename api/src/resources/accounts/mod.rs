//! `/accounts`: the users, groups, roles and tokens of the cluster.
//!
//! They are in the replicated table, so any node changes them for all. A change is answered after the fence. No answer
//! has a hash.

mod audit;
mod change;
mod difference;
mod fields;
mod forecast;
mod groups;
mod import;
mod object;
mod old_password;
mod policy;
mod removed;
mod roles;
mod tokens;
mod users;

pub(super) use change::{described, note, note_change};

use raftmq_api_types::Code;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use self::object::{Edit, Object};
use crate::endpoints::Endpoints;
use crate::openapi::{Header, Operation, query};

/// Checks the body that creates a `role`, `group` or `user`, or that changes the `policy`, without a cluster.
///
/// # Errors
/// The first mistake. It quotes no password.
pub fn check_account(kind: &str, body: &Value) -> Result<(), String> {
    fn check<N: DeserializeOwned + Into<(String, E)>, E: Edit>(body: &Value) -> Result<(), String> {
        let (name, edit) = N::deserialize(body).map_err(|it| it.to_string())?.into();
        let mut object = E::blank(name, None);
        edit.apply(&mut object)?;
        change::checked(object.put(), 0).map(drop)
    }
    match kind {
        "role" => check::<roles::NewRole, roles::RoleChange>(body),
        "group" => check::<groups::NewGroup, groups::GroupChange>(body),
        "user" => check::<users::NewUser, users::UserChange>(body),
        _ => {
            let policy = policy::PolicyChange::deserialize(body).map_err(|it| it.to_string())?;
            policy.change(&Default::default()).map(drop)
        }
    }
}

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let endpoints = audit::endpoints(forecast::endpoints(policy::endpoints(endpoints)));
    let endpoints = roles::endpoints(groups::endpoints(users::endpoints(endpoints)));
    removed::endpoints(tokens::endpoints(import::endpoints(endpoints)))
}

/// The parts that the descriptions of these endpoints share.
impl Operation {
    fn reads_accounts(self) -> Self {
        self.consistent().header(Header::AppliedIndex)
    }

    fn lists_accounts(self) -> Self {
        let prefix = query::text("prefix", "Only names that begin with this text.");
        self.reads_accounts().paged().query([prefix])
    }

    fn changes_accounts(self) -> Self {
        self.fails([
            Code::InvalidAccount,
            Code::ChangeRefused,
            Code::TableFull,
            Code::NoLeader,
        ])
    }

    fn names_an_account(self, unknown: Code) -> Self {
        let about =
            "Replaces the name in the path. Browsers and proxies rewrite the names . and .. there.";
        self.query([query::text("_name", about)]).fails([unknown])
    }
}
