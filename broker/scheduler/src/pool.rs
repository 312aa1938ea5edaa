//! The threads that run a few shards, and the sockets and timers that they share.

use super::{
    schedule::{Cores, Schedule, Step, WATCH_INTERVAL},
    spare_core::{ProcessorTimes, SpareCore},
    tasks::{Futures, Ready, Tasks},
};
use parking_lot::{Condvar, Mutex, MutexGuard};
use raftmq_platform::is_simulated;
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Poll, Waker},
    thread::JoinHandle,
    time::{Duration, Instant},
};
use tokio::runtime::{Builder, Handle, Runtime};

/// A few shards. Call [`Pool::work`] on one thread for each. Dropping the pool drops their tasks.
pub struct Pool {
    shards: Vec<(Tasks, Mutex<Futures>)>,
    shared: Arc<Shared>,
    spare_core: Mutex<SpareCore>,
    processor_times: fn() -> Option<ProcessorTimes>,
    /// `None` while the pool is dropped, and in a simulation, whose node has one runtime.
    runtime: Option<Runtime>,
}

/// The part of a pool that wakers and visitors need.
pub(super) struct Shared {
    pub schedule: Mutex<Schedule<Ready>>,
    pub is_running: Vec<AtomicBool>,
    pub runtime: Handle,
    help: Condvar,
}

impl Shared {
    pub fn add(&self, shard: usize, task: Ready) {
        let mut schedule = self.schedule.lock();
        if !schedule.is_closed() {
            let sleeper = schedule.add(shard, task);
            wake(sleeper, schedule);
        }
    }

    pub fn add_yielded(&self, task: Waker) {
        let mut schedule = self.schedule.lock();
        wake(schedule.add_yielded(task), schedule);
    }

    pub fn close(&self) {
        let mut schedule = self.schedule.lock();
        wake(schedule.close(), schedule);
        self.help.notify_all();
    }
}

/// Unlocks the schedule first, because the sleeper needs it at once.
fn wake(sleeper: Option<Waker>, schedule: MutexGuard<'_, Schedule<Ready>>) {
    drop(schedule);
    if let Some(sleeper) = sleeper {
        sleeper.wake();
    }
}

impl Pool {
    /// `processor_times` is usually [`processor_times`](super::processor_times).
    ///
    /// # Errors
    /// The operating system cannot create a poller.
    pub fn new(shards: usize, processor_times: fn() -> Option<ProcessorTimes>) -> io::Result<Pool> {
        let runtime = (!is_simulated()).then(|| Builder::new_current_thread().enable_all().build());
        let runtime = runtime.transpose()?;
        let shared = Arc::new(Shared {
            schedule: Mutex::new(Schedule::new(shards, Instant::now())),
            is_running: (0..shards).map(|_| AtomicBool::new(false)).collect(),
            runtime: runtime
                .as_ref()
                .map_or_else(Handle::current, |own| own.handle().clone()),
            help: Condvar::new(),
        });
        let tasks = (0..shards).map(|shard| Tasks {
            pool: shared.clone(),
            shard,
        });
        Ok(Pool {
            shards: tasks.map(|tasks| (tasks, Mutex::default())).collect(),
            shared,
            spare_core: Mutex::default(),
            processor_times,
            runtime,
        })
    }

    /// The tasks of a shard, by its index in this pool.
    pub fn tasks(&self, shard: usize) -> &Tasks {
        &self.shards[shard].0
    }

    /// Starts the thread for the shard at this place. In a simulation, one task does the work of all threads.
    ///
    /// # Errors
    /// The operating system cannot create a thread.
    #[expect(clippy::disallowed_methods, reason = "this is the seam")]
    pub fn add_thread(
        self: &Arc<Self>,
        place: usize,
        name: String,
    ) -> io::Result<Option<JoinHandle<()>>> {
        let pool = self.clone();
        if !is_simulated() {
            return std::thread::Builder::new()
                .name(name)
                .spawn(move || pool.work())
                .map(Some);
        }
        if place == 0 {
            tokio::spawn(tokio::task::coop::unconstrained(async move {
                pool.work_as_task().await
            }));
        }
        Ok(None)
    }

