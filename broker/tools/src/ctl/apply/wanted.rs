//! The objects that a set of files declares, and the names that it owns.

use super::{CheckConnector, document::Document, fields::FieldParser};
use crate::ctl::{output::name, text_file};
use raftmq_config::hint;
use serde::Serialize;
use serde_json::{Map, Value};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

const OWNS: &str = "owns";

/// The kinds of objects, in the order in which a run adds them. A device thus gets its login when its stream exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Stream,
    ConsumerGroup,
    Connector,
    Role,
    Group,
    User,
    Policy,
}

impl Kind {
    /// The kinds that `[owns]` can name.
    pub const NAMED: [Kind; 5] = [
        Kind::Stream,
        Kind::Connector,
        Kind::Role,
        Kind::Group,
        Kind::User,
    ];

    pub fn word(self) -> &'static str {
        self.section().trim_end_matches('s')
    }

    pub fn section(self) -> &'static str {
        [
            "streams",
            "consumer_groups",
            "connectors",
            "roles",
            "groups",
            "users",
            "policy",
        ][self as usize]
    }

    /// The path of the list in the HTTP API.
    pub fn path(self) -> String {
        match self {
            Kind::Stream | Kind::Connector => format!("/{}", self.section()),
            Kind::Role | Kind::Group | Kind::User => format!("/accounts/{}", self.section()),
            Kind::Policy => "/accounts".to_owned(),
            Kind::ConsumerGroup => unreachable!("each stream has its own list of groups"),
        }
    }

    /// `user ann`, or `policy`.
    pub fn with(self, object: &str) -> String {
        match self {
            Kind::Policy => self.word().to_owned(),
            _ => format!("{} {}", self.word().replace('_', " "), name(object)),
        }
    }
}

/// Whether the files and variables with the passwords of users are read.
#[derive(Clone, Copy, PartialEq)]
pub enum Passwords {
    Read,
    Unread,
}

/// Without `Debug`, because a user has its password.
pub struct Declared {
    /// `file:line`.
    pub place: String,
    /// The body of the HTTP API. A stream, a connector and the policy have all their fields.
    pub fields: Value,
    /// The first message of a new connector or consumer group.
    pub start: Option<String>,
}

/// A name, or the beginning of names followed by `*`.
#[derive(Clone, Debug, PartialEq)]
pub struct Pattern(String);

impl Pattern {
    pub fn parse(text: &str) -> Result<Pattern, String> {
        let pattern = Pattern(text.to_owned());
        match text.is_empty() || pattern.prefix().contains('*') {
            true => Err(format!(
                "{} is no name, and no prefix with one * at its end",
                name(text)
            )),
            false => Ok(pattern),
        }
    }

    pub fn prefix(&self) -> &str {
        self.0.trim_suffix('*')
    }

    pub fn is_prefix(&self) -> bool {
        self.0.ends_with('*')
    }

    pub fn covers(&self, name: &str) -> bool {
        name == self.0 || self.is_prefix() && name.starts_with(self.prefix())
    }
}

#[derive(Default)]
pub struct Wanted {
    /// The policy has the empty name.
    pub objects: BTreeMap<(Kind, String), Declared>,
    pub owns: Vec<(Kind, Pattern)>,
}

impl Wanted {
    /// Returns all mistakes, each with its file and line.
    pub fn read(
        paths: &[PathBuf],
        passwords: Passwords,
        check: CheckConnector,
    ) -> Result<Wanted, Vec<String>> {
        let (mut wanted, mut mistakes) = (Wanted::default(), Vec::new());
        let mut files = Vec::new();
        for path in paths {
            match files_of(path) {
                Ok(found) => files.extend(found.into_iter().map(|it| (parsed(&it), it))),
                Err(why) => mistakes.push(format!("{}: {why}", path.display())),
            }
        }
        let mappings = files.iter().filter_map(|(document, path)| {
            let connectors = document
                .as_ref()
                .ok()?
                .sections
                .get("connectors")?
                .as_object()?;
            let named = connectors.values().filter_map(|it| it["mapping"].as_str());
            Some(named.filter_map(|it| path.with_file_name(it).canonicalize().ok()))
        });
        let mappings = Vec::from_iter(mappings.flatten());
        for (document, path) in &files {
            let place = |line| match line {
                0 => path.display().to_string(),
                line => format!("{}:{line}", path.display()),
            };
            let reader = FieldParser {
                file: path,
                passwords,
                check,
            };
            let found = match document {
                _ if path.canonicalize().is_ok_and(|it| mappings.contains(&it)) => continue,
                Ok(document) => wanted.add(document, &reader, &place),
                Err(mistake) => vec![mistake.clone()],
            };
            mistakes.extend(
                found
                    .iter()
                    .map(|(line, why)| format!("{}: {why}", place(*line))),
            );
        }
        mistakes.is_empty().then_some(wanted).ok_or(mistakes)
    }

