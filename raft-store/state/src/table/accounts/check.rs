//! Checks one change without looking at the table. Applying repeats the check, so these limits are part of the protocol.

use raftmq_mqtt::text::{Keep, shortened};
use std::collections::BTreeSet;

use prost::Message as _;
use raftmq_mqtt::topic::{validate_filter, validate_name};
use raftmq_proto::v1::{self, RuleKind, TokenScope, account_change::Kind};

/// The longest name, client identifier, password hash, prefix and `text_name`.
pub const NAME_BYTES_MAX: usize = 1024;
/// The most roles of a user or group, and the most groups of a user.
pub const LINKS_MAX: usize = 100;
/// The most rules of a role.
pub const RULES_MAX: usize = 10_000;
const DESCRIPTION_BYTES_MAX: usize = 4096;
/// An encoded role. It fits into one request of the HTTP API and one block of a backup.
const ROLE_BYTES_MAX: usize = 512 << 10;
/// An error quotes at most this much of a name or filter.
const QUOTED_CHARS_MAX: usize = 80;
const SHA_256_BYTES: usize = 32;
/// The local clients of bridges have this name, and no login. A user of the table would lock them out.
const BRIDGE_USER: &str = "$bridge";

type Checked = Result<(), String>;

/// Checks the names, filters and sizes of a change. Does not check the format of a password hash.
///
/// # Errors
/// A sentence for the user, without a full stop.
pub fn check(change: &v1::AccountChange) -> Checked {
    match &change.kind {
        Some(Kind::PutUser(user)) => check_user(user),
        Some(Kind::PutGroup(group)) => {
            check_name("the group name", &group.name)?;
            check_links("role", &group.roles)?;
            check_texts(&group.text_name, &group.text_description)
        }
        Some(Kind::PutRole(role)) => check_role(role),
        Some(Kind::PutToken(token)) => check_token(token),
        Some(Kind::PutPolicy(policy)) => check_line("the group name", &policy.anonymous_group),
        Some(Kind::RemoveUser(name)) => check_name("the user name", name),
        Some(Kind::RemoveGroup(name)) => check_name("the group name", name),
        Some(Kind::RemoveRole(name)) => check_name("the role name", name),
        Some(Kind::RemoveToken(name)) => check_name("the token name", name),
        Some(Kind::ForgetRemoved(_)) => Ok(()),
        None => Err("the change is empty".to_owned()),
    }
}

fn check_user(user: &v1::User) -> Checked {
    check_name("the user name", &user.name)?;
    if user.name == BRIDGE_USER {
        return Err(format!(
            "the user name {BRIDGE_USER} is reserved for bridges"
        ));
    }
    check_line("the password hash", &user.password_hash)?;
    if let Some(old) = &user.old_password {
        check_name("the old password hash", &old.hash)?;
        if old.hash == user.password_hash {
            return Err("the new password is the old one".to_owned());
        }
    }
    check_line("the client identifier", &user.client_id)?;
    check_links("role", &user.roles)?;
    check_links("group", &user.groups)?;
    check_texts(&user.text_name, &user.text_description)
}

fn check_role(role: &v1::Role) -> Checked {
    check_name("the role name", &role.name)?;
    check_texts(&role.text_name, &role.text_description)?;
    if role.rules.len() > RULES_MAX {
        return Err(format!("a role can have at most {RULES_MAX} rules"));
    }
    check_size("the role", role.encoded_len(), ROLE_BYTES_MAX)?;
    let mut seen = BTreeSet::new();
    for rule in &role.rules {
        let topic = || quoted(&rule.topic);
        if rule.kind() == RuleKind::Unspecified {
            return Err(format!("the rule for {} has no action", topic()));
        }
        validate_filter(&rule.topic)
            .map_err(|error| format!("{} is not a topic filter: {error}", topic()))?;
        if !seen.insert((rule.kind, &rule.topic)) {
            return Err(format!("two rules for {} have the same action", topic()));
        }
    }
    let prefix = role.limits.as_ref().map_or("", |it| &it.topic_prefix);
    check_prefix(prefix)?;
    super::client_ids::prefix_of(role).map_or(Ok(()), check_client_id_prefix)
}

fn check_client_id_prefix(prefix: &str) -> Checked {
    check_line("the prefix of client identifiers", prefix)?;
    if prefix.matches("%u").count() > 1 || prefix.contains("%c") {
        return Err("the prefix of client identifiers can have one %u, and no %c".to_owned());
    }
    Ok(())
}

fn check_prefix(prefix: &str) -> Checked {
    if prefix.is_empty() {
        return Ok(());
    }
    check_line("the topic prefix", prefix)?;
    validate_name(prefix).map_err(|error| format!("the topic prefix is not valid: {error}"))?;
    if prefix.starts_with('$') {
        return Err("the topic prefix must not begin with $".to_owned());
    }
    // Otherwise the prefix of user "a" would contain the topics of user "ab".
    if !prefix.ends_with('/') {
        return Err("the topic prefix must end with /".to_owned());
    }
    Ok(())
}

fn check_token(token: &v1::ApiToken) -> Checked {
    check_name("the token name", &token.name)?;
    if token.hash.len() != SHA_256_BYTES {
        return Err(format!(
            "the hash of a token must have {SHA_256_BYTES} bytes"
        ));
    }
    if token.scope() == TokenScope::Unspecified {
        return Err("the token has no scope".to_owned());
    }
    Ok(())
}

fn check_links(to: &str, links: &[v1::AccountLink]) -> Checked {
    if links.len() > LINKS_MAX {
        return Err(format!("at most {LINKS_MAX} {to}s can be assigned"));
    }
    for (at, link) in links.iter().enumerate() {
        check_name("name", &link.name).map_err(|error| format!("the {to} {error}"))?;
        if links[..at].iter().any(|earlier| earlier.name == link.name) {
            return Err(format!("the {to} {} is named twice", quoted(&link.name)));
        }
    }
    Ok(())
}

fn check_texts(name: &str, description: &str) -> Checked {
    check_size("the text name", name.len(), NAME_BYTES_MAX)?;
    check_size("the description", description.len(), DESCRIPTION_BYTES_MAX)
}

fn check_name(field: &str, name: &str) -> Checked {
    if name.is_empty() {
        return Err(format!("{field} is empty"));
    }
    check_line(field, name)
}

fn check_line(field: &str, text: &str) -> Checked {
    check_size(field, text.len(), NAME_BYTES_MAX)?;
    if text.contains(char::is_control) {
        return Err(format!("{field} contains a control character"));
    }
    Ok(())
}

fn check_size(field: &str, bytes: usize, max: usize) -> Checked {
    if bytes > max {
        return Err(format!(
            "{field} has {bytes} bytes, but at most {max} are allowed"
        ));
    }
    Ok(())
}

fn quoted(text: &str) -> String {
    let start = shortened(text, Keep::Chars(QUOTED_CHARS_MAX), "");
    let rest = if start.len() < text.len() { "..." } else { "" };
    format!("{start:?}{rest}")
}
