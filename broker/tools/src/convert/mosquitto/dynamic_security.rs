//! Converts `dynamic-security.json` into a password file and access rules.
//!
//! The plugin asks a client's own roles first, then the roles of its groups, each by falling priority and then by name.
//! The first matching entry decides. Roles and groups are written out for each user.
//!
//! The plugin compares a subscription with its `$share/<group>/`. So an entry for `jobs/#` opens no share group.

use super::rules::{self, Rules};
use crate::{
    convert::report::{Place, Report},
    json_text::Mistake,
};
use raftmq_config::quoted;
use raftmq_mqtt::topic::validate_share_name;
use serde::{Deserialize, de::IgnoredAny};
use std::{cmp::Reverse, collections::BTreeMap, path::Path};

/// The release of mosquitto that reads the file.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Version {
    #[default]
    V2_0,
    /// It has `%u` and `%c`, and a wildcard at the start of a pattern covers no filter that begins with `$`.
    V2_1,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct File {
    #[serde(rename = "defaultACLAccess")]
    pub defaults: BTreeMap<String, bool>,
    pub clients: Vec<Client>,
    pub groups: Vec<Group>,
    pub roles: Vec<Role>,
    pub anonymous_group: Option<String>,
    change_index: Option<IgnoredAny>,
    #[serde(skip)]
    version: Version,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Client {
    pub username: String,
    pub textname: Option<String>,
    pub textdescription: Option<String>,
    pub clientid: Option<String>,
    pub disabled: bool,
    password: Option<String>,
    salt: String,
    iterations: u32,
    encoded_password: Option<String>,
    pub roles: Vec<Reference>,
}

impl Client {
    /// The hash as a password file has it.
    pub(crate) fn hash(&self) -> Option<String> {
        let of_2_0 = |hash| format!("$7${}${}${hash}", self.iterations, self.salt);
        self.encoded_password
            .clone()
            .or_else(|| self.password.as_deref().map(of_2_0))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Group {
    pub groupname: String,
    pub textname: Option<String>,
    pub textdescription: Option<String>,
    pub roles: Vec<Reference>,
    pub clients: Vec<Reference>,
}

/// A role of a client or group, or a member of a group.
#[derive(Deserialize)]
pub(crate) struct Reference {
    #[serde(alias = "rolename", alias = "username")]
    pub name: String,
    pub priority: Option<i64>,
}

impl Reference {
    fn rank(&self) -> Reverse<i64> {
        Reverse(self.priority.unwrap_or(-1))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Role {
    pub rolename: String,
    pub textname: Option<String>,
    pub textdescription: Option<String>,
    pub allowwildcardsubs: Option<bool>,
    pub acls: Vec<Acl>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Acl {
    pub acltype: String,
    pub topic: String,
    pub priority: i64,
    pub allow: bool,
}

/// The clients that can log in.
#[derive(Default)]
pub(super) struct Users {
    /// The content of a password file.
    pub passwords: Vec<u8>,
    /// User names with their only client identifiers.
    pub client_ids: Vec<(String, String)>,
}

/// Adds the rules of the file, without the final denial. `oldest` is the version that the other files need.
pub(super) fn convert(
    path: &Path,
    text: &str,
    oldest: Version,
    rules: &mut Rules,
    report: &mut Report,
) -> Users {
    let mut users = Users::default();
    let mut file = match super::keys::read(text).and_then(|read| File::parse(&read.text)) {
        Ok(file) => file,
        Err((line, why)) => {
            report.stop(&Place::line(path, line), why);
            return users;
        }
    };
    let place = Place::file(path);
    file.version = match file.has_fields_of_2_1() {
        true => Version::V2_1,
        false => oldest,
    };
    for role in &mut file.roles {
        // Within a role, literal subscriptions come before patterns.
        role.acls.sort_by_key(|acl| {
            (
                !acl.acltype.eq_ignore_ascii_case("subscribeLiteral"),
                Reverse(acl.priority),
            )
        });
        role.remark(file.version, &place, report);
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
        "mosquitto_ctrl cannot change the converted files. To keep using it, put users, groups and \
         roles into the cluster instead: raftmq ctl accounts import FILE",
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
        let hash = match client.hash() {
            _ if client.disabled => return Err("it is disabled"),
            Some(hash) => hash,
            None => return Err("it has no password"),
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
    /// `text` has passed [`super::keys::read`]. The words of serde are left out, because they can quote a hash.
    pub(crate) fn parse(text: &str) -> Result<File, Mistake> {
        let why = "a link lacks its rolename or username, or a value is null or out of range";
        serde_json::from_str(text).map_err(|error| (error.line(), why.to_owned()))
    }

    pub(crate) fn has_fields_of_2_1(&self) -> bool {
        self.change_index.is_some()
            || self
                .clients
                .iter()
                .any(|client| client.encoded_password.is_some())
            || self
                .roles
                .iter()
                .any(|role| role.allowwildcardsubs.is_some())
    }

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
                for role in self.roles.iter().filter(|role| role.rolename == *name) {
                    if role.allowwildcardsubs == Some(false) {
                        rules.add(
                            "deny",
                            &format!("{whom}, wildcard_in_filter = true"),
                            "subscribe",
                            &[],
                        );
                    }
                    for acl in &role.acls {
                        acl.write(whom, self.version, rules);
                    }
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
    fn remark(&self, version: Version, place: &Place, report: &mut Report) {
        let told = |text: &str| format!("role {:?}: {text}", self.rolename);
        for acl in &self.acls {
            if let Some(case) = acl.plain_placeholder(version) {
                let force = "With --force, they stand for user name and client identifier";
                report.stop(
                    place,
                    told(&format!("%u and %c are plain text {case}. {force}")),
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
        }
    }
}

impl Acl {
    /// The case in which mosquitto does not fill in a `%u` or `%c` of this entry, while a rule would.
    fn plain_placeholder(&self, version: Version) -> Option<&'static str> {
        let kind = self.acltype.to_ascii_lowercase();
        let is_part = |level: &str| rules::has_placeholder(level) && level.len() > "%u".len();
        match version {
            _ if !rules::has_placeholder(&self.topic) || kind.starts_with("unsubscribe") => None,
            Version::V2_0 => Some("in mosquitto 2.0, and this file has no changeIndex of 2.1"),
            Version::V2_1 if kind == "subscribeliteral" => Some("in a subscribeLiteral"),
            Version::V2_1 => self
                .topic
                .split('/')
                .any(is_part)
                .then_some("in a part of a level"),
        }
    }

    fn write(&self, whom: &str, version: Version, rules: &mut Rules) {
        let permission = if self.allow { "allow" } else { "deny" };
        let topic = self.topic.as_str();
        let (form, parts) = match self.acltype.to_ascii_lowercase().as_str() {
            "publishclientsend" => {
                if let Some(part) = rules::publishable(topic) {
                    rules.add(permission, whom, "publish", &[quoted(&part)]);
                }
                return;
            }
            "publishclientreceive" => {
                return rules.add(permission, whom, "receive", &[quoted(topic)]);
            }
            "subscribeliteral" => ("eq", Vec::from_iter(literal_part(topic))),
            "subscribepattern" if version == Version::V2_0 && topic == "#" => {
                return rules.add(permission, whom, "subscribe", &[]);
            }
            "subscribepattern" => ("within", pattern_parts(topic, version)),
            _ => return,
        };
        for (share, filter) in parts {
            let topics =
                Vec::from_iter(filter.map(|filter| format!("{{ {form} = {} }}", quoted(filter))));
            rules.add(
                permission,
                &format!("{whom}, share = {share}"),
                "subscribe",
                &topics,
            );
        }
    }
}

/// A rule's `share` in TOML, and its filter. `None` stands for every filter.
type Part<'t> = (String, Option<&'t str>);

/// The one subscription that has this text. `None`: no subscription can have it.
fn literal_part(text: &str) -> Option<Part<'_>> {
    let Some(shared) = text.strip_prefix("$share/") else {
        return Some((false.to_string(), Some(text)));
    };
    let (group, filter) = shared.split_once('/')?;
    validate_share_name(group).ok()?;
    Some((quoted(group), Some(filter)))
}

/// The subscriptions that a pattern covers: those without a share group, and those with one.
fn pattern_parts(pattern: &str, version: Version) -> Vec<Part<'_>> {
    let (first, rest) = pattern.split_once('/').unwrap_or((pattern, ""));
    let mut parts = Vec::new();
    if first != "$share" {
        parts.push((false.to_string(), Some(pattern)));
    }
    if first == "$share" || (first == "+" && version == Version::V2_0) {
        let (group, filter) = match rest {
            "#" => ("+", "#"),
            _ => rest.split_once('/').unwrap_or_default(),
        };
        let share = match group {
            "+" => Some(true.to_string()),
            _ => validate_share_name(group).ok().map(|()| quoted(group)),
        };
        let share = share.filter(|_| !filter.is_empty());
        parts.extend(share.map(|share| (share, Some(filter).filter(|filter| *filter != "#"))));
    }
    parts
}
