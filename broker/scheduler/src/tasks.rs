//! The tasks of one shard, and the functions with which a task starts another one or yields.

use super::pool::Shared;
use futures::future::BoxFuture;
use slab::Slab;
use std::{
    cell::RefCell,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

thread_local! {
    /// The shard that this thread runs or visits.
    static CURRENT: RefCell<Option<Tasks>> = const { RefCell::new(None) };
}

/// Starts a task of the shard that this thread runs or visits.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) {
    add(Ready::New(Box::pin(task), Polls::Limited));
}

/// Like [`spawn`], for a frequent task that limits the work of each poll itself. That saves the cost of tokio's budget.
pub fn spawn_bounded(task: impl Future<Output = ()> + Send + 'static) {
    add(Ready::New(Box::pin(task), Polls::Bounded));
}

fn add(task: Ready) {
    CURRENT.with_borrow(|current| {
        debug_assert!(current.is_some(), "only a shard starts its tasks");
        if let Some(tasks) = current {
            tasks.pool.add(tasks.shard, task);
        }
    });
}

/// Wakes a task after the sockets were polled. It runs behind the tasks that this poll has woken.
pub fn wake_after_poll(task: &Waker) {
    CURRENT.with_borrow(|current| match current {
        Some(tasks) => tasks.pool.add_yielded(task.clone()),
        None => task.wake_by_ref(),
    });
}

/// Wakes a task after the run of another shard, if that shard has input and waits for this thread. Returns whether it does.
pub fn give_way(task: &Waker) -> bool {
    let give_way = |tasks: &Tasks| tasks.pool.schedule.lock().give_way(tasks.shard);
    let has_given_way = CURRENT.with_borrow(|current| current.as_ref().is_some_and(give_way));
    if has_given_way {
        task.wake_by_ref();
    }
    has_given_way
}

/// Continues after the sockets were polled, and their tasks have run.
pub fn yield_now() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    std::future::poll_fn(move |cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        wake_after_poll(cx.waker());
        Poll::Pending
    })
}

/// The tasks of one shard, as other threads see them.
#[derive(Clone)]
pub struct Tasks {
    pub(super) pool: Arc<Shared>,
    pub(super) shard: usize,
}

impl Tasks {
    /// Starts a task, unless the pool has stopped.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.pool
            .add(self.shard, Ready::New(Box::pin(task), Polls::Limited));
    }

    /// Whether a thread runs the tasks. It says so before the first one begins.
    #[inline]
    pub fn are_running(&self) -> bool {
        self.pool.is_running[self.shard].load(Ordering::Acquire)
    }

    /// Whether a task waits for a thread.
    #[inline]
    pub fn are_ready(&self) -> bool {
        self.pool.schedule.lock().has_ready(self.shard)
    }

    /// Runs `work` on this thread. The tasks and timers that it starts belong to this shard.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let is_of_pool = |current: &Tasks| Arc::ptr_eq(&current.pool, &self.pool);
        let is_at_home = CURRENT.with_borrow(|current| current.as_ref().is_some_and(is_of_pool));
        let _runtime = (!is_at_home).then(|| self.pool.runtime.enter());
        let _outer = match is_at_home {
            true => Outer::Shard(switch_to(self.shard)),
            false => Outer::Pool(CURRENT.replace(Some(self.clone()))),
        };
        work()
    }

    /// Ends the threads of the pool, and drops the tasks of all its shards.
    pub fn stop_pool(&self) {
        self.pool.close();
    }
}

/// Restores the current shard, also after a panic.
enum Outer {
    Shard(usize),
    Pool(Option<Tasks>),
}

impl Drop for Outer {
    fn drop(&mut self) {
        match self {
            Outer::Shard(shard) => _ = switch_to(*shard),
            Outer::Pool(tasks) => CURRENT.set(tasks.take()),
        }
    }
}

/// Makes another shard of the same pool the current one, and returns the previous one.
fn switch_to(shard: usize) -> usize {
    let switch = |tasks: &mut Tasks| std::mem::replace(&mut tasks.shard, shard);
    CURRENT.with_borrow_mut(|current| current.as_mut().map_or(shard, switch))
}

pub(super) enum Ready {
    New(BoxFuture<'static, ()>, Polls),
    Woken(TaskId),
}

/// The reason why each poll of a task ends, even if its socket or channel is always ready.
#[derive(Clone, Copy)]
pub(super) enum Polls {
    /// tokio's budget interrupts it.
    Limited,
    /// The task has a limit of its own.
    Bounded,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TaskId {
    slot: u32,
    /// Keeps a late wake-up from the next task in the slot.
    serial: u32,
}

struct Signal {
    tasks: Tasks,
    id: TaskId,
    polls: Polls,
    is_ready: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_ready.swap(true, Ordering::AcqRel) {
            self.tasks.pool.add(self.tasks.shard, Ready::Woken(self.id));
        }
    }
}

struct Task {
    future: BoxFuture<'static, ()>,
    signal: Arc<Signal>,
    waker: Waker,
}

/// The unfinished tasks of one shard. Only the thread that runs the shard has them.
#[derive(Default)]
pub(super) struct Futures {
    slots: Slab<Task>,
    last_serial: u32,
}

impl Futures {
    /// Polls one task.
    pub fn run(&mut self, ready: Ready, tasks: &Tasks) {
        let id = match ready {
            Ready::New(future, polls) => self.insert(future, polls, tasks),
            Ready::Woken(id) => id,
        };
        let task = self.slots.get_mut(id.slot as usize);
        let Some(task) = task.filter(|task| task.signal.id == id) else {
            return;
        };
        // A swap, so that the task sees the writes of each thread whose wake-up this one replaces.
        task.signal.is_ready.swap(false, Ordering::AcqRel);
        let mut poll = || {
            task.future
                .as_mut()
                .poll(&mut Context::from_waker(&task.waker))
        };
        let polled = match task.signal.polls {
            // `block_on` is the only way to a new budget. It does not block here.
            Polls::Limited if !raftmq_platform::is_simulated() => {
                tasks.pool.runtime.block_on(async {
                    let polled = poll();
                    if !tokio::task::coop::has_budget_remaining() {
                        tasks.pool.schedule.lock().exhaust(tasks.shard);
                    }
                    polled
                })
            }
            Polls::Limited | Polls::Bounded => poll(),
        };
        if polled.is_ready() {
            self.slots.remove(id.slot as usize);
        }
    }

    fn insert(&mut self, future: BoxFuture<'static, ()>, polls: Polls, tasks: &Tasks) -> TaskId {
        self.last_serial = self.last_serial.wrapping_add(1);
        let id = TaskId {
            slot: self.slots.vacant_key() as u32,
            serial: self.last_serial,
        };
        let signal = Arc::new(Signal {
            tasks: tasks.clone(),
            id,
            polls,
            is_ready: AtomicBool::new(false),
        });
        self.slots.insert(Task {
            future,
            waker: signal.clone().into(),
            signal,
        });
        id
    }
}
