//! Owns the clusters that tests share. `SharedCluster` starts it with a listening Unix socket as standard input, and
//! the process id of the test runner as argument.

use std::os::fd::AsFd;

use raftmq_cluster_tests::lend_clusters;
use rustix::process::Pid;

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let runner = std::env::args().nth(1).and_then(|id| id.parse().ok());
    let runner = runner.and_then(Pid::from_raw).expect("a process id");
    let listener = std::io::stdin().as_fd().try_clone_to_owned()?;
    lend_clusters(listener.into(), runner).await
}
