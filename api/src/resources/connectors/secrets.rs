//! Keeps the secrets of a connector out of answers, and away from other servers.

use raftmq_connector_api::{Definition, Secret, SecretSource};
pub(super) use raftmq_connector_api::{HIDDEN, shown_url};

/// A setting with one of these in its name can send a secret to another server, or send it less safely.
const ROUTING_SETTINGS: [&str; 9] = [
    "host", "server", "broker", "url", "proxy", "tls", "ssl", "sasl", "security",
];

/// The definition as answers show it.
pub(super) fn shown(mut definition: Definition) -> Definition {
    definition.url = shown_url(&definition.url);
    for source in definition.secrets.values_mut() {
        // An imported connector has empty values, because a backup has no secrets.
        if let SecretSource::Value(secret) = source
            && !secret.expose().is_empty()
        {
            *secret = Secret::new(HIDDEN);
        }
    }
    definition
}

/// The scheme, hosts and ports of a URL, for readers with fewer rights. A path can be a secret.
pub(super) fn server(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let hosts = authority
        .rsplit_once('@')
        .map_or(authority, |(_, hosts)| hosts);
    format!("{scheme}://{hosts}")
}

/// The files and variables that a connection reads, for the audit trail.
pub(super) fn sources(definition: &Definition) -> String {
    let named = definition.secrets.values().map(|source| match source {
        SecretSource::File(path) => format!(", with the file {path:?}"),
        SecretSource::Variable(name) => format!(", with the variable {name:?}"),
        SecretSource::Value(_) => String::new(),
    });
    let files = definition.settings.iter();
    let files = files.filter(|(name, _)| name.ends_with("_file"));
    let files = files.map(|(_, path)| format!(", with the file {path:?}"));
    named.chain(files).collect()
}

/// Whether the secrets of `old` would go to the same server under `new`, and as safely.
pub(super) fn is_same_server(old: &Definition, new: &Definition) -> bool {
    let way = |definition: &Definition| {
        let query = definition
            .url
            .split_once('?')
            .map_or("", |(_, query)| query);
        let parameters = query.split('&').filter_map(|pair| pair.split_once('='));
        let settings = definition
            .settings
            .iter()
            .map(|(name, value)| (&**name, &**value));
        // A name with an escape could be any name.
        let routing = parameters.chain(settings).filter(|(name, _)| {
            mentions(name, &ROUTING_SETTINGS) || name.contains('%') || *name == "port"
        });
        let routing: Vec<_> = routing
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        (server(&definition.url).to_ascii_lowercase(), routing)
    };
    way(old) == way(new)
}

fn mentions(name: &str, words: &[&str]) -> bool {
    let name = name.to_ascii_lowercase();
    words.iter().any(|word| name.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_of_a_url_has_no_user_and_no_path() {
        let url = "https://ada@h:1/hook?db=a&api_KEY=s3cret";
        assert_eq!(server(url), "https://h:1");
    }

    #[test]
    fn another_host_port_scheme_or_protection_is_another_server() {
        let at = |url: &str| Definition {
            url: url.into(),
            ..Definition::default()
        };
        let old = at("postgres://ada@db/plant?sslmode=verify-full");
        assert!(is_same_server(
            &old,
            &at("postgres://ada@DB/other?sslmode=verify-full&application_name=a")
        ));
        for other in [
            "postgres://ada@db2/plant?sslmode=verify-full",
            "postgres://ada@db:1/plant?sslmode=verify-full",
            "http://ada@db/plant?sslmode=verify-full",
            "postgres://ada@db/plant?sslmode=disable",
            "postgres://ada@db/plant?sslmode=verify-full&host=db2",
            "postgres://ada@db/plant?sslmode=verify-full&port=1",
        ] {
            assert!(!is_same_server(&old, &at(other)), "{other}");
        }
        let mut other = old.clone();
        other
            .settings
            .insert("tls_ca_file".into(), "/other.pem".into());
        assert!(!is_same_server(&old, &other));
    }
}
