//! The kinds of errors of a target. A kind that comes from a server's code is a hint: the runner finds out by trying
//! whether a message is to blame.

use crate::retry::Answer;
use std::{error::Error, time::Duration};

/// An error of a target. Its text names the cause for an operator, and has no secret. It quotes a server only behind
/// its first ": ", because metrics and the read-only token get the part before.
///
/// The runner drops the sink or source and opens a new one, unless the failure [concerns a message](Failure::is_of_message).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The connection, or an error of the server.
    #[error("{0}")]
    Unavailable(String),
    /// There is no connection, so the target has seen no message.
    #[error("{0}")]
    Unreachable(String),
    /// Like [`Failure::Misconfigured`], for a cause that cannot depend on a message, such as a certificate.
    #[error("{0}")]
    Denied(String),
    /// The target asks for patience, as with a rate limit, a lock or a full disk. No message is ever blamed for it.
    #[error("{reason}")]
    Busy {
        /// The pause that the target has asked for; zero: it names none.
        wait: Duration,
        /// The cause.
        reason: String,
    },
    /// A login, a permission, or a missing table or topic. The runner keeps trying, and the doctor asks for an operator.
    #[error("{0}")]
    Misconfigured(String),
    /// The target says that it refuses a message of the batch for its content.
    #[error("{reason}")]
    BadMessage {
        /// The message's index in the batch. Without it, the runner halves the batch until it finds the message.
        index: Option<usize>,
        /// The target's reason, for the dead letter.
        reason: String,
    },
    /// The sink cannot make a row, record or request of a message, so the target has not seen it.
    #[error("{reason}")]
    Unfit {
        /// The message's index in the batch.
        index: usize,
        /// The reason for the dead letter.
        reason: String,
    },
    /// A runner with a higher epoch has opened the target.
    #[error("another node has taken over the connector")]
    Superseded,
}

impl Failure {
    /// [`Failure::Busy`] without a time.
    pub fn busy(reason: String) -> Self {
        let wait = Duration::ZERO;
        Self::Busy { wait, reason }
    }

    /// Whether the sink stays usable, with its position unchanged.
    pub fn is_of_message(&self) -> bool {
        matches!(self, Self::BadMessage { .. } | Self::Unfit { .. })
    }

    /// Its meaning for a message that was sent alone.
    pub fn answer(&self) -> Answer {
        match self {
            Self::Busy { .. } | Self::Unreachable(_) | Self::Denied(_) | Self::Superseded => {
                Answer::Later
            }
            Self::BadMessage { .. } | Self::Unfit { .. } => Answer::Refused,
            Self::Unavailable(_) | Self::Misconfigured(_) => Answer::Failed,
        }
    }

    /// The same failure, if it came before any message was sent.
    #[must_use]
    pub fn before_sending(self) -> Self {
        match self {
            Self::Unavailable(text) => Self::Unreachable(text),
            Self::Misconfigured(text) => Self::Denied(text),
            other => other,
        }
    }

    /// The same kind with another text.
    #[must_use]
    pub fn with_text(mut self, change: impl FnOnce(String) -> String) -> Self {
        if let Self::Unavailable(text)
        | Self::Unreachable(text)
        | Self::Denied(text)
        | Self::Misconfigured(text)
        | Self::Busy { reason: text, .. }
        | Self::BadMessage { reason: text, .. }
        | Self::Unfit { reason: text, .. } = &mut self
        {
            *text = change(std::mem::take(text));
        }
        self
    }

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
