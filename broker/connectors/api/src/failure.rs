//! The kinds of errors of a target. The kind decides the runner's reaction.

use std::error::Error;

/// An error of a target. Its text names the cause for an operator, and has no secret.
///
/// After any kind but [`Failure::BadMessage`], the runner drops the sink or source and opens a new one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The connection, an overload or a deadlock. The runner tries again without end.
    #[error("{0}")]
    Unavailable(String),
    /// A login, a permission, or a missing table or topic. The runner keeps trying, and the doctor asks for an operator.
    #[error("{0}")]
    Misconfigured(String),
    /// The target refuses a message of the batch for its content. The sink stays usable, and its position is unchanged.
    #[error("{reason}")]
    BadMessage {
        /// The message's index in the batch. Without it, the runner halves the batch until it finds the message.
        index: Option<usize>,
        /// The target's reason, for the dead letter.
        reason: String,
    },
    /// A runner with a higher epoch has opened the target.
    #[error("another node has taken over the connector")]
    Fenced,
}

impl Failure {
    /// Sorts the error of a connection to `server` by its root cause. A refusal by TLS needs an operator.
    pub fn of_connection(server: &str, error: &(dyn Error + 'static)) -> Self {
        let mut root = error;
        while let Some(cause) = cause_of(root) {
            root = cause;
        }
        match root.is::<rustls::Error>() {
            true => Self::Misconfigured(format!("TLS with {server} failed: {root}")),
            false => Self::Unavailable(format!("the connection to {server} failed: {root}")),
        }
    }
}

fn cause_of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    // `source` of an I/O error skips the error that it wraps.
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => Some(error.get_ref()?),
        None => error.source(),
    }
}
