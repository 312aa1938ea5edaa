//! Counts the instructions and system calls of a node's message path with valgrind's callgrind.
//!
//! Unlike times, these counts are repeatable on a busy machine. The exception is the work of timers, which grows with the
//! duration: it is counted while the nodes idle, and subtracted. Of a single node only the shard's thread and its
//! visitors are counted. In a cluster all threads but the doctor's are, because the links have no threads of their own.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, Setup};
use crate::node::Node;
use crate::wait::eventually;

/// Under valgrind everything takes 50 times as long.
const SLOW_START: Duration = Duration::from_secs(150);

/// A function that runs in each turn of a shard, and that is too large to be inlined.
const SHARD: &str = "::end_turn";
/// The name of the threads that share the doctor's periodic round. It costs as much as 600 deliveries, and falls into a
/// count or not.
const QUERY_THREADS: [&str; 2] = ["questions", "http"];

/// How long the cost of idling is counted: a multiple of the intervals of the timers.
const IDLE: Duration = Duration::from_secs(2);

/// The start of the names of callgrind's files.
const COUNTS: &str = "counts";

/// Settings that keep a slow node from losing its lease, and the count from varying.
const SETTINGS: [(&str, &str); 7] = [
    // Callgrind counts `rep movsb` once for each byte. A copy that the allocator sometimes avoids would outweigh all else.
    (
        "GLIBC_TUNABLES",
        "glibc.cpu.x86_rep_movsb_threshold=0x40000000",
    ),
    // Otherwise the allocator releases memory on a timer.
    ("MIMALLOC_PURGE_DELAY", "-1"),
    ("RAFTMQ_MQTT_SHARDS", "1"),
    // With such a heartbeat the nodes send no pings. Those would find the counted nodes slow, come at a varying rate that
    // cannot be subtracted, and move the leadership.
    ("RAFTMQ_CLUSTER_HEARTBEAT", "10s"),
    ("RAFTMQ_CLUSTER_ELECTION_MIN", "30s"),
    ("RAFTMQ_CLUSTER_ELECTION_MAX", "31s"),
    ("RAFTMQ_CLUSTER_LEASE", "60s"),
];

/// Events, each with the functions whose calls count it.
pub const COUNTED_CALLS: [(&str, &[&str]); 5] = [
    ("writes to peers", &["writev"]),
    (
        "HTTP/2 frames read",
        &["<h2::codec::framed_read::FrameDecoder>::decode"],
    ),
    ("task polls", &["tokio::runtime::task::raw::poll"]),
    (
        "timers",
        &["<tokio::runtime::time::handle::Handle>::reregister"],
    ),
    (
        "allocations",
        &[
            "mi_wmalloc_small",
            "mi_wzalloc_small",
            "mi_malloc",
            "mi_zalloc",
            "mi_realloc",
            "mi_malloc_aligned",
            "mi_zalloc_aligned",
            "mi_realloc_aligned",
        ],
    ),
];

/// The cost of the message path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Instructions outside of the kernel.
    pub instructions: u64,
    /// System calls, excluding clock reads.
    pub system_calls: u64,
    /// In the order of [`COUNTED_CALLS`].
    pub calls: [u64; COUNTED_CALLS.len()],
}

/// A node's id, and callgrind's number of one of its threads.
type Thread = (u64, u32);

/// The counts between two dumps.
struct Interval {
    costs: HashMap<Thread, Cost>,
    /// The threads that wrote the output of a shard.
    shards: Vec<Thread>,
    length: Duration,
}

impl Interval {
    /// The cost of some threads beyond that of idling for the same time.
    fn beyond(&self, idle: &Self, threads: &[Thread]) -> Cost {
        let times = self.length.div_duration_f64(idle.length);
        let beyond = |count: &dyn Fn(&Cost) -> u64| {
            let sum = |interval: &Self| -> u64 {
                let costs = threads
                    .iter()
                    .filter_map(|thread| interval.costs.get(thread));
                costs.map(count).sum()
            };
            sum(self).saturating_sub((sum(idle) as f64 * times) as u64)
        };
        Cost {
            instructions: beyond(&|cost| cost.instructions),
            system_calls: beyond(&|cost| cost.system_calls),
            calls: std::array::from_fn(|at| beyond(&|cost| cost.calls[at])),
        }
    }
}

