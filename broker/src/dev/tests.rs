//! Tests of plan validation and of the members' command lines. The cluster tests cover the processes.

use super::Plan;
use super::plan::tests::plan;
use crate::cli::{Job, Lifetime, parse};

#[test]
fn odd_clusters_up_to_five_are_planned_and_others_refused_with_the_reason() {
    for nodes in [1, 3, 5] {
        assert_eq!(plan(nodes).check(), Ok(()));
    }
    for (nodes, reason) in [
        (2, "loss of either"),
        (4, "than 3"),
        (0, "use 1"),
        (7, "slower"),
    ] {
        let refusal = plan(nodes).check().expect_err("refused");
        assert!(refusal.contains(reason), "{nodes}: {refusal}");
    }
}

#[test]
fn ports_that_overlap_or_do_not_exist_are_refused() {
    let overlapping = Plan {
        http_port: 1885,
        ..plan(3)
    };
    assert!(
        overlapping
            .check()
            .expect_err("refused")
            .contains("--mqtt-port")
    );
    for mqtt_port in [0, 65_534] {
        let beyond = Plan {
            mqtt_port,
            ..plan(3)
        };
        assert!(beyond.check().expect_err("refused").contains("65535"));
    }
}

#[test]
fn every_member_gets_its_own_ports_and_the_same_list() {
    for member in plan(3).members() {
        let line = plan(3).command_line(&member);
        let Ok(Job::Serve(serve)) = parse(line, Vec::new()) else {
            panic!("the command line of node {} is not understood", member.id);
        };
        let config = &serve.loaded.config;
        let offset = config.node.id as u16 - 1;
        assert_eq!(serve.lifetime, Lifetime::Parent);
        assert_eq!(config.mqtt.addr.port(), 1883 + offset);
        assert_eq!(config.http.addr.port(), 6060 + offset);
        assert_eq!(config.rpc.addr.port(), 5363 + offset);
        assert_eq!(config.node.data_dir, member.data_dir);
        assert_eq!(config.cluster.peers.len(), 3);
    }
}

#[test]
fn the_members_admit_anonymous_clients_unless_the_user_says_otherwise() {
    let of_member = |more: &[&str], variables: &[(&str, &str)]| {
        let line = ["raftmq", "dev", "--restart", "1"].iter().chain(more);
        let line = Vec::from_iter(line.map(std::ffi::OsString::from));
        let environment = variables
            .iter()
            .map(|(name, value)| (name.into(), value.into()));
        let Ok(Job::Serve(serve)) = parse(line, environment.collect()) else {
            panic!("the member does not start");
        };
        serve.loaded.config.mqtt.allow_anonymous
    };
    let flag = ["--set", "mqtt.allow_anonymous=false"];
    let variable = [("RAFTMQ_MQTT_ALLOW_ANONYMOUS", "false")];
    assert_eq!(of_member(&[], &[]), Some(true));
    assert_eq!(of_member(&flag, &[]), Some(false));
    assert_eq!(of_member(&[], &variable), Some(false));
}
