//! The result of a converter: all new files, before they are placed into the folder of a node.

use super::{
    document::{self, Document, Section, Value},
    layout::Site,
    source,
};
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

pub(super) const MAIN_FILE: &str = "raftmq.toml";
pub(super) const HTTP_PORT: u16 = 6060;
/// The session expiry that means "never".
pub(super) const NEVER: &str = "4294967295s";

pub(super) struct Plan {
    /// The main file of the other broker.
    pub source: PathBuf,
    pub main: Document,
    /// The active plugins.
    pub startups: Vec<String>,
    plugins: BTreeMap<&'static str, Document>,
    /// Files that are the same for every node, by their paths below its folder.
    files: BTreeMap<String, Vec<u8>>,
}

impl Plan {
    pub fn new(source: &Path) -> Plan {
        let mut main = Document::default();
        for header in [
            "[node]",
            "[cluster]",
            "[rpc]",
            "[http]",
            "[log]",
            "[plugins]",
            "[mqtt]",
        ] {
            main.section(header);
        }
        Plan {
            source: source.to_owned(),
            main,
            startups: Vec::new(),
            plugins: BTreeMap::new(),
            files: BTreeMap::new(),
        }
    }

    pub fn mqtt(&mut self) -> &mut Section {
        self.main.section("[mqtt]")
    }

    /// Activates a plugin, and returns its file.
    pub fn plugin(&mut self, name: &'static str) -> &mut Document {
        if !self.plugins.contains_key(name) {
            self.startups.push(name.to_owned());
        }
        self.plugins.entry(name).or_default()
    }

    /// Adds a file, and returns its path for a setting.
    pub fn file(&mut self, name: String, bytes: Vec<u8>) -> Value {
        self.files.insert(name.clone(), bytes);
        Value::Own(name)
    }

    /// The bytes of a file that [`Plan::file`] has added.
    pub fn added(&self, name: &str) -> Option<&[u8]> {
        self.files.get(name).map(Vec::as_slice)
    }

    /// For a broker without an HTTP API. An open one would bypass all logins and access rules.
    pub fn protect_http_api(&mut self) {
        let http = self.main.section("[http]");
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, HTTP_PORT));
        http.explain(
            "addr",
            Value::Address(address),
            "The HTTP API and the dashboard can read and publish everything.",
        );
        http.explain(
            "bearer_token",
            uuid::Uuid::new_v4().simple().to_string(),
            "raftmq ctl takes the token from RAFTMQ_TOKEN.",
        );
    }

    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.plugins
            .values()
            .chain([&self.main])
            .flat_map(Document::values)
    }

    /// The files of one node, by their paths below its folder.
    pub fn files_of(&self, site: &Site) -> Result<BTreeMap<String, Vec<u8>>, String> {
        let mut main = self.main.clone();
        let mut files = self.files.clone();
        if let Some((id, peers)) = &site.member {
            main.section("[node]").set("id", *id);
            main.section("[cluster]").set("peers", Value::list(peers));
            // The node takes the port from its entry in the list.
            main.section("[rpc]").remove("addr");
            for value in self.values() {
                if let Value::Foreign(path) = value {
                    files.insert(document::name_of_copy(path), source::bytes(path)?);
                }
            }
        }
        main.section("[node]")
            .set("data_dir", site.data_dir().display().to_string());
        let plugins = main.section("[plugins]");
        plugins.set("dir", Value::Own("plugins".to_owned()));
        plugins.set("default_startups", Value::list(&self.startups));
        files.insert(
            MAIN_FILE.to_owned(),
            main.written(&self.source, site).into_bytes(),
        );
        for (name, plugin) in &self.plugins {
            files.insert(
                format!("plugins/{name}.toml"),
                plugin.written(&self.source, site).into_bytes(),
            );
        }
        Ok(files)
    }
}

/// A name that `is_taken` does not know: `wanted`, or `wanted` with a number.
pub(super) fn unused_name(wanted: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let (mut name, mut number) = (wanted.to_owned(), 1);
    while is_taken(&name) {
        number += 1;
        name = format!("{wanted}-{number}");
    }
    name
}

/// The text in the characters that names of listeners and bridges may have, short enough for a number behind it.
pub(super) fn plain_name(text: &str) -> String {
    let plain = |c: char| match c.is_ascii_alphanumeric() {
        true => c.to_ascii_lowercase(),
        false => '-',
    };
    text.chars().take(28).map(plain).collect()
}
