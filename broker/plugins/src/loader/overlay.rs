//! Overrides a plugin's file with environment variables, as in RMQTT: `RMQTT_PLUGIN_RMQTT_HTTP_API_MAX_ROW_LIMIT` sets
//! `max_row_limit` of `rmqtt-http-api`.
//!
//! A plugin parses a single text and reports errors by line. The values are therefore written into the text, and a
//! message about such a line names the variable instead. Variables are untyped, so each interpretation is tried until
//! the plugin accepts one.

use raftmq_config::RmqttVariable;
use raftmq_plugin_api::Prepared;
use std::path::Path;
use toml_edit::{Array, DocumentMut, Item, Table, TableLike, Value};

/// A setting from an environment variable. Not `Debug`, because it may be a secret.
pub(crate) struct Override {
    variable: String,
    /// The enclosing tables, then the setting's name.
    path: Vec<String>,
    /// Possible interpretations of the value, the likeliest first; never empty.
    readings: Vec<Value>,
}

impl Override {
    /// `None`: the variable is not for this plugin.
    ///
    /// # Errors
    /// The value is not UTF-8.
    pub fn new(variable: &RmqttVariable, plugin: &str) -> Option<Result<Override, String>> {
        let setting = variable.setting_of(plugin)?;
        let name = variable.name.escape_debug().to_string();
        let Some(value) = &variable.value else {
            return Some(Err(format!("{name}: the value is not UTF-8")));
        };
        Some(Ok(Override {
            variable: name,
            path: setting.split('.').map(str::to_owned).collect(),
            readings: readings(value),
        }))
    }

    /// Whether the variable sets this key of the file, or a key within it.
    pub fn sets(&self, key: &str) -> bool {
        self.path.first().is_some_and(|first| first == key)
    }

    /// Name of the variable.
    pub fn variable(&self) -> &str {
        &self.variable
    }
}

/// Interprets a value as a string, as a TOML value, and as RMQTT's space-separated list.
fn readings(value: &str) -> Vec<Value> {
    let typed = value.trim().parse::<Value>().ok();
    let words: Array = value.split_whitespace().collect();
    let mut readings = vec![Value::from(value)];
    readings.extend(typed.filter(|value| !value.is_str()));
    readings.push(words.into());
    readings
}

/// A plugin's validated settings, and the origin of each line.
pub(crate) struct Read {
    pub prepared: Box<dyn Prepared>,
    pub lines: Lines,
    /// The text that the plugin has read.
    pub text: String,
}

/// Parses the file's text with the overrides applied.
///
/// # Errors
/// A setting is invalid. The message gives the file and line, or the variable.
pub(crate) fn read(
    path: &Path,
    text: &str,
    overrides: &[Override],
    prepare: impl Fn(&str) -> Result<Box<dyn Prepared>, String>,
) -> Result<Read, String> {
    let mut tried = vec![0; overrides.len()];
    let mut refusals: Vec<Vec<String>> = vec![Vec::new(); overrides.len()];
    loop {
        let (text, lines) = written(text, overrides, &tried)?;
        let problem = match prepare(&text) {
            Ok(prepared) => {
                return Ok(Read {
                    prepared,
                    lines,
                    text,
                });
            }
            Err(problem) => problem,
        };
        let Some((index, why)) = lines.overridden(&problem) else {
            return Err(format!("{}: {}", path.display(), lines.render(&problem)));
        };
        refusals[index].push(why.to_owned());
        tried[index] += 1;
        if tried[index] == overrides[index].readings.len() {
            let why = likeliest(&refusals[index]);
            return Err(format!("{}: {why}", overrides[index].variable));
        }
    }
}

/// Picks the most useful error: one about the value rather than about its type.
fn likeliest(refusals: &[String]) -> &str {
    let typed = refusals.iter().find(|why| !why.contains("invalid type"));
    typed.or(refusals.first()).map_or("", String::as_str)
}

/// The origin of a line of the merged text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// A line of the file, from 1.
    File(usize),
    /// The index of an override.
    Override(usize),
}

