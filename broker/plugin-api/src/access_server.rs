//! The contract of a server that is asked about each PUBLISH and SUBSCRIBE.
//!
//! The engine keeps the answers, and lets a packet wait for a missing one. A plugin only makes the requests.

use crate::{AccessRequest, Credentials, LoginAttributes, ServerVerdict};
use futures::future::BoxFuture;
use std::time::Duration;

/// The client about which a server is asked.
pub struct AskedClient {
    /// Without the password.
    pub credentials: Credentials,
    /// The listener's mount point and the client's topic prefix.
    pub mount_point: String,
    /// The attributes that came with the login.
    pub attributes: LoginAttributes,
}

/// A valid answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerAnswer {
    /// The decision.
    pub verdict: ServerVerdict,
    /// How long the answer also serves later packets of the connection.
    pub cache_time: Duration,
}

/// The lack of a valid answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// The request stays undecided.
    Strict,
    /// A setting lets the node's rules allow the request.
    Tolerated,
}

/// An access server. It is called on the runtime of a shard and must not block.
pub trait AccessServer: Send + Sync {
    /// Asks about one request. Its topic has no mount point.
    fn ask(
        &self,
        client: &AskedClient,
        request: &AccessRequest<'_>,
    ) -> BoxFuture<'static, Result<ServerAnswer, Outage>>;

    /// The server's name for the operator, without secrets.
    fn name(&self) -> &str;

    /// Whether a PUBLISH that the server denies disconnects the client.
    fn disconnects_publishers(&self) -> bool;

    /// How long a cached permission outlasts its time during an outage.
    fn grace_time(&self) -> Duration;
}
