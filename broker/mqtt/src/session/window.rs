//! The number of QoS 1 and 2 deliveries that a connection may have in flight.
//!
//! Many clients handle their packets in order, so PINGRESP and SUBACK wait behind all messages in flight. A client
//! without a Receive Maximum therefore gets only the messages that it completes within a *horizon* of a few seconds.
//! The rate is measured in *rounds*. A round begins when over half of the window is in use, and ends after as many
//! completions as there were deliveries in flight.
//!
//! A client that acknowledges in batches may wait for more messages than the window has. So a full window doubles
//! when the client stays silent, and keeps that size until the client proves to be slow and steady.

/// The first and smallest size. It is mosquitto's fixed window, which clients are known to bear.
const SIZE_MIN: u16 = 20;
/// The most that one round multiplies its deliveries by. Two rounds reach the default of `mqtt.max_inflight`.
const GROWTH_MAX: u32 = 8;
/// A longer keep alive counts as this one, because a client also waits for SUBACK.
const KEEP_ALIVE_SECONDS_MAX: u16 = 60;
/// Stands in for the keep alive of a client that has none.
const NO_KEEP_ALIVE_SECONDS: u16 = 20;
/// After this time without a round, the measured rate is out of date, and the window halves.
const IDLE_SECONDS: u8 = 10;

/// The meaning of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// PUBREC. Many clients handle the message only after PUBREL.
    Received,
    /// The delivery has left the window.
    Completed,
}

/// The client's answers so far, which tell how to read its silence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answers {
    None,
    /// Only PUBREC, also since the window last doubled.
    Receiving,
    /// Only PUBREC, and none since the window doubled. The client does not read at present.
    Busy,
    /// The window was large enough for the client to complete a delivery.
    Completing,
}

#[derive(Clone, Copy, Debug, Default)]
struct Round {
    began_ms: u32,
    answered_ms: u32,
    longest_pause_ms: u16,
    deliveries: u16,
    /// The completions up to the end; 0: there is no round.
    left: u16,
    has_qos_2: bool,
}

/// The window of one connection. Call [`Window::sent`] after sending, [`Window::acknowledged`] for each
/// acknowledgement, and [`Window::tick`] every second. Times are milliseconds of a clock that may wrap.
#[derive(Debug)]
pub struct Window {
    size: u16,
    max: u16,
    /// The size that the client seems to need for a batch. It equals `max` if the window is fixed.
    floor: u16,
    is_fixed: bool,
    keep_alive_seconds: u8,
    /// The ticks since a round began or made progress.
    quiet_ticks: u8,
    answers: Answers,
    round: Round,
}

impl Window {
    /// A Receive Maximum of 65,535 is the same as none (§3.1.2.11.3). Any other gives a fixed window.
    pub fn new(receive_maximum: u16, max_inflight: u16, keep_alive_seconds: u16) -> Window {
        let max = receive_maximum.min(max_inflight);
        let is_fixed = receive_maximum < u16::MAX || max <= SIZE_MIN;
        let size = if is_fixed { max } else { SIZE_MIN };
        let keep_alive_seconds = match keep_alive_seconds {
            0 => NO_KEEP_ALIVE_SECONDS,
            seconds => seconds.min(KEEP_ALIVE_SECONDS_MAX),
        };
        Window {
            size,
            max,
            floor: size,
            is_fixed,
            keep_alive_seconds: keep_alive_seconds as u8,
            quiet_ticks: 0,
            answers: Answers::None,
            round: Round::default(),
        }
    }

    /// The most deliveries in flight at present.
    #[inline(always)]
    pub fn size(&self) -> u16 {
        self.size
    }

    /// The size that the window can reach.
    pub fn max(&self) -> u16 {
        self.max
    }

    /// Notes the number of deliveries in flight.
    #[inline(always)]
    pub fn sent(&mut self, in_flight: usize, now_ms: u32) {
        if in_flight > usize::from(self.size / 2) && self.round.left == 0 && !self.is_fixed {
            let deliveries = in_flight.min(self.size.into()) as u16;
            self.quiet_ticks = 0;
            self.round = Round {
                began_ms: now_ms,
                answered_ms: now_ms,
                deliveries,
                left: deliveries,
                ..Round::default()
            };
        }
    }

