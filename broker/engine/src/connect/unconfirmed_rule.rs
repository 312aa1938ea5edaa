//! Words the line of `rmqtt-acl.toml` with which a rule admits its clients without a password.

use raftmq_plugin_api::{Rule, Subject};

/// The remedy for a client that this rule has not admitted.
pub(super) fn confirmation_of(rule: &Rule) -> String {
    format!(
        "A rule without a password matches. If it is meant to admit clients, add to rmqtt-acl.toml: \
         confirm_without_login = [{}]",
        written(&rule.subject)
    )
}

/// A string of TOML. The log escapes double quotes, so only single ones can be copied from it.
fn quoted(text: &str) -> String {
    if text.contains(|letter: char| letter == '\'' || letter.is_control()) {
        raftmq_config::quoted(text)
    } else {
        format!("'{text}'")
    }
}

/// The subject of a rule for CONNECT without a password, in the syntax of the file.
fn written(subject: &Subject) -> String {
    let fields = [
        ("user", subject.user_name.as_deref().map(quoted)),
        ("clientid", subject.client_id.as_deref().map(quoted)),
        (
            "ipaddr",
            subject.network.map(|network| quoted(&network.to_string())),
        ),
        ("listener", subject.listener.as_deref().map(quoted)),
        ("anonymous", subject.anonymous.map(|flag| flag.to_string())),
        (
            "wildcard_in_name",
            subject.wildcard_in_name.map(|flag| flag.to_string()),
        ),
        (
            "protocol",
            subject.protocol_version.map(|version| version.to_string()),
        ),
    ];
    let given = fields
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name} = {}", value?)));
    match Vec::from_iter(given).join(", ").as_str() {
        "" => quoted("all"),
        fields => format!("{{ {fields} }}"),
    }
}
