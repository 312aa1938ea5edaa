//! `accounts import`: reads files into a catalog, checks all of it, and only then sends it to the cluster.
//!
//! | module | concern |
//! | --- | --- |
//! | `catalog` | users, groups and roles with their lines, and the findings about them |
//! | `sheet`, `headings`, `columns`, `cells` | the rows of a CSV file; its header; the user in a row; misleading cells |
//! | `restrictions` | cells that limit a login |
//! | `emqx` | EMQX's hashes and JSON files |
//! | `password_file`, `acl_file`, `dynamic_security` | mosquitto's files |
//! | `check`, `upload` | the check by the cluster; the change |
//! | `batches`, `progress`, `summary` | their requests, their progress and their result |
//! | `passwords` | the output of generated passwords |
//! | `rotation` | `user passwd`, which takes the same lists |

mod acl_file;
mod batches;
mod catalog;
mod cells;
mod check;
mod columns;
mod dynamic_security;
mod emqx;
mod headings;
mod password_file;
mod passwords;
mod progress;
mod restrictions;
pub(super) mod rotation;
mod sheet;
mod summary;
#[cfg(test)]
mod tests;
mod upload;

use super::Yes;
use crate::{
    convert::mosquitto::{dynamic_security::Version, syntax},
    ctl::{Failure, request::Server, text_file},
};
use catalog::{Catalog, Link, Origin, Secret};
use clap::{Args, ValueEnum};
use std::path::PathBuf;

/// The files of an import, and how to read them.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Import {
    /// The files; - is standard input. Give mosquitto's ACL file together with its password file
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// The kind of the files [default: detected from the content]
    #[arg(long, alias = "kind", value_name = "KIND")]
    format: Option<Kind>,
    /// A role for all imported users; can be repeated
    #[arg(long)]
    role: Vec<String>,
    /// A group for all imported users; can be repeated
    #[arg(long)]
    group: Vec<String>,
    /// Admit the users by certificate, and generate no passwords
    #[arg(long)]
    certificate: bool,
    /// The CSV file for generated passwords, which only its owner can read. An existing one is continued
    /// [default: standard output]
    #[arg(long, value_name = "FILE")]
    passwords: Option<PathBuf>,
    /// Replace users, groups and roles that exist, instead of keeping them
    #[arg(long)]
    replace: bool,
    /// Check everything, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Yes,
    /// CSV: the heading of the column with the user names [default: name, username, user_id, device, ...]
    #[arg(long, value_name = "HEADING", conflicts_with = "columns")]
    name_column: Option<String>,
    /// CSV: the columns of a file without a header, such as name,password,,role
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    columns: Vec<String>,
    /// Leave out this column, or this key of EMQX's JSON; can be repeated
    #[arg(long, value_name = "HEADING")]
    ignore_column: Vec<String>,
    #[command(flatten)]
    hashing: emqx::Hashing,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Kind {
    /// A table of users, from a spreadsheet or from EMQX
    #[value(aliases = ["names", "emqx-csv"])]
    Csv,
    /// EMQX's list of users in JSON
    EmqxJson,
    /// mosquitto's password_file
    MosquittoPasswords,
    /// mosquitto's acl_file
    MosquittoAcl,
    /// mosquitto's dynamic-security.json
    DynamicSecurity,
    /// The same, with %u and %c filled in, even if the file shows no sign of mosquitto 2.1
    #[value(name = "dynamic-security-2.1")]
    DynamicSecurity21,
}

impl Kind {
    /// One line that fits is enough, so that the others are reported as bad lines of that kind.
    fn of(text: &str) -> Kind {
        let mut lines = syntax::lines(text).take(100).map(|(_, line)| line);
        let has_hash = |line: &str| {
            let hash = line.split_once(':').unwrap_or_default().1.trim_start();
            let marks = ["$6$", "$7$", "$argon2"];
            let is_row = line
                .split(':')
                .next()
                .unwrap_or_default()
                .contains([',', ';', '\t']);
            marks.iter().any(|it| hash.starts_with(it)) || password_file::is_hash(hash) && !is_row
        };
        let is_rule = |line: &str| {
            let (word, rest) = syntax::first_word(line);
            matches!(word, "topic" | "pattern") && !rest.is_empty()
        };
        let is_remark = |line: &&str| {
            line.is_empty()
                || ["#", "//", "/*", "```"]
                    .iter()
                    .any(|it| line.starts_with(it))
        };
        let first = text.lines().map(str::trim).find(|line| !is_remark(line));
        match first.and_then(|line| line.chars().next()) {
            Some('{') => Kind::DynamicSecurity,
            Some('[') if !first.is_some_and(cells::is_section) => Kind::EmqxJson,
            _ => lines
                .find_map(|line| match (is_rule(line), has_hash(line)) {
                    (true, _) => Some(Kind::MosquittoAcl),
                    (_, true) => Some(Kind::MosquittoPasswords),
                    _ => None,
                })
                .unwrap_or(Kind::Csv),
        }
    }
}