/// Nodes with one shard each that run under callgrind.
pub struct CountedNodes {
    cluster: Cluster,
    /// The ids of the nodes under callgrind.
    counted: Vec<u64>,
    /// The threads that are never counted.
    query_threads: Vec<Thread>,
    dumped_at: Instant,
    /// The counts without traffic.
    idle: Option<Interval>,
}

impl CountedNodes {
    /// Starts a single node of `program`, a build of `raftmq`, and waits until it serves.
    ///
    /// # Panics
    /// When valgrind is missing or the node does not serve.
    pub async fn single(program: &Path) -> Self {
        Self::single_with(program, |setup| setup).await
    }

    /// Like [`CountedNodes::single`], with further settings.
    ///
    /// # Panics
    /// As [`CountedNodes::single`].
    pub async fn single_with(program: &Path, adjust: impl FnOnce(Setup) -> Setup) -> Self {
        Self::start(program, adjust(Setup::nodes(1)), vec![1]).await
    }

    /// Like [`CountedNodes::single`], for a cluster of three nodes. The third is not counted and must get no clients.
    ///
    /// # Panics
    /// As [`CountedNodes::single`].
    pub async fn two_of_three(program: &Path) -> Self {
        let nodes = Self::start(program, Setup::nodes(3), vec![1, 2]).await;
        nodes.cluster.links_up().await;
        nodes
    }

    async fn start(program: &Path, setup: Setup, counted: Vec<u64>) -> Self {
        let setup = SETTINGS
            .iter()
            .fold(setup, |setup, (name, value)| setup.set(name, value));
        let mut cluster = setup.build();
        for id in cluster.ids() {
            cluster.node_mut(id).set_program(program);
        }
        for &id in &counted {
            let node = cluster.node_mut(id);
            std::fs::create_dir_all(folder(node)).expect("a folder for the counts");
            let output = format!("--callgrind-out-file={}/{COUNTS}", folder(node).display());
            let prefix = prefix(node);
            node.set_launcher(&[
                "valgrind",
                "--tool=callgrind",
                // sled's threads spin while they wait for each other, and would keep valgrind's default lock for minutes.
                "--fair-sched=yes",
                "--separate-threads=yes",
                "--collect-systime=yes",
                "--instr-atstart=no",
                &output,
                &prefix,
            ]);
        }
        cluster.start_all();
        for node in cluster.nodes() {
            eventually("the node under valgrind is ready", SLOW_START, async || {
                let answer = node.http().try_get("/ready").await?;
                let is_ready = answer.status == 200;
                is_ready.then_some(()).ok_or(answer.body)
            })
            .await;
        }
        let mut query_threads = Vec::new();
        for &id in &counted {
            let numbers = threads_named(cluster.node(id), &QUERY_THREADS).await;
            query_threads.extend(numbers.into_iter().map(|number| (id, number)));
        }
        Self {
            cluster,
            counted,
            query_threads,
            dumped_at: Instant::now(),
            idle: None,
        }
    }

    /// The id of the leader.
    pub async fn leader(&self) -> u64 {
        self.cluster.roles().await.leader
    }

    /// The node for publishers.
    #[must_use]
    pub fn first(&self) -> &Node {
        self.cluster.node(self.counted[0])
    }

    /// The node for subscribers. In a cluster it differs from the first.
    #[must_use]
    pub fn last(&self) -> &Node {
        self.cluster.node(self.counted[self.counted.len() - 1])
    }

    /// Makes counting possible. Until then the nodes are several times as fast. No client may connect or leave afterwards,
    /// because the work of the timers depends on their number.
    pub async fn instrument(&self) {
        self.command(&["instrumentation", "on"]).await;
    }

    /// Makes the nodes fast again, until the next [`CountedNodes::instrument`].
    pub async fn stop_instrumenting(&self) {
        self.command(&["instrumentation", "off"]).await;
    }

    /// Starts counting at 0.
    pub async fn begin(&mut self) {
        // Callgrind's command `zero` would keep the system calls.
        self.dump().await;
    }

    /// The cost since [`CountedNodes::begin`], without that of idling for the same time.
    ///
    /// # Panics
    /// When a node's shard has had no output.
    pub async fn end(&mut self) -> Cost {
        let is_single = self.counted.len() == 1;
        self.end_for(|busy, thread| !is_single || busy.shards.contains(thread))
            .await
    }

    /// Like [`CountedNodes::end`], but counts all threads of a single node, too.
    ///
    /// # Panics
    /// As [`CountedNodes::end`].
    pub async fn end_for_all_threads(&mut self) -> Cost {
        self.end_for(|_, _| true).await
    }

