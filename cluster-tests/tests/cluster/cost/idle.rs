//! An idle node sleeps.

use raftmq_cluster_tests::{START, Setup, eventually};
use std::{
    fs,
    time::{Duration, Instant},
};

/// A node with two shards wakes about 70 times a second. One more task that polls each 25 ms would exceed this.
const WAKE_UPS_PER_SECOND_MAX: f64 = 100.0;

/// How often the present threads of a process have gone to sleep.
fn wake_ups(pid: u32) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).expect("a running node");
    let of_thread = |thread: fs::DirEntry| {
        let status = fs::read_to_string(thread.path().join("status")).ok()?;
        let count = status
            .lines()
            .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        count?.trim().parse::<f64>().ok()
    };
    threads.flatten().filter_map(of_thread).sum()
}

#[tokio::test]
async fn a_single_node_seldom_wakes() {
    let cluster = Setup::nodes(1).set("RAFTMQ_MQTT_SHARDS", "2").start().await;
    let pid = cluster.node(1).pid();
    eventually("the node rests after its start", START, async || {
        let begun = Instant::now();
        let before = wake_ups(pid);
        tokio::time::sleep(Duration::from_secs(3)).await;
        let rate = (wake_ups(pid) - before) / begun.elapsed().as_secs_f64();
        let is_resting = (1.0..WAKE_UPS_PER_SECOND_MAX).contains(&rate);
        is_resting
            .then_some(())
            .ok_or(format!("{rate:.0} wake-ups a second"))
    })
    .await;
}