    /// The steps of [`Pool::work`], on a runtime that polls the timers itself.
    async fn work_as_task(&self) {
        let (mut ready, mut yielded) = (Vec::new(), Vec::new());
        loop {
            let step = self
                .shared
                .schedule
                .lock()
                .next(Instant::now(), &mut ready, &mut yielded);
            match step {
                Step::Run(shard) | Step::RunWithHelp(shard) => {
                    self.run(shard, &mut ready);
                    self.shared.schedule.lock().ran(shard, Duration::ZERO);
                }
                Step::Poll => {
                    self.polled(&yielded).await;
                    yielded.drain(..).for_each(Waker::wake);
                    let _ = self.shared.schedule.lock().polled(Instant::now());
                }
                Step::StandBy | Step::End => return,
            }
        }
    }

    /// Works for the pool until [`Tasks::stop_pool`].
    pub fn work(&self) {
        // Inside the pool, the change from one shard to another is cheap.
        self.tasks(0).enter(|| self.take_steps());
    }

    fn take_steps(&self) {
        let (mut ready, mut yielded, mut now) = (Vec::new(), Vec::new(), Instant::now());
        let mut schedule = self.shared.schedule.lock();
        loop {
            match schedule.next(now, &mut ready, &mut yielded) {
                step @ (Step::Run(shard) | Step::RunWithHelp(shard)) => {
                    drop(schedule);
                    if step == Step::RunWithHelp(shard) {
                        self.shared.help.notify_one();
                    }
                    self.run(shard, &mut ready);
                    let begun = std::mem::replace(&mut now, Instant::now());
                    schedule = self.shared.schedule.lock();
                    schedule.ran(shard, now - begun);
                }
                Step::Poll => {
                    drop(schedule);
                    self.poll(&mut yielded);
                    now = Instant::now();
                    schedule = self.shared.schedule.lock();
                    if std::mem::take(&mut schedule.is_unwatched) {
                        self.shared.help.notify_all();
                    }
                    if let Some(need) = schedule.polled(now) {
                        let cores = MutexGuard::unlocked(&mut schedule, || self.cores(now));
                        schedule.adapt(need, cores, now);
                    }
                }
                Step::StandBy => now = self.stand_by(&mut schedule),
                Step::End => return,
            }
        }
    }

    fn run(&self, shard: usize, ready: &mut Vec<Ready>) {
        let (tasks, futures) = &self.shards[shard];
        let mut futures = futures.lock();
        self.shared.is_running[shard].store(true, Ordering::Release);
        tasks.enter(|| {
            loop {
                ready.drain(..).for_each(|task| futures.run(task, tasks));
                if !self.shared.schedule.lock().follow_up(shard, ready) {
                    break;
                }
            }
        });
        self.shared.is_running[shard].store(false, Ordering::Release);
    }

    /// Wakes the tasks of ready sockets and timers, and then `yielded`. Sleeps while the pool has no work.
    fn poll(&self, yielded: &mut Vec<Waker>) {
        let Some(runtime) = &self.runtime else { return };
        runtime.block_on(self.polled(yielded));
        yielded.drain(..).for_each(Waker::wake);
    }

    /// The runtime polls its sockets between two polls of this future.
    fn polled(&self, yielded: &[Waker]) -> impl Future<Output = ()> {
        let mut has_polled = false;
        std::future::poll_fn(move |cx| {
            if std::mem::replace(&mut has_polled, true) {
                return Poll::Ready(());
            }
            if !yielded.is_empty() || !self.shared.schedule.lock().sleep(cx.waker()) {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
    }

    fn cores(&self, now: Instant) -> Option<Cores> {
        match self.spare_core.lock().exists(now, self.processor_times)? {
            true => Some(Cores::Spare),
            false => Some(Cores::Busy),
        }
    }

    /// Returns the time at which the pool needs this thread again.
    fn stand_by(&self, schedule: &mut MutexGuard<'_, Schedule<Ready>>) -> Instant {
        loop {
            if schedule.is_idle(Instant::now()) {
                schedule.is_unwatched = true;
                self.shared.help.wait(schedule);
                return Instant::now();
            }
            let waited = self.shared.help.wait_for(schedule, WATCH_INTERVAL);
            let now = Instant::now();
            if !waited.timed_out() || schedule.needs_help(now) {
                return now;
            }
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.shared.close();
        let mut abandoned = self.shared.schedule.lock().abandon();
        // A task may start another one while it is dropped. The closed pool drops that, too.
        for (tasks, futures) in &mut self.shards {
            tasks.enter(|| {
                drop((
                    std::mem::take(futures.get_mut()),
                    std::mem::take(&mut abandoned),
                ))
            });
        }
        // If a start fails, an async task drops the pool, and must not wait.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
