//! The options that `connector add` and `set` share, and their form in the API.

use crate::ctl::{
    Failure,
    confirmation::password,
    streams::{
        filter,
        measures::{age, size},
    },
    text_file,
};
use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::Path;

/// The behaviour of a connector's own stream at its size limit.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum WhenFull {
    Refuse,
    #[value(aliases = ["drop-oldest", "drop_oldest"])]
    Drop,
}

/// The parts of a definition that the command line gives.
#[derive(Debug, Default, PartialEq, Args)]
pub struct Settings {
    /// Send the messages that match this topic filter; can be repeated. 'set' replaces all filters
    #[arg(long = "topic", value_name = "FILTER", value_parser = filter)]
    topics: Vec<String>,
    /// Send messages to this target, such as postgres://user@db/plant
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Publish the messages of this target, such as kafka://broker:9092
    #[arg(long, value_name = "URL", conflicts_with = "to")]
    from: Option<String>,
    /// Short for --set table=TABLE
    #[arg(long)]
    table: Option<String>,
    /// JSON file that fills the table's columns from topic levels and JSON fields. - is standard input
    #[arg(long, value_name = "FILE")]
    mapping: Option<String>,
    /// A setting of the target; can be repeated. 'add --help' lists them
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = pair)]
    settings: Vec<(String, String)>,
    /// Read a secret, such as password, from this file on each node
    #[arg(long = "secret-file", value_name = "NAME=PATH", value_parser = pair)]
    secret_files: Vec<(String, String)>,
    /// Read a secret from this environment variable of each node
    #[arg(long = "secret-variable", value_name = "NAME=VARIABLE", value_parser = pair)]
    secret_variables: Vec<(String, String)>,
    /// Read the secret 'password' from standard input, and store it in the cluster
    #[arg(long)]
    password_stdin: bool,
    /// Size of the connector's own stream on each node, such as 50GiB [at first: 1GiB]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    max_bytes: Option<u64>,
    /// When unsent messages fill that stream, refuse publishers or drop the oldest ones [at first: refuse]
    #[arg(long, value_name = "POLICY")]
    when_full: Option<WhenFull>,
    /// The most messages in one batch [at first: 10000]
    #[arg(long, value_name = "COUNT")]
    batch_messages: Option<u32>,
    /// Time limit for a connection or a batch, such as 10s or 2m [at first: 30s]
    #[arg(long, value_name = "TIME", value_parser = age)]
    timeout: Option<u64>,
}

impl Settings {
    /// The given fields of a definition. Reads the mapping and the password.
    pub(super) fn fields(self) -> Result<Value, Failure> {
        let direction = self
            .to
            .as_ref()
            .map(|_| "out")
            .or(self.from.as_ref().map(|_| "in"));
        let mut fields = json!({
            "url": self.to.or(self.from).as_deref().map(str::trim),
            "direction": direction,
            "topics": Some(self.topics).filter(|topics| !topics.is_empty()),
            "mapping": self.mapping.as_deref().map(mapping).transpose()?,
            "max_bytes": self.max_bytes,
            "when_full": self.when_full,
            "batch_messages": self.batch_messages,
            "timeout_seconds": self.timeout,
        });
        if let Value::Object(fields) = &mut fields {
            fields.retain(|_, value| !value.is_null());
        }
        let table = self.table.map(|table| ("table".to_owned(), table));
        for (name, value) in table.into_iter().chain(self.settings) {
            put_once(&mut fields["settings"], &name, value.into())?;
        }
        let files = self
            .secret_files
            .into_iter()
            .map(|(name, path)| (name, json!({"file": path})));
        let variables = self
            .secret_variables
            .into_iter()
            .map(|(name, it)| (name, json!({"variable": it})));
        let password = self.password_stdin.then(password).transpose()?;
        let password = password.map(|text| ("password".to_owned(), json!({"value": text})));
        for (name, source) in files.chain(variables).chain(password) {
            put_once(&mut fields["secrets"], &name, source)?;
        }
        Ok(fields)
    }
}

fn put_once(object: &mut Value, name: &str, value: Value) -> Result<(), Failure> {
    match std::mem::replace(&mut object[name], value) {
        Value::Null => Ok(()),
        _ => Err(Failure::refused(&format!("'{name}' is given twice"))),
    }
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.to_owned()))
        }
        _ => Err("write a name, '=' and a value, without spaces between them".to_owned()),
    }
}

/// The JSON of a file, or of the argument itself.
pub(in crate::ctl) fn mapping(argument: &str) -> Result<Value, Failure> {
    let (source, text) = match argument.trim_start().starts_with(['{', '[']) {
        true => ("the mapping", Ok(argument.to_owned())),
        false => (argument, text_file::read(Path::new(argument))),
    };
    text.and_then(|text| parsed(&text))
        .map_err(|why| Failure::refused(&format!("{source}: {why}")))
}

fn parsed(text: &str) -> Result<Value, String> {
    let whole = crate::json_text::parse(text).map_err(|(_, why)| why)?;
    match serde_json::from_str(whole.get()).map_err(|error| error.to_string())? {
        Value::Null => Err("the mapping is null".to_owned()),
        mapping => Ok(mapping),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mapping_is_read_as_editors_save_it() {
        let text = "\u{feff}{\r\n\t\"ä\": 1\r\n}\r\n";
        let utf_16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes().to_vec(), utf_16] {
            let file = tempfile::NamedTempFile::new().expect("a file");
            std::fs::write(&file, bytes).expect("written");
            let read = mapping(&file.path().to_string_lossy()).expect("a mapping");
            assert_eq!(read, json!({"ä": 1}));
        }
    }

    #[test]
    fn a_mistake_in_a_mapping_is_named_with_its_line() {
        for (text, cause) in [
            ("{\n\"a\": 1,\n}", "trailing comma at line 3"),
            ("{\n// rows\n}", "JSON has no comments"),
            ("{“a”: 1}", "straight double quotes"),
            (" \n", "empty"),
        ] {
            let why = parsed(text).expect_err(text);
            assert!(why.contains(cause), "{why}");
        }
    }
}
