//! Tests of the environment layer.

use std::ffi::OsString;

use super::{Config, Sources, accepted, load, refused};

#[test]
fn mistakes_in_variables_name_the_variable() {
    let wrong = [
        (
            "RAFTMQ_MQTT_MAX_QOSS",
            "1",
            "RAFTMQ_MQTT_MAX_QOSS: unknown variable; did you mean \"RAFTMQ_MQTT_MAX_QOS\"?",
        ),
        (
            "RAFTMQ_MQTT_SHARDS",
            "x",
            "RAFTMQ_MQTT_SHARDS: mqtt.shards: expected an integer, found \"x\"",
        ),
        (
            "RAFTMQ_MQTT_ALLOW_ANONYMOUS",
            "yes",
            "RAFTMQ_MQTT_ALLOW_ANONYMOUS: mqtt.allow_anonymous: expected true or false, found \"yes\"",
        ),
        (
            "RAFTMQ_CLUSTER_PEERS",
            "1@a",
            "RAFTMQ_CLUSTER_PEERS: cluster.peers: expected host:port with a name, an IPv4 address or an IPv6 address in brackets, found \"a\"",
        ),
    ];
    for (name, value, expected) in wrong {
        assert_eq!(refused("", &[(name, value)], &[]), [expected]);
    }
}

#[test]
fn an_unknown_variable_gets_a_useful_hint() {
    for (name, expected) in [
        ("RAFTMQ_MAX_QOS", "RAFTMQ_MQTT_MAX_QOS"),
        ("RAFTMQ_BEARER_TOKEN", "RAFTMQ_HTTP_BEARER_TOKEN"),
        ("RAFTMQ_LISTNER_TLS_ADDR", "RAFTMQ_LISTENER_TLS_ADDR"),
        ("RAFTMQ_LISTENER_TLS", "RAFTMQ_LISTENER_<NAME>_<SETTING>"),
        ("RAFTMQ_FOO", "give it another name"),
        ("RAFTMQ_VERSION", "give it another name"),
        ("RAFTMQ_HOME", "give it another name"),
        ("RAFTMQ_IMAGE", "give it another name"),
    ] {
        let lines = refused("", &[(name, "1")], &[]);
        assert!(lines[0].contains(expected), "{lines:?}");
    }
}

#[test]
fn letter_case_whitespace_and_windows_line_endings_do_not_matter() {
    let variables = [
        ("raftmq_mqtt_shards", "3\r"),
        ("RAFTMQ_MQTT_ADDR", " localhost:1 "),
        ("RAFTMQ_MQTT_MAX_QOS", "1"),
        ("raftmq_mqtt_max_qos", "0"),
        ("raftmq_home", "/opt"),
    ];
    let file = "\u{FEFF}[http]\r\naddr = \" 127.0.0.1:2 \"\r\nmax_row_limit = 7\r\n";
    let config = accepted(file, &variables, &[("node.id", " 4 ")]).config;
    assert_eq!((config.mqtt.shards, config.mqtt.max_qos), (3, 1));
    assert_eq!(config.mqtt.addr.to_string(), "127.0.0.1:1");
    assert_eq!(config.http.addr.to_string(), "127.0.0.1:2");
    assert_eq!((config.http.max_row_limit, config.node.id), (7, 4));
}

#[test]
fn a_variable_that_is_not_utf8_is_reported() {
    use std::os::unix::ffi::OsStringExt;
    let value = OsString::from_vec(vec![0xff]);
    let sources = Sources {
        environment: vec![("RAFTMQ_NODE_NAME".into(), value)],
        ..Sources::default()
    };
    let problems = load(&sources).expect_err("refused").to_string();
    assert!(
        problems.contains("RAFTMQ_NODE_NAME: node.name: the value is not UTF-8"),
        "{problems}"
    );
}

#[test]
fn empty_and_unrelated_variables_are_ignored() {
    let variables = [
        ("PATH", "/bin"),
        ("RAFTMQ_NODE_NAME", ""),
        ("RAFTMQ_SERVICE_HOST", "10.0.0.1"),
        ("RAFTMQ_SERVICE_PORT_MQTT", "1883"),
        ("RAFTMQ_PORT", "tcp://10.0.0.1:1883"),
        ("RAFTMQ_PORT_1883_TCP_ADDR", "10.0.0.1"),
        ("RAFTMQ_HEADLESS_PORT_1883_TCP", "tcp://10.0.0.1:1883"),
    ];
    assert_eq!(accepted("", &variables, &[]).config, Config::default());
}
