//! Brings a cluster's folder up to this release, by a three-way merge of each file.
//!
//! The folder `.init` holds the plan, and each file as its release wrote it. The difference to that original is the
//! operator's change.

use super::{
    Outcome,
    files::{self, Files},
    plan::Plan,
};
use raftmq_config::text_file::Text;
use std::{fs, io, path::Path, process::Command};

const PLAN: &str = ".init/plan.json";
const ORIGINALS: &str = ".init/originals";

/// Writes the files of a new folder, and the record for later updates.
pub(super) fn create(plan: &Plan, out: &Path) -> Outcome<()> {
    files::write_public(&out.join(PLAN), &serde_json::to_string_pretty(plan)?)?;
    apply(&files::of(plan), out).map(drop)
}

/// Returns a line for each changed file.
pub(super) fn run(out: &Path) -> Outcome<String> {
    let file = out.join(PLAN);
    let Some(plan) = read(&file)? else {
        return Err(format!(
            "{}: does not exist. Only a folder from `raftmq init` of 0.5.0 or later can be updated",
            file.display()
        )
        .into());
    };
    let plan =
        serde_json::from_str(&plan).map_err(|error| format!("{}: {error}", file.display()))?;
    let mut release = files::of(&plan);
    keep_session_expiry(&mut release, out)?;
    let changes = apply(&release, out)?;
    Ok(changes
        + concat!(
            "The files are those of RaftMQ ",
            env!("CARGO_PKG_VERSION"),
            ", with your changes.\n"
        ))
}

/// Without this setting, sessions last only 2 hours until protocol 19 is in use, and after a way back to 0.6.0. So an
/// update takes it from no folder.
fn keep_session_expiry(release: &mut Files, out: &Path) -> Outcome<()> {
    const BEFORE: &str = "\nlisten = false\n";
    const LINES: &str = "\
# Offline clients of MQTT 3.1 and 3.1.1 keep their sessions for as long as those of MQTT 5 can.
session_expiry_default = \"7d\"
";
    for (path, new) in release {
        let original = read(&out.join(ORIGINALS).join(path))?;
        if original.is_some_and(|text| text.contains(LINES)) {
            *new = new.replacen(BEFORE, &format!("{BEFORE}{LINES}"), 1);
        }
    }
    Ok(())
}

/// A file with a conflict stays as it is, because a container may restart with it at any time.
fn apply(release: &Files, out: &Path) -> Outcome<String> {
    let mut changes = String::new();
    let mut conflicts = String::new();
    for (path, new) in release {
        let file = out.join(path);
        let original = out.join(ORIGINALS).join(path);
        let proposal = out.join(format!("{path}.conflict"));
        let old = read(&original)?.unwrap_or_default();
        if old != *new && !proposal.exists() {
            let own = read(&file)?.unwrap_or_else(|| old.clone());
            match merge(&own, &old, new)? {
                Merge::Clean(text) => {
                    files::write_public(&file, &text)?;
                    changes += &format!("updated {path}\n");
                }
                Merge::Conflict(text) => files::write_public(&proposal, &text)?,
            }
            files::write_public(&original, new)?;
        }
        if proposal.exists() {
            conflicts += &format!("  {path}.conflict\n");
        }
    }
    if conflicts.is_empty() {
        return Ok(changes);
    }
    Err(format!("you and this release have changed the same lines. These files show both, from <<<<<<< to >>>>>>>:\n{conflicts}\
        Edit each, and move it over your file. Or delete it, to keep yours. Then repeat the command.\n{changes}").into())
}

enum Merge {
    Clean(String),
    /// The text has conflict markers.
    Conflict(String),
}

fn merge(own: &str, old: &str, new: &str) -> Outcome<Merge> {
    if own == old || own == new {
        return Ok(Merge::Clean(new.to_owned()));
    }
    let scratch = tempfile::tempdir()?;
    let mut diff3 = Command::new("diff3");
    diff3.args(["-m", "-E"]).current_dir(&scratch);
    for (name, text) in [("yours", own), ("original", old), ("release", new)] {
        fs::write(scratch.path().join(name), text)?;
        diff3.arg(name);
    }
    let output = diff3
        .output()
        .map_err(|error| format!("diff3, of the package diffutils, cannot be run: {error}"))?;
    let text = String::from_utf8(output.stdout)?;
    match output.status.code() {
        Some(0) => Ok(Merge::Clean(text)),
        Some(1) => Ok(Merge::Conflict(text)),
        _ => Err(format!(
            "diff3 has failed: {}",
            String::from_utf8_lossy(&output.stderr)
        )
        .into()),
    }
}

/// An editor's byte order mark and line ends are no changes.
fn read(file: &Path) -> Outcome<Option<String>> {
    let bytes = match fs::read(file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(format!("{}: cannot be read: {error}", file.display()).into()),
    };
    let text = Text::decode(&bytes).checked();
    let text = text.map_err(|why| format!("{} {why}", file.display()))?;
    Ok(Some(text.lines().flat_map(|line| [line, "\n"]).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(text: &str) -> Files {
        Files::from([("file".to_owned(), text.to_owned())])
    }

    #[test]
    fn the_changes_of_the_operator_outlast_two_releases() {
        let out = tempfile::tempdir().unwrap();
        let file = out.path().join("file");
        apply(&release("a\nb\nc\n"), out.path()).unwrap();
        fs::write(&file, "\u{feff}mine\r\nb\r\nc").unwrap();
        for line in ["second", "third"] {
            apply(&release(&format!("a\nb\n{line}\n")), out.path()).unwrap();
            assert_eq!(
                fs::read_to_string(&file).unwrap(),
                format!("mine\nb\n{line}\n")
            );
        }
    }

    #[test]
    fn a_conflict_keeps_the_file_and_fails_until_it_is_settled() {
        let out = tempfile::tempdir().unwrap();
        let [file, proposal] = ["file", "file.conflict"].map(|name| out.path().join(name));
        apply(&release("a\n"), out.path()).unwrap();
        fs::write(&file, "mine\n").unwrap();
        for _ in 0..2 {
            let error = apply(&release("new\n"), out.path()).unwrap_err();
            assert!(error.to_string().contains("file.conflict"), "{error}");
        }
        assert!(
            fs::read_to_string(&proposal)
                .unwrap()
                .contains("mine\n=======\nnew\n")
        );
        fs::remove_file(proposal).unwrap();
        assert_eq!(apply(&release("new\n"), out.path()).unwrap(), "");
        assert_eq!(fs::read_to_string(file).unwrap(), "mine\n");
    }
}
