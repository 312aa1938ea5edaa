//! The traits that a target implements.

use crate::{
    Bookmarks, Break, Carryover, Definition, Direction, Failure, Incoming, Message, Preview, Room,
    Secret, hiding,
};
use futures::future::BoxFuture;
use std::collections::BTreeMap;

/// One kind of server. The runner may drop any future of these traits, and then drops the sink or source, too.
pub trait Target: Send + Sync {
    /// The schemes of its URLs. The first is its name.
    fn schemes(&self) -> &'static [&'static str];

    /// Its settings and secrets. `None`: the target lacks this direction.
    fn settings(&self, direction: Direction) -> Option<&'static [Setting]>;

    /// The settings that say where it stores a connector's position. See [`Setup::former_settings`].
    fn position_settings(&self) -> &'static [&'static str] {
        &[]
    }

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
    ) -> Result<Vec<Preview>, String>;

    /// Compares two checked definitions, for a target whose mapping has conditions. `None`: the new one writes something
    /// for each message for which the old one does.
    fn skips_more(&self, _old: &Definition, _new: &Definition) -> Option<Skips> {
        None
    }

    /// Tests connection, login, permissions and mapping. Leaves no data behind, and disturbs no running connector.
    /// Returns remarks for the operator, such as a table that the connector will create.
    fn probe<'a>(&'a self, setup: &'a Setup) -> BoxFuture<'a, Result<Vec<String>, Failure>>;

    /// Like [`Target::preview`], but with the values as the server would store them. Leaves no data behind. `None`: only
    /// storing the message would tell. A failure [of the message](Failure::is_of_message) is that of a dead letter.
    fn dry_run<'a>(
        &'a self,
        _setup: &'a Setup,
        _message: Message<'a>,
    ) -> BoxFuture<'a, Result<Option<Vec<Preview>>, Failure>> {
        Box::pin(async { Ok(None) })
    }

    /// Connects an outbound connector. A target that stores positions first supersedes all lower epochs. It also ends or
    /// awaits the open transactions of earlier sinks, so that the position tells whether an unanswered batch was stored.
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

/// Whether a new definition leaves out a message, or a part of it, that the old one writes.
pub type Skips = Box<dyn Fn(&Message<'_>) -> bool + Send + Sync>;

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

/// A setting of every outbound target, which the runner reads.
pub const RETRY_SETTING: Setting = Setting {
    name: "retry_dead_letters",
    is_secret: false,
    help: "true: retry a dead letter even behind newer values; false: never; default: while it replaces no newer value",
};

/// The question that a [rehearsal](Sink::rehearse) answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rehearsal {
    /// Whether the target stores a new message. One that it has already must fail, and one of which nothing would be
    /// written is [`Failure::Unfit`].
    Probe,
    /// Whether the target would take a dead letter now.
    Retry,
    /// The same for a letter that later messages may have overtaken. It is [`Failure::Unfit`] if it would change stored
    /// values, other than those that [`Sink::omit_replaced`] protects.
    LateRetry,
}

/// All that a target needs for a connection.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The connector.
    pub definition: Definition,
    /// Earlier values of the [`Target::position_settings`]. A sink moves the position from there.
    pub former_settings: Vec<BTreeMap<String, String>>,
    /// The values of [`Definition::secrets`].
    pub secrets: BTreeMap<String, Secret>,
    /// Identifies the cluster and the connector. It has only ASCII letters, digits and `-`.
    pub id: String,
    /// Rises with each takeover. The same runner may open a target many times with one epoch.
    pub epoch: u64,
    /// The number below which a sink may have messages already, or the [short bookmark](Source::short_bookmark) of a source.
    pub next: u64,
    /// The last [bookmarks](Source::bookmarks) of a source.
    pub bookmarks: Bookmarks,
    /// The knowledge of the earlier sinks.
    pub carryover: Carryover,
    /// The runner's time limit for one call. A target passes it to its server, so that a frozen node holds no lock.
    pub timeout: std::time::Duration,
    /// A source keeps its reads and buffers within this.
    pub room: Room,
}

