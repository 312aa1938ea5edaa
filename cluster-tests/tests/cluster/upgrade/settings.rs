//! Every setting of the last release is accepted with its value, in the file, in the environment and as a flag, and
//! its default is the same unless that was unsafe.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_cluster_tests::{Authority, run_program};

use super::reference::{all_still_there, last_release};

/// A way to give settings: its name, the arguments and the environment of the program.
type Way<'a> = (&'a str, &'a [&'a str], &'a [(&'a str, &'a str)]);

/// The unsafe defaults of the last release. The changelog has the line that keeps each.
const MADE_SAFE: [[&str; 3]; 4] = [
    ["mqtt", "max_packet_size", r#""1MiB""#],
    ["mqtt", "session_expiry_default", r#""2h""#],
    ["mqtt", "allow_anonymous", "true"],
    [
        "mqtt",
        "proxy_trusted",
        r#"["127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7"]"#,
    ],
];

#[tokio::test]
async fn every_setting_is_there_with_its_default() {
    let printed = run_program(&["config", "--print-default"], &[]).await;
    assert_eq!(printed.code, Some(0), "{printed:?}");
    // A default is a comment without a space; examples have one.
    let lines = printed.stdout.lines();
    let lines = lines.map(|line| line.trim_prefix('#'));
    let mut present = BTreeSet::new();
    for (key, value) in values(lines) {
        let (group, name) = key.split_once('.').expect("a group");
        let path = [group, name, &value].map(str::to_owned);
        present.extend((1..=3).map(|steps| path[..steps].to_vec()));
    }
    for [group, name, value] in MADE_SAFE {
        let is_changed = present.insert([group, name, value].map(str::to_owned).to_vec());
        assert!(is_changed, "{group}.{name} still has its unsafe default");
        present.insert(vec![group.to_owned(), name.to_owned()]);
    }
    all_still_there("defaults", &present);
}

#[tokio::test]
async fn every_setting_is_accepted_in_the_file_the_environment_and_as_a_flag() {
    let authority = Authority::new("settings");
    authority.sign("server", "localhost", &["localhost"], 1);
    authority.revoke(2);
    for folder in ["data", "plugins"] {
        std::fs::create_dir(authority.path(folder)).expect("a folder");
    }
    std::fs::write(authority.path("peers"), "1@localhost:5363\n").expect("a list of peers");
    for name in ["settings.toml", "other-settings.toml"] {
        let text = std::fs::read_to_string(last_release().join(name)).expect("the settings");
        let folder = authority.path("");
        let folder = folder.display().to_string();
        let text = text.replace("FOLDER", folder.trim_end_matches('/'));
        let given = values(text.lines());
        let file = authority.path("settings.toml").display().to_string();
        std::fs::write(&file, &text).expect("the file is written");

        let variables: Vec<_> = given
            .iter()
            .map(|(key, value)| {
                let variable = key.replace('.', "_").to_uppercase();
                (format!("RAFTMQ_{variable}"), plain(value))
            })
            .collect();
        let variables = variables.iter().map(|(name, value)| (&**name, &**value));
        let variables: Vec<(&str, &str)> = variables.collect();
        let flags = given
            .iter()
            .flat_map(|(key, value)| ["--set".to_owned(), format!("{key}={}", plain(value))]);
        let flags: Vec<String> = flags.collect();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();

        let ways: [Way<'_>; 3] = [
            ("file", &["-f", &file], &[]),
            ("environment", &[], &variables),
            ("flags", &flags, &[]),
        ];
        for (way, arguments, environment) in ways {
            let checked = run_program(&[&["check"][..], arguments].concat(), environment).await;
            let said = format!("{}{}", checked.stdout, checked.stderr);
            assert_eq!(checked.code, Some(0), "{way}: {said}");
            let printed = run_program(&[&["config"][..], arguments].concat(), environment).await;
            let in_force = values(printed.stdout.lines());
            let differs = |(key, value): (&String, &String)| {
                let found = in_force.get(key);
                let is_hidden = found.is_some_and(|found| found.contains("(hidden)"));
                let line = format!("{key} = {value} becomes {found:?}");
                (found != Some(value) && !is_hidden).then_some(line)
            };
            let wrong: Vec<_> = given.iter().filter_map(differs).collect();
            assert!(wrong.is_empty(), "{way}:\n{}", wrong.join("\n"));
        }
    }
}

/// The literal values of a configuration by `group.name`, without trailing text.
fn values<'a>(lines: impl Iterator<Item = &'a str>) -> BTreeMap<String, String> {
    let mut group = String::new();
    let mut values = BTreeMap::new();
    for line in lines {
        if let Some(name) = line.strip_prefix('[') {
            group = name.trim_end_matches(']').to_owned();
        } else if let Some((name, value)) = line.split_once(" = ")
            && name
                .chars()
                .all(|char| char.is_ascii_alphanumeric() || char == '_')
        {
            let value = value.split("  # ").next().unwrap_or(value);
            values.insert(format!("{group}.{name}"), value.to_owned());
        }
    }
    values
}

/// A value of the file as the environment and flags take it: without quotes, and a list with commas.
fn plain(value: &str) -> String {
    let value = value.trim_start_matches('[').trim_end_matches(']');
    let parts = value.split(", ").map(|part| part.trim_matches('"'));
    parts.collect::<Vec<_>>().join(",")
}
