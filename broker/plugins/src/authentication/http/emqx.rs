//! The answers of a server that was written for EMQX 5, with `dialect = "emqx5"`.
//!
//! | answer | meaning |
//! | --- | --- |
//! | 204 | `allow` |
//! | 200 with JSON or a form | its `result`; `ignore` without a known one |
//! | 4xx, except 408 and 429 | `ignore` |
//! | any other | an error, on which `deny_if_error` decides |

use super::answer::ParsedAnswer;
use raftmq_plugin_api::placeholder;
use reqwest::{StatusCode, Url};
use serde_json::{Value, json};

/// Translates an answer into the plugin's own form. Only `is_superuser` makes a superuser.
pub(super) fn translated(status: StatusCode, body: &[u8]) -> Result<ParsedAnswer, String> {
    let fields = match status.as_u16() {
        200 => fields(body).ok_or("its answer is neither a JSON object nor a form")?,
        204 => json!({"result": "allow"}),
        code @ 400..500 if code != 408 && code != 429 => Value::Null,
        _ => return Err(format!("it answers {status}")),
    };
    let result = fields["result"]
        .as_str()
        .filter(|word| ["allow", "deny"].contains(word));
    let granted = |name: &str| {
        fields
            .get(name)
            .filter(|value| !value.is_null() && result == Some("allow"))
    };
    Ok(ParsedAnswer {
        result: result.unwrap_or("ignore").to_owned(),
        superuser: Some(is_true(&fields["is_superuser"])),
        is_superuser: Value::Null,
        expire_at: granted("expire_at")
            .map(|time| number(time).ok_or("its expire_at is not a time"))
            .transpose()?,
        acl: granted("acl")
            .map(|acl| rules(acl, &fields["client_attrs"]))
            .transpose()?,
    })
}

fn fields(body: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(body).ok()?.trim();
    if text.starts_with('{') {
        return serde_json::from_str(text).ok();
    }
    // A form has the encoding of a query.
    let form = Url::parse(&format!("form:?{text}")).ok()?;
    Some(Value::from_iter(form.query_pairs())).filter(|form| form.get("result").is_some())
}

fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// Servers often pass on a database's column as it is.
pub(super) fn is_true(value: &Value) -> bool {
    value.as_bool() == Some(true) || value == "true" || number(value) == Some(1.0)
}

fn one_or_more(value: &Value) -> &[Value] {
    value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn rules(acl: &Value, attributes: &Value) -> Result<Value, String> {
    let Some(by_action) = acl.as_object() else {
        let each = one_or_more(acl)
            .iter()
            .map(|rule| rules_of(rule, attributes));
        return Ok(each.collect::<Result<Vec<_>, _>>()?.concat().into());
    };
    // The older form lists the allowed topics of each action, and denies all others.
    let allowed = by_action
        .iter()
        .map(|(action, topics)| json!({"permission": "allow", "action": action, "topics": topics}));
    let others = json!({"permission": "deny", "topics": ["#", "$SYS/#"]});
    rules(&Value::from_iter(allowed.chain([others])), attributes)
}

/// One rule for each topic of `rule`.
fn rules_of(rule: &Value, attributes: &Value) -> Result<Vec<Value>, String> {
    let malformed = "a rule of its acl has no topic";
    let mut fields = rule.as_object().ok_or(malformed)?.clone();
    let topics = fields
        .remove("topic")
        .or_else(|| fields.remove("topics"))
        .ok_or(malformed)?;
    for (name, value) in &mut fields {
        match (name.as_str(), value.as_str()) {
            ("action", Some("pub")) => *value = "publish".into(),
            ("action", Some("sub")) => *value = "subscribe".into(),
            ("retain", Some("all")) => *value = Value::Null,
            ("retain", _) if !value.is_null() => *value = is_true(value).into(),
            ("qos", Some(list)) => {
                *value = Value::from_iter(list.split(',').map(|qos| qos.trim().parse::<u8>().ok()))
            }
            _ => {}
        }
    }
    let each = one_or_more(&topics).iter().map(|topic| {
        let topic = with_attributes(topic.as_str().ok_or(malformed)?, attributes)?;
        fields.insert("topic".to_owned(), topic.into());
        Ok(fields.clone().into())
    });
    each.collect()
}

/// Fills in `${client_attrs.NAME}`. An unknown placeholder is an error, because a denial with it would never match.
fn with_attributes(topic: &str, attributes: &Value) -> Result<String, String> {
    let mut topic = topic
        .replace("${clientid}", "%c")
        .replace("${username}", "%u");
    for (name, value) in attributes.as_object().into_iter().flatten() {
        if let Some(value) = value
            .as_str()
            .filter(|value| placeholder::fits(value) && !value.contains(['%', '$']))
        {
            topic = topic.replace(&format!("${{client_attrs.{name}}}"), value);
        }
    }
    match topic.contains("${") {
        true => Err("a topic of its acl has a placeholder without a value".to_owned()),
        false => Ok(topic),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_an_acl_become_rules_with_one_topic() {
        let attributes = json!({"site": "north", "wild": "#"});
        let list = json!([{"permission": "deny", "action": "pub", "topics": ["${client_attrs.site}/${clientid}"], "qos": "0,1", "retain": 1}]);
        let expected = json!([{"permission": "deny", "action": "publish", "topic": "north/%c", "qos": [0, 1], "retain": true}]);
        assert_eq!(rules(&list, &attributes), Ok(expected));
        let older = rules(&json!({"sub": ["a"]}), &attributes).expect("rules");
        assert_eq!(
            older[0],
            json!({"permission": "allow", "action": "subscribe", "topic": "a"})
        );
        assert_eq!(older[1], json!({"permission": "deny", "topic": "#"}));
        for topic in ["${client_attrs.wild}", "${cert_common_name}"] {
            assert!(rules(&json!({"all": [topic]}), &attributes).is_err());
        }
    }
}
