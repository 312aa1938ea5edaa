//! Through these traits, a handler publishes a command with a user's rights, and waits for the device's reply.

use bytes::Bytes;
use futures::future::BoxFuture;
use raftmq_plugin_api::LoginError;

use crate::node::{AdminPublication, KeyUse, NodeError, PublishProperties};

/// A user of the broker as a publisher.
pub trait UserCommands: Send + Sync {
    /// The client identifier under which it publishes.
    fn client_id(&self) -> &str;

    /// Like [`Node::publish`](crate::Node::publish), under the user's present rights.
    fn publish(&self, publication: AdminPublication) -> BoxFuture<'_, Result<KeyUse, UserRefusal>>;

    /// The topic that the user means by `name`, if it may subscribe to that and receive it now.
    fn reply_topic<'f>(&'f self, name: &'f str) -> BoxFuture<'f, Result<String, LoginError>>;
}

/// Why the message of a user is not published.
#[derive(Debug)]
pub enum UserRefusal {
    /// The login has ended, or does not allow it.
    Login(LoginError),
    /// The user has reached `messages_per_second` of its role.
    Throttled,
    /// As for a token.
    Node(NodeError),
}

/// A message on the reply topic.
#[derive(Clone, Debug, Default)]
pub struct Reply {
    /// Its payload.
    pub payload: Bytes,
    /// Its properties of MQTT 5.
    pub properties: PublishProperties,
}

/// Why a request cannot wait.
#[derive(Debug)]
pub enum WaitError {
    /// Another request without correlation data waits on the topic.
    Busy,
    /// The node cannot subscribe now, for this reason.
    Unavailable(String),
}

/// One request's wait. Dropping it ends the wait, too.
pub trait ReplyWait: Send {
    /// The first reply. `None`: the node no longer listens. Call it once.
    fn reply(&mut self) -> BoxFuture<'_, Option<Reply>>;

    /// Completes when a request on any node can wait on the topic again.
    fn end(self: Box<Self>) -> BoxFuture<'static, ()>;
}
