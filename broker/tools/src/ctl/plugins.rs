//! `plugins` lists the plugins of all nodes; `plugin` loads, unloads and reloads one, and shows its settings.

use super::{
    Failure, Format,
    confirmation::{self, AllowLoss},
    encoding::{query, segment},
    missing_nodes::reason,
    output::{Page, cells, generic, json_line, nodes, print, table::Table, terminal},
    plan::node,
    request::{Server, Verb, array, json, typed},
};
use raftmq_api_types::{MissingPlugins, NodePlugins, Plugin, Row};
use raftmq_mqtt::text::shell_word;
use serde_json::{Value, json as object};
use std::collections::BTreeMap;

#[derive(Debug, PartialEq, clap::Subcommand)]
pub enum PluginCommand {
    /// Activate a plugin. It stays active after a restart
    Load(PluginArgs),
    /// Deactivate a plugin. It stays inactive after a restart
    Unload(PluginArgs),
    /// Read the configuration file of a plugin again
    Reload {
        #[command(flatten)]
        plugin: PluginArgs,
        #[command(flatten)]
        loss: AllowLoss,
    },
    /// Print the settings of a plugin that are in effect, without secrets
    Config(PluginArgs),
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct PluginArgs {
    /// Name of the plugin; 'raftmq ctl plugins' lists all
    name: String,
    /// Only on this node, not on all
    #[arg(long, value_name = "NODE", value_parser = node)]
    node: Option<u64>,
}

type NodeRow<'a> = Row<NodePlugins<'a>, MissingPlugins>;

fn id_of(row: &NodeRow<'_>) -> u64 {
    match row {
        Row::Answer(answer) => answer.node,
        Row::Missing(missing) => missing.node,
    }
}

pub async fn list(server: &Server) -> Result<(), Failure> {
    let nodes = array(server.get("/plugins").await?)?;
    let columns = terminal::columns().unwrap_or(usize::MAX);
    server.show_rows(&nodes, |nodes| table(nodes, columns))
}

/// A row for each plugin, which says on which nodes it is loaded.
fn table(rows: &[NodePlugins<'_>], columns: usize) -> String {
    let mut plugins: BTreeMap<String, (Vec<u64>, &Plugin<'_>)> = BTreeMap::new();
    for node in rows {
        for plugin in &node.plugins {
            let known = plugins.entry(plugin.name.clone());
            let (loaded, _) = known.or_insert_with(|| (Vec::new(), plugin));
            if plugin.active {
                loaded.push(node.node);
            }
        }
    }
    let mut table = Table::new(["name", "loaded", "version", "description"]).within(columns);
    for (name, (loaded, plugin)) in plugins {
        let loaded = match loaded.len() {
            0 => "no".to_owned(),
            all if all == rows.len() => "yes".to_owned(),
            _ => format!("on {}", nodes(&loaded)),
        };
        table.row(cells![name, loaded, plugin.version, plugin.descr,]);
    }
    table.render()
}

/// The outcome of a plugin command on one node.
struct Outcome {
    node: u64,
    result: Result<Value, String>,
}

/// Runs a plugin command on one node or on all, and prints a line for each node.
///
/// # Errors
/// The command is invalid, or it failed on at least one node.
pub async fn order(server: &Server, command: &PluginCommand) -> Result<(), Failure> {
    use PluginCommand::{Config, Load, Reload, Unload};
    let (Load(order) | Unload(order) | Reload { plugin: order, .. } | Config(order)) = command;
    let answer = json(&server.ask(Verb::Get, "/plugins").await?)?;
    let rows = chosen(typed(&answer)?, order.node)?;
    let name = known_name(&rows, &order.name)?;
    let mut outcomes = Vec::new();
    for row in &rows {
        let node = id_of(row);
        let result = match row {
            Row::Missing(it) => Err(format!("the node does not answer: {}", reason(&it.error))),
            Row::Answer(_) => {
                let done = carry_out(server, command, node, &name).await;
                done.map_err(|failure| failure.to_string())
            }
        };
        outcomes.push(Outcome { node, result });
    }
    print(&match server.format() {
        Format::Json => json_line(&shown_json(&outcomes)),
        Format::Text => shown_text(&outcomes, Page::of_terminal()),
    })?;
    let failed = outcomes.iter().filter(|outcome| outcome.result.is_err());
    let failed: Vec<_> = failed.map(|outcome| outcome.node).collect();
    match failed.is_empty() {
        true => Ok(()),
        false => Err(Failure::Refused(format!("failed on {}", nodes(&failed)))),
    }
}

fn chosen(rows: Vec<NodeRow<'_>>, node: Option<u64>) -> Result<Vec<NodeRow<'_>>, Failure> {
    let Some(id) = node else {
        return Ok(rows);
    };
    let ids: Vec<_> = rows.iter().map(id_of).collect();
    let rows: Vec<_> = rows.into_iter().filter(|row| id_of(row) == id).collect();
    match rows.is_empty() {
        false => Ok(rows),
        true => {
            let known = nodes(&ids);
            Err(Failure::refused(&format!(
                "There is no node {id}; the cluster has {known}."
            )))
        }
    }
}

/// The full name. `auth-file` stands for `rmqtt-auth-file`.
fn known_name(rows: &[NodeRow<'_>], asked: &str) -> Result<String, Failure> {
    let plugins = rows
        .iter()
        .filter_map(Row::answer)
        .flat_map(|it| &it.plugins);
    let names = Vec::from_iter(plugins.map(|plugin| &*plugin.name));
    let asked = asked.trim();
    let full = ["", "rmqtt-", "raftmq-"].map(|prefix| format!("{prefix}{asked}"));
    if let Some(name) = full.iter().find(|name| names.contains(&name.as_str())) {
        return Ok(name.clone());
    }
    if names.is_empty() {
        // No node has listed its plugins. Go on, so that the nodes' own errors are reported.
        return Ok(asked.to_owned());
    }
    let likeness = |name: &&&str| (strsim::jaro_winkler(name, &full[1]) * 1_000.0) as u32;
    let nearest = names.iter().max_by_key(likeness).copied();
    let nearest = nearest.unwrap_or_default();
    Err(Failure::refused(&format!(
        "There is no plugin '{asked}'. Did you mean {nearest}? 'raftmq ctl plugins' lists all."
    )))
}

async fn carry_out(
    server: &Server,
    action: &PluginCommand,
    node: u64,
    name: &str,
) -> Result<Value, Failure> {
    let (verb, path) = match action {
        PluginCommand::Load(_) => (Verb::Put, "load".to_owned()),
        PluginCommand::Unload(_) => (Verb::Put, "unload".to_owned()),
        PluginCommand::Reload { loss, .. } => {
            let parameters = query(confirmation::parameter(loss.consent()));
            (Verb::Put, format!("config/reload{parameters}"))
        }
        PluginCommand::Config(_) => (Verb::Get, "config".to_owned()),
    };
    let path = format!("/plugins/{node}/{}/{path}", segment(name));
    let reply = server.ask(verb, &path).await?;
    Ok(match action {
        PluginCommand::Load(_) => "loaded".into(),
        PluginCommand::Reload { .. } if reply.body.starts_with(b"inactive") => format!(
            "is inactive, so its file has no effect. To activate it: raftmq ctl plugin load {name}",
            name = shell_word(&name)
        )
        .into(),
        PluginCommand::Reload { .. } => "reloaded".into(),
        PluginCommand::Unload(_) if json(&reply)? == false => "was not loaded".into(),
        PluginCommand::Unload(_) => "unloaded".into(),
        PluginCommand::Config(_) => json(&reply)?,
    })
}

fn shown_json(outcomes: &[Outcome]) -> Value {
    let row = |outcome: &Outcome| match &outcome.result {
        Ok(result) => object!({"node": outcome.node, "result": result}),
        Err(error) => object!({"node": outcome.node, "error": error}),
    };
    outcomes.iter().map(row).collect()
}

/// One line per node. Identical settings of several nodes are shown once.
fn shown_text(outcomes: &[Outcome], page: Page) -> String {
    let mut settings: Vec<(&Value, Vec<u64>)> = Vec::new();
    let mut text = String::new();
    for Outcome { node, result } in outcomes {
        let lead = format!("node {node}  ");
        match result {
            Ok(Value::String(done)) => text += &page.paragraph(&lead, done),
            Err(error) => text += &page.paragraph(&lead, &format!("failed: {error}")),
            Ok(value) => match settings.iter_mut().find(|(known, _)| *known == value) {
                Some((_, nodes)) => nodes.push(*node),
                None => settings.push((value, vec![*node])),
            },
        }
    }
    for (value, ids) in settings {
        if !text.is_empty() {
            text.push('\n');
        }
        text += &format!("{}:\n{}", nodes(&ids), generic::render(value));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;

    fn rows() -> Value {
        let plugin = |name: &str, active: bool| object!({"name": name, "version": "1", "active": active, "descr": "Does it"});
        Value::from([
            object!({"node": 1, "plugins": [plugin("rmqtt-acl", true), plugin("rmqtt-auth-file", true)]}),
            object!({"node": 2, "plugins": [plugin("rmqtt-acl", true), plugin("rmqtt-auth-file", false)]}),
        ])
    }

    #[test]
    fn a_plugin_is_one_row_with_the_nodes_that_have_it_loaded() {
        let expected = "\
NAME             LOADED     VERSION  DESCRIPTION
rmqtt-acl        yes              1  Does it
rmqtt-auth-file  on node 1        1  Does it
";
        assert_eq!(table(&sample::<Vec<_>>(&rows()), 80), expected);
    }

    #[test]
    fn names_are_accepted_without_their_prefix_and_typos_get_a_hint() {
        let name = |asked: &str| {
            known_name(&sample::<Vec<_>>(&rows()), asked).map_err(|failure| failure.to_string())
        };
        assert_eq!(name("rmqtt-acl").as_deref(), Ok("rmqtt-acl"));
        assert_eq!(name("auth-file ").as_deref(), Ok("rmqtt-auth-file"));
        let error = name("auth-fiel").expect_err("a mistake");
        assert!(error.contains("Did you mean rmqtt-auth-file?"), "{error}");
    }

    #[test]
    fn an_unknown_node_is_refused_with_the_list_of_nodes() {
        let rows = rows();
        assert_eq!(
            chosen(sample(&rows), Some(2)).map(|rows| rows.len()).ok(),
            Some(1)
        );
        let error = chosen(sample(&rows), Some(9)).expect_err("no such node");
        assert!(error.to_string().contains("nodes 1 and 2"), "{error}");
    }

    #[test]
    fn each_node_has_a_line_and_equal_settings_are_shown_once() {
        let outcome = |node: u64, result: Result<Value, &str>| Outcome {
            node,
            result: result.map_err(str::to_owned),
        };
        let outcomes = [outcome(1, Ok("loaded".into())), outcome(2, Err("gone"))];
        let text = shown_text(&outcomes, Page::plain(80));
        assert_eq!(text, "node 1  loaded\nnode 2  failed: gone\n");
        let settings = object!({"limit": 5});
        let outcomes = [1, 2].map(|node| outcome(node, Ok(settings.clone())));
        let text = shown_text(&outcomes, Page::plain(80));
        assert_eq!(text, "nodes 1 and 2:\nNAME   VALUE\nlimit      5\n");
    }
}
