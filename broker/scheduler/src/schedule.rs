//! Decides the next step of each thread of a pool.
//!
//! A thread calls [`Schedule::next`], takes that step, and reports its end with [`Schedule::ran`] or
//! [`Schedule::polled`]. A method that returns a waker has found work for the thread that sleeps in the poll.

use std::{
    collections::VecDeque,
    task::Waker,
    time::{Duration, Instant},
};

/// A thread wakes the second one if the sockets would go unpolled for longer than this. A chosen bound on the latency
/// that a pool adds.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// Replaces [`WAIT_MAX`] on a machine without a spare core. A second thread would only take turns with the first there,
/// which cost up to 20 % more processor time.
const WAIT_MAX_WHEN_CROWDED: Duration = Duration::from_millis(25);
/// The time for which a machine counts as crowded, unless it is measured again: two windows of that measurement.
const CROWDED_TIME: Duration = Duration::from_millis(200);
/// The time between two probes for saturation. In a probe, a thread polls without sleeping until a poll finds no work.
/// That costs one more system call, so the interval spans many turns. An estimate.
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// A thread is saturated if a probe lasts this long, however short its runs are. An estimate.
const SATURATED_AFTER: Duration = Duration::from_millis(10);
/// The time for which a measured spare core counts: ten windows of that measurement. The pool then uses the core, so it
/// cannot measure again.
const HELP_TIME: Duration = Duration::from_secs(1);
/// The number of tasks that a run may wake and also run before the sockets are polled. It keeps tasks that wake each
/// other from starving the sockets. An estimate.
const FOLLOW_UPS_MAX: usize = 256;
/// A thread that stands by checks this often whether the others are stuck in a task, and cannot call for help. Each
/// check is a wake-up.
pub(super) const WATCH_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Run the tasks of this shard.
    Run(usize),
    /// The same, but first wake a thread that stands by.
    RunWithHelp(usize),
    /// Poll the sockets and timers.
    Poll,
    /// Another thread polls, and will run the tasks that it finds.
    StandBy,
    End,
}

/// Why a thread wants help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    LongRuns,
    /// It does not catch up, however short its runs are.
    Saturated,
}

/// Whether the machine has a core for a second thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cores {
    Spare,
    Busy,
}

/// The work of a pool. `T` names a task that is ready.
pub(super) struct Schedule<T> {
    shards: Vec<Queue<T>>,
    /// The shards that have ready tasks and no thread, the longest waiting first.
    waiting: VecDeque<usize>,
    /// Tasks that continue after the next poll.
    yielded: Vec<Waker>,
    is_polling: bool,
    sleeper: Option<Waker>,
    poll_begun_at: Instant,
    polled_at: Instant,
    /// When the poll began that ended at `polled_at`.
    last_poll_begun_at: Instant,
    /// The thread that stands by has stopped its checks until the poll ends.
    pub is_unwatched: bool,
    pace: Load,
    /// Up to this time, every run gets help.
    helped_until: Instant,
    spare_until: Instant,
    crowded_until: Instant,
    /// Whether a run since the last poll was expected to end late.
    was_late: bool,
    /// The runs that may begin before the next poll.
    runs_left: usize,
    is_closed: bool,
}

/// Whether the threads keep up. A short poll does not tell whether it has slept, so they probe now and then.
#[derive(Clone, Copy)]
enum Load {
    /// A poll found no work at this time.
    CaughtUp(Instant),
    /// Each poll has found work, for this long.
    Probing(Duration),
}

struct Queue<T> {
    ready: Vec<T>,
    is_running: bool,
    /// The latest run has ended, or will end, before its follow-ups.
    is_giving_way: bool,
    /// The same of the run before it.
    has_given_way: bool,
    follow_ups: usize,
    /// The expected length of a run. It rises at once and falls by halves, because short runs lie between long ones.
    run_time: Duration,
}

impl<T> Schedule<T> {
    pub fn new(shards: usize, now: Instant) -> Schedule<T> {
        let idle = || Queue {
            ready: Vec::new(),
            is_running: false,
            has_given_way: false,
            is_giving_way: false,
            follow_ups: 0,
            run_time: Duration::ZERO,
        };
        Schedule {
            shards: std::iter::repeat_with(idle).take(shards).collect(),
            waiting: VecDeque::new(),
            yielded: Vec::new(),
            is_polling: false,
            sleeper: None,
            poll_begun_at: now,
            polled_at: now,
            last_poll_begun_at: now,
            is_unwatched: false,
            pace: Load::CaughtUp(now),
            helped_until: now,
            spare_until: now,
            crowded_until: now,
            was_late: false,
            runs_left: 0,
            is_closed: false,
        }
    }

