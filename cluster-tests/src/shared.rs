//! Clusters that the tests of one run use in turn.
//!
//! nextest starts a process for each test, so another process owns these clusters: the lender, `src/bin/lender.rs`.
//! The first test that needs it starts it. A loan is a connection to the lender's Unix socket:
//!
//! 1. The test sends the number of nodes, as one byte.
//! 2. The lender answers with a line that has the address and the folder of a cluster.
//! 3. A test that has passed sends [`PASSED`]. The lender empties the cluster, and closes the connection.
//!
//! Only one test has a cluster at a time, so tests may use the same client identifiers and topics. The lender ends a
//! cluster whose test has failed or which it cannot empty. It ends itself and all nodes when the run ends.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::ops::Deref;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::os::unix::process::{CommandExt, parent_id};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::address::Loopback;
use crate::binary::{profile_folder, raftmq_binary};
use crate::{Cluster, START, Setup};

pub(crate) const PASSED: u8 = b'.';

/// A cluster with the default settings and without sessions or retained messages, for one test.
///
/// Counters, logs and memory use include earlier tests, and the test cannot signal the nodes. A test that needs one of
/// these starts its own [`Cluster`]. So does a test with wills, because a will can follow the end of its session.
pub struct SharedCluster {
    // Declared first, so that a failed test shows the logs before the lender deletes them.
    cluster: Cluster,
    _loan: Option<Loan>,
}

impl SharedCluster {
    /// Borrows a cluster of `nodes` members.
    ///
    /// # Panics
    /// When the lender cannot be started, or as [`Cluster::start`].
    pub async fn borrow(nodes: u8) -> Self {
        // The first request fails if it reaches a lender that is just ending.
        let asking = tokio::task::spawn_blocking(move || ask(nodes).or_else(|_| ask(nodes)));
        match asking.await.expect("the lender starts") {
            Ok((cluster, loan)) => Self {
                cluster,
                _loan: Some(loan),
            },
            // Probably the nodes do not start. A cluster of the test's own shows their logs.
            Err(error) => {
                println!("no shared cluster: {error}");
                Self {
                    cluster: Cluster::start(nodes.into()).await,
                    _loan: None,
                }
            }
        }
    }
}

impl Deref for SharedCluster {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

struct Loan(UnixStream);

impl Drop for Loan {
    /// Waits until the cluster is free, so that the next test does not start another one.
    fn drop(&mut self) {
        if !std::thread::panicking() && self.0.write_all(&[PASSED]).is_ok() {
            let _closed = self.0.read(&mut [0]);
        }
    }
}

fn ask(nodes: u8) -> io::Result<(Cluster, Loan)> {
    let runner = runner();
    let socket = SocketAddr::from_abstract_name(format!("raftmq-cluster-tests-{runner}"))?;
    // The name is free only while no lender runs.
    if let Ok(listener) = UnixListener::bind_addr(&socket) {
        start_lender(listener, runner);
    }
    let mut stream = UnixStream::connect_addr(&socket)?;
    stream.set_read_timeout(Some(START))?;
    stream.write_all(&[nodes])?;
    let mut line = String::new();
    BufReader::new(&stream).read_line(&mut line)?;
    let place = line.trim_end().split_once(' ');
    let (ip, folder) = place.ok_or(io::ErrorKind::UnexpectedEof)?;
    let address = Loopback::borrowed(ip.parse().map_err(io::Error::other)?);
    let cluster = Setup::nodes(nodes.into()).build_at(address, Path::new(folder));
    Ok((cluster, Loan(stream)))
}

/// The process whose end is the end of the run.
fn runner() -> u32 {
    match std::env::var_os("NEXTEST") {
        Some(_) => parent_id(),
        None => std::process::id(),
    }
}

#[expect(clippy::zombie_processes, reason = "the lender outlives this test")]
fn start_lender(listener: UnixListener, runner: u32) {
    Command::new(profile_folder().join("lender"))
        .arg(runner.to_string())
        .env("RAFTMQ_BIN", raftmq_binary())
        .stdin(std::os::fd::OwnedFd::from(listener))
        // nextest waits for a test's output to close, and kills its process group after a timeout.
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .expect("cargo builds the lender with the tests");
}
