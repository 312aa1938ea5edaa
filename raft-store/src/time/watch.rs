//! Compares the clock of this machine with the cluster's time, and tells the operator.

use std::time::{Duration, Instant};

use raftmq_proto::v1::ClockState;
use raftmq_telemetry::log_limit::LogLimit;

use super::keeper::{Clocks, STEP_MS_MAX};

/// The time between two log lines about a clock that stays wrong.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

pub(super) struct Watch {
    node_id: u64,
    last: Clocks,
    jumps: u64,
    /// The size of the last jump, and its boot time.
    last_jump: (i64, i64),
    /// The looks in a row that have found the clock wrong.
    wrong_looks: u32,
    warnings: LogLimit,
}

impl Watch {
    pub(super) fn new(node_id: u64, now: Clocks) -> Self {
        Self {
            node_id,
            last: now,
            jumps: 0,
            last_jump: (0, now.boot_ms),
            wrong_looks: 0,
            warnings: LogLimit::every(WARNING_INTERVAL),
        }
    }

    /// `ahead_ms` is the lead of the machine's clock over the cluster's calendar.
    pub(super) fn look(&mut self, now: Clocks, ahead_ms: i64) {
        let (node, last) = (self.node_id, std::mem::replace(&mut self.last, now));
        let jump_ms = (now.machine_ms - last.machine_ms) - (now.boot_ms - last.boot_ms);
        if jump_ms.abs() > STEP_MS_MAX {
            (self.jumps, self.last_jump) = (self.jumps + 1, (jump_ms, now.boot_ms));
            tracing::warn!(
                node,
                seconds = jump_ms / 1000,
                "the clock of this node has jumped; nothing expires for that"
            );
        }
        if ahead_ms.abs() <= STEP_MS_MAX {
            if std::mem::take(&mut self.wrong_looks) > 1 {
                tracing::info!(node, "the clock of this node agrees with the cluster again");
                self.warnings = LogLimit::every(WARNING_INTERVAL);
            }
            return;
        }
        // After a jump of the majority, the calendar follows within one look.
        self.wrong_looks = self.wrong_looks.saturating_add(1);
        if self.wrong_looks > 1 && self.warnings.admit(Instant::now()).is_some() {
            tracing::warn!(
                node,
                ahead_seconds = ahead_ms / 1000,
                "the clock of this node differs from that of the majority. The node uses the cluster's time, except \
                 for certificates and tokens; set its clock: timedatectl set-ntp true"
            );
        }
    }

    pub(super) fn state(&self, now: Clocks, ahead_ms: i64) -> ClockState {
        ClockState {
            ahead_ms,
            jumps: self.jumps,
            last_jump_ms: self.last_jump.0,
            last_jump_ago_ms: now.boot_ms.abs_diff(self.last_jump.1),
        }
    }
}
