//! The message rate that the connections of one user share on a node.
//!
//! A connection with a PUBLISH draws a ticket, and tickets become due in their order. So a connection that floods does
//! not starve the other connections of its user, and an idle one leaves its part to them.

use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Instant};

/// A token bucket whose rate can change while tickets wait.
#[derive(Debug)]
struct Tickets {
    per_second: f64,
    /// The tickets that were drawn and not returned.
    drawn: u64,
    /// The tickets that are due but not drawn. Negative while tickets wait.
    spare: f64,
    counted_at: Instant,
}

impl Tickets {
    /// One second's worth of tickets.
    fn spare_max(&self) -> f64 {
        self.per_second.max(1.0)
    }

    /// The clocks of the shards differ a little, so `now` can be earlier than in the last call.
    fn refill(&mut self, now: Instant) {
        let seconds = now.saturating_duration_since(self.counted_at).as_secs_f64();
        self.spare = (self.spare + seconds * self.per_second).min(self.spare_max());
        self.counted_at = self.counted_at.max(now);
    }

    fn draw(&mut self) -> u64 {
        self.drawn += 1;
        self.spare -= 1.0;
        self.drawn
    }

    fn is_due(&self, ticket: u64) -> bool {
        self.spare + self.drawn.saturating_sub(ticket) as f64 >= 0.0
    }
}

/// The rates of all users that have a limit and a connection on this node.
#[derive(Debug, Default)]
pub struct UserRates(Mutex<HashMap<Arc<str>, Arc<Mutex<Tickets>>>>);

impl UserRates {
    /// Adds a connection to its user's rate. The first one starts with one second's worth of messages.
    pub fn join(&self, user: &Arc<str>, per_second: f64, now: Instant) -> UserRate {
        let full = || {
            Arc::new(Mutex::new(Tickets {
                per_second,
                drawn: 0,
                spare: per_second.max(1.0),
                counted_at: now,
            }))
        };
        let tickets = self
            .0
            .lock()
            .entry(user.clone())
            .or_insert_with(full)
            .clone();
        let rate = UserRate {
            tickets,
            ticket: None,
        };
        rate.set(per_second, now);
        rate
    }

    /// Forgets the users without a connection, once a new connection would gain nothing by that.
    pub fn forget_idle(&self, now: Instant) {
        self.0.lock().retain(|_, shared| {
            Arc::strong_count(shared) > 1 || {
                let mut tickets = shared.lock();
                tickets.refill(now);
                tickets.spare < tickets.spare_max()
            }
        });
    }
}

/// One connection's use of its user's rate.
#[derive(Debug)]
pub struct UserRate {
    tickets: Arc<Mutex<Tickets>>,
    /// The ticket of the connection's next message.
    ticket: Option<u64>,
}

impl UserRate {
    /// Changes the rate for all connections of the user on this node.
    pub fn set(&self, per_second: f64, now: Instant) {
        let mut tickets = self.tickets.lock();
        tickets.refill(now);
        tickets.per_second = per_second;
    }

    /// Takes the tickets of a request that cannot wait, if the first one is due. Later messages wait for the others.
    pub fn take_at_once(&self, messages: usize, now: Instant) -> bool {
        let mut tickets = self.tickets.lock();
        tickets.refill(now);
        let is_due = tickets.spare >= 1.0;
        if is_due {
            tickets.drawn += messages as u64;
            tickets.spare -= messages as f64;
        }
        is_due
    }

    /// Whether a message may be processed now. If not, it keeps its place in the order.
    pub(super) fn has_message(&mut self, now: Instant) -> bool {
        let mut tickets = self.tickets.lock();
        tickets.refill(now);
        let ticket = *self.ticket.get_or_insert_with(|| tickets.draw());
        tickets.is_due(ticket)
    }

    pub(super) fn took_message(&mut self) {
        self.ticket = None;
    }

    /// `false` while a message of this connection waits.
    pub(super) fn may_read(&self, now: Instant) -> bool {
        self.ticket.is_none_or(|ticket| {
            let mut tickets = self.tickets.lock();
            tickets.refill(now);
            tickets.is_due(ticket)
        })
    }
}

impl Drop for UserRate {
    /// Returns an unused ticket. Otherwise clients that give up and reconnect would lengthen the wait without end.
    fn drop(&mut self) {
        if self.ticket.is_some() {
            let mut tickets = self.tickets.lock();
            tickets.drawn -= 1;
            tickets.spare += 1.0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Takes all messages that are due, and returns their number.
    fn flood(rate: &mut UserRate, now: Instant) -> usize {
        let take = || rate.has_message(now).then(|| rate.took_message());
        std::iter::from_fn(take).count()
    }

    #[test]
    fn connections_of_one_user_take_turns_and_other_users_do_not_wait() {
        let (rates, start) = (UserRates::default(), Instant::now());
        let [mut first, mut second, mut other] =
            ["u", "u", "other"].map(|user| rates.join(&user.into(), 8.0, start));
        assert_eq!(
            [flood(&mut first, start), flood(&mut second, start)],
            [8, 0]
        );
        assert_eq!(flood(&mut other, start), 8);
        let mut taken = [0, 0];
        for step in 1..=16 {
            let now = start + Duration::from_millis(125) * step;
            taken[0] += flood(&mut first, now);
            taken[1] += flood(&mut second, now);
        }
        assert_eq!(taken, [8, 8]);
    }

    #[test]
    fn a_reconnect_neither_gains_nor_loses_messages() {
        let (rates, start, user) = (UserRates::default(), Instant::now(), Arc::from("u"));
        assert_eq!(flood(&mut rates.join(&user, 4.0, start), start), 4);
        for _ in 0..100 {
            rates.forget_idle(start);
            assert_eq!(flood(&mut rates.join(&user, 4.0, start), start), 0);
        }
        let later = start + Duration::from_millis(500);
        assert_eq!(flood(&mut rates.join(&user, 4.0, later), later), 2);
        rates.forget_idle(later + Duration::from_secs(1));
        assert!(rates.0.lock().is_empty());
    }

    #[test]
    fn a_request_with_many_messages_passes_and_the_next_one_pays_for_it() {
        let start = Instant::now();
        let rate = UserRates::default().join(&"u".into(), 10.0, start);
        assert!(rate.take_at_once(30, start));
        assert!(!rate.take_at_once(1, start + Duration::from_secs(2)));
        assert!(rate.take_at_once(1, start + Duration::from_millis(2_200)));
    }

    #[test]
    fn a_higher_rate_shortens_a_wait_that_has_begun() {
        let (rates, start) = (UserRates::default(), Instant::now());
        let mut rate = rates.join(&"u".into(), 0.01, start);
        assert_eq!(flood(&mut rate, start), 1);
        let later = start + Duration::from_secs(1);
        assert!(!rate.may_read(later));
        rate.set(100.0, later);
        assert!(rate.may_read(later + Duration::from_millis(10)));
    }
}
