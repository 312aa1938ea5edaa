//! A TOML file with comments, whose paths and ports are filled in for each node.

use super::layout::Site;
use crate::ctl::output::printable;
use raftmq_config::quoted;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Value {
    /// Valid TOML.
    Toml(String),
    /// A path below the node's folder.
    Own(String),
    /// A certificate or key. A single node uses it in place, so that renewals reach it. Nodes of a cluster get copies.
    Foreign(PathBuf),
    /// An address to listen on.
    Address(SocketAddr),
    /// The path of a Unix socket to listen on.
    Socket(String),
}

impl Value {
    pub fn list(texts: &[String]) -> Value {
        let texts: Vec<_> = texts.iter().map(|text| quoted(text)).collect();
        Value::Toml(format!("[{}]", texts.join(", ")))
    }

    fn written(&self, site: &Site) -> String {
        let own = |name: &str| quoted(&site.folder.join(name).to_string_lossy());
        match self {
            Value::Toml(text) => text.clone(),
            Value::Own(name) => own(name),
            Value::Foreign(path) if site.member.is_some() => own(&name_of_copy(path)),
            Value::Foreign(path) => quoted(&path.to_string_lossy()),
            Value::Address(address) => quoted(
                &SocketAddr::new(address.ip(), address.port() + site.port_offset).to_string(),
            ),
            Value::Socket(path) if site.port_offset > 0 => {
                quoted(&format!("{path}.{}", site.port_offset))
            }
            Value::Socket(path) => quoted(path),
        }
    }
}

/// The checksum separates files of the same name from different directories.
pub(super) fn name_of_copy(path: &Path) -> String {
    let checksum = crc32fast::hash(path.as_os_str().as_encoded_bytes());
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    format!("tls/{checksum:08x}-{name}")
}

impl From<bool> for Value {
    fn from(flag: bool) -> Value {
        Value::Toml(flag.to_string())
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Value {
        Value::Toml(number.to_string())
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Toml(quoted(text))
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::Toml(quoted(&text))
    }
}

#[derive(Clone, PartialEq)]
struct Entry {
    key: String,
    value: Value,
    comment: &'static str,
}

/// The settings of one table, in the order in which they were set.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Section(Vec<Entry>);

impl Section {
    /// `key` must be valid TOML.
    pub fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.explain(key, value, "");
    }

    /// Sets a value if there is one.
    pub fn offer(&mut self, key: &str, value: Option<impl Into<Value>>) {
        if let Some(value) = value {
            self.set(key, value);
        }
    }

    /// Sets a value, with a comment above it.
    pub fn explain(&mut self, key: &str, value: impl Into<Value>, comment: &'static str) {
        self.remove(key);
        self.0.push(Entry {
            key: key.to_owned(),
            value: value.into(),
            comment,
        });
    }

    pub fn remove(&mut self, key: &str) {
        self.0.retain(|entry| entry.key != key);
    }

    pub fn get(&self, key: &str) -> Option<&Value> {
        self.0
            .iter()
            .find(|entry| entry.key == key)
            .map(|entry| &entry.value)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn append(&mut self, other: Section) {
        self.0.extend(other.0);
    }
}

/// Tables with their header lines. The settings before the first table have an empty header.
#[derive(Clone, Default)]
pub(super) struct Document(Vec<(String, Section)>);

impl Document {
    /// The table with this header, which is added if it is missing.
    pub fn section(&mut self, header: &str) -> &mut Section {
        let known = self.0.iter().position(|(own, _)| own == header);
        let at = known.unwrap_or(self.0.len());
        if known.is_none() {
            self.push(header, Section::default());
        }
        &mut self.0[at].1
    }

    pub fn push(&mut self, header: &str, section: Section) {
        self.0.push((header.to_owned(), section));
    }

    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.0
            .iter()
            .flat_map(|(_, section)| &section.0)
            .map(|entry| &entry.value)
    }

    pub fn written(&self, source: &Path, site: &Site) -> String {
        let mut text = format!(
            "# Made by raftmq convert from {}\n",
            printable(&source.to_string_lossy())
        );
        for (header, section) in self.0.iter().filter(|(_, section)| !section.is_empty()) {
            text.push('\n');
            if !header.is_empty() {
                text += &format!("{header}\n");
            }
            for entry in &section.0 {
                if !entry.comment.is_empty() {
                    text += &format!("# {}\n", entry.comment);
                }
                text += &format!("{} = {}\n", entry.key, entry.value.written(site));
            }
        }
        text
    }
}
