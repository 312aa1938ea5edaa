//! Observes running brokers: their processor time and memory, and the waits of their clients during some work.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::Failure;
use crate::fleet::{Dialer, Probe, Waits};
use crate::suite::broker::Running;
use crate::suite::http;
use crate::usage::Usage;

/// The longest wait for the end of a broker's work.
const SETTLE_MAX: Duration = Duration::from_secs(60);
/// Brokers are busy while they use this many cores more than 1.5 times their load at rest.
const BUSY_CORES: f64 = 0.2;

pub(super) fn usage(running: &Running) -> Result<Usage, Failure> {
    Ok(Usage::of(&running.processes())?)
}

/// The resident memory of the largest node, bytes.
pub(super) fn largest_bytes(running: &Running) -> Result<f64, Failure> {
    let mut largest = 0;
    for process in running.processes() {
        largest = largest.max(Usage::of(&[process])?.resident_bytes);
    }
    Ok(largest as f64)
}

/// The cores that some processes keep busy during the next `time`.
pub(super) async fn busy_cores(processes: &[u32], time: Duration) -> Result<f64, Failure> {
    let (before, begun) = (Usage::of(processes)?, Instant::now());
    tokio::time::sleep(time).await;
    Ok((Usage::of(processes)?.cpu_s - before.cpu_s) / begun.elapsed().as_secs_f64())
}

/// Waits until the processes have been quiet for `glance`, and returns the beginning of that time.
pub(super) async fn settle(
    processes: &[u32],
    cores_at_rest: f64,
    glance: Duration,
) -> Result<Instant, Failure> {
    let begun = Instant::now();
    loop {
        let since = Instant::now();
        if busy_cores(processes, glance).await? < 1.5 * cores_at_rest + BUSY_CORES {
            return Ok(since);
        }
        if begun.elapsed() > SETTLE_MAX {
            eprintln!("the nodes are still busy after {SETTLE_MAX:?}; the measurement goes on");
            return Ok(since);
        }
    }
}

/// The used bytes of a part of the first node, and its limit as a part of the budget. `None`: the broker has no budget.
async fn account(running: &Running, part: &str) -> Result<Option<(f64, f64)>, Failure> {
    let cluster = http::cluster(running.http()[0]).await?;
    let memory = &cluster["nodes"][0]["memory"];
    let mut parts = memory["parts"].as_array().into_iter().flatten();
    Ok(parts.find(|own| own["part"] == part).and_then(|own| {
        let share = own["limit_bytes"].as_f64()? / memory["budget_bytes"].as_f64()?;
        Some((own["used_bytes"].as_f64()?, share))
    }))
}

pub(super) async fn counted_bytes(running: &Running, part: &str) -> Result<Option<f64>, Failure> {
    Ok(account(running, part).await?.map(|(used, _)| used))
}

/// The `node.max_memory` at which the part would just fill its share.
pub(super) async fn needed_budget_bytes(
    running: &Running,
    part: &str,
) -> Result<Option<f64>, Failure> {
    Ok(account(running, part)
        .await?
        .map(|(used, share)| used / share))
}

/// Figures by their names.
pub(super) type Figures = Vec<(String, f64)>;

/// The figures of a probe, for the row `work`.
pub(super) fn figures_of(work: &str, waits: &Waits) -> Figures {
    vec![
        (format!("{work}_wait_ms"), waits.max_ms),
        (format!("{work}_pause_ms"), waits.machine_pause_ms),
        (format!("{work}_flush_ms"), waits.flush_ms),
        (format!("{work}_breaks"), waits.breaks as f64),
    ]
}

/// A probe that runs until the nodes have finished some work, also the part that follows their answer.
pub(super) struct Watch {
    probe: Probe,
    processes: Vec<u32>,
    cores_at_rest: f64,
    glance: Duration,
    /// The beginning of the work.
    pub(super) begun: Instant,
}

impl Watch {
    pub(super) async fn start(
        nodes: Vec<SocketAddr>,
        processes: Vec<u32>,
        glance: Duration,
    ) -> Result<Self, Failure> {
        settle(&processes, 0.0, glance).await?;
        let probe = Probe::start(&Dialer::plain(nodes)).await?;
        Ok(Self {
            probe,
            cores_at_rest: busy_cores(&processes, glance).await?,
            processes,
            glance,
            begun: Instant::now(),
        })
    }

    /// The waits, and the duration of the work.
    pub(super) async fn finish(self, work: &str) -> Result<Figures, Failure> {
        let ended = settle(&self.processes, self.cores_at_rest, self.glance).await?;
        let mut figures = figures_of(work, &self.probe.finish().await?);
        figures.push((format!("{work}_s"), (ended - self.begun).as_secs_f64()));
        Ok(figures)
    }
}
