//! Limits the number of concurrent connections over all shards.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// Counts sockets from accept to close.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    open: Arc<AtomicUsize>,
    open_max: usize,
}

/// A permit for one socket, released on drop.
#[derive(Debug)]
pub struct Ticket(Arc<AtomicUsize>);

impl ConnectionLimit {
    /// At most `open_max` sockets.
    pub fn new(open_max: usize) -> ConnectionLimit {
        ConnectionLimit {
            open: Arc::default(),
            open_max,
        }
    }

    /// Returns a ticket, or `None` at the limit.
    pub fn enter(&self) -> Option<Ticket> {
        let open = self.open.fetch_add(1, Ordering::Relaxed);
        let ticket = Ticket(self.open.clone());
        (open < self.open_max).then_some(ticket)
    }

    /// The maximum number of sockets.
    pub fn open_max(&self) -> usize {
        self.open_max
    }

    /// How many more sockets the limit allows.
    pub fn free(&self) -> usize {
        self.open_max.saturating_sub(self.open())
    }

    /// Sockets open now.
    pub fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectionLimit;

    #[test]
    fn a_refused_socket_does_not_use_up_the_limit() {
        let admission = ConnectionLimit::new(1);
        let first = admission.enter();
        assert!(first.is_some());
        assert!(admission.enter().is_none());
        assert_eq!(admission.open(), 1);
        drop(first);
        assert!(admission.enter().is_some());
    }
}
