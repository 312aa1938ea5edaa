//! Periodic work of a shard: enforces keep alive, frees idle buffers, resumes paused connections, and checks the lease.

use crate::{
    access::identity::Published,
    jobs::behind::{Donors, Suspect},
    observe::reasons,
    session::{
        connection::authentication::Authentication,
        entries::{SessionEntry, SessionKey},
    },
    shard::{
        Shard, ShardRef,
        connection::{back_pressure::is_any_mailbox_full, role_limits},
        deliver::{Deliverer, borrow_deliverer},
    },
};
use raftmq_mqtt::{codec::ReasonCode, session::Flight};
use raftmq_platform::clock::until_tick;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::MissedTickBehavior;

/// The interval of the timer.
pub(crate) const TICK: Duration = Duration::from_millis(200);
const TICKS_PER_PATROL: u32 = 5;
const PATROL_INTERVAL: Duration = TICK.saturating_mul(TICKS_PER_PATROL);
const PATROL_MS: u64 = PATROL_INTERVAL.as_millis() as u64;
/// The time that one patrol may spend on client certificates after a listener's files have changed.
const CERTIFICATES_TIME_MAX: Duration = Duration::from_millis(50);
/// The polling interval for paused connections.
const PAUSE_POLL: Duration = Duration::from_millis(5);

/// The task that calls [`Shard::timer_tick`]. It never returns.
pub(super) async fn run(shard: ShardRef) {
    let mut interval = tokio::time::interval(TICK);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The shards of a pool share one wake-up.
    interval.reset_after(until_tick(TICK));
    loop {
        // An idle shard has no turn in which it would notice a revoked login.
        let is_stale = shard.lock().extensions.is_stale();
        if is_stale {
            drop(Shard::enter(&shard));
        }
        shard.lock().timer_tick();
        interval.tick().await;
    }
}

/// The task that resumes paused connections. It never returns.
pub(super) async fn resumer(shard: ShardRef) {
    loop {
        std::future::poll_fn(|cx| shard.lock().paused.poll_any(cx)).await;
        tokio::time::sleep(PAUSE_POLL).await;
        shard.lock().resume_paused();
    }
}

/// Returns whether the size of the connection's window has changed.
fn tick_window(entry: &mut SessionEntry, now_ms: u32) -> bool {
    // The silence of a client means nothing while the node does not read from it or write to it.
    let served = entry.connection.as_deref().filter(|connection| {
        !connection.paused && !connection.blocked && !connection.is_withheld()
    });
    let Some(has_request) = served.map(|connection| connection.requests > 0) else {
        return false;
    };
    entry.update_window(|window, outbound| {
        let flight = Flight {
            deliveries: outbound.inflight_len(),
            is_received: outbound.is_newest_received(),
            has_request,
        };
        window.tick(flight, now_ms);
    })
}

/// The work of one timer tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    Nothing,
    /// Check all sessions.
    Patrol,
    /// Check the connections whose keep alive is about to expire.
    KeepAlive,
}

/// The rhythm of the patrols, and the deadlines that the shard watches between them.
#[derive(Default)]
pub(crate) struct Timers {
    last_tick: Option<Instant>,
    /// The ticks since the last one that was due for a patrol.
    phase: u32,
    has_skipped: bool,
    lease_lost_at: Option<Instant>,
    /// Sessions whose keep alive may expire before the next patrol.
    near_timeout: Vec<SessionKey>,
    donors: Donors,
    pub(super) files: super::files::FileWatch,
}

impl Timers {
    /// After a stall of the thread, one tick is skipped so that the sockets are read first. Otherwise active clients
    /// would time out.
    fn tick(&mut self, now: Instant) -> Due {
        let passed = self
            .last_tick
            .replace(now)
            .map(|last| now.duration_since(last));
        if passed == Some(Duration::ZERO) {
            return Due::Nothing;
        }
        let phase = self.phase;
        self.phase = (phase + 1) % TICKS_PER_PATROL;
        self.has_skipped = passed > Some(PATROL_INTERVAL) && !self.has_skipped;
        match (self.has_skipped, phase) {
            (true, _) => Due::Nothing,
            (false, 0) => Due::Patrol,
            (false, _) => Due::KeepAlive,
        }
    }

    fn lease_held(&mut self) {
        self.lease_lost_at = None;
    }

    /// Returns how long the lease has been missing without a break.
    fn lease_missing(&mut self, now: Instant) -> Duration {
        now.duration_since(*self.lease_lost_at.get_or_insert(now))
    }

    /// Whether a keep alive has expired. Watches one that expires before the next patrol.
    fn has_timed_out(&mut self, key: SessionKey, ms_left: Option<u32>) -> bool {
        if ms_left.is_some_and(|left| (1..=PATROL_INTERVAL.as_millis()).contains(&u128::from(left)))
        {
            self.near_timeout.push(key);
        }
        ms_left == Some(0)
    }
}