/// The origin of each line of the merged text.
pub(crate) struct Lines {
    sources: Vec<Source>,
    /// Names of the overrides' variables.
    variables: Vec<String>,
}

impl Lines {
    /// Replaces the leading line number of a message with the file's line or the variable's name.
    pub fn render(&self, message: &str) -> String {
        match self.source(message) {
            Some((Source::File(line), why)) => format!("line {line}: {why}"),
            Some((Source::Override(index), why)) => format!("{}: {why}", self.variables[index]),
            None => message.to_owned(),
        }
    }

    /// The index of the override that a message is about, and the rest of the message.
    fn overridden<'m>(&self, message: &'m str) -> Option<(usize, &'m str)> {
        match self.source(message)? {
            (Source::Override(index), why) => Some((index, why)),
            (Source::File(_), _) => None,
        }
    }

    fn source<'m>(&self, message: &'m str) -> Option<(Source, &'m str)> {
        let (line, why) = message.strip_prefix("line ")?.split_once(": ")?;
        let line: usize = line.parse().ok()?;
        Some((*self.sources.get(line.checked_sub(1)?)?, why))
    }

    /// Updates the origins after override `index` has changed one range of lines.
    fn follow(&mut self, before: &str, after: &str, index: usize) {
        let (before, after): (Vec<_>, Vec<_>) = (before.lines().collect(), after.lines().collect());
        let same = |(a, b): &(&&str, &&str)| a == b;
        let first = before.iter().zip(&after).take_while(same).count();
        let rest = before[first..]
            .iter()
            .rev()
            .zip(after[first..].iter().rev());
        let last = rest.take_while(same).count();
        let new = vec![Source::Override(index); after.len() - first - last];
        self.sources.splice(first..before.len() - last, new);
    }
}

/// Writes each override into the text, in the interpretation that `tried` selects.
fn written(text: &str, overrides: &[Override], tried: &[usize]) -> Result<(String, Lines), String> {
    let variables = overrides.iter().map(|own| own.variable.clone());
    // One extra line, because a message may refer to the end of the text.
    let sources = (1..=text.lines().count() + 1).map(Source::File);
    let mut lines = Lines {
        sources: sources.collect(),
        variables: variables.collect(),
    };
    let mut text = text.to_owned();
    for (index, own) in overrides.iter().enumerate() {
        // The plugin itself reports invalid TOML, with its line.
        let Ok(Ok(mut document)) =
            raftmq_config::check_nesting(&text).map(|()| text.parse::<DocumentMut>())
        else {
            break;
        };
        let value = own.readings[tried[index]].clone();
        put(document.as_table_mut(), &own.path, value)
            .map_err(|why| format!("{}: {why}", own.variable))?;
        let new = document.to_string();
        lines.follow(&text, &new, index);
        text = new;
    }
    Ok((text, lines))
}

