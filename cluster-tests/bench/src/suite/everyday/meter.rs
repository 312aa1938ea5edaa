//! The processor time, thread switches and disk writes of a broker during a measurement.

use std::collections::BTreeMap;
use std::fs::{File, read_dir, read_to_string};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Instant;

use rustix::fs::{major, minor, syncfs};

use super::Figures;
use crate::Failure;
use crate::suite::broker::Running;

/// Linux counts sectors of this size for every device.
const SECTOR_BYTES: f64 = 512.0;
const SECONDS_PER_DAY: f64 = 86_400.0;

/// The counters of a thread. Those of a process have steps of 10 ms, which is more than a low rate needs in a second.
#[derive(Clone, Copy, Default)]
struct Thread {
    cpu_ns: f64,
    switches: f64,
}

/// The completed writes of a block device.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Disk {
    writes: f64,
    bytes: f64,
}

/// The counters at the start of a measurement.
pub(super) struct Meter {
    processes: Vec<u32>,
    folder: File,
    disk: Option<Disk>,
    written_bytes: f64,
    threads: BTreeMap<PathBuf, Thread>,
    begun: Instant,
}

impl Meter {
    pub(super) fn start(running: &Running) -> Result<Self, Failure> {
        let (processes, folder) = (running.processes(), File::open(running.folder())?);
        Ok(Self {
            disk: flushed_disk(&folder)?,
            written_bytes: sum(&processes, "io", "write_bytes:")?,
            threads: threads(&processes)?,
            begun: Instant::now(),
            processes,
            folder,
        })
    }

    /// A thread that has ended meanwhile is not counted.
    pub(super) fn finish(self) -> Result<Cost, Failure> {
        let (seconds, mut all) = (self.begun.elapsed().as_secs_f64(), Thread::default());
        for (path, after) in threads(&self.processes)? {
            let before = self.threads.get(&path).copied().unwrap_or_default();
            all.cpu_ns += after.cpu_ns - before.cpu_ns;
            all.switches += after.switches - before.switches;
        }
        let disks = self.disk.zip(flushed_disk(&self.folder)?);
        Ok(Cost {
            nodes: self.processes.len() as f64,
            seconds,
            threads: all,
            anonymous_bytes: sum(&self.processes, "status", "RssAnon:")? * 1_024.0,
            written_bytes: sum(&self.processes, "io", "write_bytes:")? - self.written_bytes,
            disk: disks.map(|(before, after)| Disk {
                writes: after.writes - before.writes,
                bytes: after.bytes - before.bytes,
            }),
        })
    }
}

/// The cost of a measurement, for all nodes together.
pub(super) struct Cost {
    nodes: f64,
    seconds: f64,
    threads: Thread,
    anonymous_bytes: f64,
    written_bytes: f64,
    disk: Option<Disk>,
}

impl Cost {
    /// Processor time and switches are those of all nodes, and writes those of one.
    pub(super) fn of_messages(&self, count: u64, per_s: u64) -> Figures {
        let (count, per_s) = (count as f64, per_s as f64);
        let copies = count * self.nodes;
        let mut figures = vec![
            ("cpu_us", self.threads.cpu_ns / 1e3 / count),
            ("switches", self.threads.switches / count),
            ("process_bytes", self.written_bytes / copies),
        ];
        if let Some(disk) = self.disk {
            let (bytes, writes) = (disk.bytes / copies, disk.writes / copies);
            figures.extend([
                ("disk_bytes", bytes),
                ("disk_writes", writes),
                ("disk_gb_per_day", bytes * per_s * SECONDS_PER_DAY / 1e9),
                ("disk_writes_per_s", writes * per_s),
            ]);
        }
        figures
    }

    /// The figures of the average node.
    pub(super) fn at_rest(&self) -> Figures {
        let seconds = self.seconds * self.nodes;
        vec![
            ("anonymous_mb", self.anonymous_bytes / 1e6 / self.nodes),
            ("core_percent", 100.0 * self.threads.cpu_ns / 1e9 / seconds),
            ("switches_per_s", self.threads.switches / seconds),
            ("process_bytes_per_s", self.written_bytes / seconds),
        ]
    }
}

fn threads(processes: &[u32]) -> Result<BTreeMap<PathBuf, Thread>, Failure> {
    let mut threads = BTreeMap::new();
    for process in processes {
        for entry in read_dir(format!("/proc/{process}/task"))? {
            let path = entry?.path().join("schedstat");
            // The thread may have ended just now.
            let text = read_to_string(&path).unwrap_or_default();
            if let [cpu_ns, _, switches] = numbers(&text)[..] {
                threads.insert(path, Thread { cpu_ns, switches });
            }
        }
    }
    match threads.is_empty() {
        true => Err("this kernel has no /proc/PID/schedstat".into()),
        false => Ok(threads),
    }
}

/// Adds up a line of a file in `/proc/PID`.
fn sum(processes: &[u32], file: &str, label: &str) -> Result<f64, Failure> {
    let of_process = |process| {
        let text = read_to_string(format!("/proc/{process}/{file}"))?;
        let line = text.lines().find_map(|line| line.strip_prefix(label));
        let number = line.and_then(|line| numbers(line).pop());
        Ok(number.ok_or_else(|| format!("process {process} has ended"))?)
    };
    processes.iter().map(of_process).sum()
}

/// The flush makes a write count in the measurement that caused it. `None`: the folder has no block device, as in tmpfs.
fn flushed_disk(folder: &File) -> Result<Option<Disk>, Failure> {
    syncfs(folder)?;
    let device = folder.metadata()?.dev();
    let path = format!("/sys/dev/block/{}:{}/stat", major(device), minor(device));
    Ok(read_to_string(path).ok().as_deref().and_then(disk))
}

fn disk(stat: &str) -> Option<Disk> {
    let fields = numbers(stat);
    Some(Disk {
        writes: *fields.get(4)?,
        bytes: fields.get(6)? * SECTOR_BYTES,
    })
}

fn numbers(text: &str) -> Vec<f64> {
    text.split_whitespace()
        .map_while(|word| word.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processor_time_is_that_of_all_nodes_and_writes_are_those_of_one() {
        let cost = Cost {
            nodes: 3.0,
            seconds: 2.0,
            threads: Thread {
                cpu_ns: 6e7,
                switches: 600.0,
            },
            anonymous_bytes: 3e7,
            written_bytes: 0.0,
            disk: disk("  1 2 3 4 600 5 2400 6 0"),
        };
        let figures = [cost.of_messages(100, 50), cost.at_rest()].concat();
        for expected in [
            ("cpu_us", 600.0),
            ("disk_bytes", 4_096.0),
            ("disk_writes_per_s", 100.0),
            ("disk_gb_per_day", 17.694_72),
            ("core_percent", 1.0),
            ("anonymous_mb", 10.0),
        ] {
            assert!(figures.contains(&expected), "{expected:?}: {figures:?}");
        }
        assert_eq!(disk("1 2"), None);
    }
}
