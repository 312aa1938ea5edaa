//! The number of QoS 1 and 2 deliveries that a connection may have in flight.
//!
//! Many clients handle their packets in order, so PINGRESP and SUBACK wait behind the messages that they have not read yet.
//! The rule for a client without a Receive Maximum is therefore: **the window has the messages that the client holds at
//! once, and a few seconds of work beyond them.**
//!
//! The node measures both in *rounds*. A round begins when over half of the window is in use, and ends after as many
//! completions as there were deliveries in flight. A client that waits for a larger batch never ends its round, so
//! silence widens a full window. An unused window narrows again, but not below the size that silence gave it. It then
//! forgets the [`Manner`] of the client.

#[cfg(test)]
mod tests;

/// The smallest size, unless the operator sets one. It is mosquitto's fixed window, which clients are known to bear.
const DEFAULT_MIN: u16 = 20;
/// The size while a resumed session subscribes again. Paho for Java stops reading when this many messages wait for its
/// application, which may itself wait for SUBACK.
const RESUMING_SIZE: u16 = 10;
/// A shorter wait costs a client little, and can be the network's round trip.
const MOMENT_MS: u32 = 500;
/// A shorter pause between two answers can be a delay in the network or the node.
const WORK_MS_MIN: u32 = 100;
/// The most that a round multiplies its deliveries by, unless it was a batch. Two rounds reach the default of
/// `mqtt.max_inflight`.
const GROWTH_MAX: u32 = 8;
/// The window has room for this many of the client's latencies, so that it grows while it limits the rate.
const LATENCIES: u32 = 3;
/// A longer keep alive counts as this one, because a client also waits for SUBACK.
const KEEP_ALIVE_SECONDS_MAX: u16 = 60;
/// Stands in for the keep alive of a client that has none.
const NO_KEEP_ALIVE_SECONDS: u16 = 20;
/// After this time without a round, the measured rate is out of date.
const IDLE_MS: u32 = 10_000;

/// The bounds that the operator and the client give a window.
#[derive(Clone, Copy, Debug)]
pub struct WindowLimits {
    /// See `mqtt.min_inflight`.
    pub min_inflight: Option<u16>,
    /// See `mqtt.max_inflight`.
    pub max_inflight: u16,
    /// 65,535 is the same as none (§3.1.2.11.3). Any other number gives a fixed window.
    pub receive_maximum: u16,
    /// 0: none.
    pub keep_alive_seconds: u16,
}

/// The meaning of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// PUBREC. Many clients handle the message only after PUBREL.
    Received,
    /// The delivery has left the window.
    Completed,
}

/// One acknowledgement of the client.
#[derive(Clone, Copy, Debug)]
pub struct Answer {
    /// Its meaning.
    pub progress: Progress,
    /// The earlier deliveries that still wait for the same kind of acknowledgement. The client holds them all.
    pub overtaken: usize,
    /// The deliveries in flight after it.
    pub in_flight: usize,
}

/// The state of a connection at a tick.
#[derive(Clone, Copy, Debug)]
pub struct Flight {
    /// The deliveries in flight.
    pub deliveries: usize,
    /// The newest of them has its PUBREC.
    pub is_received: bool,
    /// A SUBSCRIBE or UNSUBSCRIBE waits for its answer.
    pub has_request: bool,
}

/// The way in which the client has answered so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Manner {
    /// It has completed no delivery.
    Silent,
    /// It has kept up.
    Prompt,
    /// Its answers were spread over a round. If they later come all at once, its library or the network has held them back.
    Gradual,
}

/// Times the first answer after nothing was in flight. That message has waited behind no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stopwatch {
    Ready,
    Running,
    Stopped,
}

#[derive(Clone, Copy, Debug, Default)]
struct Round {
    /// The time before the first answer; 0: there was none yet.
    wait_ms: u16,
    /// The longest time without an answer.
    pause_ms: u16,
    deliveries: u16,
    /// The completions up to the end; 0: there is no round.
    left: u16,
    has_qos_2: bool,
    /// The window has one more place. PUBREC for that message shows that the client reads while it holds the others.
    is_probing: bool,
}

