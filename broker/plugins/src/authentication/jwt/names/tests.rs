//! Tests of the names that tokens must prove, with the files of all plugins that are concerned.

use crate::{Command, CommandError, Deployment, PluginRegistry, Setup, TokenListener};
use raftmq_config::{Compatibility, ListenerConfig, Sources};
use raftmq_mqtt::consent::Consent;
use raftmq_plugin_api::TestHost;
use std::path::Path;

const JWT: &str = "rmqtt-auth-jwt";
const ACL: &str = "rmqtt-acl";
const USER_LINE: &str = "validate_claims.sub = \"${username}\"";
const CLIENT_LINE: &str = "validate_claims.clientid = \"${clientid}\"";
const BY_USER: &str = "rules = [['allow', 'all', 'pubsub', ['of/%u/#']]]";

fn write(dir: &Path, plugin: &str, text: &str) {
    std::fs::write(dir.join(format!("{plugin}.toml")), text).expect("a file");
}

fn write_tokens(dir: &Path, settings: &str) {
    write(dir, JWT, &format!("hmac_secret = 'x'\n{settings}"));
}

/// The listeners are `mqtt`, `same` with `user_name_as_client_id`, and `unchecked`, which asks no login plugin.
fn start(dir: &Path, startups: &[&str]) -> Result<PluginRegistry, String> {
    let mut loaded = raftmq_config::load(&Sources::default()).expect("valid defaults");
    let same = ListenerConfig {
        user_name_as_client_id: true,
        ..ListenerConfig::default()
    };
    let unchecked = ListenerConfig {
        check_logins: false,
        ..ListenerConfig::default()
    };
    let listeners = &mut loaded.config.listeners;
    listeners.insert("same".to_owned(), same);
    listeners.insert("unchecked".to_owned(), unchecked);
    let deployment = Deployment {
        dir: dir.to_owned(),
        data_dir: dir.to_owned(),
        startups: startups.iter().map(|name| (*name).to_owned()).collect(),
        token_listeners: TokenListener::all(&loaded.config),
        ..Deployment::default()
    };
    let plugins = crate::all(&Setup {
        host: TestHost::new(),
        compatibility: Compatibility::Off,
        allows_anonymous: true,
        packet_bytes_max: 1 << 20,
        members: Vec::new(),
    });
    let prepared = PluginRegistry::prepare(deployment, plugins);
    prepared
        .map(|(registry, _)| registry)
        .map_err(|problems| problems.concat())
}

/// The lines that the refusal of these files prints.
fn missing_lines(tokens: &str, plugin: &str, text: &str) -> Vec<&'static str> {
    let dir = tempfile::tempdir().expect("a folder");
    write_tokens(dir.path(), tokens);
    write(dir.path(), plugin, text);
    let Err(problem) = start(dir.path(), &[JWT, plugin]) else {
        return Vec::new();
    };
    let lines = [USER_LINE, CLIENT_LINE].into_iter();
    let lines = Vec::from_iter(lines.filter(|line| problem.contains(line)));
    assert!(!lines.is_empty(), "{problem}");
    lines
}

#[tokio::test]
async fn rules_may_rely_only_on_names_that_a_claim_proves() {
    for (rule, expected) in [
        ("'all', 'pubsub', ['of/%u/#']", &[USER_LINE][..]),
        ("'all', 'receive', [{ eq = '%c' }]", &[CLIENT_LINE]),
        ("'all', 'publish', ['%u/%c']", &[USER_LINE, CLIENT_LINE]),
        ("{ user = 'ann' }", &[USER_LINE]),
        ("{ user = 'dashboard' }, 'subscribe'", &[USER_LINE]),
        ("{ user_regex = 'a' }, 'publish'", &[USER_LINE]),
        ("{ clientid = 'c' }, 'publish'", &[CLIENT_LINE]),
        ("{ clientid_regex = 'c' }, 'publish'", &[CLIENT_LINE]),
        ("{ share = '%u' }, 'subscribe'", &[USER_LINE]),
        ("{ listener = 'same' }, 'publish', ['%u']", &[USER_LINE]),
        ("{ listener = 'unchecked' }, 'publish', ['%u']", &[]),
        ("{ user = 'ann' }, 'connect'", &[]),
        ("'all', 'publish', ['a', { verbatim = '%u' }]", &[]),
    ] {
        for permission in ["allow", "deny"] {
            let text = format!("rules = [['{permission}', {rule}]]");
            assert_eq!(missing_lines("", ACL, &text), expected, "{text}");
            assert!(missing_lines(&expected.join("\n"), ACL, &text).is_empty());
        }
    }
    let own_login = "rules = [['allow', { user = 'ann', password = 'p' }]]";
    assert!(missing_lines("", ACL, own_login).is_empty());
}

