//! Parses one rule: `["allow" or "deny", subject, action, [topics]]`.

use ipnet::IpNet;
use raftmq_mqtt::{codec::QoS, topic};
use raftmq_plugin_api::{
    Action, NamePattern, Options, PasswordMark, Permission, Rule, Share, Subject, TopicPattern,
};
use serde_json::{Value, json};
use std::net::IpAddr;

const ACTIONS: &str =
    r#"the action is "connect", "publish", "subscribe", "pubsub", "receive", "pubrecv" or "all""#;

/// A rule for display, with its password hidden.
pub(super) fn without_password(parts: &[&toml::Value]) -> Value {
    let mut shown = json!(parts);
    if let Some(password) = shown.pointer_mut("/1/password") {
        *password = "hidden".into();
    }
    shown
}

/// Reads a rule.
///
/// # Errors
/// The rule is invalid. The message does not quote it, because it may contain a misplaced password.
pub(super) fn read(parts: &[&toml::Value]) -> Result<Rule, String> {
    let (permission, whom, action, topics) = match parts {
        [permission, whom] => (permission, whom, None, None),
        [permission, whom, action] => (permission, whom, Some(action), None),
        [permission, whom, action, topics] => (permission, whom, Some(action), Some(topics)),
        _ => {
            return Err(
                "a rule is [\"allow\" or \"deny\", whom, what, [topics]]; the last two may be left out"
                    .to_owned(),
            );
        }
    };
    // Keywords are case-insensitive in RMQTT.
    let word = |value: &toml::Value| value.as_str().map(str::to_lowercase);
    let permission = match word(permission).as_deref() {
        Some("allow") => Permission::Allow,
        Some("deny") => Permission::Deny,
        _ => return Err("a rule begins with \"allow\" or \"deny\"".into()),
    };
    let (subject, options, superuser) = subject_of(whom, permission)?;
    let rule = Rule {
        permission,
        subject,
        action: match action
            .map_or(Some("all".into()), |action| word(action))
            .as_deref()
        {
            Some("all") => Action::All,
            Some("connect") => Action::Connect,
            Some("publish") => Action::Publish,
            Some("subscribe") => Action::Subscribe,
            Some("pubsub") => Action::Both,
            Some("receive") => Action::Receive,
            Some("pubrecv") => Action::PublishAndReceive,
            _ => {
                return Err(ACTIONS.into());
            }
        },
        topics: topics.map_or(Ok(Vec::new()), |topics| patterns(topics))?,
        options,
        superuser,
    };
    check_conditions(&rule)?;
    Ok(rule)
}

/// Refuses a condition that the rule's action cannot test.
fn check_conditions(rule: &Rule) -> Result<(), &'static str> {
    let Rule {
        subject,
        options,
        action,
        ..
    } = rule;
    if (options.share.is_some() || options.wildcard_in_filter.is_some())
        && *action != Action::Subscribe
    {
        return Err("share and wildcard_in_filter go with the action \"subscribe\"");
    }
    if options.qos.is_some()
        && !matches!(action, Action::Publish | Action::Subscribe | Action::Both)
    {
        return Err("qos goes with the actions \"publish\", \"subscribe\" and \"pubsub\"");
    }
    if options.retain.is_some() && !matches!(action, Action::Publish | Action::Both) {
        return Err("retain goes with the actions \"publish\" and \"pubsub\"");
    }
    if options.retain == Some(true) && rule.permission == Permission::Allow {
        return Err("to allow only retained messages, deny retain = false first");
    }
    if (subject.user_pattern.is_some() || subject.client_pattern.is_some())
        && matches!(action, Action::Connect | Action::All)
    {
        return Err(
            "user_regex and clientid_regex cannot decide on CONNECT: give an action such as \"pubsub\"",
        );
    }
    Ok(())
}

/// A warning if the rule names a share group in a topic, where it matches no member of the group.
pub(super) fn misplaced_group(rule: &Rule) -> Option<&'static str> {
    let is_shared = |pattern: &TopicPattern| topic::is_shared(pattern.text());
    let subscribes = matches!(rule.action, Action::Subscribe | Action::Both | Action::All);
    (subscribes && rule.topics.iter().any(is_shared)).then_some(
        "a topic that begins with $share/ or $queue/ matches no member of a share group. Name the group as in \
         [\"allow\", { user = \"worker\", share = \"g\" }, \"subscribe\", [\"jobs/#\"]]",
    )
}

/// Reads an entry of `confirm_without_login`.
pub(super) fn confirmed_subject(value: &toml::Value) -> Result<Subject, String> {
    subject_of(value, Permission::Allow).map(|(subject, ..)| subject)
}

