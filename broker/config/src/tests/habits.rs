//! Users of mosquitto and EMQX are told where their settings go.

use super::*;

#[test]
fn a_name_of_another_broker_points_to_its_counterpart() {
    for (file, advice) in [
        (
            "[mqtt]\nmax_mqueue_len = 5",
            "write max_queued_messages under [mqtt]",
        ),
        ("[mqtt]\nport = 1883", "addr = \"0.0.0.0:1883\""),
        ("[mqtt]\npassword_file = 'p'", "rmqtt-auth-file.toml"),
        ("acl_file = 'a'", "rmqtt-acl.toml"),
        ("[authorization]\nno_match = 'deny'", "rmqtt-acl.toml"),
        (
            "[listener.a]\naddr = '127.0.0.1:1'\ncertfile = 'c'",
            "write tls_certificate",
        ),
        (
            "[mqtt]\nmount_point = 'a/'",
            "it belongs under [listener.<name>]",
        ),
        (
            "[listener.tls]\naddr = '127.0.0.1:1'\ntls_key = 'k'",
            "transport = \"tls\"",
        ),
    ] {
        let report = refused(file, &[], &[]);
        assert!(
            report.iter().any(|line| line.contains(advice)),
            "{file}: {report:?}"
        );
    }
    let by_flag = refused("", &[], &[("mqtt.max_mqueue_len", "5")]);
    assert!(by_flag[0].contains("max_queued_messages"), "{by_flag:?}");
    let by_variable = refused("", &[("RAFTMQ_MQTT_MAX_MQUEUE_LEN", "5")], &[]);
    assert!(
        by_variable[0].contains("max_queued_messages"),
        "{by_variable:?}"
    );
}

#[test]
fn a_file_of_another_broker_gets_one_message() {
    for (file, advice) in [
        (
            "# mine\r\nlistener 1883\r\nallow_anonymous true\r\n",
            "raftmq convert",
        ),
        ("node {\n  name = \"emqx@127.0.0.1\"\n}\n", "from-emqx.md"),
        (
            "task.exec_workers = 4\nlistener.tcp.outer.addr = '0.0.0.0:1883'",
            "a file of RMQTT",
        ),
    ] {
        let report = refused(file, &[], &[]);
        assert!(
            report.len() == 1 && report[0].contains(advice),
            "{report:?}"
        );
    }
    let own = refused("[mqtt]\nmax_qos 1\n", &[], &[]);
    assert!(own[0].contains("max_qos = VALUE"), "{own:?}");
}