    fn add(
        &mut self,
        document: &Document,
        reader: &FieldParser<'_>,
        place: &dyn Fn(usize) -> String,
    ) -> Vec<(usize, String)> {
        let mut mistakes = Vec::new();
        if document.sections.is_empty() {
            mistakes.push((0, "the file declares nothing".to_owned()));
        }
        let known = || {
            Kind::NAMED
                .into_iter()
                .chain([Kind::ConsumerGroup, Kind::Policy])
        };
        for (section, content) in &document.sections {
            let (line, none) = (document.line(&[section]), Map::new());
            let entries = content.as_object().or(content.is_null().then_some(&none));
            let objects = match (known().find(|it| it.section() == section), entries) {
                (None, Some(entries)) if section == OWNS => {
                    for (key, patterns) in entries {
                        let why = self.own(key, patterns).err();
                        mistakes.extend(why.map(|why| (document.line(&[OWNS, key]), why)));
                    }
                    continue;
                }
                (None, _) if section != OWNS => {
                    let all = Vec::from_iter(known().map(Kind::section).chain([OWNS]));
                    let (list, hint) = (all.join(", "), hint(section, all.iter().copied()));
                    let why = format!("{} is none of the sections {list}{hint}", name(section));
                    mistakes.push((line, why));
                    continue;
                }
                (Some(Kind::Policy), Some(_)) => vec![(Kind::Policy, "", content)],
                (Some(kind), Some(all)) => {
                    all.iter().map(|(name, it)| (kind, &**name, it)).collect()
                }
                _ => {
                    let why =
                        format!("{section} is no list or value, but has names, as in [roles.NAME]");
                    mistakes.push((line, why));
                    continue;
                }
            };
            for (kind, object, fields) in objects {
                let line_of = |field: &str| match kind {
                    Kind::Policy => document.line(&[section, field]),
                    _ => document.line(&[section, object, field]),
                };
                let (key, line) = ((kind, object.to_owned()), line_of(""));
                let found = match (reader.object(kind, object, fields), self.objects.get(&key)) {
                    (_, Some(first)) => {
                        vec![(String::new(), format!("it is also in {}", first.place))]
                    }
                    (Ok((fields, start)), None) => {
                        let place = place(line);
                        self.objects.insert(
                            key,
                            Declared {
                                place,
                                fields,
                                start,
                            },
                        );
                        continue;
                    }
                    (Err(found), None) => found,
                };
                let told = |(field, why): (String, _)| {
                    (line_of(&field), format!("{}: {why}", kind.with(object)))
                };
                mistakes.extend(found.into_iter().map(told));
            }
        }
        mistakes.sort();
        mistakes
    }

    fn own(&mut self, section: &str, patterns: &Value) -> Result<(), String> {
        let sections = Kind::NAMED.map(Kind::section);
        let kind = Kind::NAMED.into_iter().find(|it| it.section() == section);
        let kind = kind.ok_or_else(|| {
            let (list, hint) = (sections.join(", "), hint(section, sections));
            format!("owns: {} is none of {list}{hint}", name(section))
        })?;
        let texts = serde_json::from_value::<Vec<String>>(patterns.clone());
        for text in
            texts.map_err(|_| format!("owns: {section} needs a list, such as [\"svc-*\"]"))?
        {
            let pattern = Pattern::parse(&text).map_err(|why| format!("owns: {why}"))?;
            self.owns.push((kind, pattern));
        }
        Ok(())
    }

    pub fn get(&self, kind: Kind, name: &str) -> Option<&Declared> {
        self.objects.get(&(kind, name.to_owned()))
    }

    pub fn of(&self, kind: Kind) -> impl Iterator<Item = (&str, &Declared)> {
        let all = self.objects.iter().filter(move |((of, _), _)| *of == kind);
        all.map(|((_, name), it)| (name.as_str(), it))
    }

    pub fn patterns(&self, kind: Kind) -> impl Iterator<Item = &Pattern> {
        let owned = self.owns.iter().filter(move |(of, _)| *of == kind);
        owned.map(|(_, pattern)| pattern)
    }

    /// Whether a run removes the object of this name.
    pub fn is_surplus(&self, kind: Kind, name: &str) -> bool {
        self.get(kind, name).is_none() && self.patterns(kind).any(|it| it.covers(name))
    }
}

/// The file itself, or those of a folder. Kubernetes keeps hidden copies there.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in path.read_dir().map_err(|error| error.to_string())? {
        let entry = entry.map_err(|error| error.to_string())?;
        let file = entry.file_name().to_string_lossy().to_lowercase();
        match file.rsplit_once('.') {
            _ if file.starts_with('.') => {}
            Some((_, "toml" | "json" | "yaml" | "yml")) => files.push(entry.path()),
            _ => {}
        }
    }
    files.sort();
    Some(files)
        .filter(|it| !it.is_empty())
        .ok_or("the folder has no .toml or .json file".to_owned())
}

fn parsed(path: &Path) -> Result<Document, (usize, String)> {
    let text = text_file::read(path).map_err(|why| (0, why))?;
    let is_yaml = path
        .extension()
        .is_some_and(|it| it == "yaml" || it == "yml");
    Document::parse(&text).map_err(|mistake| match is_yaml {
        true => (0, "YAML is not read: write TOML or JSON".to_owned()),
        false => mistake,
    })
}
