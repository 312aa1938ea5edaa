//! The connections between nodes, plain or with mutual TLS. Raft, links and queries all use them.
//!
//! | module | job |
//! | --- | --- |
//! | `verifier` | decides whether a certificate is that of a node |
//! | `credentials` | this node's files, and their reload |
//! | `address_book` | the last good addresses of the peers' names |
//! | `accept`, `dial` | the two ends of the handshake |
//! | `connection`, `link_stream` | the stream that results, for gRPC or for a link |
//! | `http2` | its windows and pings |
//! | `memory` | both ends in a simulation |

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests run on the real machine")
)]

mod accept;
mod address_book;
mod connection;
mod credentials;
mod dial;
mod http2;
mod layered_dialer;
mod link_stream;
mod memory;
mod verifier;

#[cfg(test)]
mod tests;

use crate::layered_dialer::DialError;
use address_book::AddressBook;
use credentials::Credentials;
use raftmq_config::{Config, Peer};
use raftmq_platform::net::Network;
use raftmq_store::Dialer;
use raftmq_tls::TlsError;
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{self, server::Router};

pub use http2::{
    CONNECTION_WINDOW, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, STREAM_WINDOW, endpoint,
};
pub use link_stream::{LINK_PREFACE, LinkReader, LinkStream, LinkWriter};
pub use verifier::{NODE_NAME, NodeVerifier};

/// Polling interval for the members.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's end of all connections between nodes.
pub struct ClusterPort {
    /// `None`: TLS is off.
    pub tls: Option<Arc<Credentials>>,
    /// Resolves the peers' names.
    pub address_book: AddressBook,
    /// Replaces TCP in a simulation.
    network: Option<Arc<dyn Network>>,
    node_id: u64,
    configured: Vec<Peer>,
}

impl ClusterPort {
    /// Reads and checks the TLS files, if there are any.
    pub fn new(config: &Config) -> Result<ClusterPort, TlsError> {
        Ok(ClusterPort {
            tls: Credentials::open(config)?.map(Arc::new),
            address_book: AddressBook::default(),
            network: None,
            node_id: config.node.id,
            configured: config.cluster.peers.clone(),
        })
    }

    /// The same port on a simulated network, without TLS.
    #[must_use]
    pub fn over(self, network: Arc<dyn Network>) -> ClusterPort {
        ClusterPort {
            tls: None,
            network: Some(network),
            ..self
        }
    }

    /// Whether connections without TLS are refused.
    pub fn requires_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_required)
    }

    /// The source of all channels to other nodes.
    pub fn dialer(&self) -> Dialer {
        match &self.network {
            Some(network) => memory::dialer(network.clone()),
            None => dial::dialer(self.address_book.clone(), self.tls.clone()),
        }
    }

    /// Opens the connection of a link to "host:port".
    ///
    /// # Errors
    /// The same as for a channel, so that [`raftmq_store::cause`] understands them.
    pub async fn dial_link(&self, address: &str) -> Result<LinkStream, DialError> {
        match &self.network {
            Some(network) => memory::link(&**network, address).await,
            None => dial::link(&self.address_book, address, self.tls.as_deref()).await,
        }
    }

    /// Words the error of a link's connection for the operator.
    pub fn explain(&self, error: &io::Error) -> String {
        match &self.tls {
            Some(tls) if credentials::tls_error(error).is_some() => {
                format!("TLS: {}", tls.explain(error))
            }
            _ => error.to_string(),
        }
    }

    /// Serves the other nodes until the future is dropped. `links` gets the connections that are not for gRPC. A
    /// simulated network needs no `listener`.
    pub async fn serve(
        &self,
        router: Router,
        links: impl Fn(LinkStream) + Clone + Send + 'static,
        listener: impl Into<Option<TcpListener>>,
    ) -> Result<(), transport::Error> {
        let (admitted, incoming) = mpsc::channel(accept::HANDSHAKES_MAX);
        let listener = listener.into();
        let accepting = async {
            match (listener, &self.network) {
                (Some(listener), _) => {
                    accept::run(listener, self.tls.clone(), admitted, links).await
                }
                (None, Some(network)) => memory::accept(&**network, admitted, links).await,
                (None, None) => {}
            }
        };
        tokio::select! {
            served = Box::pin(router.serve_with_incoming(ReceiverStream::new(incoming))) => served,
            () = accepting => Ok(()),
        }
    }

    /// Follows changes of the members' addresses until the future is dropped.
    pub async fn follow(&self, members: impl Fn() -> BTreeMap<u64, String>) {
        if self.tls.is_some() && !self.requires_tls() {
            tracing::warn!(
                "the port for other nodes still accepts connections without TLS: remove rpc.tls_required = false once all nodes have certificates"
            );
        }
        loop {
            if self.network.is_none() {
                self.address_book.follow(self.others(members()).values());
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// The other members, or the configured peers while this node is not in a cluster.
    fn others(&self, mut members: BTreeMap<u64, String>) -> BTreeMap<u64, String> {
        if members.is_empty() {
            members.extend(
                self.configured
                    .iter()
                    .map(|peer| (peer.id, peer.address.clone())),
            );
        }
        members.remove(&self.node_id);
        members
    }
}
