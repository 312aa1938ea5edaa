//! Reads the rules of EMQX's built-in database, as `GET /api/v5/authorization/sources/built_in_database/rules/…` lists them.

use super::terms::Term;
use crate::{convert::report::Place, json_text};
use serde::Deserialize;
use serde_json::{Map, Value, value::RawValue};
use std::path::Path;

/// The three lists, in the order in which EMQX applies them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Clients,
    Users,
    All,
}

/// One answer of the API.
#[derive(Deserialize)]
struct Answer<'t> {
    #[serde(borrow)]
    data: Option<Vec<Owner<'t>>>,
    rules: Option<Vec<&'t RawValue>>,
    #[serde(default)]
    meta: Meta,
}

#[derive(Deserialize)]
struct Owner<'t> {
    clientid: Option<String>,
    username: Option<String>,
    #[serde(borrow)]
    rules: Vec<&'t RawValue>,
}

#[derive(Default, Deserialize)]
struct Meta {
    page: Option<usize>,
    /// The users or clients on all pages.
    count: Option<usize>,
    hasnext: Option<bool>,
}

/// A rule in the form of `acl.conf`.
pub(super) struct Listed {
    pub place: Place,
    /// Names the rule in a finding, because the API writes all rules on one line.
    pub label: String,
    pub term: Result<Term, String>,
}

struct Page {
    place: Place,
    kind: Kind,
    meta: Meta,
    owners: usize,
    rules: Vec<Listed>,
}

/// The rules of all files, in EMQX's order. A missing page is an error, because it may have denials.
pub(super) fn read<'t>(
    files: impl Iterator<Item = (&'t Path, &'t str)>,
) -> Result<Vec<Listed>, (Place, String)> {
    let mut pages = files
        .map(|(file, text)| page(file, text))
        .collect::<Result<Vec<_>, _>>()?;
    pages.sort_by_key(|page| (page.kind, page.meta.page));
    for list in pages.chunk_by(|one, other| one.kind == other.kind) {
        let last = &list[list.len() - 1];
        let is_whole = (1..)
            .zip(list)
            .all(|(number, page)| page.meta.page.is_none_or(|own| own == number))
            && last.meta.hasnext != Some(true)
            && last.meta.count <= Some(list.iter().map(|page| page.owners).sum());
        if !is_whole && last.kind != Kind::All {
            let why =
                "this list is not whole: fetch each page with ?page=N, and name each file once";
            return Err((last.place.clone(), why.to_owned()));
        }
    }
    Ok(pages.into_iter().flat_map(|page| page.rules).collect())
}

fn page(file: &Path, text: &str) -> Result<Page, (Place, String)> {
    let whole = json_text::parse(text).map_err(|(line, why)| (Place::line(file, line), why))?;
    let no_list = || {
        (
            Place::file(file),
            "this is no list of EMQX's rules. It may be an error of its API".to_owned(),
        )
    };
    let answer: Answer<'_> = serde_json::from_str(whole.get()).map_err(|_| no_list())?;
    let mut page = Page {
        place: Place::file(file),
        kind: Kind::All,
        meta: answer.meta,
        owners: 0,
        rules: Vec::new(),
    };
    let line_ends = Vec::from_iter(text.match_indices('\n').map(|(offset, _)| offset));
    let mut add = |who: Term, whose: &str, rules: Vec<&RawValue>| {
        page.rules
            .extend((1..).zip(rules).map(|(number, rule)| Listed {
                place: Place::line(
                    file,
                    line_ends.partition_point(|end| *end < json_text::offset_of(rule, text)) + 1,
                ),
                label: format!("rule {number} of {whose}: "),
                term: term(who.clone(), rule),
            }));
    };
    match (answer.data, answer.rules) {
        (None, Some(rules)) => add(Term::Atom("all".to_owned()), "all clients", rules),
        (Some(owners), None) => {
            page.owners = owners.len();
            for owner in owners {
                let (kind, key, name) = match (owner.clientid, owner.username) {
                    (Some(id), None) if page.kind != Kind::Users => (Kind::Clients, "clientid", id),
                    (None, Some(name)) if page.kind != Kind::Clients => {
                        (Kind::Users, "username", name)
                    }
                    _ => return Err(no_list()),
                };
                page.kind = kind;
                add(
                    Term::pair(key, Term::Text(name.clone())),
                    &format!("{key} {name:?}"),
                    owner.rules,
                );
            }
        }
        _ => return Err(no_list()),
    }
    Ok(page)
}

fn term(who: Term, rule: &RawValue) -> Result<Term, String> {
    let mut fields: Map<String, Value> =
        serde_json::from_str(rule.get()).map_err(|_| "it is no object")?;
    let mut text = |name: &str| match fields.remove(name) {
        Some(Value::String(text)) => Ok(text),
        _ => Err(format!("{name} is missing")),
    };
    let permission = Term::Atom(text("permission")?);
    let action = text("action")?;
    let topics = Term::List(vec![Term::Text(text("topic")?)]);
    let options = fields.iter().map(|(name, value)| match name.as_str() {
        "qos" | "retain" => Ok(Term::pair(name, option(value))),
        _ => Err(format!("the field {name:?} cannot be converted")),
    });
    let options = Term::List(options.collect::<Result<_, _>>()?);
    Ok(Term::Tuple(vec![
        permission,
        who,
        Term::pair(&action, options),
        topics,
    ]))
}

fn option(value: &Value) -> Term {
    match value {
        Value::Array(all) => Term::List(all.iter().map(option).collect()),
        Value::String(word) => Term::Atom(word.clone()),
        other => other
            .as_u64()
            .map_or_else(|| Term::Atom(other.to_string()), Term::Number),
    }
}
