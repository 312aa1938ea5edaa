//! `user`: the users that log in with MQTT.

use super::{
    Listing, One, Removal, changes, facts, for_each, given,
    import::rotation::{Passwd, kept_seconds},
    linked, links, path,
};
use crate::ctl::{
    Failure, habits,
    output::{cells, count, name, or_empty, shown_rfc3339, table::Table, warn},
    request::{Server, json, typed},
};
use clap::{Args, Subcommand};
use raftmq_api_types::{GroupRow, UserRow};
use raftmq_mqtt::text::shell_word;
use serde_json::{Value, json as object};

const USERS: &str = "/accounts/users";

/// The commands for users.
#[derive(Debug, PartialEq, Subcommand)]
pub enum UserCommand {
    /// Add users, and print their generated passwords once
    #[command(after_help = "Examples:\n  \
        raftmq ctl user add sensor-1 sensor-2 --role device\n  \
        raftmq ctl user add ann --group staff --password-stdin < password.txt")]
    Add(Add),
    /// List the users
    List(List),
    /// Show a user
    Show(One),
    /// List the addresses and client identifiers that have logged in with a user name
    Logins(One),
    /// Change the roles, groups and other properties of users
    Set(Set),
    /// Give users new passwords. Their clients are disconnected, unless the old ones are kept for a while
    #[command(after_help = "Examples:\n  \
        raftmq ctl user passwd sensor-1 --keep-old 7d\n  \
        raftmq ctl user passwd --from devices.csv --keep-old 30d --passwords new.csv\n  \
        raftmq ctl user list --old-password")]
    Passwd(Passwd),
    /// Let disabled users log in again
    Enable(Several),
    /// Refuse users and disconnect their clients. Their sessions are kept
    Disable(Several),
    /// Remove users, disconnect their clients and end their sessions
    #[command(alias = "delete")]
    Remove(Removal),
}

/// New users.
#[derive(Debug, PartialEq, Args)]
pub struct Add {
    /// User names
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// A role of the user; can be repeated. ROLE=PRIORITY puts it before roles with a lower number
    #[arg(long)]
    role: Vec<String>,
    /// A group of the user; can be repeated. GROUP=PRIORITY puts it before groups with a lower number
    #[arg(long)]
    group: Vec<String>,
    /// The only client identifier that the user may have
    #[arg(long, value_name = "CLIENTID")]
    client_id: Option<String>,
    /// Admit a client with a verified certificate that names the user. No password is generated
    #[arg(long)]
    certificate: bool,
    /// Exempt the user from access rules
    #[arg(long)]
    superuser: bool,
    /// Free text
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    #[command(flatten)]
    password: Password,
}

#[derive(Debug, PartialEq, Args)]
pub(super) struct Password {
    /// Read the password from standard input instead of generating one. A terminal asks twice
    #[arg(long)]
    password_stdin: bool,
}

impl Password {
    pub(super) fn chosen(&self) -> Result<Option<String>, Failure> {
        self.password_stdin
            .then(crate::ctl::confirmation::password)
            .transpose()
    }
}

/// A selection of users.
#[derive(Debug, PartialEq, Args)]
pub struct List {
    /// Only names that begin with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Only users that have this role themselves
    #[arg(long)]
    role: Option<String>,
    /// Only members of this group
    #[arg(long)]
    group: Option<String>,
    /// Only users that still need their old password: a connection has it, or the new one was never used
    #[arg(long)]
    old_password: bool,
    #[command(flatten)]
    listing: Listing,
}

/// Some users.
#[derive(Debug, PartialEq, Args)]
pub struct Several {
    /// User names
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
}

