//! The steps from the present objects to the wanted ones. It does no I/O.

use super::{
    consumer_groups::stream_of,
    losses::loss_of_removal,
    wanted::{Declared, Kind, Wanted},
};
use crate::ctl::output::name;
use raftmq_connector_api::HIDDEN;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The plugin of this name adds the stream again.
pub const STREAM_OF_PLUGIN: &str = "rmqtt-message-storage";

/// The old and the new value of each field that changes.
pub type Fields = BTreeMap<String, [Value; 2]>;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Add,
    Change,
    Remove,
}

#[derive(Debug, Serialize)]
pub struct Step {
    pub action: Action,
    pub kind: Kind,
    pub name: String,
    pub fields: Fields,
    /// The data that the step destroys. For a change, only the cluster can tell.
    pub loss: Option<String>,
}

impl Step {
    pub fn new(action: Action, kind: Kind, name: &str) -> Step {
        let (name, fields) = (name.to_owned(), Fields::new());
        Step {
            action,
            kind,
            name,
            fields,
            loss: None,
        }
    }

    pub fn is_for_accounts(&self) -> bool {
        self.kind >= Kind::Role
    }
}

/// The steps of a plan that are made together: all for accounts, and each other one alone.
pub fn runs(steps: &[Step]) -> impl Iterator<Item = &[Step]> {
    steps.chunk_by(|one, next| one.is_for_accounts() && next.is_for_accounts())
}

/// The rows of the HTTP API that a plan needs: the policy, all streams and connectors, and the owned accounts.
#[derive(Default)]
pub struct Present {
    pub rows: BTreeMap<(Kind, String), Value>,
}

impl Present {
    pub fn get(&self, kind: Kind, name: &str) -> Option<&Value> {
        self.rows.get(&(kind, name.to_owned()))
    }
}

/// `of_accounts` are the additions and changes that the node has found. The mistakes have their places.
pub fn plan(
    wanted: &Wanted,
    present: &Present,
    of_accounts: Vec<Step>,
) -> Result<Vec<Step>, Vec<String>> {
    let (mut steps, mut mistakes) = (Vec::new(), Vec::new());
    for kind in [Kind::Stream, Kind::ConsumerGroup, Kind::Connector] {
        for (name, declared) in wanted.of(kind) {
            match step_to(kind, name, declared, present) {
                Ok(step) => steps.extend(step),
                Err(why) => {
                    mistakes.push(format!("{}: {}: {why}", declared.place, kind.with(name)))
                }
            }
        }
    }
    for step in of_accounts
        .iter()
        .filter(|it| (it.action, it.kind) == (Action::Add, Kind::User))
    {
        let has_no_login = |it: &&Declared| {
            let lacks = |field: &str| it.fields[field].is_null() || it.fields[field] == false;
            ["password", "password_hash", "by_certificate"]
                .into_iter()
                .all(lacks)
        };
        mistakes.extend(wanted.get(step.kind, &step.name).filter(has_no_login).map(|it| {
            let why = "a new user needs password_file, password_variable, password_hash or by_certificate";
            format!("{}: {}: {why}", it.place, step.kind.with(&step.name))
        }));
    }
    steps.extend(of_accounts);
    let is_removed = |kind, name: &str| {
        let row = present.get(kind, name);
        wanted.is_surplus(kind, name) && row.is_some_and(|row| !is_of_plugin(kind, name, row))
    };
    // In reverse, so that nothing goes while another object needs it.
    for ((kind, name), row) in present.rows.iter().rev() {
        if is_removed(*kind, name) {
            let loss = loss_of_removal(*kind, row);
            steps.push(Step {
                loss,
                ..Step::new(Action::Remove, *kind, name)
            });
        }
    }
    for ((kind, object), declared) in &wanted.objects {
        let stream = (*kind == Kind::ConsumerGroup).then(|| (Kind::Stream, stream_of(object)));
        for (to, link) in links(&declared.fields).chain(stream) {
            let is_absent = present.get(to, link).is_none() && wanted.get(to, link).is_none();
            let why = match to {
                _ if is_removed(to, link) => "is not declared, so [owns] would remove it",
                Kind::Stream if is_absent => "does not exist",
                _ => continue,
            };
            mistakes.push(format!(
                "{}: {}: {} {why}",
                declared.place,
                kind.with(object),
                to.with(link)
            ));
        }
    }
    for ((kind, object), row) in &present.rows {
        let stays = wanted.get(*kind, object).is_none() && !is_removed(*kind, object);
        let fields = match kind {
            Kind::Connector if stays => &row["definition"],
            Kind::Policy if stays => row,
            _ => continue,
        };
        let lost = links(fields).filter(|(to, link)| is_removed(*to, link));
        mistakes.extend(lost.map(|(to, link)| {
            format!(
                "[owns] would remove {}, but the cluster's {} needs it",
                to.with(link),
                kind.with(object)
            )
        }));
    }
    mistakes.is_empty().then_some(steps).ok_or(mistakes)
}