/// The window of one connection. Call [`Window::sent`] after sending, [`Window::acknowledged`] for each
/// acknowledgement, and [`Window::tick`] every second. Times are milliseconds of a clock that may wrap.
#[derive(Debug)]
pub struct Window {
    /// Below `min` only just after a session was resumed.
    size: u16,
    min: u16,
    max: u16,
    /// The size that silence has given the window. The client may need it for a batch.
    floor: u16,
    /// The latest result of the stopwatch.
    latency_ms: u16,
    /// The start of the stopwatch, or else the latest answer in a round.
    waiting_since_ms: u32,
    /// The start of the round, or of a resumed session.
    began_ms: u32,
    keep_alive_seconds: u8,
    /// The ticks since a round began or made progress.
    quiet_ticks: u8,
    manner: Manner,
    stopwatch: Stopwatch,
    round: Round,
}

impl WindowLimits {
    /// The smallest and the largest size.
    fn sizes(self) -> (u16, u16) {
        let max = self.receive_maximum.min(self.max_inflight);
        match self.receive_maximum {
            u16::MAX => (self.min_inflight.unwrap_or(DEFAULT_MIN).min(max), max),
            _ => (max, max),
        }
    }

    /// Whether the node chooses the size, and not the client or the operator.
    pub fn adapts(self) -> bool {
        let (min, max) = self.sizes();
        min < max
    }
}

impl Window {
    /// The window for a new session.
    pub fn new(limits: WindowLimits) -> Window {
        let (min, max) = limits.sizes();
        let keep_alive_seconds = match limits.keep_alive_seconds {
            0 => NO_KEEP_ALIVE_SECONDS,
            seconds => seconds.min(KEEP_ALIVE_SECONDS_MAX),
        };
        Window {
            size: min,
            min,
            max,
            floor: min,
            latency_ms: 0,
            waiting_since_ms: 0,
            began_ms: 0,
            keep_alive_seconds: keep_alive_seconds as u8,
            quiet_ticks: 0,
            manner: Manner::Silent,
            stopwatch: Stopwatch::Ready,
            round: Round::default(),
        }
    }

