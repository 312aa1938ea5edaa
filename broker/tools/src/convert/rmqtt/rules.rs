//! RMQTT applies its access rules neither to wills, nor to the CONNECT of an anonymous client that the listener allows.
//! Rules that could deny either get these exceptions written out.

use crate::convert::{
    plan::Plan,
    report::{Place, Report},
};
use toml_edit::{Array, DocumentMut, InlineTable, Item, Value};

pub(super) const RULES_FILE: &str = "plugins/rmqtt-acl.toml";
const EXEMPT_WILLS: &str = "exempt_wills";
const NO_MATCH: &str = "no_match";
/// The plugins that can give a client rules of its own.
const GRANTING: [&str; 2] = ["rmqtt-auth-http", "rmqtt-auth-jwt"];

/// The positions in a rule.
const PERMISSION: usize = 0;
const SUBJECT: usize = 1;
const ACTION: usize = 2;
const TOPICS: usize = 3;

pub(super) fn convert(anonymous_listeners: &[String], plan: &mut Plan, report: &mut Report) {
    let text = String::from_utf8_lossy(plan.added(RULES_FILE).unwrap_or_default());
    let Ok(Ok(mut document)) =
        raftmq_config::check_nesting(&text).map(|()| text.parse::<DocumentMut>())
    else {
        return;
    };
    let place = Place::file(&plan.source);
    let grants_topics = plan
        .startups
        .iter()
        .any(|name| GRANTING.contains(&name.as_str()));
    let mut may_deny_will = grants_topics;
    if let Some(rules) = document.get_mut("rules").and_then(Item::as_array_mut) {
        may_deny_will |= may_deny_publish(rules);
        if rules
            .iter()
            .filter_map(Value::as_array)
            .any(may_refuse_anonymous)
        {
            for listener in anonymous_listeners {
                rules.insert_formatted(0, rule_for_anonymous(listener));
                report.look(&place, format!(
                    "as in RMQTT, no rule keeps an anonymous client out of the listener {listener}. A new rule at \
                     the top of {RULES_FILE} says so"
                ));
            }
        }
    }
    // Without `rules`, RMQTT has built-in ones, which leave no topic undecided.
    if grants_topics && document.contains_key("rules") && !document.contains_key(NO_MATCH) {
        document.insert(NO_MATCH, toml_edit::value("deny"));
    }
    if may_deny_will && !document.contains_key(EXEMPT_WILLS) {
        document.insert(EXEMPT_WILLS, toml_edit::value(true));
        report.look(&place, format!(
                "as in RMQTT, the access rules do not hold for wills, so a client can reach a denied topic by its \
                 will. Allow the topics of the wills, then remove {EXEMPT_WILLS} from {RULES_FILE}"
        ));
    }
    if !document.is_empty() {
        plan.file(RULES_FILE.to_owned(), document.to_string().into_bytes());
    }
}

fn rule_for_anonymous(listener: &str) -> Value {
    let subject = InlineTable::from_iter([
        ("listener", Value::from(listener)),
        ("anonymous", Value::from(true)),
    ]);
    let rule = Array::from_iter([Value::from("allow"), subject.into(), "connect".into()]);
    Value::from(rule).decorated(
        "\n    # Remove this rule together with allow_anonymous of the listener.\n    ",
        "",
    )
}

fn has(rule: &Array, position: usize, word: &str) -> bool {
    let part = rule.get(position).and_then(Value::as_str);
    part.is_some_and(|part| part.eq_ignore_ascii_case(word))
}

fn may_refuse_anonymous(rule: &Array) -> bool {
    let subject = rule.get(SUBJECT).and_then(Value::as_inline_table);
    has(rule, PERMISSION, "deny")
        && subject.is_none_or(|subject| !subject.contains_key("user"))
        && (rule.get(ACTION).is_none() || has(rule, ACTION, "all") || has(rule, ACTION, "connect"))
}

/// False if a rule allows every PUBLISH of every client before any rule denies one.
fn may_deny_publish(rules: &Array) -> bool {
    for rule in rules.iter().filter_map(Value::as_array) {
        if has(rule, ACTION, "connect") || has(rule, ACTION, "subscribe") {
            continue;
        }
        if !has(rule, PERMISSION, "allow") {
            return true;
        }
        if has(rule, SUBJECT, "all") && rule.get(TOPICS).is_none() {
            return false;
        }
    }
    true
}
