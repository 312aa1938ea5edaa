//! The time of the cluster, which no minority of the clocks can change. docs/internals/time.md has the rules.
//!
//! The clocks travel with the requests for leases, and the time with their answers. So each node has it before it serves.
//!
//! | module | concern |
//! | --- | --- |
//! | `keeper` | the time of one node, and the leader's rules |
//! | `file` | the part that outlasts a restart |
//! | `watch` | the clock of this machine, for the operator |

mod file;
mod keeper;
mod watch;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_platform::clock;
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1::{ClockReport, ClockState, ClusterTime};
use tokio::sync::watch::Sender;

use self::file::Saved;
use self::keeper::{Clocks, Keeper};
use self::watch::Watch;
use crate::clock::{Moment, millis};
use crate::config::StoreConfig;
use crate::raft::leader::Leadership;

/// The interval at which a node looks at its clock.
const LOOK: Duration = Duration::from_secs(1);
/// The file has a time that is at most this old. After a start with a clock that is behind, expiries can be this late.
const SAVE_INTERVAL_MS: i64 = 10 * 60_000;

pub(crate) struct Timekeeper {
    data_dir: PathBuf,
    keeper: Mutex<Keeper>,
    watch: Mutex<Watch>,
    /// The offset of the calendar, once the node knows the time.
    offset_ms: Sender<Option<i64>>,
}

fn clocks() -> Clocks {
    Clocks {
        boot_ms: millis(clock::boot_time()).cast_signed(),
        machine_ms: millis(clock::unix_time()).cast_signed(),
    }
}

/// Lets this process read the stamps of a stopped node by the clock of its machine.
pub(crate) fn follow_directory(data_dir: &Path) -> io::Result<()> {
    clock::set_cluster_time(None, file::read(data_dir)?.offset_ms);
    Ok(())
}

impl Timekeeper {
    /// Blocks.
    pub(crate) fn open(config: &StoreConfig) -> io::Result<Self> {
        let saved = match file::read(&config.data_dir) {
            Err(_) if config.peers.len() > 1 => {
                tracing::warn!(
                    "the file 'clock' cannot be read, so this node takes the time from the others"
                );
                Saved::default()
            }
            saved => saved?,
        };
        clock::set_cluster_time(None, saved.offset_ms);
        let token = rand::random::<u64>().max(1);
        Ok(Self {
            data_dir: config.data_dir.clone(),
            keeper: Mutex::new(Keeper::new(token, saved, config.timing.lease)),
            watch: Mutex::new(Watch::new(config.node_id, clocks())),
            offset_ms: Sender::new(None),
        })
    }

    /// Changes the time, and passes it on to all threads.
    fn change<T>(&self, change: impl FnOnce(&mut Keeper, Clocks) -> T) -> T {
        let mut keeper = self.keeper.lock();
        let result = change(&mut keeper, clocks());
        let offset_ms = keeper.saved().offset_ms;
        clock::set_cluster_time(keeper.base_ms(), offset_ms);
        let known = keeper.is_known().then_some(offset_ms);
        self.offset_ms
            .send_if_modified(|it| std::mem::replace(it, known) != known);
        result
    }

    pub(crate) fn is_known(&self) -> bool {
        self.offset_ms.borrow().is_some()
    }

    pub(crate) async fn known(&self) {
        // Cannot fail, because `self` owns the sender.
        let _ = self.offset_ms.subscribe().wait_for(Option::is_some).await;
    }

    pub(crate) fn report(&self) -> ClockReport {
        self.keeper.lock().report(clocks())
    }

    /// Takes the leader's answer.
    pub(crate) fn follow(&self, time: ClusterTime, asked_at: Moment) {
        let asked_at_ms = (asked_at.as_nanos() / 1_000_000).cast_signed();
        self.change(|keeper, now| keeper.follow(time, asked_at_ms, now));
    }

    /// On the leader: takes the report of another member.
    pub(crate) fn note(&self, raft_id: u64, report: ClockReport) {
        self.keeper.lock().note(raft_id, report);
    }

    /// On the leader: corrects the time by the reports. Returns whether the leader may act on it.
    pub(crate) fn lead(&self, own_id: u64, leadership: &Leadership) -> bool {
        let voters = Vec::from_iter(leadership.voters.first().into_iter().flatten().copied());
        self.change(|keeper, now| {
            keeper.lead(own_id, &voters, now);
            keeper.is_trusted(now)
        })
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.keeper.lock().is_trusted(clocks())
    }

    pub(crate) fn answer(&self) -> ClusterTime {
        self.keeper.lock().answer(clocks())
    }

    /// `None`: this node does not have the time of its cluster yet.
    fn ahead_ms(&self, now: Clocks) -> Option<i64> {
        let keeper = self.keeper.lock();
        Some(now.machine_ms - now.boot_ms - keeper.base_ms()? - keeper.saved().offset_ms)
    }

    pub(crate) fn state(&self) -> Option<ClockState> {
        let now = clocks();
        let ahead_ms = self.ahead_ms(now)?;
        Some(self.watch.lock().state(now, ahead_ms))
    }

    /// Watches the machine's clock, and keeps the file up to date.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut offsets, mut has_failed) = (self.offset_ms.subscribe(), false);
        let mut written = Saved::default();
        let mut logged_offset_ms = self.keeper.lock().saved().offset_ms;
        loop {
            let _ = tokio::time::timeout(until_tick(LOOK), offsets.changed()).await;
            let now = clocks();
            let Some(ahead_ms) = self.ahead_ms(now) else {
                continue;
            };
            self.watch.lock().look(now, ahead_ms);
            let saved = self.keeper.lock().saved();
            let jump_ms =
                saved.offset_ms - std::mem::replace(&mut logged_offset_ms, saved.offset_ms);
            if jump_ms < -keeper::STEP_MS_MAX {
                tracing::warn!(
                    seconds = -jump_ms / 1000,
                    "the clocks of the cluster were set back; nothing expires when they are corrected"
                );
            }
            let is_old = written == Saved::default()
                || saved.confirmed_ms - written.confirmed_ms >= SAVE_INTERVAL_MS;
            if !is_old && saved.offset_ms == written.offset_ms {
                continue;
            }
            let data_dir = self.data_dir.clone();
            let writing = raftmq_platform::spawn_blocking(move || file::write(&data_dir, saved));
            match writing.await.unwrap_or_else(|error| Err(error.into())) {
                Ok(()) => (written, has_failed) = (saved, false),
                Err(_) if std::mem::replace(&mut has_failed, true) => {}
                Err(error) => tracing::warn!(%error, "the file 'clock' cannot be written"),
            }
        }
    }
}
