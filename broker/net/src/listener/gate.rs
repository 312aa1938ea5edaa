//! Decides when a TLS handshake begins, so that a node begins only those that it can finish.
//!
//! A client whose ClientHello has arrived waits for a turn, in the [`Order`] for arrivals. The turn covers only the
//! computation of the answer, so a slow or silent client holds none. It begins when the thread has nothing else to do
//! for its sockets: the next steps of begun handshakes go first, and clients that have hung up are noticed.
//!
//! Logins can be much slower than handshakes. So no turn begins while many clients of the gate wait for their login.

use parking_lot::Mutex;
use raftmq_config::TransportKind;
use raftmq_telemetry::arrivals::{End, Order};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// The logins that may be under way for each thread. Logins of up to 64 ms leave it 1,000 handshakes a second.
const LOGINS_PER_THREAD: usize = 64;
/// A login counts for this long. So logins that hang, or a flood of wrong passwords, cannot stop the handshakes.
const LOGIN_COUNTS_FOR: Duration = Duration::from_secs(1);
/// The polling interval of a turn that waits for logins.
const LOGINS_POLL: Duration = Duration::from_millis(5);

/// The gates of a node.
pub struct Gates {
    /// For TLS and WebSocket over TLS.
    pub tcp: Gate,
    /// For QUIC, which has one thread.
    pub quic: Gate,
}

impl Gates {
    /// The gates of a node with this many shards. Handshakes over TCP leave one core to the connected clients.
    pub fn new(shards: usize) -> Gates {
        Gates {
            tcp: Gate::new(shards.saturating_sub(1).max(1)),
            quic: Gate::new(1),
        }
    }

    /// The gate that the clients of a transport pass.
    pub fn of(&self, transport: TransportKind) -> Option<&Gate> {
        match transport {
            TransportKind::Tls | TransportKind::SecureWebSocket => Some(&self.tcp),
            TransportKind::Quic => Some(&self.quic),
            TransportKind::Tcp | TransportKind::WebSocket | TransportKind::Unix => None,
        }
    }

    /// The sum over both gates.
    pub fn counts(&self) -> Counts {
        let [tcp, quic] = [&self.tcp, &self.quic].map(|gate| gate.state.lock().counts);
        Counts {
            waiting: tcp.waiting + quic.waiting,
            begun: tcp.begun + quic.begun,
            abandoned: tcp.abandoned + quic.abandoned,
        }
    }
}

/// The clients that have asked for a turn since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// They still wait.
    pub waiting: u64,
    /// Their handshakes have begun.
    pub begun: u64,
    /// They left before their turn.
    pub abandoned: u64,
}

/// The turns of the threads that share some listeners. The limits on connections bound its queue.
pub struct Gate {
    threads: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last number that a client or a login has got.
    number: u64,
    /// Turns that clients have. Nobody is in the queue while there are fewer than threads.
    turns: usize,
    queue: BTreeMap<u64, (Instant, oneshot::Sender<()>)>,
    order: Order,
    /// The start of each login that counts.
    logins: BTreeMap<u64, Instant>,
    counts: Counts,
}

/// A client's place in the queue, and then its turn. Dropping it gives either up.
pub struct Turn<'g> {
    gate: &'g Gate,
    number: u64,
    has_begun: bool,
}

/// A login that is under way, until it is dropped.
pub struct Login<'g> {
    gate: &'g Gate,
    number: u64,
}

impl Gate {
    fn new(threads: usize) -> Gate {
        Gate {
            threads,
            state: Mutex::default(),
        }
    }

    /// The number of threads that the gate keeps busy.
    pub fn threads(&self) -> usize {
        self.threads
    }

