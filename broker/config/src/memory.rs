//! A limit of memory: a size, or a share of the memory that this process may use.

use std::path::Path;

use raftmq_mqtt::budget::{ASSUMED_BYTES, Budget, Part};
use raftmq_mqtt::codec::USUAL_PACKET_SIZE_MAX;

use super::origin::Problem;
use super::settings::{Config, Range};
use super::types::ByteCount;
use super::value::{Input, Raw, Value};

/// A node counts on this part of the memory outside its budget. Three nodes on one machine then still leave some.
const SPARE_PARTS: u64 = 4;

/// The largest `mqtt.max_packet_size` that `auto` chooses.
const AUTO_PACKET_BYTES_MAX: u64 = 8 << 20;
/// Sessions and buffers each need room for four packets, and their shares are about a thirteenth of the budget.
const PACKETS_IN_BUDGET: u64 = 64;

/// A size, or `"auto"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryLimit {
    /// Follows the machine: its disk, or its memory or that of the control group, whichever is less.
    Auto,
    /// This size.
    Fixed(ByteCount),
}

impl MemoryLimit {
    /// `None` stands for `auto`.
    pub fn fixed_bytes(self) -> Option<u64> {
        match self {
            MemoryLimit::Auto => None,
            MemoryLimit::Fixed(size) => Some(size.get() as u64),
        }
    }
}

impl Config {
    /// The effective `mqtt.max_packet_size`. With `auto` it is a power of two, so that similar machines agree.
    pub fn max_packet_size(&self) -> ByteCount {
        if let MemoryLimit::Fixed(size) = self.mqtt.max_packet_size {
            return size;
        }
        let fitting = self.budget().total_bytes() / PACKETS_IN_BUDGET;
        let bytes = fitting.clamp(USUAL_PACKET_SIZE_MAX.into(), AUTO_PACKET_BYTES_MAX);
        ByteCount(1 << bytes.ilog2())
    }

    /// A new, unused budget for this machine.
    pub fn budget(&self) -> Budget {
        let groups = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let machine = raftmq_telemetry::machine::memory_bytes();
        let machine = machine.map(|bytes| bytes * u64::from(self.node.memory_percent) / 100);
        let usable = usable_bytes(machine, &groups, Path::new("/sys/fs/cgroup"));
        let total_bytes = self.node.max_memory.fixed_bytes().unwrap_or(usable);
        // A lower percentage says that others need the rest of the machine.
        let spare_bytes = match self.node.memory_percent {
            100 => usable.saturating_sub(total_bytes) / SPARE_PARTS,
            _ => 0,
        };
        let budget = Budget::new(total_bytes).with_spare(spare_bytes);
        let chosen = [
            (Part::Table, self.mqtt.max_table_bytes),
            (Part::Queues, self.mqtt.max_queued_bytes),
        ];
        let chosen = chosen.into_iter();
        let chosen = chosen.filter_map(|(part, limit)| Some((part, limit.fixed_bytes()?)));
        chosen.fold(budget, |budget, (part, bytes)| {
            budget.with_share(part, bytes)
        })
    }
}

/// `groups` has a line `id:controllers:path` for each hierarchy of control groups below `mount`.
fn usable_bytes(machine_bytes: Option<u64>, groups: &str, mount: &Path) -> u64 {
    let limits = groups.lines().filter_map(|line| group_limit(line, mount));
    limits.fold(machine_bytes.unwrap_or(ASSUMED_BYTES), u64::min)
}

/// The lowest limit of a control group and its ancestors. A container may see its own group as the root.
fn group_limit(line: &str, mount: &Path) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
    // Version 2 has one hierarchy, and names no controllers.
    let files: &[&str] = match controllers {
        "" => &["memory.max", "memory.high"],
        _ => &["memory.limit_in_bytes"],
    };
    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    let groups = groups.map(|group| mount.join(controllers).join(group));
    let files = groups.flat_map(|group| files.iter().map(move |file| group.join(file)));
    let texts = files.filter_map(|file| std::fs::read_to_string(file).ok());
    texts
        .filter_map(|text| text.trim().parse::<u64>().ok())
        .min()
}

impl Value for MemoryLimit {
    fn read(&mut self, input: &Input, range: Option<Range>) -> Result<(), Vec<Problem>> {
        *self = match &input.raw {
            Raw::Word(text) | Raw::Text(text) if text.trim().eq_ignore_ascii_case("auto") => {
                MemoryLimit::Auto
            }
            _ => {
                let mut size = ByteCount(0);
                size.read(input, range)?;
                MemoryLimit::Fixed(size)
            }
        };
        Ok(())
    }

    fn show(&self) -> Option<String> {
        match self {
            MemoryLimit::Auto => Some("\"auto\"".to_owned()),
            MemoryLimit::Fixed(size) => size.show(),
        }
    }

    fn kind(&self) -> String {
        "size or `auto`".to_owned()
    }

    fn bound(&self, bound: u64) -> String {
        ByteCount(0).bound(bound)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Origin;

    /// The usable memory of a machine with 1,000 bytes.
    fn usable(groups: &str, files: &[(&str, &str)]) -> u64 {
        let mount = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = mount.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        usable_bytes(Some(1_000), groups, mount.path())
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_counts() {
        let files = [
            ("a/b/memory.max", "max\n"),
            ("a/memory.max", "600\n"),
            ("a/c/memory.high", "500\n"),
        ];
        assert_eq!(usable("0::/a/b\n", &files), 600);
        assert_eq!(usable("0::/a/c\n", &files), 500);
        assert_eq!(usable("0::/d\n", &files), 1_000);
    }

    #[test]
    fn a_container_finds_its_limit_at_the_root() {
        assert_eq!(usable("0::/\n", &[("memory.max", "300\n")]), 300);
        let (groups, file) = (
            "5:cpu:/c/1\n4:memory:/c/1\n",
            "memory/memory.limit_in_bytes",
        );
        assert_eq!(usable(groups, &[(file, "200\n")]), 200);
        assert_eq!(usable(groups, &[(file, "9223372036854771712\n")]), 1_000);
    }

    #[test]
    fn a_limit_is_auto_or_a_size_in_its_range() {
        let read = |text: &str| {
            let mut limit = MemoryLimit::Fixed(ByteCount(7));
            let outcome = limit.read(&Input::word(Origin::Default, text), Some((1, 1 << 30)));
            outcome.ok().map(|()| limit)
        };
        assert_eq!(read("AUTO"), Some(MemoryLimit::Auto));
        assert_eq!(
            read("2MiB").and_then(MemoryLimit::fixed_bytes),
            Some(2 << 20)
        );
        assert_eq!((read("0"), read("half")), (None, None));
    }
}
