//! Finds the programs of a run, reads their versions, and builds RaftMQ if necessary.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::broker::NATS;
use super::report::Part;
use super::{Failure, Options};

/// Folders that are searched after those of `PATH`: a user's `PATH` often lacks Debian's folder for servers.
const FOLDERS_OF_SERVERS: [&str; 2] = ["/usr/local/sbin", "/usr/sbin"];

/// A broker to compare with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OtherBroker {
    pub(super) program: PathBuf,
    pub(super) version: String,
}

/// All programs of a run.
#[derive(Debug, Clone)]
pub(super) struct Programs {
    pub(super) mqload: PathBuf,
    pub(super) fleet: PathBuf,
    pub(super) wirelimit: PathBuf,
    pub(super) commitlimit: PathBuf,
    pub(super) raftmq: PathBuf,
    pub(super) raftmq_version: String,
    /// Another RaftMQ, for the parts `fleet` and `everyday`.
    pub(super) baseline: Option<PathBuf>,
    pub(super) mosquitto: Vec<OtherBroker>,
    /// Only the parts `streams`, `everyday` and `backlog` look for it.
    pub(super) nats: Option<OtherBroker>,
}

pub(super) async fn find(options: &Options) -> Result<Programs, Failure> {
    let own = std::env::current_exe()?;
    let beside = |name| own.with_file_name(name);
    let mosquitto: Vec<PathBuf> = match &options.mosquitto[..] {
        [] => installed("mosquitto").into_iter().collect(),
        given => given.iter().map(|program| absolute(program)).collect(),
    };
    let mosquitto = mosquitto.into_iter().map(|program| {
        let version = version(&program, "-h", "mosquitto version ")?;
        Ok(OtherBroker { program, version })
    });
    // Before the long build, so that a wrong path is noticed at once.
    let mosquitto = mosquitto.collect::<Result<Vec<_>, Failure>>()?;
    if mosquitto.is_empty() {
        eprintln!("mosquitto is not installed, so there is nothing to compare RaftMQ with");
    }
    let baseline = options.fleet.baseline.as_deref().map(absolute);
    if let Some(program) = &baseline {
        version(program, "--version", "raftmq ")?;
    }
    let needs_nats = |part: &Part| {
        matches!(
            part,
            Part::Streams | Part::Everyday | Part::Backlog | Part::Absent
        )
    };
    let nats = match options.parts.iter().any(needs_nats) {
        true => nats()?,
        false => None,
    };
    let raftmq = match &options.raftmq {
        Some(program) => absolute(program),
        None => build(&options.repository).await?,
    };
    Ok(Programs {
        mqload: beside("mqload"),
        fleet: beside("fleet"),
        baseline,
        wirelimit: beside("wirelimit"),
        commitlimit: beside("commitlimit"),
        raftmq_version: version(&raftmq, "--version", "raftmq ")?,
        raftmq,
        mosquitto,
        nats,
    })
}

fn nats() -> Result<Option<OtherBroker>, Failure> {
    let Some(program) = installed(NATS) else {
        eprintln!(
            "{NATS} is not installed, so RaftMQ is not compared with JetStream. Debian's package is {NATS}"
        );
        return Ok(None);
    };
    let version = version(&program, "-v", "nats-server: v")?;
    Ok(Some(OtherBroker { program, version }))
}

/// Nodes run in their own working directories, so a path must be absolute. A bare name is looked up in `PATH`.
fn absolute(program: &Path) -> PathBuf {
    match program.components().count() {
        1 => program.into(),
        _ => std::path::absolute(program).unwrap_or_else(|_| program.into()),
    }
}

pub(super) fn installed(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(FOLDERS_OF_SERVERS.map(PathBuf::from));
    folders
        .map(|folder| folder.join(name))
        .find(|file| file.is_file())
}

/// The version in the first line that a program prints.
fn version(program: &Path, argument: &str, before: &str) -> Result<String, Failure> {
    let output = Command::new(program).arg(argument).output();
    let output = output.map_err(|error| format!("{}: {error}", program.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text
        .lines()
        .next()
        .and_then(|line| line.strip_prefix(before));
    let version = version.and_then(|version| version.split_whitespace().next());
    let missing = || format!("{} does not tell its version", program.display());
    Ok(version.ok_or_else(missing)?.to_owned())
}

async fn build(repository: &Path) -> Result<PathBuf, Failure> {
    eprintln!("Building RaftMQ with the profile dist. The first time, this takes several minutes.");
    let target = repository.join("target");
    let status = tokio::process::Command::new("cargo")
        .args([
            "build",
            "--profile=dist",
            "--locked",
            "-p",
            "raftmq",
            "--target-dir",
        ])
        .arg(&target)
        .current_dir(repository)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .status()
        .await?;
    match status.success() {
        true => Ok(target.join("dist/raftmq")),
        false => Err("cargo could not build RaftMQ".into()),
    }
}
