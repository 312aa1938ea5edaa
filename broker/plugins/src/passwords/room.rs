//! The memory that all Argon2 hashes of the process may take at one time.

use parking_lot::{Condvar, Mutex};
use raftmq_telemetry::log_limit::LogLimit;
use std::time::Instant;

static ROOM: Room = Room::new(u64::MAX);
static REFUSALS: LogLimit = LogLimit::new(1);

/// Limits the memory of password hashes. A hash of up to twice as much runs alone, and so does one of the default cost.
pub fn limit_memory(bytes: u64) {
    ROOM.kib.lock().max = (bytes >> 10).max(argon2::Params::DEFAULT_M_COST.div_ceil(2).into());
}

/// # Errors
/// A hash with this memory can never be checked.
pub(super) fn check(kib: u32) -> Result<(), String> {
    ROOM.check(kib)
}

/// Waits for room, and runs `hash` in it. `None`: it can never fit.
pub(super) fn within<T>(kib: u32, hash: impl FnOnce() -> T) -> Option<T> {
    let refused = |why: &String| {
        if REFUSALS.admit(Instant::now()).is_some() {
            tracing::error!(
                why,
                "a login is refused, because its password cannot be checked"
            );
        }
    };
    let _taken = ROOM.take(kib).inspect_err(refused).ok()?;
    Some(hash())
}

struct Kib {
    max: u64,
    taken: u64,
}

struct Room {
    kib: Mutex<Kib>,
    freed: Condvar,
    /// Held while a hash waits, so that small ones cannot pass a large one for ever.
    turn: Mutex<()>,
}

struct Taken<'a>(&'a Room, u64);

impl Room {
    const fn new(max: u64) -> Room {
        Room {
            kib: Mutex::new(Kib { max, taken: 0 }),
            freed: Condvar::new(),
            turn: Mutex::new(()),
        }
    }

    fn check(&self, kib: u32) -> Result<(), String> {
        match self.kib.lock().max.saturating_mul(2) {
            max if u64::from(kib) <= max => Ok(()),
            max => Err(format!(
                "the hash needs {kib} KiB of memory, and node.max_memory leaves {max} KiB for that; set the password anew"
            )),
        }
    }

    fn take(&self, kib: u32) -> Result<Taken<'_>, String> {
        self.check(kib)?;
        let (_turn, kib) = (self.turn.lock(), u64::from(kib));
        let mut all = self.kib.lock();
        while all.taken > 0 && all.taken + kib > all.max {
            self.freed.wait(&mut all);
        }
        all.taken += kib;
        Ok(Taken(self, kib))
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        self.0.kib.lock().taken -= self.1;
        self.0.freed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_take_turns_within_the_room_and_a_larger_one_is_refused() {
        let room = Room::new(100);
        assert!(room.take(200).is_ok());
        assert!(room.take(201).is_err());
        std::thread::scope(|scope| {
            for kib in [30, 40, 60, 100] {
                let room = &room;
                scope.spawn(move || {
                    for _ in 0..200 {
                        let _taken = room.take(kib).expect("room");
                        std::thread::yield_now();
                        assert!(room.kib.lock().taken <= 100);
                    }
                });
            }
        });
        assert_eq!(room.kib.lock().taken, 0);
    }
}
