//! Puts a recognisable secret into every setting that can hold one, and searches all output of a node for it: every GET
//! endpoint, the most verbose log, the printed configuration, and errors about invalid files.

use std::fs;

use raftmq_cluster_tests::{Cluster, Http, Setup, run_program};
use tempfile::TempDir;

/// Part of every secret here, and of nothing else.
const MARK: &str = "s3cr3t";

const TOKEN: &str = "s3cr3t-token-of-the-http-api";
/// A rule of rmqtt-acl accepts this password, because the login server does not answer.
const PASSWORD: &str = "s3cr3t-rule";

const AUTH_HTTP: &str = r#"
http_timeout = "2s"
http_headers.authorization = "Bearer s3cr3t-of-all-requests"
http_auth_req.url = "http://127.0.0.1:1/auth?key=s3cr3t-in-the-url"
http_auth_req.headers = { x-key = "s3cr3t-of-one-request" }
http_auth_req.params = { clientid = "%c", password = "%P", key = "s3cr3t-parameter" }
deny_if_error = false
"#;
const AUTH_JWT: &str = "hmac_secret = \"s3cr3t-of-tokens-that-is-long-enough-for-all\"\n";
const WEB_HOOK: &str = r#"
urls = ["http://ann:s3cr3t-of-the-hook@127.0.0.1:1/hook?key=s3cr3t-in-its-url"]
http_headers.authorization = "Bearer s3cr3t-of-the-hook"
rule.client_connected = [{}, { urls = ["http://ann:s3cr3t-of-a-rule@127.0.0.1:1/"] }]
"#;
const ACL: &str =
    "rules = [[\"allow\", { user = \"ann\", password = \"s3cr3t-rule\" }], [\"allow\", \"all\"]]\n";
const EGRESS: &str = r#"
[[bridges]]
name = "out"
server = "127.0.0.1:1"
username = "ann"
password = "s3cr3t-of-the-bridge"
v5.last_will = { topic = "gone", message = "s3cr3t-will" }
[[bridges.entries]]
local.topic_filter = "a"
remote.topic = "b"
"#;
const INGRESS: &str = r#"
[[bridges]]
name = "in"
server = "127.0.0.1:1"
username = "ann"
password = "s3cr3t-of-the-bridge"
[[bridges.entries]]
remote.topic = "c"
local.topic = "d"
"#;
/// All three parts begin with the mark, in base64.
const SCRAM: &str = "[users]\nann = \"SCRAM-SHA-256$4096:czNjcjN0LXNhbHQ=\
    $czNjcjN0LXN0b3JlZC1rZXktb2YtMzItYnl0ZXMtb2s=\
    :czNjcjN0LXNlcnZlci1rZXktb2YtMzItYnl0ZXMtb2s=\"\n";
const HTTP_API: &str = "http_bearer_token = \"s3cr3t-token-in-the-file\"\n";

/// Plugin files with a secret in every field that can hold one.
const FILES: [(&str, &str); 8] = [
    ("rmqtt-auth-http", AUTH_HTTP),
    ("rmqtt-auth-jwt", AUTH_JWT),
    ("rmqtt-http-api", HTTP_API),
    ("rmqtt-web-hook", WEB_HOOK),
    ("rmqtt-acl", ACL),
    ("rmqtt-bridge-egress-mqtt", EGRESS),
    ("rmqtt-bridge-ingress-mqtt", INGRESS),
    ("raftmq-auth-scram", SCRAM),
];

fn folder() -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (plugin, text) in FILES {
        write(&folder, plugin, text);
    }
    folder
}

fn write(folder: &TempDir, plugin: &str, text: &str) {
    fs::write(folder.path().join(format!("{plugin}.toml")), text).expect("a file");
}

async fn start(folder: &TempDir) -> Cluster {
    let plugins = "rmqtt-auth-http";
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_HTTP_BEARER_TOKEN", TOKEN)
        .set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string())
        .set("RAFTMQ_PLUGINS_DEFAULT_STARTUPS", plugins)
        .set("RAFTMQ_LOG_FILTER", "trace")
        // On a busy machine, tracing each frame makes a node too slow for the default timing.
        .set("RAFTMQ_CLUSTER_HEARTBEAT", "1s")
        .set("RAFTMQ_CLUSTER_ELECTION_MIN", "5s")
        .set("RAFTMQ_CLUSTER_ELECTION_MAX", "6s")
        .set("RAFTMQ_CLUSTER_LEASE", "20s")
        .set("RAFTMQ_CLUSTER_AUTO_DRAIN", "false")
        .start()
        .await;
    cluster.links_up_by(&api(&cluster, 1)).await;
    cluster
}

