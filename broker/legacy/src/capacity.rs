//! Checks that this node can hold the queues of all nodes. A node that runs out of memory during the import would do so
//! at each start, because the Raft log has the records.

use raftmq_engine::RESERVE_BYTES;
use raftmq_store::free_bytes;
use std::path::Path;

/// The free bytes of this node.
pub(super) struct Capacity {
    memory_bytes: u64,
    disk_bytes: u64,
}

impl Capacity {
    pub fn of(data_dir: &Path) -> Capacity {
        let memory = free_memory(|path| std::fs::read_to_string(path).ok());
        Capacity {
            memory_bytes: memory.unwrap_or(u64::MAX),
            disk_bytes: free_bytes(data_dir),
        }
    }

    /// Describes the shortage for queues of this size, if there is one.
    pub fn lack(&self, bytes: u64) -> Option<String> {
        // The disk holds the log and a snapshot.
        let disk = ("disk space", 2 * bytes + RESERVE_BYTES, self.disk_bytes);
        let mut all = [disk, ("memory", bytes, self.memory_bytes)].into_iter();
        let (what, needed, free) = all.find(|(_, needed, free)| bytes > 0 && needed > free)?;
        let (needed, free) = (mib(needed), free >> 20);
        Some(format!(
            "this node needs {needed} MiB of free {what}, and has {free} MiB. Free some, or add more"
        ))
    }
}

/// Rounds up.
pub(super) fn mib(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}

/// The available memory of the machine, within the limits of this process's cgroups (version 2).
fn free_memory(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let value = |file: &str, name: &str| {
        let text = read(Path::new(file))?;
        let value = text.lines().find_map(|line| line.strip_prefix(name))?;
        Some(value.trim_end_matches("kB").trim().to_owned())
    };
    let bytes = |kib: String| kib.parse::<u64>().ok().map(|kib| kib << 10);
    let available = bytes(value("/proc/meminfo", "MemAvailable:")?)?;
    let used = bytes(value("/proc/self/status", "VmRSS:")?)?;
    let own =
        Path::new("/sys/fs/cgroup").join(value("/proc/self/cgroup", "0::/").unwrap_or_default());
    let limits = own
        .ancestors()
        .filter_map(|group| read(&group.join("memory.max"))?.trim().parse::<u64>().ok());
    Some(
        limits
            .map(|limit| limit.saturating_sub(used))
            .fold(available, u64::min),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_import_needs_its_size_in_memory_and_twice_on_disk() {
        let lack = |memory: u64, disk: u64| {
            Capacity {
                memory_bytes: memory << 20,
                disk_bytes: disk << 20,
            }
            .lack(100 << 20)
        };
        assert_eq!(lack(100, 232), None);
        assert!(
            lack(99, 232)
                .unwrap()
                .contains("100 MiB of free memory, and has 99")
        );
        assert!(
            lack(100, 231)
                .unwrap()
                .contains("232 MiB of free disk space")
        );
    }

    #[test]
    fn the_limit_of_an_enclosing_cgroup_counts() {
        for (limit, kib) in [("max\n", 900), ("512000\n", 400)] {
            let free = free_memory(|path| {
                let text = match path.to_str()? {
                    "/proc/meminfo" => "MemTotal:  2000 kB\nMemAvailable:   900 kB\n",
                    "/proc/self/status" => "VmRSS:\t  100 kB\n",
                    "/proc/self/cgroup" => "0::/a/b\n",
                    "/sys/fs/cgroup/a/memory.max" => limit,
                    _ => return None,
                };
                Some(text.to_owned())
            });
            assert_eq!(free, Some(kib << 10));
        }
    }
}
