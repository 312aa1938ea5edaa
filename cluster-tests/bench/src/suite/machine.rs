//! The machine and the versions that the figures belong to.

use std::fs::read_to_string;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::Failure;
use super::programs::Programs;

/// The hardware and software of a benchmark run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Model of the processor.
    pub processor: String,
    /// Processor cores that the benchmark could use.
    pub cores: usize,
    /// Memory, GiB.
    pub memory_gib: u64,
    /// Version of Linux.
    pub kernel: String,
    /// Version of RaftMQ.
    pub raftmq: String,
    /// The profile with which cargo has built RaftMQ. `None` if the program has left cargo's folder.
    pub profile: Option<String>,
    /// The day, in UTC.
    pub date: String,
}

impl Machine {
    pub(super) fn read(programs: &Programs) -> Result<Self, Failure> {
        let processors = read_to_string("/proc/cpuinfo")?;
        let memory_kib = memory_kib("MemTotal")?;
        Ok(Self {
            // Arm processors have no model name in `/proc/cpuinfo`.
            processor: value(&processors, "model name")
                .unwrap_or(std::env::consts::ARCH)
                .into(),
            cores: std::thread::available_parallelism()?.get(),
            memory_gib: (memory_kib + (1 << 19)) >> 20,
            kernel: read_to_string("/proc/sys/kernel/osrelease")?.trim().into(),
            raftmq: programs.raftmq_version.clone(),
            profile: profile_of(&programs.raftmq),
            date: jiff::Timestamp::now().strftime("%Y-%m-%d").to_string(),
        })
    }

    /// The version of RaftMQ and its profile, as in "0.6.0 (profile `dist`)".
    pub(super) fn build(&self) -> String {
        match &self.profile {
            Some(profile) => format!("{} (profile `{profile}`)", self.raftmq),
            None => format!("{} (profile unknown)", self.raftmq),
        }
    }

    #[cfg(test)]
    pub(super) fn example() -> Self {
        Self {
            processor: "Example 1".into(),
            cores: 2,
            memory_gib: 24,
            kernel: "6.1".into(),
            raftmq: "0.2.0".into(),
            profile: Some("dist".into()),
            date: "2026-01-31".into(),
        }
    }
}

/// Cargo names the folder of a program after its profile, and keeps its lock file there.
fn profile_of(program: &Path) -> Option<String> {
    let program = program.canonicalize().ok()?;
    let folder = program.parent()?;
    let name = folder.file_name()?.to_string_lossy();
    folder.join(".cargo-lock").is_file().then(|| name.into())
}

/// The memory of the kernel's own objects, which include sockets.
pub(super) fn slab_bytes() -> Result<u64, Failure> {
    Ok(memory_kib("Slab")? << 10)
}

fn memory_kib(name: &str) -> Result<u64, Failure> {
    let memory = read_to_string("/proc/meminfo")?;
    let kib = value(&memory, name).and_then(|text| text.split(' ').next());
    Ok(kib.unwrap_or_default().parse()?)
}

/// The first value with this name in a file of lines `name : value`.
fn value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = pairs.find(|(own, _)| own.trim() == name)?;
    Some(value.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_program_in_the_folder_of_cargo_has_a_profile() {
        let target = tempfile::tempdir().expect("a folder");
        let folder = target.path().join("release");
        let program = folder.join("raftmq");
        std::fs::create_dir(&folder).expect("a folder");
        std::fs::write(&program, "").expect("a file");
        assert_eq!(profile_of(&program), None);
        std::fs::write(folder.join(".cargo-lock"), "").expect("a file");
        assert_eq!(profile_of(&program).as_deref(), Some("release"));
    }

    #[test]
    fn values_of_proc_are_found_by_name() {
        let text = "processor\t: 0\nmodel name\t: A: B\nMemTotal:  24 kB\n";
        assert_eq!(value(text, "model name"), Some("A: B"));
        assert_eq!(value(text, "MemTotal"), Some("24 kB"));
        assert_eq!(value(text, "MemFree"), None);
    }
}
