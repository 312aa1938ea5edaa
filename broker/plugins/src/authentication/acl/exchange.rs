//! The text by which nodes compare and exchange their rules: a JSON list, a space, and whether the default denies.

use super::rule;
use raftmq_plugin_api::{AccessRules, Action, Options, Rule, RuleIndex, RuleText, Unmatched};
use serde_json::Value;

/// `shown` are the rules with hidden passwords. All versions must write the same text, because they compare its hash.
pub(super) fn text_of(shown: &Value, unmatched: Unmatched) -> RuleText {
    RuleText {
        text: format!("{shown} {}", unmatched.denies()),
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
    Some(AccessRules {
        index: Some(RuleIndex::new(&rules)),
        rules,
        unmatched: match denies_unmatched.parse::<bool>().ok()? {
            true => Unmatched::Denied,
            false => Unmatched::Allowed,
        },
        ..AccessRules::default()
    })
}
