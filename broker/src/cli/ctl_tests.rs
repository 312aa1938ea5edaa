//! Tests of the argument parsing of `raftmq ctl`.

use std::assert_matches;
use std::ffi::OsString;

use super::{Job, Refusal, parse};
use raftmq_tools::ctl::{Command, Format, Plan};

fn plan(arguments: &str, environment: &[(&str, &str)]) -> Result<Plan, Refusal> {
    let words = ["raftmq", "ctl"]
        .into_iter()
        .chain(arguments.split_whitespace());
    let variables = environment.iter().map(|(n, v)| ((*n).into(), (*v).into()));
    match parse(words.map(OsString::from), variables.collect())? {
        Job::Control(plan) => Ok(*plan),
        other => panic!("{other:?}"),
    }
}

fn command(arguments: &str) -> Command {
    plan(arguments, &[]).expect(arguments).command
}

#[test]
fn the_url_comes_from_the_flag_then_the_variable_then_the_default() {
    let url = |arguments: &str, environment: &[(&str, &str)]| {
        plan(arguments, environment).expect("a plan").clients[0]
            .url()
            .to_owned()
    };
    let variable = [("RAFTMQ_URL", "http://b:1"), ("RAFTMQ_TOKEN", "t")];
    assert_eq!(url("nodes --url http://a:1", &variable), "http://a:1");
    assert_eq!(url("--url http://a:1 nodes", &variable), "http://a:1");
    assert_eq!(url("nodes", &variable), "http://b:1");
    assert_eq!(url("nodes", &[("RAFTMQ_URL", "")]), "http://127.0.0.1:6060");
}

#[test]
fn without_a_url_the_settings_of_the_own_node_count_also_beside_a_wrong_one() {
    let environment = [
        ("RAFTMQ_HTTP_ADDR", "[::]:7070"),
        ("RAFTMQ_HTTP_BEARER_TOKEN", "t"),
        ("RAFTMQ_MQTT_MAX_QOSS", "1"),
    ];
    for environment in [&environment[..2], &environment[..]] {
        let own = plan("nodes", environment)
            .expect("a plan")
            .clients
            .remove(0);
        assert_eq!((own.url(), own.has_token()), ("http://[::1]:7070", true));
        let other = plan("--url b nodes", environment).expect("a plan");
        assert!(!other.clients[0].has_token());
    }
}

#[test]
fn a_node_ignores_the_variables_of_ctl() {
    let variables = [
        ("RAFTMQ_URL", "http://b:1"),
        ("RAFTMQ_TOKEN", "t"),
        ("RAFTMQ_CA", "ca.pem"),
    ];
    let variables = variables.map(|(name, value)| (name.into(), value.into()));
    let line = ["raftmq", "check"].map(OsString::from);
    assert!(parse(line, variables.to_vec()).is_ok());
}

#[test]
fn the_json_flag_is_accepted_before_and_after_the_command() {
    for arguments in ["--json nodes", "nodes --json"] {
        assert_eq!(plan(arguments, &[]).expect("a plan").format, Format::Json);
    }
}

#[test]
fn a_start_in_the_past_is_not_taken_for_an_option() {
    for (apart, joined) in [
        (
            "stream read s --from -2h --until -1h",
            "stream read s --from=-2h --until=-1h",
        ),
        (
            "stream seek s --group g --to -2h",
            "stream seek s --group g --to=-2h",
        ),
    ] {
        assert_eq!(command(apart), command(joined));
    }
}

#[test]
fn wrong_usage_is_refused() {
    for arguments in [
        "",
        "explode",
        "kick",
        "join 4",
        "remove",
        "publish a hi --qos 3",
        "top --interval 0",
        "clients --limit 1 --all",
        "clients --connected maybe",
        "stream add s",
        "stream add s --topic a/#/b",
        "stream add s --topic a --max-age 7",
        "stream change s",
        "stream read s --from yesterday",
        "stream read s --follow --until 5",
        "stream seek s --to earliest",
        "stream forget s --group g --client c",
    ] {
        let refused = plan(arguments, &[]);
        assert_matches!(refused, Err(Refusal::CommandLine(_)), "{arguments}");
    }
    for arguments in [
        "nodes --url ftp://a",
        "nodes --url https://a --ca /nowhere/ca.pem",
        "nodes --ca /nowhere/ca.pem",
    ] {
        let refused = plan(arguments, &[]);
        assert_matches!(refused, Err(Refusal::Usage(_)), "{arguments}");
    }
    let variable = [("RAFTMQ_CA", "/nowhere/ca.pem")];
    assert!(plan("nodes", &variable).is_ok());
    assert!(plan("nodes --url https://a", &variable).is_err());
}

#[test]
fn a_node_is_named_as_people_type_it() {
    let expected = command("undrain 3");
    assert_ne!(command("undrain 2"), expected);
    for arguments in [
        "undrain node 3",
        "undrain NODE 3",
        "undrain node3",
        "undrain 3@mq3:5363",
    ] {
        assert_eq!(command(arguments), expected, "{arguments}");
    }
    let words = ["raftmq", "ctl", "undrain", "node 3 "].map(OsString::from);
    let Ok(Job::Control(plan)) = parse(words, Vec::new()) else {
        panic!("node 3 and a blank");
    };
    assert_eq!(plan.command, expected);
    assert_eq!(command("join node 4 n4"), command("join 4 n4:5363"));
}

#[test]
fn a_short_address_is_completed() {
    let plan = plan("nodes --url node1", &[("RAFTMQ_CA", "/nowhere/ca.pem")]);
    assert_eq!(plan.expect("a plan").clients[0].url(), "http://node1:6060");
}

/// A new user sees the command's own options first.
#[test]
fn the_help_separates_the_options_of_a_command_from_the_common_ones() {
    let Err(Refusal::CommandLine(help)) = plan("clients --help", &[]) else {
        panic!("no help");
    };
    let help = help.to_string();
    let (own, common) = help
        .split_once("Options of all 'raftmq ctl' commands")
        .expect("a heading of its own");
    for (option, is_common) in [("--like", false), ("--url", true), ("--json", true)] {
        assert_eq!(common.contains(option), is_common, "{option}: {help}");
        assert_eq!(own.contains(option), !is_common, "{option}: {help}");
    }
}
