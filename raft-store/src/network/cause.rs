//! Why a request to another node failed, in a few words.

use std::error::Error;

use tonic::Status;

/// The connector's message for a failed DNS lookup.
const LOOKUP_FAILED: &str = "dns error";
/// The result of [`cause`] for a failed DNS lookup.
pub const NAME_UNRESOLVED: &str = "its name does not resolve";

/// The TLS handshake with another node has failed, so that node runs. A dialer returns it inside an I/O error.
#[derive(Debug, thiserror::Error)]
#[error("TLS: {0}")]
pub struct TlsFailure(pub String);

impl TlsFailure {
    /// Whether a request has failed for this reason.
    pub fn has_caused(status: &Status) -> bool {
        std::iter::successors(status.source(), |&error| error.source())
            .filter_map(|error| error.downcast_ref::<std::io::Error>()?.get_ref())
            .any(|cause| cause.is::<Self>())
    }
}

/// The innermost cause of a failed request. tonic wraps it several times, and each layer says less than the one below.
pub fn cause(status: &Status) -> String {
    let mut innermost = status.message().to_owned();
    let mut next = status.source();
    while let Some(error) = next {
        innermost = error.to_string();
        if innermost == LOOKUP_FAILED {
            return NAME_UNRESOLVED.to_owned();
        }
        next = error.source();
    }
    innermost
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1::{HelloRequest, raft_client::RaftClient};
    use tonic::transport::Endpoint;

    use super::*;

    async fn cause_at(address: &str) -> String {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("an address");
        let mut client = RaftClient::new(endpoint.connect_lazy());
        let answer = client.hello(HelloRequest::default()).await;
        cause(&answer.expect_err("nobody is there"))
    }

    #[tokio::test]
    async fn a_closed_port_gives_the_operating_systems_message() {
        let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = free.local_addr().expect("an address").to_string();
        drop(free);
        assert!(cause_at(&address).await.starts_with("Connection refused"));
    }

    /// A label has at most 63 characters (RFC 1035 §2.3.4), so no server is asked for this name.
    #[tokio::test]
    async fn an_unresolvable_name_is_reported_as_such() {
        let address = format!("{}:5363", "n".repeat(64));
        assert_eq!(cause_at(&address).await, NAME_UNRESOLVED);
    }

    #[test]
    fn the_error_message_of_the_other_node_is_kept() {
        let status = Status::failed_precondition("the sender is not up in the table");
        assert_eq!(cause(&status), "the sender is not up in the table");
    }
}
