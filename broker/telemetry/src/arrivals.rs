//! The rules for expensive work on clients that are not connected yet: TLS handshakes and password checks.
//!
//! Connected clients come first, so this work runs on threads that [give way](give_way). Its queues share an
//! [`Order`].

use std::time::Duration;

/// A queue is behind when its oldest client has waited this long. Devices commonly give up after 5 s or more, and need
/// some of that time for the steps that follow.
const BEHIND_AFTER: Duration = Duration::from_millis(500);
/// In a queue that is behind, the oldest client gets one of this many turns.
const TURNS_PER_OLDEST: u32 = 8;
/// Added to the niceness. Beside a busy shard, such a thread still gets a quarter of a core.
const NICENESS: i32 = 5;

/// An end of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The client that has waited longest.
    Oldest,
    /// The client that came last.
    Newest,
}

/// Chooses the next client of a queue.
///
/// Clients are served in the order of their arrival until the queue is behind. Then the oldest client is the one most
/// likely to give up before its CONNACK, and a queue that kept its order would work only for such clients. So the
/// newest goes first. Some turns stay with the oldest, which bounds the wait of a client that never gives up.
#[derive(Debug, Default)]
pub struct Order {
    turns_behind: u32,
}

impl Order {
    /// The end that gets the next turn.
    pub fn next(&mut self, longest_wait: Duration) -> End {
        if longest_wait < BEHIND_AFTER {
            return End::Oldest;
        }
        self.turns_behind = (self.turns_behind + 1) % TURNS_PER_OLDEST;
        match self.turns_behind {
            0 => End::Oldest,
            _ => End::Newest,
        }
    }
}

/// Lowers the priority of the calling thread. Only Linux has a niceness for each thread.
pub fn give_way() {
    if let Ok(own) = rustix::process::getpriority_process(None) {
        // The thread also works if a sandbox refuses this.
        let _ = raftmq_platform::os::set_thread_niceness(own + NICENESS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    /// The milliseconds until 50,000 devices are in, if that is within 100 s. One turn takes 1 ms, and its device
    /// needs 300 ms more until CONNACK. The devices first come within 5 s, give up after 5 s, and try again at once.
    fn storm_ms(mut choose: impl FnMut(Duration) -> End) -> Option<u64> {
        let (mut waiting, mut too_late, mut admitted) = (VecDeque::new(), VecDeque::new(), 0);
        (0..100_000_u64).find(|&now| {
            let mut arriving = if now < 5_000 { 10 } else { 0 };
            for queue in [&mut waiting, &mut too_late] {
                while queue.pop_front_if(|since| now - *since >= 5_000).is_some() {
                    arriving += 1;
                }
            }
            waiting.extend(std::iter::repeat_n(now, arriving));
            let longest = waiting.front().map_or(0, |since| now - since);
            let served = match choose(Duration::from_millis(longest)) {
                End::Oldest => waiting.pop_front(),
                End::Newest => waiting.pop_back(),
            };
            match served {
                Some(since) if now + 300 - since < 5_000 => admitted += 1,
                Some(since) => too_late.push_back(since),
                None => {}
            }
            admitted == 50_000
        })
    }

    #[test]
    fn impatient_devices_are_in_almost_as_soon_as_the_work_allows() {
        let mut order = Order::default();
        let took = storm_ms(|longest| order.next(longest));
        assert!(took.is_some_and(|ms| ms < 60_000), "{took:?}");
        assert_eq!(storm_ms(|_| End::Oldest), None, "in the order of arrival");
    }

    #[test]
    fn the_oldest_client_has_every_turn_of_a_short_queue_and_some_of_a_long_one() {
        let mut order = Order::default();
        let mut turns_of_oldest =
            |wait| (0..80).filter(|_| order.next(wait) == End::Oldest).count();
        assert_eq!(turns_of_oldest(BEHIND_AFTER / 2), 80);
        assert_eq!(turns_of_oldest(BEHIND_AFTER), 10);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn only_the_calling_thread_gives_way() {
        let niceness = || rustix::process::getpriority_process(None).expect("a niceness");
        let own = niceness();
        let other = std::thread::spawn(move || {
            give_way();
            niceness()
        });
        assert_eq!(other.join().ok(), Some((own + NICENESS).min(19)));
        assert_eq!(niceness(), own);
    }
}
