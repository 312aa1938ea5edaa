//! mosquitto's `dynamic-security.json`, which has the same model as the table.

use super::{
    JsonLines,
    acl_file::has_placeholder_level,
    catalog::{Catalog, Link, Object, Origin, Secret, User},
};
use crate::{
    convert::mosquitto::{
        dynamic_security::{File, Reference, Role, Version},
        keys,
    },
    ctl::{habits, output::name},
};
use raftmq_plugins::passwords::check_hash;
use raftmq_proto::v1::{RoleRule, RuleKind};
use raftmq_store::table::accounts::has_narrowed_grants;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use std::collections::{HashMap, HashSet};

/// The texts of the objects, for their line numbers.
#[derive(Default, Deserialize)]
struct Parts<'t> {
    #[serde(default, borrow)]
    clients: Vec<&'t RawValue>,
    #[serde(default, borrow)]
    groups: Vec<&'t RawValue>,
    #[serde(default, borrow)]
    roles: Vec<&'t RawValue>,
}

/// `oldest` is the version of a file that shows no sign of 2.1.
pub fn read(text: &str, at: Origin, oldest: Version, catalog: &mut Catalog) {
    let read = keys::read(text).and_then(|read| Ok((File::parse(&read.text)?, read)));
    let (file, read) = match read {
        Ok(both) => both,
        Err((line, why)) => return catalog.findings.error(at.at(line), why),
    };
    for (line, why) in &read.remarks {
        catalog.findings.warning(at.at(*line), why);
    }
    let text = read.text.as_str();
    let parts: Parts<'_> = serde_json::from_str(text).unwrap_or_default();
    let origins = |parts: &[&RawValue]| {
        let mut lines = JsonLines::new(text, at);
        parts
            .iter()
            .map(|part| lines.origin_of(part))
            .collect::<Vec<_>>()
    };
    let version = if file.has_fields_of_2_1() {
        Version::V2_1
    } else {
        oldest
    };
    for (role, origin) in file.roles.iter().zip(origins(&parts.roles)) {
        add_role(role, origin, version, catalog);
    }
    let roles: HashSet<&str> = file
        .roles
        .iter()
        .map(|role| role.rolename.as_str())
        .collect();
    let mut groups_of: HashMap<&str, Vec<Link>> = HashMap::new();
    for (group, origin) in file.groups.iter().zip(origins(&parts.groups)) {
        for member in &group.clients {
            add_link(
                groups_of.entry(&member.name).or_default(),
                &group.groupname,
                member,
            );
        }
        let roles = links(&group.roles, &roles, origin, catalog);
        catalog.groups.push(Object {
            origin,
            name: group.groupname.clone(),
            roles,
            fields: texts(&group.textname, &group.textdescription),
        });
    }
    for (client, origin) in file.clients.iter().zip(origins(&parts.clients)) {
        let hash = client.hash();
        if let Some(Err(why)) = hash.as_deref().map(check_hash) {
            catalog
                .findings
                .error(origin, format!("user {}: {why}", name(&client.username)));
            continue;
        }
        let roles = links(&client.roles, &roles, origin, catalog);
        catalog.users.push(User {
            origin,
            name: client.username.clone(),
            secret: hash.map_or(Secret::None, Secret::Hash),
            client_id: client.clientid.clone().unwrap_or_default(),
            disabled: client.disabled,
            roles,
            groups: groups_of
                .remove(client.username.as_str())
                .unwrap_or_default(),
            text_name: client.textname.clone().unwrap_or_default(),
            text_description: client.textdescription.clone().unwrap_or_default(),
            ..User::default()
        });
    }
    add_policy(&file, at, catalog);
}

fn add_policy(file: &File, at: Origin, catalog: &mut Catalog) {
    let default = |key: &str| {
        if file.defaults.get(key) == Some(&true) {
            "allow"
        } else {
            "deny"
        }
    };
    let defaults = json!({
        "publish": default("publishClientSend"),
        "receive": default("publishClientReceive"),
        "subscribe": default("subscribe"),
        "unsubscribe": default("unsubscribe"),
    });
    if catalog
        .defaults
        .as_ref()
        .is_some_and(|(_, other)| *other != defaults)
    {
        catalog
            .findings
            .error(at, "defaultACLAccess differs from that of an earlier file");
    }
    catalog.defaults = Some((at, defaults));
    let exists = |name: &&String| file.groups.iter().any(|group| group.groupname == **name);
    if let Some(group) = file.anonymous_group.as_ref().filter(exists) {
        catalog.anonymous_group = Some((at, group.clone()));
    }
}

