//! Counts the instructions and system calls of a node's message path with valgrind's callgrind.
//!
//! Unlike times, these counts are repeatable on a busy machine. Only the shard thread is counted, because timers
//! drive the work of the other threads.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::cluster::{Cluster, Setup};
use crate::wait::eventually;

/// Under valgrind everything takes 50 times as long.
const SLOW_START: Duration = Duration::from_secs(150);

/// Functions that only run in the shard thread.
const MESSAGE_PATH: &str = "raftmq::shard::output::";

/// Settings that keep a slow node from losing its lease, and timers from adding to the count.
const SETTINGS: [(&str, &str); 6] = [
    // Otherwise the allocator releases memory on a timer.
    ("MIMALLOC_PURGE_DELAY", "-1"),
    ("RAFTMQ_MQTT_SHARDS", "1"),
    ("RAFTMQ_CLUSTER_HEARTBEAT", "1s"),
    ("RAFTMQ_CLUSTER_ELECTION_MIN", "3s"),
    ("RAFTMQ_CLUSTER_ELECTION_MAX", "4s"),
    ("RAFTMQ_CLUSTER_LEASE", "60s"),
];

/// The cost of the message path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Instructions outside of the kernel.
    pub instructions: u64,
    /// System calls, excluding clock reads.
    pub system_calls: u64,
}

/// A node with one shard that runs under callgrind.
pub struct CountedNode {
    cluster: Cluster,
}

impl CountedNode {
    /// Starts the node and waits until it serves.
    ///
    /// # Panics
    /// When valgrind is missing or the node does not serve.
    pub async fn start() -> Self {
        let setup = SETTINGS
            .iter()
            .fold(Setup::nodes(1), |setup, (name, value)| {
                setup.set(name, value)
            });
        let mut counted = Self {
            cluster: setup.build(),
        };
        let output = format!("--callgrind-out-file={}", counted.file("counts"));
        let prefix = counted.prefix();
        let launcher = [
            "valgrind",
            "--tool=callgrind",
            // sled's threads spin while they wait for each other, and would keep valgrind's default lock for minutes.
            "--fair-sched=yes",
            "--separate-threads=yes",
            "--collect-systime=yes",
            &output,
            &prefix,
        ];
        let node = counted.cluster.node_mut(1);
        node.set_launcher(&launcher);
        node.start();
        eventually("the node under valgrind is ready", SLOW_START, async || {
            let answer = counted.cluster.node(1).http().try_get("/ready").await?;
            let is_ready = answer.status == 200;
            is_ready.then_some(()).ok_or(answer.body)
        })
        .await;
        counted
    }

    /// The MQTT address.
    #[must_use]
    pub fn mqtt(&self) -> SocketAddr {
        self.cluster.node(1).mqtt()
    }

    /// Starts counting.
    pub async fn begin(&self) {
        self.dump().await;
    }

    /// The cost since [`CountedNode::begin`].
    ///
    /// # Panics
    /// When the profile has no thread of the message path.
    pub async fn end(self) -> Cost {
        self.dump().await;
        let (mut total, mut threads) = (Cost::default(), 0);
        // Each dump has its number and a file for each thread.
        let folder = std::fs::read_dir(self.folder()).expect("the node's folder");
        for file in folder.map(|entry| entry.expect("a file")) {
            if !file.file_name().to_string_lossy().starts_with("counts.2-") {
                continue;
            }
            let profile = std::fs::read(file.path()).expect("a thread's counts");
            let profile = String::from_utf8_lossy(&profile);
            if profile.contains(MESSAGE_PATH) {
                let cost = cost(&profile);
                total.instructions += cost.instructions;
                total.system_calls += cost.system_calls;
                threads += 1;
            }
        }
        assert_eq!(threads, 1, "threads with {MESSAGE_PATH:?}");
        total
    }

    /// Writes the counts of all threads and starts again at 0.
    async fn dump(&self) {
        let mut command = Command::new("vgdb");
        let process = format!("--pid={}", self.cluster.node(1).pid());
        // The process polls for commands, so vgdb needs no ptrace permission.
        let arguments = ["--wait=60", "--max-invoke-ms=0", "dump"];
        command.arg(self.prefix()).arg(process).args(arguments);
        let ended = tokio::task::spawn_blocking(move || command.output()).await;
        let output = ended.expect("no panic").expect("vgdb runs");
        assert!(output.status.success(), "vgdb: {output:?}");
    }

    fn folder(&self) -> PathBuf {
        let data = self.cluster.node(1).data_dir();
        data.parent().expect("a folder around the data").into()
    }

    fn file(&self, name: &str) -> String {
        self.folder().join(name).display().to_string()
    }

    fn prefix(&self) -> String {
        format!("--vgdb-prefix={}", self.file("vgdb"))
    }
}

/// Sums up a thread's profile. Its format is described in valgrind's manual, "Callgrind Format Specification".
fn cost(profile: &str) -> Cost {
    let mut total = Cost::default();
    // Valgrind hides the kernel's shared page, so that reading the clock becomes a system call.
    let (mut clock, mut reads_clock, mut is_of_callee) = (HashSet::new(), false, false);
    for line in profile.lines() {
        if let Some((kind @ ("fn" | "cfn"), function)) = line.split_once('=') {
            let (id, name) = function.split_once(' ').unwrap_or((function, ""));
            if name.contains("clock_gettime") {
                clock.insert(id);
            }
            if kind == "fn" {
                reads_clock = clock.contains(id);
            }
        } else if line.starts_with("calls=") {
            is_of_callee = true;
        } else if line.starts_with(|char: char| char.is_ascii_digit() || "+-*".contains(char))
            && !std::mem::take(&mut is_of_callee)
        {
            let mut counts = line
                .split(' ')
                .skip(1)
                .map(|count| count.parse().unwrap_or(0));
            total.instructions += counts.next().unwrap_or(0);
            let system_calls: u64 = counts.next().unwrap_or(0);
            total.system_calls += if reads_clock { 0 } else { system_calls };
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_instruction_counts_once_and_clock_reads_are_not_system_calls() {
        let profile = "events: Ir sysCount sysTime\n\
            fn=(1) write\n10 5 1 7\n+2 3\ncfn=(2) clock_gettime@@GLIBC_2.17\ncalls=1 0\n* 40 1 9\n\
            fn=(2)\n20 40 1 9\n\
            totals: 48 2 16\n";
        let expected = Cost {
            instructions: 48,
            system_calls: 1,
        };
        assert_eq!(cost(profile), expected);
    }
}
