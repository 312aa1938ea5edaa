//! Sends declared accounts to the import of the HTTP API, which compares them and leaves out the equal ones.

use super::{
    cluster::{Setback, call},
    imports::{self, Limits},
    plan::{Action, Step, links},
    report::Report,
    wanted::{Kind, Wanted},
};
use crate::ctl::{
    output::warn,
    request::{Server, typed},
};
use raftmq_api_types::{AccountDifference, AccountImportReport};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const IMPORT: &str = "/accounts/import";

/// The API takes 5,000 objects, 2 MiB and 100 chosen passwords. It may have to hash each of those twice.
const OBJECTS_MAX: usize = 4_000;
const BYTES_MAX: usize = 900_000;
const PASSWORDS_MAX: usize = 50;

/// The additions and changes of all accounts, and the mistakes.
pub async fn compare(
    server: &Server,
    wanted: &Wanted,
) -> Result<(Vec<Step>, Vec<String>), Setback> {
    let (mut steps, mut mistakes) = (Vec::new(), Vec::new());
    for kind in [Kind::Role, Kind::Group, Kind::User, Kind::Policy] {
        let names = Vec::from_iter(wanted.of(kind).map(|(name, _)| name));
        for batch in batches(wanted, kind, &names) {
            let (found, refused) = compare_batch(server, wanted, kind, batch, &steps).await?;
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
fn batches<'a>(wanted: &Wanted, kind: Kind, mut names: &'a [&'a str]) -> Vec<&'a [&'a str]> {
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

/// `earlier` are the steps before, which have not been made.
async fn compare_batch(
    server: &Server,
    wanted: &Wanted,
    kind: Kind,
    names: &[&str],
    earlier: &[Step],
) -> Result<(Vec<Step>, Vec<String>), Setback> {
    let objects = names.iter().filter_map(|name| wanted.get(kind, name));
    let objects = Vec::from_iter(objects.map(|declared| &declared.fields));
    let mut body = json!({"existing": "update", "dry_run": true, "roles": [], "groups": []});
    // Empty objects stand in for those that do not exist yet.
    let linked = BTreeSet::from_iter(objects.iter().flat_map(|fields| links(fields)));
    let added = earlier.iter().filter(|step| step.action == Action::Add);
    for step in added.filter(|step| linked.contains(&(step.kind, &step.name))) {
        if let Some(list) = body[step.kind.section()].as_array_mut() {
            list.push(json!({"name": step.name}));
        }
    }
    body[kind.section()] = match kind {
        Kind::Policy => json!(objects.first()),
        _ => json!(objects),
    };
    let answer: Value = call(server, "POST", IMPORT, Some(&body)).await?;
    let answer: AccountImportReport<'_> = typed(&answer)?;
    answer.warnings.iter().for_each(|warning| warn(warning));
    let steps = answer.differences.into_iter().flatten().map(step_of);
    let mistakes = answer.refused.iter().map(|refused| {
        let place = wanted
            .get(kind, &refused.name)
            .map_or("", |declared| &declared.place);
        format!("{place}: {}: {}", kind.with(&refused.name), refused.message)
    });
    Ok((
        steps.filter(|step| step.kind == kind).collect(),
        mistakes.collect(),
    ))
}

fn step_of(difference: AccountDifference<'_>) -> Step {
    let action = if difference.is_new {
        Action::Add
    } else {
        Action::Change
    };
    let kind = Kind::NAMED
        .into_iter()
        .find(|kind| kind.word() == difference.kind);
    Step {
        fields: difference.fields,
        ..Step::new(action, kind.unwrap_or(Kind::Policy), &difference.name)
    }
}

/// Warns of the effects that the steps for accounts do not show.
pub async fn forecast(
    server: &Server,
    wanted: &Wanted,
    steps: &[Step],
    report: &mut Report,
) -> Result<(), Setback> {
    let ends = |step: &Step, field| step.fields.get(field).is_some_and(|[old, _]| *old == true);
    for step in steps {
        if ends(step, "require_login") {
            warn(
                "the policy stops requiring logins. To keep anonymous access off, write require_login = true",
            );
        }
        if ends(step, "disabled") {
            warn(&format!(
                "{} is disabled, and the files enable it again. To keep it out, write disabled = true",
                step.kind.with(&step.name)
            ));
        }
    }
    if imports::plan(wanted, steps, Limits::OF_API, Limits::LARGE).mixes_rights {
        warn(
            "the changes of accounts exceed one step, so some users have a mix of old and new permissions during the run",
        );
    }
    let Some(import) = imports::forecast(wanted, steps) else {
        return Ok(());
    };
    let mut body = import.body();
    body["dry_run"] = true.into();
    body["count_suspensions"] = true.into();
    let answer = call(server, "POST", IMPORT, Some(&body)).await?;
    let forecast = typed::<AccountImportReport<'_>>(&answer)?;
    report.suspends(forecast.suspended_subscriptions.unwrap_or(0));
    Ok(())
}

/// Makes the steps for accounts.
pub async fn change(
    server: &Server,
    wanted: &Wanted,
    steps: &[Step],
    report: &mut Report,
) -> Result<(), Setback> {
    for import in imports::plan(wanted, steps, Limits::OF_API, Limits::LARGE).all {
        let answer = call(server, "POST", IMPORT, Some(&import.body())).await?;
        let answer: AccountImportReport<'_> = typed(&answer)?;
        for difference in answer.differences.into_iter().flatten() {
            report.made(&step_of(difference))?;
        }
        for step in import.removals() {
            report.made(step)?;
        }
    }
    Ok(())
}
