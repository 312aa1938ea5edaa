//! `group`: sets of roles that users share.

use super::{Listing, One, Removal, changes, facts, given, linked, links, path};
use crate::ctl::{
    Failure,
    output::{cells, name, table::Table},
    request::{Server, json},
};
use clap::{Args, Subcommand};
use raftmq_api_types::GroupRow;
use serde_json::json as object;

const GROUPS: &str = "/accounts/groups";

/// The commands for groups.
#[derive(Debug, PartialEq, Subcommand)]
pub enum GroupCommand {
    /// Add a group
    #[command(after_help = "Users join it with: raftmq ctl user set NAME --group GROUP")]
    Add(Add),
    /// List the groups
    List(Listing),
    /// Show a group
    Show(One),
    /// Change the roles of a group
    Set(Set),
    /// Remove groups. Their members remain users
    #[command(alias = "delete")]
    Remove(Removal),
}

/// A new group.
#[derive(Debug, PartialEq, Args)]
pub struct Add {
    /// Name of the group
    name: String,
    /// A role of the members; can be repeated. ROLE=PRIORITY puts it before roles with a lower number
    #[arg(long)]
    role: Vec<String>,
    /// Free text
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

/// Changes of a group.
#[derive(Debug, PartialEq, Args)]
pub struct Set {
    /// Name of the group
    name: String,
    /// Add a role, as ROLE or ROLE=PRIORITY; can be repeated
    #[arg(long, visible_alias = "role", value_name = "ROLE")]
    add_role: Vec<String>,
    /// Take a role away; can be repeated
    #[arg(long, value_name = "ROLE")]
    remove_role: Vec<String>,
    /// Free text
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

pub async fn perform(server: &Server, command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::Add(add) => {
            let body = given(object!({
                "name": add.name,
                "roles": linked(&add.role),
                "text_description": add.description,
            }));
            let group = json(&server.post(GROUPS, &body).await?)?;
            server.show(&group, |_| format!("Added group {}.\n", name(&add.name)))
        }
        GroupCommand::List(listing) => {
            server.show_rows(&listing.rows(server, GROUPS, Vec::new()).await?, table)
        }
        GroupCommand::Show(one) => {
            server.show_as(&server.get(&path("group", &one.name)).await?, details)
        }
        GroupCommand::Set(set) => {
            let body = changes(object!({
                "add_roles": linked(&set.add_role),
                "remove_roles": set.remove_role,
                "text_description": set.description,
            }))?;
            let group = json(&server.patch(&path("group", &set.name), &body).await?)?;
            server.show(&group, |_| format!("Changed group {}.\n", name(&set.name)))
        }
        GroupCommand::Remove(removal) => {
            removal.confirm(
                "group",
                "The members of a removed group lose its roles at once.",
            )?;
            removal.run(server, "group").await
        }
    }
}

fn table(groups: &[GroupRow]) -> String {
    let mut table = Table::new(["name", "roles", "description"]).of_names();
    for group in groups {
        table.row(cells![
            group.name,
            links(&group.roles),
            group.text_description,
        ]);
    }
    table.render()
}

fn details(group: &GroupRow) -> String {
    facts(&[
        ("Group", group.name.clone()),
        ("Full name", group.text_name.clone()),
        ("Description", group.text_description.clone()),
        ("Roles", links(&group.roles)),
    ])
}
