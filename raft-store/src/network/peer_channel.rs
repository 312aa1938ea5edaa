//! A channel that can give up a connection which has not broken.
//!
//! A name is resolved only for a new connection. While a name lags behind a changed address, it can lead to another
//! node. That node refuses every request but keeps the connection open, so the name would never be resolved again.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};

use crate::dialer::Dialer;

/// Limits the lookups and handshakes for a peer that keeps refusing.
const BETWEEN_REDIALS: Duration = Duration::from_secs(1);

/// The channel to one address.
#[derive(Debug)]
pub struct PeerChannel {
    dialer: Dialer,
    endpoint: Endpoint,
    /// The channel, and when it was made.
    current: Mutex<(Channel, Instant)>,
}

impl PeerChannel {
    /// A channel that connects on first use.
    pub fn new(dialer: Dialer, endpoint: Endpoint) -> Self {
        let current = Mutex::new((dialer.channel(endpoint.clone()), Instant::now()));
        Self {
            dialer,
            endpoint,
            current,
        }
    }

    /// The channel for the next request.
    pub fn current(&self) -> Channel {
        self.current.lock().0.clone()
    }

    /// Gives later requests a new connection, unless the channel is new. Running requests keep the old one.
    pub fn redial(&self) {
        self.redial_at(Instant::now());
    }

    fn redial_at(&self, now: Instant) {
        let mut current = self.current.lock();
        if now >= current.1 + BETWEEN_REDIALS {
            *current = (self.dialer.channel(self.endpoint.clone()), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test]
    async fn repeated_refusals_make_one_channel_a_second() {
        let made = Arc::new(Mutex::new(0_u32));
        let counter = Arc::clone(&made);
        let dialer = Dialer::new(move |endpoint| {
            *counter.lock() += 1;
            endpoint.connect_lazy()
        });
        let channel = PeerChannel::new(dialer, Endpoint::from_static("http://127.0.0.1:1"));
        let start = channel.current.lock().1;
        for (ms, expected) in [(999, 1), (1_000, 2), (1_999, 2), (2_000, 3)] {
            channel.redial_at(start + Duration::from_millis(ms));
            assert_eq!(*made.lock(), expected, "after {ms} ms");
        }
    }
}
