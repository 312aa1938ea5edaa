//! Files in `plugins.dir` that look like a plugin's and that no plugin reads.

use raftmq_plugin_api::{Note, file};
use std::{
    io,
    path::{Path, PathBuf},
};

/// The prefixes of plugin names.
const FAMILIES: [&str; 2] = ["rmqtt-", "raftmq-"];
/// Endings that set a file aside on purpose.
const SET_ASIDE: [&str; 4] = [".disabled", ".off", ".example", ".sample"];
/// The most typing mistakes in the name of a plugin. The names of two plugins differ in more.
const TYPOS_MAX: usize = 2;

/// Returns one note for all files of unknown plugins, and one for each misspelled file name.
pub(super) fn notes(dir: &Path, plugins: &[&str]) -> Vec<Note> {
    let names = match names(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Vec::new(),
        Err(error) => {
            let dir = dir.display();
            return vec![Note::warning(format!("{dir}: cannot be listed: {error}"))];
        }
    };
    let mut notes = Vec::new();
    let mut unknown = Vec::new();
    for name in names {
        let Some(meant) = meant(&name) else { continue };
        let is_read = plugins
            .iter()
            .any(|plugin| name == format!("{plugin}.toml"));
        if is_read {
            continue;
        }
        match plugins.contains(&&*meant) {
            true => notes.push(Note::warning(format!(
                "{}: this file has no effect: rename it to {meant}.toml",
                dir.join(&name).display()
            ))),
            false => unknown.push(name),
        }
    }
    if !unknown.is_empty() {
        notes.push(Note::warning(format!(
            "{}: these files have no effect, because RaftMQ has no such plugins: {}",
            dir.display(),
            unknown.join(", ")
        )));
    }
    notes
}

/// A file that none of the `plugins` reads, and that is meant for this one. Its name resembles the plugin's, as `acl.toml`
/// and `rmqtt-acl.toml.txt` do, or it has the plugin's main setting.
pub(super) fn misnamed(dir: &Path, plugin: &str, plugins: &[&str]) -> Option<PathBuf> {
    let is_meant = |name: &String| {
        let lower = name.trim().to_ascii_lowercase().replace(['_', ' '], "-");
        if SET_ASIDE.iter().any(|ending| lower.ends_with(ending)) {
            return false;
        }
        let stem = lower.split('.').next().unwrap_or_default();
        let is_unread_toml = lower.ends_with(".toml") && !plugins.contains(&stem);
        without_family(stem) == without_family(plugin)
            || strsim::damerau_levenshtein(stem, plugin) <= TYPOS_MAX
            || (is_unread_toml && has_main_setting(&dir.join(name), plugin))
    };
    Some(dir.join(names(dir).ok()?.into_iter().find(is_meant)?))
}

/// Whether the file has a setting that only this plugin has.
fn has_main_setting(path: &Path, plugin: &str) -> bool {
    let text = file::text(path).unwrap_or_default();
    let settings = text.parse::<toml::Table>().unwrap_or_default();
    let first_word_of_rules = || settings.get("rules")?.get(0)?.get(0)?.as_str();
    match plugin {
        "rmqtt-acl" => matches!(first_word_of_rules(), Some("allow" | "deny")),
        "rmqtt-auth-file" => settings.contains_key("password_file"),
        "rmqtt-auth-http" => settings.contains_key("http_auth_req"),
        "rmqtt-auth-jwt" => settings.contains_key("hmac_secret"),
        _ => false,
    }
}

fn without_family(name: &str) -> &str {
    let rest = FAMILIES.iter().find_map(|family| name.strip_prefix(family));
    rest.unwrap_or(name)
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// The plugin name in a file name, with case and separators normalized.
fn meant(file: &str) -> Option<String> {
    let lower = file.to_ascii_lowercase().replace('_', "-");
    let name = lower.strip_suffix(".toml")?;
    let is_plugin = FAMILIES.iter().any(|family| name.starts_with(family));
    is_plugin.then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_unknown_plugins_are_reported_together_and_misnamed_files_separately() {
        let dir = tempfile::tempdir().expect("a folder");
        for name in [
            "rmqtt-acl.toml",
            "rmqtt_acl.toml",
            "rmqtt-bridge-egress-pulsar.toml",
            "rmqtt-bridge-egress-reductstore.toml",
            "rmqtt-acl.toml.old",
            "raftmq.toml",
        ] {
            std::fs::write(dir.path().join(name), "").expect("a file");
        }
        let notes = notes(dir.path(), &["rmqtt-acl"]);
        let [misnamed, unknown] = &notes[..] else {
            panic!("{notes:?}");
        };
        let misnamed = misnamed.to_string();
        assert!(misnamed.contains("rmqtt_acl.toml: this file"), "{misnamed}");
        assert!(misnamed.ends_with("to rmqtt-acl.toml"), "{misnamed}");
        let unknown = unknown.to_string();
        let named = ": rmqtt-bridge-egress-pulsar.toml, rmqtt-bridge-egress-reductstore.toml";
        assert!(unknown.ends_with(named), "{unknown}");
    }
}
