//! Access rules granted to one client, by the claims of its token or by the response of the login server.
//!
//! ```json
//! [{"permission": "allow", "action": "publish", "topic": "of/${clientid}/#"},
//!  {"permission": "deny", "action": "all", "topic": "eq #"}]
//! ```
//!
//! A rule may also have `qos` (a number or a list) and `retain`. An unknown field never widens access: an allow rule
//! then allows nothing, a deny rule applies with its other fields, and the field is logged. With `node.compatibility =
//! "rmqtt"`, unknown fields are ignored, as in RMQTT. A client whose rules cannot be parsed is refused.

use raftmq_config::Compatibility;
use raftmq_mqtt::{codec::QoS, topic};
use raftmq_plugin_api::{Action, Options, Permission, Rule, Subject, TopicPattern};
use raftmq_telemetry::log_limit::LogLimit;
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::Value;
use std::{collections::BTreeMap, time::Instant};

/// Maximum number of rules per client. Each PUBLISH may be checked against all of them.
const RULES_MAX: usize = 256;

static UNKNOWN_FIELDS: LogLimit = LogLimit::new(1);

#[derive(Deserialize)]
struct Item {
    #[serde(deserialize_with = "permission")]
    permission: Permission,
    #[serde(default = "every_action", deserialize_with = "action")]
    action: Action,
    topic: String,
    #[serde(default)]
    qos: Option<OneOrMore>,
    #[serde(default)]
    retain: Option<bool>,
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMore {
    One(u8),
    More(Vec<u8>),
}

fn permission<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Permission, D::Error> {
    match &*String::deserialize(deserializer)?.to_ascii_lowercase() {
        "allow" => Ok(Permission::Allow),
        "deny" => Ok(Permission::Deny),
        _ => Err(Error::custom("permission is neither allow nor deny")),
    }
}

fn action<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Action, D::Error> {
    match &*String::deserialize(deserializer)?.to_ascii_lowercase() {
        "publish" => Ok(Action::Publish),
        "subscribe" => Ok(Action::Subscribe),
        "all" => Ok(Action::Both),
        _ => Err(Error::custom(
            "action is none of publish, subscribe and all",
        )),
    }
}

fn every_action() -> Action {
    Action::Both
}

/// Parses a client's rules.
///
/// # Errors
/// The list is invalid or too long.
pub(crate) fn read(
    acl: &Value,
    compatibility: Compatibility,
    client_id: &str,
) -> Result<Vec<Rule>, String> {
    let items = Vec::<Item>::deserialize(acl).map_err(|error| error.to_string())?;
    if items.len() > RULES_MAX {
        let count = items.len();
        return Err(format!("{count} rules, at most {RULES_MAX} are taken"));
    }
    let mut rules = Vec::with_capacity(items.len());
    for (at, item) in items.iter().enumerate() {
        let mut rule = item.rule()?;
        let field = item.unknown.iter().find(|(_, value)| !value.is_null());
        if let (Some((field, _)), Compatibility::Off) = (field, compatibility) {
            if rule.permission == Permission::Allow {
                rule.options.qos = Some(Vec::new());
            }
            if let Some(left_out) = UNKNOWN_FIELDS.admit(Instant::now()) {
                let number = at + 1;
                tracing::warn!(
                    client_id,
                    field,
                    number,
                    left_out,
                    "a rule of a client's acl has a field that is not known: if it allows, it allows nothing"
                );
            }
        }
        rules.push(rule);
    }
    Ok(rules)
}

impl Item {
    fn rule(&self) -> Result<Rule, String> {
        let numbers = self.qos.as_ref().map(|qos| match qos {
            OneOrMore::One(number) => std::slice::from_ref(number),
            OneOrMore::More(numbers) => numbers,
        });
        let qos = |number: &u8| QoS::from_number(*number).ok_or("qos is 0, 1 or 2");
        let qos = numbers.map(|numbers| numbers.iter().map(qos).collect::<Result<_, _>>());
        Ok(Rule {
            permission: self.permission,
            subject: Subject::default(),
            action: self.action,
            topics: vec![pattern(&self.topic)?],
            options: Options {
                qos: qos.transpose()?,
                retain: self.retain,
                ..Options::default()
            },
            superuser: false,
        })
    }
}

fn pattern(text: &str) -> Result<TopicPattern, String> {
    let placed = text.replace("${clientid}", "%c");
    let placed = placed.replace("${username}", "%u");
    let (filter, is_exact) = match placed.strip_prefix("eq ") {
        Some(filter) => (filter.to_owned(), true),
        None => (placed, false),
    };
    topic::validate_filter(&filter).map_err(|error| format!("{text:?}: {error}"))?;
    Ok(if is_exact {
        TopicPattern::Equal(filter)
    } else {
        TopicPattern::Filter(filter)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_plugin_api::{Access, AccessRequest, AccessRules, Principal, Verdict};
    use serde_json::json;

    fn read(acl: &Value) -> Result<Vec<Rule>, String> {
        super::read(acl, Compatibility::Off, "c")
    }

    fn rules(acl: &Value, compatibility: Compatibility) -> AccessRules {
        AccessRules {
            rules: super::read(acl, compatibility, "c").expect("good rules"),
            ..AccessRules::default()
        }
    }

    const C: Principal<'_> = Principal {
        listener: "mqtt",
        client_id: "c",
        user_name: Some("u"),
        password: None,
        ip: std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST),
        protocol_version: None,
    };

    #[test]
    fn qos_and_retain_conditions_are_enforced() {
        let rules = rules(
            &json!([
                {"permission": "deny", "action": "publish", "topic": "a", "retain": true},
                {"permission": "allow", "action": "publish", "topic": "a", "qos": [0, 1], "retain": false},
                {"permission": "allow", "action": "subscribe", "topic": "eq a/#", "qos": 1, "retain": null},
                {"permission": "Allow", "action": "Publish", "topic": "b", "retain": true},
                {"permission": "deny", "topic": "#"},
            ]),
            Compatibility::Off,
        );
        let [zero, one, two] = [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce];
        for (request, expected) in [
            (AccessRequest::publish("a", zero, false), Verdict::Allowed),
            (AccessRequest::publish("a", one, false), Verdict::Allowed),
            (AccessRequest::publish("a", two, false), Verdict::Denied),
            (AccessRequest::publish("a", zero, true), Verdict::Denied),
            (AccessRequest::subscribe("a/#", one), Verdict::Allowed),
            (AccessRequest::subscribe("a/#", two), Verdict::Denied),
            (AccessRequest::publish("b", two, true), Verdict::Allowed),
            (AccessRequest::publish("b", two, false), Verdict::Allowed),
            // QoS and RETAIN are unknown.
            (Access::Publish("a").into(), Verdict::Denied),
        ] {
            assert_eq!(rules.verdict(&C, request), expected, "{request:?}");
        }
    }

    #[test]
    fn an_unknown_field_never_widens_access() {
        let acl = json!([
            {"permission": "allow", "topic": "a", "ipaddr": "10.0.0.1"},
            {"permission": "deny", "topic": "b", "ipaddr": "10.0.0.1"},
            {"permission": "allow", "topic": "c", "comment": null},
        ]);
        for (compatibility, a) in [
            (Compatibility::Off, Verdict::NoMatch),
            (Compatibility::Rmqtt, Verdict::Allowed),
        ] {
            let rules = rules(&acl, compatibility);
            let verdict = |topic| rules.verdict(&C, Access::Publish(topic));
            let expected = [a, Verdict::Denied, Verdict::Allowed];
            assert_eq!(["a", "b", "c"].map(verdict), expected, "{compatibility:?}");
        }
    }

    #[test]
    fn rules_apply_in_order_with_placeholders_filled_in() {
        let rules = AccessRules {
            rules: read(&json!([
                {"permission": "allow", "action": "publish", "topic": "of/${clientid}/#"},
                {"permission": "allow", "action": "subscribe", "topic": "of/%u/+"},
                {"permission": "deny", "topic": "eq #"},
                {"permission": "deny", "action": "all", "topic": "of/#"},
            ]))
            .expect("good rules"),
            ..AccessRules::default()
        };
        let who = Principal {
            listener: "mqtt",
            client_id: "c",
            user_name: Some("u"),
            password: None,
            ip: [10, 0, 0, 1].into(),
            protocol_version: None,
        };
        for (access, expected) in [
            (Access::Publish("of/c/x"), Verdict::Allowed),
            (Access::Publish("of/u/x"), Verdict::Denied),
            (Access::Subscribe("of/u/x"), Verdict::Allowed),
            (Access::Subscribe("of/c/x"), Verdict::Denied),
            (Access::Subscribe("#"), Verdict::Denied),
            (Access::Subscribe("else/#"), Verdict::NoMatch),
        ] {
            assert_eq!(rules.verdict(&who, access), expected, "{access:?}");
        }
    }

    #[test]
    fn invalid_rules_are_refused() {
        for wrong in [
            json!("all"),
            json!([{"permission": "allow"}]),
            json!([{"permission": "maybe", "topic": "a"}]),
            json!([{"permission": "allow", "action": "read", "topic": "a"}]),
            json!([{"permission": "allow", "topic": "a/#/b"}]),
            json!([{"permission": "allow", "topic": "a", "qos": [3]}]),
            json!([{"permission": "allow", "topic": "a", "qos": "1"}]),
            json!([{"permission": "deny", "topic": "a", "retain": "all"}]),
            json!(vec![
                json!({"permission": "allow", "topic": "a"});
                RULES_MAX + 1
            ]),
        ] {
            assert!(read(&wrong).is_err(), "{wrong}");
        }
    }
}
