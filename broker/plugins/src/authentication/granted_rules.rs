//! Access rules granted to one client, by the claims of its token or by the response of the login server.
//!
//! ```json
//! [{"permission": "allow", "action": "publish", "topic": "of/${clientid}/#"},
//!  {"permission": "deny", "action": "all", "topic": "eq #"}]
//! ```
//!
//! One reader takes the forms of RMQTT and of EMQX 5. A rule may also have `topics`, `qos` and `retain`. An object such
//! as `{"pub": ["a"], "sub": ["b"]}` lists the allowed topics of each action, and denies all others. A client whose
//! rules cannot be parsed is refused. Unless a list has only denials, it also denies the topics on which nothing decides.

use raftmq_config::Compatibility;
use raftmq_mqtt::{codec::QoS, topic};
use raftmq_plugin_api::{
    Action, LoginAttributes, Options, Permission, Rule, Subject, TopicPattern, placeholder,
};
use raftmq_telemetry::log_limit::LogLimit;
use serde_json::{Value, json};
use std::time::Instant;

/// Maximum number of rules per client. Each PUBLISH may be checked against all of them.
const RULES_MAX: usize = 256;

static UNKNOWN_FIELDS: LogLimit = LogLimit::new(1);

/// The fields of a rule. `id` is the key of a database's row, and means nothing here.
const FIELDS: [&str; 7] = [
    "permission",
    "action",
    "topic",
    "topics",
    "qos",
    "retain",
    "id",
];

/// The meaning of a field that is none of [`FIELDS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnknownFields {
    /// It may be a condition, so an allow rule allows nothing. A deny rule applies with its other fields.
    Restrict,
    /// As in RMQTT and EMQX.
    Ignore,
}

impl From<Compatibility> for UnknownFields {
    fn from(compatibility: Compatibility) -> Self {
        match compatibility {
            Compatibility::Off => UnknownFields::Restrict,
            Compatibility::Rmqtt => UnknownFields::Ignore,
        }
    }
}

/// Parses the rules of one client.
pub(crate) struct RuleReader<'a> {
    pub unknown_fields: UnknownFields,
    /// The values for `${client_attrs.NAME}`.
    pub attributes: &'a Value,
    /// The value for `${cert_common_name}`.
    pub common_name: &'a str,
    pub client_id: &'a str,
}

impl RuleReader<'_> {
    /// Returns one rule for each topic.
    ///
    /// # Errors
    /// The rules are invalid, or too many.
    pub fn read(&self, acl: &Value) -> Result<Vec<Rule>, String> {
        if let Some(by_action) = acl.as_object() {
            let allowed = by_action.iter().map(|(action, topics)| json!({"permission": "allow", "action": action, "topics": topics}));
            let others = json!({"permission": "deny", "topics": ["#", "$SYS/#"]});
            return self.read(&Value::from_iter(allowed.chain([others])));
        }
        let items = acl.as_array().ok_or("it is neither a list nor an object")?;
        let mut rules = Vec::with_capacity(items.len());
        for (number, item) in (1..).zip(items) {
            let has_unknown_condition = self.has_unknown_condition(item, number);
            let topics = item.get("topic").filter(|topic| !topic.is_null());
            for topic in one_or_more(topics.unwrap_or(&item["topics"])) {
                if rules.len() == RULES_MAX {
                    return Err(format!("at most {RULES_MAX} rules are taken"));
                }
                let mut rule = self.rule(item, topic.as_str().ok_or("a rule has no topic")?)?;
                if has_unknown_condition {
                    allow_nothing(&mut rule);
                }
                rules.push(rule);
            }
        }
        Ok(rules)
    }

    fn has_unknown_condition(&self, item: &Value, number: usize) -> bool {
        let mut fields = item.as_object().into_iter().flatten();
        let unknown =
            fields.find(|(name, value)| !value.is_null() && !FIELDS.contains(&name.as_str()));
        let (Some((field, _)), UnknownFields::Restrict) = (unknown, self.unknown_fields) else {
            return false;
        };
        if let Some(left_out) = UNKNOWN_FIELDS.admit(Instant::now()) {
            tracing::warn!(
                client_id = self.client_id,
                field,
                number,
                left_out,
                "a rule of a client's acl has a field that is not known: if it allows, it allows nothing"
            );
        }
        true
    }

    /// With a placeholder that has no value, a rule allows nothing, or denies that level for every value.
    fn rule(&self, item: &Value, topic: &str) -> Result<Rule, String> {
        let mut rule = without_topics(item)?;
        let filled = self.filled(topic, rule.permission)?;
        if filled.contains("${") {
            allow_nothing(&mut rule);
        }
        let pattern = match filled.strip_prefix("eq ") {
            Some(filter) => TopicPattern::Equal(filter.to_owned()),
            None => {
                let levels = filled
                    .split('/')
                    .map(|level| if level.contains("${") { "+" } else { level });
                TopicPattern::Filter(Vec::from_iter(levels).join("/"))
            }
        };
        topic::validate_filter(pattern.text()).map_err(|error| format!("{topic:?}: {error}"))?;
        rule.topics = vec![pattern];
        Ok(rule)
    }

    /// Fills in the attributes. A value never becomes a wildcard or a placeholder.
    fn filled(&self, topic: &str, permission: Permission) -> Result<String, String> {
        let mut topic = topic
            .replace("${clientid}", "%c")
            .replace("${username}", "%u");
        let attributes = self
            .attributes
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| {
                (
                    format!("${{client_attrs.{name}}}"),
                    value.as_str().unwrap_or_default(),
                )
            });
        for (mark, value) in
            attributes.chain([("${cert_common_name}".to_owned(), self.common_name)])
        {
            if placeholder::fits(value) && !value.contains(['%', '$']) {
                topic = topic.replace(&mark, value);
            } else if permission == Permission::Deny && !value.is_empty() && topic.contains(&mark) {
                return Err("an attribute in a denied topic has +, #, % or $".to_owned());
            }
        }
        Ok(topic)
    }
}