#[tokio::test]
async fn a_claim_proves_a_name_only_if_each_of_its_values_has_it() {
    for (tokens, is_proved) in [
        ("validate_claims.name = 'user-%u'", true),
        ("validate_claims.sub = ['%u', 'app/${username}']", true),
        ("validate_claims.sub = '%u/%c'", true),
        ("from = 'username'", true),
        ("validate_claims.sub = 'ann'", false),
        ("validate_claims.sub = '%c'", false),
        ("validate_claims.sub = ['%u', 'admin']", false),
        ("validate_claims.sub = '%u${clientid}'", false),
    ] {
        let missing = missing_lines(tokens, ACL, BY_USER);
        assert_eq!(missing.is_empty(), is_proved, "{tokens}");
    }
}

#[tokio::test]
async fn a_proved_user_name_proves_the_identifier_where_both_are_equal() {
    for (listener, expected) in [("same", &[][..]), ("mqtt", &[CLIENT_LINE])] {
        let text = format!("rules = [['allow', {{ listener = '{listener}' }}, 'publish', ['%c']]]");
        assert_eq!(missing_lines(USER_LINE, ACL, &text), expected, "{listener}");
    }
}

#[tokio::test]
async fn automatic_subscriptions_and_the_access_server_need_proved_names() {
    let automatic = "subscribes = [{ topic_filter = 'to/${clientid}' }]";
    let missing = missing_lines("", "rmqtt-auto-subscription", automatic);
    assert_eq!(missing, [CLIENT_LINE]);
    for (params, expected) in [
        ("u = '%u', c = '%c'", &[USER_LINE][..]),
        ("c = '${clientid}'", &[CLIENT_LINE]),
        ("t = '%t'", &[]),
    ] {
        let text =
            format!("http_acl_req = {{ url = 'http://127.0.0.1:1/', params = {{ {params} }} }}");
        let missing = missing_lines("", "rmqtt-auth-http", &text);
        assert_eq!(missing, expected, "{params}");
    }
}

#[tokio::test]
async fn no_load_or_reload_brings_an_unproved_name_into_effect() {
    let dir = tempfile::tempdir().expect("a folder");
    write(dir.path(), ACL, BY_USER);
    write_tokens(dir.path(), "");
    let registry = start(dir.path(), &[]).expect("rules alone");
    let is_refused = async |plugin, command| {
        let version = registry.extensions().version();
        let outcome = registry.command(plugin, command).await;
        matches!(outcome, Err(CommandError::Refused(why)) if why.contains("validate_claims."))
            && registry.extensions().version() == version
    };
    assert!(is_refused(JWT, Command::Load).await);
    write_tokens(dir.path(), USER_LINE);
    assert_eq!(registry.command(JWT, Command::Load).await, Ok(true));
    write_tokens(dir.path(), "");
    assert!(is_refused(JWT, Command::Reload(Consent::Withheld)).await);
    write(dir.path(), ACL, &BY_USER.replace("%u", "%c"));
    assert!(is_refused(ACL, Command::Reload(Consent::Withheld)).await);
    write(dir.path(), ACL, BY_USER);
    assert_eq!(
        registry
            .command(ACL, Command::Reload(Consent::Withheld))
            .await,
        Ok(true)
    );
}
