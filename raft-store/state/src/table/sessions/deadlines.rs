//! The offline sessions in the order of their deadlines.
//!
//! Wills are due by the steady time, and sessions expire by the [session clock](crate::table::session_clock). An outage
//! changes the order between the two, so each has its own list. The sessions that [may end early](crate::table::abandoned)
//! expire from a third list, which finds the oldest of them without a further entry.

use super::Session;
use crate::collections::Handle;
use crate::table::sorted::{Position, Sorted};

/// The indexes of the lists.
const WILLS: usize = 0;
const EXPIRIES: usize = 1;
const EARLY_ENDS: usize = 2;
const LISTS: usize = 3;

/// The time of a session in each list; `None`: it is not in that list.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Times([Option<u64>; LISTS]);

impl Times {
    pub fn of(session: &Session) -> Times {
        let mut times = Times::default();
        times.0[WILLS] = session.will_due_ms();
        let list = if session.may_end_early {
            EARLY_ENDS
        } else {
            EXPIRIES
        };
        times.0[list] = session.deadline_ms();
        times
    }
}

/// One deadline of a session.
#[derive(Clone, Copy)]
struct Due {
    /// As bytes, because the alignment of a `u64` would add 4 bytes of padding.
    at_ms: [u8; 8],
    session: Handle,
}

impl Due {
    fn new(at_ms: u64, session: Handle) -> Due {
        let at_ms = at_ms.to_le_bytes();
        Due { at_ms, session }
    }

    fn at_ms(self) -> u64 {
        u64::from_le_bytes(self.at_ms)
    }
}

/// Each list is ordered by time, then by client identifier.
#[derive(Clone, Default)]
pub(super) struct Deadlines([Sorted<Due>; LISTS]);

impl Deadlines {
    /// Builds the lists from sessions that come in the order of their identifiers.
    pub fn of_ordered(sessions: impl Iterator<Item = (Handle, Times)>) -> Deadlines {
        let mut lists: [Vec<Due>; LISTS] = Default::default();
        for (session, times) in sessions {
            for (list, at_ms) in lists.iter_mut().zip(times.0) {
                list.extend(at_ms.map(|at_ms| Due::new(at_ms, session)));
            }
        }
        Deadlines(lists.map(|mut list| {
            // The sort is stable, so equal deadlines stay in the order of their clients.
            list.sort_by_key(|due| due.at_ms());
            Sorted::of_ordered(list)
        }))
    }

    /// Follows a change of a session's times.
    pub fn replace<'s>(
        &mut self,
        session: Handle,
        before: Times,
        after: Times,
        client_id: impl Fn(Handle) -> &'s str,
    ) {
        let find = |list: &Sorted<Due>, at_ms: u64| -> Result<Position, Position> {
            list.find(|known| {
                let order = known.at_ms().cmp(&at_ms);
                order.then_with(|| client_id(known.session).cmp(client_id(session)))
            })
        };
        for ((list, before), after) in self.0.iter_mut().zip(before.0).zip(after.0) {
            if before == after {
                continue;
            }
            if let Some(before) = before
                && let Ok(at) = find(list, before)
            {
                list.remove(at);
            }
            if let Some(after) = after
                && let Err(at) = find(list, after)
            {
                list.insert(at, Due::new(after, session));
            }
        }
    }

    /// The offline sessions that may end early. They share one interval, so the oldest comes first.
    pub fn that_may_end_early(&self) -> impl Iterator<Item = Handle> {
        self.0[EARLY_ENDS].iter().map(|due| due.session)
    }

    /// The first session of each list, with its steady time. `lag_ms` is that of the session clock.
    pub fn firsts(&self, lag_ms: u64) -> impl Iterator<Item = (u64, Handle)> {
        let will = self.0[WILLS].iter().next();
        let will = will.map(|due| (due.at_ms(), due.session));
        will.into_iter().chain(self.first_expiries(lag_ms))
    }

    /// As [`Deadlines::firsts`], without the wills.
    pub fn first_expiries(&self, lag_ms: u64) -> impl Iterator<Item = (u64, Handle)> {
        let firsts = self.0[EXPIRIES..].iter();
        let firsts = firsts.filter_map(|list| list.iter().next());
        firsts.map(move |due| (due.at_ms().saturating_add(lag_ms), due.session))
    }
}
