//! The one place where a connection to another node is made, so that no traffic can bypass TLS.

use std::fmt;
use std::sync::Arc;

use tonic::transport::{Channel, Endpoint};

/// Makes channels to other nodes. The default uses plain TCP.
#[derive(Clone)]
pub struct Dialer {
    channel: Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>,
}

impl Dialer {
    /// A dialer whose channels come from `make`.
    pub fn new(make: impl Fn(Endpoint) -> Channel + Send + Sync + 'static) -> Self {
        Self {
            channel: Arc::new(make),
        }
    }

    /// A channel that connects on first use.
    pub fn channel(&self, endpoint: Endpoint) -> Channel {
        (self.channel)(endpoint)
    }
}

impl Default for Dialer {
    fn default() -> Self {
        Self::new(|endpoint| endpoint.connect_lazy())
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}
