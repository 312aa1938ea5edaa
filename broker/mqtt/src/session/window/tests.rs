//! Plays kinds of clients against the window, and against a fixed one of the largest size.

use super::*;
use std::collections::VecDeque;

const STEP_MS: u32 = 5;
const DEFAULTS: WindowLimits = WindowLimits {
    min_inflight: None,
    max_inflight: 1_000,
    receive_maximum: u16::MAX,
    keep_alive_seconds: 60,
};
const FIXED: WindowLimits = WindowLimits {
    min_inflight: Some(1_000),
    ..DEFAULTS
};
/// A rate that no client reaches.
const BACKLOG: u32 = 1_000_000;

struct Delivery {
    number: u32,
    sent_ms: u32,
    is_received: bool,
}

/// A connection in simulated time.
struct Line {
    window: Window,
    in_flight: VecDeque<Delivery>,
    now_ms: u32,
    published_thousandths: u64,
    sent: u32,
    completed: u32,
    /// For a client that reads in order, this is the longest delay of PINGRESP.
    longest_flight_ms: u32,
    has_request: bool,
}

impl Line {
    fn new(window: Window) -> Line {
        Line {
            window,
            in_flight: VecDeque::new(),
            now_ms: 0,
            published_thousandths: 0,
            sent: 0,
            completed: 0,
            longest_flight_ms: 0,
            has_request: false,
        }
    }

    /// A new and a resumed session.
    fn both(keep_alive_seconds: u16) -> [Line; 2] {
        let limits = WindowLimits {
            keep_alive_seconds,
            ..DEFAULTS
        };
        [Window::new(limits), Window::resuming(limits, 0)].map(Line::new)
    }

    /// Returns the number of deliveries that the client completes in this time.
    fn run(&mut self, seconds: u32, per_second: u32, mut client: impl FnMut(&mut Line)) -> u32 {
        let before = self.completed;
        for _ in 0..seconds * 1_000 / STEP_MS {
            self.published_thousandths += u64::from(per_second * STEP_MS);
            self.send();
            self.now_ms += STEP_MS;
            client(self);
            if self.is_every(1_000) {
                let flight = Flight {
                    deliveries: self.in_flight.len(),
                    is_received: self.in_flight.back().is_some_and(|last| last.is_received),
                    has_request: self.has_request,
                };
                self.window.tick(flight, self.now_ms);
            }
        }
        self.completed - before
    }

    fn send(&mut self) {
        while self.in_flight.len() < self.window.size().into()
            && u64::from(self.sent) < self.published_thousandths / 1_000
        {
            self.sent += 1;
            self.in_flight.push_back(Delivery {
                number: self.sent,
                sent_ms: self.now_ms,
                is_received: false,
            });
        }
        self.window.sent(self.in_flight.len(), self.now_ms);
    }

    fn is_every(&self, period_ms: u32) -> bool {
        self.now_ms.is_multiple_of(period_ms)
    }

    fn answer(&mut self, progress: Progress, overtaken: usize) {
        let answer = Answer {
            progress,
            overtaken,
            in_flight: self.in_flight.len(),
        };
        self.window.acknowledged(answer, self.now_ms);
    }

    fn complete(&mut self, place: usize) {
        if let Some(delivery) = self.in_flight.remove(place) {
            self.longest_flight_ms = self.longest_flight_ms.max(self.now_ms - delivery.sent_ms);
            self.completed += 1;
            self.answer(Progress::Completed, place);
        }
    }

    /// The node reads the answers in pieces, and sends in between.
    fn complete_oldest(&mut self, count: usize) {
        for number in 1..=count {
            self.complete(0);
            if number % 7 == 0 {
                self.send();
            }
        }
    }

    fn receive_all(&mut self) {
        let first = self.in_flight.partition_point(|sent| sent.is_received);
        for place in first..self.in_flight.len() {
            self.in_flight[place].is_received = true;
            self.answer(Progress::Received, 0);
        }
    }
}

fn silent(_: &mut Line) {}

/// Reads the next message when one of its threads is free.
fn pool(threads: usize, job_ms: u32) -> impl Fn(&mut Line) {
    move |line| line.complete_oldest(threads * usize::from(line.is_every(job_ms)))
}

fn serial(job_ms: u32) -> impl Fn(&mut Line) {
    pool(1, job_ms)
}

