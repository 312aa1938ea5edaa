//! `role`: access rules and limits.

use super::{Listing, One, Removal, changes, facts, given, path};
use crate::ctl::{
    Failure, habits,
    output::{cells, name, printable, table::Table, warn},
    request::{Server, json, typed},
    streams::measures::size,
};
use clap::{Args, Subcommand};
use raftmq_api_types::{Action, RoleRow, Rule, Word};
use raftmq_config::ByteCount;
use raftmq_mqtt::text::shell_word;
use raftmq_mqtt::topic;
use serde_json::{Value, json as object};

const ROLES: &str = "/accounts/roles";
/// The first matching rule decides, so a denial has a higher priority than a grant.
const ALLOW_PRIORITY: i32 = 0;
const DENY_PRIORITY: i32 = 1;

/// The commands for roles.
#[derive(Debug, PartialEq, Subcommand)]
pub enum RoleCommand {
    /// Add a role
    #[command(
        after_help = "In a filter, the levels %u and %c stand for user name and client identifier. \
        Within a role, a denial wins.\n\nExamples:\n  \
        raftmq ctl role add device --allow 'dev/%u/#'\n  \
        raftmq ctl role add viewer --allow-subscribe 'dev/#' --deny 'dev/+/keys'\n  \
        raftmq ctl role add tenant --allow '#' --topic-prefix 'tenants/%u/' --client-id-prefix '%u-'"
    )]
    Add(Role),
    /// List the roles
    List(Listing),
    /// Show the rules and limits of a role
    Show(One),
    /// Add and remove rules of a role, or change its limits. Connected clients follow at once
    Set(Set),
    /// Remove roles, and take them from their users and groups
    #[command(alias = "delete")]
    Remove(Removal),
}

/// The rules and limits of a role.
#[derive(Debug, PartialEq, Args)]
pub struct Role {
    /// Name of the role
    name: String,
    /// Allow publishing, subscribing and receiving; can be repeated, like all rules
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    allow: Vec<String>,
    /// Deny publishing, subscribing and receiving
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    deny: Vec<String>,
    /// Allow publishing
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    allow_publish: Vec<String>,
    /// Deny publishing
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    deny_publish: Vec<String>,
    /// Allow subscribing and receiving
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    allow_subscribe: Vec<String>,
    /// Deny subscribing and receiving
    #[arg(long, value_name = "FILTER", value_parser = filter)]
    deny_subscribe: Vec<String>,
    /// Whether subscriptions may have wildcards [at first: true]
    #[arg(long, value_name = "BOOL")]
    wildcards: Option<bool>,
    /// Whether a grant to receive without an equal grant to subscribe narrows the role's subscriptions [at first: true]
    #[arg(long, value_name = "BOOL")]
    narrow_subscriptions: Option<bool>,
    /// Connections of each user in the whole cluster; 0: no limit
    #[arg(long, alias = "max-connections", value_name = "NUMBER")]
    connections: Option<u32>,
    /// Messages that each user may publish in a second; 0: no limit
    #[arg(long, value_name = "NUMBER")]
    messages_per_second: Option<u32>,
    /// Queued messages of each user, such as 64MiB; 0: no limit
    #[arg(long, value_name = "SIZE", value_parser = size)]
    queue_bytes: Option<u64>,
    /// Retained messages of each user, such as 1MiB; 0: no limit
    #[arg(long, value_name = "SIZE", value_parser = size)]
    retained_bytes: Option<u64>,
    /// Put before each topic of the user, such as 'tenants/%u/'; '': none
    #[arg(long, value_name = "PREFIX")]
    topic_prefix: Option<String>,
    /// Required at the start of each client identifier of the user, such as '%u-'; '': none
    #[arg(long, value_name = "PREFIX")]
    client_id_prefix: Option<String>,
    /// Subscriptions of each session; 0: no limit
    #[arg(long, value_name = "NUMBER")]
    subscriptions: Option<u32>,
    /// Offline sessions of each user, beyond which it gets no new one; 0: no limit
    #[arg(long, value_name = "NUMBER")]
    offline_sessions: Option<u32>,
    /// Delayed messages of each user; 0: no limit
    #[arg(long, value_name = "NUMBER")]
    delayed_messages: Option<u32>,
    /// Groups that each user may add to streams; 0: no limit
    #[arg(long, value_name = "NUMBER")]
    stream_groups: Option<u32>,
    /// Whether users only join the groups that a stream has [at first: false]
    #[arg(long, value_name = "BOOL")]
    adds_no_groups: Option<bool>,
    /// Whether the login of a user opens /mqtt/publish and /mqtt/request of the HTTP API [at first: false]
    #[arg(long, value_name = "BOOL")]
    publishes_over_http: Option<bool>,
    /// Free text
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

/// Changes of a role.
#[derive(Debug, PartialEq, Args)]
pub struct Set {
    #[command(flatten)]
    role: Role,
    /// Remove all rules for this filter; can be repeated
    #[arg(long, value_name = "FILTER")]
    remove_rule: Vec<String>,
}

pub(in crate::ctl) fn filter(text: &str) -> Result<String, String> {
    topic::validate_filter(text).map_err(|error| error.to_string())?;
    if topic::is_shared(text) {
        return Err(
            "rules see a shared subscription without its $share/<group>/: leave that out"
                .to_owned(),
        );
    }
    habits::warn_of(text, habits::Use::Rule);
    let is_part = |level: &str| level.len() > 2 && (level.contains("%u") || level.contains("%c"));
    match text.split('/').any(is_part) {
        true => Err("%u and %c must be whole levels, as in dev/%u/#".to_owned()),
        false => Ok(text.to_owned()),
    }
}

fn is_same_rule(one: &Rule, other: &Rule) -> bool {
    one.action == other.action && one.topic == other.topic
}

impl Role {
    /// A role has one rule for an action and a filter. Denials have at least `deny_priority`.
    fn rules(&self, deny_priority: i32) -> Vec<Rule> {
        const ALL: &[Action] = &[Action::Publish, Action::Subscribe, Action::Receive];
        let mut rules: Vec<Rule> = Vec::new();
        for (filters, actions, allow) in [
            (&self.deny, ALL, false),
            (&self.deny_publish, &ALL[..1], false),
            (&self.deny_subscribe, &ALL[1..], false),
            (&self.allow, ALL, true),
            (&self.allow_publish, &ALL[..1], true),
            (&self.allow_subscribe, &ALL[1..], true),
        ] {
            for (filter, action) in filters
                .iter()
                .flat_map(|f| actions.iter().map(move |a| (f, *a)))
            {
                let priority = if allow { ALLOW_PRIORITY } else { deny_priority };
                let rule = Rule {
                    action,
                    topic: filter.clone(),
                    allow,
                    priority,
                };
                if !rules.iter().any(|other| is_same_rule(other, &rule)) {
                    rules.push(rule);
                }
            }
        }
        rules
    }

