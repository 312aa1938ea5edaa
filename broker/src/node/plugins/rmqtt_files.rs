//! Tests with RMQTT's plugin files: one per plugin, with every setting from RMQTT's releases and documentation, in the
//! forms that RMQTT accepts.

use super::examples::{named, plugins};
use raftmq_plugin_api::ignored_settings;
use std::collections::BTreeSet;

const FILES: [(&str, &str); 19] = [
    (
        "rmqtt-acl",
        r##"
priority = 10
disconnect_if_pub_rejected = true
rules = [
    ["allow", { user = "operator" }, "subscribe", ["$SYS/#"]],
    ["allow", { user = "root", password = "p", superuser = true }],
    ["Allow", { ipaddr = "127.0.0.1" }, "PubSub", ["$SYS/#", "#"]],
    ["allow", { clientid = "gateway" }, "publish", ["of/%u/%c/#"]],
    ["deny", { protocol = 3 }, "connect"],
    ["deny", "all", "subscribe", ["$SYS/#", { eq = "#" }]],
    ["allow", "all"]
]"##,
    ),
    (
        "rmqtt-auth-http",
        r#"
break_if_allow = true
priority = 100
http_timeout = "1m30s"
http_headers.accept = "*/*"
http_headers.Cache-Control = "no-cache"
http_headers.Connection = "keep-alive"
http_retry.times = 3
http_retry.interval = "500ms"
http_retry.backoff = 2.0
disconnect_if_pub_rejected = true
disconnect_if_expiry = false
deny_if_error = true
http_auth_req.url = "http://127.0.0.1:1/auth"
http_auth_req.method = "post"
http_auth_req.headers = { content-type = "application/x-www-form-urlencoded" }
http_auth_req.params = { clientid = "%c", username = "%u", password = "%P", protocol = "%r", ipaddr = "%a" }
http_super_req.url = "http://127.0.0.1:1/super"
http_super_req.method = "get"
http_super_req.params = { username = "%u" }"#,
    ),
    (
        "rmqtt-auth-jwt",
        r#"
priority = 50
disconnect_if_pub_rejected = true
disconnect_if_expiry = false
from = "password"
encrypt = "hmac-based"
hmac_secret = "ours"
hmac_base64 = false
public_key = "./nowhere.pem"
validate_claims.exp = true
validate_claims.nbf = true
validate_claims.sub = "s"
validate_claims.iss = ["a", "b"]
validate_claims.aud = ["c"]
validate_claims.clientid = "${clientid}"
validate_claims.username = "${username}"
validate_claims.ipaddr = "${ipaddr}"
validate_claims.protocol = "${protocol}""#,
    ),
    (
        "rmqtt-auto-subscription",
        r#"subscribes = [
    { topic_filter = "to/${clientid}/#", qos = 1, no_local = false, retain_as_published = false, retain_handling = 0 },
    { topic_filter = "to/${username}/#" }
]"#,
    ),
    (
        "rmqtt-bridge-egress-mqtt",
        r#"
[[bridges]]
enable = true
name = "one"
client_id_prefix = "p"
server = "tcp://127.0.0.1:1"
root_cert = ""
client_cert = ""
client_key = ""
username = "u"
password = "p"
concurrent_client_limit = 5
connect_timeout = "20s"
keepalive = "1m30s"
reconnect_interval = "500ms"
message_channel_capacity = 100_000
mqtt_ver = "V5"
v4.clean_session = true
v4.last_will = { qos = 0, retain = false, topic = "w", message = "m", encoding = "plain" }
v5.clean_start = true
v5.session_expiry_interval = "0s"
v5.receive_maximum = 16
v5.maximum_packet_size = "1M512K"
v5.topic_alias_maximum = 5
[bridges.v5.last_will]
qos = 1
retain = false
topic = "w"
message = "bQ=="
encoding = "Base64"
will_delay_interval = "10s"
message_expiry_interval = "1h"
content_type = "text/plain"
response_topic = "r"
correlation_data = "c"
[[bridges.entries]]
local.topic_filter = "out/#"
remote.qos = 1
remote.retain = false
remote.topic = "from/one/${local.topic}"
remote.skip_levels = 1
[[bridges]]
enable = false
name = "old"
server = "127.0.0.1:1"
mqtt_ver = "v3""#,
    ),
    (
        "rmqtt-bridge-ingress-mqtt",
        r#"
[[bridges]]
enable = true
name = "two"
client_id_prefix = "p"
server = "127.0.0.1:1"
root_cert = ""
client_cert = ""
client_key = ""
username = "u"
password = "p"
concurrent_client_limit = 5
connect_timeout = "20s"
keepalive = "60s"
reconnect_interval = "5s"
expiry_interval = "5m"
mqtt_ver = "V4"
v4.clean_session = true
v4.last_will = { qos = 0, retain = false, topic = "a/b/c", message = "m", encoding = "plain" }
v5.clean_start = true
v5.session_expiry_interval = "1d"
v5.receive_maximum = 65535
v5.maximum_packet_size = "1M"
v5.topic_alias_maximum = 0
v5.last_will = { topic = "w", message = "m" }
[[bridges.entries]]
remote.qos = 1
remote.topic = "$share/g/in/#"
local.qos = 1
local.topic = "from/two/${remote.topic}"
local.retain = true
retain_available = false
storage_available = false
expiry_interval = "5m""#,
    ),
    (
        "rmqtt-bridge-egress-kafka",
        r#"
task_queue_capacity = 300_000
task_concurrency_limit = 128
[[bridges]]
enable = true
name = "k"
servers = "127.0.0.1:1,127.0.0.1:2"
client_id_prefix = "p"
concurrent_client_limit = 3
[bridges.properties]
"message.timeout.ms" = "5000"
[[bridges.entries]]
local.topic_filter = "out/#"
remote.topic = "to/${local.topic}"
remote.queue_timeout = "0m"
remote.partition = 0
remote.skip_levels = 1
[[bridges]]
enable = false
servers = "nowhere at all""#,
    ),
    (
        "rmqtt-bridge-ingress-kafka",
        r#"
[[bridges]]
enable = true
name = "k"
servers = "127.0.0.1:1"
client_id_prefix = "p"
expiry_interval = "5m"
properties = { "enable.auto.commit" = "false", "auto.offset.reset" = "smallest" }
[[bridges.entries]]
remote.topic = "in"
remote.group_id = "g"
remote.start_partition = -1
remote.stop_partition = -1
remote.offset = "Beginning"
local.qos = 2
local.topic = "in/${kafka.key}"
local.retain = false"#,
    ),
    (
        "rmqtt-bridge-egress-nats",
        r#"
[[bridges]]
enable = true
name = "n"
servers = "nats://127.0.0.1:1, tls://127.0.0.1:2"
no_echo = true
max_reconnects = 5
ping_interval = "60s"
connection_timeout = "10s"
request_timeout = "10s"
retry_on_initial_connect = true
ignore_discovered_servers = false
retain_servers_order = true
read_buffer_capacity = 65535
sender_capacity = 256
tls_required = true
tls_first = true
root_certificates = "./ca.pem"
client_cert = ""
client_key = ""
producer_name_prefix = "p"
auth = { jwt = "j", jwt_seed = "s", username = "u", password = "p", token = "t" }
[[bridges.entries]]
local.topic_filter = "out/#"
remote.topic = "out"
remote.forward_all_from = true
remote.forward_all_publish = true
remote.skip_levels = 1"#,
    ),
    (
        "rmqtt-bridge-ingress-nats",
        r#"
[[bridges]]
enable = true
name = "n"
servers = "127.0.0.1:1"
consumer_name_prefix = "p"
expiry_interval = "0s"
auth.nkey = "s"
[[bridges.entries]]
remote.topic = "in.>"
remote.group = "g"
local.qos = 0
local.topic = "in/${remote.topic}"
local.retain = true
local.allow_empty_forward = false"#,
    ),
    (
        "rmqtt-cluster-raft",
        r#"
worker_threads = 6
message_type = 198
node_grpc_addrs = ["1@127.0.0.1:1", "2@127.0.0.1:2", "3@127.0.0.1:3"]
node_grpc_batch_size = 128
node_grpc_client_concurrency_limit = 128
node_grpc_client_timeout = "15s"
node_grpc_circuit_breaker_enabled = true
node_grpc_circuit_failure_threshold = 10
node_grpc_circuit_reset_timeout = "15s"
node_grpc_circuit_half_open_success_threshold = 3
raft_peer_addrs = ["1@127.0.0.1:4", "2@127.0.0.1:5", "3@127.0.0.1:6"]
laddr = "0.0.0.0:4"
leader_id = 0
try_lock_timeout = "10s"
task_exec_queue_workers = 500
task_exec_queue_max = 100_000
compression = "zstd"
verify_addr = false
health.exit_on_node_unavailable = false
health.exit_code = -1
health.max_continuous_unavailable_count = 2
health.unavailable_check_interval = "2s"
raft.grpc_timeout = "6s"
raft.read_only_option = "Safe"
raft.pre_vote = true"#,
    ),
    (
        "rmqtt-http-api",
        r#"
workers = 1
max_row_limit = 10_000
http_laddr = "0.0.0.0:6060"
http_bearer_token = ""
http_reuseaddr = true
http_reuseport = false
http_request_log = false
metrics_sample_interval = "5s"
message_type = 99
message_expiry_interval = "5m"
message_retain_available = false
message_storage_available = false
prometheus_metrics_cache_interval = "5s"
dashboard_static_dir = "/nowhere"
storage.type = "redb"
storage.redb.path = "/nowhere/{node}"
flush_interval = "5s"
history_retention = "7d""#,
    ),
    (
        "rmqtt-message-storage",
        r#"
storage.type = "redis"
storage.ram = { cache_capacity = "1G512M", cache_max_count = 50_000, encode = true, workers = 4, queue_max = 9 }
storage.redis = { url = "redis://127.0.0.1:1/", prefix = "of-{node}" }
storage.redis-cluster = { urls = ["redis://127.0.0.1:1/"], prefix = "of-{node}" }
cleanup_count = 100
timeout = "1s"
backend_timeout = "1s"
circuit_breaker.operation_timeout = "1s"
circuit_breaker_enabled = true
circuit_failure_threshold = 3
circuit_reset_timeout = "1m"
circuit_half_open_success_threshold = 1"#,
    ),
    ("rmqtt-p2p-messaging", "mode = 'both'"),
    (
        "rmqtt-retainer",
        r#"
storage.type = "sled"
storage.sled.path = "/nowhere/{node}"
storage.sled.cache_capacity = "3G"
storage.redis.url = "redis://127.0.0.1:1/"
storage.redis.prefix = "retain"
max_retained_messages = 0
max_payload_size = "1M512K"
retained_message_ttl = ""
batch_messages_limit = 500
backend_timeout = "8s"
circuit_breaker.enabled = true
circuit_breaker_enabled = true
circuit_failure_threshold = 10
circuit_reset_timeout = "15s"
circuit_half_open_success_threshold = 3"#,
    ),
    (
        "rmqtt-shared-subscription",
        "strategy = 'round_robin_per_group'\nsticky_cache_size = 100000",
    ),
    (
        "rmqtt-sys-topic",
        r#"
publish_qos = 1
publish_interval = "1m30s"
message_retain_available = false
message_storage_available = false
message_expiry_interval = "5m""#,
    ),
    (
        "rmqtt-topic-rewrite",
        r#"
priority = 100
rules = [
    { action = "All", source_topic_filter = "a/+/#", dest_topic = "b/$1/$2", regex = "^a/(.+)/(.+)$" },
    { action = "Subscribe", source_topic_filter = "c", dest_topic = "d" },
    { action = "publish", source_topic_filter = "own/#", dest_topic = "of/${clientid}/${username}/$1", regex = "^own/(.+)$" }
]"#,
    ),
    (
        "rmqtt-web-hook",
        r##"
worker_threads = 3
queue_capacity = 300_000
concurrency_limit = 128
http_urls = ["http://127.0.0.1:1/hook", "file:///nowhere/hook.log"]
http_timeout = "8s"
retry_max_elapsed_time = "1m30s"
retry_multiplier = 2.5
rule.session_created = [{ action = "session_created" }]
rule.session_terminated = [{ action = "session_terminated" }]
rule.session_subscribed = [{ action = "session_subscribed", topics = ["x/y/z", "foo/#"] }]
rule.session_unsubscribed = [{ action = "session_unsubscribed", topics = [] }]
rule.client_connect = [{ action = "client_connect" }, { action = "c", urls = ["http://127.0.0.1:1/other"] }]
rule.client_connack = [{ action = "client_connack" }]
rule.client_connected = [{ action = "client_connected", topics = [] }]
rule.client_disconnected = [{ action = "client_disconnected" }]
rule.client_subscribe = [{ action = "client_subscribe" }]
rule.client_unsubscribe = [{ action = "client_unsubscribe" }]
rule.message_publish = [{ action = "message_publish", topics = ["#", "$SYS/#"] }]
rule.message_delivered = [{ action = "message_delivered", topics = ["#", "$SYS/#"] }]
rule.message_acked = [{ action = "message_acked", topics = ["#", "$SYS/#"] }]
rule.message_dropped = [{ action = "message_dropped" }]
rule.offline_message = [{ action = "offline_message", topics = ["#", "$SYS/#"] }]"##,
    ),
];

