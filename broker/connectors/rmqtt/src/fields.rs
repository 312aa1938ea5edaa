//! One table of a file. Its reader takes the settings that it knows, and the rest are mistakes.

use raftmq_plugin_api::{Mistake, file};
use std::{cell::RefCell, collections::BTreeMap};
use toml::{Table, Value};

/// A file's text, and the remarks about it so far.
pub(crate) struct Page<'t> {
    pub text: &'t str,
    pub remarks: RefCell<Vec<String>>,
}

/// The settings of a table and of its inner tables, by names such as `remote.topic`.
pub(crate) struct Fields<'t> {
    page: &'t Page<'t>,
    /// The keys and list indexes that lead to the table.
    place: Vec<String>,
    /// The keys that lead from the table to each setting. A key can contain dots.
    paths: BTreeMap<String, Vec<String>>,
    untaken: BTreeMap<String, Value>,
    asked: Vec<String>,
}

impl<'t> Fields<'t> {
    pub fn new(page: &'t Page<'t>, place: Vec<String>, table: Table) -> Self {
        let mut fields = Self {
            page,
            place,
            paths: BTreeMap::new(),
            untaken: BTreeMap::new(),
            asked: Vec::new(),
        };
        fields.flatten(&[], table);
        fields
    }

    fn flatten(&mut self, outer: &[String], table: Table) {
        for (key, value) in table {
            let path = [outer, &[key][..]].concat();
            match value {
                Value::Table(inner) => self.flatten(&path, inner),
                value => {
                    self.untaken.insert(path.join("."), value);
                    self.paths.insert(path.join("."), path);
                }
            }
        }
    }

    /// A text about a setting, behind its line and its name. It must not quote a value that may be a secret.
    pub fn about(&self, name: &str, text: &str) -> String {
        let own = self
            .paths
            .get(name)
            .cloned()
            .unwrap_or_else(|| name.split('.').map(str::to_owned).collect());
        let mut steps = self
            .place
            .iter()
            .chain(own.iter().filter(|step| !step.is_empty()))
            .rev();
        let innermost = Mistake::new(steps.next().map_or("", String::as_str), text);
        steps
            .fold(innermost, |mistake, outer| mistake.within(outer))
            .render(self.page.text)
    }

    pub fn remark(&self, name: &str, text: &str) {
        self.page.remarks.borrow_mut().push(self.about(name, text));
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        self.asked.push(name.to_owned());
        self.untaken.remove(name)
    }

    /// As in RMQTT, a number or a boolean counts as its text. An empty text counts as missing.
    pub fn text(&mut self, name: &str) -> Result<Option<String>, String> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text).filter(|text| !text.is_empty())),
            Some(Value::Integer(number)) => Ok(Some(number.to_string())),
            Some(Value::Boolean(flag)) => Ok(Some(flag.to_string())),
            Some(_) => Err(self.about(name, "must be a text, a whole number, true or false")),
        }
    }

    /// A keyword, in lower case.
    pub fn word(&mut self, name: &str) -> Result<Option<String>, String> {
        Ok(self
            .text(name)?
            .map(|text| text.trim().to_ascii_lowercase()))
    }

    pub fn required(&mut self, name: &str) -> Result<String, String> {
        self.text(name)?.ok_or_else(|| {
            let like = self
                .untaken
                .keys()
                .map(String::as_str)
                .find(|written| !raftmq_config::hint(written, [name]).is_empty());
            match like {
                Some(written) => {
                    self.about(written, &format!("is unknown; did you mean {name:?}?"))
                }
                None => self.about(name, "is missing"),
            }
        })
    }

    /// The value that `parse` makes of the setting's text.
    pub fn parsed<T>(
        &mut self,
        name: &str,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, String> {
        let word = self.word(name)?;
        word.map(|word| parse(&word).map_err(|why| self.about(name, &why)))
            .transpose()
    }

    pub fn flag(&mut self, name: &str) -> Result<Option<bool>, String> {
        self.parsed(name, |word| {
            word.parse::<bool>()
                .map_err(|_| "must be true or false".to_owned())
        })
    }

    pub fn number(&mut self, name: &str) -> Result<Option<i64>, String> {
        self.parsed(name, |word| {
            word.parse::<i64>()
                .map_err(|_| "must be a whole number".to_owned())
        })
    }

    /// A duration, rounded up to seconds.
    pub fn seconds(&mut self, name: &str) -> Result<Option<u32>, String> {
        self.parsed(name, |word| {
            Ok(
                u32::try_from(file::duration(word)?.as_millis().div_ceil(1_000))
                    .unwrap_or(u32::MAX),
            )
        })
    }

    /// The tables of a list.
    pub fn list(&mut self, name: &str) -> Result<Vec<Fields<'t>>, String> {
        let is_table = self.untaken.keys().any(|key| {
            key.strip_prefix(name)
                .is_some_and(|rest| rest.starts_with('.'))
        });
        let taken = self.take(name);
        let wrong = || self.about(name, "must be a list of tables, with [[double brackets]]");
        let items = match taken {
            None if !is_table => Vec::new(),
            Some(Value::Array(items)) => items,
            _ => return Err(wrong()),
        };
        let inner = |(index, item): (usize, Value)| match item {
            Value::Table(table) => {
                let place = [&self.place[..], &[name.to_owned(), index.to_string()][..]].concat();
                Ok(Fields::new(self.page, place, table))
            }
            _ => Err(wrong()),
        };
        items.into_iter().enumerate().map(inner).collect()
    }

    /// Takes settings without an effect. `instead` describes the behaviour that applies.
    pub fn ignore(&mut self, names: &[&str], instead: &str) {
        for name in names {
            if self.take(name).is_some() {
                self.remark(name, &format!("has no effect: {instead}"));
            }
        }
    }

    /// The names of the settings that nobody has taken.
    pub fn rest(&self) -> Vec<String> {
        self.untaken.keys().cloned().collect()
    }

    /// Refuses the settings that nobody has taken.
    pub fn finish(&self) -> Result<(), String> {
        let Some(name) = self.untaken.keys().next() else {
            return Ok(());
        };
        let hint = raftmq_config::hint(name, self.asked.iter().map(String::as_str));
        Err(self.about(name, &format!("is unknown{hint}")))
    }
}