fn put(table: &mut dyn TableLike, path: &[String], value: Value) -> Result<(), String> {
    match path {
        [] => Ok(()),
        [name] => {
            match table.get_mut(name) {
                Some(item) => *item = Item::Value(value),
                None => {
                    table.insert(name, Item::Value(value));
                }
            }
            Ok(())
        }
        [name, rest @ ..] => {
            let new = || {
                let mut table = Table::new();
                table.set_dotted(true);
                Item::Table(table)
            };
            let inner = table.entry(name).or_insert_with(new);
            let inner = inner.as_table_like_mut();
            put(inner.ok_or(format!("{name} is not a table"))?, rest, value)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_plugin_api::Extensions;
    use raftmq_plugin_api::file;
    use serde::{Deserialize, Serialize};

    #[derive(Debug, Default, Serialize, Deserialize)]
    #[serde(deny_unknown_fields, default)]
    struct Settings {
        name: Option<String>,
        number: Option<u8>,
        on: Option<bool>,
        list: Option<Vec<String>>,
        address: Option<std::net::SocketAddr>,
        inner: Option<Box<Settings>>,
    }

    impl Prepared for Settings {
        fn config(&self) -> serde_json::Value {
            serde_json::json!(self)
        }

        fn extend(&self, _: &mut Extensions) {}
    }

    fn prepared(text: &str, variables: &[(&str, &str)]) -> Result<serde_json::Value, String> {
        let overrides = variables.iter().map(|(name, value)| {
            let variable = RmqttVariable {
                name: format!("RMQTT_PLUGIN_A_B_{name}"),
                value: Some((*value).to_owned()),
            };
            Override::new(&variable, "a-b").expect("its own")
        });
        let overrides: Vec<_> = overrides.collect::<Result<_, _>>()?;
        let prepare = |text: &str| -> Result<Box<dyn Prepared>, String> {
            Ok(Box::new(file::parse::<Settings>(text)?))
        };
        let read = read(Path::new("a-b.toml"), text, &overrides, prepare)?;
        let mut config = read.prepared.config();
        let given = config.as_object_mut().expect("an object");
        given.retain(|_, value| !value.is_null());
        Ok(config)
    }

    #[test]
    fn a_variable_overrides_the_file_and_gets_the_type_of_the_setting() {
        let file = "name = 'file' # kept\nnumber = 1\n\n[inner]\nname = 'x'\n";
        let variables = [
            ("NAME", "5"),
            ("NUMBER", "7"),
            ("ON", "true"),
            ("LIST", "one two"),
            ("ADDRESS", "127.0.0.1:1"),
        ];
        let config = prepared(file, &variables).expect("good settings");
        assert_eq!(config["name"], "5");
        assert_eq!(
            (&config["number"], &config["on"]),
            (&7.into(), &true.into())
        );
        assert_eq!(config["list"], serde_json::json!(["one", "two"]));
        assert_eq!(config["address"], "127.0.0.1:1");
        assert_eq!(config["inner"]["name"], "x");
    }

    #[test]
    fn a_dotted_name_sets_a_key_in_an_existing_or_new_table() {
        for file in [
            "",
            "[inner]\nnumber = 1",
            "inner = { number = 1 }",
            "inner.number = 1",
        ] {
            let config = prepared(file, &[("INNER.NAME", "x")]).expect(file);
            assert_eq!(config["inner"]["name"], "x", "{file}");
        }
        let refused = prepared("name = 'x'", &[("NAME.X", "s3cret")]);
        assert_eq!(
            refused,
            Err("RMQTT_PLUGIN_A_B_NAME.X: name is not a table".into())
        );
    }

    #[test]
    fn an_invalid_variable_is_reported_by_name_without_its_value() {
        for (name, value, why) in [
            ("NUMBER", "s3cret", "expected u8"),
            ("ADDRESS", "s3cret", "socket address"),
            ("NAMES", "s3cret", "unknown field"),
        ] {
            let refused = prepared("\nname = 'x'\n", &[(name, value)]).expect_err(name);
            let begin = format!("RMQTT_PLUGIN_A_B_{name}: ");
            assert!(refused.starts_with(&begin), "{refused}");
            assert!(refused.contains(why), "{refused}");
            assert!(!refused.contains("s3cret"), "{refused}");
        }
    }

    #[test]
    fn overrides_do_not_shift_reported_line_numbers() {
        let variables = [("ON", "true"), ("LIST", "a"), ("INNER.ON", "true")];
        for (file, place) in [
            ("name = 'x'\nwrong = 1\n", "a-b.toml: line 2: "),
            ("list = [\n'a',\n'b'\n]\n\nwrong = 1", "a-b.toml: line 6: "),
            ("[inner]\non = false\nwrong = 1", "a-b.toml: line 3: "),
            ("\r\nname = 'x'\r\nwrong = 1\r\n", "a-b.toml: line 3: "),
            ("name = 'x'\nwrong", "a-b.toml: line 2: "),
        ] {
            let refused = prepared(file, &variables).expect_err(file);
            assert!(refused.starts_with(place), "{file}: {refused}");
        }
    }
}
