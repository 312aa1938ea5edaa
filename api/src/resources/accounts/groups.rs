//! `/accounts/groups`: sets of roles that users share.

use axum::response::Response;
use raftmq_accounts::Accounts;
use raftmq_api_types::{Code, GroupRow};
use raftmq_proto::v1::{Group, account_change::Kind};

use super::change::Manager;
use super::fields::{GivenLink, LinkEdits, assign, bodies, clearable, shown};
use super::object::{self, Edit, Name, Object, Writing};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::http::version::IfMatch;
use crate::openapi::{Operation, Text};
use crate::{error::ApiError, http::body::JsonBody, reply};

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let named = |operation: Operation| {
        operation
            .for_accounts_tokens()
            .names_an_account(Code::UnknownGroup)
    };
    let listing =
        Operation::json::<Vec<GroupRow>>("get_groups", "Return the groups").for_accounts_tokens();
    let creating = Operation::json::<GroupRow>("create_group", "Create a group")
        .for_accounts_tokens()
        .body::<NewGroup>()
        .fails([Code::AccountExists]);
    let showing = Operation::json::<GroupRow>("get_group", "Return one group");
    let changing =
        Operation::json::<GroupRow>("change_group", "Change a group").body::<GroupChange>();
    let removing = Operation::text(
        "remove_group",
        "Remove a group, and the links to it",
        Text::Ok,
    );
    endpoints
        .get(
            "/accounts/groups",
            object::list::<Group>,
            listing.lists_accounts(),
        )
        .post("/accounts/groups", create, creating.changes_accounts())
        .get(
            "/accounts/groups/{name}",
            object::show::<Group>,
            named(showing).reads_accounts().versioned(),
        )
        .patch(
            "/accounts/groups/{name}",
            change,
            named(changing).changes_accounts().conditional(),
        )
        .delete(
            "/accounts/groups/{name}",
            object::remove::<Group>,
            named(removing).changes_accounts().conditional(),
        )
}

bodies! {
    NewGroup, GroupChange,
    {
        roles: Vec<GivenLink>,
        #[serde(default, deserialize_with = "clearable")]
        text_name: String,
        #[serde(default, deserialize_with = "clearable")]
        text_description: String,
    },
    {
        /// Replaces a link of the same name.
        add_roles: Vec<GivenLink>,
        remove_roles: Vec<String>,
    }
}

impl Object for Group {
    const KIND: &'static str = "group";
    const UNKNOWN: Code = Code::UnknownGroup;
    type Row = GroupRow;

    fn get(accounts: &Accounts, name: &str) -> Option<Group> {
        accounts.group(name)
    }

    fn after(accounts: &Accounts, name: &str) -> impl Iterator<Item = Group> {
        accounts.groups_after(Some(name))
    }

    fn count(accounts: &Accounts) -> usize {
        accounts.group_count()
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn put(self) -> Kind {
        Kind::PutGroup(self)
    }

    fn remove(name: String) -> Kind {
        Kind::RemoveGroup(name)
    }

    fn row(self, _: &Api) -> GroupRow {
        GroupRow {
            name: self.name,
            roles: shown(self.roles),
            text_name: self.text_name,
            text_description: self.text_description,
        }
    }
}

impl Edit for GroupChange {
    type Object = Group;

    fn blank(name: String, replaced: Option<Group>) -> Group {
        let version = replaced.map_or(0, |replaced| replaced.version);
        Group {
            name,
            version,
            ..Group::default()
        }
    }

    fn apply(&self, group: &mut Group) -> Result<Option<String>, String> {
        assign(&mut group.text_name, &self.text_name);
        assign(&mut group.text_description, &self.text_description);
        let roles = LinkEdits {
            all: &self.roles,
            remove: &self.remove_roles,
            add: &self.add_roles,
        };
        roles.apply(&mut group.roles, "role").map(|()| None)
    }
}

async fn create(
    manager: Manager,
    JsonBody(group): JsonBody<NewGroup>,
) -> Result<Response, ApiError> {
    let (name, edit): (String, GroupChange) = group.into();
    let (row, _) = object::write(&manager, Writing::Create, &name, &edit).await?;
    Ok(reply::json(&row))
}

async fn change(
    manager: Manager,
    Name(name): Name,
    condition: IfMatch,
    JsonBody(edit): JsonBody<GroupChange>,
) -> Result<Response, ApiError> {
    let (row, _) = object::write(&manager, Writing::Change(condition), &name, &edit).await?;
    Ok(reply::json(&row))
}
