//! `/accounts/roles`: access rules and limits.

use std::collections::HashSet;

use axum::response::Response;
use raftmq_accounts::Accounts;
use raftmq_proto::v1::{Role, RoleLimits, RoleRule, RuleKind, account_change::Kind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::Manager;
use super::fields::{assign, bodies, clearable, if_set, only_object};
use super::object::{self, Edit, Name, Object, Writing};
use crate::api::Api;
use crate::http::{body::JsonBody, code::Code, error::ApiError, reply};
use crate::openapi::{Operation, Text};
use crate::router::Endpoints;

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let named = |operation: Operation| {
        operation
            .for_accounts_tokens()
            .names_an_account(Code::UnknownRole)
    };
    let listing =
        Operation::json::<Vec<Row>>("get_roles", "Return the roles").for_accounts_tokens();
    let creating = Operation::json::<Row>("create_role", "Create a role")
        .for_accounts_tokens()
        .body::<NewRole>()
        .fails([Code::AccountExists]);
    let showing = Operation::json::<Row>("get_role", "Return one role");
    let changing = Operation::json::<Row>(
        "change_role",
        "Change a role, also for its connected clients",
    )
    .body::<RoleChange>();
    let removing = Operation::text(
        "remove_role",
        "Remove a role, and the links to it",
        Text::Ok,
    );
    endpoints
        .get(
            "/accounts/roles",
            object::list::<Role>,
            listing.lists_accounts(),
        )
        .post("/accounts/roles", create, creating.changes_accounts())
        .get(
            "/accounts/roles/{name}",
            object::show::<Role>,
            named(showing).reads_accounts(),
        )
        .patch(
            "/accounts/roles/{name}",
            change,
            named(changing).changes_accounts(),
        )
        .delete(
            "/accounts/roles/{name}",
            object::remove::<Role>,
            named(removing).changes_accounts(),
        )
}

/// A role.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "AccountRole")]
pub(super) struct Row {
    name: String,
    rules: Vec<Rule>,
    limits: Limits,
    /// False: a subscription with a wildcard is denied if its check reaches this role.
    allow_wildcards: bool,
    text_name: String,
    text_description: String,
}

/// The request that a rule decides. A literal rule matches only the same filter; the others match every topic or filter
/// that theirs covers.
#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RuleAction")]
enum Action {
    Publish,
    Receive,
    Subscribe,
    SubscribeLiteral,
    Unsubscribe,
    UnsubscribeLiteral,
}

const ACTIONS: [Action; 6] = [
    Action::Publish,
    Action::Receive,
    Action::Subscribe,
    Action::SubscribeLiteral,
    Action::Unsubscribe,
    Action::UnsubscribeLiteral,
];

impl Action {
    fn kind(self) -> i32 {
        let kind = match self {
            Action::Publish => RuleKind::Publish,
            Action::Receive => RuleKind::Receive,
            Action::Subscribe => RuleKind::SubscribePattern,
            Action::SubscribeLiteral => RuleKind::SubscribeLiteral,
            Action::Unsubscribe => RuleKind::UnsubscribePattern,
            Action::UnsubscribeLiteral => RuleKind::UnsubscribeLiteral,
        };
        kind.into()
    }
}

/// An access rule. A role has at most one for each action and topic.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RoleRule")]
struct Rule {
    action: Action,
    /// A topic filter. Except in literal rules, the levels %u and %c stand for user name and client identifier.
    topic: String,
    #[serde(default = "allows")]
    allow: bool,
    /// Higher priorities are checked first.
    #[serde(default)]
    priority: i32,
}

fn allows() -> bool {
    true
}

impl Rule {
    fn stored(&self) -> RoleRule {
        RoleRule {
            kind: self.action.kind(),
            topic: self.topic.clone(),
            allow: self.allow,
            priority: self.priority,
        }
    }

    /// The table accepts no other kinds than those of [`ACTIONS`].
    fn shown(rule: RoleRule) -> Option<Rule> {
        Some(Rule {
            action: ACTIONS
                .into_iter()
                .find(|action| action.kind() == rule.kind)?,
            topic: rule.topic,
            allow: rule.allow,
            priority: rule.priority,
        })
    }
}

/// Limits for each user of a role; null: not set.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RoleLimits")]
struct Limits {
    /// Connections in the whole cluster.
    connections: Option<u32>,
    /// PUBLISH packets.
    messages_per_second: Option<u32>,
    /// Messages that wait for the user's sessions.
    queue_bytes: Option<u64>,
    /// Retained messages that the user has set.
    retained_bytes: Option<u64>,
    /// Put before each topic of the user, and removed from each delivery. %u stands for the user name.
    topic_prefix: Option<String>,
    /// Subscriptions of each session.
    subscriptions: Option<u32>,
    /// With this many sessions offline, the user gets no new persistent session.
    offline_sessions: Option<u32>,
    /// Delayed messages that wait.
    delayed_messages: Option<u32>,
    /// Groups that the user has added to streams.
    stream_groups: Option<u32>,
    /// True: the user only joins the groups that a stream has.
    adds_no_groups: Option<bool>,
}

impl Limits {
    fn shown(limits: RoleLimits) -> Limits {
        Limits {
            connections: if_set(limits.connections),
            messages_per_second: if_set(limits.messages_per_second),
            queue_bytes: if_set(limits.queue_bytes),
            retained_bytes: if_set(limits.retained_bytes),
            topic_prefix: if_set(limits.topic_prefix),
            subscriptions: if_set(limits.subscriptions),
            offline_sessions: if_set(limits.offline_sessions),
            delayed_messages: if_set(limits.delayed_messages),
            stream_groups: if_set(limits.stream_groups),
            adds_no_groups: if_set(limits.adds_no_groups),
        }
    }
}

