//! Tests that every plugin has a valid example file, and that errors in files are reported.

use super::{HttpControl, all};
use raftmq_config::{Compatibility, HttpConfig};
use raftmq_plugin_api::{Plugin, TestHost};
use raftmq_plugins::Setup;
use std::{collections::BTreeSet, path::Path};

fn folder() -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/plugins")
}

pub(super) fn plugins() -> Vec<Box<dyn Plugin>> {
    let (control, _) = HttpControl::new(
        &HttpConfig::default(),
        &raftmq_config::Origin::Default,
        None,
    );
    let setup = Setup {
        host: TestHost::new(),
        compatibility: Compatibility::Off,
        allows_anonymous: true,
        packet_bytes_max: 1 << 20,
        members: Vec::new(),
    };
    all(&setup, control).0
}

fn example(plugin: &dyn Plugin) -> String {
    let path = folder().join(format!("{}.toml", plugin.name()));
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Fills in the values that an operator supplies: a secret and an existing password file.
fn filled_in(text: &str) -> String {
    let text = text.replace("REPLACE-ME", "a secret of one's own");
    text.replace("/etc/raftmq/passwords", "/dev/null")
}

/// Uncomments the settings that are written as `#name = value`.
fn all_settings_given(text: &str) -> String {
    let line = |line: &str| {
        line.strip_prefix('#')
            .filter(|rest| is_text_of_toml(rest))
            .map_or_else(|| line.to_owned(), str::to_owned)
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

/// Prose has a space after the `#`.
fn is_text_of_toml(rest: &str) -> bool {
    !rest.is_empty() && !rest.starts_with([' ', '#'])
}

#[tokio::test]
async fn every_example_is_accepted_by_its_plugin() {
    for plugin in plugins() {
        let text = filled_in(&example(&*plugin));
        let prepared = plugin.prepare(&text);
        assert_eq!(prepared.err(), None, "{}", plugin.name());
    }
}

#[tokio::test]
async fn commented_out_settings_of_the_examples_are_accepted() {
    for plugin in plugins() {
        let text = filled_in(&example(&*plugin));
        let prepared = plugin.prepare(&all_settings_given(&text));
        assert_eq!(prepared.err(), None, "{}", plugin.name());
    }
}

#[tokio::test]
async fn the_example_secret_is_refused() {
    let found = plugins();
    let jwt = found
        .iter()
        .find(|plugin| plugin.name() == "rmqtt-auth-jwt");
    let jwt = jwt.expect("it");
    let problem = jwt.prepare(&example(&**jwt)).err().expect("refused");
    assert!(problem.contains("hmac_secret"), "{problem}");
}

#[test]
fn there_is_no_example_without_a_plugin() {
    let names: BTreeSet<_> = plugins()
        .iter()
        .map(|plugin| format!("{}.toml", plugin.name()))
        .collect();
    for entry in std::fs::read_dir(folder()).expect("the folder") {
        let name = entry.expect("an entry").file_name();
        assert!(names.contains(&*name.to_string_lossy()), "{name:?}");
    }
}

pub(super) fn named(name: &str) -> Box<dyn Plugin> {
    let mut all = plugins().into_iter();
    all.find(|plugin| plugin.name() == name).expect(name)
}

/// Invalid settings by plugin. The test puts each on line 3.
const MISTAKES: [(&str, &str); 65] = [
    ("raftmq-auth-scram", "users = 1"),
    ("raftmq-auth-scram", "users.ann = 'x'"),
    ("raftmq-auth-scram", "superusers = ['ann']"),
    ("rmqtt-acl", "rules = [['allow']]"),
    ("rmqtt-acl", "rules = [['allow', 'all', 'read']]"),
    ("rmqtt-acl", "rule = []"),
    ("rmqtt-auth-file", "workers = 0"),
    ("rmqtt-auth-file", "max_waiting = 0"),
    ("rmqtt-auth-file", "password_file = '/nowhere/at/all'"),
    ("rmqtt-auth-file", "unknown_users = 'admit'"),
    ("rmqtt-auth-http", "http_timeout = 'soon'"),
    ("rmqtt-auth-http", "http_timeout = '0s'"),
    ("rmqtt-auth-http", "http_auth_req.url = 'nowhere'"),
    (
        "rmqtt-auth-http",
        "http_auth_req = { url = 'http://a', headers = { 'a b' = 'x' } }",
    ),
    (
        "rmqtt-auth-http",
        "http_auth_req = { url = 'http://a', headers = { content-type = 'x' } }",
    ),
    (
        "rmqtt-auth-http",
        "http_auth_req = { url = 'http://a', method = 'head' }",
    ),
    ("rmqtt-auth-http", "http_acl_req.url = 'ftp://a'"),
    ("rmqtt-auth-http", "http_retries = 3"),
    ("rmqtt-auth-jwt", "hmac_secret = ''"),
    ("rmqtt-auth-jwt", "hmac_secret = 5"),
    ("rmqtt-auth-jwt", "encrypt = 'rot13'"),
    (
        "rmqtt-auto-subscription",
        "subscribes = [{ topic_filter = 'a/#/b' }]",
    ),
    (
        "rmqtt-auto-subscription",
        "subscribes = [{ topic_filter = 'a', qos = 3 }]",
    ),
    (
        "rmqtt-auto-subscription",
        "subscribes = [{ topic_filter = 'a', retain_handling = 3 }]",
    ),
    (
        "rmqtt-bridge-egress-mqtt",
        "bridges = [{ name = 'a', server = 'x y' }]",
    ),
    (
        "rmqtt-bridge-egress-mqtt",
        "bridges = [{ name = 'a', server = 'b', keepalive = 'c' }]",
    ),
    (
        "rmqtt-bridge-ingress-mqtt",
        "bridges = [{ name = '', server = 'b' }]",
    ),
    ("rmqtt-bridge-ingress-mqtt", "bridge = []"),
    (
        "rmqtt-bridge-egress-kafka",
        "bridges = [{ enable = true, server = 'a' }]",
    ),
    ("rmqtt-bridge-ingress-kafka", "bridges.enable = true"),
    (
        "rmqtt-bridge-egress-nats",
        "bridges = [{ enable = true, servers = 'a', auth.pasword = 'b' }]",
    ),
    (
        "rmqtt-bridge-ingress-nats",
        "bridges = [{ enable = true, servers = 'a', expiry_interval = 'b' }]",
    ),
    ("rmqtt-cluster-raft", "node = 1"),
    ("rmqtt-counter", "count = 1"),
    ("rmqtt-flapping-detect", "max_count = 0"),
    ("rmqtt-flapping-detect", "window_time = 'x'"),
    ("rmqtt-flapping-detect", "ban_time = '1ms'"),
    ("rmqtt-http-api", "max_row_limit = 0"),
    ("rmqtt-http-api", "http_laddr = 'nowhere'"),
    ("rmqtt-http-api", "http_adr = '127.0.0.1:1'"),
    ("rmqtt-message-storage", "storage.ram.cache_capacity = '1K'"),
    ("rmqtt-message-storage", "storage.ram.cache_max_count = 0"),
    ("rmqtt-message-storage", "message_expiry_interval = '0s'"),
    ("rmqtt-message-storage", "cleanup = 1"),
    ("rmqtt-p2p-messaging", "mode = 'infix'"),
    ("rmqtt-retainer", "max_payload_size = 'much'"),
    ("rmqtt-retainer", "retained_message_ttl = 'long'"),
    ("rmqtt-retainer", "max_retained_messages = -1"),
    ("rmqtt-shared-subscription", "strategy = 'fair'"),
    ("rmqtt-sys-topic", "publish_qos = 3"),
    ("rmqtt-sys-topic", "publish_interval = '10ms'"),
    ("rmqtt-sys-topic", "message_expiry_interval = 'soon'"),
    (
        "rmqtt-topic-rewrite",
        "rules = [{ action = 'read', source_topic_filter = 'a', dest_topic = 'b' }]",
    ),
    (
        "rmqtt-topic-rewrite",
        "rules = [{ action = 'all', source_topic_filter = '#/a', dest_topic = 'b' }]",
    ),
    (
        "rmqtt-topic-rewrite",
        "rules = [{ action = 'all', source_topic_filter = 'a', dest_topic = 'b', regex = '(' }]",
    ),
    ("rmqtt-web-hook", "worker_threads = 0"),
    ("rmqtt-web-hook", "retry_multiplier = 0.5"),
    ("rmqtt-web-hook", "queue_max_bytes = 'much'"),
    ("rmqtt-web-hook", "http_timeout = '0s'"),
    ("rmqtt-web-hook", "retry_max_elapsed_time = '2h'"),
    ("rmqtt-web-hook", "flush_timeout = 'x'"),
    ("rmqtt-web-hook", "http_headers.'a b' = 'x'"),
    ("rmqtt-web-hook", "urls = ['http://a', 'ftp://a']"),
    ("rmqtt-web-hook", "rule.client_connect = [{}]"),
    ("rmqtt-web-hook", "rule.client_connects = []"),
];

#[tokio::test]
async fn every_error_is_reported_with_its_line() {
    for (name, mistake) in MISTAKES {
        let text = format!("# ours\n\n{mistake}\n");
        let problem = named(name).prepare(&text).err();
        let problem = problem.unwrap_or_else(|| panic!("{name}: {mistake} is taken"));
        assert!(
            problem.starts_with("line 3: "),
            "{name}: {mistake}: {problem}"
        );
    }
    let known: BTreeSet<_> = MISTAKES.iter().map(|(name, _)| *name).collect();
    for plugin in plugins() {
        let name = plugin.name();
        let is_covered = known.contains(name) || !name.starts_with("rmqtt-");
        assert!(
            is_covered,
            "each plugin with a name of RMQTT has its mistakes here: {name}"
        );
    }
}
