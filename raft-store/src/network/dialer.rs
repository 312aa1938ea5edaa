//! The one place where a connection to another node is made, so that no traffic can bypass TLS.

use std::sync::Arc;
use std::{fmt, io};

use futures::future::{BoxFuture, FutureExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint};

/// The reading half of a connection without HTTP/2.
pub type RawReader = Box<dyn AsyncRead + Send + Sync + Unpin>;
/// The writing half, which any thread may use.
pub type RawWriter = Box<dyn AsyncWrite + Send + Sync + Unpin>;

type RawDial = BoxFuture<'static, io::Result<(RawReader, RawWriter)>>;

/// Makes connections to other nodes. The default makes channels over plain TCP.
#[derive(Clone)]
pub struct Dialer {
    channel: Arc<dyn Fn(Endpoint) -> Channel + Send + Sync>,
    raw: Arc<dyn Fn(String) -> RawDial + Send + Sync>,
}

impl Dialer {
    /// A dialer whose channels come from `make`. Without [`Dialer::with_raw`], log entries use them, too.
    pub fn new(make: impl Fn(Endpoint) -> Channel + Send + Sync + 'static) -> Self {
        Self {
            channel: Arc::new(make),
            raw: Arc::new(|_| async { Err(io::ErrorKind::Unsupported.into()) }.boxed()),
        }
    }

    /// Lets log entries use connections that `dial` opens to "host:port", within a time limit of its own. The other end
    /// must pass them to [`Store::serve_entries`](crate::Store::serve_entries).
    #[must_use]
    pub fn with_raw<Dial>(self, dial: impl Fn(String) -> Dial + Send + Sync + 'static) -> Self
    where
        Dial: Future<Output = io::Result<(RawReader, RawWriter)>> + Send + 'static,
    {
        Self {
            raw: Arc::new(move |address| dial(address).boxed()),
            ..self
        }
    }

    /// A channel that connects on first use, and resolves the name for each attempt.
    pub fn channel(&self, endpoint: Endpoint) -> Channel {
        (self.channel)(endpoint)
    }

    pub(super) fn raw(&self, address: String) -> RawDial {
        (self.raw)(address)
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
