//! The series for Prometheus about the clock of a node.

use raftmq_proto::v1::ClockState;

use super::exposition::{Exposition, Labels};

pub(super) fn tell_clock(exposition: &mut Exposition, node: &Labels, clock: &ClockState) {
    let help = "How far the clock of the node's machine is ahead of the cluster's time. Negative: it is behind.";
    let ahead = clock.ahead_ms as f64 / 1_000.0;
    exposition.gauge("raftmq_clock_ahead_seconds", help, node.clone(), ahead);
    let help = "How often that clock has jumped by more than 3 s while the node ran.";
    exposition.counter("raftmq_clock_jumps_total", help, node.clone(), clock.jumps);
}
