//! Every directive of `mosquitto.conf`: what it belongs to, its kind of value, and its meaning here.

use Effect::{Converted, Look, Note, Outdated, Stop};
use Kind::{Choice, File, Flag, Number, Text, Verbatim, Words};
use Owner::{Bridge, DefaultListener, General, Listener, Plugin, Security};

/// The part of the configuration that a directive belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Owner {
    General,
    /// The current listener with `per_listener_settings`, and all listeners without.
    Security,
    /// The listener that has no `listener` line.
    DefaultListener,
    Listener,
    /// The plugin that was last loaded or used.
    Plugin,
    Bridge,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Flag,
    /// With its highest value. A negative number counts as 0.
    Number(u64),
    /// One of these words.
    Choice(&'static str),
    /// Words up to a comment.
    Words,
    /// The path of a file or directory.
    File,
    /// The rest of the line.
    Text,
    /// The rest of the line, in which `#` is usual.
    Verbatim,
}

/// `Look` and `Stop` are not reported for a value that turns the feature off.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// Another module converts the directive.
    Converted,
    /// Only mosquitto 1.x accepts the directive.
    Outdated,
    Note(&'static str),
    Look(&'static str),
    Stop(&'static str),
}

#[derive(Clone, Copy)]
pub(super) struct Directive {
    pub name: &'static str,
    pub owner: Owner,
    pub kind: Kind,
    pub effect: Effect,
}

/// The directive with this name, or with this older name.
pub(super) fn find(name: &str) -> Option<Directive> {
    let name = match name {
        "addresses" => "address",
        "auth_plugin" => "plugin",
        "clientid" => "remote_clientid",
        "username" => "remote_username",
        "password" => "remote_password",
        "maximum_qos" => "max_qos",
        "retained_persistence" => "persistence",
        "auth_opt_config_file" | "plugin_opt_config_file" => "plugin_opt_config_file",
        "auth_opt_password_file" | "plugin_opt_password_file" => "plugin_opt_password_file",
        "auth_opt_acl_file" | "plugin_opt_acl_file" => "plugin_opt_acl_file",
        _ if name.starts_with("auth_opt_") || name.starts_with("plugin_opt_") => {
            plugin_option(name)
        }
        _ => name,
    };
    all().find(|directive| directive.name == name)
}

/// The name of a plugin's option in the table. Both of its prefixes mean the same.
fn plugin_option(name: &str) -> &'static str {
    let name = name.replacen("plugin_opt_", "auth_opt_", 1);
    match all().find(|directive| directive.name == name) {
        Some(directive) => directive.name,
        None if name.starts_with("auth_opt_http_") => "auth_opt_http_*",
        None => "plugin_opt_*",
    }
}

pub(super) fn all() -> impl Iterator<Item = Directive> {
    TABLE.iter().flat_map(|&(names, owner, kind, effect)| {
        names.split(' ').map(move |name| Directive {
            name,
            owner,
            kind,
            effect,
        })
    })
}

#[rustfmt::skip]
const TABLE: &[(&str, Owner, Kind, Effect)] = &[
    ("per_listener_settings queue_qos0_messages retain_available log_timestamp upgrade_outgoing_qos persistence",
        General, Flag, Converted),
    ("max_inflight_messages max_keepalive", General, Number(65_535), Converted),
    ("global_max_connections", General, Number(100_000_000), Converted),
    ("max_queued_messages", General, Number(10_000_000), Converted),
    ("max_packet_size message_size_limit", General, Number(268_435_455), Converted),
    ("persistent_client_expiration plugin_load", General, Words, Converted),
    ("clientid_prefixes", General, Text, Converted),
    ("include_dir global_plugin", General, File, Converted),
    ("log_type", General, Choice("none error warning notice information subscribe unsubscribe websockets internal debug all"),
        Converted),
    ("autosave_interval autosave_on_changes",
        General, Text, Note("the node writes each change to node.data_dir at once")),
    ("persistence_file persistence_location", General, Text, Note("the node has its own data in node.data_dir")),
    ("log_dest", General, Choice("stdout stderr syslog topic file dlt android none"),
        Note("the log goes to standard error, where systemd or docker collects it")),
    ("log_facility log_timestamp_format websockets_log_level",
        General, Text, Note("log.filter and log.format select the lines of the log and their form")),
    ("connection_messages", General, Flag, Note("raftmq ctl tail shows the clients that connect and disconnect")),
    ("pid_file user", General, Text, Note("this belongs to the service manager. The node does not change its user")),
    ("set_tcp_nodelay", General, Flag, Note("TCP_NODELAY is always on")),
    ("allow_duplicate_messages",
        General, Flag, Note("a client gets one copy of a message, also with overlapping subscriptions")),
    ("websockets_headers_size", General, Text, Note("the limit for WebSocket requests is fixed")),
    ("packet_buffer_size", General, Text, Note("the node sizes its buffers by itself")),
    ("retain_expiry_interval", General, Text, Note("expired retained messages need no setting")),
    ("global_max_clients", General, Number(u64::MAX),
        Look("the number of sessions has no limit of its own. mqtt.max_connections limits the connected clients")),
    ("enable_control_api", General, Flag, Look("$CONTROL does not work here. Use raftmq ctl or the HTTP API")),
    ("retry_interval",
        General, Text, Note("outdated, and ignored by mosquitto 2, too. Messages are repeated only after a reconnect")),
    ("sys_interval", General, Number(u64::MAX),
        Look("$SYS/broker is not published. The HTTP API and the plugin rmqtt-sys-topic have such numbers")),
    ("max_inflight_bytes max_queued_bytes", General, Number(u64::MAX),
        Look("one client is limited only in messages. mqtt.max_queued_bytes limits all queues together")),
    ("memory_limit", General, Number(u64::MAX),
        Look("the node has no such limit. Use MemoryMax of systemd, or the limit of the container")),
    ("check_retain_source", General, Flag,
        Look("a retained message stays when its publisher loses the permission for its topic. Delete it then")),
    ("store_clean_interval max_log_entries trace_level trace_output ffdc_output", General, Text, Outdated),
    ("allow_anonymous allow_zero_length_clientid", Security, Flag, Converted),
    ("password_file acl_file plugin", Security, File, Converted),
    ("plugin_opt_config_file plugin_opt_password_file plugin_opt_acl_file", Plugin, File, Converted),
    ("auth_opt_backends auth_opt_cache auth_opt_acl_cache_seconds auth_opt_disable_superuser auth_opt_check_prefix \
        auth_opt_use_clientid_as_username auth_opt_http_host auth_opt_http_port auth_opt_http_with_tls \
        auth_opt_http_verify_peer auth_opt_http_getuser_uri auth_opt_http_superuser_uri auth_opt_http_aclcheck_uri \
        auth_opt_http_method auth_opt_http_params_mode auth_opt_http_response_mode auth_opt_http_timeout \
        auth_opt_http_user_agent auth_opt_http_register auth_opt_http_*", Plugin, Text, Converted),
    ("plugin_opt_* auth_plugin_deny_special_chars", Plugin, Text, Note("this concerns only a plugin of mosquitto")),
    ("auto_id_prefix", Security, Text, Converted),
    ("psk_file",
        Security, Text, Look("RaftMQ has no pre-shared keys. The file concerns only listeners with psk_hint")),
    ("port bind_address", DefaultListener, Words, Converted),
    ("listener bind_interface plugin_use accept_protocol_versions", Listener, Words, Converted),
    ("protocol", Listener, Choice("mqtt websockets http_api"), Converted),
    ("listener_allow_anonymous", Listener, Flag, Converted),
    ("enable_proxy_protocol", Listener, Choice("1 2"), Converted),
    ("proxy_protocol_v2_require_tls", Listener, Flag,
        Stop("the node does not check that the proxy has used TLS. With --force, only the proxy can enforce it")),
    ("websockets_origin", Listener, Text, Converted),
    ("disable_client_cert_date_checks", Listener, Flag, Look("clients with expired certificates are refused")),
    ("max_topic_alias_broker", Listener, Number(65_535), Note("the node sends aliases only with full_topic_aliases")),
    ("socket_domain", Listener, Choice("ipv4 ipv6"), Converted),
    ("tls_version", Listener, Choice("tlsv1 tlsv1.1 tlsv1.2 tlsv1.3"), Converted),
    ("max_connections", Listener, Number(100_000_000), Converted),
    ("max_qos", Listener, Number(2), Converted),
    ("max_topic_alias", Listener, Number(65_535), Converted),
    ("mount_point listener_auto_id_prefix", Listener, Text, Converted),
    ("require_certificate use_identity_as_username use_subject_as_username use_username_as_clientid",
        Listener, Flag, Converted),
    ("cafile capath certfile keyfile crlfile", Listener, File, Converted),
    ("ciphers ciphers_tls1.3",
        Listener, Text, Look("the cipher suites are fixed: ECDHE with AES-GCM or ChaCha20-Poly1305")),
    ("dhparamfile", Listener, Text, Note("the key exchange needs no parameters")),
    ("http_dir", Listener, Text, Look("a listener serves no files. Use a web server for them")),
    ("psk_hint", Listener, Text, Stop("RaftMQ has no pre-shared keys. With --force, this listener is left out")),
    ("tls_engine tls_engine_kpass_sha1 tls_keyform",
        Listener, Words, Stop("RaftMQ has no OpenSSL engines. The key has to be a PEM file")),
    ("connection address restart_timeout", Bridge, Words, Converted),
    ("topic", Bridge, Verbatim, Converted),
    ("remote_clientid remote_username remote_password notification_topic bridge_alpn", Bridge, Text, Converted),
    ("cleansession notifications notifications_local_only try_private bridge_outgoing_retain bridge_insecure",
        Bridge, Flag, Converted),
    ("keepalive_interval", Bridge, Number(64_800), Converted),
    ("bridge_max_packet_size", Bridge, Number(268_435_455), Converted),
    ("bridge_protocol_version", Bridge, Choice("mqttv31 mqttv311 mqttv50"), Converted),
    ("bridge_cafile bridge_capath bridge_certfile bridge_keyfile", Bridge, File, Converted),
    ("local_clientid local_username local_password",
        Bridge, Text, Note("a bridge needs no login at its own node, and no access rules apply to it there")),
    ("local_cleansession", Bridge, Flag, Look("outgoing messages wait while the other broker is not connected")),
    ("bridge_attempt_unsubscribe",
        Bridge, Flag, Note("the bridge drops incoming messages that match none of its topics")),
    ("round_robin",
        Bridge, Flag, Note("the bridge tries the addresses in order, and stays with the first one that answers")),
    ("start_type idle_timeout threshold", Bridge, Words, Look("the bridge is always connected")),
    ("bridge_tls_version",
        Bridge, Words, Note("the bridge uses TLS 1.3 if the other broker has it, and TLS 1.2 otherwise")),
    ("bridge_ciphers bridge_ciphers_tls1.3",
        Bridge, Text, Look("the cipher suites are fixed: ECDHE with AES-GCM or ChaCha20-Poly1305")),
    ("bridge_max_topic_alias bridge_reload_type bridge_tcp_keepalive bridge_tcp_user_timeout",
        Bridge, Words, Note("the bridge keeps its own default")),
    ("bridge_session_expiry_interval", Bridge, Number(4_294_967_295), Converted),
    ("bridge_receive_maximum", Bridge, Number(65_535), Converted),
    ("bridge_tls_use_os_certs", Bridge, Flag, Converted),
    ("bridge_bind_address", Bridge, Words, Look("the routes of the machine decide the source address")),
    ("bridge_require_ocsp",
        Bridge, Flag, Stop("the bridge does not check OCSP. With --force, it accepts a revoked certificate")),
    ("bridge_psk bridge_identity",
        Bridge, Text, Stop("RaftMQ has no pre-shared keys. With --force, this bridge is left out")),
];