pub fn is_of_plugin(kind: Kind, name: &str, row: &Value) -> bool {
    (kind, name) == (Kind::Stream, STREAM_OF_PLUGIN) || !row["defined_by"].is_null()
}

/// The objects that these fields name.
pub fn links(fields: &Value) -> impl Iterator<Item = (Kind, &str)> {
    let lists = [Kind::Role, Kind::Group].into_iter().flat_map(|kind| {
        let list = fields[kind.section()].as_array().into_iter().flatten();
        list.map(move |link| (kind, link.get("name").unwrap_or(link)))
    });
    let single = [
        (Kind::Stream, &fields["stream"]),
        (Kind::Group, &fields["anonymous_group"]),
    ];
    let all = lists.chain(single);
    all.filter_map(|(kind, link)| Some((kind, link.as_str().filter(|it| !it.is_empty())?)))
}

fn step_to(
    kind: Kind,
    object: &str,
    declared: &Declared,
    present: &Present,
) -> Result<Option<Step>, String> {
    let Some(row) = present.get(kind, object) else {
        return Ok(Some(Step::new(Action::Add, kind, object)));
    };
    if let Some(file) = row["defined_by"].as_str() {
        return Err(format!("the plugin file {} defines it", name(file)));
    }
    let new = flat(&declared.fields);
    let mut old = flat(row.get("definition").unwrap_or(row));
    old.retain(|field, _| kind == Kind::Connector || new.contains_key(field));
    let both = old.keys().chain(new.keys()).map(|field| {
        let sides = [&old, &new].map(|it| it.get(field).cloned().unwrap_or_default());
        (field.clone(), sides)
    });
    let fields: Fields = both.filter(|(_, [old, new])| old != new).collect();
    if let Some(fixed) = ["direction", "stream"]
        .iter()
        .find(|it| fields.contains_key(**it))
    {
        return Err(format!(
            "its {fixed} cannot change. Give the new connector another name"
        ));
    }
    let step = Step {
        fields,
        ..Step::new(Action::Change, kind, object)
    };
    Ok(Some(step).filter(|it| !it.fields.is_empty()))
}

/// The fields in a form in which equal things are equal, with one for each setting and secret.
fn flat(fields: &Value) -> Map<String, Value> {
    let mut flat = Map::new();
    for (field, value) in fields.as_object().into_iter().flatten() {
        match (&**field, value) {
            ("settings" | "secrets", Value::Object(all)) => {
                let is_stored = |it: &Value| it.get("value").is_some();
                let shown = |it: &Value| {
                    if is_stored(it) {
                        json!(HIDDEN)
                    } else {
                        it.clone()
                    }
                };
                flat.extend(
                    all.iter()
                        .map(|(key, it)| (format!("{field}.{key}"), shown(it))),
                );
            }
            ("topics", Value::Array(filters)) => {
                let mut filters = filters.clone();
                filters.sort_by_key(Value::to_string);
                flat.insert(field.clone(), filters.into());
            }
            _ => _ = flat.insert(field.clone(), value.clone()),
        }
    }
    flat
}
