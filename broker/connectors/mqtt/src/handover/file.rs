//! The files `bridge-entries-egress.json` and `bridge-entries-ingress.json` in the data directory. They have the recipe of
//! each entry that this node has had, and whose sessions may still hold messages.
//!
//! A lost file deletes nothing. Another node sends the backlog of a removed entry, or else the doctor reports its session.

use crate::{recipe::Recipe, settings::Direction};
use raftmq_plugin_api::Host;
use serde::{Deserialize, Serialize};
use std::io;

const FORMAT_VERSION: u32 = 1;

#[derive(Deserialize, Serialize)]
struct Content {
    format_version: u32,
    /// The oldest first.
    entries: Vec<Recipe>,
}

fn name_of(direction: Direction) -> String {
    format!("bridge-entries-{}.json", direction.word())
}

pub(super) fn read(host: &dyn Host, direction: Direction) -> io::Result<Vec<Recipe>> {
    let Some(text) = host.read_file(&name_of(direction))? else {
        return Ok(Vec::new());
    };
    let content: Content = serde_json::from_str(&text)?;
    if content.format_version != FORMAT_VERSION {
        return Err(io::Error::other("another version of RaftMQ has written it"));
    }
    Ok(content.entries)
}

pub(super) fn write(host: &dyn Host, direction: Direction, recipes: &[Recipe]) -> io::Result<()> {
    let content = Content {
        format_version: FORMAT_VERSION,
        entries: recipes.to_vec(),
    };
    host.write_file(
        &name_of(direction),
        &serde_json::to_string_pretty(&content)?,
    )
}
