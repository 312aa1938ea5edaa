//! Channels to other nodes, with an optional layer, such as TLS, between TCP and HTTP/2.

use std::error::Error;
use std::time::Duration;

use crate::address_book::AddressBook;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use raftmq_store::Dialer;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::transport::Uri;
use tower::{ServiceExt, service_fn};

/// Limit for a whole attempt, including the name lookup. TCP and the layer have shorter limits of their own.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

/// The reason why a node cannot be reached.
pub type DialError = Box<dyn Error + Send + Sync>;

/// The address of another node.
#[derive(Debug)]
pub struct TcpTarget {
    connector: HttpConnector<AddressBook>,
    uri: Uri,
}

impl TcpTarget {
    /// The target at "host:port", with a limit for the TCP handshake.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn new(
        book: &AddressBook,
        address: &str,
        connect_timeout: Duration,
    ) -> Result<TcpTarget, DialError> {
        Ok(TcpTarget {
            connector: connector(book, Some(connect_timeout)),
            uri: format!("http://{address}").parse()?,
        })
    }

    /// Resolves the name and connects.
    ///
    /// # Errors
    /// The same as for a plain channel, so that [`raftmq_store::cause`] understands them.
    pub async fn connect(&self) -> Result<TcpStream, DialError> {
        let connecting = self.connector.clone().oneshot(self.uri.clone());
        Ok(connecting.await?.into_inner())
    }
}

fn connector(book: &AddressBook, connect_timeout: Option<Duration>) -> HttpConnector<AddressBook> {
    let mut connector = HttpConnector::new_with_resolver(book.clone());
    connector.set_nodelay(true);
    connector.set_connect_timeout(connect_timeout);
    connector
}

/// A dialer whose channels get each of their connections from `open`.
pub fn layered_dialer<F, O, S>(book: AddressBook, open: F) -> Dialer
where
    F: Fn(TcpTarget) -> O + Clone + Send + Sync + 'static,
    O: Future<Output = Result<S, DialError>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    Dialer::new(move |endpoint| {
        let connector = connector(&book, endpoint.get_connect_timeout());
        let open = open.clone();
        let service = service_fn(move |uri: Uri| {
            let connector = connector.clone();
            // A channel polls its attempt only while a request waits. The task finishes the handshake in any case.
            let opening = tokio::spawn(open(TcpTarget { connector, uri }));
            async move { Ok::<_, DialError>(TokioIo::new(opening.await??)) }
        });
        endpoint
            .connect_timeout(ATTEMPT_TIMEOUT)
            .connect_with_connector_lazy(service)
    })
}
