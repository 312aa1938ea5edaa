//! The window against models of servers, in virtual time.

use super::*;

const TIMEOUT: Duration = Duration::from_secs(5);

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A window whose node always has requests waiting.
struct Model {
    window: Window,
    now: Instant,
    /// Each request, with the time of its answer.
    in_flight: Vec<(Sent, Instant)>,
}

impl Model {
    fn new() -> Model {
        let now = Instant::now();
        Model {
            window: Window::new(TIMEOUT, TIMEOUT / 16, now),
            now,
            in_flight: Vec::new(),
        }
    }

    /// Returns the numbers of sent requests and of used answers. `server` gives the time of a request's answer.
    fn run(
        &mut self,
        seconds: u64,
        patience: Duration,
        mut server: impl FnMut(Instant) -> Instant,
    ) -> (usize, usize) {
        let mut requests = 0;
        let mut used = 0;
        let window = &mut self.window;
        for _ in 0..seconds * 20 {
            while let Some(sent) = window.try_send(self.now) {
                self.in_flight.push((sent, server(self.now)));
                requests += 1;
            }
            self.now += ms(50);
            let now = self.now;
            self.in_flight.retain(|&(sent, answer)| {
                let age = now - sent.at;
                if age == TIMEOUT {
                    window.timed_out(sent, now);
                }
                if now >= answer && age < patience {
                    window.answered(sent, Work::Used, now);
                    used += 1;
                } else if now >= answer {
                    window.answered(sent, Work::Wasted, now);
                } else if age < TIMEOUT || window.is_queued(sent, now) {
                    return true;
                }
                window.ended();
                false
            });
        }
        (requests, used)
    }
}

/// A server that queues the requests beyond its workers.
fn workers(count: usize, work: Duration) -> impl FnMut(Instant) -> Instant {
    let mut free_at = vec![Instant::now(); count];
    move |now| {
        let first = free_at.iter_mut().min().expect("a worker");
        *first = now.max(*first) + work;
        *first
    }
}

fn silent(now: Instant) -> Instant {
    now + Duration::from_secs(3_600)
}

#[test]
fn a_server_with_few_workers_stays_busy_with_requests_whose_clients_wait() {
    for (count, work_ms, patience) in [
        (3, 250, TIMEOUT),
        (3, 250, ms(2_000)),
        (1, 100, TIMEOUT),
        (1, 1_000, TIMEOUT),
        (8, 2_000, TIMEOUT),
    ] {
        let mut model = Model::new();
        let mut server = workers(count, ms(work_ms));
        let capacity = |seconds: u64| count * (seconds * 1_000 / work_ms) as usize;
        let backlog_seconds = REQUESTS_MAX as u64 * work_ms / count as u64 / 1_000;
        model.run(backlog_seconds + 5, patience, &mut server);
        let (_, used) = model.run(300, patience, &mut server);
        assert!(used > capacity(300) / 2, "{count} of {work_ms} ms: {used}");
    }
}

#[test]
fn a_server_that_answers_in_time_gets_all_requests_however_slow_it_is() {
    for latency_ms in [50, 1_000, 4_000] {
        let (_, used) = Model::new().run(8, TIMEOUT, |now| now + ms(latency_ms));
        assert_eq!(used, REQUESTS_MAX * (8_000 / latency_ms as usize));
    }
}

#[test]
fn single_requests_that_hang_do_not_throttle_and_lose_their_places_at_the_timeout() {
    let mut model = Model::new();
    let mut count = 0;
    let (_, used) = model.run(20, TIMEOUT, |now| {
        count += 1;
        match count % 10 {
            0 => silent(now),
            _ => now + ms(500),
        }
    });
    assert!(used > 2_000 && !model.window.is_throttled(), "{used}");
    let is_recent = |(sent, _): &(Sent, Instant)| model.now - sent.at < TIMEOUT;
    assert!(model.in_flight.iter().all(is_recent));
}

#[test]
fn a_silent_server_gets_only_probes_and_the_full_rate_soon_after_it_answers() {
    let mut model = Model::new();
    assert_eq!(model.run(20, TIMEOUT, silent), (REQUESTS_MAX + 4, 0));
    assert_eq!(model.run(60, TIMEOUT, silent), (16, 0));
    assert!(model.in_flight.len() <= 8);
    model.run(5, TIMEOUT, |now| now + ms(50));
    let (_, used) = model.run(1, TIMEOUT, |now| now + ms(50));
    assert_eq!(used, REQUESTS_MAX * 20);
}

#[test]
fn a_server_that_is_slow_without_a_queue_gets_its_window_back() {
    for (latency_ms, seconds) in [(1_000, 15), (4_000, 90)] {
        let mut model = Model::new();
        model.run(10, TIMEOUT, silent);
        assert!(model.window.is_throttled());
        // Refusals keep the throttling from simply lapsing.
        for _ in 0..seconds {
            model.window.turned_away(model.now);
            model.run(1, TIMEOUT, |now| now + ms(latency_ms));
        }
        assert!(!model.window.is_throttled(), "{latency_ms} ms");
    }
}

#[test]
fn only_a_silence_begins_a_recovery_and_it_lasts_until_the_window_is_open() {
    let mut flooded = Model::new();
    let start = flooded.now;
    flooded.run(60, TIMEOUT, workers(3, ms(250)));
    assert!(flooded.window.is_throttled() && flooded.window.recovers_until == start);

    let mut model = Model::new();
    model.run(20, TIMEOUT, silent);
    while model.window.is_throttled() {
        model.run(1, TIMEOUT, |now| now + ms(1_000));
    }
    assert!(model.now < model.window.recovers_until);
}

#[test]
fn throttling_lapses_after_a_calm_minute() {
    let mut model = Model::new();
    model.run(6, TIMEOUT, silent);
    let Model {
        mut window, now, ..
    } = model;
    window.turned_away(now + CALM / 2);
    window.try_send(now + CALM);
    assert!(window.is_throttled());
    window.try_send(now + CALM * 2);
    assert!(!window.is_throttled());
}
