//! The requests of the golden tests. A case is named after the `operationId` of its endpoint; further cases of the same
//! endpoint add a suffix.

/// A request.
pub struct Case {
    /// The name of its file.
    pub name: &'static str,
    /// Method and path.
    pub request: &'static str,
    /// A JSON body.
    pub body: Option<&'static str>,
}

impl Case {
    /// The `operationId` of the case.
    pub fn operation(&self) -> &'static str {
        self.name.split('.').next().unwrap_or_default()
    }

    /// Whether a third node is there and does not answer.
    pub fn has_silent_node(&self) -> bool {
        self.name.ends_with(".silent_node")
    }
}

const fn ask(name: &'static str, request: &'static str) -> Case {
    Case {
        name,
        request,
        body: None,
    }
}

const fn send(name: &'static str, request: &'static str, body: &'static str) -> Case {
    Case {
        name,
        request,
        body: Some(body),
    }
}

pub const CASES: &[Case] = &[
    ask("get_live", "GET /live"),
    ask("get_ready", "GET /ready"),
    ask("get_own_prometheus_metrics", "GET /metrics"),
    ask("get_endpoints", "GET /api/v1"),
    ask("get_openapi", "GET /api/v1/openapi.json"),
    ask("get_brokers", "GET /api/v1/brokers"),
    ask("get_brokers.silent_node", "GET /api/v1/brokers"),
    ask("get_broker", "GET /api/v1/brokers/2"),
    ask("get_broker.unknown_node", "GET /api/v1/brokers/9"),
    ask("get_broker.no_number", "GET /api/v1/brokers/one"),
    ask("get_nodes", "GET /api/v1/nodes"),
    ask("get_node", "GET /api/v1/nodes/1"),
    ask("get_node.silent_node", "GET /api/v1/nodes/3"),
    ask("get_node_drain", "GET /api/v1/nodes/2/drain"),
    ask(
        "drain_node",
        "PUT /api/v1/nodes/2/drain?clients_per_second=5",
    ),
    ask(
        "drain_node.forecast",
        "PUT /api/v1/nodes/2/drain?dry_run=true",
    ),
    ask("drain_node.unknown_node", "PUT /api/v1/nodes/9/drain"),
    ask("undrain_node", "DELETE /api/v1/nodes/2/drain"),
    ask("get_rebalance", "GET /api/v1/cluster/rebalance"),
    ask("start_rebalance", "PUT /api/v1/cluster/rebalance"),
    ask("stop_rebalance", "DELETE /api/v1/cluster/rebalance"),
    ask(
        "disconnect_client",
        "DELETE /api/v1/client/connection?clientid=sensor-1",
    ),
    send(
        "put_cluster_node",
        "PUT /api/v1/cluster/nodes/3",
        r#"{"address": "n3:5363"}"#,
    ),
    send(
        "put_cluster_node.no_address",
        "PUT /api/v1/cluster/nodes/3",
        r#"{"address": "n3"}"#,
    ),
    ask("delete_cluster_node", "DELETE /api/v1/cluster/nodes/3"),
    ask("get_clients", "GET /api/v1/clients"),
    ask("get_clients.page", "GET /api/v1/clients?_limit=1"),
    ask("get_clients.wrong_limit", "GET /api/v1/clients?_limit=-1"),
    ask(
        "get_clients.silent_node",
        "GET /api/v1/clients?connected=true",
    ),
    ask("get_client", "GET /api/v1/clients/sensor-1"),
    ask("get_client.unknown_client", "GET /api/v1/clients/nobody"),
    ask("get_client_online", "GET /api/v1/clients/sensor-1/online"),
    ask("kick_client", "DELETE /api/v1/clients/sensor-1"),
    ask("get_logins", "GET /api/v1/logins?username=ann"),
    ask("get_client_history", "GET /api/v1/clients/sensor-1/history"),
    ask(
        "get_named_client_history",
        "GET /api/v1/client/history?clientid=sensor-1",
    ),
    ask("get_named_client", "GET /api/v1/client?clientid=sensor-1"),
    ask(
        "kick_named_client",
        "DELETE /api/v1/client?clientid=sensor-1",
    ),
    ask(
        "get_client_queue",
        "GET /api/v1/client/queue?clientid=sensor-2",
    ),
    ask(
        "purge_client_queue",
        "DELETE /api/v1/client/queue?clientid=sensor-2",
    ),
    ask("unban_named", "DELETE /api/v1/banned?as=clientid&who=evil"),
    ask(
        "delete_matching_retains",
        "DELETE /api/v1/retains/matching?topic_filter=sensors/%23",
    ),
    ask(
        "delete_matching_delayed",
        "DELETE /api/v1/delayed_publishs/matching?topic_filter=%23&dry_run=true",
    ),
    ask("get_offlines", "GET /api/v1/clients/offlines"),
    ask("kick_offlines", "DELETE /api/v1/clients/offlines"),
    ask("get_subscriptions", "GET /api/v1/subscriptions"),
    ask(
        "get_subscriptions.page",
        "GET /api/v1/subscriptions?_match_topic=jobs/7&_limit=1",
    ),
    ask(
        "get_client_subscriptions",
        "GET /api/v1/subscriptions/sensor-2",
    ),
    ask("get_traffic", "GET /api/v1/traffic"),
    ask("get_share_groups", "GET /api/v1/share_groups"),
    ask("get_routes", "GET /api/v1/routes"),
    ask("get_route", "GET /api/v1/routes/sensors%2f1%2ftemperature"),
    ask("get_route.invalid_topic", "GET /api/v1/routes/a%2F%2B"),
    ask(
        "get_route_explanation",
        "GET /api/v1/routes/explain?topic=a/b&qos=1&nodes=all&clientid=p",
    ),
    send(
        "publish",
        "POST /api/v1/mqtt/publish",
        r#"{"topic": "foo/1", "payload": "SGVsbG8gV29ybGQ=", "encoding": "base64", "qos": 1}"#,
    ),
    send(
        "publish.invalid_topic",
        "POST /api/v1/mqtt/publish",
        r#"{"topic": "foo/#", "payload": "x"}"#,
    ),
    send(
        "request",
        "POST /api/v1/mqtt/request",
        r#"{"topic": "lock/7/open", "reply_topic": "lock/7/reply", "payload": "now"}"#,
    ),
    send(
        "subscribe",
        "POST /api/v1/mqtt/subscribe",
        r#"{"topics": "a,$share/g/b,secret/x", "clientid": "sensor-1", "qos": 1}"#,
    ),
    send(
        "subscribe.offline",
        "POST /api/v1/mqtt/subscribe",
        r#"{"topic": "a", "clientid": "sensor-2"}"#,
    ),
    send(
        "unsubscribe",
        "POST /api/v1/mqtt/unsubscribe",
        r#"{"topic": "foo/a", "clientid": "sensor-1"}"#,
    ),
    ask("get_cluster", "GET /api/v1/cluster"),
    ask("get_cluster.silent_node", "GET /api/v1/cluster"),
    ask("get_cluster_consistency", "GET /api/v1/cluster/consistency"),
    ask("get_cluster_doctor", "GET /api/v1/cluster/doctor"),
    ask("get_cluster_history", "GET /api/v1/cluster/history"),
    ask("get_cluster_latencies", "GET /api/v1/cluster/latencies"),
    ask("get_node_settings", "GET /api/v1/nodes/2/settings"),
    ask("get_banned", "GET /api/v1/banned"),
    ask("get_banned.page", "GET /api/v1/banned?_limit=1"),
    send(
        "ban",
        "POST /api/v1/banned",
        r#"{"as": "peerhost_net", "who": "10.1.2.3/8", "by": "ops", "reason": "a scan", "until": "2100-01-01T00:00:00Z"}"#,
    ),
    send(
        "ban.invalid_ban",
        "POST /api/v1/banned",
        r#"{"as": "peerhost", "who": "nowhere"}"#,
    ),
    ask("unban", "DELETE /api/v1/banned/clientid/evil"),
    ask("unban.unknown_ban", "DELETE /api/v1/banned/username/evil"),
    ask("get_stats", "GET /api/v1/stats"),
    ask("get_stats.silent_node", "GET /api/v1/stats"),
    ask("get_stats_sum", "GET /api/v1/stats/sum"),
    ask("get_stats_sum.silent_node", "GET /api/v1/stats/sum"),
    ask("get_node_stats", "GET /api/v1/stats/1"),
    ask("get_sys_stats", "GET /api/v1/stats/sys"),
    ask("get_sys_stats_sum", "GET /api/v1/stats/sys/sum"),
    ask("get_node_sys_stats", "GET /api/v1/stats/sys/1"),
    ask("get_metrics", "GET /api/v1/metrics"),
    ask("get_metrics.silent_node", "GET /api/v1/metrics"),
    ask("get_metrics_sum", "GET /api/v1/metrics/sum"),
    ask("get_node_metrics", "GET /api/v1/metrics/2"),
    ask("get_delayed_publishs", "GET /api/v1/delayed_publishs"),
    ask(
        "get_delayed_publish",
        "GET /api/v1/delayed_publishs/detail?topic=sensors/1/state&expired_time=1659176049000",
    ),
    ask("get_flapping_banned", "GET /api/v1/flapping/banned"),
    ask(
        "lift_flapping_ban",
        "DELETE /api/v1/flapping/banned?dimension=clientid&key=flaps",
    ),
    ask("get_retains", "GET /api/v1/retains"),
    ask(
        "get_retains.page",
        "GET /api/v1/retains?topic_filter=sensors/%23&limit=1",
    ),
    ask(
        "delete_retain",
        "DELETE /api/v1/retains?topic=sensors/1/name",
    ),
    ask(
        "delete_retain.unknown_topic",
        "DELETE /api/v1/retains?topic=nothing",
    ),
    ask("check_health", "GET /api/v1/health/check"),
    ask("check_health.silent_node", "GET /api/v1/health/check"),
    ask("check_node_health", "GET /api/v1/health/check/2"),
    ask("get_features", "GET /api/v1/features"),
    ask("get_node_features", "GET /api/v1/features/2"),
    ask("get_stats_history", "GET /api/v1/stats/history?hours=1"),
    ask("get_stats_history.silent_node", "GET /api/v1/stats/history"),
    ask("get_stats_history_sum", "GET /api/v1/stats/history/sum"),
    ask("get_node_stats_history", "GET /api/v1/stats/history/2"),
    ask("get_metrics_history", "GET /api/v1/metrics/history"),
    ask("get_metrics_history_sum", "GET /api/v1/metrics/history/sum"),
    ask("get_node_metrics_history", "GET /api/v1/metrics/history/1"),
    ask("get_prometheus_metrics", "GET /api/v1/metrics/prometheus"),
    ask(
        "get_prometheus_metrics_sum",
        "GET /api/v1/metrics/prometheus/sum",
    ),
    ask(
        "get_node_prometheus_metrics",
        "GET /api/v1/metrics/prometheus/1",
    ),
    ask("all_plugins", "GET /api/v1/plugins"),
    ask("all_plugins.silent_node", "GET /api/v1/plugins"),
    ask("node_plugins", "GET /api/v1/plugins/2"),
    ask("node_plugin_info", "GET /api/v1/plugins/1/rmqtt-acl"),
    ask(
        "node_plugin_info.unknown_plugin",
        "GET /api/v1/plugins/1/nothing",
    ),
    ask(
        "node_plugin_config",
        "GET /api/v1/plugins/1/rmqtt-acl/config",
    ),
    ask(
        "node_plugin_config_reload",
        "PUT /api/v1/plugins/2/rmqtt-acl/config/reload",
    ),
    ask("node_plugin_load", "PUT /api/v1/plugins/1/rmqtt-acl/load"),
    ask(
        "node_plugin_unload",
        "PUT /api/v1/plugins/1/rmqtt-acl/unload",
    ),
    ask(
        "node_plugin_unload.refused",
        "PUT /api/v1/plugins/1/rmqtt-counter/unload",
    ),
    ask("export_backup", "GET /api/v1/backup"),
    send(
        "import_backup",
        "POST /api/v1/backup",
        r#"{"file": "UkFGVE1RQks="}"#,
    ),
    ask("get_log", "GET /api/v1/log"),
    send(
        "set_log",
        "PUT /api/v1/log",
        r#"{"filter": "debug", "duration_seconds": 600}"#,
    ),
    ask("reset_log", "DELETE /api/v1/log"),
    ask("get_node_log", "GET /api/v1/log/2"),
    send("set_node_log", "PUT /api/v1/log/2", r#"{"filter": "warn"}"#),
    ask("reset_node_log", "DELETE /api/v1/log/2"),
    ask("get_account_policy", "GET /api/v1/accounts"),
    send(
        "change_account_policy",
        "PATCH /api/v1/accounts",
        r#"{"require_login": true, "defaults": {"receive": "deny"}}"#,
    ),
    send(
        "forget_removed_users",
        "POST /api/v1/accounts/forget_removed",
        r#"{"dry_run": true}"#,
    ),
    ask("get_login_forecast", "GET /api/v1/accounts/forecast"),
    ask(
        "get_login_forecast.silent_node",
        "GET /api/v1/accounts/forecast",
    ),
    ask("get_account_audit", "GET /api/v1/accounts/audit"),
    ask(
        "get_users",
        "GET /api/v1/accounts/users?prefix=a&_total=true",
    ),
    send(
        "create_user",
        "POST /api/v1/accounts/users",
        r#"{"name": "sensor-9", "roles": ["device"]}"#,
    ),
    send(
        "create_user.exists",
        "POST /api/v1/accounts/users",
        r#"{"name": "ada"}"#,
    ),
    send(
        "create_user.unknown_role",
        "POST /api/v1/accounts/users",
        r#"{"name": "bob", "roles": ["devise"]}"#,
    ),
    ask("get_user", "GET /api/v1/accounts/users/ada"),
    ask("get_user.unknown_user", "GET /api/v1/accounts/users/nobody"),
    send(
        "change_user",
        "PATCH /api/v1/accounts/users/ada",
        r#"{"disabled": true, "remove_groups": ["staff"]}"#,
    ),
    send(
        "change_user.unknown_field",
        "PATCH /api/v1/accounts/users/ada",
        r#"{"disable": true}"#,
    ),
    ask("remove_user", "DELETE /api/v1/accounts/users/ada"),
    ask("get_groups", "GET /api/v1/accounts/groups"),
    send(
        "create_group",
        "POST /api/v1/accounts/groups",
        r#"{"name": "guests", "roles": [{"name": "device", "priority": 3}]}"#,
    ),
    ask("get_group", "GET /api/v1/accounts/groups/staff"),
    send(
        "change_group",
        "PATCH /api/v1/accounts/groups/staff",
        r#"{"add_roles": ["device"]}"#,
    ),
    ask("remove_group", "DELETE /api/v1/accounts/groups/staff"),
    ask("get_roles", "GET /api/v1/accounts/roles"),
    send(
        "create_role",
        "POST /api/v1/accounts/roles",
        r#"{"name": "tenant", "limits": {"topic_prefix": "t/%u/"}}"#,
    ),
    ask("get_role", "GET /api/v1/accounts/roles/device"),
    send(
        "change_role",
        "PATCH /api/v1/accounts/roles/device",
        r#"{"add_rules": [{"action": "receive", "topic": "x/#", "allow": false}]}"#,
    ),
    ask("remove_role", "DELETE /api/v1/accounts/roles/device"),
    send(
        "import_accounts",
        "POST /api/v1/accounts/import",
        r#"{"users": [{"name": "ada"}, {"name": "bob"}], "existing": "keep"}"#,
    ),
    send(
        "import_accounts.dry_run",
        "POST /api/v1/accounts/import",
        r#"{"users": [{"name": "ada"}, {"name": ""}], "dry_run": true}"#,
    ),
    ask("get_tokens", "GET /api/v1/accounts/tokens"),
    send(
        "create_token",
        "POST /api/v1/accounts/tokens",
        r#"{"name": "ci", "scope": "accounts"}"#,
    ),
    ask("remove_token", "DELETE /api/v1/accounts/tokens/grafana"),
    ask("get_streams", "GET /api/v1/streams"),
    send(
        "create_stream",
        "POST /api/v1/streams",
        r#"{"name": "orders", "topics": ["shop/#"], "max_bytes": 5000000000}"#,
    ),
    send(
        "create_stream.exists",
        "POST /api/v1/streams",
        r#"{"name": "telemetry", "topics": ["a"]}"#,
    ),
    ask("get_stream", "GET /api/v1/streams/telemetry"),
    ask("get_stream.unknown_stream", "GET /api/v1/streams/none"),
    send(
        "change_stream",
        "PUT /api/v1/streams/telemetry",
        r#"{"max_age_seconds": 60, "when_full": "refuse"}"#,
    ),
    ask(
        "forecast_stream",
        "GET /api/v1/streams/telemetry/forecast?max_bytes=1048576",
    ),
    ask("delete_stream", "DELETE /api/v1/streams/telemetry"),
    ask("get_stream_groups", "GET /api/v1/streams/telemetry/groups"),
    ask(
        "get_stream_refused_jobs",
        "GET /api/v1/streams/telemetry/refused-jobs?group=workers",
    ),
    send(
        "change_stream_group",
        "PUT /api/v1/streams/telemetry/groups",
        r#"{"group": "workers", "order": "2", "deadline_seconds": 60}"#,
    ),
    send(
        "limit_stream_deliveries",
        "PUT /api/v1/streams/telemetry/delivery-limit",
        r#"{"group": "workers", "max_deliveries": 5}"#,
    ),
    ask(
        "get_stream_dead_letters",
        "GET /api/v1/streams/telemetry/dead-letters?group=workers",
    ),
    ask(
        "resend_stream_dead_letters",
        "POST /api/v1/streams/telemetry/dead-letters/resend?group=workers",
    ),
    ask(
        "discard_stream_dead_letters",
        "DELETE /api/v1/streams/telemetry/dead-letters?group=workers",
    ),
    ask(
        "skip_stream_message",
        "POST /api/v1/streams/telemetry/dead-letters/skip?bridge=central",
    ),
    ask("repair_stream_times", "PUT /api/v1/stream_times/repair"),
    ask("empty_stream", "DELETE /api/v1/streams/telemetry/messages"),
    ask(
        "empty_stream.narrowed",
        "DELETE /api/v1/streams/telemetry/messages?until=4",
    ),
    ask(
        "get_stream_readers",
        "GET /api/v1/streams/telemetry/readers",
    ),
    send(
        "move_stream_reader",
        "PUT /api/v1/streams/telemetry/readers",
        r#"{"kind": "group", "name": "workers", "from": "-2h"}"#,
    ),
    ask(
        "forget_stream_reader",
        "DELETE /api/v1/streams/telemetry/readers?kind=group&name=workers",
    ),
    ask(
        "get_stream_messages",
        "GET /api/v1/streams/telemetry/messages?from=1&limit=2",
    ),
    ask(
        "follow_stream",
        "GET /api/v1/streams/telemetry/follow?from=1&topic=t/5",
    ),
    ask("watch_messages", "GET /api/v1/messages?topic=sensors/1"),
    ask("get_connectors", "GET /api/v1/connectors"),
    ask("get_connectors.silent_node", "GET /api/v1/connectors"),
    send(
        "create_connector",
        "POST /api/v1/connectors",
        r#"{"name": "orders", "url": "sql://db/shop", "topics": ["shop/#"], "secrets": {"password": {"file": "/pw"}}}"#,
    ),
    send(
        "create_connector.target_failed",
        "POST /api/v1/connectors",
        r#"{"name": "orders", "url": "sql://down/shop", "topics": ["shop/#"]}"#,
    ),
    ask("get_connector", "GET /api/v1/connectors/readings"),
    ask(
        "get_connector.unknown_connector",
        "GET /api/v1/connectors/none",
    ),
    send(
        "replace_connector",
        "PUT /api/v1/connectors/readings",
        r#"{"url": "sql://db/other", "topics": ["a"]}"#,
    ),
    send(
        "change_connector",
        "PATCH /api/v1/connectors/readings",
        r#"{"settings": {"table": "other"}}"#,
    ),
    send(
        "change_connector.other_server",
        "PATCH /api/v1/connectors/readings",
        r#"{"url": "sql://other/plant"}"#,
    ),
    ask("delete_connector", "DELETE /api/v1/connectors/readings"),
    ask("pause_connector", "POST /api/v1/connectors/readings/pause"),
    ask(
        "resume_connector",
        "POST /api/v1/connectors/readings/resume",
    ),
    send(
        "rewind_connector",
        "POST /api/v1/connectors/readings/rewind",
        r#"{"to": "-2h"}"#,
    ),
    ask(
        "get_dead_letters",
        "GET /api/v1/connectors/readings/dead-letters",
    ),
    ask(
        "discard_dead_letters",
        "DELETE /api/v1/connectors/readings/dead-letters",
    ),
    ask(
        "resend_dead_letters",
        "POST /api/v1/connectors/readings/dead-letters/resend",
    ),
    send(
        "resend_chosen_dead_letters",
        "POST /api/v1/connectors/readings/dead-letters/resend-chosen",
        r#"{"numbers": [1]}"#,
    ),
    send(
        "discard_chosen_dead_letters",
        "POST /api/v1/connectors/readings/dead-letters/discard-chosen",
        r#"{"numbers": [1]}"#,
    ),
    ask("test_connector", "POST /api/v1/connectors/readings/test"),
    send(
        "try_connector",
        "POST /api/v1/connector-test",
        r#"{"name": "readings", "message": {"topic": "other/1", "payload": "21.5"}}"#,
    ),
    ask("get_connector_targets", "GET /api/v1/connector-targets"),
    ask("tail", "GET /api/v1/tail?node=1"),
    ask("tail.unknown_event", "GET /api/v1/tail?event=none"),
    ask("trace", "GET /api/v1/trace?clientid=nobody&seconds=1"),
    ask("trace.without_subject", "GET /api/v1/trace"),
];