pub async fn run(server: &Server, import: &Import) -> Result<(), Failure> {
    let files = import
        .files
        .iter()
        .map(|path| (path.display().to_string(), text_file::bytes(path)));
    upload::run(server, import, import.catalog(files)).await
}

impl Import {
    /// The kind and the text of a file. In mosquitto's files, a comment may have any encoding.
    fn decode(&self, bytes: &[u8]) -> Result<(Kind, String), String> {
        let text = text_file::decode(bytes)?;
        let kind = self.format.unwrap_or_else(|| Kind::of(&text.content));
        if matches!(kind, Kind::MosquittoPasswords | Kind::MosquittoAcl) {
            let used = syntax::lines(&text.content).map(|(number, line)| {
                let is_rule = matches!(syntax::first_word(line).0, "topic" | "pattern");
                if kind == Kind::MosquittoAcl && is_rule {
                    (number, syntax::without_comment(line))
                } else {
                    (number, line)
                }
            });
            text.check(used)?;
            return Ok((kind, text.content));
        }
        Ok((kind, text.checked()?))
    }

    /// Reads all files, given by name and content, and checks them against each other.
    fn catalog(&self, files: impl Iterator<Item = (String, Result<Vec<u8>, String>)>) -> Catalog {
        let mut catalog = Catalog::default();
        let mut acl = None;
        for (name, bytes) in files {
            let file = catalog.findings.add_file(name);
            let (kind, text) = match bytes.and_then(|bytes| self.decode(&bytes)) {
                Ok(decoded) => decoded,
                Err(why) => {
                    catalog.findings.error(file, why);
                    continue;
                }
            };
            let before = catalog.size();
            let text = text.as_str();
            match kind {
                Kind::Csv => columns::read(text, file, self, &mut catalog),
                Kind::EmqxJson => emqx::read(text, file, self, &mut catalog),
                Kind::MosquittoPasswords => password_file::read(text, file, &mut catalog),
                Kind::DynamicSecurity => {
                    dynamic_security::read(text, file, Version::V2_0, &mut catalog)
                }
                Kind::DynamicSecurity21 => {
                    dynamic_security::read(text, file, Version::V2_1, &mut catalog)
                }
                Kind::MosquittoAcl if acl.is_some() => catalog
                    .findings
                    .error(file, "an import has one ACL file at most"),
                Kind::MosquittoAcl => acl = Some(acl_file::read(text, file, &mut catalog)),
            }
            if catalog.size() == before {
                catalog
                    .findings
                    .error(file, "the file has no user, group or role");
            }
        }
        if self.hashing.is_given() && !catalog.has_hashes {
            let why = "--algorithm and its options have no effect, because no file has hashes that need them";
            catalog.findings.warning(Origin::default(), why);
        }
        catalog.drop_repetitions();
        if let Some(acl) = acl {
            acl.give_to_users(self.certificate, &mut catalog);
        }
        self.complete_users(&mut catalog);
        catalog
    }

    fn ignores(&self, heading: &str) -> bool {
        let is_it = |it: &String| headings::simplified(it) == headings::simplified(heading);
        self.ignore_column.iter().any(is_it)
    }

    fn complete_users(&self, catalog: &mut Catalog) {
        let links = |texts: &[String]| {
            texts
                .iter()
                .map(|text| Link::of_option(text))
                .collect::<Vec<_>>()
        };
        let (roles, groups) = (links(&self.role), links(&self.group));
        for user in catalog.users.iter_mut().chain(&mut catalog.additions) {
            for (own, common) in [(&mut user.roles, &roles), (&mut user.groups, &groups)] {
                own.retain(|link| common.iter().all(|other| other.name != link.name));
                own.extend(common.iter().cloned());
            }
            user.by_certificate |= self.certificate;
            if user.by_certificate && user.secret == Secret::Generated {
                user.secret = Secret::None;
            }
        }
    }
}

/// The lines of the parts of a JSON text, which must be asked for in their order.
struct JsonLines<'t> {
    text: &'t str,
    offset: usize,
    origin: Origin,
}

impl<'t> JsonLines<'t> {
    fn new(text: &'t str, file: Origin) -> Self {
        JsonLines {
            text,
            offset: 0,
            origin: file.at(1),
        }
    }

    fn origin_of(&mut self, part: &serde_json::value::RawValue) -> Origin {
        let offset = crate::json_text::offset_of(part, self.text);
        let between = self.text.get(self.offset..offset).unwrap_or_default();
        self.offset = offset;
        self.origin.line += between.matches('\n').count();
        self.origin
    }
}
