//! A file in TOML or JSON as a tree of values, with the lines of its keys.

use crate::json_text::{self, Mistake};
use serde_json::{Map, Value, value::RawValue};
use std::collections::HashMap;
use toml_edit::{Item, TableLike};

/// Section, name and field.
const PLACED_DEPTH: usize = 3;

pub struct Document {
    pub sections: Map<String, Value>,
    lines: HashMap<Vec<String>, usize>,
    /// The offset of each line end.
    line_ends: Vec<usize>,
}

impl Document {
    pub fn parse(text: &str) -> Result<Document, Mistake> {
        let mut document = Document {
            sections: Map::new(),
            lines: HashMap::new(),
            line_ends: text.match_indices('\n').map(|(at, _)| at).collect(),
        };
        let is_remark = |line: &&str| line.is_empty() || line.starts_with(['#', '/', '`']);
        let first = text.lines().map(str::trim).find(|line| !is_remark(line));
        let whole = match first.is_some_and(|line| line.starts_with('{')) {
            true => document.of_json(json_text::parse(text)?, text, &[])?,
            false => {
                raftmq_config::check_nesting(text).map_err(|deep| (deep.line, deep.to_string()))?;
                let parsed = toml_edit::Document::parse(text).map_err(|error| {
                    let at = error.span().map_or(0, |span| span.start);
                    let why = raftmq_config::explain_syntax(text, at, error.message());
                    (document.line_at(at), why)
                })?;
                document.of_table(parsed.as_table(), &[])
            }
        };
        if let Value::Object(sections) = whole {
            document.sections = sections;
        }
        Ok(document)
    }

    /// The line of a key, or of the nearest key above it; 0: none.
    pub fn line(&self, path: &[&str]) -> usize {
        let path = Vec::from_iter(path.iter().map(|key| (*key).to_owned()));
        let mut above = (1..=path.len()).rev();
        let found = above.find_map(|length| self.lines.get(&path[..length]));
        found.copied().unwrap_or(0)
    }

    fn line_at(&self, offset: usize) -> usize {
        self.line_ends.partition_point(|end| *end < offset) + 1
    }

    /// Notes the line of a key, and returns its path.
    fn place(&mut self, above: &[String], key: &str, offset: Option<usize>) -> Vec<String> {
        let path = [above, &[key.to_owned()]].concat();
        if let Some(offset) = offset.filter(|_| path.len() <= PLACED_DEPTH) {
            self.lines.insert(path.clone(), self.line_at(offset));
        }
        path
    }

    fn of_json(&mut self, part: &RawValue, text: &str, above: &[String]) -> Result<Value, Mistake> {
        let Some(members) = json_text::members(part).filter(|_| above.len() <= PLACED_DEPTH) else {
            let line = self.line_at(json_text::offset_of(part, text));
            return serde_json::from_str(part.get()).map_err(|error| (line, error.to_string()));
        };
        let mut object = Map::new();
        for member in members {
            let offset = json_text::offset_of(member.key, text);
            let path = self.place(above, &member.name, Some(offset));
            let value = self.of_json(member.value, text, &path)?;
            if object.insert(member.name.clone(), value).is_some() {
                let why = format!("{:?} is given twice. Remove one of them", member.name);
                return Err((self.line_at(offset), why));
            }
        }
        Ok(Value::Object(object))
    }

    fn of_table(&mut self, table: &dyn TableLike, above: &[String]) -> Value {
        let entries = table.iter().map(|(key, item)| {
            let span = table.key(key).and_then(|key| key.span());
            let path = self.place(above, key, span.map(|it| it.start));
            let value = match item {
                Item::None => Value::Null,
                Item::Value(value) => self.of_value(value, &path),
                Item::Table(table) => self.of_table(table, &path),
                Item::ArrayOfTables(all) => all.iter().map(|it| self.of_table(it, &path)).collect(),
            };
            (key.to_owned(), value)
        });
        Value::Object(entries.collect())
    }

    fn of_value(&mut self, value: &toml_edit::Value, path: &[String]) -> Value {
        use toml_edit::Value as Toml;
        match value {
            Toml::String(it) => it.value().as_str().into(),
            Toml::Integer(it) => (*it.value()).into(),
            Toml::Float(it) => (*it.value()).into(),
            Toml::Boolean(it) => (*it.value()).into(),
            Toml::Datetime(it) => it.value().to_string().into(),
            Toml::Array(all) => all.iter().map(|it| self.of_value(it, path)).collect(),
            Toml::InlineTable(table) => self.of_table(table, path),
        }
    }
}