    #[must_use]
    pub fn add(&mut self, shard: usize, task: T) -> Option<Waker> {
        let queue = &mut self.shards[shard];
        queue.ready.push(task);
        if queue.is_running || queue.ready.len() > 1 {
            return None;
        }
        self.waiting.push_back(shard);
        self.sleeper.take()
    }

    #[must_use]
    pub fn add_yielded(&mut self, task: Waker) -> Option<Waker> {
        self.yielded.push(task);
        self.sleeper.take()
    }

    pub fn has_ready(&self, shard: usize) -> bool {
        !self.shards[shard].ready.is_empty()
    }

    /// Fills the empty `tasks` for a run, and the empty `yielded` for a poll.
    pub fn next(&mut self, now: Instant, tasks: &mut Vec<T>, yielded: &mut Vec<Waker>) -> Step {
        if self.is_closed {
            return Step::End;
        }
        if !self.is_polling && (self.runs_left == 0 || self.waiting.is_empty()) {
            (self.is_polling, self.poll_begun_at) = (true, now);
            std::mem::swap(&mut self.yielded, yielded);
            return Step::Poll;
        }
        let Some(shard) = self.waiting.pop_front() else {
            return Step::StandBy;
        };
        self.runs_left = self.runs_left.saturating_sub(1);
        let queue = &mut self.shards[shard];
        std::mem::swap(&mut queue.ready, tasks);
        (queue.is_running, queue.follow_ups) = (true, 0);
        queue.has_given_way = std::mem::take(&mut queue.is_giving_way);
        let end = now + queue.run_time;
        self.was_late |= end > self.polled_at + WAIT_MAX && !self.is_polling;
        let is_saturated = now < self.helped_until && !self.waiting.is_empty();
        match self.needs_help(end) || is_saturated {
            true => Step::RunWithHelp(shard),
            false => Step::Run(shard),
        }
    }

    /// Whether a thread that stands by must join in, if no other thread polls until `at`.
    pub fn needs_help(&self, at: Instant) -> bool {
        let wait_max = match self.polled_at < self.crowded_until {
            true => WAIT_MAX_WHEN_CROWDED,
            false => WAIT_MAX,
        };
        let is_late = at.saturating_duration_since(self.polled_at) > wait_max;
        (is_late && !self.is_polling) || self.is_closed
    }

    /// Whether the pool sleeps, and wakes less often than a thread that stands by would check it.
    pub fn is_idle(&self, now: Instant) -> bool {
        let slept = now.saturating_duration_since(self.poll_begun_at);
        let slept_before = self
            .polled_at
            .saturating_duration_since(self.last_poll_begun_at);
        self.sleeper.is_some() && slept.max(slept_before) >= WATCH_INTERVAL
    }

    /// Fills the empty `tasks` with those that became ready during the run. Returns whether the run continues.
    pub fn follow_up(&mut self, shard: usize, tasks: &mut Vec<T>) -> bool {
        let queue = &mut self.shards[shard];
        if queue.follow_ups >= FOLLOW_UPS_MAX {
            self.runs_left = 0;
            return false;
        }
        if queue.is_giving_way {
            return false;
        }
        queue.follow_ups += queue.ready.len();
        std::mem::swap(&mut queue.ready, tasks);
        !tasks.is_empty()
    }

    /// Ends the run, and makes a poll due, because a task has more work than one poll allows.
    pub fn exhaust(&mut self, shard: usize) {
        self.shards[shard].follow_ups = FOLLOW_UPS_MAX;
    }

    /// Ends the run early if another shard waits, and returns whether it does. No shard gives way twice in a row, or to a
    /// shard that has given way.
    pub fn give_way(&mut self, shard: usize) -> bool {
        let next = self.waiting.front().map(|next| &self.shards[*next]);
        let is_wanted = next.is_some_and(|next| !next.is_giving_way);
        let queue = &mut self.shards[shard];
        queue.is_giving_way |= is_wanted && !queue.has_given_way;
        queue.is_giving_way
    }

    pub fn ran(&mut self, shard: usize, took: Duration) {
        let queue = &mut self.shards[shard];
        queue.is_running = false;
        queue.run_time = took.max(queue.run_time / 2);
        if !queue.ready.is_empty() {
            self.waiting.push_back(shard);
        }
    }

    /// Lets the polling thread sleep until there is work. Returns `false` if there is some already, or during a probe.
    pub fn sleep(&mut self, sleeper: &Waker) -> bool {
        let is_idle = self.waiting.is_empty() && self.yielded.is_empty() && !self.is_closed;
        let may_sleep = is_idle && matches!(self.pace, Load::CaughtUp(_));
        self.sleeper = may_sleep.then(|| sleeper.clone());
        may_sleep
    }

