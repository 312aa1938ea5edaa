//! The text by which nodes compare and exchange their rules: a JSON list, a space, and whether the default denies.
//!
//! Nodes compare its hash, so equal texts must mean the same to all versions. Every version must also read from the text
//! at least the permissions that its writer gives.

use super::rule;
use raftmq_plugin_api::{
    AccessRules, Action, Extensions, Options, Permission, Rule, RuleIndex, RuleText, Unmatched,
};
use serde_json::{Value, json};

/// Follows the list if the grants of tokens and servers deny undecided topics. JSON ignores it.
const YIELDS_TO_GRANTS: &str = " ";

/// `shown` are the rules of `extensions`, with hidden passwords.
pub(super) fn text_of(shown: &Value, extensions: &Extensions) -> RuleText {
    let rules = extensions.topic_rules();
    let unmatched = rules.file.map(|file| &file.unmatched);
    let mut list = shown.as_array().cloned().unwrap_or_default();
    if let Some(Unmatched::UngrantedOn(listeners)) = unmatched {
        let final_rule = |listener| json!(["deny", {"listener": listener}, "pubsub"]);
        list.extend(listeners.iter().map(final_rule));
    }
    let mark = if extensions.has_partial_grants && rules.yields_to_grants() {
        YIELDS_TO_GRANTS
    } else {
        ""
    };
    let denies = unmatched.is_some_and(Unmatched::denies);
    RuleText {
        text: format!("{}{mark} {denies}", Value::from(list)),
        parse,
    }
}

/// Assumes that a client has each password, and that each rule for a superuser admits it.
fn parse(text: &str) -> Option<AccessRules> {
    let (list, denies_unmatched) = text.rsplit_once(' ')?;
    let mut rules = Vec::new();
    let mut written = Vec::new();
    for parts in serde_json::from_str::<Vec<Vec<toml::Value>>>(list).ok()? {
        let mut rule = rule::read(&Vec::from_iter(&parts)).ok()?;
        rule.subject.password = None;
        if rule.superuser {
            rules.extend([Action::Both, Action::Receive].map(|action| Rule {
                action,
                topics: Vec::new(),
                options: Options::default(),
                ..rule.clone()
            }));
        }
        written.push(rule);
    }
    rules.append(&mut written);
    let unmatched = if denies_unmatched.parse::<bool>().ok()? {
        Unmatched::Denied
    } else if list.ends_with(YIELDS_TO_GRANTS) {
        Unmatched::Allowed
    } else {
        Unmatched::Chosen(Permission::Allow)
    };
    Some(AccessRules {
        index: Some(RuleIndex::new(&rules)),
        rules,
        unmatched,
        ..AccessRules::default()
    })
}
