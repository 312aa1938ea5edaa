//! The settings of an RMQTT file by their dotted names. A converter takes each one out, so none is forgotten.

use crate::convert::report::{Place, Report};
use raftmq_plugin_api::file::{bytes as rmqtt_size, duration as rmqtt_duration, line_of};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};
use toml_edit::{Document, Formatted, Item, TableLike, visit::Visit};

/// The offsets of the strings that had bytes which are not UTF-8.
#[derive(Default)]
struct DamagedStrings(Vec<usize>);

impl Visit<'_> for DamagedStrings {
    fn visit_string(&mut self, string: &Formatted<String>) {
        if string.value().contains(char::REPLACEMENT_CHARACTER) {
            self.0.extend(string.span().map(|span| span.start));
        }
    }
}

pub(super) struct Keys<'r> {
    file: PathBuf,
    items: BTreeMap<String, Item>,
    lines: BTreeMap<String, usize>,
    pub report: &'r mut Report,
}

impl<'r> Keys<'r> {
    /// Invalid TOML is a stop, and has no settings.
    pub fn read(file: &Path, text: &str, report: &'r mut Report) -> Keys<'r> {
        let mut keys = Keys {
            file: file.to_owned(),
            items: BTreeMap::new(),
            lines: BTreeMap::new(),
            report,
        };
        if let Err(deep) = raftmq_config::check_nesting(text) {
            keys.report
                .stop(&Place::line(file, deep.line), deep.to_string());
            return keys;
        }
        match Document::parse(text) {
            Ok(document) => {
                let mut damaged = DamagedStrings::default();
                damaged.visit_table(document.as_table());
                for offset in damaged.0 {
                    let place = Place::line(file, line_of(text, offset));
                    keys.report
                        .stop(&place, "the value is not UTF-8. Save the file as UTF-8");
                }
                keys.add("", document.as_table(), text);
            }
            Err(error) => {
                let line = line_of(text, error.span().map_or(0, |span| span.start));
                keys.report.stop(&Place::line(file, line), error.message());
            }
        }
        keys
    }

    fn add(&mut self, prefix: &str, table: &dyn TableLike, text: &str) {
        for (name, item) in table.iter() {
            let key = format!("{prefix}{}", name.to_lowercase());
            match item.as_table_like() {
                Some(inner) => self.add(&format!("{key}."), inner, text),
                None => {
                    self.lines.insert(
                        key.clone(),
                        line_of(text, item.span().map_or(0, |span| span.start)),
                    );
                    self.items.insert(key, item.clone());
                }
            }
        }
    }

    /// The names of the settings that have not been taken, in the order of the file.
    pub fn left(&self) -> Vec<String> {
        let mut names: Vec<String> = self.items.keys().cloned().collect();
        names.sort_by_key(|name| self.lines.get(name).copied());
        names
    }

    pub fn has(&self, key: &str) -> bool {
        self.items.contains_key(key)
    }

    pub fn discard(&mut self, prefix: &str) {
        self.items.retain(|key, _| !key.starts_with(prefix));
    }

    pub fn place(&self, key: &str) -> Place {
        match self.lines.get(key) {
            Some(line) => Place::line(&self.file, *line),
            None => Place::file(&self.file),
        }
    }

    pub fn note(&mut self, key: &str, text: &str) {
        let place = self.place(key);
        self.report.note(&place, format!("{key}: {text}"));
    }

    pub fn look(&mut self, key: &str, text: &str) {
        let place = self.place(key);
        self.report.look(&place, format!("{key}: {text}"));
    }

    pub fn stop(&mut self, key: &str, text: &str) {
        let place = self.place(key);
        self.report.stop(&place, format!("{key}: {text}"));
    }

    /// Takes a setting out. RMQTT also accepts flags and numbers in quotes, so `read` gets each value as text.
    pub fn take<T>(
        &mut self,
        key: &str,
        wanted: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let item = self.items.remove(key)?;
        let text = item
            .as_str()
            .map(str::to_owned)
            .or_else(|| item.as_bool().map(|flag| flag.to_string()))
            .or_else(|| item.as_integer().map(|number| number.to_string()))
            .or_else(|| item.as_float().map(|number| number.to_string()));
        let value = text.as_deref().and_then(read);
        if value.is_none() {
            self.stop(key, &format!("expected {wanted}"));
        }
        value
    }

    pub fn text(&mut self, key: &str) -> Option<String> {
        self.take(key, "a text", |text| Some(text.to_owned()))
    }

    pub fn flag(&mut self, key: &str) -> Option<bool> {
        self.take(key, "true or false", |text| {
            text.to_lowercase().parse().ok()
        })
    }

    pub fn number(&mut self, key: &str) -> Option<u64> {
        self.take(key, "a number", |text| text.parse().ok())
    }

    pub fn seconds(&mut self, key: &str) -> Option<u64> {
        self.take(key, "a duration", |text| {
            rmqtt_duration(text).ok().map(|time| time.as_secs())
        })
    }

    pub fn bytes(&mut self, key: &str) -> Option<u64> {
        self.take(key, "a size", |text| rmqtt_size(text).ok())
    }

    pub fn list(&mut self, key: &str) -> Vec<String> {
        let Some(item) = self.items.remove(key) else {
            return Vec::new();
        };
        let list: Option<Vec<String>> = item.as_array().and_then(|list| {
            list.iter()
                .map(|value| value.as_str().map(str::to_owned))
                .collect()
        });
        if list.is_none() {
            self.stop(key, "expected a list of texts");
        }
        list.unwrap_or_default()
    }
}
