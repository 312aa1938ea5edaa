//! The file layer: parses TOML and records the position of every value.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::foreign_file::{self, ForeignFile};
use super::load::{FILE_VARIABLE, Layers, Sources};
use super::origin::{Origin, Problem};
use super::settings::{GROUPS, Setting};
use super::suggest::{closest, hint};
use super::value::{Input, Raw};
use super::{SETTINGS, habits, listener, syntax};

/// Maximum size of a configuration file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The file to read, if one is named.
pub(super) fn path(sources: &Sources) -> Option<PathBuf> {
    let named = |(name, value): &&(std::ffi::OsString, std::ffi::OsString)| {
        name == FILE_VARIABLE && !value.is_empty()
    };
    let from_environment = || sources.environment.iter().find(named);
    let variable = || from_environment().map(|(_, value)| PathBuf::from(value));
    sources.file.clone().or_else(variable)
}

/// Reads the file into the layers.
pub(super) fn read(path: &Path, layers: &mut Layers) {
    let name: Arc<str> = path.display().to_string().into();
    match text_of(path) {
        Ok(text) => read_text(&Place::new(name, &text), layers),
        Err(message) => {
            let problem = Problem::new(Origin::WholeFile(name), message);
            layers.problems.push(problem);
        }
    }
}

/// The text of a small file, or the reason why it cannot be read.
pub(super) fn text_of(path: &Path) -> Result<String, String> {
    crate::text_file::read(path, FILE_BYTES_MAX)
}

/// Turns byte offsets of the text into lines and columns.
struct Place<'t> {
    path: Arc<str>,
    text: &'t str,
}

impl<'t> Place<'t> {
    fn new(path: Arc<str>, text: &'t str) -> Self {
        Self { path, text }
    }

    fn of(&self, offset: usize) -> Origin {
        let before = self.text.get(..offset).unwrap_or(self.text);
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        Origin::File {
            path: self.path.clone(),
            line: before.matches('\n').count() + 1,
            column: before[line_start..].chars().count() + 1,
        }
    }

    fn line_of(&self, offset: usize) -> usize {
        let before = self.text.get(..offset).unwrap_or(self.text);
        before.matches('\n').count()
    }
}

/// Reports TOML syntax errors and still reads the rest, so that one mistyped quote does not hide other mistakes. Only
/// the broken lines are skipped.
fn read_text(place: &Place<'_>, layers: &mut Layers) {
    if let Err(deep) = crate::check_nesting(place.text) {
        let origin = Origin::File {
            path: place.path.clone(),
            line: deep.line,
            column: 1,
        };
        return layers.problems.push(Problem::new(origin, deep.to_string()));
    }
    let (document, errors) = DeTable::parse_recoverable(place.text);
    let foreign = match errors.is_empty() {
        true => foreign_file::of_rmqtt(document.get_ref()),
        false => {
            ForeignFile::of(place.text).map(|kind| format!("is not TOML, and {}", kind.advice()))
        }
    };
    if let Some(message) = foreign {
        let problem = Problem::new(Origin::WholeFile(place.path.clone()), message);
        return layers.problems.push(problem);
    }
    let broken: Vec<usize> = errors
        .iter()
        .filter_map(|error| error.span())
        .map(|span| place.line_of(span.start))
        .collect();
    for error in &errors {
        let offset = error.span().map_or(0, |span| span.start);
        let message = syntax::explain(place.text, offset, error.message());
        let problem = Problem::new(place.of(offset), message);
        layers.problems.push(problem);
    }
    let mut reader = TableWalk {
        place,
        broken: &broken,
        layers,
    };
    reader.document(document.get_ref());
}

struct TableWalk<'r, 't> {
    place: &'r Place<'t>,
    broken: &'r [usize],
    layers: &'r mut Layers,
}

impl TableWalk<'_, '_> {
    fn document(&mut self, document: &DeTable<'_>) {
        for (name, value) in document.iter() {
            if self.is_broken(name.span().start) {
                continue;
            }
            if name.get_ref() == listener::GROUP {
                self.listeners(value);
                continue;
            }
            let known = GROUPS.iter().any(|group| group.name == name.get_ref());
            match (known, value.get_ref()) {
                (true, DeValue::Table(table)) => self.group(name.get_ref(), table),
                (true, _) => {
                    let name = name.get_ref();
                    let message = format!("{name:?} is a group of settings: write [{name}]");
                    self.complain(value.span().start, message);
                }
                (false, _) => {
                    let message = unknown_group(name.get_ref(), value.get_ref());
                    self.complain(name.span().start, message);
                }
            }
        }
    }

