//! Detects clients whose connections break too often. The engine reports each broken connection, and bans the client.

use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde_json::{Value, json};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// Maximum number of tracked clients.
const CLIENTS_MAX: usize = 65_536;
/// Minimum interval between scans for expired entries while the map is full.
const TIDY_INTERVAL: Duration = Duration::from_secs(1);

/// Where a connection broke.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokenOn {
    /// This node is responsible for the ban.
    ThisNode,
    /// The other node is responsible for the ban.
    AnotherNode,
}

/// Counts broken connections in the whole cluster. The lock is taken per broken connection, never per message.
pub struct FlappingDetector {
    count_max: u32,
    window: Duration,
    ban_time: Duration,
    recent: Mutex<FxHashMap<Arc<str>, Recent>>,
    /// Time of the last scan for expired entries.
    tidied_at: Mutex<Option<Instant>>,
    banned: AtomicU64,
    not_counted: AtomicU64,
}

/// A client's broken connections in its current window.
struct Recent {
    since: Instant,
    count: u32,
}

impl FlappingDetector {
    /// Bans a client for `ban_time` after more than `count_max` broken connections within `window`.
    pub fn new(count_max: u32, window: Duration, ban_time: Duration) -> FlappingDetector {
        FlappingDetector {
            count_max,
            window,
            ban_time,
            recent: Mutex::default(),
            tidied_at: Mutex::default(),
            banned: AtomicU64::new(0),
            not_counted: AtomicU64::new(0),
        }
    }

    /// Counts a connection that broke on any node. If it broke on this node and the client is above the limit, returns
    /// the ban duration and resets the count.
    pub fn connection_broke(
        &self,
        client_id: &Arc<str>,
        now: Instant,
        on: BrokenOn,
    ) -> Option<Duration> {
        let mut recent = self.recent.lock();
        let is_past = |of: &Recent| now.duration_since(of.since) > self.window;
        if recent.len() >= CLIENTS_MAX && !recent.contains_key(client_id) {
            let mut tidied_at = self.tidied_at.lock();
            let is_due = |at: Instant| now.duration_since(at) >= TIDY_INTERVAL;
            if tidied_at.is_none_or(is_due) {
                *tidied_at = Some(now);
                recent.retain(|_, of| !is_past(of));
            }
            if recent.len() >= CLIENTS_MAX {
                self.not_counted.fetch_add(1, Relaxed);
                return None;
            }
        }
        let begin = || Recent {
            since: now,
            count: 0,
        };
        let of = recent.entry(client_id.clone()).or_insert_with(begin);
        if is_past(of) {
            *of = begin();
        }
        of.count += 1;
        if of.count <= self.count_max || on == BrokenOn::AnotherNode {
            return None;
        }
        recent.remove(client_id);
        Some(self.ban_time)
    }

    /// Counts a ban by this node.
    pub fn has_banned(&self) {
        self.banned.fetch_add(1, Relaxed);
    }

    /// The counters, for the plugin's attributes.
    pub fn attributes(&self) -> Value {
        json!({
            "clients": self.recent.lock().len(),
            "banned": self.banned.load(Relaxed),
            "not_counted": self.not_counted.load(Relaxed),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(60);
    const BAN: Duration = Duration::from_secs(300);

    fn detector(count_max: u32) -> FlappingDetector {
        FlappingDetector::new(count_max, WINDOW, BAN)
    }

    #[test]
    fn exceeding_max_count_bans_the_client() {
        let (detector, now) = (detector(2), Instant::now());
        let (c, d) = ("c".into(), "d".into());
        assert_eq!(detector.connection_broke(&c, now, BrokenOn::ThisNode), None);
        assert_eq!(detector.connection_broke(&c, now, BrokenOn::ThisNode), None);
        assert_eq!(detector.connection_broke(&d, now, BrokenOn::ThisNode), None);
        assert_eq!(
            detector.connection_broke(&c, now + WINDOW, BrokenOn::ThisNode),
            Some(BAN)
        );
        assert_eq!(
            detector.connection_broke(&c, now + WINDOW, BrokenOn::ThisNode),
            None,
            "anew"
        );
    }

    #[test]
    fn disconnects_outside_the_window_do_not_count() {
        let (detector, now) = (detector(1), Instant::now());
        let client = "c".into();
        for minutes in 0..10 {
            let later = now + (WINDOW + Duration::from_secs(1)) * minutes;
            assert_eq!(
                detector.connection_broke(&client, later, BrokenOn::ThisNode),
                None
            );
        }
    }

    #[test]
    fn the_node_on_which_the_limit_is_exceeded_bans_the_client() {
        let (detector, now) = (detector(1), Instant::now());
        let client = "c".into();
        let mut broke = |on| detector.connection_broke(&client, now, on);
        let bans = [
            BrokenOn::AnotherNode,
            BrokenOn::AnotherNode,
            BrokenOn::ThisNode,
        ]
        .map(&mut broke);
        assert_eq!(bans, [None, None, Some(BAN)]);
    }

    #[test]
    fn tracked_clients_are_bounded_and_expire() {
        let (detector, now) = (detector(1), Instant::now());
        for number in 0..CLIENTS_MAX {
            detector.connection_broke(&number.to_string().into(), now, BrokenOn::ThisNode);
        }
        let one_more = "one more".into();
        detector.connection_broke(&one_more, now, BrokenOn::ThisNode);
        assert_eq!(
            detector.connection_broke(&one_more, now, BrokenOn::ThisNode),
            None
        );
        assert_eq!(detector.not_counted.load(Relaxed), 2);
        // A tracked client is still counted, and its ban frees an entry.
        assert_eq!(
            detector.connection_broke(&"7".into(), now, BrokenOn::ThisNode),
            Some(BAN)
        );
        detector.connection_broke(&"in its place".into(), now, BrokenOn::ThisNode);
        let later = now + WINDOW + Duration::from_secs(1);
        detector.connection_broke(&one_more, later, BrokenOn::ThisNode);
        assert_eq!(detector.recent.lock().len(), 1, "the others are forgotten");
        assert_eq!(
            detector.connection_broke(&one_more, later, BrokenOn::ThisNode),
            Some(BAN)
        );
    }
}