    /// Joins the queue at once, and waits until a handshake may begin. The caller must not wait for its client while it
    /// has the turn.
    pub fn turn(&self) -> impl Future<Output = Turn<'_>> {
        let (mut turn, called) = self.join(Instant::now());
        async move {
            if let Some(called) = called {
                let _ = called.await;
            }
            while self.has_too_many_logins(Instant::now()) {
                tokio::time::sleep(LOGINS_POLL).await;
            }
            // tokio continues a task that has yielded after its other tasks, and after a poll of the sockets.
            tokio::task::yield_now().await;
            turn.has_begun = true;
            turn
        }
    }

    /// Counts a client of this gate that waits for the node to check its login.
    pub fn login(&self) -> Login<'_> {
        let mut state = self.state.lock();
        state.number += 1;
        let number = state.number;
        state.logins.insert(number, Instant::now());
        Login { gate: self, number }
    }

    /// Takes a free turn, or else joins the queue.
    fn join(&self, now: Instant) -> (Turn<'_>, Option<oneshot::Receiver<()>>) {
        let mut state = self.state.lock();
        state.number += 1;
        state.counts.waiting += 1;
        let turn = Turn {
            gate: self,
            number: state.number,
            has_begun: false,
        };
        if state.turns < self.threads {
            state.turns += 1;
            return (turn, None);
        }
        let (call, called) = oneshot::channel();
        state.queue.insert(turn.number, (now, call));
        (turn, Some(called))
    }

    fn has_too_many_logins(&self, now: Instant) -> bool {
        let logins = &mut self.state.lock().logins;
        while let Some(oldest) = logins.first_entry()
            && now >= *oldest.get() + LOGIN_COUNTS_FOR
        {
            oldest.remove();
        }
        logins.len() >= self.threads * LOGINS_PER_THREAD
    }
}

impl State {
    /// Passes a turn on. Returns the call for its next client.
    fn pass_turn(&mut self) -> Option<oneshot::Sender<()>> {
        let Some((_, (since, _))) = self.queue.first_key_value() else {
            self.turns -= 1;
            return None;
        };
        let next = match self.order.next(since.elapsed()) {
            End::Oldest => self.queue.pop_first(),
            End::Newest => self.queue.pop_last(),
        };
        next.map(|(_, (_, call))| call)
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        state.counts.waiting -= 1;
        match self.has_begun {
            true => state.counts.begun += 1,
            false => state.counts.abandoned += 1,
        }
        if state.queue.remove(&self.number).is_some() {
            return;
        }
        let call = state.pass_turn();
        drop(state);
        // A client that leaves at this moment is no longer in the queue, so it passes the turn on.
        if let Some(call) = call {
            let _ = call.send(());
        }
    }
}

impl Drop for Login<'_> {
    fn drop(&mut self) {
        self.gate.state.lock().logins.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::poll;
    use std::pin::pin;

    /// The first of three waiting clients that is called, if all came at `since`.
    fn first_called(since: Instant) -> Option<usize> {
        let gate = Gate::new(1);
        let first = gate.join(since);
        let mut waiting = [(); 3].map(|()| gate.join(since));
        drop(first);
        let mut calls = waiting.iter_mut().filter_map(|(_, called)| called.as_mut());
        calls.position(|called| called.try_recv().is_ok())
    }

    #[test]
    fn the_newest_client_goes_first_only_in_a_queue_that_is_behind() {
        let (now, long) = (Instant::now(), Duration::from_secs(3));
        assert_eq!(first_called(now + long), Some(0));
        assert_eq!(first_called(now - long), Some(2));
    }

    #[tokio::test]
    async fn each_thread_has_one_turn_and_clients_that_leave_use_up_none() {
        let gates = Gates::new(3);
        let gate = &gates.tcp;
        let (first, _second) = (gate.turn().await, gate.turn().await);
        let later = Instant::now() + Duration::from_secs(60);
        let (called, in_queue) = (gate.join(later), gate.join(later));
        let mut last = pin!(gate.turn());
        for _ in 0..3 {
            assert!(poll!(&mut last).is_pending());
        }
        drop(first);
        drop(in_queue);
        drop(called);
        drop(last.await);
        let expected = Counts {
            waiting: 1,
            begun: 2,
            abandoned: 2,
        };
        assert_eq!(gates.counts(), expected);
        assert_eq!(gate.state.lock().turns, 1);
    }

    #[test]
    fn logins_hold_handshakes_back_until_one_ends_or_they_seem_to_hang() {
        let (gate, begun) = (Gate::new(1), Instant::now());
        let mut logins: Vec<_> = (0..LOGINS_PER_THREAD).map(|_| gate.login()).collect();
        assert!(gate.has_too_many_logins(begun));
        logins.pop();
        assert!(!gate.has_too_many_logins(begun));
        logins.push(gate.login());
        assert!(!gate.has_too_many_logins(Instant::now() + LOGIN_COUNTS_FOR));
    }

    #[tokio::test]
    async fn a_turn_waits_for_the_logins() {
        let (gate, begun) = (Gate::new(1), Instant::now());
        let _logins: Vec<_> = (0..LOGINS_PER_THREAD).map(|_| gate.login()).collect();
        let _turn = gate.turn().await;
        assert!(begun.elapsed() >= LOGIN_COUNTS_FOR);
    }
}
