//! The users, groups and roles of an import, each with its line, and the findings about them.

use crate::ctl::output::name;
use serde::Serialize;
use serde_json::Value;
use std::collections::{HashMap, hash_map::Entry};

/// A line of a file; 0 stands for the whole file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    file: usize,
    pub line: usize,
}

impl Origin {
    pub fn at(self, line: usize) -> Origin {
        Origin { line, ..self }
    }
}

#[derive(Default)]
pub struct Findings {
    files: Vec<String>,
    errors: Vec<(Origin, String)>,
    warnings: Vec<(Origin, String)>,
}

impl Findings {
    pub fn add_file(&mut self, name: String) -> Origin {
        self.files.push(name);
        Origin {
            file: self.files.len() - 1,
            line: 0,
        }
    }

    /// A reason to import nothing. It must not quote a password or a hash.
    pub fn error(&mut self, origin: Origin, text: impl Into<String>) {
        self.errors.push((origin, text.into()));
    }

    pub fn warning(&mut self, origin: Origin, text: impl Into<String>) {
        self.warnings.push((origin, text.into()));
    }

    /// For a finding that each user of a file may have.
    pub fn warning_once(&mut self, origin: Origin, text: String) {
        let warning = (origin, text);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn place(&self, origin: Origin) -> String {
        let file = self.files.get(origin.file).map_or("", String::as_str);
        match origin.line {
            0 => file.to_owned(),
            line => format!("{file}:{line}"),
        }
    }

    /// As `file:line: text`, in the order of the lines.
    pub fn errors(&self) -> Vec<String> {
        self.shown(&self.errors)
    }

    pub fn warnings(&self) -> Vec<String> {
        self.shown(&self.warnings)
    }

    fn shown(&self, findings: &[(Origin, String)]) -> Vec<String> {
        let mut sorted: Vec<_> = findings.iter().collect();
        sorted.sort();
        sorted.dedup();
        let lines = sorted.into_iter();
        lines
            .map(|(origin, text)| format!("{}: {text}", self.place(*origin)))
            .collect()
    }
}

/// The link to a role or a group.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Link {
    pub name: String,
    pub priority: i64,
}

impl Link {
    pub fn to(name: &str) -> Link {
        Link {
            name: name.to_owned(),
            priority: -1,
        }
    }

    /// Reads `NAME` or `NAME=PRIORITY`.
    pub fn of_option(text: &str) -> Link {
        let link = super::super::link(text);
        Link {
            name: link["name"].as_str().unwrap_or(text).to_owned(),
            priority: link["priority"].as_i64().unwrap_or(-1),
        }
    }
}

/// A user's password. Without `Debug`, so that it reaches no message.
#[derive(Default, PartialEq)]
pub enum Secret {
    /// The user has no password.
    #[default]
    None,
    /// A new user gets a generated one.
    Generated,
    /// It is hashed before it is sent.
    Plain(String),
    /// As the table stores it.
    Hash(String),
}

#[derive(Default, PartialEq)]
pub struct User {
    pub origin: Origin,
    pub name: String,
    pub secret: Secret,
    pub client_id: String,
    pub disabled: bool,
    pub by_certificate: bool,
    pub superuser: bool,
    pub roles: Vec<Link>,
    pub groups: Vec<Link>,
    pub text_name: String,
    pub text_description: String,
}

/// A role or a group.
pub struct Object {
    pub origin: Origin,
    pub name: String,
    /// The roles of a group.
    pub roles: Vec<Link>,
    /// The other fields of the HTTP API.
    pub fields: Value,
}

#[derive(Default)]
pub struct Catalog {
    pub users: Vec<User>,
    /// Roles and groups for users that only an ACL file names, and that the cluster may have.
    pub additions: Vec<User>,
    pub groups: Vec<Object>,
    pub roles: Vec<Object>,
    /// The policy's `defaults`.
    pub defaults: Option<(Origin, Value)>,
    pub anonymous_group: Option<(Origin, String)>,
    /// Whether a file has hashes of the kind that `--algorithm` describes.
    pub has_hashes: bool,
    pub findings: Findings,
}

impl Catalog {
    /// The number of objects and errors so far.
    pub fn size(&self) -> usize {
        self.users.len() + self.groups.len() + self.roles.len() + self.findings.errors.len()
    }

    /// Leaves one object for each name. A user that is repeated exactly is no error.
    pub fn drop_repetitions(&mut self) {
        for (first, at) in repetitions(self.users.iter().map(|user| user.name.as_str())) {
            let (earlier, origin) = (self.users[first].origin, self.users[at].origin);
            self.users[at].origin = earlier;
            let (user, place) = (name(&self.users[at].name), self.findings.place(earlier));
            match self.users[at] == self.users[first] {
                true => self
                    .findings
                    .warning(origin, format!("user {user} repeats {place}")),
                false => self.findings.error(
                    origin,
                    format!("user {user} differs from the one in {place}"),
                ),
            }
            self.users[at].origin.line = usize::MAX;
        }
        self.users.retain(|user| user.origin.line != usize::MAX);
        for objects in [&mut self.roles, &mut self.groups] {
            for (first, at) in repetitions(objects.iter().map(|object| object.name.as_str()))
                .into_iter()
                .rev()
            {
                let place = self.findings.place(objects[first].origin);
                let object = objects.remove(at);
                let text = format!("{} is already defined in {place}", name(&object.name));
                self.findings.error(object.origin, text);
            }
        }
    }
}

/// For each repeated name, the positions of its first use and of the repetition.
fn repetitions<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> Vec<(usize, usize)> {
    let mut first = HashMap::with_capacity(names.len());
    let mut found = Vec::new();
    for (at, name) in names.enumerate() {
        match first.entry(name) {
            Entry::Occupied(entry) => found.push((*entry.get(), at)),
            Entry::Vacant(entry) => {
                entry.insert(at);
            }
        }
    }
    found
}
