//! Why an operation on a stream failed.

use raftmq_store::{ProposeError, ReadError, RecordsLost};

/// Why an operation on a stream failed. The texts are for the operator.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    /// The request breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// A stream has this name already.
    #[error("stream {0:?} exists already")]
    Exists(String),
    /// No stream has this name.
    #[error("there is no stream {0:?}")]
    NoStream(String),
    /// The stream has no such durable reader.
    #[error("the stream has no such reader")]
    NoReader,
    /// The number of streams or of readers, the table or the disks are at their limit.
    #[error("{0}")]
    Full(String),
    /// A member could not apply the command.
    #[error("the first stream needs every node up and upgraded, but {0}")]
    NotUpgraded(String),
    /// The cluster did not confirm the operation. It may have taken effect.
    #[error("{0}")]
    Unavailable(String),
}

impl From<ProposeError> for StreamError {
    fn from(error: ProposeError) -> StreamError {
        match error {
            ProposeError::TableFull => StreamError::Full(error.to_string()),
            ProposeError::TooLarge { .. } => StreamError::Invalid(error.to_string()),
            _ => StreamError::Unavailable(error.to_string()),
        }
    }
}

impl From<ReadError> for StreamError {
    fn from(error: ReadError) -> StreamError {
        StreamError::Unavailable(error.to_string())
    }
}

impl From<RecordsLost> for StreamError {
    fn from(_: RecordsLost) -> StreamError {
        let why = "this node is not serving, so it cannot confirm the change of the stream";
        StreamError::Unavailable(why.to_owned())
    }
}
