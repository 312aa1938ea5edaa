//! Converts `dynamic-security.json` into a password file and access rules.
//!
//! The plugin asks a client's own roles first, then the roles of its groups, each by falling priority and then by name.
//! The first matching entry decides. Roles and groups are written out for each user.

use super::rules::{self, Rules};
use crate::convert::report::{Place, Report};
use raftmq_config::quoted;
use serde::Deserialize;
use std::{cmp::Reverse, collections::BTreeMap, path::Path};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct File {
    #[serde(rename = "defaultACLAccess")]
    defaults: BTreeMap<String, bool>,
    clients: Vec<Client>,
    groups: Vec<Group>,
    roles: Vec<Role>,
    anonymous_group: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Client {
    username: String,
    clientid: Option<String>,
    disabled: bool,
    password: Option<String>,
    salt: String,
    iterations: u32,
    encoded_password: Option<String>,
    roles: Vec<Reference>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Group {
    groupname: String,
    roles: Vec<Reference>,
    clients: Vec<Reference>,
}

/// A role of a client or group, or a member of a group.
#[derive(Deserialize)]
struct Reference {
    #[serde(alias = "rolename", alias = "username")]
    name: String,
    priority: Option<i64>,
}

impl Reference {
    fn rank(&self) -> Reverse<i64> {
        Reverse(self.priority.unwrap_or(-1))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Role {
    rolename: String,
    allowwildcardsubs: Option<bool>,
    acls: Vec<Acl>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Acl {
    acltype: String,
    topic: String,
    priority: i64,
    allow: bool,
}

/// The clients that can log in.
#[derive(Default)]
pub(super) struct Users {
    /// The content of a password file.
    pub passwords: Vec<u8>,
    /// User names with their only client identifiers.
    pub client_ids: Vec<(String, String)>,
}

/// Adds the rules of the file, without the final denial.
pub(super) fn convert(path: &Path, text: &str, rules: &mut Rules, report: &mut Report) -> Users {
    let mut users = Users::default();
    let mut file: File = match serde_json::from_str(text) {
        Ok(file) => file,
        Err(error) => {
            report.stop(
                &Place::line(path, error.line()),
                format!("invalid JSON or a wrong type at column {}", error.column()),
            );
            return users;
        }
    };
    let place = Place::file(path);
    for role in &mut file.roles {
        // Within a role, literal subscriptions come before patterns.
        role.acls.sort_by_key(|acl| {
            (
                !acl.acltype.eq_ignore_ascii_case("subscribeLiteral"),
                Reverse(acl.priority),
            )
        });
        role.remark(&place, report);
    }
    if file.defaults.get("unsubscribe") != Some(&true) {
        report.look(&place, "every client may unsubscribe");
    }
    rules.comment(&format!("From {}.", path.display()));
    for client in &file.clients {
        if let Err(why) = users.add(client) {
            report.look(
                &place,
                format!("the user {:?} cannot log in: {why}", client.username),
            );
        }
        file.write(
            &rules::user(&client.username),
            &client.roles,
            &file.groups_of(&client.username),
            rules,
        );
    }
    let anonymous = file
        .groups
        .iter()
        .filter(|group| file.anonymous_group.as_ref() == Some(&group.groupname));
    file.write(rules::ANONYMOUS, &[], &anonymous.collect::<Vec<_>>(), rules);
    report.look(
        &place,
        "mosquitto_ctrl and $CONTROL do not work here. Change users with raftmq passwd, and \
         rules in plugins/rmqtt-acl.toml",
    );
    report.taken(format!(
        "users ({}), groups and roles: {}",
        file.clients.len(),
        path.display()
    ));
    users
}

impl Users {
    fn add(&mut self, client: &Client) -> Result<(), &'static str> {
        let name = client.username.as_str();
        let hash = match (&client.encoded_password, &client.password) {
            _ if client.disabled => return Err("it is disabled"),
            (Some(encoded), _) => encoded.clone(),
            (None, Some(hash)) => format!("$7${}${}${hash}", client.iterations, client.salt),
            (None, None) => return Err("it has no password"),
        };
        let line = format!("{name}:{hash}");
        if name.contains(':')
            || name.starts_with('#')
            || name.trim() != name
            || line.contains(char::is_control)
        {
            return Err("a password file cannot hold its name or hash");
        }
        self.passwords.extend_from_slice(line.as_bytes());
        self.passwords.push(b'\n');
        self.client_ids
            .extend(client.clientid.clone().map(|id| (name.to_owned(), id)));
        Ok(())
    }
}

impl File {
    fn groups_of(&self, user: &str) -> Vec<&Group> {
        let ranked = self.groups.iter().filter_map(|group| {
            let member = group.clients.iter().find(|member| member.name == user)?;
            Some(((member.rank(), &group.groupname), group))
        });
        ranked.collect::<BTreeMap<_, _>>().into_values().collect()
    }

    fn write(&self, whom: &str, own: &[Reference], groups: &[&Group], rules: &mut Rules) {
        for list in std::iter::once(own).chain(groups.iter().map(|group| group.roles.as_slice())) {
            let mut ranked: Vec<_> = list.iter().map(|role| (role.rank(), &role.name)).collect();
            ranked.sort();
            for (_, name) in ranked {
                let roles = self.roles.iter().filter(|role| role.rolename == *name);
                for acl in roles.flat_map(|role| &role.acls) {
                    acl.write(whom, rules);
                }
            }
        }
        for (name, action) in [
            ("publishClientSend", "publish"),
            ("publishClientReceive", "receive"),
            ("subscribe", "subscribe"),
        ] {
            if self.defaults.get(name) == Some(&true) {
                rules.add("allow", whom, action, &[]);
            }
        }
    }
}

impl Role {
    fn remark(&self, place: &Place, report: &mut Report) {
        let told = |text: &str| format!("role {:?}: {text}", self.rolename);
        if self.allowwildcardsubs == Some(false) {
            report.stop(
                place,
                told("no rule can forbid wildcards. With --force, they are allowed"),
            );
        }
        for acl in &self.acls {
            if rules::has_placeholder(&acl.topic) {
                report.stop(
                    place,
                    told(
                        "%u and %c are plain text in mosquitto 2.0. With --force, they stand \
                          for user name and client identifier",
                    ),
                );
            }
            match acl.acltype.to_ascii_lowercase().as_str() {
                "publishclientsend"
                | "publishclientreceive"
                | "subscribeliteral"
                | "subscribepattern" => {}
                "unsubscribeliteral" | "unsubscribepattern" if acl.allow => {}
                "unsubscribeliteral" | "unsubscribepattern" => {
                    report.look(place, told("every client may unsubscribe"))
                }
                _ => report.stop(place, told(&format!("unknown acltype {:?}", acl.acltype))),
            }
            if acl.topic.starts_with("$share/") {
                report.stop(
                    place,
                    told(
                        "rules see a subscription without $share/<group>/. With --force, such \
                          an entry has no effect",
                    ),
                );
            }
        }
    }
}

impl Acl {
    fn write(&self, whom: &str, rules: &mut Rules) {
        let filter = quoted(&self.topic);
        let (action, topics) = match self.acltype.to_ascii_lowercase().as_str() {
            "publishclientsend" => match rules::publishable(&self.topic) {
                Some(part) => ("publish", vec![quoted(&part)]),
                None => return,
            },
            "publishclientreceive" => ("receive", vec![filter]),
            "subscribeliteral" => ("subscribe", vec![format!("{{ eq = {filter} }}")]),
            // For the plugin, this pattern also covers filters that begin with $.
            "subscribepattern" if self.topic == "#" => ("subscribe", Vec::new()),
            "subscribepattern" => ("subscribe", vec![format!("{{ within = {filter} }}")]),
            _ => return,
        };
        rules.add(
            if self.allow { "allow" } else { "deny" },
            whom,
            action,
            &topics,
        );
    }
}
