//! Sends declared accounts to the import of the HTTP API, which compares them and leaves out the equal ones.

use super::{
    cluster::{Setback, call},
    plan::{Action, Step, links},
    wanted::{Kind, Wanted},
};
use crate::ctl::request::{Server, typed};
use raftmq_api_types::AccountImportReport;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The API takes 5,000 objects, 2 MiB and 100 chosen passwords. It may have to hash each of those twice.
const OBJECTS_MAX: usize = 4_000;
const BYTES_MAX: usize = 900_000;
const PASSWORDS_MAX: usize = 50;

#[derive(Clone, Copy)]
pub enum Mode<'a> {
    /// With the steps before, which have not been made.
    Compare(&'a [Step]),
    Change,
}

/// The additions and changes of all accounts, and the mistakes.
pub async fn compare(
    server: &Server,
    wanted: &Wanted,
) -> Result<(Vec<Step>, Vec<String>), Setback> {
    let (mut steps, mut mistakes) = (Vec::new(), Vec::new());
    for kind in [Kind::Role, Kind::Group, Kind::User, Kind::Policy] {
        let names = Vec::from_iter(wanted.of(kind).map(|(name, _)| name));
        for batch in batches(wanted, kind, &names) {
            let (found, refused) = send(server, wanted, kind, batch, Mode::Compare(&steps)).await?;
            steps.extend(found);
            mistakes.extend(refused);
        }
        // A later object may link to the refused one.
        if !mistakes.is_empty() {
            break;
        }
    }
    Ok((steps, mistakes))
}

/// Splits the names so that each part fits into a request, together with the objects that it links to.
pub fn batches<'a>(wanted: &Wanted, kind: Kind, mut names: &'a [&'a str]) -> Vec<&'a [&'a str]> {
    let mut batches = Vec::new();
    while !names.is_empty() {
        let (mut objects, mut bytes, mut passwords) = (0, 0, 0);
        let fitting = names
            .iter()
            .filter_map(|name| wanted.get(kind, name))
            .take_while(|it| {
                objects += 1 + links(&it.fields).count();
                bytes += it.fields.to_string().len();
                passwords += usize::from(!it.fields["password"].is_null());
                objects <= OBJECTS_MAX && bytes <= BYTES_MAX && passwords <= PASSWORDS_MAX
            });
        let (batch, rest) = names.split_at(fitting.count().max(1));
        batches.push(batch);
        names = rest;
    }
    batches
}

pub async fn send(
    server: &Server,
    wanted: &Wanted,
    kind: Kind,
    names: &[&str],
    mode: Mode<'_>,
) -> Result<(Vec<Step>, Vec<String>), Setback> {
    let objects = names.iter().filter_map(|name| wanted.get(kind, name));
    let objects = Vec::from_iter(objects.map(|it| &it.fields));
    let mut body = json!({"existing": "update", "roles": [], "groups": []});
    if let Mode::Compare(earlier) = mode {
        body["dry_run"] = true.into();
        // Empty objects stand in for those that do not exist yet.
        let linked = BTreeSet::from_iter(objects.iter().flat_map(|it| links(it)));
        let added = earlier.iter().filter(|it| it.action == Action::Add);
        for step in added.filter(|it| linked.contains(&(it.kind, &it.name))) {
            let list = body[step.kind.section()].as_array_mut();
            list.into_iter()
                .for_each(|it| it.push(json!({"name": step.name})));
        }
    }
    body[kind.section()] = match kind {
        Kind::Policy => json!(objects.first()),
        _ => json!(objects),
    };
    let answer: Value = call(server, "POST", "/accounts/import", Some(&body)).await?;
    let answer: AccountImportReport<'_> = typed(&answer)?;
    let own = answer
        .differences
        .into_iter()
        .flatten()
        .filter(|it| it.kind == kind.word());
    let steps = own.map(|it| {
        let action = if it.is_new {
            Action::Add
        } else {
            Action::Change
        };
        Step {
            fields: it.fields,
            ..Step::new(action, kind, &it.name)
        }
    });
    let mistakes = answer.refused.iter().map(|it| {
        let place = wanted.get(kind, &it.name).map_or("", |it| &it.place);
        format!("{place}: {}: {}", kind.with(&it.name), it.message)
    });
    Ok((steps.collect(), mistakes.collect()))
}