    /// The window for a resumed session, whose backlog would stand ahead of the first SUBACK.
    pub fn resuming(limits: WindowLimits, now_ms: u32) -> Window {
        let mut window = Window::new(limits);
        if limits.min_inflight.is_none() && limits.receive_maximum == u16::MAX {
            window.size = window.min.min(RESUMING_SIZE);
            window.began_ms = now_ms;
        }
        window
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

    /// Fixes the size, because the client has refused a delivery with 0x97 while it had `open` others.
    pub fn note_quota(&mut self, open: usize) {
        let size = open.clamp(1, self.max.into()) as u16;
        (self.size, self.min, self.max, self.floor) = (size, size, size, size);
        self.round = Round::default();
    }

    /// Notes the number of deliveries in flight.
    #[inline(always)]
    pub fn sent(&mut self, in_flight: usize, now_ms: u32) {
        if in_flight == 0 || self.min == self.max {
            return;
        }
        if self.stopwatch == Stopwatch::Ready {
            self.waiting_since_ms = now_ms;
            // Some libraries answer all messages of a read together, so a larger flight would feign a latency.
            self.stopwatch = match in_flight <= self.min.into() {
                true => Stopwatch::Running,
                false => Stopwatch::Stopped,
            };
        }
        if in_flight > usize::from(self.size.max(self.min) / 2) && self.round.left == 0 {
            self.begin_round(in_flight.min(self.size.into()) as u16, now_ms);
        }
    }

    fn begin_round(&mut self, deliveries: u16, began_ms: u32) {
        if self.size < self.min {
            return;
        }
        self.quiet_ticks = 0;
        self.began_ms = began_ms;
        self.round = Round {
            deliveries,
            left: deliveries,
            ..Round::default()
        };
    }

    /// Notes an acknowledgement.
    #[inline(always)]
    pub fn acknowledged(&mut self, answer: Answer, now_ms: u32) {
        if self.manner == Manner::Silent && answer.progress == Progress::Completed {
            self.manner = Manner::Prompt;
            self.size = self.size.max(self.min);
        }
        if self.stopwatch == Stopwatch::Running {
            self.latency_ms = saturated(now_ms.wrapping_sub(self.waiting_since_ms));
        }
        self.stopwatch = match answer.in_flight {
            0 => Stopwatch::Ready,
            _ => Stopwatch::Stopped,
        };
        if self.round.left > 0 {
            self.continue_round(answer, now_ms);
        }
    }

    fn continue_round(&mut self, answer: Answer, now_ms: u32) {
        let mut held = answer.overtaken;
        if std::mem::take(&mut self.round.is_probing) {
            self.size -= 1;
            if answer.progress == Progress::Received {
                held = answer.in_flight;
            }
        }
        self.time_answer(answer, now_ms);
        match answer.progress {
            Progress::Received => self.round.has_qos_2 = true,
            Progress::Completed => self.round.left -= 1,
        }
        if self.round.left == 0 {
            self.end_round(now_ms.wrapping_sub(self.began_ms).max(1));
        }
        // The client has shown that it holds this many at once.
        self.grow_to(held as u32 * GROWTH_MAX);
    }

    fn time_answer(&mut self, answer: Answer, now_ms: u32) {
        let age_ms = now_ms.wrapping_sub(self.began_ms);
        let pause_ms = now_ms.wrapping_sub(self.waiting_since_ms).min(age_ms);
        self.waiting_since_ms = now_ms;
        self.quiet_ticks = 0;
        if self.manner == Manner::Prompt && self.is_work(pause_ms) {
            self.manner = Manner::Gradual;
        }
        // The round began amid the answers to the previous batch, so it starts again with this one.
        if is_mostly(pause_ms, age_ms) && !self.round.has_qos_2 {
            let deliveries = (answer.in_flight + 1).min(self.round.deliveries.into());
            let began_ms = now_ms.wrapping_sub(saturated(pause_ms).into());
            self.begin_round(deliveries as u16, began_ms);
        }
        let round = &mut self.round;
        round.pause_ms = round.pause_ms.max(saturated(pause_ms));
        if round.wait_ms == 0 {
            round.wait_ms = saturated(pause_ms).max(1);
        }
    }

    /// Whether the client spent this pause on messages that it had read together. Such a pause is far longer than that for a
    /// single message, and follows a similar one in the same round. A timer would have answered the whole round at once.
    fn is_work(&self, pause_ms: u32) -> bool {
        let earlier_ms = u32::from(self.round.pause_ms);
        pause_ms >= WORK_MS_MIN.max(2 * u32::from(self.latency_ms))
            && (pause_ms / 16..=pause_ms).contains(&earlier_ms)
    }

    /// Applies the rule: the client's rate, times its latencies and a few seconds.
    fn end_round(&mut self, took_ms: u32) {
        let round = self.round;
        let deliveries = u32::from(round.deliveries);
        let pause_ms = u32::from(round.pause_ms);
        let wait_ms = u32::from(round.wait_ms);
        let horizon_ms = self.horizon_ms();
        let size_for = |work_ms: u32| deliveries.saturating_mul(horizon_ms) / work_ms.max(1);
        // The wait before a batch is a timer or a long line, and a larger batch does not prolong it.
        if is_mostly(wait_ms, took_ms) && self.manner != Manner::Gradual {
            let answers_ms = took_ms.saturating_sub(wait_ms);
            return self.grow_to(size_for(answers_ms));
        }
        let is_spread = pause_ms < took_ms / 2 || round.has_qos_2;
        if is_spread && took_ms >= MOMENT_MS {
            self.manner = Manner::Gradual;
        }
        // A window in use shrinks only to save the connection of a client that works steadily, and too slowly.
        if pause_ms < took_ms / 8 && took_ms > horizon_ms.max(self.safe_delay_ms()) {
            self.floor = self.min;
            self.size = self.min;
        }
        self.grow_to(size_for(took_ms).min(deliveries * GROWTH_MAX));
    }

    /// Widens the full window of a silent client, and narrows an unused one.
    pub fn tick(&mut self, flight: Flight, now_ms: u32) {
        // The first tick can follow an answer at once, so it counts no time.
        let quiet_ms = u32::from(self.quiet_ticks) * 1_000;
        self.quiet_ticks = self.quiet_ticks.saturating_add(1);
        if self.size < self.min {
            if !flight.has_request && now_ms.wrapping_sub(self.began_ms) >= MOMENT_MS {
                self.size = self.min;
            }
        } else if self.round.left == 0 {
            if flight.deliveries > usize::from(self.size / 8) {
                self.quiet_ticks = 0;
            } else if quiet_ms >= IDLE_MS && self.size > self.floor {
                self.size = self.floor.max(self.size / 2);
                // The window must measure the client anew, and one slow batch of the past must not hinder that.
                if self.manner == Manner::Gradual {
                    self.manner = Manner::Prompt;
                }
            }
        } else if flight.deliveries >= self.size.into() && self.size < self.max {
            if quiet_ms >= self.patience_ms() {
                self.grow_to(u32::from(self.size) * 2);
                self.floor = self.size;
                self.quiet_ticks = 1;
            } else if quiet_ms > 0 && flight.is_received && !self.round.is_probing {
                self.round.is_probing = true;
                self.size += 1;
            }
        }
        debug_assert!(self.size <= self.max);
    }

    fn grow_to(&mut self, size: u32) {
        self.size = saturated(size).clamp(self.size, self.max);
    }

    /// The time for which the window has work.
    fn horizon_ms(&self) -> u32 {
        // With QoS 2, a client that is merely slow pauses between all PUBRECs and all PUBCOMPs.
        let latency_ms = match self.round.has_qos_2 {
            true => self.latency_ms,
            false => self.latency_ms.max(self.round.pause_ms),
        };
        (self.read_ahead_ms() + LATENCIES * u32::from(latency_ms))
            .min(self.safe_delay_ms())
            // No window makes an answer come sooner than the latency.
            .max(u32::from(self.latency_ms) * 5 / 4)
    }

    /// The silence after which a full window doubles. A client that has worked with this window is more likely stalled.
    fn patience_ms(&self) -> u32 {
        match self.manner {
            Manner::Silent if !self.round.has_qos_2 => self.read_ahead_ms(),
            Manner::Gradual => self.safe_delay_ms() * 3 / 2,
            _ => self.safe_delay_ms(),
        }
    }

    /// The longest time for one message at which the default window fits into the keep alive, but a second if possible.
    fn read_ahead_ms(&self) -> u32 {
        let keep_alive_ms = u32::from(self.keep_alive_seconds) * 1_000;
        (keep_alive_ms / u32::from(DEFAULT_MIN))
            .max(1_000)
            .min(self.safe_delay_ms())
    }

    /// A delay of PINGRESP that is still safe.
    fn safe_delay_ms(&self) -> u32 {
        u32::from(self.keep_alive_seconds) * 1_000 / 3
    }
}

/// Whether a pause is longer than a moment, and takes over three quarters of a span.
fn is_mostly(pause_ms: u32, span_ms: u32) -> bool {
    pause_ms >= MOMENT_MS && pause_ms > span_ms / 4 * 3
}

fn saturated(number: u32) -> u16 {
    u16::try_from(number).unwrap_or(u16::MAX)
}
