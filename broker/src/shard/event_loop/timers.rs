//! Periodic work of a shard: enforces keep alive, frees idle buffers, resumes paused connections, and checks the lease.

use crate::shard::{
    Shard, ShardRef,
    connection::{back_pressure::is_any_mailbox_full, reauthenticate::Authentication},
    sessions::SessionKey,
};
use raftmq_mqtt::codec::ReasonCode;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

/// The interval of the sweep, which checks all sessions.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// Timer ticks per sweep. The ticks between sweeps check only connections whose keep alive is about to expire.
const TICKS_PER_SWEEP: u32 = 5;
/// The polling interval for paused connections.
const PAUSE_POLL: Duration = Duration::from_millis(5);

/// The task that runs the sweep once a second. It never returns.
pub(super) async fn sweeper(shard: ShardRef) {
    let mut interval = tokio::time::interval(SWEEP_INTERVAL / TICKS_PER_SWEEP);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut stalls = Stalls::new(Instant::now());
    for look in (0..TICKS_PER_SWEEP).cycle() {
        interval.tick().await;
        if stalls.skips_tick(Instant::now()) {
            continue;
        }
        let mut shard = shard.borrow_mut();
        match look {
            0 => shard.sweep(),
            _ => shard.check_keep_alive(),
        }
    }
}

/// The task that resumes paused connections. It never returns.
pub(super) async fn resumer(shard: ShardRef) {
    loop {
        std::future::poll_fn(|cx| shard.borrow_mut().paused.poll_any(cx)).await;
        tokio::time::sleep(PAUSE_POLL).await;
        shard.borrow_mut().resume_paused();
    }
}

/// Detects that the thread has not run for a while.
struct Stalls {
    last_tick: Instant,
    has_skipped: bool,
}

impl Stalls {
    fn new(now: Instant) -> Stalls {
        Stalls {
            last_tick: now,
            has_skipped: false,
        }
    }

    /// After a stall, one tick is skipped so that the sockets are read first. Otherwise active clients would time out.
    fn skips_tick(&mut self, now: Instant) -> bool {
        let has_stalled = now.duration_since(self.last_tick) > SWEEP_INTERVAL;
        self.last_tick = now;
        self.has_skipped = has_stalled && !self.has_skipped;
        self.has_skipped
    }
}

/// The deadlines that the shard watches between sweeps.
#[derive(Default)]
pub(in crate::shard) struct Timers {
    lease_lost_at: Option<Instant>,
    /// Sessions whose keep alive may expire before the next sweep.
    near_timeout: Vec<SessionKey>,
}

impl Timers {
    fn lease_held(&mut self) {
        self.lease_lost_at = None;
    }

    /// Returns how long the lease has been missing without a break.
    fn lease_missing(&mut self, now: Instant) -> Duration {
        now.duration_since(*self.lease_lost_at.get_or_insert(now))
    }

    /// Whether a keep alive has expired. Watches one that expires before the next sweep.
    fn has_timed_out(&mut self, key: SessionKey, ms_left: Option<u32>) -> bool {
        if ms_left.is_some_and(|left| (1..=SWEEP_INTERVAL.as_millis()).contains(&u128::from(left)))
        {
            self.near_timeout.push(key);
        }
        ms_left == Some(0)
    }
}

impl Shard {
    fn sweep(&mut self) {
        self.clock.refresh_wall();
        self.check_lease();
        self.check_connections();
        self.left_members.forget_old(self.clock.now);
        self.reporter().hand_over_losses();
        self.engine.events.log_counts(self.clock.now);
        self.reporter().report_counted_drops();
    }

    /// Disconnects all clients once the node has had no lease for the grace period, so that they reconnect to the
    /// majority (guarantee G8).
    fn check_lease(&mut self) {
        if self.engine.lease.is_held() {
            self.timers.lease_held();
            return;
        }
        if self.timers.lease_missing(self.clock.now) < self.engine.settings.partition_grace {
            return;
        }
        for key in self.sessions.connected_keys() {
            self.disconnector().close(
                key,
                ReasonCode::ServerBusy,
                "this node has no contact with a majority of the cluster",
            );
        }
    }

