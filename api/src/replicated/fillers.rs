//! The publishers whose messages make up a backlog.

/// The receiver for which messages wait.
#[derive(Debug, Clone, Copy)]
pub enum Backlogged<'a> {
    /// A persistent session, by its client identifier.
    Session(&'a str),
    /// The slowest reader of the stream with this name.
    Stream(&'a str),
    /// The connector with this name.
    Connector(&'a str),
}

/// The publisher of a message by HTTP whose request names none.
pub(crate) const DEFAULT_PUBLISHER: &str = "system";

/// A publisher with a large part of a backlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filler {
    /// Its client identifier.
    pub client_id: String,
    /// `None`: neither the messages nor a session tell.
    pub username: Option<String>,
    /// Its part of the bytes in a sample.
    pub percent: u64,
}
