//! The time of the simulation, and the machine whose code runs. It answers the calls of the seams.

use crate::disk::Disk;
use parking_lot::Mutex;
use std::{
    fs::File,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// The wall time at the beginning of each run.
const START: Duration = Duration::from_secs(1_800_000_000);
/// The wall clock of a machine is ahead of the true time by less than this.
pub const SKEW_MS_MAX: u64 = 2000;

static NOW_MS: AtomicU64 = AtomicU64::new(0);
static CURRENT: Mutex<Option<Arc<Machine>>> = Mutex::new(None);

/// The machine of one process.
pub struct Machine {
    pub id: usize,
    /// The wall clock of this machine is ahead by this much.
    pub skew: Duration,
    /// The boot time at the start of the process.
    pub uptime: Duration,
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

pub fn tick() {
    NOW_MS.fetch_add(1, Ordering::Relaxed);
}

pub fn current_name() -> String {
    CURRENT
        .lock()
        .as_ref()
        .map_or("sim".to_owned(), |machine| format!("node {}", machine.id))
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
        START + Duration::from_millis(now_ms()) + current().skew
    }

    fn flush(&self, file: &File, part: Option<Range<u64>>) -> io::Result<()> {
        current().disk.lock().flush(file, part)
    }

    fn free_bytes(&self) -> u64 {
        current().disk.lock().condition.free_bytes
    }

    fn disk_time(&self) -> Duration {
        let limit = current().disk.lock().condition.flush_ms;
        Duration::from_millis(rand::random_range(limit / 2..=limit))
    }
}
