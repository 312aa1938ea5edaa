//! The traits that a target implements.

use crate::{Definition, Direction, Failure, Incoming, Message, Secret};
use futures::future::BoxFuture;
use std::collections::BTreeMap;

/// One kind of server. The runner may drop any future of these traits, and then drops the sink or source, too.
pub trait Target: Send + Sync {
    /// The schemes of its URLs. The first is its name.
    fn schemes(&self) -> &'static [&'static str];

    /// Its settings and secrets. `None`: the target lacks this direction.
    fn settings(&self, direction: Direction) -> Option<&'static [Setting]>;

    /// Checks a definition without I/O. The caller has refused unknown settings and secrets.
    ///
    /// # Errors
    /// The mistake, and its remedy.
    fn check(&self, definition: &Definition) -> Result<(), String>;

    /// The rows, records or requests that a sink would write for a message, without I/O.
    ///
    /// # Errors
    /// The reason why the message would become a dead letter.
    fn preview(
        &self,
        definition: &Definition,
        message: &Message<'_>,
    ) -> Result<Vec<serde_json::Value>, String>;

    /// Tests connection, login, permissions and mapping. Leaves no data behind, and disturbs no running connector.
    /// Returns remarks for the operator, such as a table that the connector will create.
    fn probe<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>>;

    /// Connects an outbound connector. A target that stores positions first fences all lower epochs.
    fn open_sink<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Opened, Failure>>;

    /// Connects an inbound connector.
    fn open_source<'a>(
        &'a self,
        _setup: &'a Setup,
    ) -> BoxFuture<'a, Result<Box<dyn Source>, Failure>> {
        let refusal = format!(
            "{} cannot send messages to the broker",
            self.schemes().join(", ")
        );
        Box::pin(async { Err(Failure::Misconfigured(refusal)) })
    }
}

/// A setting or secret of a target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its name. One that ends with `.` stands for all names that begin so.
    pub name: &'static str,
    /// Whether it belongs into [`Definition::secrets`].
    pub is_secret: bool,
    /// One line with its effect and its default.
    pub help: &'static str,
}

/// All that a target needs for a connection.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The connector.
    pub definition: Definition,
    /// The values of [`Definition::secrets`].
    pub secrets: BTreeMap<String, Secret>,
    /// Identifies the cluster and the connector for its whole life. It has only ASCII letters, digits and `-`.
    pub id: String,
    /// Rises with each takeover. The same runner may open a target many times with one epoch.
    pub epoch: u64,
    /// The runner's time limit for one call. A target passes it to its server, so that a frozen node holds no lock.
    pub timeout: std::time::Duration,
}

impl Setup {
    /// The text of a secret.
    pub fn secret(&self, name: &str) -> Option<&str> {
        self.secrets.get(name).map(Secret::expose)
    }

    /// Replaces each secret in a text of the server, which may quote the request.
    pub fn hide_secrets(&self, text: &str) -> String {
        let secrets = self.secrets.values().map(Secret::expose);
        secrets
            .filter(|secret| !secret.is_empty())
            .fold(text.to_owned(), |text, secret| {
                text.replace(secret, "(hidden)")
            })
    }
}

/// How far a connector has come. A sink stores and returns it, and does not interpret it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Rises with each rewind.
    pub generation: u64,
    /// The sequence number of the next message.
    pub next: u64,
    /// The sequence number of the next dead letter to send again.
    pub next_dead_letter: u64,
}

/// A connected sink.
pub struct Opened {
    /// The sink.
    pub sink: Box<dyn Sink>,
    /// The position of the last batch that the target has stored. `None`: the target has none, or stores none.
    pub position: Option<Position>,
}

/// Messages in the order of their stream.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// Empty if the batch only moves the position.
    pub messages: &'a [Message<'a>],
    /// The position behind these messages.
    pub position: Position,
}

/// The connection of an outbound connector.
pub trait Sink: Send {
    /// Returns when the target has stored the whole batch durably. A target that stores positions stores messages and
    /// position in one transaction, and only if its position is still the one that this sink has last read or written.
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>>;
}

/// The connection of an inbound connector. The runner calls `read` and `commit` in turn.
pub trait Source: Send {
    /// The next messages, in order, at most `messages_max` and a few MiB. Returns none after about a second without any.
    fn read(&mut self, messages_max: usize) -> BoxFuture<'_, Result<Vec<Incoming>, Failure>>;

    /// Tells the target that the broker has stored all messages that `read` has returned.
    fn commit(&mut self) -> BoxFuture<'_, Result<(), Failure>>;

    /// The number of messages that wait in the target, if it is known without a request.
    fn waiting(&self) -> Option<u64> {
        None
    }
}
