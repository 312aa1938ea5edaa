//! The lease that this node holds: its time-limited permission to serve clients. `liveness` renews it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::clock::Moment;

/// Lets any thread check whether this node may serve. Clones share the lease.
#[derive(Clone, Debug)]
pub struct Lease {
    end: Arc<AtomicU64>,
    open_for: Arc<Mutex<Option<u64>>>,
}

impl Lease {
    pub(crate) fn new() -> Self {
        Self {
            end: Arc::new(AtomicU64::new(0)),
            open_for: Arc::default(),
        }
    }

    /// Whether this node may serve right now. Costs one atomic load and one clock read.
    pub fn is_held(&self) -> bool {
        Moment::from_nanos(self.end.load(Ordering::Acquire)) > Moment::now()
    }

    /// When the lease ends or has ended. `None` before the first extension of a life, and after a revocation.
    pub(crate) fn end(&self) -> Option<Moment> {
        let nanos = self.end.load(Ordering::Acquire);
        (nanos != 0).then(|| Moment::from_nanos(nanos))
    }

    /// Starts to accept extensions for the life `incarnation`.
    pub(crate) fn open(&self, incarnation: u64) {
        *self.open_for.lock() = Some(incarnation);
    }

    /// Ends the lease at once. Extensions that were requested earlier are ignored.
    pub(crate) fn revoke(&self) {
        let mut open_for = self.open_for.lock();
        *open_for = None;
        self.end.store(0, Ordering::Release);
    }

    /// Ends the lease by this time at the latest.
    pub(crate) fn cut(&self, end: Moment) {
        self.end.fetch_min(end.as_nanos(), Ordering::AcqRel);
    }

    /// Extends the lease, unless the life `incarnation` has ended.
    pub(crate) fn extend(&self, incarnation: u64, end: Moment) {
        let open_for = self.open_for.lock();
        if *open_for == Some(incarnation) {
            self.end.fetch_max(end.as_nanos(), Ordering::AcqRel);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_lease_is_held_until_its_end_or_its_revocation() {
        let lease = Lease::new();
        let later = Moment::now() + Duration::from_secs(60);
        lease.extend(1, later);
        assert!(!lease.is_held(), "nobody opened it");
        lease.open(1);
        lease.extend(1, Moment::now());
        assert!(!lease.is_held(), "it ends now");
        lease.extend(1, later);
        assert!(lease.is_held());
        lease.revoke();
        assert!(!lease.is_held());
        lease.extend(1, later);
        assert!(!lease.is_held(), "that life is over");
        lease.open(2);
        lease.extend(1, later);
        assert!(!lease.is_held(), "that life is over");
        lease.extend(2, later);
        assert!(lease.is_held());
    }
}
