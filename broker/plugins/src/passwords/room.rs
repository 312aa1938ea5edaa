//! The memory that all Argon2 hashes of the process may take at one time.

use parking_lot::{Condvar, Mutex};
use raftmq_mqtt::budget::Budget;
use raftmq_telemetry::{log_limit::LogLimit, machine::resident_memory_bytes};
use std::time::Instant;

static ROOM: Room = Room::new(u64::MAX);
static REFUSALS: LogLimit = LogLimit::new(1);

/// Hashes that run together take at most the memory budget divided by this.
const HASHES_PARTS: u64 = 6;
/// A large hash leaves this part of the budget for the growth of the node while it runs.
const MARGIN_PARTS: u64 = 10;

/// Limits the memory of password hashes. A hash of up to twice their share runs alone, and so does one of the default
/// cost. A larger one also needs that much free memory.
pub fn limit_memory(budget: &Budget) {
    let mut all = ROOM.kib.lock();
    let share_kib = (budget.total_bytes() / HASHES_PARTS) >> 10;
    all.max = share_kib.max(argon2::Params::DEFAULT_M_COST.div_ceil(2).into());
    all.budget = Some(budget.clone());
}

/// # Errors
/// A hash with this memory does not fit.
pub(super) fn check(kib: u32) -> Result<(), String> {
    ROOM.kib.lock().check(kib.into())
}

/// Waits for room, and runs `hash` in it. `None`: it does not fit.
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
    budget: Option<Budget>,
}

impl Kib {
    /// The memory that is free once the running hashes have ended. The resident memory lacks the sockets.
    fn free(&self) -> u64 {
        self.budget.as_ref().map_or(0, |budget| {
            let most =
                budget.total_bytes() - budget.total_bytes() / MARGIN_PARTS + budget.spare_bytes();
            let used = resident_memory_bytes().saturating_sub(self.taken << 10)
                + budget.fixed_of_connections().used_bytes();
            most.saturating_sub(used) >> 10
        })
    }

    fn check(&self, kib: u64) -> Result<(), String> {
        let assured = self.max.saturating_mul(2);
        if kib <= assured {
            return Ok(());
        }
        match self.free().max(assured) {
            free if kib <= free => Ok(()),
            free => Err(format!(
                "the hash needs {kib} KiB of memory, and node.max_memory leaves {free} KiB for that; set the password anew"
            )),
        }
    }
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
            kib: Mutex::new(Kib {
                max,
                taken: 0,
                budget: None,
            }),
            freed: Condvar::new(),
            turn: Mutex::new(()),
        }
    }

    fn take(&self, kib: u32) -> Result<Taken<'_>, String> {
        let (_turn, kib) = (self.turn.lock(), u64::from(kib));
        let mut all = self.kib.lock();
        while all.taken > 0 && all.taken + kib > all.max {
            self.freed.wait(&mut all);
        }
        all.check(kib)?;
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
