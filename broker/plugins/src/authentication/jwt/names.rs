//! A token proves no name by itself: its holder sends any user name and client identifier beside it. So topics may
//! depend on a name only if `validate_claims` compares that name with a claim.

use raftmq_config::{Config, MQTT_LISTENER};
use raftmq_plugin_api::{Credentials, Extensions, LoginKind, Name, Rule};

const FOR_DASHBOARD: &str =
    " (for the user dashboard, as in RMQTT's default rules; a list without it replaces those)";

/// A listener whose rules can apply to the holder of a token.
#[derive(Clone, Debug)]
pub struct TokenListener {
    name: String,
    /// Whether each client's identifier is its user name.
    has_equal_names: bool,
}

impl TokenListener {
    /// The listeners that ask the login plugins. The first listener always counts, because a login over HTTP has its
    /// rules.
    pub fn all(config: &Config) -> Vec<TokenListener> {
        let mut all = Vec::from_iter(config.mqtt.listen.then(|| TokenListener {
            name: MQTT_LISTENER.to_owned(),
            has_equal_names: false,
        }));
        for (name, listener) in &config.listeners {
            if listener.check_logins || all.is_empty() {
                all.push(TokenListener {
                    name: name.clone(),
                    has_equal_names: listener.user_name_as_client_id,
                });
            }
        }
        all
    }
}

/// Checks all plugins that give topics by name.
///
/// # Errors
/// The holder of a token could get the topics of another user.
pub(crate) fn check_configuration(
    extensions: &Extensions,
    listeners: &[TokenListener],
) -> Result<(), String> {
    let Some(tokens) = &extensions.tokens else {
        return Ok(());
    };
    let mut unproved = Vec::new();
    for name in Name::ALL {
        if tokens.proved_names.contains(&name) {
            continue;
        }
        let is_other_proved = !tokens.proved_names.is_empty();
        let found = listeners
            .iter()
            .filter(|listener| !(is_other_proved && listener.has_equal_names))
            .find_map(|listener| relying_on(name, extensions, &listener.name));
        unproved.extend(found.map(|setting| format!("{setting} {}", complaint(name))));
    }
    if unproved.is_empty() {
        return Ok(());
    }
    Err(unproved.join(". And "))
}

/// The first setting that gives topics by this name on the listener, in words.
fn relying_on(name: Name, extensions: &Extensions, listener: &str) -> Option<String> {
    let rules = extensions.access.iter().flat_map(|access| &access.rules);
    let relies = |rule: &Rule| {
        let only_on = rule.subject.listener.as_deref();
        only_on.is_none_or(|only_on| only_on == listener) && rule.relies_on(name)
    };
    if let Some((number, rule)) = (1..).zip(rules).find(|(_, rule)| relies(rule)) {
        // The operator may never have seen this rule.
        let origin = if rule.subject.user_name.as_deref() == Some("dashboard") {
            FOR_DASHBOARD
        } else {
            ""
        };
        return Some(format!("rule {number} of rmqtt-acl{origin}"));
    }
    let mut automatic = extensions.auto_subscriptions.iter();
    if automatic.any(|subscription| subscription.filter.contains(name.long_placeholder())) {
        return Some("rmqtt-auto-subscription".to_owned());
    }
    let server_relies = extensions.access_server.is_some()
        && match name {
            Name::User => extensions.server_gets_user_names,
            Name::Client => extensions.server_gets_client_ids && !extensions.server_gets_user_names,
        };
    server_relies.then(|| "http_acl_req of rmqtt-auth-http".to_owned())
}

/// Checks the rules that come with a token.
///
/// # Errors
/// They could give this client the topics of another user.
pub(super) fn check_token(rules: &[Rule], proved: &[Name], of: &Credentials) -> Result<(), String> {
    // A rule gives nothing for a missing user name.
    let is_user_safe = proved.contains(&Name::User) || of.login_kind != LoginKind::Named;
    let is_client_safe =
        proved.contains(&Name::Client) || of.client_id == of.certificate.common_name;
    let are_equal = of.user_name.as_ref() == Some(&of.client_id);
    for (name, is_safe) in [
        (Name::User, is_user_safe || (are_equal && is_client_safe)),
        (Name::Client, is_client_safe || (are_equal && is_user_safe)),
    ] {
        if !is_safe && rules.iter().any(|rule| rule.relies_on(name)) {
            return Err(format!("it {}", complaint(name)));
        }
    }
    Ok(())
}

fn complaint(name: Name) -> String {
    let claim = match name {
        Name::User => "sub",
        Name::Client => "clientid",
    };
    format!(
        "relies on the {term}, which no claim proves, so a token would give the topics of other users. Name the claim \
         that has the {term} in rmqtt-auth-jwt.toml: validate_claims.{claim} = \"{placeholder}\"",
        term = name.term(),
        placeholder = name.long_placeholder(),
    )
}

#[cfg(test)]
mod tests;
