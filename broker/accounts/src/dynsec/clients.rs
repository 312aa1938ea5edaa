//! The commands for clients, which are the table's users. They keep the fields that mosquitto does not have.

use super::{
    answer::{self, Failure, Json, Room, json, page, wrapped},
    command::{Changes, change},
    fields::{Fields, printable},
    links::{self, BAD_ROLES, Shown},
};
use crate::Accounts;
use raftmq_proto::v1::{AccountChange, User, account_change::Kind};
use serde::Serialize;

pub(super) fn put(user: User) -> AccountChange {
    let version = user.version;
    change(Kind::PutUser(user), version)
}

pub(super) fn create(fields: &Fields, accounts: &Accounts, hash: &str) -> Changes {
    let name = fields.user_name()?;
    fields.optional("password", "password")?;
    let client_id = printable(fields.optional("clientid", "client id")?, "Client ID")?;
    let (text_name, text_description) = fields.texts()?;
    if accounts.login(&name).is_some() {
        return Err("Client already exists".into());
    }
    let roles = links::roles(fields, accounts, BAD_ROLES)?.unwrap_or_default();
    let exists =
        |name: Option<&str>| name.map_or(Ok(()), |name| links::group(accounts, name).map(drop));
    let groups = links::listed(
        fields.elements("groups").into_iter().flatten(),
        "groupname",
        exists,
    )?;
    Ok(vec![put(User {
        name,
        password_hash: hash.to_owned(),
        client_id,
        roles,
        groups,
        text_name,
        text_description,
        ..User::default()
    })])
}

pub(super) fn modify(fields: &Fields, accounts: &Accounts, hash: &str) -> Changes {
    let mut user = links::user(accounts, &fields.user_name()?)?;
    fields.replace("clientid", &mut user.client_id);
    fields.replace("textname", &mut user.text_name);
    fields.replace("textdescription", &mut user.text_description);
    if !hash.is_empty() {
        (user.password_hash, user.old_password) = (hash.to_owned(), None);
    }
    if let Some(roles) = links::roles(fields, accounts, BAD_ROLES)? {
        user.roles = roles;
    }
    let exists = |name: &str| accounts.group(name).is_some();
    if let Some(groups) = links::replacing(fields, "groups", "groupname", exists)? {
        user.groups = groups;
    }
    Ok(vec![put(user)])
}

pub(super) fn set_password(fields: &Fields, accounts: &Accounts, hash: &str) -> Changes {
    let name = fields.user_name()?;
    if fields.required("password")?.is_empty() {
        return Err("Empty password is not allowed".into());
    }
    Ok(vec![put(User {
        password_hash: hash.to_owned(),
        old_password: None,
        ..links::user(accounts, &name)?
    })])
}

pub(super) fn delete(fields: &Fields, accounts: &Accounts) -> Changes {
    let user = links::user(accounts, &fields.required("username")?)?;
    Ok(vec![change(Kind::RemoveUser(user.name), user.version)])
}

pub(super) fn enable(fields: &Fields, accounts: &Accounts) -> Changes {
    Ok(vec![put(User {
        disabled: false,
        ..links::user(accounts, &fields.user_name()?)?
    })])
}

pub(super) fn disable(fields: &Fields, accounts: &Accounts) -> Changes {
    Ok(vec![put(User {
        disabled: true,
        ..links::user(accounts, &fields.user_name()?)?
    })])
}

pub(super) fn set_id(fields: &Fields, accounts: &Accounts) -> Changes {
    let name = fields.user_name()?;
    let client_id = printable(fields.optional("clientid", "client ID")?, "Client ID")?;
    Ok(vec![put(User {
        client_id,
        ..links::user(accounts, &name)?
    })])
}

pub(super) fn add_role(fields: &Fields, accounts: &Accounts) -> Changes {
    let (mut user, role) = user_and_role(fields, accounts)?;
    // mosquitto has no better text for a role that the client has already.
    links::add(&mut user.roles, role, fields, "Internal error")?;
    Ok(vec![put(user)])
}

pub(super) fn remove_role(fields: &Fields, accounts: &Accounts) -> Changes {
    let (mut user, role) = user_and_role(fields, accounts)?;
    user.roles.retain(|link| link.name != role);
    Ok(vec![put(user)])
}

fn user_and_role(fields: &Fields, accounts: &Accounts) -> Result<(User, String), Failure> {
    let (user, role) = (fields.user_name()?, fields.role_name()?);
    Ok((
        links::user(accounts, &user)?,
        links::role(accounts, &role)?.name,
    ))
}

pub(super) fn get(fields: &Fields, accounts: &Accounts, _: Room) -> Result<Json, Failure> {
    let user = links::user(accounts, &fields.user_name()?)?;
    Ok(wrapped("client", &ShownClient::from(user)))
}

pub(super) fn list(fields: &Fields, accounts: &Accounts, room: Room) -> Result<Json, Failure> {
    let is_verbose = fields.is_set("verbose");
    let items = page(fields, accounts.users_after(None)).map(|user| match is_verbose {
        true => json(&ShownClient::from(user)),
        false => json(&user.name),
    });
    answer::list("clients", accounts.user_count(), items, room)
}

#[derive(Serialize)]
struct ShownClient {
    username: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    clientid: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    textname: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    textdescription: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    disabled: bool,
    roles: Vec<Shown>,
    groups: Vec<Shown>,
}

impl From<User> for ShownClient {
    fn from(user: User) -> ShownClient {
        ShownClient {
            username: user.name,
            clientid: user.client_id,
            textname: user.text_name,
            textdescription: user.text_description,
            disabled: user.disabled,
            roles: links::shown("rolename", user.roles),
            groups: links::shown("groupname", user.groups),
        }
    }
}