    /// Notes an acknowledgement. Returns whether the size may have changed.
    #[inline(always)]
    pub fn acknowledged(&mut self, progress: Progress, now_ms: u32) -> bool {
        self.answers = match (progress, self.answers) {
            (Progress::Completed, _) | (_, Answers::Completing) => Answers::Completing,
            (Progress::Received, _) => Answers::Receiving,
        };
        self.round.left > 0 && self.continue_round(progress, now_ms)
    }

    fn continue_round(&mut self, progress: Progress, now_ms: u32) -> bool {
        let round = &mut self.round;
        let pause_ms = u16::try_from(now_ms.wrapping_sub(round.answered_ms)).unwrap_or(u16::MAX);
        round.longest_pause_ms = round.longest_pause_ms.max(pause_ms);
        round.answered_ms = now_ms;
        self.quiet_ticks = 0;
        match progress {
            Progress::Received => round.has_qos_2 = true,
            Progress::Completed => round.left -= 1,
        }
        let has_ended = round.left == 0;
        if has_ended {
            self.resize();
        }
        has_ended
    }

    fn resize(&mut self) {
        let round = self.round;
        let took_ms = round.answered_ms.wrapping_sub(round.began_ms).max(1);
        let pause_ms = u32::from(round.longest_pause_ms);
        let is_steady = pause_ms < took_ms / 8;
        if is_steady && took_ms > self.horizon_ms() {
            self.floor = SIZE_MIN;
        }
        // One pause before all answers is a long line or a client's timer, and a larger window does not prolong it. But
        // with QoS 2, a client that is merely slow answers in this way, too.
        let horizon_ms = match pause_ms > took_ms / 4 * 3 && !round.has_qos_2 {
            true => self.long_horizon_ms(),
            false => self.horizon_ms(),
        };
        let deliveries = u32::from(round.deliveries);
        let size = (deliveries * horizon_ms / took_ms).min(deliveries * GROWTH_MAX);
        self.size = size.clamp(self.floor.into(), self.max.into()) as u16;
    }

    /// Doubles the full window of a silent client, and halves an unused one. Returns whether the size has changed.
    pub fn tick(&mut self, in_flight: usize) -> bool {
        let before = self.size;
        // The first tick can follow an answer at once, so it counts no time.
        let quiet_seconds = self.quiet_ticks;
        self.quiet_ticks = quiet_seconds.saturating_add(1);
        let patience_ms = match self.answers {
            Answers::None | Answers::Receiving => self.horizon_ms(),
            Answers::Busy | Answers::Completing => self.long_horizon_ms(),
        };
        if self.round.left == 0 {
            if quiet_seconds >= IDLE_SECONDS {
                self.size = self.floor.max(self.size / 2);
            }
        } else if in_flight >= self.size.into() && u32::from(quiet_seconds) * 1_000 >= patience_ms {
            self.size = self.size.saturating_mul(2).min(self.max);
            self.floor = self.size;
            self.quiet_ticks = 1;
            if self.answers == Answers::Receiving {
                self.answers = Answers::Busy;
            }
        }
        self.size != before
    }

    /// The longest time for one message at which the smallest window fits into the keep alive, but a second if possible.
    fn horizon_ms(&self) -> u32 {
        let keep_alive_ms = u32::from(self.keep_alive_seconds) * 1_000;
        (keep_alive_ms / u32::from(SIZE_MIN))
            .max(1_000)
            .min(self.long_horizon_ms())
    }

