//! `/accounts`: the users, groups, roles and tokens of the cluster.
//!
//! They are in the replicated table, so any node changes them for all. A change is answered after the fence. No answer
//! has a hash.

mod audit;
mod change;
mod fields;
mod forecast;
mod groups;
mod import;
mod object;
mod policy;
mod roles;
mod tokens;
mod users;

pub(super) use change::{described, note, note_change};

use crate::http::code::Code;
use crate::openapi::{Header, Operation, query};
use crate::router::Endpoints;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let endpoints = audit::endpoints(forecast::endpoints(policy::endpoints(endpoints)));
    let endpoints = roles::endpoints(groups::endpoints(users::endpoints(endpoints)));
    tokens::endpoints(import::endpoints(endpoints))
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
