//! Checks a definition without I/O, and moves its passwords to its secrets. No error quotes the URL.

use crate::stored::define;
use percent_encoding::percent_decode_str;
use raftmq_config::hint;
use raftmq_connector_api::{
    Definition, Direction, RETRY_SETTING, Secret, SecretSource, Setting, Target, WhenFull,
};
use raftmq_proto::v1;
use raftmq_store::{streams, table::check_connector};
use std::sync::Arc;

const BATCH_MESSAGES_MAX: u32 = 100_000;
const TIMEOUT_SECONDS_MAX: u32 = 3600;

pub(super) fn target_of<'t>(
    targets: &'t [Arc<dyn Target>],
    definition: &Definition,
) -> Result<&'t Arc<dyn Target>, String> {
    let scheme = definition.scheme();
    let found = targets.iter().find(|it| it.schemes().contains(&scheme));
    found.ok_or_else(|| {
        let all = Vec::from_iter(targets.iter().flat_map(|it| it.schemes()).copied());
        let known = all.join("://, ");
        format!(
            "the URL must begin with one of {known}://{}",
            hint(scheme, all)
        )
    })
}

/// The definition as the table stores it.
///
/// # Errors
/// The mistake, and its remedy.
pub fn checked(
    targets: &[Arc<dyn Target>],
    mut definition: Definition,
) -> Result<Definition, String> {
    definition.url = match definition.url.trim().split_once("://") {
        Some((scheme, rest)) => format!("{}://{rest}", scheme.to_ascii_lowercase()),
        None => String::new(),
    };
    let target = target_of(targets, &definition)?;
    let known = target.settings(definition.direction).ok_or_else(|| {
        let way = match definition.direction {
            Direction::In => "from",
            Direction::Out => "to",
        };
        format!(
            "no connector takes messages {way} {}://",
            definition.scheme()
        )
    })?;
    move_password(&mut definition)?;
    move_secrets(&mut definition, known)?;
    check_names(&definition, known)?;
    definition.choice(RETRY_SETTING.name, &["true", "false"])?;
    check_messages(&definition)?;
    check_range(
        "batch_messages",
        definition.batch_messages,
        BATCH_MESSAGES_MAX,
    )?;
    check_range(
        "timeout_seconds",
        definition.timeout_seconds,
        TIMEOUT_SECONDS_MAX,
    )?;
    let mut stored = v1::Connector::default();
    define(&mut stored, &definition)?;
    check_connector(&stored)?;
    target.check(&definition)?;
    Ok(definition)
}

fn setting<'k>(known: &'k [Setting], name: &str) -> Option<&'k Setting> {
    let exact = known.iter().find(|it| it.name == name);
    exact.or_else(|| {
        known
            .iter()
            .find(|it| it.name.ends_with('.') && name.starts_with(it.name))
    })
}

fn keep_secret(definition: &mut Definition, name: &str, value: String) {
    if !value.is_empty() {
        let source = SecretSource::Value(Secret::new(value));
        definition.secrets.insert(name.to_owned(), source);
    }
}

fn decoded(text: &str) -> Result<String, String> {
    let text = percent_decode_str(text).decode_utf8();
    text.map(String::from)
        .map_err(|_| "a secret in the URL is not UTF-8; write % as %25".to_owned())
}

/// A URL can have a list of hosts, so no library parses it.
fn move_password(definition: &mut Definition) -> Result<(), String> {
    let url = definition.url.clone();
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let (authority, tail) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    // A password with `/` ends the authority early. Only HTTP has a use for `@` in a path.
    let port = hosts.rsplit_once(':').map_or("", |(_, port)| port);
    let has_no_port = !port.ends_with(']') && !port.bytes().all(|it| it.is_ascii_digit());
    let is_web = scheme.starts_with("http") && password.is_empty() && !has_no_port;
    if tail.contains('@') && authority.contains(':') && !is_web {
        return Err("the URL is ambiguous: in a password write / as %2F, ? as %3F and # as %23, and write an @ \
                    behind the host as %40"
            .to_owned());
    }
    if login.contains(':') {
        let at = if user.is_empty() { "" } else { "@" };
        definition.url = format!("{scheme}://{user}{at}{hosts}{tail}");
        keep_secret(definition, "password", decoded(password)?);
    }
    Ok(())
}

/// Moves the secrets that stand among the settings, or in the query of the URL.
fn move_secrets(definition: &mut Definition, known: &[Setting]) -> Result<(), String> {
    let is_secret = |name: &str| setting(known, name).is_some_and(|it| it.is_secret);
    for (name, value) in std::mem::take(&mut definition.settings) {
        match is_secret(&name) {
            true => keep_secret(definition, &name, value),
            false => _ = definition.settings.insert(name, value),
        }
    }
    let url = definition.url.clone();
    // The query of an HTTP target belongs to its server.
    let Some((before, query)) = url.split_once('?').filter(|_| !url.starts_with("http")) else {
        return Ok(());
    };
    let mut kept = Vec::new();
    for pair in query.split('&') {
        match pair.split_once('=').filter(|(name, _)| is_secret(name)) {
            Some((name, value)) => keep_secret(definition, name, decoded(value)?),
            None => kept.push(pair),
        }
    }
    definition.url = match kept.is_empty() {
        true => before.to_owned(),
        false => format!("{before}?{}", kept.join("&")),
    };
    Ok(())
}