    /// Reads all `[listener.<name>]` tables.
    fn listeners(&mut self, all: &Spanned<DeValue<'_>>) {
        let wrong = "a listener has a name: write [listener.<name>]";
        let DeValue::Table(all_by_name) = all.get_ref() else {
            return self.complain(all.span().start, wrong.to_owned());
        };
        for (name, value) in all_by_name.iter() {
            let DeValue::Table(listener) = value.get_ref() else {
                self.complain(name.span().start, wrong.to_owned());
                continue;
            };
            for (field, value) in listener.iter() {
                if !self.is_broken(field.span().start) {
                    let key = format!("{}.{}", name.get_ref(), field.get_ref());
                    let input = self.input(value);
                    listener::set(self.layers, &key, &input);
                }
            }
        }
    }

    fn group(&mut self, group: &str, table: &DeTable<'_>) {
        for (name, value) in table.iter() {
            if self.is_broken(name.span().start) {
                continue;
            }
            match Setting::find(&format!("{group}.{}", name.get_ref())) {
                Some(setting) => {
                    let input = self.input(value);
                    self.layers.set(setting, &input);
                }
                None => {
                    let message = unknown_key(group, name.get_ref());
                    self.complain(name.span().start, message);
                }
            }
        }
    }

    fn is_broken(&self, offset: usize) -> bool {
        self.broken.contains(&self.place.line_of(offset))
    }

    fn complain(&mut self, offset: usize, message: String) {
        let problem = Problem::new(self.place.of(offset), message);
        self.layers.problems.push(problem);
    }

    fn input(&self, value: &Spanned<DeValue<'_>>) -> Input {
        let raw = match value.get_ref() {
            DeValue::String(text) => Raw::Text(text.to_string()),
            DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix())
                .map_or(Raw::Other("an integer beyond 128 bits"), Raw::Integer),
            DeValue::Float(number) => number
                .as_str()
                .parse()
                .map_or(Raw::Other("a number"), Raw::Float),
            DeValue::Boolean(value) => Raw::Bool(*value),
            DeValue::Datetime(_) => Raw::Other("a date or time"),
            DeValue::Array(elements) => {
                Raw::List(elements.iter().map(|element| self.input(element)).collect())
            }
            DeValue::Table(fields) => Raw::Table(
                fields
                    .iter()
                    .map(|(name, value)| (name.get_ref().to_string(), self.input(value)))
                    .collect(),
            ),
        };
        let at = self.place.of(value.span().start);
        Input { at, raw }
    }
}

/// The message for an unknown top-level key: a mistyped group, or a setting outside its group.
fn unknown_group(name: &str, value: &DeValue<'_>) -> String {
    let groups = GROUPS.iter().map(|group| group.name);
    let groups = groups.chain([listener::GROUP]);
    let hint = habits::advice(name).unwrap_or_else(|| hint(name, groups));
    if value.is_table() {
        return format!("unknown group [{name}]{hint}");
    }
    match SETTINGS.iter().find(|setting| setting.name() == name) {
        Some(setting) => format!("{name:?} belongs under [{}]", setting.group()),
        None => format!("unknown key {name:?}{hint}"),
    }
}

fn unknown_key(group: &str, name: &str) -> String {
    let own = SETTINGS
        .iter()
        .filter(|setting| setting.group() == group)
        .map(Setting::name);
    let elsewhere = SETTINGS.iter().find(|setting| setting.name() == name);
    if let Some(advice) = habits::advice(name) {
        return format!("unknown key {name:?} in [{group}]{advice}");
    }
    if elsewhere.is_none()
        && listener::LISTENER_SETTINGS
            .iter()
            .any(|setting| setting.name == name)
    {
        return format!("unknown key {name:?} in [{group}]; it belongs under [listener.<name>]");
    }
    match (closest(name, own), elsewhere) {
        (_, Some(setting)) => format!(
            "unknown key {name:?} in [{group}]; it belongs under [{}]",
            setting.group()
        ),
        (Some(close), None) => {
            format!("unknown key {name:?} in [{group}]; did you mean {close:?}?")
        }
        (None, None) => format!("unknown key {name:?} in [{group}]"),
    }
}