    /// Returns the thread's need for help. The caller may then [report the cores](Schedule::adapt).
    #[must_use]
    pub fn polled(&mut self, now: Instant) -> Option<Need> {
        let mut need = std::mem::take(&mut self.was_late).then_some(Need::LongRuns);
        let (has_slept, has_helper) = (now > self.poll_begun_at + WAIT_MAX, self.shards.len() > 1);
        self.pace = match self.pace {
            _ if has_slept || !has_helper => Load::CaughtUp(now),
            Load::CaughtUp(at) if now < at + PROBE_INTERVAL => self.pace,
            Load::CaughtUp(_) => Load::Probing(Duration::ZERO),
            Load::Probing(_) if self.waiting.is_empty() => Load::CaughtUp(now),
            Load::Probing(busy) if busy >= SATURATED_AFTER => {
                need = Some(Need::Saturated);
                Load::CaughtUp(now)
            }
            // A pause of the whole process is no saturation.
            Load::Probing(busy) => Load::Probing(busy + WAIT_MAX.min(now - self.polled_at)),
        };
        (self.is_polling, self.sleeper, self.polled_at) = (false, None, now);
        self.last_poll_begun_at = self.poll_begun_at;
        // In its second run, a shard writes the messages of later shards.
        self.runs_left = 2 * self.shards.len();
        need.filter(|_| has_helper)
    }

    /// `cores` is `None` between two measurements.
    pub fn adapt(&mut self, need: Need, cores: Option<Cores>, now: Instant) {
        match cores {
            Some(Cores::Spare) => (self.spare_until, self.crowded_until) = (now + HELP_TIME, now),
            Some(Cores::Busy) if now >= self.spare_until => self.crowded_until = now + CROWDED_TIME,
            _ => {}
        }
        if need == Need::Saturated {
            self.helped_until = self.spare_until;
        }
    }