    async fn end_for(&mut self, is_counted: impl Fn(&Interval, &Thread) -> bool) -> Cost {
        let busy = self.dump().await;
        for id in &self.counted {
            let has_output = busy.shards.iter().any(|(node, _)| node == id);
            assert!(has_output, "no thread of node {id} ran {SHARD:?}");
        }
        let threads = busy.costs.keys().filter(|thread| is_counted(&busy, thread));
        let threads: Vec<Thread> = threads.copied().collect();
        busy.beyond(self.idle().await, &threads)
    }

    /// Like [`CountedNodes::end_for_all_threads`], with one cost for each counted node.
    pub async fn end_by_node(&mut self) -> Vec<Cost> {
        let busy = self.dump().await;
        let mut costs = Vec::new();
        for id in self.counted.clone() {
            let threads = busy.costs.keys().filter(|(node, _)| *node == id);
            costs.push(busy.beyond(self.idle().await, &Vec::from_iter(threads.copied())));
        }
        costs
    }

    /// Makes the next count measure the cost of idling again.
    pub fn forget_idle_cost(&mut self) {
        self.idle = None;
    }

    async fn idle(&mut self) -> &Interval {
        let idle = match self.idle.take() {
            Some(idle) => idle,
            // Not earlier: while valgrind still translates code, timers miss their ticks.
            None => {
                tokio::time::sleep(IDLE).await;
                self.dump().await
            }
        };
        self.idle.insert(idle)
    }

    /// Reads the counts of all nodes, which start again at 0.
    async fn dump(&mut self) -> Interval {
        self.command(&["dump"]).await;
        let length = std::mem::replace(&mut self.dumped_at, Instant::now()).elapsed();
        let (mut costs, mut shards) = (HashMap::new(), Vec::new());
        for &id in &self.counted {
            for (number, profile) in take_profiles(&folder(self.cluster.node(id))) {
                if profile.contains(SHARD) {
                    shards.push((id, number));
                } else if self.query_threads.contains(&(id, number)) {
                    continue;
                }
                costs.insert((id, number), cost(&profile));
            }
        }
        Interval {
            costs,
            shards,
            length,
        }
    }

    /// Has callgrind in all counted nodes execute a command.
    async fn command(&self, words: &[&str]) {
        let nodes = self.counted.iter().map(|&id| self.cluster.node(id));
        let commands: tokio::task::JoinSet<_> = nodes.map(|node| vgdb(node, words)).collect();
        commands.join_all().await;
    }
}

