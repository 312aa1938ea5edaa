//! The connections between nodes, plain or with mutual TLS. Raft, links and queries all use them.
//!
//! | module | job |
//! | --- | --- |
//! | `verifier` | decides whether a certificate is that of a node |
//! | `credentials` | this node's files, and their reload |
//! | `accept`, `dial` | the two ends of the handshake |
//! | `connection` | the stream that results |
//! | `remote_peers` | the warning about plain traffic between machines |

mod accept;
mod connection;
mod credentials;
mod dial;
mod remote_peers;
mod verifier;

#[cfg(test)]
mod tests;

use crate::config::{Config, Peer};
use credentials::Credentials;
use raftmq_api::TlsError;
use raftmq_store::Dialer;
use remote_peers::RemotePeers;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{
    self,
    server::{Router, TcpIncoming},
};

pub use verifier::{NODE_NAME, NodeVerifier};

/// Polling interval for the files and the members.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// Time limit for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// This node's end of all connections between nodes.
pub struct ClusterPort {
    /// `None`: TLS is off.
    pub tls: Option<Arc<Credentials>>,
    /// The members on other machines. Stays empty with TLS.
    pub remote_peers: RemotePeers,
    node_id: u64,
    configured: Vec<Peer>,
}

impl ClusterPort {
    /// Reads and checks the TLS files, if there are any.
    pub fn new(config: &Config) -> Result<ClusterPort, TlsError> {
        Ok(ClusterPort {
            tls: Credentials::open(config)?.map(Arc::new),
            remote_peers: RemotePeers::default(),
            node_id: config.node.id,
            configured: config.cluster.peers.clone(),
        })
    }

    /// Whether connections without TLS are refused.
    pub fn requires_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.is_required)
    }

    /// The source of all channels to other nodes.
    pub fn dialer(&self) -> Dialer {
        self.tls.clone().map_or_else(Dialer::default, dial::dialer)
    }

    /// Serves the other nodes until the future is dropped.
    pub async fn serve(
        &self,
        router: Router,
        listener: TcpListener,
    ) -> Result<(), transport::Error> {
        let Some(tls) = self.tls.clone() else {
            let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
            return Box::pin(router.serve_with_incoming(incoming)).await;
        };
        let (admitted, incoming) = mpsc::channel(accept::HANDSHAKES_MAX);
        tokio::select! {
            served = Box::pin(router.serve_with_incoming(ReceiverStream::new(incoming))) => served,
            () = accept::run(listener, tls, admitted) => Ok(()),
        }
    }

    /// Follows changes of the files and of the members' addresses until the future is dropped.
    pub async fn follow(&self, members: impl Fn() -> BTreeMap<u64, String>) {
        if self.tls.is_some() && !self.requires_tls() {
            tracing::warn!(
                "the port for other nodes still accepts connections without TLS: remove rpc.tls_required = false once all nodes have certificates"
            );
        }
        loop {
            if self.tls.is_none() {
                self.remote_peers.update(self.others(members())).await;
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
            self.reload().await;
        }
    }

    /// Loads the TLS files if they have changed.
    pub async fn reload(&self) {
        if let Some(tls) = self.tls.clone() {
            let _ = tokio::task::spawn_blocking(move || tls.reload()).await;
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