fn check_names(definition: &Definition, known: &[Setting]) -> Result<(), String> {
    let settings = definition
        .settings
        .keys()
        .map(|name| (name, "setting", false));
    let secrets = definition.secrets.keys().map(|name| (name, "secret", true));
    for (name, kind, is_secret) in settings.chain(secrets) {
        if setting(known, name).is_none_or(|it| it.is_secret != is_secret) {
            let others = known
                .iter()
                .map(|it| it.name)
                .filter(|it| *it != name.as_str());
            let of_kind = known.iter().filter(|it| it.is_secret == is_secret);
            let (scheme, all) = (
                definition.scheme(),
                Vec::from_iter(of_kind.map(|it| it.name)).join(", "),
            );
            return Err(format!(
                "{scheme}:// has no {kind} {name:?} (it has: {all}){}",
                hint(name, others)
            ));
        }
    }
    Ok(())
}

fn check_messages(definition: &Definition) -> Result<(), String> {
    let (has_topics, stream) = (!definition.topics.is_empty(), definition.stream.as_deref());
    let has_limits = definition.max_bytes.is_some() || definition.when_full != WhenFull::default();
    let why = match (definition.direction, stream) {
        (Direction::In, _) if has_topics || stream.is_some() || has_limits => {
            "an inbound connector has no topics, stream, max_bytes or when_full; its settings name the topic"
        }
        (Direction::In, _) => return Ok(()),
        (Direction::Out, None) if !has_topics => "name the topics to send, or a stream",
        (Direction::Out, Some(_)) if has_limits => {
            "a named stream has its own max_bytes and when_full"
        }
        (Direction::Out, _) => {
            stream.map(streams::check_name).transpose()?;
            let own = v1::Stream {
                name: "own".to_owned(),
                filters: if has_topics {
                    definition.topics.clone()
                } else {
                    vec!["#".to_owned()]
                },
                max_bytes: definition.max_bytes.unwrap_or(streams::DEFAULT_MAX_BYTES),
                ..Default::default()
            };
            return streams::check(&own).map_err(|why| why.replacen("a stream", "a connector", 1));
        }
    };
    Err(why.to_owned())
}

fn check_range(name: &str, value: Option<u32>, most: u32) -> Result<(), String> {
    match value.filter(|value| !(1..=most).contains(value)) {
        Some(value) => Err(format!("{name} is {value}, but must be 1 to {most}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [Setting; 3] = [
        Setting {
            name: "table",
            is_secret: false,
            help: "",
        },
        Setting {
            name: "header.",
            is_secret: false,
            help: "",
        },
        Setting {
            name: "password",
            is_secret: true,
            help: "",
        },
    ];

    fn moved(url: &str) -> Result<(String, String), String> {
        let mut definition = Definition {
            url: url.to_owned(),
            ..Definition::default()
        };
        move_password(&mut definition)?;
        move_secrets(&mut definition, &KNOWN)?;
        let password = match definition.secrets.get("password") {
            Some(SecretSource::Value(value)) => value.expose().to_owned(),
            _ => String::new(),
        };
        Ok((definition.url, password))
    }

    #[test]
    fn no_password_stays_in_a_url() {
        for (url, kept, password) in [
            ("postgres://u:p%2Fw@db:1/x", "postgres://u@db:1/x", "p/w"),
            ("postgres://u:p@w:@db/x", "postgres://u@db/x", "p@w:"),
            (
                "postgres://db/x?password=pw&sslmode=require",
                "postgres://db/x?sslmode=require",
                "pw",
            ),
            ("kafka://:pw@a:1,[::1]:2", "kafka://a:1,[::1]:2", "pw"),
            (
                "https://host:8443/users/@me",
                "https://host:8443/users/@me",
                "",
            ),
        ] {
            assert_eq!(moved(url), Ok((kept.to_owned(), password.to_owned())));
        }
        for url in [
            "postgres://u:12/34@db/x",
            "https://u:se#cret@host",
            "nats://u:se@c?ret@host",
        ] {
            assert!(moved(url).is_err_and(|why| why.contains("%2F")), "{url}");
        }
    }

    #[test]
    fn an_unknown_setting_gets_a_suggestion() {
        let with = |name: &str| {
            let settings = [(name.to_owned(), String::new())].into();
            check_names(
                &Definition {
                    settings,
                    ..Definition::default()
                },
                &KNOWN,
            )
        };
        assert_eq!(with("header.x"), Ok(()));
        assert!(
            with("tabel")
                .unwrap_err()
                .ends_with("did you mean \"table\"?")
        );
    }
}
