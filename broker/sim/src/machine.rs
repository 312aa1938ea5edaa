//! The time of the simulation, and the machine whose code runs. It answers the calls of the seams.

use crate::{checker::copies::Fact, disk::Disk};
use parking_lot::Mutex;
use raftmq_platform::{clock::ClusterClock, raft::Event};
use std::{
    fs::File,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// The wall time at the beginning of each run.
const START: Duration = Duration::from_secs(1_800_000_000);
/// The wall clock of a machine is ahead of the true time by less than this.
pub const SKEW_MS_MAX: u64 = 2000;
/// The jump of all clocks together: 40 days, which is beyond every expiry of a run.
pub const JUMP_MS: u64 = 40 * 24 * 3_600_000;
/// The errors of a wrong clock. The last one sets it to 1970.
pub const CLOCK_ERRORS_MS: [i64; 6] = [
    30_000,
    7_200_000,
    JUMP_MS as i64,
    -7_200_000,
    -(JUMP_MS as i64),
    -(START.as_millis() as i64),
];

static NOW_MS: AtomicU64 = AtomicU64::new(0);
static CURRENT: Mutex<Option<Arc<Machine>>> = Mutex::new(None);

/// The machine of one process.
pub struct Machine {
    pub id: usize,
    /// The wall clock of this machine is ahead by this much.
    pub ahead_ms: AtomicI64,
    /// The boot time at the start of the process.
    pub uptime: Duration,
    pub cluster_clock: Arc<ClusterClock>,
    pub disk: Mutex<Disk>,
}

impl Machine {
    /// Runs code of this machine.
    pub fn enter<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        *CURRENT.lock() = Some(self.clone());
        let result = work();
        *CURRENT.lock() = None;
        result
    }
}

/// The true time. The clocks of the machines drift against it.
pub fn now_ms() -> u64 {
    NOW_MS.load(Ordering::Relaxed)
}

/// The true wall time at a time of the run.
pub fn unix_ms_at(time_ms: u64) -> u64 {
    START.as_millis() as u64 + time_ms
}

/// A time stamp as it would be without the jump of all clocks.
pub fn without_jump(unix_ms: u64) -> u64 {
    match unix_ms > unix_ms_at(JUMP_MS / 2) {
        true => unix_ms - JUMP_MS,
        false => unix_ms,
    }
}

pub fn tick() {
    NOW_MS.fetch_add(1, Ordering::Relaxed);
}

pub fn current_name() -> String {
    CURRENT
        .lock()
        .as_ref()
        .map_or("sim".to_owned(), |machine| format!("node {}", machine.id))
}

/// Whether the machine whose code runs has power. After a power cut in a flush, its process runs to the end of the step,
/// as if the flush had succeeded. Nothing that it confirms in that time counts.
pub fn has_power() -> bool {
    current().disk.lock().remains.is_none()
}

pub fn install() {
    raftmq_platform::simulate(Seams {
        zero: Instant::now(),
    });
}

struct Seams {
    /// Every runtime begins at this instant.
    zero: Instant,
}

fn current() -> Arc<Machine> {
    CURRENT
        .lock()
        .clone()
        .expect("only the code of a machine calls a seam")
}

impl raftmq_platform::Simulation for Seams {
    fn boot_time(&self) -> Duration {
        current().uptime + self.zero.elapsed()
    }

    fn unix_time(&self) -> Duration {
        let ahead_ms = current().ahead_ms.load(Ordering::Relaxed);
        Duration::from_millis(unix_ms_at(now_ms()).saturating_add_signed(ahead_ms))
    }

    fn cluster_clock(&self) -> Arc<ClusterClock> {
        current().cluster_clock.clone()
    }

    fn flush(&self, file: &File, part: Option<Range<u64>>) -> io::Result<()> {
        current().disk.lock().flush(file, part)
    }

    fn free_bytes(&self) -> u64 {
        current().disk.lock().condition.free_bytes
    }

    fn raft_event(&self, group: u32, event: Event) {
        if has_power() {
            current().disk.lock().facts.push(Fact::Step(group, event));
        }
    }

    fn disk_time(&self) -> Duration {
        let condition = current().disk.lock().condition;
        Duration::from_millis(match condition.is_steady {
            true => condition.flush_ms,
            false => rand::random_range(condition.flush_ms / 2..=condition.flush_ms),
        })
    }
}