    /// All fields but name and rules.
    fn fields(&self) -> Value {
        object!({
            "allow_wildcards": self.wildcards,
            "narrow_subscriptions": self.narrow_subscriptions,
            "text_description": self.description,
            "limits": given(object!({
                "connections": self.connections,
                "messages_per_second": self.messages_per_second,
                "queue_bytes": self.queue_bytes,
                "retained_bytes": self.retained_bytes,
                "topic_prefix": self.topic_prefix,
                "client_id_prefix": self.client_id_prefix,
                "subscriptions": self.subscriptions,
                "offline_sessions": self.offline_sessions,
                "delayed_messages": self.delayed_messages,
                "stream_groups": self.stream_groups,
                "adds_no_groups": self.adds_no_groups,
                "publishes_over_http": self.publishes_over_http,
            })),
        })
    }
}

impl Set {
    /// The body of the PATCH for a role that has the rules `present`.
    fn changes(&self, present: &[Rule]) -> Result<Value, Failure> {
        let has = |rule: &Rule, filter: &String| rule.topic == *filter;
        let mut absent = self.remove_rule.iter();
        if let Some(filter) = absent.find(|filter| !present.iter().any(|rule| has(rule, filter))) {
            let role = printable(&shell_word(&self.role.name));
            let text =
                format!("role {role} has no rule for {filter}. See: raftmq ctl role show {role}");
            return Err(Failure::refused(&text));
        }
        // Imported grants can have any priority.
        let grants = present.iter().filter(|rule| rule.allow);
        let above = grants.map(|rule| rule.priority.saturating_add(1));
        let added = self.role.rules(above.fold(DENY_PRIORITY, i32::max));
        let removed = present.iter().filter(|rule| {
            self.remove_rule.iter().any(|filter| has(rule, filter))
                && !added.iter().any(|new| is_same_rule(new, rule))
        });
        let mut body = self.role.fields();
        body["remove_rules"] = removed
            .map(|rule| object!({"action": rule.action, "topic": rule.topic}))
            .collect();
        body["add_rules"] = object!(added);
        changes(body)
    }
}

pub async fn perform(server: &Server, command: RoleCommand) -> Result<(), Failure> {
    match command {
        RoleCommand::Add(role) => {
            let mut body = role.fields();
            body["name"] = role.name.as_str().into();
            body["rules"] = object!(role.rules(DENY_PRIORITY));
            let answer = json(&server.post(ROLES, &given(body)).await?)?;
            print_warnings(&answer);
            server.show(&answer, |_| format!("Added role {}.\n", name(&role.name)))
        }
        RoleCommand::List(listing) => {
            server.show_rows(&listing.rows(server, ROLES, Vec::new()).await?, table)
        }
        RoleCommand::Show(one) => {
            server.show_as(&server.get(&path("role", &one.name)).await?, details)
        }
        RoleCommand::Set(set) => {
            let path = path("role", &set.role.name);
            let body = set.changes(&typed::<RoleRow>(&server.get(&path).await?)?.rules)?;
            let answer = json(&server.patch(&path, &body).await?)?;
            print_warnings(&answer);
            server.show(&answer, |_| {
                format!("Changed role {}.\n", name(&set.role.name))
            })
        }
        RoleCommand::Remove(removal) => {
            let effect =
                "All users and groups lose the rules and limits of a removed role at once.";
            removal.confirm("role", effect)?;
            removal.run(server, "role").await
        }
    }
}

fn print_warnings(role: &Value) {
    let warnings = role["warnings"].as_array().into_iter().flatten();
    warnings.filter_map(Value::as_str).for_each(warn);
}

/// The limits that are set, with the names of their options.
fn limits(role: &RoleRow) -> String {
    let limits = &role.limits;
    let count = |number: Option<u32>| number.filter(|it| *it > 0).map(|it| it.to_string());
    let size =
        |bytes: Option<u64>| Some(ByteCount(bytes.filter(|it| *it > 0)? as usize).to_string());
    let all = [
        ("connections", count(limits.connections)),
        ("messages-per-second", count(limits.messages_per_second)),
        ("queue-bytes", size(limits.queue_bytes)),
        ("retained-bytes", size(limits.retained_bytes)),
        (
            "topic-prefix",
            limits.topic_prefix.clone().filter(|it| !it.is_empty()),
        ),
        ("client-id-prefix", limits.client_id_prefix.clone()),
        ("subscriptions", count(limits.subscriptions)),
        ("offline-sessions", count(limits.offline_sessions)),
        ("delayed-messages", count(limits.delayed_messages)),
        ("stream-groups", count(limits.stream_groups)),
    ];
    let set = all
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    let flags = [
        ("adds-no-groups", limits.adds_no_groups),
        ("publishes-over-http", limits.publishes_over_http),
    ];
    let flags = flags
        .into_iter()
        .filter(|(_, is_set)| *is_set == Some(true));
    Vec::from_iter(set.chain(flags.map(|(name, _)| name.to_owned()))).join(", ")
}

fn table(roles: &[RoleRow]) -> String {
    let mut table = Table::new(["name", "rules", "limits", "description"]).of_names();
    for role in roles {
        table.row(cells![
            role.name,
            role.rules.len(),
            limits(role),
            role.text_description,
        ]);
    }
    table.render()
}

fn details(role: &RoleRow) -> String {
    let wildcards = if !role.allow_wildcards { "denied" } else { "" };
    let receiving = if role.narrow_subscriptions == Some(false) {
        "narrow no subscription"
    } else {
        ""
    };
    let head = facts(&[
        ("Role", role.name.clone()),
        ("Full name", role.text_name.clone()),
        ("Description", role.text_description.clone()),
        ("Limits", limits(role)),
        ("Wildcards", wildcards.to_owned()),
        ("Grants to receive", receiving.to_owned()),
    ]);
    let mut rules = Table::new(["priority", "rule", "action", "filter"]);
    for rule in &role.rules {
        let permission = if rule.allow { "allow" } else { "deny" };
        rules.row(cells![
            rule.priority,
            permission,
            Word::Known(rule.action),
            rule.topic,
        ]);
    }
    format!("{head}\n{}", rules.render())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        set: Set,
    }