/// Has valgrind in a node execute a command, and returns its output.
fn vgdb(node: &Node, words: &[&str]) -> impl Future<Output = String> + use<> {
    let mut command = Command::new("vgdb");
    command
        .arg(prefix(node))
        .arg(format!("--pid={}", node.pid()));
    // The process polls for commands, so vgdb needs no ptrace permission.
    command.args(["--wait=60", "--max-invoke-ms=0"]).args(words);
    let running = tokio::task::spawn_blocking(move || command.output());
    async {
        let output = running.await.expect("no panic").expect("vgdb runs");
        assert!(output.status.success(), "vgdb: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// Callgrind's numbers of a node's threads with this name.
async fn threads_named(node: &Node, names: &[&str]) -> Vec<u32> {
    let status = vgdb(node, &["v.info", "scheduler"]).await;
    // A thread's line is like "Thread 9: status = VgTs_WaitSys syscall 202 (lwpid 4711)".
    let number_if_named = |line: &str| {
        let (number, rest) = line.strip_prefix("Thread ")?.split_once(':')?;
        let task = rest.split_once("(lwpid ")?.1.strip_suffix(')')?;
        let found = std::fs::read_to_string(format!("/proc/{task}/comm")).ok()?;
        number
            .parse()
            .ok()
            .filter(|_| names.contains(&found.trim_end()))
    };
    let numbers: Vec<u32> = status.lines().filter_map(number_if_named).collect();
    assert!(!numbers.is_empty(), "no thread {names:?}: {status}");
    numbers
}

/// The folder for valgrind's files.
fn folder(node: &Node) -> PathBuf {
    node.data_dir().with_extension("callgrind")
}

fn prefix(node: &Node) -> String {
    format!("--vgdb-prefix={}/vgdb", folder(node).display())
}

/// Reads and deletes the files of a dump, `counts.<dump>-<thread>`. Returns the number and the profile of each thread.
fn take_profiles(folder: &Path) -> Vec<(u32, String)> {
    let mut profiles = Vec::new();
    for file in std::fs::read_dir(folder).expect("the folder of the counts") {
        let file = file.expect("a file");
        let name = file.file_name().to_string_lossy().into_owned();
        if let Some((_, thread)) = name
            .split_once('-')
            .filter(|_| name.starts_with(&format!("{COUNTS}.")))
        {
            let profile = std::fs::read(file.path()).expect("a thread's counts");
            if let Some(kept) = std::env::var_os("RAFTMQ_KEEP_PROFILES") {
                let node = folder.file_stem().unwrap_or_default().to_string_lossy();
                let copy = Path::new(&kept).join(format!("{node}-{name}"));
                std::fs::write(copy, &profile).expect("RAFTMQ_KEEP_PROFILES names a folder");
            }
            let thread = thread.parse().expect("a thread's number");
            profiles.push((thread, String::from_utf8_lossy(&profile).into()));
            std::fs::remove_file(file.path()).expect("the file is deleted");
        }
    }
    profiles
}

/// Sums up a thread's profile. Its format is described in valgrind's manual, "Callgrind Format Specification".
fn cost(profile: &str) -> Cost {
    let mut total = Cost::default();
    let mut names = HashMap::new();
    let mut callee = "";
    // Valgrind hides the kernel's shared page, so that reading the clock becomes a system call.
    let mut reads_clock = false;
    let mut is_of_callee = false;
    for line in profile.lines() {
        if let Some((kind @ ("fn" | "cfn"), function)) = line.split_once('=') {
            let (id, name) = function.split_once(' ').unwrap_or((function, ""));
            let name = *names.entry(id).or_insert(name);
            match kind {
                "fn" => reads_clock = name.contains("clock_gettime"),
                _ => callee = name,
            }
        } else if let Some((calls, _)) = line
            .strip_prefix("calls=")
            .and_then(|rest| rest.split_once(' '))
        {
            is_of_callee = true;
            for (sum, (_, functions)) in total.calls.iter_mut().zip(COUNTED_CALLS) {
                if functions.contains(&plain_name(callee)) {
                    *sum += calls.parse().unwrap_or(0);
                }
            }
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

/// A function's name without its type arguments, the version of its symbol, and callgrind's depth of recursion.
fn plain_name(function: &str) -> &str {
    let ends = ["::<", "@", "'"].map(|mark| function.find(mark));
    let end = ends.into_iter().flatten().min();
    &function[..end.unwrap_or(function.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_of_timers_is_subtracted_in_proportion_to_the_time() {
        let (shard, other) = ((1, 6), (1, 2));
        let interval = |seconds, instructions, system_calls| {
            let cost = Cost {
                instructions,
                system_calls,
                ..Cost::default()
            };
            Interval {
                costs: [(shard, cost), (other, cost)].into(),
                shards: Vec::new(),
                length: Duration::from_secs(seconds),
            }
        };
        let (busy, idle) = (interval(6, 1_000, 50), interval(2, 100, 10));
        let cost = busy.beyond(&idle, &[shard]);
        assert_eq!((cost.instructions, cost.system_calls), (700, 20));
    }

    #[test]
    fn a_call_counts_for_each_instance_of_a_function_but_not_for_its_slow_path() {
        let profile = "fn=(1) main\n\
            cfn=(2) tokio::runtime::task::raw::poll::<a::B<'_>, c::D>\ncalls=2 0\n* 9\n\
            cfn=(3) mi_malloc'2\ncalls=3 0\n* 9\n\
            cfn=(4) mi_malloc_generic_fallback\ncalls=5 0\n* 9\n";
        assert_eq!(cost(profile).calls, [0, 0, 2, 0, 3]);
    }

    #[test]
    fn each_instruction_counts_once_and_clock_reads_are_not_system_calls() {
        let profile = "events: Ir sysCount sysTime\n\
            fn=(1) write\n10 5 1 7\n+2 3\ncfn=(2) clock_gettime@@GLIBC_2.17\ncalls=1 0\n* 40 1 9\n\
            cfn=(3) writev\ncalls=2 0\n* 9\ncfn=(3)\ncalls=1 0\n* 9\n\
            fn=(2)\n20 40 1 9\n\
            totals: 48 2 16\n";
        let expected = Cost {
            instructions: 48,
            system_calls: 1,
            calls: [3, 0, 0, 0, 0],
        };
        assert_eq!(cost(profile), expected);
    }
}
