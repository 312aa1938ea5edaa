//! Releases of sessions that are proposed and not yet decided. The client's next CONNECT waits for them.

use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};
use tokio::sync::Notify;

/// The number of releases in flight for each client. Clones share the counts.
#[derive(Clone, Default)]
pub(crate) struct Releases {
    in_flight: Arc<Mutex<HashMap<Arc<str>, u32>>>,
    decided: Arc<Notify>,
}

/// Counts a release as in flight until it is dropped.
#[must_use]
pub(crate) struct ReleaseGuard {
    releases: Releases,
    client_id: Arc<str>,
}

impl Releases {
    pub(crate) fn begin(&self, client_id: &Arc<str>) -> ReleaseGuard {
        let mut in_flight = self.in_flight.lock();
        *in_flight.entry(client_id.clone()).or_default() += 1;
        ReleaseGuard {
            releases: self.clone(),
            client_id: client_id.clone(),
        }
    }

    /// Returns a notifier if this client has a release in flight. The releases of other clients trigger it, too.
    pub fn awaited(&self, client_id: &str) -> Option<Arc<Notify>> {
        let is_awaited = self.in_flight.lock().contains_key(client_id);
        is_awaited.then(|| self.decided.clone())
    }
}

impl Drop for ReleaseGuard {
    fn drop(&mut self) {
        let mut in_flight = self.releases.in_flight.lock();
        match in_flight.get_mut(&self.client_id) {
            Some(count @ 2..) => *count -= 1,
            _ => {
                in_flight.remove(&self.client_id);
                self.releases.decided.notify_waiters();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_connect_waits_for_the_last_release_of_its_own_client() {
        let releases = Releases::default();
        let [first, second] = [(); 2].map(|()| releases.begin(&"a".into()));
        assert!(releases.awaited("b").is_none());
        drop(first);
        let decided = releases.awaited("a").expect("one is left");
        let notified = decided.notified();
        drop(second);
        assert!(notified.now_or_never().is_some());
        assert!(releases.awaited("a").is_none());
    }
}
