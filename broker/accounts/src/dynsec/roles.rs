//! The commands for roles and their rules, which mosquitto calls ACLs. They keep a role's limits.

use super::{
    answer::{self, Failure, Json, Room, json, page, wrapped},
    command::{Changes, change},
    fields::{Fields, printable},
    links,
};
use crate::Accounts;
use raftmq_mqtt::topic::validate_filter;
use raftmq_proto::v1::{AccountChange, Receiving, Role, RoleRule, RuleKind, account_change::Kind};
use raftmq_state::table::accounts::has_narrowed_grants;
use serde::Serialize;
use std::{cmp::Reverse, collections::BTreeSet};

/// The values of `acltype`, in the order of answers.
const KINDS: [(&str, RuleKind); 6] = [
    ("publishClientSend", RuleKind::Publish),
    ("publishClientReceive", RuleKind::Receive),
    ("subscribeLiteral", RuleKind::SubscribeLiteral),
    ("subscribePattern", RuleKind::SubscribePattern),
    ("unsubscribeLiteral", RuleKind::UnsubscribeLiteral),
    ("unsubscribePattern", RuleKind::UnsubscribePattern),
];

/// In mosquitto, a grant to receive narrows nothing. So no command makes a role begin to narrow.
fn put(mut role: Role, accounts: &Accounts) -> AccountChange {
    if accounts.has_present_rules()
        && !accounts.is_narrowing_role(&role.name)
        && has_narrowed_grants(&role.rules)
    {
        role.set_receiving(Receiving::Adds);
    }
    let version = role.version;
    change(Kind::PutRole(role), version)
}

pub(super) fn create(fields: &Fields, accounts: &Accounts) -> Changes {
    let name = fields.role_name()?;
    let (text_name, text_description) = fields.texts()?;
    if fields.has("allowwildcardsubs") && fields.get::<bool>("allowwildcardsubs").is_none() {
        return Err("Invalid allowwildcardsubs".into());
    }
    if accounts.role(&name).is_some() {
        return Err("Role already exists".into());
    }
    let role = Role {
        name,
        text_name,
        text_description,
        ..Role::default()
    };
    with_rules(role, fields, accounts)
}

pub(super) fn modify(fields: &Fields, accounts: &Accounts) -> Changes {
    let mut role = accounts
        .role(&fields.role_name()?)
        .ok_or("Role does not exist")?;
    fields.replace("textname", &mut role.text_name);
    fields.replace("textdescription", &mut role.text_description);
    with_rules(role, fields, accounts)
}

/// Applies `allowwildcardsubs` and `acls`. Like mosquitto, it skips an element without a topic or a known type.
fn with_rules(mut role: Role, fields: &Fields, accounts: &Accounts) -> Changes {
    if let Some(allows) = fields.get::<bool>("allowwildcardsubs") {
        role.denies_wildcards = !allows;
    }
    if let Some(elements) = fields.elements("acls") {
        let elements = elements.flatten();
        let complete = elements.filter(|acl| kind(acl).is_ok() && acl.required("topic").is_ok());
        role.rules = complete.map(|acl| rule(&acl)).collect::<Result<_, _>>()?;
        // Of two rules with one type and topic, only the first in this order can ever decide.
        role.rules.sort_by_key(|rule| Reverse(rule.priority));
        let mut seen = BTreeSet::new();
        role.rules
            .retain(|rule| seen.insert((rule.kind, rule.topic.clone())));
    }
    Ok(vec![put(role, accounts)])
}

fn kind(fields: &Fields) -> Result<RuleKind, Failure> {
    let written = fields.required("acltype")?;
    let known = KINDS
        .into_iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(&written));
    Ok(known.ok_or("Unknown acltype")?.1)
}

fn rule(fields: &Fields) -> Result<RoleRule, Failure> {
    let kind = kind(fields)?.into();
    let topic = printable(fields.required("topic")?, "Topic")?;
    validate_filter(&topic).map_err(|_| "Invalid ACL topic")?;
    Ok(RoleRule {
        kind,
        topic,
        allow: fields.is_set("allow"),
        priority: fields.number("priority", 0),
    })
}

fn is_about_the_same(one: &RoleRule, other: &RoleRule) -> bool {
    one.kind == other.kind && one.topic == other.topic
}

pub(super) fn delete(fields: &Fields, accounts: &Accounts) -> Changes {
    let role = links::role(accounts, &fields.role_name()?)?;
    Ok(vec![change(Kind::RemoveRole(role.name), role.version)])
}

pub(super) fn add_rule(fields: &Fields, accounts: &Accounts) -> Changes {
    let mut role = links::role(accounts, &fields.role_name()?)?;
    let new = rule(fields)?;
    if role.rules.iter().any(|rule| is_about_the_same(rule, &new)) {
        return Err("ACL with this topic already exists".into());
    }
    role.rules.push(new);
    Ok(vec![put(role, accounts)])
}

pub(super) fn remove_rule(fields: &Fields, accounts: &Accounts) -> Changes {
    let mut role = links::role(accounts, &fields.role_name()?)?;
    let (old, count) = (rule(fields)?, role.rules.len());
    role.rules.retain(|rule| !is_about_the_same(rule, &old));
    match role.rules.len() < count {
        true => Ok(vec![put(role, accounts)]),
        false => Err("ACL not found".into()),
    }
}

pub(super) fn get(fields: &Fields, accounts: &Accounts, _: Room) -> Result<Json, Failure> {
    let role = links::role(accounts, &fields.role_name()?)?;
    Ok(wrapped("role", &ShownRole::from(role)))
}

pub(super) fn list(fields: &Fields, accounts: &Accounts, room: Room) -> Result<Json, Failure> {
    let is_verbose = fields.is_set("verbose");
    let items = page(fields, accounts.roles()).map(|role| match is_verbose {
        true => json(&ShownRole::from(role)),
        false => json(&role.name),
    });
    answer::list("roles", accounts.role_count(), items, room)
}

#[derive(Serialize)]
struct ShownRole {
    rolename: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    textname: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    textdescription: String,
    allowwildcardsubs: bool,
    acls: Vec<ShownRule>,
}

#[derive(Serialize)]
struct ShownRule {
    acltype: &'static str,
    topic: String,
    priority: i32,
    allow: bool,
}

impl From<Role> for ShownRole {
    fn from(mut role: Role) -> ShownRole {
        role.rules.sort_by_key(|rule| Reverse(rule.priority));
        let acls = KINDS.into_iter().flat_map(|(acltype, kind)| {
            let rules = role.rules.iter().filter(move |rule| rule.kind() == kind);
            rules.map(move |rule| ShownRule {
                acltype,
                topic: rule.topic.clone(),
                priority: rule.priority,
                allow: rule.allow,
            })
        });
        ShownRole {
            acls: acls.collect(),
            rolename: role.name,
            textname: role.text_name,
            textdescription: role.text_description,
            allowwildcardsubs: !role.denies_wildcards,
        }
    }
}