/// Limits that are left out keep their values; null, 0 or an empty text removes one.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RoleLimitsChange")]
struct LimitsChange {
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    connections: Option<u32>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    messages_per_second: Option<u32>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    queue_bytes: Option<u64>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    retained_bytes: Option<u64>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    topic_prefix: Option<String>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    subscriptions: Option<u32>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    offline_sessions: Option<u32>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    delayed_messages: Option<u32>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    stream_groups: Option<u32>,
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    adds_no_groups: Option<bool>,
}

impl LimitsChange {
    fn apply(&self, limits: &mut RoleLimits) {
        assign(&mut limits.connections, &self.connections);
        assign(&mut limits.messages_per_second, &self.messages_per_second);
        assign(&mut limits.queue_bytes, &self.queue_bytes);
        assign(&mut limits.retained_bytes, &self.retained_bytes);
        assign(&mut limits.topic_prefix, &self.topic_prefix);
        assign(&mut limits.subscriptions, &self.subscriptions);
        assign(&mut limits.offline_sessions, &self.offline_sessions);
        assign(&mut limits.delayed_messages, &self.delayed_messages);
        assign(&mut limits.stream_groups, &self.stream_groups);
        assign(&mut limits.adds_no_groups, &self.adds_no_groups);
    }
}

bodies! {
    NewRole, RoleChange,
    {
        rules: Vec<Rule>,
        #[serde(default, deserialize_with = "only_object")]
        limits: LimitsChange,
        /// False: a subscription with a wildcard is denied if its check reaches this role. True for a new role.
        allow_wildcards: bool,
        #[serde(default, deserialize_with = "clearable")]
        text_name: String,
        #[serde(default, deserialize_with = "clearable")]
        text_description: String,
    },
    {
        /// Replaces a rule with the same action and topic.
        add_rules: Vec<Rule>,
        /// Only action and topic count.
        remove_rules: Vec<Rule>,
    }
}

impl Object for Role {
    const KIND: &'static str = "role";
    const UNKNOWN: Code = Code::UnknownRole;
    type Row = Row;

    fn get(accounts: &Accounts, name: &str) -> Option<Role> {
        accounts.role(name)
    }

    fn after(accounts: &Accounts, name: &str) -> impl Iterator<Item = Role> {
        accounts.roles_after(Some(name))
    }

    fn count(accounts: &Accounts) -> usize {
        accounts.role_count()
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn put(self) -> Kind {
        Kind::PutRole(self)
    }

    fn remove(name: String) -> Kind {
        Kind::RemoveRole(name)
    }

    fn row(self, _: &Api) -> Row {
        Row {
            name: self.name,
            rules: self.rules.into_iter().filter_map(Rule::shown).collect(),
            limits: Limits::shown(self.limits.unwrap_or_default()),
            allow_wildcards: !self.denies_wildcards,
            text_name: self.text_name,
            text_description: self.text_description,
        }
    }
}

impl Edit for RoleChange {
    type Object = Role;

    fn blank(name: String, replaced: Option<Role>) -> Role {
        let version = replaced.map_or(0, |replaced| replaced.version);
        Role {
            name,
            version,
            ..Role::default()
        }
    }

    fn apply(&self, role: &mut Role) -> Result<Option<String>, String> {
        assign(&mut role.text_name, &self.text_name);
        assign(&mut role.text_description, &self.text_description);
        assign(
            &mut role.denies_wildcards,
            &self.allow_wildcards.map(|allows| !allows),
        );
        if let Some(limits) = &self.limits {
            limits.apply(role.limits.get_or_insert_default());
        }
        if let Some(rules) = &self.rules {
            role.rules = rules.iter().map(Rule::stored).collect();
        }
        let (removed, added) = (
            self.remove_rules.iter().flatten(),
            self.add_rules.iter().flatten(),
        );
        let present: HashSet<_> = role
            .rules
            .iter()
            .map(|rule| (rule.kind, rule.topic.as_str()))
            .collect();
        // With a misspelt topic, the caller would believe a right withdrawn.
        if let Some(absent) = removed
            .clone()
            .find(|rule| !present.contains(&(rule.action.kind(), rule.topic.as_str())))
        {
            return Err(format!(
                "there is no rule with this action for {:?} to remove",
                absent.topic
            ));
        }
        let leaving = removed.chain(added.clone());
        let leaving: HashSet<_> = leaving
            .map(|rule| (rule.action.kind(), rule.topic.clone()))
            .collect();
        role.rules
            .retain(|rule| !leaving.contains(&(rule.kind, rule.topic.clone())));
        role.rules.extend(added.map(Rule::stored));
        Ok(None)
    }
}

async fn create(manager: Manager, JsonBody(role): JsonBody<NewRole>) -> Result<Response, ApiError> {
    let (name, edit): (String, RoleChange) = role.into();
    let (row, _) = object::write(&manager, Writing::Create, &name, &edit).await?;
    Ok(reply::json(&row))
}

async fn change(
    manager: Manager,
    Name(name): Name,
    JsonBody(edit): JsonBody<RoleChange>,
) -> Result<Response, ApiError> {
    let (row, _) = object::write(&manager, Writing::Change, &name, &edit).await?;
    Ok(reply::json(&row))
}
