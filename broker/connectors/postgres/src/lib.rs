//! The connector from the broker RaftMQ to PostgreSQL: each message is written exactly once, in order.
//!
//! A batch's rows and the connector's position are one transaction. A message becomes rows in three steps: the
//! `mapping` takes values from it, the `plan` pairs them with the table's columns, and `encode` writes them for the
//! columns' types. Values travel as the data of `COPY` or as parameters, never as SQL.

mod address;
mod catalog;
mod cell;
mod connection;
mod dialing;
mod encode;
mod failure;
mod json;
mod mapping;
mod names;
mod options;
mod parameters;
mod plan;
mod position;
mod probe;
mod sink;
mod time;
mod transfer;

use futures::future::BoxFuture;
use raftmq_connector_api::{
    Definition, Direction, Failure, Message, Opened, Preview, Setting, Setup, Skips, Target,
    preview_of,
};

use crate::options::Options;

/// The target for `postgres://` and `postgresql://`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Postgres;

impl Target for Postgres {
    fn schemes(&self) -> &'static [&'static str] {
        &["postgres", "postgresql"]
    }

    fn settings(&self, direction: Direction) -> Option<&'static [Setting]> {
        (direction == Direction::Out).then_some(options::SETTINGS)
    }

    fn position_settings(&self) -> &'static [&'static str] {
        &["table", "position_table"]
    }

    fn check(&self, definition: &Definition) -> Result<(), String> {
        Options::of(definition)?;
        let when = definition.mapping.as_ref().map(|it| &it["when"]);
        when.map_or(Ok(()), |when| mapping::check_operands(when, "mapping.when"))
    }

    fn preview(
        &self,
        definition: &Definition,
        message: &Message<'_>,
    ) -> Result<Vec<Preview>, String> {
        let mapping = mapping::Mapping::of(definition)?;
        let mut rows = Vec::new();
        mapping.for_each_row(message, |cells| {
            let mut row = std::collections::BTreeMap::new();
            for ((name, _), cell) in mapping.columns.iter().zip(cells) {
                row.insert(name, cell.preview()?);
            }
            rows.push(preview_of(&row)?);
            Ok(())
        })?;
        Ok(rows)
    }

    fn skips_more(&self, old: &Definition, new: &Definition) -> Option<Skips> {
        let part =
            |definition: &Definition, name: &str| definition.mapping.as_ref()?.get(name).cloned();
        let has_same_elements = part(old, "each") == part(new, "each");
        if has_same_elements && part(old, "when") == part(new, "when") {
            return None;
        }
        let old = mapping::Mapping::of(old).ok()?;
        let new = mapping::Mapping::of(new).ok()?;
        Some(Box::new(move |message: &Message<'_>| {
            match (old.row_count(message), new.row_count(message)) {
                (Some(before), Some(after)) => after < before && (after == 0 || has_same_elements),
                // A dead letter is kept.
                _ => false,
            }
        }))
    }

    fn probe<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>> {
        Box::pin(probe::probe(setup))
    }

    fn dry_run<'a>(
        &'a self,
        setup: &'a Setup,
        message: Message<'a>,
    ) -> BoxFuture<'a, Result<Option<Vec<Preview>>, Failure>> {
        Box::pin(probe::dry_run(setup, message))
    }

    fn open_sink<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Opened, Failure>> {
        Box::pin(sink::open(setup))
    }
}
