//! The settings of the node that a package has installed, as its systemd unit reads them. The image has the same folder.

use crate::{CTL_VARIABLES, FILE_VARIABLE, PASSWORD_VARIABLE, Sources};
use raftmq_telemetry::platform;
use std::{fs, io, path::Path};

const FOLDER: &str = "/etc/raftmq";

/// Adds the installed file if no setting is given at all, and `node.env` if that file is read. Also returns a note if
/// this user may not read `node.env`, or if systemd ignores lines of it.
pub fn completed(sources: Sources) -> (Sources, Option<String>) {
    completed_from(Path::new(FOLDER), sources)
}

/// Like [`completed`], for a node that starts. Outside the image it adds nothing, because the unit names the files.
pub fn completed_in_image(sources: Sources) -> (Sources, Option<String>) {
    match is_mounted_into_image(Path::new(FOLDER), &sources) {
        true => completed(sources),
        false => (sources, None),
    }
}

/// An unreadable folder counts, too. The node must then fail, or it would start alone and open.
fn is_mounted_into_image(folder: &Path, sources: &Sources) -> bool {
    let mut variables = sources.environment.iter();
    variables.any(|(name, value)| name == platform::VARIABLE && value == "container")
        && crate::file::path(sources).is_none()
        && !folder
            .join("raftmq.toml")
            .symlink_metadata()
            .is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

fn completed_from(folder: &Path, mut sources: Sources) -> (Sources, Option<String>) {
    let (file, variables) = (folder.join("raftmq.toml"), folder.join("node.env"));
    let is_setting = |name: &str| {
        name.starts_with("RAFTMQ_") && !CTL_VARIABLES.contains(&name) && name != PASSWORD_VARIABLE
    };
    let has_settings = !sources.flags.is_empty()
        || sources
            .environment
            .iter()
            .any(|(name, _)| is_setting(&name.to_string_lossy()));
    let is_meant = sources.file.is_none() && !has_settings && fs::File::open(&file).is_ok();
    if is_meant || is_mounted_into_image(folder, &sources) {
        sources.file = Some(file.clone());
    }
    let of_variable = sources
        .environment
        .iter()
        .find(|(name, _)| name == FILE_VARIABLE);
    let named = sources
        .file
        .clone()
        .or(of_variable.map(|(_, path)| path.into()));
    let real = |path: &Path| path.canonicalize().ok();
    if named
        .and_then(|it| real(&it))
        .is_none_or(|it| Some(it) != real(&file))
    {
        return (sources, None);
    }
    let text = match fs::read_to_string(&variables) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return (sources, None),
        Err(error) => {
            let note = format!(
                "note: {} is left out ({error}). Run this as root",
                variables.display()
            );
            return (sources, Some(note));
        }
    };
    // The last line for a name counts, and the environment overrides all.
    for (name, value) in text.lines().rev().filter_map(assignment) {
        if sources.environment.iter().all(|(known, _)| known != name) {
            sources.environment.push((name.into(), value.into()));
        }
    }
    let warnings: Vec<_> = (1..).zip(text.lines()).filter_map(|(number, line)| {
        let file = variables.display();
        Some(format!("warning: {file}:{number}: systemd ignores this line, so the node starts without it: {}", flaw(line)?))
    }).collect();
    (sources, (!warnings.is_empty()).then(|| warnings.join("\n")))
}

/// The remedy for a line that names a variable of the node, and does not set it. It never quotes the line, which may
/// hold a secret.
fn flaw(line: &str) -> Option<&'static str> {
    let visible = line.trim_start_matches('\u{feff}').trim();
    let name = line.split('=').next()?.trim_ascii();
    let is_ours = ["RAFTMQ_", "RMQTT_"]
        .iter()
        .any(|prefix| name.to_ascii_uppercase().contains(prefix));
    let is_valid = line.contains('=')
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
    if is_valid || !is_ours || visible.starts_with(['#', ';']) {
        None
    } else if line.starts_with('\u{feff}') {
        Some("save the file without a byte order mark")
    } else if visible.starts_with("export") {
        Some("remove the word export")
    } else {
        Some("write NAME=VALUE")
    }
}

/// A line of systemd's `EnvironmentFile`.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    let unquoted = ['"', '\'']
        .iter()
        .find_map(|quote| value.strip_circumfix(*quote, *quote));
    (!name.starts_with(['#', ';'])).then_some((name, unquoted.unwrap_or(value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_that_systemd_ignores_is_named_without_its_value() {
        let folder = tempfile::tempdir().expect("a folder");
        let lines = "\u{feff}RAFTMQ_A=secret\nexport RAFTMQ_B=secret\nRAFTMQ_C: secret\n# RAFTMQ_D\n\n RAFTMQ_E = 1\r\n";
        fs::write(folder.path().join("raftmq.toml"), "").expect("a file");
        fs::write(folder.path().join("node.env"), lines).expect("a file");
        let note = completed_from(folder.path(), Sources::default())
            .1
            .expect("warnings");
        assert_eq!(note.lines().count(), 3, "{note}");
        for (line, words) in note.lines().zip([
            [":1:", "byte order"],
            [":2:", "export"],
            [":3:", "NAME=VALUE"],
        ]) {
            assert!(
                words.iter().all(|word| line.contains(word)) && !line.contains("secret"),
                "{line}"
            );
        }
    }

    #[test]
    fn the_installed_files_count_unless_another_node_is_meant() {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, other) = (
            folder.path().join("raftmq.toml"),
            folder.path().join("other.toml"),
        );
        fs::write(&file, "")
            .and(fs::write(&other, ""))
            .expect("files");
        let lines = "RAFTMQ_NODE_ID=2\r\n#RAFTMQ_NODE_ID=4\r\nRAFTMQ_NODE_ID = \"3\"\r\n";
        fs::write(folder.path().join("node.env"), lines).expect("a file");
        let id = |file: Option<&Path>, variable: &str| {
            let (file, environment) = (
                file.map(Path::to_owned),
                vec![(variable.into(), "7".into())],
            );
            let sources = completed_from(
                folder.path(),
                Sources {
                    file,
                    environment,
                    flags: Vec::new(),
                },
            )
            .0;
            crate::read(&sources).expect("settings").node.id
        };
        assert_eq!(id(None, "RAFTMQ_TOKEN"), 3);
        assert_eq!(id(Some(&file), "RAFTMQ_NODE_NAME"), 3);
        assert_eq!(id(Some(&file), "RAFTMQ_NODE_ID"), 7);
        assert_ne!(id(None, "RAFTMQ_NODE_NAME"), 3);
        assert_ne!(id(Some(&other), "RAFTMQ_TOKEN"), 3);
    }
}