/// Changes of users.
#[derive(Debug, PartialEq, Args)]
pub struct Set {
    /// User names
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Add a role, as ROLE or ROLE=PRIORITY; can be repeated
    #[arg(long, visible_alias = "role", value_name = "ROLE")]
    add_role: Vec<String>,
    /// Take a role away; can be repeated
    #[arg(long, value_name = "ROLE")]
    remove_role: Vec<String>,
    /// Add the user to a group, as GROUP or GROUP=PRIORITY; can be repeated
    #[arg(long, visible_alias = "group", value_name = "GROUP")]
    add_group: Vec<String>,
    /// Take the user out of a group; can be repeated
    #[arg(long, value_name = "GROUP")]
    remove_group: Vec<String>,
    /// The only client identifier that the user may have; '' allows any
    #[arg(long, value_name = "CLIENTID")]
    client_id: Option<String>,
    /// Whether a verified certificate that names the user admits it
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    certificate: Option<bool>,
    /// Whether the user is exempt from access rules
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    superuser: Option<bool>,
    /// The time from now for which the old password stays valid, such as 7d; 0 ends it
    #[arg(long, value_name = "TIME", value_parser = kept_seconds)]
    keep_old: Option<u64>,
    /// Free text
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

pub async fn perform(server: &Server, command: UserCommand) -> Result<(), Failure> {
    match command {
        UserCommand::Add(users) => super::noting_first_user(server, add(server, &users)).await,
        UserCommand::List(list) => {
            let conditions = [
                ("prefix", list.prefix),
                ("role", list.role),
                ("group", list.group),
                (
                    "uses_old_password",
                    list.old_password.then(|| true.to_string()),
                ),
            ];
            let conditions = conditions
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)));
            server.show_rows(
                &list
                    .listing
                    .rows(server, USERS, conditions.collect())
                    .await?,
                table,
            )
        }
        UserCommand::Show(one) => {
            server.show_as(&server.get(&path("user", &one.name)).await?, details)
        }
        UserCommand::Logins(one) => super::logins::show(server, &one).await,
        UserCommand::Set(set) => {
            let body = changes(object!({
                "add_roles": linked(&set.add_role),
                "remove_roles": set.remove_role,
                "add_groups": linked(&set.add_group),
                "remove_groups": set.remove_group,
                "client_id": set.client_id,
                "by_certificate": set.certificate,
                "superuser": set.superuser,
                "keep_old_password_seconds": set.keep_old,
                "text_description": set.description,
            }))?;
            patch(server, &set.names, &body, "Changed").await
        }
        UserCommand::Passwd(passwd) => passwd.run(server).await,
        UserCommand::Enable(users) => {
            patch(
                server,
                &users.names,
                &object!({"disabled": false}),
                "Enabled",
            )
            .await
        }
        UserCommand::Disable(users) => {
            patch(
                server,
                &users.names,
                &object!({"disabled": true}),
                "Disabled",
            )
            .await
        }
        UserCommand::Remove(removal) => remove(server, &removal).await,
    }
}

async fn add(server: &Server, users: &Add) -> Result<(), Failure> {
    let body = given(object!({
        "roles": linked(&users.role),
        "groups": linked(&users.group),
        "client_id": users.client_id,
        "by_certificate": users.certificate.then_some(true),
        "superuser": users.superuser.then_some(true),
        "text_description": users.description,
        "password": users.password.chosen()?,
    }));
    let is_warned = std::cell::Cell::new(false);
    for_each(server, &users.names, async |one: &str| {
        let mut body = body.clone();
        body["name"] = one.into();
        let answer = json(&server.post(USERS, &body).await?)?;
        let user = typed(&answer)?;
        let is_first = !is_warned.replace(true);
        if is_first && lacks_roles(server, &user).await {
            warn(&format!(
                "without a role, only the defaults of 'raftmq ctl accounts status' apply, which at first deny \
                 publishing and subscribing. Give one with: raftmq ctl user set {} --role ROLE",
                shell_word(one)
            ));
        }
        habits::warn_of_user(one);
        let text = told("Added", &user);
        Ok((answer, text))
    })
    .await
}

/// A group that cannot be read counts as having roles: a failed warning must not cost the password.
async fn lacks_roles(server: &Server, user: &UserRow) -> bool {
    if user.superuser || !user.roles.is_empty() {
        return false;
    }
    for link in &user.groups {
        let group = server.get(&path("group", &link.name)).await;
        if !group.is_ok_and(|group| typed(&group).is_ok_and(|it: GroupRow| it.roles.is_empty())) {
            return false;
        }
    }
    true
}

