//! A channel that keeps only its latest value, for openraft.
//!
//! One commit changes dozens of such channels, and most changes have no waiter. tokio's `watch` is built for many
//! waiters on many threads, and visits eight lists for each change. This one is a lock, a version and one list of wakers.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use openraft::async_runtime::watch::{self, RecvError, SendError, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

/// The kind of channel, for openraft's runtime.
pub(crate) struct Watch;

/// Changes the value. The channel closes when the last clone is dropped.
#[derive(Debug)]
pub(crate) struct Sender<T>(Arc<Shared<T>>);

/// Reads the value, and waits for changes.
#[derive(Debug)]
pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen_version: u64,
}

#[derive(Debug)]
struct Shared<T> {
    /// Lock it before `changes`. The version changes only under its write lock, so a reader sees a matching pair.
    value: RwLock<T>,
    changes: Mutex<Changes>,
    senders: AtomicUsize,
    receivers: AtomicUsize,
}

#[derive(Debug, Default)]
struct Changes {
    version: u64,
    is_closed: bool,
    /// The waker of each pending [`Changed`], with its ticket.
    waiters: Vec<(u64, Waker)>,
    last_ticket: u64,
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Shared {
            value: RwLock::new(value),
            changes: Mutex::default(),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
        }))
    }

    pub(crate) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }
}

impl<T> Receiver<T> {
    fn new(shared: &Arc<Shared<T>>, seen_version: u64) -> Self {
        shared.receivers.fetch_add(1, Ordering::Relaxed);
        Self {
            shared: Arc::clone(shared),
            seen_version,
        }
    }

    /// The latest value. Senders wait until the guard is dropped.
    pub(crate) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.read()
    }
}

impl watch::Watch for Watch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(value: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender::new(value);
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: Send + Sync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(Ordering::Relaxed) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let waiters = {
            let mut value = self.0.value.write();
            if !modify(&mut value) {
                return false;
            }
            let mut changes = self.0.changes.lock();
            changes.version += 1;
            std::mem::take(&mut changes.waiters)
        };
        wake(waiters);
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.borrow()
    }

    fn subscribe(&self) -> Receiver<T> {
        let version = self.0.changes.lock().version;
        Receiver::new(&self.0, version)
    }
}

impl<T: Send + Sync> WatchReceiver<Watch, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        Changed {
            changes: &self.shared.changes,
            seen_version: &mut self.seen_version,
            ticket: None,
        }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.borrow()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.read();
        self.seen_version = self.shared.changes.lock().version;
        value
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::AcqRel) > 1 {
            return;
        }
        let waiters = {
            let mut changes = self.0.changes.lock();
            changes.is_closed = true;
            std::mem::take(&mut changes.waiters)
        };
        wake(waiters);
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::new(&self.shared, self.seen_version)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Call it without a lock, because a woken task on another thread would wait for that lock at once.
fn wake(waiters: Vec<(u64, Waker)>) {
    for (_, waker) in waiters {
        waker.wake();
    }
}

/// Waits for a version that the receiver has not seen. An unseen version comes before the end of the channel.
struct Changed<'a> {
    changes: &'a Mutex<Changes>,
    seen_version: &'a mut u64,
    /// Present while this future is among the waiters.
    ticket: Option<u64>,
}

impl Future for Changed<'_> {
    type Output = Result<(), RecvError>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let mut changes = this.changes.lock();
        // Both a change and the end have emptied the list of waiters.
        if changes.version != *this.seen_version {
            *this.seen_version = changes.version;
            this.ticket = None;
            return Poll::Ready(Ok(()));
        }
        if changes.is_closed {
            this.ticket = None;
            return Poll::Ready(Err(RecvError(())));
        }
        let mut waiters = changes.waiters.iter_mut();
        match waiters.find(|(ticket, _)| Some(*ticket) == this.ticket) {
            Some((_, waker)) => waker.clone_from(context.waker()),
            None => {
                changes.last_ticket += 1;
                let ticket = changes.last_ticket;
                changes.waiters.push((ticket, context.waker().clone()));
                this.ticket = Some(ticket);
            }
        }
        Poll::Pending
    }
}

/// openraft abandons a wait for each request on channels that never change.
impl Drop for Changed<'_> {
    fn drop(&mut self) {
        if let Some(own) = self.ticket {
            let mut changes = self.changes.lock();
            changes.waiters.retain(|(ticket, _)| *ticket != own);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_wait_leaves_one_waker_however_often_it_is_polled_and_none_when_it_is_abandoned() {
        let sender = Sender::new(0);
        let mut receiver = sender.subscribe();
        let waiters = || sender.0.changes.lock().waiters.len();
        let mut changed = Box::pin(receiver.changed());
        for _ in 0..3 {
            assert!(changed.as_mut().now_or_never().is_none());
        }
        assert_eq!(waiters(), 1);
        drop(changed);
        assert_eq!(waiters(), 0);
    }

    #[test]
    fn the_last_value_is_reported_before_the_end() {
        let sender = Sender::new(0);
        let mut receiver = sender.subscribe();
        sender.send_if_different(1);
        drop(sender);
        assert_eq!(receiver.changed().now_or_never(), Some(Ok(())));
        assert_eq!(receiver.changed().now_or_never(), Some(Err(RecvError(()))));
    }

    /// Each side waits for the other's answer, so one lost wake-up stops both.
    #[test]
    fn no_change_from_another_thread_is_missed() {
        const ROUNDS: u64 = 2_000;
        async fn play(own: Sender<u64>, mut other: Receiver<u64>) {
            for round in 1..=ROUNDS {
                own.send_if_different(round);
                other.wait_until_ge(&round).await.expect("a last value");
            }
        }
        let ping = Sender::new(0);
        let pong = Sender::new(0);
        let pings = ping.subscribe();
        let pongs = pong.subscribe();
        std::thread::scope(|scope| {
            for player in [play(ping, pongs), play(pong, pings)] {
                scope.spawn(|| {
                    let mut builder = tokio::runtime::Builder::new_current_thread();
                    builder.build().expect("a runtime").block_on(player);
                });
            }
        });
    }
}