fn api(cluster: &Cluster, id: u64) -> Http {
    Http::new(cluster.node(id).http_address()).with_token(TOKEN)
}

/// Every listed GET endpoint, with its path parameters filled in.
async fn paths(http: &Http) -> Vec<String> {
    let mut paths = Vec::new();
    // `/tail` is omitted: its content is also in the log and in the other responses.
    for path in http.get_endpoints().await {
        for (plugin, _) in FILES {
            let path = path
                .replace("{node}", "2")
                .replace("{plugin}", plugin)
                .replace("{clientid}", "holder")
                .replace("{name}", "ann")
                .replace("{topic}", "a");
            let query = match &*path {
                "/routes/explain" => "?topic=a&nodes=all",
                "/retains" => "?topic_filter=%23",
                _ => "",
            };
            let path = format!("/api/v1{path}{query}");
            assert!(!path.contains('{'), "{path}: no value for it here");
            if !paths.contains(&path) {
                paths.push(path);
            }
        }
    }
    paths
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_response_and_no_log_reveals_a_secret() {
    let folder = folder();
    let cluster = start(&folder).await;
    let holder = cluster.connect(2, "holder").username("ann");
    let client = holder.password(PASSWORD).open().await;
    client.subscribed("a", 1).await;
    let http = api(&cluster, 1);
    // Load the plugins only now, because one of them refuses a password that is not a token.
    for (plugin, _) in FILES {
        let load = http.put(&format!("/api/v1/plugins/2/{plugin}/load")).await;
        assert_eq!(load.status, 200, "{plugin}: {load:?}");
    }
    let paths = paths(&http).await;
    assert!(paths.len() > 40, "{paths:?}");
    for path in &paths {
        let answer = http.get(path).await;
        assert_ne!(answer.status, 401, "{path}");
        assert!(answer.status < 500, "{path}: {answer:?}");
        assert!(!told(&answer.body), "{path}: {}", answer.body);
        let headers = format!("{:?}", answer.headers);
        assert!(!told(&headers), "{path}: {headers}");
    }
    for wrong in ["", "s3cr3t-guess"] {
        let refused = Http::new(cluster.node(1).http_address()).with_token(wrong);
        let refused = refused.get("/api/v1/brokers").await;
        assert_eq!(refused.status, 401);
        assert!(!told(&refused.body), "{}", refused.body);
    }
    files_with_mistakes(&folder, &http).await;
    for id in cluster.ids() {
        let log = cluster.node(id).log_text();
        assert!(log.contains("TRACE"), "the finest level");
        let lines: Vec<_> = log.lines().filter(|line| told(line)).take(5).collect();
        assert!(lines.is_empty(), "node {id}: {lines:#?}");
    }
}

/// Whether the text contains a secret, plain or in base64.
fn told(text: &str) -> bool {
    // The mark in base64, at each of the three possible alignments.
    let encoded = ["czNjcjN0", "MzY3Izd", "zM2NyM3"];
    text.contains(MARK) || encoded.iter().any(|mark| text.contains(mark))
}

/// For a misplaced secret, the error names the line without quoting it.
async fn files_with_mistakes(folder: &TempDir, http: &Http) {
    for (plugin, text) in [
        ("rmqtt-auth-http", "http_headers = \"s3cr3t-1\"\n"),
        ("rmqtt-auth-http", "deny_if_error = \"s3cr3t-2\"\n"),
        (
            "rmqtt-auth-http",
            "http_auth_req.url = \"ftp://s3cr3t-3\"\n",
        ),
        (
            "rmqtt-auth-http",
            "http_headers.authorization = \"s3cr3t-4\\n\"\nhttp_auth_req.url = \"http://a\"\n",
        ),
        ("rmqtt-auth-jwt", "hmac_base64 = \"s3cr3t-5\"\n"),
        (
            "rmqtt-auth-jwt",
            "hmac_secret = \"s3cr3t-6\"\nhmac_base64 = true\n",
        ),
        ("rmqtt-auth-jwt", "hmac_secret = s3cr3t-7\n"),
        ("rmqtt-http-api", "max_row_limit = \"s3cr3t-8\"\n"),
        ("rmqtt-http-api", "http_bearer_token = [\"s3cr3t-9\"]\n"),
        ("rmqtt-http-api", "http_bearer_token = \"s3cr3t-10\n"),
        (
            "rmqtt-auth-http",
            "http_auth_req.url = \"http://u:s3cr3t-11@host:99999/\"\n",
        ),
        (
            "rmqtt-web-hook",
            "urls = [\"http://u:s3cr3t-12@host:99999/\"]\n",
        ),
        ("rmqtt-web-hook", "urls = [\"file://s3cr3t-13/hook\"]\n"),
        ("rmqtt-web-hook", "http_headers = \"s3cr3t-14\"\n"),
        (
            "rmqtt-web-hook",
            "rule.client_connect = [{ urls = [\"http://u:s3cr3t-15@host:99999/\"] }]\n",
        ),
        (
            "rmqtt-web-hook",
            "rule.client_connect.1 = '{\"urls\": \"s3cr3t-16\"}'\n",
        ),
        ("rmqtt-web-hook", "http_timeout = \"s3cr3t-17\"\n"),
        (
            "rmqtt-bridge-egress-mqtt",
            "[[bridges]]\nname = \"b\"\nserver = \"mqtt://u:s3cr3t-18@host\"\n",
        ),
        (
            "rmqtt-bridge-ingress-mqtt",
            "[[bridges]]\nname = \"b\"\nserver = \"host\"\npassword = [\"s3cr3t-19\"]\n",
        ),
        ("raftmq-auth-scram", "[users]\nann = \"s3cr3t-20\"\n"),
        ("raftmq-auth-scram", "users = \"s3cr3t-21\"\n"),
        (
            "rmqtt-acl",
            "rules = [[{ user = \"ann\", password = \"s3cr3t-22\" }, \"allow\"]]\n",
        ),
        (
            "rmqtt-acl",
            "rules = [[\"allow\", { password = \"s3cr3t-23\" }]]\n",
        ),
    ] {
        write(folder, plugin, text);
        let path = format!("/api/v1/plugins/2/{plugin}/config/reload");
        let refused = http.put(&path).await;
        assert_eq!(refused.status, 400, "{text}: {refused:?}");
        assert!(!told(&refused.body), "{text}: {}", refused.body);
        assert!(refused.body.contains(": line "), "{text}: {}", refused.body);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_printed_configuration_reveals_a_secret() {
    let folder = folder();
    let file = folder.path().join("raftmq.toml");
    fs::write(&file, format!("[http]\nbearer_token = \"{TOKEN}\"\n")).expect("a file");
    let file = file.display().to_string();
    let (variable, flag) = ("s3cr3t-variable", "http.bearer_token=s3cr3t-flag");
    for arguments in [
        vec!["config", "-f", &file],
        vec!["config", "-f", &file, "--set", flag],
        vec!["config", "--print-default"],
        vec!["config", "--print-reference"],
        vec!["check", "-f", &file, "--set", "mqtt.max_qos=7"],
    ] {
        let ran = run_program(&arguments, &[("RAFTMQ_HTTP_BEARER_TOKEN", variable)]).await;
        assert!(ran.code.is_some(), "{ran:?}");
        assert!(
            !told(&ran.stdout) && !told(&ran.stderr),
            "{arguments:?}: {ran:?}"
        );
    }
    for mistake in [
        "bearer_token = [\"s3cr3t\"]",
        "bearer_token = \"s3cr3t with spaces\"",
        "bearer_token = \"s3cr3t",
        "bearer_token = s3cr3t",
        "max_row_limit = 1\nbearer_tokn = \"s3cr3t\"",
    ] {
        fs::write(&file, format!("[http]\n{mistake}\n")).expect("a file");
        let ran = run_program(&["check", "-f", &file], &[]).await;
        assert_eq!(ran.code, Some(2), "{mistake}: {ran:?}");
        assert!(
            !told(&ran.stdout) && !told(&ran.stderr),
            "{mistake}: {ran:?}"
        );
    }
}