pub(super) async fn patch(
    server: &Server,
    names: &[String],
    body: &Value,
    verb: &str,
) -> Result<(), Failure> {
    for_each(server, names, async |one: &str| {
        let user = json(&server.patch(&path("user", one), body).await?)?;
        let text = told(verb, &typed(&user)?);
        Ok((user, text))
    })
    .await
}

/// Asks first only if a client or a session is lost.
async fn remove(server: &Server, removal: &Removal) -> Result<(), Failure> {
    if removal.consent.asks() {
        for user in &removal.names {
            let of_user = vec![("username", user.clone())];
            if !matches!(server.count("/clients", &of_user).await, Ok(Some(0))) {
                let effect = "The clients of a removed user are disconnected. Their sessions end, and their \
                              queued messages are lost.";
                removal.confirm("user", effect)?;
                break;
            }
        }
    }
    removal.run(server, "user").await
}

/// A generated password is the last word of the line.
fn told(verb: &str, user: &UserRow) -> String {
    let mut sentence = format!("{verb} user {}.", name(&user.name));
    sentence
        .extend(old_until(user).map(|time| format!(" The old password is valid until {time}.")));
    match &user.password {
        Some(password) => format!("{sentence} Password, shown only once: {}\n", name(password)),
        None => sentence + "\n",
    }
}

fn old_until(user: &UserRow) -> Option<String> {
    shown_rfc3339(&user.old_password.as_ref()?.valid_until)
}

fn old_password(user: &UserRow) -> String {
    let Some(old) = &user.old_password else {
        return String::new();
    };
    let used = match (old.connections, old.is_new_one_used) {
        (number @ 1.., _) => count(number, "connection has it", "connections have it"),
        (_, false) => "the new one was never used".to_owned(),
        _ if old.has_clients => match old.last_login_at.as_deref().and_then(shown_rfc3339) {
            Some(time) => format!("a client may still need it (last login {time})"),
            None => "a client may still need it".to_owned(),
        },
        (_, true) => "not in use".to_owned(),
    };
    old_until(user).map_or(String::new(), |time| format!("until {time}, {used}"))
}

fn login(user: &UserRow) -> String {
    let ways = match (user.has_password, user.by_certificate) {
        (true, true) => "password or certificate",
        (true, false) => "password",
        (false, true) => "certificate",
        (false, false) => "none",
    };
    ways.to_owned()
}

fn state(user: &UserRow) -> String {
    let state = match (user.disabled, user.superuser) {
        (true, _) => "disabled",
        (false, true) => "superuser",
        (false, false) => "enabled",
    };
    state.to_owned()
}

fn table(users: &[UserRow]) -> String {
    let heading = [
        "name",
        "state",
        "login",
        "connections",
        "clientid",
        "roles",
        "groups",
    ];
    let has_old = users.iter().any(|user| user.old_password.is_some());
    let mut table =
        Table::new(heading.into_iter().chain(has_old.then_some("old password"))).of_names();
    for user in users {
        let mut cells = cells![
            user.name,
            state(user),
            login(user),
            user.connections,
            or_empty(user.client_id.as_ref()),
            links(&user.roles),
            links(&user.groups),
        ];
        cells.extend(has_old.then(|| old_password(user)));
        table.row(cells);
    }
    table.render()
}

fn details(user: &UserRow) -> String {
    facts(&[
        ("User", user.name.clone()),
        ("Full name", user.text_name.clone()),
        ("Description", user.text_description.clone()),
        ("State", state(user)),
        ("Login", login(user)),
        ("Old password", old_password(user)),
        ("Client identifier", or_empty(user.client_id.as_ref())),
        ("Roles", links(&user.roles)),
        ("Groups", links(&user.groups)),
        ("Connections", user.connections.to_string()),
    ])
}