#[tokio::test]
async fn rmqtt_files_are_accepted_and_ignored_settings_are_reported() {
    for (name, text) in FILES {
        let plugin = named(name);
        let prepared = plugin.prepare(text);
        let problem = prepared.err();
        assert_eq!(problem, None, "{name}");
        let remarks = ignored_settings::remarks(text, plugin.ignored_settings());
        for setting in plugin
            .ignored_settings()
            .iter()
            .flat_map(|ignored| ignored.names)
        {
            let expected = format!(": {setting} has no effect: ");
            let is_reported = remarks.iter().any(|remark| remark.contains(&expected));
            assert!(
                is_reported,
                "{name}: {setting} is not in its file: {remarks:#?}"
            );
        }
    }
}

#[test]
fn every_plugin_shared_with_rmqtt_has_a_test_file() {
    // These have no file in RMQTT, or are not its plugins.
    let others = ["rmqtt-auth-file", "rmqtt-counter", "rmqtt-flapping-detect"];
    let files = FILES.iter().map(|(name, _)| *name);
    let known: BTreeSet<_> = files.chain(others).collect();
    let plugins = plugins();
    let names = plugins.iter().map(|plugin| plugin.name());
    let plugins: BTreeSet<_> = names.filter(|name| name.starts_with("rmqtt-")).collect();
    assert_eq!(known, plugins);
}

#[test]
fn the_list_of_counterparts_agrees_with_the_plugins_of_a_node() {
    use raftmq_plugins::Counterpart;

    let plugins = plugins();
    let with_settings: BTreeSet<_> = plugins
        .iter()
        .filter(|plugin| !plugin.is_immutable())
        .map(|plugin| plugin.name())
        .filter(|name| name.starts_with("rmqtt-"))
        .collect();
    let same = Counterpart::ALL
        .iter()
        .filter(|(_, counterpart)| *counterpart == Counterpart::Same);
    assert_eq!(with_settings, same.map(|(name, _)| *name).collect());
}
