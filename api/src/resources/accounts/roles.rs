//! `/accounts/roles`: access rules and limits.

use std::collections::HashSet;

use axum::response::Response;
use raftmq_accounts::Accounts;
use raftmq_api_types::{Action, Code, Limits, RoleRow, Rule};
use raftmq_proto::v1::{Receiving, Role, RoleLimits, RoleRule, RuleKind, account_change::Kind};
use raftmq_store::table::accounts::shadowed_denials;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::change::Manager;
use super::fields::{assign, bodies, clearable, if_set, only_object};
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
            .names_an_account(Code::UnknownRole)
    };
    let listing =
        Operation::json::<Vec<RoleRow>>("get_roles", "Return the roles").for_accounts_tokens();
    let creating = Operation::json::<RoleRow>("create_role", "Create a role")
        .for_accounts_tokens()
        .body::<NewRole>()
        .fails([Code::AccountExists]);
    let showing = Operation::json::<RoleRow>("get_role", "Return one role");
    let changing = Operation::json::<RoleRow>(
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
            named(showing).reads_accounts().versioned(),
        )
        .patch(
            "/accounts/roles/{name}",
            change,
            named(changing).changes_accounts().conditional(),
        )
        .delete(
            "/accounts/roles/{name}",
            object::remove::<Role>,
            named(removing).changes_accounts().conditional(),
        )
}

const ACTIONS: [Action; 6] = [
    Action::Publish,
    Action::Receive,
    Action::Subscribe,
    Action::SubscribeLiteral,
    Action::Unsubscribe,
    Action::UnsubscribeLiteral,
];

fn kind_of(action: Action) -> i32 {
    let kind = match action {
        Action::Publish => RuleKind::Publish,
        Action::Receive => RuleKind::Receive,
        Action::Subscribe => RuleKind::SubscribePattern,
        Action::SubscribeLiteral => RuleKind::SubscribeLiteral,
        Action::Unsubscribe => RuleKind::UnsubscribePattern,
        Action::UnsubscribeLiteral => RuleKind::UnsubscribeLiteral,
    };
    kind.into()
}

fn stored_rule(rule: &Rule) -> RoleRule {
    RoleRule {
        kind: kind_of(rule.action),
        topic: rule.topic.clone(),
        allow: rule.allow,
        priority: rule.priority,
    }
}

/// The table accepts no other kinds than those of [`ACTIONS`].
fn rule(rule: RoleRule) -> Option<Rule> {
    Some(Rule {
        action: ACTIONS
            .into_iter()
            .find(|action| kind_of(*action) == rule.kind)?,
        topic: rule.topic,
        allow: rule.allow,
        priority: rule.priority,
    })
}

fn limits(limits: RoleLimits) -> Limits {
    Limits {
        connections: if_set(limits.connections),
        messages_per_second: if_set(limits.messages_per_second),
        queue_bytes: if_set(limits.queue_bytes),
        retained_bytes: if_set(limits.retained_bytes),
        topic_prefix: if_set(limits.topic_prefix),
        client_id_prefix: if_set(limits.client_id_prefix),
        subscriptions: if_set(limits.subscriptions),
        offline_sessions: if_set(limits.offline_sessions),
        delayed_messages: if_set(limits.delayed_messages),
        stream_groups: if_set(limits.stream_groups),
        adds_no_groups: if_set(limits.adds_no_groups),
        publishes_over_http: if_set(limits.publishes_over_http),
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
    client_id_prefix: Option<String>,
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
    #[serde(
        default,
        deserialize_with = "clearable",
        skip_serializing_if = "Option::is_none"
    )]
    publishes_over_http: Option<bool>,
}