/// Acknowledges everything at each flush, as Telegraf does.
fn flushing(period_ms: u32) -> impl Fn(&mut Line) {
    move |line| {
        if line.is_every(period_ms) || (line.in_flight.len() >= 1_000 && line.is_every(200)) {
            line.complete_oldest(line.in_flight.len());
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Order {
    Kept,
    Any,
}

/// Starts each job at once.
fn parallel(shortest_ms: u32, longest_ms: u32, order: Order) -> impl Fn(&mut Line) {
    move |line| {
        let mut place = 0;
        while let Some(job) = line.in_flight.get(place).filter(|_| line.is_every(20)) {
            let scatter = job.number.wrapping_mul(0x9E37_79B9) >> 8;
            if line.now_ms >= job.sent_ms + shortest_ms + scatter % (longest_ms - shortest_ms + 1) {
                line.complete(place);
            } else if order == Order::Kept {
                break;
            } else {
                place += 1;
            }
        }
    }
}

fn with_fixed_window(seconds: u32, per_second: u32, client: impl FnMut(&mut Line)) -> u32 {
    Line::new(Window::new(FIXED)).run(seconds, per_second, client)
}

#[test]
fn a_parallel_client_gets_as_much_as_with_a_fixed_window() {
    let jobs_ms = [(80, 80), (2_000, 6_000), (0, 8_000), (5_000, 5_000)];
    for (shortest_ms, longest_ms) in jobs_ms {
        for order in [Order::Any, Order::Kept] {
            let client = parallel(shortest_ms, longest_ms, order);
            // With an endless backlog, the client never makes up for the rounds in which the window opened.
            for (seconds, per_second) in [(90, 5), (90, 20), (90, 100), (450, BACKLOG)] {
                let fixed = with_fixed_window(seconds, per_second, &client);
                for mut line in Line::both(60) {
                    let got = line.run(seconds, per_second, &client);
                    assert!(
                        got * 100 >= fixed * 95,
                        "{got} of {fixed}: {shortest_ms} to {longest_ms} ms, {order:?}, {per_second} a second"
                    );
                }
            }
        }
    }
}

#[test]
fn a_client_that_flushes_by_a_timer_is_at_most_one_flush_behind() {
    for (period, keep_alive) in [(2, 60), (10, 30), (10, 60), (20, 60), (30, 10), (120, 60)] {
        let client = flushing(period * 1_000);
        for per_second in [20, 50, 1_000] {
            for lone_messages in [0, 1] {
                for mut line in Line::both(keep_alive) {
                    if lone_messages > 0 {
                        line.run(1, lone_messages, &client);
                        line.run(period - 1, 0, &client);
                    }
                    let case = format!("{period} s, {per_second} a second, {lone_messages}");
                    line.run(period, per_second, &client);
                    assert_eq!(line.window.size(), 1_000, "{case}");
                    for _ in 0..240 {
                        let flush = (period * per_second).min(1_000) as u16;
                        assert!(line.window.size() >= flush, "{case}: {:?}", line.window);
                        line.run(1, per_second, &client);
                    }
                }
            }
        }
    }
}

#[test]
fn a_client_that_holds_back_pubcomp_until_its_flush_gets_everything() {
    for mut line in Line::both(30) {
        let got = line.run(60, 50, |line| {
            line.receive_all();
            flushing(10_000)(line);
        });
        assert_eq!(got, 3_000);
    }
}

#[test]
fn a_client_that_waits_for_a_whole_batch_gets_it_and_never_waits_again() {
    for batch in [15, 21, 100, 1_000] {
        let client = |line: &mut Line| {
            if line.in_flight.len() >= batch {
                pool(batch, 2_000)(line);
            }
        };
        for mut line in Line::both(60) {
            line.run(1, batch as u32, client);
            line.run(21, 0, client);
            assert_eq!(line.completed as usize, batch);
            line.run(100, 0, client);
            assert_eq!(line.run(60, BACKLOG, client) as usize, 30 * batch);
        }
    }
}

#[test]
fn a_serial_worker_gets_the_messages_of_three_seconds_and_at_least_twenty() {
    for (job_ms, sizes) in [(2_900, 20..=20), (250, 20..=20), (10, 300..=320)] {
        for mut line in Line::both(60) {
            line.run(300, BACKLOG, serial(job_ms));
            assert!(sizes.contains(&line.window.size()), "{:?}", line.window);
        }
    }
}

#[test]
fn a_worker_that_reads_a_few_messages_at_a_time_keeps_its_pingresp() {
    for (threads, job_ms) in [(2, 500), (4, 1_000), (8, 4_000), (10, 2_500), (10, 10_000)] {
        for per_second in [20, BACKLOG] {
            for mut line in Line::both(60) {
                line.run(1, 1, serial(5));
                line.run(600, per_second, pool(threads, job_ms));
                let delay_ms = line.longest_flight_ms;
                assert!(delay_ms <= 40_000, "{threads}, {job_ms}: {delay_ms} ms");
            }
        }
    }
}

#[test]
fn a_serial_worker_keeps_its_pingresp_after_a_stall() {
    for stall_seconds in [2, 8, 15, 25] {
        for per_second in [1, BACKLOG] {
            for mut line in Line::both(60) {
                line.run(30, per_second, serial(250));
                line.run(stall_seconds, BACKLOG, silent);
                line.run(300, BACKLOG, serial(250));
                assert!(line.longest_flight_ms < 40_000, "{:?}", line.window);
            }
        }
    }
}

/// The pause can also be the node's: the window sees only that the answers are late.
#[test]
fn one_pause_of_a_serial_worker_opens_nothing_for_good() {
    for pause_seconds in [1, 2, 5] {
        for jobs in [11, 15, 20, 50] {
            for per_second_between in [0, 1] {
                for mut line in Line::both(60) {
                    line.published_thousandths = jobs * 1_000;
                    line.run(pause_seconds, 0, silent);
                    line.run(22, per_second_between, serial(5));
                    assert!(line.window.size() <= 40, "{jobs}: {:?}", line.window);
                    line.run(300, BACKLOG, serial(250));
                    assert!(line.longest_flight_ms < 20_000, "{:?}", line.window);
                }
            }
        }
    }
}

/// The promise to a kind of client.
enum Need {
    /// Within these seconds, it gets as much as with a fixed window.
    Rate(u32),
    /// It reads in order, so no delivery may be in flight for most of its keep alive.
    PingResp,
}

/// Each known habit of a client is a row. A new one belongs here.
#[test]
fn each_habit_is_served_after_each_past() {
    type Habit = Box<dyn Fn(&mut Line)>;
    let holds_pubcomp = |line: &mut Line| {
        line.receive_all();
        flushing(10_000)(line);
    };
    let awaits_batch = |line: &mut Line| {
        if line.in_flight.len() >= 100 {
            pool(100, 2_000)(line);
        }
    };
    let habits: [(&str, Habit, u32, Need); 10] = [
        (
            "Telegraf, busy",
            Box::new(flushing(10_000)),
            1_000,
            Need::Rate(30),
        ),
        (
            "Telegraf, calm",
            Box::new(flushing(10_000)),
            50,
            Need::Rate(20),
        ),
        ("holds PUBCOMP", Box::new(holds_pubcomp), 50, Need::Rate(60)),
        (
            "awaits a batch",
            Box::new(awaits_batch),
            40,
            Need::Rate(300),
        ),
        (
            "prompt",
            Box::new(flushing(STEP_MS)),
            10_000,
            Need::Rate(10),
        ),
        (
            "parallel",
            Box::new(parallel(2_000, 6_000, Order::Any)),
            100,
            Need::Rate(90),
        ),
        (
            "parallel, in order",
            Box::new(parallel(2_000, 6_000, Order::Kept)),
            100,
            Need::Rate(90),
        ),
        ("serial, quick", Box::new(serial(10)), 1_000, Need::PingResp),
        ("serial, slow", Box::new(serial(250)), 1_000, Need::PingResp),
        ("a pool", Box::new(pool(8, 4_000)), 20, Need::PingResp),
    ];
    let mut faults = Vec::new();
    for (name, client, per_second, need) in &habits {
        for has_slow_batch in [false, true] {
            for mut line in Line::both(60) {
                line.run(30, *per_second, client);
                if has_slow_batch {
                    line.run(1, *per_second, silent);
                    let step = line.in_flight.len().div_ceil(200);
                    line.run(1, *per_second, |line| line.complete_oldest(step));
                } else {
                    line.run(2, *per_second, client);
                }
                line.run(8, *per_second, client);
                line.published_thousandths = u64::from(line.sent) * 1_000;
                // The slowest client needs most of this quiet time to finish its messages.
                line.run(500, 0, client);
                line.longest_flight_ms = 0;
                let is_served = match *need {
                    Need::Rate(seconds) => {
                        let fixed = with_fixed_window(seconds, *per_second, client);
                        line.run(seconds, *per_second, client) * 100 >= fixed * 95
                    }
                    Need::PingResp => {
                        line.run(300, *per_second, client);
                        line.longest_flight_ms <= 40_000
                    }
                };
                if !is_served {
                    faults.push(format!(
                        "{name}, slow batch {has_slow_batch}: {:?}",
                        line.window
                    ));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn answers_that_the_network_has_held_back_are_no_batch() {
    for mut line in Line::both(60) {
        line.run(30, BACKLOG, serial(250));
        line.run(8, BACKLOG, silent);
        line.complete_oldest(20);
        line.run(300, BACKLOG, serial(250));
        assert!(line.longest_flight_ms < 20_000, "{:?}", line.window);
    }
}

/// Paho for Python handles all PUBRELs of a read before it writes their PUBCOMPs.
#[test]
fn a_serial_worker_that_completes_qos_2_in_bundles_keeps_a_small_window() {
    for mut line in Line::both(60) {
        let mut bundle = 0;
        let mut busy_until_ms = 0;
        line.run(300, BACKLOG, |line| {
            if line.now_ms >= busy_until_ms {
                line.complete_oldest(bundle);
                line.send();
                line.receive_all();
                bundle = line.in_flight.len();
                busy_until_ms = line.now_ms + 250 * bundle as u32;
            }
        });
        assert!(line.longest_flight_ms < 12_000, "{:?}", line.window);
    }
}

/// Paho for Python reads one packet for each of its own open messages before it writes. So the answers of a worker that
/// publishes results come in ever larger bundles.
#[test]
fn a_serial_worker_that_publishes_results_keeps_its_pingresp() {
    for (keep_alive, job_ms) in [(10, 100), (20, 300), (30, 300), (60, 50), (60, 1_000)] {
        for per_second in [5, 12, 30, 100, BACKLOG] {
            for mut line in Line::both(keep_alive) {
                let mut bundle = 0;
                let mut busy_until_ms = 0;
                line.run(300, per_second, |line| {
                    if line.now_ms >= busy_until_ms {
                        line.complete_oldest(bundle);
                        line.send();
                        bundle = line.in_flight.len().min(line.completed.max(1) as usize);
                        busy_until_ms = line.now_ms + job_ms * bundle as u32;
                    }
                });
                let window_ms = u32::from(line.window.size()) * job_ms;
                assert!(
                    window_ms <= u32::from(keep_alive) * 400,
                    "{job_ms} ms: {:?}",
                    line.window
                );
            }
        }
    }
}

#[test]
fn the_window_shrinks_when_a_fast_client_turns_slow_or_is_idle() {
    let [mut slow, mut idle] = Line::both(60);
    for line in [&mut slow, &mut idle] {
        line.run(1, 100_000, flushing(STEP_MS));
        assert_eq!(line.window.size(), 1_000);
    }
    slow.run(120, BACKLOG, serial(50));
    assert!(slow.window.size() < 70, "{:?}", slow.window);
    idle.run(20, 0, flushing(STEP_MS));
    assert_eq!(idle.window.size(), 20);
}

#[test]
fn a_resumed_session_has_ten_messages_ahead_of_its_suback() {
    let [_, mut line] = Line::both(60);
    line.has_request = true;
    line.run(5, BACKLOG, Line::receive_all);
    assert_eq!(line.sent, 10);
    line.has_request = false;
    line.run(1, BACKLOG, silent);
    assert_eq!(line.window.size(), 20);
}

#[test]
fn a_receive_maximum_or_equal_bounds_fix_the_window() {
    let by_client = WindowLimits {
        receive_maximum: 500,
        ..FIXED
    };
    let by_operator = WindowLimits {
        max_inflight: 500,
        ..FIXED
    };
    for limits in [by_client, by_operator] {
        let mut line = Line::new(Window::resuming(limits, 0));
        for _ in 0..300 {
            assert_eq!(line.window.size(), 500);
            line.run(1, BACKLOG, serial(250));
        }
    }
}

#[test]
fn a_quota_of_the_client_fixes_the_window() {
    for (open, size) in [(10, 10), (0, 1)] {
        for mut line in Line::both(60) {
            line.run(1, BACKLOG, silent);
            line.window.note_quota(open);
            line.window.note_quota(open + 5);
            line.run(100, BACKLOG, silent);
            line.run(30, BACKLOG, flushing(STEP_MS));
            line.run(30, 0, flushing(STEP_MS));
            assert_eq!(line.window.size(), size);
        }
    }
}
