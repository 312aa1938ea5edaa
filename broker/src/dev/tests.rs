//! Tests of plan validation and of the members' command lines. The cluster tests cover the processes.

use std::collections::BTreeSet;
use std::ffi::OsString;

use raftmq_config::Config;

use super::Plan;
use crate::cli::{Job, Lifetime, parse};

/// The plan of `raftmq dev` with these options, or the refusal.
pub(super) fn plan(options: &str) -> Result<Plan, String> {
    let line = ["raftmq", "dev"].into_iter();
    let line = line.chain(options.split_whitespace()).map(OsString::from);
    match parse(Vec::from_iter(line), Vec::new()) {
        Ok(Job::Develop(plan)) => Ok(plan),
        Ok(job) => panic!("{job:?}"),
        Err(refusal) => Err(format!("{refusal:?}")),
    }
}

/// The settings that the members get from their command lines.
fn configs(plan: &Plan) -> Vec<Config> {
    let config = |member| {
        let Ok(Job::Serve(serve)) = parse(plan.command_line(member), Vec::new()) else {
            panic!("the command line of {member:?} is not understood");
        };
        assert_eq!(serve.lifetime, Lifetime::Parent);
        serve.loaded.config
    };
    plan.members().iter().map(config).collect()
}

#[test]
fn odd_clusters_up_to_five_are_planned_and_others_refused_with_the_reason() {
    for nodes in [1, 3, 5] {
        let plan = plan(&format!("--nodes {nodes}")).expect("a plan");
        assert_eq!(plan.members().len(), nodes);
    }
    for (nodes, reason) in [
        (2, "loss of either"),
        (4, "than 3"),
        (0, "use 1"),
        (7, "slower"),
    ] {
        let refusal = plan(&format!("--nodes {nodes}")).expect_err("refused");
        assert!(refusal.contains(reason), "{nodes}: {refusal}");
    }
}

#[test]
fn ports_that_overlap_or_do_not_exist_are_refused() {
    for (options, reason) in [
        ("--http-port 1885", "--mqtt-port"),
        ("--mqtt-port 65534", "65535"),
        ("--set listener.a.addr=127.0.0.1:65535", "listener.a"),
        ("--set listener.a.addr=127.0.0.1:1884", "1884"),
    ] {
        let refusal = plan(options).expect_err("refused");
        assert!(refusal.contains(reason), "{options}: {refusal}");
    }
}

#[test]
fn every_member_gets_its_own_ports_and_the_same_list() {
    let plan = plan("").expect("a plan");
    for (config, member) in configs(&plan).iter().zip(plan.members()) {
        let offset = config.node.id as u16 - 1;
        assert_eq!(config.mqtt.addr.port(), 1883 + offset);
        assert_eq!(config.http.addr.port(), 6060 + offset);
        assert_eq!(config.rpc.addr.port(), 5363 + offset);
        assert_eq!(config.node.data_dir, member.data_dir);
        assert_eq!(config.cluster.peers.len(), 3);
    }
}

#[test]
fn every_member_gets_its_own_place_for_an_added_listener() {
    let options = "--set listener.a.addr=127.0.0.1:8083 --set listener.b.addr=127.0.0.1:8084 \
                   --set listener.c.transport=unix --set listener.c.socket=/run/mqtt.sock";
    let configs = configs(&plan(options).expect("a plan"));
    let ports = |name: &str| {
        let addresses = configs.iter().filter_map(|it| it.listeners[name].addr);
        Vec::from_iter(addresses.map(|address| address.port()))
    };
    assert_eq!(ports("a"), [8083, 8085, 8086]);
    assert_eq!(ports("b"), [8084, 8087, 8088]);
    let socket = |node: usize| configs[node].listeners["c"].socket.clone();
    assert_eq!(socket(0), Some("/run/mqtt.sock".into()));
    assert_eq!(socket(2), Some("/run/mqtt.sock.3".into()));
}

#[test]
fn the_system_chooses_for_port_0_and_a_later_start_keeps_its_choice() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = format!(
        "--data-dir {} --mqtt-port 0 --http-port 0 --rpc-port 0 --set listener.a.addr=127.0.0.1:0",
        folder.path().display()
    );
    let first = plan(&options).expect("a plan");
    let mut ports = BTreeSet::from([0]);
    for config in configs(&first) {
        let added = config.listeners["a"].addr.expect("an address");
        let addresses = [config.mqtt.addr, config.http.addr, config.rpc.addr, added];
        ports.extend(addresses.map(|address| address.port()));
    }
    assert_eq!(ports.len(), 1 + 3 * 4);
    first.ports.write(folder.path()).expect("a file");
    assert_eq!(plan(&options), Ok(first));
}

#[test]
fn the_members_admit_anonymous_clients_unless_the_user_says_otherwise() {
    let of_member = |more: &[&str], variables: &[(&str, &str)]| {
        let line = ["raftmq", "dev", "--restart", "1"].iter().chain(more);
        let line = Vec::from_iter(line.map(OsString::from));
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