impl LimitsChange {
    fn apply(&self, limits: &mut RoleLimits) {
        assign(&mut limits.connections, &self.connections);
        assign(&mut limits.messages_per_second, &self.messages_per_second);
        assign(&mut limits.queue_bytes, &self.queue_bytes);
        assign(&mut limits.retained_bytes, &self.retained_bytes);
        assign(&mut limits.topic_prefix, &self.topic_prefix);
        assign(&mut limits.client_id_prefix, &self.client_id_prefix);
        assign(&mut limits.subscriptions, &self.subscriptions);
        assign(&mut limits.offline_sessions, &self.offline_sessions);
        assign(&mut limits.delayed_messages, &self.delayed_messages);
        assign(&mut limits.stream_groups, &self.stream_groups);
        assign(&mut limits.adds_no_groups, &self.adds_no_groups);
        assign(&mut limits.publishes_over_http, &self.publishes_over_http);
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
        /// False: a grant to receive only allows, as in mosquitto, and narrows no grant to subscribe. True for a new role.
        narrow_subscriptions: bool,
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
    type Row = RoleRow;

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

    fn row(self, _: &Api) -> RoleRow {
        RoleRow {
            narrow_subscriptions: Some(self.receiving() != Receiving::Adds),
            name: self.name,
            rules: self.rules.into_iter().filter_map(rule).collect(),
            limits: limits(self.limits.unwrap_or_default()),
            allow_wildcards: !self.denies_wildcards,
            text_name: self.text_name,
            text_description: self.text_description,
            warnings: None,
        }
    }
}

impl Edit for RoleChange {
    type Object = Role;

    fn blank(name: String, replaced: Option<Role>) -> Role {
        let replaced = replaced.unwrap_or_default();
        let receiving = match replaced.receiving() {
            Receiving::Unspecified => Receiving::Unspecified,
            Receiving::Narrows | Receiving::Adds => Receiving::Narrows,
        };
        Role {
            name,
            version: replaced.version,
            receiving: receiving.into(),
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
        match self.narrow_subscriptions {
            Some(true) => role.set_receiving(Receiving::Narrows),
            Some(false) => role.set_receiving(Receiving::Adds),
            None => {}
        }
        if let Some(limits) = &self.limits {
            limits.apply(role.limits.get_or_insert_default());
        }
        if let Some(rules) = &self.rules {
            role.rules = rules.iter().map(stored_rule).collect();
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
            .find(|rule| !present.contains(&(kind_of(rule.action), rule.topic.as_str())))
        {
            return Err(format!(
                "there is no rule with this action for {:?} to remove",
                absent.topic
            ));
        }
        let leaving = removed.chain(added.clone());
        let leaving: HashSet<_> = leaving
            .map(|rule| (kind_of(rule.action), rule.topic.clone()))
            .collect();
        role.rules
            .retain(|rule| !leaving.contains(&(rule.kind, rule.topic.clone())));
        role.rules.extend(added.map(stored_rule));
        Ok(None)
    }
}

async fn create(manager: Manager, JsonBody(role): JsonBody<NewRole>) -> Result<Response, ApiError> {
    let (name, edit): (String, RoleChange) = role.into();
    let (row, _) = object::write(&manager, Writing::Create, &name, &edit).await?;
    Ok(reply::json(&with_warnings(row)))
}

async fn change(
    manager: Manager,
    Name(name): Name,
    condition: IfMatch,
    JsonBody(edit): JsonBody<RoleChange>,
) -> Result<Response, ApiError> {
    let (row, _) = object::write(&manager, Writing::Change(condition), &name, &edit).await?;
    Ok(reply::json(&with_warnings(row)))
}

fn with_warnings(row: RoleRow) -> RoleRow {
    let mut warnings = shadowed_denials(&Role {
        name: row.name.clone(),
        rules: row.rules.iter().map(stored_rule).collect(),
        ..Role::default()
    });
    warnings.extend(row.rules.iter().find_map(idle_placeholder));
    RoleRow {
        warnings: (!warnings.is_empty()).then_some(warnings),
        ..row
    }
}

/// The warning for a rule with `%u` or `%c` beside other characters of a level.
fn idle_placeholder(rule: &Rule) -> Option<String> {
    if matches!(
        rule.action,
        Action::SubscribeLiteral | Action::UnsubscribeLiteral
    ) {
        return None;
    }
    let mut levels = rule.topic.split('/');
    let level =
        levels.find(|level| level.len() > 2 && (level.contains("%u") || level.contains("%c")))?;
    Some(format!(
        "{:?} matches only the very text {level:?}, because %u and %c stand for a name only as a whole level",
        rule.topic
    ))
}
