//! Topic filters that are valid, but written for another broker. They get a warning, because a topic may be meant so.

use super::output::{name, warn};

/// Where a filter stands.
#[derive(Clone, Copy, PartialEq)]
pub enum Use {
    /// In the rule of a role, which fills in `%u` and `%c`.
    Rule,
    /// In a stream, a connector or `sub`.
    Selection,
}

pub fn hint(filter: &str, used: Use) -> Option<String> {
    let (lower, levels) = (filter.to_lowercase(), || filter.split('/'));
    let has = |names: &[&str]| names.iter().any(|it| lower.contains(it));
    let is_user = has(&["{username}", "{user}", "$username", "%{username}"]);
    let is_client = has(&["{clientid}", "{client_id}", "{client-id}", "$clientid"]);
    let is_star = |part: &str| part.starts_with('*') || part.ends_with('*') || part == ">";
    let why = match used {
        Use::Rule if is_user => "write %u for the user name",
        Use::Rule if is_client => "write %c for the client identifier",
        Use::Rule if has(&["${"]) || levels().any(|it| matches!(it, "%U" | "%C")) => {
            "a rule fills in only %u and %c"
        }
        Use::Rule if filter.starts_with("eq ") => {
            "for EMQX's eq, use the action subscribe_literal of the HTTP API"
        }
        Use::Selection if is_user || is_client || levels().any(|it| matches!(it, "%u" | "%c")) => {
            "only the rules of a role have placeholders. Write + for any name"
        }
        _ if filter.split(['/', '.']).any(is_star) => {
            "in MQTT, / separates levels, + stands for one level, and # for all further ones"
        }
        _ => return None,
    };
    Some(format!("{} is taken as plain text: {why}", name(filter)))
}

pub fn warn_of(filter: &str, used: Use) {
    hint(filter, used).iter().for_each(|it| warn(it));
}

pub fn warn_of_user(user_name: &str) {
    if is_no_level(user_name) {
        let why = "has /, + or # in it, so a rule with %u allows it nothing";
        warn(&format!("{} {why}", name(user_name)));
    }
}

/// Whether `%u` allows nothing to a user of this name.
pub fn is_no_level(user_name: &str) -> bool {
    user_name.contains(['/', '+', '#'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wildcards_and_placeholders_of_other_brokers_get_their_counterpart() {
        for (filter, used, advice) in [
            ("dev/${username}/#", Use::Rule, "write %u"),
            ("dev/${{clientId}}", Use::Rule, "write %c"),
            ("${cert_common_name}/a", Use::Rule, "only %u and %c"),
            ("dev/%U/#", Use::Rule, "only %u and %c"),
            ("dev/*", Use::Rule, "+ stands for"),
            ("dev.>", Use::Selection, "+ stands for"),
            ("dev.*.temp", Use::Selection, "+ stands for"),
            ("dev/sensor*", Use::Selection, "+ stands for"),
            ("dev/%u/#", Use::Selection, "Write +"),
        ] {
            let hint = hint(filter, used);
            assert!(hint.is_some_and(|it| it.contains(advice)), "{filter}");
        }
        for filter in ["dev/%u/#", "$SYS/#", "a.b/+", "a->b", "2*3"] {
            assert_eq!(hint(filter, Use::Rule), None);
        }
    }
}
