//! A node that loses a thread, a task or its disk logs the cause and ends with a failing status.
//!
//! The program has no switch for such faults. A preloaded library makes calls of the C library fail instead.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use raftmq_cluster_tests::{Cluster, Exit, START, Setup, eventually, needed_program, packet};
use tempfile::TempDir;
use tokio::{io::AsyncWriteExt, net::TcpStream};

/// A call fails while the folder FAULTS has a file for it. Rust's standard library panics if the clock fails.
const FAILING_CALLS: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
static int has_file(const char *call, const char *thread) {
    char path[4096];
    int before = errno;
    snprintf(path, sizeof path, "%s/%s%s", FAULTS, call, thread);
    int has = access(path, F_OK) == 0;
    errno = has ? EIO : before;
    return has;
}
static int fails_on_this_thread(const char *call) {
    char thread[17] = {0};
    prctl(PR_GET_NAME, thread);
    return has_file(call, thread);
}
int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = syscall(SYS_clock_gettime, clock, now);
    return clock == CLOCK_MONOTONIC && fails_on_this_thread("clock-") ? -1 : result;
}
int epoll_ctl(int poller, int operation, int file, void *event) {
    return fails_on_this_thread("poll-") ? -1 : syscall(SYS_epoll_ctl, poller, operation, file, event);
}
int fsync(int file) { return has_file("flush", "") ? -1 : 0; }
int fdatasync(int file) { return fsync(file); }
ssize_t pwrite64(int file, const void *bytes, size_t length, off64_t offset) {
    if (fcntl(file, F_GETFL) & O_DSYNC && fsync(file)) return -1;
    return syscall(SYS_pwrite64, file, bytes, length, offset);
}
"#;

/// A node leaves out a backtrace that takes longer than this.
const BACKTRACE_TIMEOUT: Duration = Duration::from_secs(2);

/// A single node with [`FAILING_CALLS`].
struct Faulty {
    cluster: Cluster,
    faults: TempDir,
    caused_at: Instant,
}

impl Faulty {
    fn new() -> Option<Faulty> {
        let compiler = needed_program("cc")?;
        let faults = tempfile::tempdir().expect("a folder");
        let [source, library] = ["faults.c", "faults.so"].map(|name| faults.path().join(name));
        std::fs::write(&source, FAILING_CALLS).expect("a file");
        let mut compile = Command::new(compiler);
        compile.arg(format!("-DFAULTS=\"{}\"", faults.path().display()));
        compile.args(["-shared", "-fPIC", "-o"]).arg(&library);
        assert!(compile.arg(&source).status().expect("cc runs").success());
        let setup = Setup::nodes(1).set("RAFTMQ_MQTT_SHARDS", "1");
        let cluster = setup
            .set("LD_PRELOAD", &library.display().to_string())
            .build();
        Some(Faulty {
            cluster,
            faults,
            caused_at: Instant::now(),
        })
    }

    fn cause(&mut self, fault: &str) {
        self.caused_at = Instant::now();
        std::fs::write(self.faults.path().join(fault), "").expect("a file");
    }

    /// Starts the node, and causes the fault when it serves. Clients and requests keep all threads at work until the end.
    async fn ended_by(&mut self, fault: &str) -> Exit {
        let node = self.cluster.node(1);
        let (mqtt, http, earlier_log) = (node.mqtt(), node.http_address(), node.log_text().len());
        self.cluster.start_all();
        self.cluster.all_ready().await;
        self.cause(fault);
        let requests = [
            (mqtt, packet::connect(5, "", true, 30)),
            (http, b"GET /api/v1/stats HTTP/1.0\r\n\r\n".to_vec()),
        ];
        let (node, mut open) = (self.cluster.node_mut(1), Vec::new());
        eventually(fault, START, async || {
            // A node without its thread accepts nothing, and a full backlog would block the test.
            for (address, request) in requests.iter().take(100 - open.len()) {
                if let Ok(mut socket) = TcpStream::connect(address).await {
                    let _ = socket.write_all(request).await;
                    open.push(socket);
                }
            }
            match node.is_running() {
                true => Err("the node still runs".to_owned()),
                false => Ok(()),
            }
        })
        .await;
        let mut exit = node.wait_exit(START).await;
        exit.log.drain(..earlier_log);
        std::fs::remove_file(self.faults.path().join(fault)).expect("a file");
        assert_eq!(exit.code, Some(1), "{fault}: {}", exit.log);
        exit
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_on_any_thread_is_logged_and_ends_the_process() {
    let Some(mut node) = Faulty::new() else {
        return;
    };
    node.cluster.node_mut(1).set("RUST_BACKTRACE", "1");
    for thread in ["shard-0", "cluster", "raft-log", "questions"] {
        let log = node.ended_by(&format!("clock-{thread}")).await.log;
        let line = log
            .lines()
            .find(|line| line.contains("this thread panicked"))
            .unwrap_or_default();
        assert!(line.contains(&format!("thread=\"{thread}\"")), "{log}");
        let was_slow = node.caused_at.elapsed() >= BACKTRACE_TIMEOUT;
        assert!(line.contains("backtrace=") || was_slow, "{log}");
    }
    node.cluster.node_mut(1).set("RUST_BACKTRACE", "0");
    node.cluster.node_mut(1).set("RAFTMQ_LOG_FILTER", "off");
    let log = node.ended_by("clock-shard-0").await.log;
    assert!(log.contains("raftmq: panicked at"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_that_cannot_accept_connections_ends_the_process() {
    let Some(mut node) = Faulty::new() else {
        return;
    };
    node.cause("poll-shard-0");
    node.cluster.start_all();
    let exit = node.cluster.node_mut(1).wait_exit(START).await;
    assert_eq!(exit.code, Some(1), "{}", exit.log);
    assert!(
        exit.log.contains("shard 0 cannot accept connections"),
        "{}",
        exit.log
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_flush_is_reported_once_and_not_as_a_bug() {
    let Some(mut node) = Faulty::new() else {
        return;
    };
    let log = node.ended_by("flush").await.log;
    assert!(!log.contains("panicked"), "{log}");
    assert_eq!(
        log.matches("the storage of this node failed").count(),
        1,
        "{log}"
    );
    assert!(log.lines().count() < 100, "{log}");
    let last = log.lines().last().unwrap_or_default();
    assert!(last.contains("the Raft log cannot be written"), "{log}");
}