    fn parsed(options: &str) -> Result<Set, clap::Error> {
        let words = ["set", "r"].into_iter().chain(options.split(' '));
        Line::try_parse_from(words).map(|line| line.set)
    }

    fn shown(rules: &Value) -> Vec<String> {
        let words = |it: &Rule| {
            format!(
                "{} {} {} {}",
                it.priority,
                it.allow,
                Word::Known(it.action),
                it.topic
            )
        };
        sample::<Vec<Rule>>(rules).iter().map(words).collect()
    }

    #[test]
    fn a_denial_wins_over_a_grant_of_the_same_filter() {
        let body = parsed("--allow a/# --deny-publish a/#")
            .expect("options")
            .changes(&[])
            .expect("a change");
        let expected = [
            "1 false publish a/#",
            "0 true subscribe a/#",
            "0 true receive a/#",
        ];
        assert_eq!(shown(&body["add_rules"]), expected);
    }

    #[test]
    fn a_new_denial_outranks_imported_grants() {
        let grant = |topic: &str| object!({"action": "publish", "topic": topic, "allow": true, "priority": 7});
        let present = [grant("a"), grant("#")].map(|it| sample(&it));
        let body = parsed("--deny-publish a")
            .expect("options")
            .changes(&present)
            .expect("a change");
        assert_eq!(shown(&body["add_rules"]), ["8 false publish a"]);
        assert!(
            parsed("--remove-rule b")
                .expect("options")
                .changes(&present)
                .is_err()
        );
    }

    #[test]
    fn sizes_have_units_and_placeholders_are_whole_levels() {
        let set = parsed("--queue-bytes 2MiB --connections 0").expect("options");
        assert_eq!(
            set.role.fields()["limits"],
            object!({"queue_bytes": 2 << 20, "connections": 0})
        );
        for wrong in [
            "--queue-bytes much",
            "--allow dev-%u/#",
            "--allow a/#/b",
            "--deny $share/g/a",
        ] {
            assert!(parsed(wrong).is_err(), "{wrong}");
        }
    }
}
