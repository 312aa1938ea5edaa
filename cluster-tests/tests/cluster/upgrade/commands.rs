//! Every command, argument and flag of the last release still exists.

use std::collections::BTreeSet;

use raftmq_cluster_tests::run_program;

use super::reference::{all_still_there, with_beginnings};

/// A long help has each description in lines of its own, which begin with this.
const DESCRIPTION_INDENT: &str = "          ";

#[tokio::test]
async fn every_command_and_flag_is_there() {
    let mut found = Vec::new();
    let mut commands = vec![Vec::new()];
    while let Some(command) = commands.pop() {
        let help = help(&command).await;
        let own = ["raftmq".to_owned()].into_iter().chain(command.clone());
        let own: Vec<String> = own.collect();
        found.push(own.clone());
        let mut section = "";
        for line in help.lines() {
            if line.is_empty() || line.starts_with(DESCRIPTION_INDENT) {
                continue;
            }
            if !line.starts_with(' ') {
                section = line;
                continue;
            }
            let Some(word) = line.split_whitespace().next() else {
                continue;
            };
            match section {
                _ if section.starts_with("Commands") && word != "help" => {
                    commands.push([&command[..], &[word.to_owned()]].concat());
                }
                _ if section == "Arguments:" || section.starts_with("Options") => {
                    let choices = choices(line);
                    for name in names(line) {
                        let path = [&own[..], &[name]].concat();
                        found.push(path.clone());
                        let with =
                            |choice: &String| [&path[..], std::slice::from_ref(choice)].concat();
                        found.extend(choices.iter().map(with));
                    }
                }
                _ => {}
            }
        }
    }
    assert!(found.len() > 1, "the help names no command");
    let found: BTreeSet<_> = with_beginnings(found);
    all_still_there("commands", &found);
}

async fn help(command: &[String]) -> String {
    let arguments = command.iter().map(String::as_str).chain(["--help"]);
    // Long lines would be wrapped, and look like names.
    let width = [("COLUMNS", "1000")];
    let ran = run_program(&arguments.collect::<Vec<_>>(), &width).await;
    assert_eq!(ran.code, Some(0), "{command:?}: {}", ran.stderr);
    ran.stdout
}

/// `-f, --file <FILE>  Text`: both names, each with its value.
fn names(line: &str) -> Vec<String> {
    let declared = line.trim_start().split("  ").next().unwrap_or_default();
    let is_flag = declared.starts_with('-');
    let value = declared.split_once(" <").map(|_| " <>").unwrap_or_default();
    match is_flag {
        true => {
            let flags = declared
                .split([' ', ','])
                .filter(|word| word.starts_with('-'));
            flags.map(|flag| format!("{flag}{value}")).collect()
        }
        // An argument that has become optional or repeatable can still be given.
        false => {
            let required = declared.replace('[', "<").replace(']', ">");
            let single = required.trim_end_matches('.').to_owned();
            vec![declared.to_owned(), required, single]
        }
    }
}

fn choices(line: &str) -> Vec<String> {
    let listed = line.split_once("[possible values: ");
    let listed = listed.and_then(|(_, rest)| rest.split_once(']'));
    // Or as the name of the value: `--connected <true|false>`.
    let named = line
        .split_once('<')
        .and_then(|(_, rest)| rest.split_once('>'));
    let named = named.filter(|(values, _)| values.contains('|'));
    listed.or(named).map_or(Vec::new(), |(values, _)| {
        let values = values.split([',', '|']).map(str::trim);
        values.map(str::to_owned).collect()
    })
}