impl Shard {
    /// Does the periodic work that is due by the shard's clock. Call it every [`TICK`].
    pub(crate) fn timer_tick(&mut self) {
        self.clock.tick();
        self.follow_lease();
        self.watch_files();
        match self.timers.tick(self.clock.now) {
            Due::Nothing => {}
            Due::Patrol => self.patrol(),
            Due::KeepAlive => self.check_keep_alive(),
        }
        borrow_deliverer!(self).fill_portions(&mut self.timers.donors, PATROL_MS);
        let mut ordinary = std::mem::take(&mut self.timers.donors.ordinary);
        self.publishing().share_ordinary_jobs(&mut ordinary);
        self.timers.donors.ordinary = ordinary;
        self.disconnector().watch_memory();
        if self.id.index() == 0 {
            self.engine.streaming.readers.interests.tick(self.clock.now);
        }
    }

    fn patrol(&mut self) {
        self.clock.refresh_wall();
        self.check_lease();
        self.arrivals.checks.expire(self.clock.now);
        self.check_connections();
        self.check_certificates();
        self.left_members.forget_old(self.clock.now);
        if self.id.index() == 0 {
            self.engine.entrance.user_rates.forget_idle(self.clock.now);
        }
        self.reporter().hand_over_losses();
        self.reports.hand_over_traffic(self.clock.calendar_ms());
        self.reporter().announce_history();
        self.reports.history.report_memory();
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
        let wall = self.clock.wall();
        let connect_timeout = self.engine.settings.connect_timeout;
        let authentication_seconds_max = connect_timeout.as_secs() as u32;
        let mut suspects = Vec::new();
        for key in self.sessions.connected_keys() {
            let Some(entry) = self.sessions.get_mut(key) else {
                continue;
            };
            if let Some(why) = entry.age_queue_claim() {
                self.disconnector().close(key, ReasonCode::ServerBusy, why);
                continue;
            }
            entry.session.free_idle_memory();
            role_limits::apply(entry, &self.engine, self.clock.now);
            let has_new_window = tick_window(entry, now_ms);
            suspects.extend(entry.count_silence().map(|patrols| Suspect {
                key,
                silent_ms: u64::from(patrols) * PATROL_MS,
            }));
            let has_reserved_ids = entry.has_reserved_ids();
            let reads_streams = entry.stream_readers.is_some();
            let is_under_review = entry.reviewed_rights().is_some();
            let Some(connection) = entry.connection.as_deref_mut() else {
                continue;
            };
            if connection.paused || connection.is_deferred {
                connection.received_at_ms = now_ms;
            }
            connection.free_idle_memory();
            connection.carry_counts();
            self.reports
                .count_published(&entry.client_id, &connection.identity);
            connection.identity.published = Published::default();
            if connection.offer_held(now_ms) {
                self.disconnector()
                    .close(key, ReasonCode::QuotaExceeded, reasons::NOT_STORED);
                continue;
            }
            let is_overdue = |a: &mut Authentication| a.is_overdue(now, authentication_seconds_max);
            if connection.authentication().is_some_and(is_overdue) {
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
            if has_reserved_ids {
                self.deliverer().age_reserved_ids(key);
            }
            if reads_streams {
                self.deliverer().enforce_deadlines(key);
            }
            if has_new_window {
                self.deliverer().send_pending(key);
            }
            if is_under_review {
                self.subscriptions().review(key);
            }
        }
        borrow_deliverer!(self).find_members_behind(&mut self.timers.donors, suspects);
    }

    /// Disconnects the clients whose certificates are revoked or no longer trusted.
    fn check_certificates(&mut self) {
        let engine = self.engine.clone();
        let sources = engine
            .listeners
            .iter()
            .filter_map(|listener| Some((listener, listener.tls.as_ref()?.current())));
        let asking: Vec<_> = sources
            .filter(|(_, in_force)| in_force.voucher().is_some())
            .collect();
        if asking.is_empty() {
            return;
        }
        let mut time_left = CERTIFICATES_TIME_MAX;
        for key in self.sessions.connected_keys() {
            let entry = self.sessions.get(key);
            let Some(connection) = entry.and_then(|entry| entry.connection.as_deref()) else {
                continue;
            };
            let own = asking
                .iter()
                .find(|(listener, _)| Arc::ptr_eq(listener, &connection.listener));
            if own
                .is_some_and(|(_, in_force)| connection.stream.is_revoked(in_force, &mut time_left))
            {
                let why = "the certificate of the client is revoked or no longer trusted";
                self.disconnector()
                    .close(key, ReasonCode::NotAuthorized, why);
            }
        }
    }

    /// Checks the connections whose keep alive expires between two patrols. With patrols alone, a short keep alive could
    /// last twice as long.
    fn check_keep_alive(&mut self) {
        let now_ms = self.clock.wrapping_ms();
        for key in std::mem::take(&mut self.timers.near_timeout) {
            let entry = self.sessions.get(key);
            let connection = entry.and_then(|entry| entry.connection.as_deref());
            // Paused connections cannot time out.
            let heard =
                connection.filter(|connection| !connection.paused && !connection.is_deferred);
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
    use crate::testing::keys;

    #[test]
    fn a_keep_alive_that_ends_between_two_patrols_is_watched() {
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
        let (mut timers, start) = (Timers::default(), Instant::now());
        let due = [0, 5_000, 10_000, 10_200, 10_400, 10_600]
            .map(|ms| timers.tick(start + Duration::from_millis(ms)));
        let (patrol, between) = (Due::Patrol, Due::KeepAlive);
        assert_eq!(
            due,
            [patrol, Due::Nothing, between, between, between, patrol]
        );
    }
}