/// The texts and numbers among the `client_attrs` of an answer or a token.
pub(crate) fn login_attributes(client_attrs: &Value) -> LoginAttributes {
    let fields = client_attrs.as_object().into_iter().flatten();
    let texts = fields.filter_map(|(name, value)| match value {
        Value::String(text) => Some((name.clone(), text.clone())),
        Value::Number(number) => Some((name.clone(), number.to_string())),
        _ => None,
    });
    texts.collect()
}

/// Disables an allow rule. It stays in the list, so that the later rules keep their numbers.
fn allow_nothing(rule: &mut Rule) {
    if rule.permission == Permission::Allow {
        rule.options.qos = Some(Vec::new());
    }
}

fn without_topics(item: &Value) -> Result<Rule, &'static str> {
    Ok(Rule {
        permission: match word(&item["permission"]).as_str() {
            "allow" => Permission::Allow,
            "deny" => Permission::Deny,
            _ => return Err("permission is neither allow nor deny"),
        },
        subject: Subject::default(),
        action: match item.get("action").map(word).as_deref() {
            Some("publish" | "pub") => Action::Publish,
            Some("subscribe" | "sub") => Action::Subscribe,
            Some("all") | None => Action::Both,
            _ => return Err("action is none of publish, subscribe and all"),
        },
        topics: Vec::new(),
        options: Options {
            qos: item
                .get("qos")
                .filter(|qos| !qos.is_null())
                .map(qos_levels)
                .transpose()?,
            retain: match word(&item["retain"]).as_str() {
                "true" | "1" => Some(true),
                "false" | "0" | "" => Some(false),
                "all" | "null" => None,
                _ => return Err("retain is none of true, false and all"),
            },
            ..Options::default()
        },
        superuser: false,
    })
}

/// Takes `1`, `"0,1"`, and lists of these.
fn qos_levels(value: &Value) -> Result<Vec<QoS>, &'static str> {
    let words = Vec::from_iter(one_or_more(value).iter().map(word));
    let numbers = words.iter().flat_map(|word| word.split(','));
    let levels = numbers.map(|number| QoS::from_number(number.trim().parse().ok()?));
    levels.collect::<Option<_>>().ok_or("qos is 0, 1 or 2")
}

/// A value as lower-case text. Databases give numbers and flags both with and without quotes.
fn word(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_ascii_lowercase)
}

fn one_or_more(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_plugin_api::{Access, AccessRequest, AccessRules, Principal, Verdict};

    fn read_with(acl: &Value, compatibility: Compatibility) -> Result<Vec<Rule>, String> {
        let reader = RuleReader {
            unknown_fields: compatibility.into(),
            attributes: &json!({"site": "north", "wild": "#"}),
            common_name: "",
            client_id: "c",
        };
        reader.read(acl)
    }

    fn read(acl: &Value) -> Result<Vec<Rule>, String> {
        read_with(acl, Compatibility::Off)
    }

    fn rules(acl: &Value, compatibility: Compatibility) -> AccessRules {
        AccessRules {
            rules: read_with(acl, compatibility).expect("good rules"),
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
    fn the_forms_of_emqx_mean_the_same_as_the_plain_ones() {
        for (of_emqx, plain) in [
            (
                json!([{"permission": "deny", "action": "pub", "topics": ["${client_attrs.site}/${clientid}"], "qos": "0,1", "retain": 1}]),
                json!([{"permission": "deny", "action": "publish", "topic": "north/%c", "qos": [0, 1], "retain": true}]),
            ),
            (
                json!([{"id": 7, "permission": "allow", "topic": "a", "qos": ["2"], "retain": "all"}]),
                json!([{"permission": "allow", "topic": "a", "qos": 2}]),
            ),
            (
                json!({"sub": ["a"]}),
                json!([{"permission": "allow", "action": "subscribe", "topic": "a"}, {"permission": "deny", "topics": ["#", "$SYS/#"]}]),
            ),
        ] {
            assert_eq!(read(&of_emqx), Ok(read(&plain).expect("good rules")));
        }
    }

    #[test]
    fn a_placeholder_without_a_value_allows_nothing_and_denies_every_value() {
        let acl = json!([
            {"permission": "allow", "topics": ["${cert_common_name}/#", "${client_attrs.wild}", "open"]},
            {"permission": "deny", "topic": "${client_attrs.group}/keys"},
        ]);
        let rules = rules(&acl, Compatibility::Off);
        let verdict =
            |topic| rules.verdict(&C, AccessRequest::publish(topic, QoS::AtMostOnce, false));
        assert_eq!(
            ["open", "a", "a/keys"].map(verdict),
            [Verdict::Allowed, Verdict::NoMatch, Verdict::Denied]
        );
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
            json!([{"permission": "allow", "topic": "a", "qos": "one"}]),
            json!([{"permission": "deny", "topic": "a", "retain": "some"}]),
            json!([{"permission": "deny", "topic": "${client_attrs.wild}"}]),
            json!({"permission": "allow", "topic": "a"}),
            json!(vec![
                json!({"permission": "allow", "topic": "a"});
                RULES_MAX + 1
            ]),
        ] {
            assert!(read(&wrong).is_err(), "{wrong}");
        }
    }
}