    /// A delay of PINGRESP that is still safe.
    fn long_horizon_ms(&self) -> u32 {
        u32::from(self.keep_alive_seconds) * 1_000 / 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    /// A connection with an endless backlog, in steps of a millisecond.
    struct Backlog {
        window: Window,
        /// The times at which the deliveries in flight were sent.
        in_flight: VecDeque<u32>,
        now_ms: u32,
    }

    impl Backlog {
        fn new(receive_maximum: u16) -> Backlog {
            Backlog {
                window: Window::new(receive_maximum, 1_000, 60),
                in_flight: VecDeque::new(),
                now_ms: 0,
            }
        }

        /// `client` returns the number of deliveries that it completes now. Returns their sum.
        fn run(&mut self, seconds: u32, client: impl Fn(&Backlog) -> usize) -> usize {
            let mut completed = 0;
            for _ in 0..seconds * 1_000 {
                let size = self.in_flight.len().max(self.window.size().into());
                self.in_flight.resize(size, self.now_ms);
                self.window.sent(size, self.now_ms);
                self.now_ms += 1;
                for _ in 0..client(self) {
                    self.in_flight.pop_front();
                    self.window.acknowledged(Progress::Completed, self.now_ms);
                    completed += 1;
                }
                if self.now_ms.is_multiple_of(1_000) {
                    self.window.tick(self.in_flight.len());
                }
            }
            completed
        }
    }

    fn worker(message_ms: u32) -> impl Fn(&Backlog) -> usize {
        move |backlog| backlog.now_ms.is_multiple_of(message_ms).into()
    }

    fn distant(round_trip_ms: u32) -> impl Fn(&Backlog) -> usize {
        move |backlog| {
            backlog
                .in_flight
                .partition_point(|sent_ms| sent_ms + round_trip_ms <= backlog.now_ms)
        }
    }

    #[test]
    fn a_worker_gets_the_messages_of_three_seconds_and_at_least_twenty() {
        for (message_ms, expected) in [(2_900, 20), (250, 20), (10, 300), (1, 1_000)] {
            let mut backlog = Backlog::new(u16::MAX);
            backlog.run(120, worker(message_ms));
            assert_eq!(backlog.window.size(), expected, "{message_ms} ms");
        }
    }

    #[test]
    fn a_fast_client_loses_under_two_round_trips() {
        for round_trip_ms in [1, 80, 1_200] {
            let [adaptive, fixed] = [u16::MAX, 1_000]
                .map(|maximum| Backlog::new(maximum).run(5, distant(round_trip_ms)));
            assert!(adaptive + 2_000 > fixed, "{adaptive} of {fixed}");
        }
    }

    #[test]
    fn a_client_that_waits_for_a_whole_batch_gets_it_and_never_waits_again() {
        for batch in [21, 100, 1_000] {
            let client = |backlog: &Backlog| match backlog.in_flight.len() >= batch {
                true => batch * worker(2_000)(backlog),
                false => 0,
            };
            let mut backlog = Backlog::new(u16::MAX);
            assert!(backlog.run(20, client) > 0, "{batch}");
            assert_eq!(backlog.run(60, client), 30 * batch);
        }
    }

    #[test]
    fn a_client_that_acknowledges_by_a_timer_reaches_the_largest_window() {
        for period_ms in [500, 3_000, 10_000] {
            let mut backlog = Backlog::new(u16::MAX);
            backlog.run(60, |backlog| {
                backlog.in_flight.len() * worker(period_ms)(backlog)
            });
            assert_eq!(backlog.window.size(), 1_000, "{period_ms} ms");
        }
    }

    #[test]
    fn the_window_shrinks_when_the_client_turns_out_slow_or_is_idle() {
        let mut backlog = Backlog::new(u16::MAX);
        backlog.run(8, |_| 0);
        assert_eq!(backlog.window.size(), 80);
        backlog.run(30, worker(250));
        assert_eq!(backlog.window.size(), 20);
        backlog.run(1, distant(1));
        assert_eq!(backlog.window.size(), 1_000);
        for _ in 0..20 {
            backlog.window.tick(0);
        }
        assert_eq!(backlog.window.size(), 20);
    }

    #[test]
    fn a_client_that_is_busy_between_pubrec_and_pubcomp_gets_more_only_once() {
        let mut backlog = Backlog::new(u16::MAX);
        backlog.window.acknowledged(Progress::Received, 0);
        backlog.run(20, |_| 0);
        assert_eq!(backlog.window.size(), 40);
    }

    #[test]
    fn a_receive_maximum_is_the_window() {
        let mut backlog = Backlog::new(500);
        backlog.run(200, worker(250));
        assert_eq!(backlog.window.size(), 500);
    }
}
