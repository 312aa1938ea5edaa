//! Lets the requests of one kind wait for their turn in the [`Window`], and limits their time.

use super::{
    request::Purpose,
    window::{Sent, Window, Work},
};
use parking_lot::Mutex;
use std::mem::DropGuard;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::oneshot,
    time::{sleep, sleep_until, timeout, timeout_at},
};

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missed {
    /// The request was not sent, and the server may be healthy.
    Turn,
    /// The server has not answered this request in time, or none while it waited or shortly before.
    Answer,
}

pub(super) struct Pacer {
    timeout: Duration,
    purpose: Purpose,
    state: Mutex<State>,
}

struct State {
    window: Window,
    /// By the order of arrival.
    waiting: BTreeMap<u64, oneshot::Sender<Permit>>,
    arrivals: u64,
}

/// A place in the window.
struct Permit {
    pacer: Arc<Pacer>,
    sent: Sent,
}

impl Pacer {
    pub fn new(timeout: Duration, purpose: Purpose) -> Arc<Pacer> {
        // A login and its checks together must fit into a device's patience, which is about one timeout.
        // Logins back off first. They often share a server with the access checks, whose failure wastes a login.
        let target = match purpose {
            Purpose::Login => timeout / 16,
            Purpose::Access | Purpose::Superuser => timeout / 8,
        };
        Arc::new(Pacer {
            timeout,
            purpose,
            state: Mutex::new(State {
                window: Window::new(timeout, target, Instant::now()),
                waiting: BTreeMap::new(),
                arrivals: 0,
            }),
        })
    }

    /// Runs `exchange` in its turn. Dropping the future withdraws a request that waits, but not one that was sent.
    /// `is_answer` is false for failures, which say nothing about the server's queue.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        exchange: impl Future<Output = T> + Send + 'static,
        is_answer: fn(&T) -> bool,
    ) -> Result<T, Missed> {
        let arrival = Instant::now();
        let permit = self.turn(arrival).await?;
        let deadline = permit.sent.at + self.timeout;
        let (client, mut result) = oneshot::channel();
        tokio::spawn(permit.hold(exchange, is_answer, client));
        // The wait for the turn must not delay the news of an outage.
        let result = match timeout_at((arrival + self.timeout).into(), &mut result).await {
            Err(_) if self.is_answering(arrival) => timeout_at(deadline.into(), result).await,
            result => result,
        };
        result.ok().and_then(Result::ok).ok_or(Missed::Answer)
    }

    async fn turn(self: &Arc<Self>, arrival: Instant) -> Result<Permit, Missed> {
        let (sender, mut permit) = oneshot::channel();
        let _waiting = {
            let mut state = self.state.lock();
            state.arrivals += 1;
            let number = state.arrivals;
            state.waiting.insert(number, sender);
            DropGuard::new(number, |number| {
                self.state.lock().waiting.remove(&number);
            })
        };
        self.dispatch();
        if let Ok(permit) = timeout(self.timeout / 2, &mut permit).await {
            return permit.or(Err(Missed::Turn));
        }
        if !self.state.lock().window.is_throttled() {
            return Err(Missed::Turn);
        }
        if let Ok(permit) = timeout_at((arrival + self.timeout).into(), &mut permit).await {
            return permit.or(Err(Missed::Turn));
        }
        self.state.lock().window.turned_away(Instant::now());
        if !self.is_answering(arrival) {
            return Err(Missed::Answer);
        }
        // A refused device may back off for minutes, while the server runs out of work.
        if self.purpose == Purpose::Login
            && let Ok(Ok(permit)) = timeout(self.timeout * 3 / 4, permit).await
        {
            return Ok(permit);
        }
        // No flood has caused this wait, so it still belongs to the outage.
        match Instant::now() < self.state.lock().window.recovers_until {
            true => Err(Missed::Answer),
            false => Err(Missed::Turn),
        }
    }

    fn is_answering(&self, since: Instant) -> bool {
        self.state.lock().window.has_answered_in_time_since(since)
    }

    /// Gives the free places to waiting requests.
    fn dispatch(self: &Arc<Self>) {
        while let Some((waiter, sent)) = self.next() {
            let pacer = self.clone();
            // If the client has just left, dropping the permit passes it on.
            let _ = waiter.send(Permit { pacer, sent });
        }
    }

    fn next(&self) -> Option<(oneshot::Sender<Permit>, Sent)> {
        let State {
            window, waiting, ..
        } = &mut *self.state.lock();
        // In an overload, the oldest login would leave before its answer. Checks keep their order, because each
        // answer brings a publisher's next question, which would starve the others.
        let waiter = match self.purpose == Purpose::Login && window.is_throttled() {
            true => waiting.last_entry()?,
            false => waiting.first_entry()?,
        };
        let sent = window.try_send(Instant::now())?;
        Some((waiter.remove(), sent))
    }
}

impl Permit {
    /// Keeps the place while the server has the request, even without a client.
    async fn hold<T>(
        self,
        exchange: impl Future<Output = T>,
        is_answer: fn(&T) -> bool,
        client: oneshot::Sender<T>,
    ) {
        let Permit { pacer, sent } = &self;
        let lost = async {
            sleep_until((sent.at + pacer.timeout).into()).await;
            pacer.state.lock().window.timed_out(*sent, Instant::now());
            while pacer.state.lock().window.is_queued(*sent, Instant::now()) {
                // A probe may be due. The short pause frees the place soon after a later request is answered.
                pacer.dispatch();
                sleep(pacer.timeout / 50).await;
            }
        };
        let result = tokio::select! {
            result = exchange => result,
            () = lost => return,
        };
        if is_answer(&result) {
            let work = match client.is_closed() {
                true => Work::Wasted,
                false => Work::Used,
            };
            pacer
                .state
                .lock()
                .window
                .answered(*sent, work, Instant::now());
        }
        let _ = client.send(result);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pacer.state.lock().window.ended();
        self.pacer.dispatch();
    }
}

#[cfg(test)]
mod tests;
