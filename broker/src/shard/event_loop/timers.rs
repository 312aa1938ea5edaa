//! Periodic work of a shard: enforces keep alive, frees idle buffers, resumes paused connections, and checks the lease.

use crate::shard::{
    Shard, ShardRef, connect::auth_exchange::Authentication, connection::state::ConnectionId,
    sessions::SessionKey,
};
use raftmq_mqtt::codec::ReasonCode;
use std::{
    task::Poll,
    time::{Duration, Instant},
};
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
    let (mut looked_at, mut has_waited) = (Instant::now(), false);
    for look in (0..TICKS_PER_SWEEP).cycle() {
        interval.tick().await;
        let has_stalled = looked_at.elapsed() > SWEEP_INTERVAL;
        looked_at = Instant::now();
        // After a stall, skip one tick so that the sockets are read first. Otherwise active clients would time out.
        has_waited = has_stalled && !has_waited;
        if has_waited {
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
        std::future::poll_fn(|cx| {
            let mut shard = shard.borrow_mut();
            if shard.paused.is_empty() {
                shard.resumer_waker = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
        tokio::time::sleep(PAUSE_POLL).await;
        shard.borrow_mut().resume_paused();
    }
}

impl Shard {
    fn sweep(&mut self) {
        self.clock.refresh_wall();
        self.check_lease();
        self.check_connections();
        self.forget_left_members();
        self.hand_over_losses();
        self.engine.events.log_counts(self.clock.now);
        self.report_counted_drops();
    }

    /// Disconnects all clients once the node has had no lease for the grace period, so that they reconnect to the
    /// majority (guarantee G8).
    fn check_lease(&mut self) {
        if self.engine.lease.is_held() {
            self.lease_lost_at = None;
            return;
        }
        let since = *self.lease_lost_at.get_or_insert(self.clock.now);
        if self.clock.now.duration_since(since) < self.engine.settings.partition_grace {
            return;
        }
        for key in self.connected_keys() {
            self.close(
                key,
                ReasonCode::ServerBusy,
                "this node has no contact with a majority of the cluster",
            );
        }
    }

    fn check_connections(&mut self) {
        let (now, now_ms) = (self.clock.seconds(), self.clock.wrapping_ms());
        self.near_keep_alive_timeout.clear();
        let wall = std::time::SystemTime::now();
        let connect_timeout = self.engine.settings.connect_timeout;
        let authentication_seconds_max = connect_timeout.as_secs() as u32;
        for key in self.connected_keys() {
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
                self.close(key, ReasonCode::NotAuthorized, why);
                continue;
            }
            if connection.identity.is_over(wall) {
                let why = "the login of the client has expired";
                self.close(key, ReasonCode::NotAuthorized, why);
                continue;
            }
            match connection.keep_alive_ms_left(now_ms) {
                Some(0) => self.close_for_keep_alive(key),
                Some(left) if u128::from(left) <= SWEEP_INTERVAL.as_millis() => {
                    self.near_keep_alive_timeout.push(key);
                }
                _ => {}
            }
        }
    }

    /// Checks the connections whose keep alive expires between two sweeps. With sweeps alone, a short keep alive could
    /// last twice as long.
    fn check_keep_alive(&mut self) {
        if self.near_keep_alive_timeout.is_empty() {
            return;
        }
        self.clock.tick();
        let now_ms = self.clock.wrapping_ms();
        for key in std::mem::take(&mut self.near_keep_alive_timeout) {
            let entry = self.sessions.get(key);
            let connection = entry.and_then(|entry| entry.connection.as_deref());
            // Paused connections cannot time out.
            let heard = connection.filter(|connection| !connection.paused);
            match heard.and_then(|connection| connection.keep_alive_ms_left(now_ms)) {
                Some(0) => self.close_for_keep_alive(key),
                Some(_) => self.near_keep_alive_timeout.push(key),
                None => {}
            }
        }
    }

    fn close_for_keep_alive(&mut self, key: SessionKey) {
        self.close(key, ReasonCode::KeepAliveTimeout, "keep alive timeout");
    }

    fn connected_keys(&self) -> Vec<SessionKey> {
        self.sessions
            .iter()
            .filter(|(_, entry)| entry.connection.is_some())
            .map(|(key, _)| key)
            .collect()
    }

    fn resume_paused(&mut self) {
        if !self.engine.lease.is_held() || self.destinations_are_full() {
            return;
        }
        self.clock.tick();
        for paused in std::mem::take(&mut self.paused) {
            let (key, id) = (paused.key, paused.id);
            if self.waits_for_link(&paused) || self.is_throttled(key, id) {
                self.paused.push(paused);
            } else {
                self.unpause(key, id);
            }
        }
    }

    /// Resumes reading from a connection, unless it waits at the read barrier.
    pub(in crate::shard) fn unpause(&mut self, key: SessionKey, id: ConnectionId) {
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        if connection.is_at_read_barrier {
            return;
        }
        connection.paused = false;
        if let Some(waker) = &connection.waker {
            waker.wake_by_ref();
        }
    }
}