impl Setup {
    /// The text of a secret.
    pub fn secret(&self, name: &str) -> Option<&str> {
        self.secrets.get(name).map(Secret::expose)
    }

    /// Replaces each secret in a text of the server, which may quote the request.
    pub fn hide_secrets(&self, text: &str) -> String {
        let given = self.secrets.values().map(|it| it.expose().to_owned());
        let all = given.chain(hiding::secrets_of_url(&self.definition.url));
        hiding::hide(text, &Vec::from_iter(all))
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
    /// Identifies the message before `next`, whose number a copy of the cluster can give to another one. It has 31 bits.
    pub fingerprint: u32,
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

    /// Writes messages of later batches while the runner stores dead letters, and notes them in the [`Carryover`]. It
    /// leaves out the destinations that are missing, and those of `held`, which must wait for the retry of a letter.
    fn write_ahead<'a>(
        &'a mut self,
        _messages: &'a [Message<'a>],
        _held: &'a [Message<'a>],
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Fails if the position in the target is not the one that this sink has last read or written.
    fn check_position(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Whether the target has transactions. It then stores positions, and can [rehearse](Sink::rehearse).
    fn is_transactional(&self) -> bool {
        false
    }

    /// Writes a message in a transaction that is rolled back.
    fn rehearse<'a>(
        &'a mut self,
        _message: Message<'a>,
        _question: Rehearsal,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        let why = "the target has no transactions".to_owned();
        Box::pin(async { Err(Failure::Misconfigured(why)) })
    }

    /// Whether a refusal with this reason says that the target has the message's key already. A retry would repeat the
    /// message once the first copy is deleted. The argument is a text, because stored dead letters have nothing else.
    fn is_duplicate(&self, _reason: &str) -> bool {
        false
    }

    /// Whether a message replaces the values of earlier ones, in a target with transactions.
    fn replaces_values(&self) -> bool {
        false
    }

    /// Finds the values of a dead letter that these later messages have replaced. The next write of the letter leaves out
    /// all that were found. Returns whether none is left.
    fn omit_replaced<'a>(
        &'a mut self,
        _letter: Message<'a>,
        _later: &'a [Message<'a>],
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(async { Ok(false) })
    }

    /// The most memory that writing these messages takes. The default allows for a record of each, and two encoded copies.
    fn memory_for(&self, messages: &[Message<'_>]) -> usize {
        messages
            .iter()
            .map(|it| 3 * it.publication.frame_len() + 512)
            .sum()
    }

    /// Whether its library keeps buffers of the size of the largest request. The runner then opens a new sink after a
    /// message for which it has borrowed memory.
    fn keeps_buffers(&self) -> bool {
        false
    }

    /// The messages of the last stored batch of which a condition has left nothing for the target.
    fn skipped(&self) -> u64 {
        0
    }
}

/// The connection of an inbound connector. The runner calls `commit` and `read` in turn, also without messages.
pub trait Source: Send {
    /// The next messages, in order, at most `messages_max`, and about [`Room::batch_bytes`].
    /// Returns none after about a second without any.
    fn read(&mut self, messages_max: usize) -> BoxFuture<'_, Result<Vec<Incoming>, Failure>>;

    /// Tells the target that the broker has stored all messages that `read` has returned.
    fn commit(&mut self) -> BoxFuture<'_, Result<(), Failure>>;

    /// The number of messages that wait in the target, if it is known without a request.
    fn waiting(&self) -> Option<u64> {
        None
    }

    /// Why a part of the messages does not come at present, while the others do.
    fn obstacle(&self) -> Option<Failure> {
        None
    }

    /// The breaks in the target's history that the source has found since the last call.
    fn take_breaks(&mut self) -> Vec<Break> {
        Vec::new()
    }

    /// The places behind the messages that `read` has returned.
    fn bookmarks(&self) -> Bookmarks {
        Bookmarks::new()
    }

    /// The same as one number above 1, without an identity. The data of releases before 0.5.0 has only this.
    fn short_bookmark(&self) -> Option<u64> {
        None
    }
}
