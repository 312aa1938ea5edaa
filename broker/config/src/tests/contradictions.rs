//! Settings that are valid alone but contradict each other.

use super::{accepted, given, refused};

#[test]
fn settings_that_contradict_each_other_are_refused() {
    let three = "1@a:1,2@b:1,3@c:1";
    let cases: &[(&[(&str, &str)], &str)] = &[
        (
            &[("cluster.peers", three)],
            "--set cluster.peers: node.id: must be given",
        ),
        (
            &[("node.id", "4"), ("cluster.peers", three)],
            "--set node.id: node.id: 4 is not among the members of cluster.peers (1, 2, 3)",
        ),
        (
            &[
                ("node.id", "1"),
                ("cluster.peers", three),
                ("rpc.addr", "127.0.0.1:1"),
            ],
            "--set rpc.addr: rpc.addr: 127.0.0.1:1 is only reachable on this machine",
        ),
        (
            &[("http.tls_certificate", "c.pem")],
            "--set http.tls_certificate: http.tls_certificate: needs http.tls_key, too",
        ),
        (
            &[("http.tls_key", "k.pem")],
            "--set http.tls_key: http.tls_key: needs http.tls_certificate, too",
        ),
        (
            &[("mqtt.addr", "127.0.0.1:6060")],
            "--set mqtt.addr: http.addr: 0.0.0.0:6060 is already taken by mqtt.addr (127.0.0.1:6060)",
        ),
        (
            &[("cluster.heartbeat", "200ms")],
            "--set cluster.heartbeat: cluster.election_min: 300ms must be at least 3 heartbeats (600ms",
        ),
        (
            &[("cluster.lease", "200ms")],
            "--set cluster.lease: cluster.lease: 200ms must be at least cluster.election_max and a heartbeat (700ms)",
        ),
        (
            &[("cluster.election_max", "300ms")],
            "--set cluster.election_max: cluster.election_max: 300ms must be greater",
        ),
        (
            &[
                ("mqtt.out_buffer", "1MiB"),
                ("mqtt.max_packet_size", "2MiB"),
            ],
            "--set mqtt.out_buffer: mqtt.out_buffer: 1MiB cannot hold a packet of mqtt.max_packet_size (2MiB)",
        ),
        (
            &[
                ("mqtt.max_packet_size", "1MiB"),
                ("cluster.link_window", "64KiB"),
            ],
            "--set mqtt.max_packet_size: cluster.link_window: 64KiB cannot hold",
        ),
        (
            &[
                ("mqtt.session_expiry_default", "2h"),
                ("mqtt.max_session_expiry", "1h"),
            ],
            "--set mqtt.session_expiry_default: mqtt.session_expiry_default: 7200s is more than",
        ),
    ];
    for (flags, expected) in cases {
        let lines = refused("", &[], flags);
        assert_eq!(lines.len(), 1, "{lines:#?}");
        assert!(lines[0].starts_with(expected), "{}", lines[0]);
    }
}

/// Files written for the timing of earlier versions must stay valid.
#[test]
fn a_lease_that_is_not_given_outlasts_an_election() {
    let lease = |flags: &[_]| accepted("", &[], flags).config.cluster.lease.as_millis();
    assert_eq!(lease(&[]), 800);
    assert_eq!(lease(&[("cluster.election_max", "750ms")]), 950);
    let slower = [
        ("cluster.heartbeat", "150ms"),
        ("cluster.election_min", "500ms"),
    ];
    assert_eq!(lease(&slower), 900);
    let given = [
        ("cluster.election_max", "750ms"),
        ("cluster.lease", "1500ms"),
    ];
    assert_eq!(lease(&given), 1_500);
}

#[test]
fn a_node_that_joins_may_name_any_number_of_members() {
    for peers in ["1@a:1,4@d:1", "1@a:1,2@b:1,3@c:1,4@d:1"] {
        accepted(
            "",
            &[],
            &[
                ("node.id", "4"),
                ("cluster.peers", peers),
                ("cluster.join", "true"),
            ],
        );
    }
}

#[test]
fn a_value_that_cannot_be_read_is_not_also_a_contradiction() {
    let lines = refused(
        "",
        &[],
        &[("node.id", "x"), ("cluster.peers", "1@a:1,2@b:1,3@c:1")],
    );
    assert_eq!(
        lines,
        ["--set node.id: node.id: expected an integer, found \"x\""]
    );
}

#[test]
fn two_listeners_may_share_a_port_on_different_addresses_and_port_zero() {
    accepted(
        "",
        &[],
        &[("mqtt.addr", "127.0.0.1:7"), ("http.addr", "127.0.0.2:7")],
    );
    accepted(
        "",
        &[],
        &[("mqtt.addr", "127.0.0.1:0"), ("http.addr", "127.0.0.1:0")],
    );
}

#[test]
fn a_hold_below_the_oldest_protocol_stops_a_node_but_not_ctl() {
    const HOLD: &str = "RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION";
    accepted("", &[(HOLD, "18")], &[]);
    for held in ["17", "3"] {
        let problems = refused("", &[(HOLD, held)], &[]);
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].contains("1ad730dd"), "{problems:?}");
        crate::read(&given("", &[(HOLD, held)], &[]).sources).expect("the settings for ctl");
    }
}
