//! Names that users of mosquitto and EMQX write from habit, and the place of each in RaftMQ.

/// The foreign names, and what to write instead.
const HABITS: &[(&[&str], &str)] = &[
    (
        &["port", "bind", "bind_address", "host", "listeners"],
        "address and port are one setting, addr = \"0.0.0.0:1883\", under [mqtt] or [listener.<name>]",
    ),
    (
        &["password_file", "authentication"],
        "logins are checked by plugins: put password_file into rmqtt-auth-file.toml in plugins.dir, and name \
         \"rmqtt-auth-file\" in plugins.default_startups",
    ),
    (
        &["acl_file", "authorization", "acl_nomatch", "no_match"],
        "access rules are in rmqtt-acl.toml in plugins.dir",
    ),
    (
        &["certfile"],
        "write tls_certificate under [listener.<name>]",
    ),
    (&["keyfile"], "write tls_key under [listener.<name>]"),
    (
        &["cafile", "cacertfile", "capath"],
        "write client_ca under [listener.<name>]",
    ),
    (&["crlfile"], "write client_crl under [listener.<name>]"),
    (
        &["require_certificate", "verify", "fail_if_no_peer_cert"],
        "write client_certificates under [listener.<name>]",
    ),
    (
        &["ssl_options"],
        "write tls_certificate, tls_key and client_ca under [listener.<name>]",
    ),
    (
        &[
            "use_identity_as_username",
            "use_subject_as_username",
            "peer_cert_as_username",
            "peer_cert_as_clientid",
        ],
        "write certificate_name and certificate_use under [listener.<name>]",
    ),
    (
        &["use_username_as_clientid"],
        "write user_name_as_client_id under [listener.<name>]",
    ),
    (&["protocol"], "write transport under [listener.<name>]"),
    (&["mountpoint"], "write mount_point under [listener.<name>]"),
    (
        &["enable_authn"],
        "write check_logins under [listener.<name>]",
    ),
    (
        &["max_conn_rate"],
        "write max_connects_per_second under [listener.<name>]",
    ),
    (
        &["per_listener_settings"],
        "each [listener.<name>] can have its own allow_anonymous and check_logins",
    ),
    (
        &["messages_rate"],
        "write max_messages_per_second under [mqtt]",
    ),
    (&["bytes_rate"], "write max_bytes_per_second under [mqtt]"),
    (
        &["max_mqueue_len"],
        "write max_queued_messages under [mqtt]",
    ),
    (
        &["mqueue_store_qos0", "queue_qos0_messages"],
        "write queue_qos0 under [mqtt]",
    ),
    (
        &["max_inflight_messages"],
        "write max_inflight under [mqtt]",
    ),
    (&["max_qos_allowed"], "write max_qos under [mqtt]"),
    (&["max_topic_alias"], "write topic_alias_max under [mqtt]"),
    (&["idle_timeout"], "write connect_timeout under [mqtt]"),
    (
        &["message_size_limit"],
        "write max_payload_size under [mqtt]",
    ),
    (
        &["max_keepalive", "server_keepalive"],
        "write max_keep_alive under [mqtt]",
    ),
    (
        &["session_expiry_interval", "persistent_client_expiration"],
        "write session_expiry_default under [mqtt]",
    ),
    (
        &[
            "persistence",
            "persistence_location",
            "persistence_file",
            "autosave_interval",
        ],
        "a node always stores its data, in data_dir under [node]",
    ),
    (&["memory_limit"], "write max_memory under [node]"),
    (
        &["log_type", "log_level", "level"],
        "write filter under [log]",
    ),
    (&["log_dest"], "a node always logs to standard error"),
    (&["seeds"], "write peers under [cluster]"),
];

/// `; ` and the advice for a name of another broker, if `key` ends with one.
pub(super) fn advice(key: &str) -> Option<String> {
    let name = key
        .rsplit('.')
        .next()?
        .to_ascii_lowercase()
        .replace('-', "_");
    let (_, advice) = HABITS.iter().find(|(names, _)| names.contains(&&*name))?;
    Some(format!("; {advice}"))
}
