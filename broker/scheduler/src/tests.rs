//! A pool of two shards on real threads.

use super::*;
use std::{
    future::{pending, poll_fn},
    io::Write,
    os::unix::net::UnixStream,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{Receiver, TryRecvError, channel},
    },
    task::Poll,
    thread::JoinHandle,
    time::Duration,
};

const DEADLINE: Duration = Duration::from_secs(60);

/// Stops its pool when it is dropped.
struct Running {
    shards: [Tasks; 2],
    threads: Vec<JoinHandle<()>>,
}

impl Running {
    /// `prepare` adds tasks before the first one runs.
    fn start(threads: usize, prepare: impl FnOnce(&[Tasks; 2])) -> Running {
        let pool = Arc::new(Pool::new(2, || None).expect("a pool"));
        let shards = [0, 1].map(|shard| pool.tasks(shard).clone());
        prepare(&shards);
        let threads = std::iter::repeat_n(pool, threads);
        let threads = threads.map(|pool| std::thread::spawn(move || pool.work()));
        Running {
            shards,
            threads: threads.collect(),
        }
    }

    fn idle() -> Running {
        Running::start(2, |_| {})
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.shards[0].stop_pool();
        // After a failure, a task may never return.
        for thread in self.threads.drain(..).filter(|_| !std::thread::panicking()) {
            thread.join().expect("a thread without a panic");
        }
    }
}

fn result_of<T: Send + 'static>(
    shard: &Tasks,
    task: impl Future<Output = T> + Send + 'static,
) -> Receiver<T> {
    let (answer, answered) = channel();
    shard.spawn(async move { _ = answer.send(task.await) });
    answered
}

fn receive<T>(results: &Receiver<T>) -> T {
    results.recv_timeout(DEADLINE).expect("a result")
}

#[test]
fn a_task_that_blocks_its_thread_does_not_stop_the_timers_of_the_other_shard() {
    let pool = Running::idle();
    let begun = std::time::Instant::now();
    while !pool.shards[0].pool.schedule.lock().is_unwatched {
        assert!(begun.elapsed() < DEADLINE, "an idle pool is still watched");
        std::thread::sleep(Duration::from_millis(1));
    }
    let (unblock, unblocked) = channel();
    let blocked = result_of(&pool.shards[0], async move { receive(&unblocked) });
    pool.shards[1].spawn(async move {
        tokio::time::sleep(Duration::from_millis(10)).await;
        unblock.send(()).expect("a blocked task");
    });
    receive(&blocked);
}

#[test]
fn long_runs_of_two_shards_overlap_but_the_tasks_of_one_shard_never_do() {
    let pool = Running::idle();
    let running: Arc<[AtomicBool; 2]> = Arc::default();
    let results = [0, 0, 1, 1].map(|shard| {
        let running = running.clone();
        result_of(&pool.shards[shard], async move {
            let mut overlaps = 0;
            for _ in 0..50 {
                assert!(!running[shard].swap(true, Ordering::SeqCst));
                std::thread::sleep(Duration::from_millis(2));
                overlaps += usize::from(running[1 - shard].load(Ordering::SeqCst));
                running[shard].store(false, Ordering::SeqCst);
                yield_now().await;
            }
            overlaps
        })
    });
    assert!(results.iter().map(receive).sum::<usize>() > 0);
}

#[test]
fn a_task_that_yields_continues_after_the_task_of_a_readable_socket() {
    let pool = Running::idle();
    // The long runs of the other shard make the two threads take turns at polling.
    pool.shards[1].spawn(async {
        loop {
            std::thread::sleep(Duration::from_millis(2));
            yield_now().await;
        }
    });
    let result = result_of(&pool.shards[0], async {
        let (mut client, socket) = UnixStream::pair().expect("sockets");
        socket.set_nonblocking(true).expect("a socket");
        let socket = tokio::net::UnixStream::from_std(socket).expect("a socket");
        let read = Arc::new(AtomicUsize::new(0));
        let counted = read.clone();
        spawn(async move {
            while socket.readable().await.is_ok() {
                counted.fetch_add(socket.try_read(&mut [0; 8]).unwrap_or(0), Ordering::SeqCst);
            }
        });
        for written in 1..=2_000 {
            client.write_all(&[0]).expect("a socket");
            yield_now().await;
            assert_eq!(read.load(Ordering::SeqCst), written);
        }
        client
    });
    // The reader must not see the end of the stream.
    let _client = receive(&result);
    drop(pool);
}

#[test]
fn a_task_whose_channel_is_always_ready_soon_lets_the_other_shard_run() {
    let (count, counts) = channel();
    let _pool = Running::start(1, |[busy, other]| {
        let received = Arc::new(AtomicUsize::new(0));
        let counted = received.clone();
        busy.spawn(async move {
            let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
            while sender.send(()).is_ok() && counted.fetch_add(1, Ordering::SeqCst) < 100_000 {
                receiver.recv().await;
            }
        });
        other.spawn(async move { _ = count.send(received.load(Ordering::SeqCst)) });
    });
    assert!(receive(&counts) < 1_000);
}

#[test]
fn the_waker_of_a_finished_task_wakes_no_other() {
    let pool = Running::idle();
    let late = receive(&result_of(
        &pool.shards[0],
        poll_fn(|cx| Poll::Ready(cx.waker().clone())),
    ));
    let (polled, polls) = channel();
    pool.shards[0].spawn(poll_fn(move |_| {
        let _ = polled.send(());
        Poll::Pending
    }));
    receive(&polls);
    late.wake();
    receive(&result_of(&pool.shards[0], async {}));
    assert_eq!(polls.try_recv(), Err(TryRecvError::Empty));
}

#[test]
fn a_visitor_starts_tasks_of_the_visited_shard_and_then_its_own_again() {
    let (pool, other) = (Running::start(1, |_| {}), Running::start(1, |_| {}));
    let (report, reports) = channel();
    let [own, near] = pool.shards.clone();
    let far = other.shards[1].clone();
    let start = move |expected: &Tasks| {
        let (expected, report) = (expected.clone(), report.clone());
        spawn(async move { _ = report.send(expected.are_running()) });
    };
    pool.shards[0].spawn(async move {
        for visited in [near, far] {
            visited.enter(|| start(&visited));
            start(&own);
        }
    });
    assert_eq!([(); 4].map(|()| receive(&reports)), [true; 4]);
}

#[test]
fn a_task_that_gives_way_continues_after_the_other_shard() {
    let (step, steps) = channel();
    let _pool = Running::start(1, |[first, second]| {
        let other = step.clone();
        first.spawn(poll_fn(move |cx| match give_way(cx.waker()) {
            true => Poll::Pending,
            false => Poll::Ready(_ = step.send("write")),
        }));
        second.spawn(async move { _ = other.send("read") });
    });
    assert_eq!([receive(&steps), receive(&steps)], ["read", "write"]);
}

#[test]
fn a_stopped_pool_drops_its_tasks_and_takes_no_new_ones() {
    let pool = Running::idle();
    let shard = pool.shards[1].clone();
    let waiting = result_of(&shard, async {
        // The task keeps its own waker alive, as a connection does.
        let _waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        pending::<()>().await;
    });
    receive(&result_of(&shard, async {}));
    drop(pool);
    for task in [waiting, result_of(&shard, async {})] {
        assert_eq!(task.try_recv(), Err(TryRecvError::Disconnected));
    }
}