    #[must_use]
    pub fn close(&mut self) -> Option<Waker> {
        self.is_closed = true;
        self.sleeper.take()
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Removes the tasks that a closed pool will never run.
    pub fn abandon(&mut self) -> Vec<T> {
        self.yielded.clear();
        let queues = self.shards.iter_mut();
        queues.flat_map(|queue| queue.ready.drain(..)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_micros(50);

    /// A pool of two shards, and a clock that only runs move.
    struct Pool {
        schedule: Schedule<&'static str>,
        now: Instant,
        tasks: Vec<&'static str>,
        cores: Cores,
    }

    impl Pool {
        fn new() -> Pool {
            let now = Instant::now();
            Pool {
                schedule: Schedule::new(2, now),
                now,
                tasks: Vec::new(),
                cores: Cores::Spare,
            }
        }

        fn next(&mut self) -> Step {
            self.tasks.clear();
            self.schedule
                .next(self.now, &mut self.tasks, &mut Vec::new())
        }

        fn add(&mut self, shard: usize) {
            let _ = self.schedule.add(shard, "task");
        }

        /// A poll that finds input for these shards.
        fn poll(&mut self, shards: &[usize]) {
            assert_eq!(self.next(), Step::Poll);
            shards.iter().for_each(|shard| self.add(*shard));
            if let Some(need) = self.schedule.polled(self.now) {
                self.schedule.adapt(need, Some(self.cores), self.now);
            }
        }

        fn run(&mut self, took: Duration) -> Step {
            let step = self.next();
            let (Step::Run(shard) | Step::RunWithHelp(shard)) = step else {
                panic!("{step:?} is no run");
            };
            self.now += took;
            self.schedule.ran(shard, took);
            step
        }
    }

    /// The rounds with help, of 2,000 short ones for both shards. After each `burst` of rounds, a poll finds nothing.
    fn helped_rounds(pool: &mut Pool, burst: usize) -> usize {
        let rounds = (1..=2_000).filter(|round| {
            if round % burst == 0 {
                pool.poll(&[]);
            }
            pool.poll(&[1, 0]);
            [pool.run(SHORT), pool.run(SHORT)] != [Step::Run(1), Step::Run(0)]
        });
        rounds.count()
    }

    #[test]
    fn one_thread_runs_both_shards_as_long_as_it_sometimes_catches_up() {
        let mut pool = Pool::new();
        assert_eq!(helped_rounds(&mut pool, 50), 0);
        assert!(helped_rounds(&mut pool, usize::MAX) > 1_800);
        pool.now += HELP_TIME;
        assert_eq!(helped_rounds(&mut pool, 50), 0);
    }

    #[test]
    fn a_thread_sleeps_again_when_its_probe_has_found_no_work() {
        let mut pool = Pool::new();
        pool.now += PROBE_INTERVAL;
        let sleeps = [(); 2].map(|()| {
            pool.poll(&[]);
            pool.schedule.sleep(Waker::noop())
        });
        assert_eq!(sleeps, [false, true]);
        assert_eq!(pool.next(), Step::Poll);
        assert_eq!(pool.schedule.polled(pool.now + 2 * PROBE_INTERVAL), None);
        assert!(
            pool.schedule.sleep(Waker::noop()),
            "a long sleep needs no probe"
        );
    }

    #[test]
    fn a_thread_calls_for_help_before_runs_that_were_long_until_they_stay_short() {
        let mut pool = Pool::new();
        let steps = [3 * WAIT_MAX, SHORT, SHORT, SHORT].map(|took| {
            pool.poll(&[0]);
            pool.run(took)
        });
        let (alone, helped) = (Step::Run(0), Step::RunWithHelp(0));
        assert_eq!(steps, [alone, helped, helped, alone]);
    }

    /// Whether the last of five such runs gets help.
    fn is_helped(pool: &mut Pool, took: Duration) -> bool {
        let steps = [(); 5].map(|()| {
            pool.poll(&[0]);
            pool.run(took)
        });
        steps[4] == Step::RunWithHelp(0)
    }

    #[test]
    fn a_crowded_machine_helps_only_with_much_longer_runs() {
        let (mut pool, long) = (Pool::new(), 3 * WAIT_MAX);
        assert!(is_helped(&mut pool, long));
        pool.cores = Cores::Busy;
        assert!(is_helped(&mut pool, long), "the helper uses the spare core");
        pool.now += HELP_TIME;
        assert!(!is_helped(&mut pool, long));
        assert!(is_helped(&mut pool, 2 * WAIT_MAX_WHEN_CROWDED));
        pool.cores = Cores::Spare;
        assert!(is_helped(&mut pool, long));
    }

    #[test]
    fn a_saturated_thread_gets_no_help_on_a_crowded_machine() {
        let mut pool = Pool::new();
        pool.cores = Cores::Busy;
        assert_eq!(helped_rounds(&mut pool, usize::MAX), 0);
    }

    #[test]
    fn a_shard_that_has_waited_for_a_long_run_gets_help() {
        let mut pool = Pool::new();
        pool.poll(&[0, 1]);
        pool.run(2 * WAIT_MAX);
        assert_eq!(pool.next(), Step::RunWithHelp(1));
    }

    #[test]
    fn a_second_thread_takes_only_the_other_shard_and_stands_by_when_both_are_idle() {
        let mut pool = Pool::new();
        pool.poll(&[0]);
        assert_eq!(pool.next(), Step::Run(0));
        pool.poll(&[0, 1]);
        assert_eq!([pool.run(SHORT), pool.next()], [Step::Run(1), Step::Poll]);
        pool.schedule.ran(0, SHORT);
        assert_eq!(
            [pool.run(SHORT), pool.next()],
            [Step::Run(0), Step::StandBy]
        );
        assert!(!pool.schedule.needs_help(pool.now + 100 * WAIT_MAX));
    }

    #[test]
    fn only_work_that_has_no_thread_wakes_the_sleeper() {
        let mut pool = Pool::new();
        pool.poll(&[0]);
        assert_eq!([pool.next(), pool.next()], [Step::Run(0), Step::Poll]);
        assert!(pool.schedule.sleep(Waker::noop()));
        assert!(pool.schedule.add(0, "follow-up").is_none());
        assert!(pool.schedule.add(1, "mail").is_some());
        assert!(!pool.schedule.sleep(Waker::noop()));
    }

    #[test]
    fn tasks_that_keep_waking_each_other_let_the_sockets_be_polled() {
        let mut pool = Pool::new();
        pool.poll(&[0]);
        assert_eq!(pool.next(), Step::Run(0));
        let follow_ups = (0..10_000).take_while(|_| {
            pool.add(0);
            pool.schedule.follow_up(0, &mut Vec::new())
        });
        assert_eq!(follow_ups.count(), FOLLOW_UPS_MAX);
        pool.schedule.ran(0, SHORT);
        pool.poll(&[1]);
        // The same holds for two shards that keep sending each other mail.
        for shard in [0, 1, 0, 1] {
            assert_eq!(pool.run(SHORT), Step::Run(shard));
            pool.add(shard);
        }
        assert_eq!(pool.next(), Step::Poll);
    }

    #[test]
    fn a_shard_gives_way_once_and_only_to_a_shard_that_has_not() {
        let mut pool = Pool::new();
        pool.poll(&[0, 1]);
        let has_given_way = [0, 1, 0].map(|shard| {
            assert_eq!(pool.next(), Step::Run(shard));
            pool.add(shard);
            let gives_way = pool.schedule.give_way(shard);
            pool.schedule.ran(shard, SHORT);
            gives_way
        });
        assert_eq!(has_given_way, [true, false, false]);
    }
}