    fn check_connections(&mut self) {
        let (now, now_ms) = (self.clock.seconds(), self.clock.wrapping_ms());
        self.timers.near_timeout.clear();
        let wall = std::time::SystemTime::now();
        let connect_timeout = self.engine.settings.connect_timeout;
        let authentication_seconds_max = connect_timeout.as_secs() as u32;
        for key in self.sessions.connected_keys() {
            let Some(connection) = self
                .sessions
                .get_mut(key)
                .and_then(|s| s.connection.as_deref_mut())
            else {
                continue;
            };
            if connection.paused {
                connection.received_at_ms = now_ms;
            }
            if connection.out.is_empty() && connection.out.capacity() > 0 {
                connection.out = Vec::new();
            }
            let is_overdue = |a: &Authentication| a.is_overdue(now, authentication_seconds_max);
            if connection.authentication.as_deref().is_some_and(is_overdue) {
                let why =
                    "the client did not complete its re-authentication in time [MQTT-4.12.1-2]";
                self.disconnector()
                    .close(key, ReasonCode::NotAuthorized, why);
                continue;
            }
            if connection.identity.is_over(wall) {
                let why = "the login of the client has expired";
                self.disconnector()
                    .close(key, ReasonCode::NotAuthorized, why);
                continue;
            }
            if self
                .timers
                .has_timed_out(key, connection.keep_alive_ms_left(now_ms))
            {
                self.close_for_keep_alive(key);
            }
        }
    }

    /// Checks the connections whose keep alive expires between two sweeps. With sweeps alone, a short keep alive could
    /// last twice as long.
    fn check_keep_alive(&mut self) {
        if self.timers.near_timeout.is_empty() {
            return;
        }
        self.clock.tick();
        let now_ms = self.clock.wrapping_ms();
        for key in std::mem::take(&mut self.timers.near_timeout) {
            let entry = self.sessions.get(key);
            let connection = entry.and_then(|entry| entry.connection.as_deref());
            // Paused connections cannot time out.
            let heard = connection.filter(|connection| !connection.paused);
            match heard.and_then(|connection| connection.keep_alive_ms_left(now_ms)) {
                Some(0) => self.close_for_keep_alive(key),
                Some(_) => self.timers.near_timeout.push(key),
                None => {}
            }
        }
    }

    fn close_for_keep_alive(&mut self, key: SessionKey) {
        self.disconnector()
            .close(key, ReasonCode::KeepAliveTimeout, "keep alive timeout");
    }

    fn resume_paused(&mut self) {
        if !self.engine.lease.is_held() || is_any_mailbox_full(&self.engine) {
            return;
        }
        self.clock.tick();
        self.paused
            .resume(&mut self.sessions, &self.output, self.clock.now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::testing::keys;

    #[test]
    fn a_keep_alive_that_ends_between_two_sweeps_is_watched() {
        let (mut timers, [soon, other]) = (Timers::default(), keys());
        assert!(!timers.has_timed_out(soon, Some(500)));
        assert!(!timers.has_timed_out(other, Some(1_001)));
        assert!(!timers.has_timed_out(other, None));
        assert!(timers.has_timed_out(other, Some(0)));
        assert_eq!(timers.near_timeout, [soon]);
    }

    #[test]
    fn the_grace_period_restarts_when_the_lease_returns() {
        let (mut timers, start) = (Timers::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        timers.lease_missing(at(0));
        assert_eq!(timers.lease_missing(at(4)).as_secs(), 4);
        timers.lease_held();
        assert_eq!(timers.lease_missing(at(9)), Duration::ZERO);
    }

    #[test]
    fn a_stall_skips_a_tick_but_never_two_in_a_row() {
        let start = Instant::now();
        let mut stalls = Stalls::new(start);
        let skipped = [200, 5_000, 10_000, 10_200]
            .map(|ms| stalls.skips_tick(start + Duration::from_millis(ms)));
        assert_eq!(skipped, [false, true, false, false]);
    }
}