/// Parses a rule's subject, its conditions on subscriptions and its superuser flag. A deny rule ignores the password.
fn subject_of(
    value: &toml::Value,
    permission: Permission,
) -> Result<(Subject, Options, bool), String> {
    if value
        .as_str()
        .is_some_and(|text| text.eq_ignore_ascii_case("all"))
    {
        return Ok((Subject::default(), Options::default(), false));
    }
    let wrong = || {
        "whom is \"all\" or a table of user, password, superuser, clientid, ipaddr, protocol, listener, anonymous, \
         user_regex, clientid_regex, wildcard_in_name, qos, retain, share and wildcard_in_filter, for example { user = \"admin\" }"
            .to_owned()
    };
    let table = value.as_table().ok_or_else(wrong)?;
    let (mut subject, mut superuser) = (Subject::default(), false);
    let mut options = Options::default();
    let allows = permission == Permission::Allow;
    for (name, value) in table {
        let text = value.as_str().ok_or_else(wrong);
        match name.as_str() {
            "user" | "username" => subject.user_name = Some(text?.to_owned()),
            "password" => {
                let password = PasswordMark::new(text?.as_bytes());
                subject.password = allows.then_some(password);
            }
            "superuser" => superuser = value.as_bool().ok_or_else(wrong)? && allows,
            "clientid" => subject.client_id = Some(text?.to_owned()),
            "user_regex" => subject.user_pattern = Some(NamePattern::new(text?)?),
            "clientid_regex" => subject.client_pattern = Some(NamePattern::new(text?)?),
            "qos" => {
                options.qos = Some(qos_levels(value).ok_or("qos is 0, 1 or 2, or a list of them")?)
            }
            "retain" => options.retain = Some(value.as_bool().ok_or("retain is true or false")?),
            "ipaddr" => subject.network = Some(network(text?)?),
            "listener" => subject.listener = Some(text?.to_owned()),
            "anonymous" => subject.anonymous = Some(value.as_bool().ok_or_else(wrong)?),
            "wildcard_in_name" => {
                subject.wildcard_in_name = Some(value.as_bool().ok_or_else(wrong)?)
            }
            "share" => options.share = Some(share(value)?),
            "wildcard_in_filter" => {
                options.wildcard_in_filter = Some(value.as_bool().ok_or_else(wrong)?)
            }
            "protocol" => {
                let version = value
                    .as_integer()
                    .and_then(|number| u8::try_from(number).ok());
                let version = version.filter(|version| (3..=5).contains(version));
                subject.protocol_version = Some(version.ok_or("protocol is 3, 4 or 5")?);
            }
            _ => return Err(wrong()),
        }
    }
    let has_user_fields = table.contains_key("password") || table.contains_key("superuser");
    if has_user_fields && subject.user_name.is_none() {
        return Err("password and superuser go with a user".into());
    }
    if subject == Subject::default() && options == Options::default() {
        return Err(wrong());
    }
    Ok((subject, options, superuser))
}

fn qos_levels(value: &toml::Value) -> Option<Vec<QoS>> {
    let list = value.as_array().filter(|list| !list.is_empty());
    let levels = list.map_or(std::slice::from_ref(value), Vec::as_slice);
    levels
        .iter()
        .map(|level| QoS::from_number(level.as_integer()?.try_into().ok()?))
        .collect()
}

fn share(value: &toml::Value) -> Result<Share, String> {
    match value {
        toml::Value::Boolean(true) => Ok(Share::AnyGroup),
        toml::Value::Boolean(false) => Ok(Share::Unshared),
        toml::Value::String(name) if !name.is_empty() && !name.contains(['/', '+', '#']) => {
            Ok(Share::Group(name.clone()))
        }
        _ => Err(
            "share is a group's name without /, + and #, true for any group, or false for none"
                .into(),
        ),
    }
}

fn network(text: &str) -> Result<IpNet, String> {
    let network = text.parse::<IpNet>().ok();
    let one = || text.parse::<IpAddr>().ok().map(IpNet::from);
    network
        .or_else(one)
        .ok_or_else(|| "ipaddr is an IP address or a network".to_owned())
}

fn patterns(value: &toml::Value) -> Result<Vec<TopicPattern>, String> {
    let list = value
        .as_array()
        .ok_or("topics are a list, for example [\"a/#\"]")?;
    list.iter().map(pattern).collect()
}

fn pattern(value: &toml::Value) -> Result<TopicPattern, String> {
    let named = |name: &str| value.get(name)?.as_str().map(str::to_owned);
    let pattern = named("eq")
        .map(TopicPattern::Equal)
        .or_else(|| named("within").map(TopicPattern::Within))
        .or_else(|| named("verbatim").map(TopicPattern::Verbatim))
        .or_else(|| {
            value
                .as_str()
                .map(|text| TopicPattern::Filter(text.to_owned()))
        });
    let pattern =
        pattern.ok_or("a topic is \"a/#\" or { eq = \"a/#\" }, also with within or verbatim")?;
    let text = pattern.text();
    topic::validate_filter(text).map_err(|error| format!("{text:?}: {error}"))?;
    Ok(pattern)
}

/// A remark if a topic has a placeholder of EMQX, which is plain text here.
pub(super) fn foreign_placeholder(rule: &Rule) -> Option<&'static str> {
    rule.topics
        .iter()
        .any(|pattern| pattern.text().contains("${"))
        .then_some(
            "${...} is plain text in a topic: write %u for ${username}, and %c for ${clientid}",
        )
}