fn texts(name: &Option<String>, description: &Option<String>) -> Value {
    json!({
        "text_name": name.as_deref().unwrap_or_default(),
        "text_description": description.as_deref().unwrap_or_default(),
    })
}

fn add_link(links: &mut Vec<Link>, name: &str, reference: &Reference) {
    if links.iter().all(|link| link.name != name) {
        links.push(Link {
            name: name.to_owned(),
            priority: reference.priority.unwrap_or(-1),
        });
    }
}

/// mosquitto ignores a role that the file lacks. Here the link could find another role of that name.
fn links(
    references: &[Reference],
    roles: &HashSet<&str>,
    origin: Origin,
    catalog: &mut Catalog,
) -> Vec<Link> {
    let mut links = Vec::new();
    for reference in references {
        match roles.contains(reference.name.as_str()) {
            true => add_link(&mut links, &reference.name, reference),
            false => {
                let why = format!(
                    "the file has no role {}, so the link is left out",
                    name(&reference.name)
                );
                catalog.findings.warning(origin, why);
            }
        }
    }
    links
}

/// The rule as the cluster stores it, if it is about subscribing or receiving.
fn reading_rule(action: &str, topic: &str, allow: bool) -> Option<RoleRule> {
    let kind = match action {
        "receive" => RuleKind::Receive,
        "subscribe" => RuleKind::SubscribePattern,
        "subscribe_literal" => RuleKind::SubscribeLiteral,
        _ => return None,
    };
    Some(RoleRule {
        kind: kind.into(),
        topic: topic.to_owned(),
        allow,
        priority: 0,
    })
}

fn add_role(role: &Role, origin: Origin, version: Version, catalog: &mut Catalog) {
    let told = |text: String| format!("role {}: {text}", name(&role.rolename));
    let mut ranked: Vec<_> = role.acls.iter().collect();
    ranked.sort_by_key(|acl| std::cmp::Reverse(acl.priority));
    let (mut rules, mut seen) = (Vec::new(), HashSet::new());
    let mut reading = Vec::new();
    for acl in ranked {
        let action = match acl.acltype.to_ascii_lowercase().as_str() {
            "publishclientsend" => "publish",
            "publishclientreceive" => "receive",
            "subscribepattern" => "subscribe",
            "subscribeliteral" => "subscribe_literal",
            "unsubscribepattern" => "unsubscribe",
            "unsubscribeliteral" => "unsubscribe_literal",
            _ => {
                catalog.findings.error(
                    origin,
                    told(format!("unknown acltype {}", name(&acl.acltype))),
                );
                continue;
            }
        };
        if acl.topic.starts_with("$share/") {
            let why =
                "has no effect: here, rules see a shared subscription without its $share/<group>/";
            catalog.findings.warning(
                origin,
                told(format!("the rule for {} {why}", name(&acl.topic))),
            );
        }
        if let Some(hint) = habits::hint(&acl.topic, habits::Use::Rule) {
            catalog.findings.warning(origin, told(hint));
        }
        if version == Version::V2_0
            && !action.ends_with("literal")
            && has_placeholder_level(&acl.topic)
        {
            let why = format!(
                "the rule for {} is left out, because mosquitto 2.0 does not fill in %u and %c. \
                 --format dynamic-security-2.1 takes it",
                name(&acl.topic)
            );
            catalog.findings.warning(origin, told(why));
        } else if seen.insert((action, &acl.topic)) {
            rules.push(json!({"action": action, "topic": acl.topic, "allow": acl.allow, "priority": acl.priority}));
            reading.extend(reading_rule(action, &acl.topic, acl.allow));
        }
    }
    let mut fields = texts(&role.textname, &role.textdescription);
    fields["rules"] = rules.into();
    // In mosquitto, a grant to receive narrows nothing.
    if has_narrowed_grants(&reading) {
        fields["narrow_subscriptions"] = false.into();
    }
    fields["allow_wildcards"] = role.allowwildcardsubs.unwrap_or(true).into();
    catalog.roles.push(Object {
        origin,
        name: role.rolename.clone(),
        roles: Vec::new(),
        fields,
    });
}
