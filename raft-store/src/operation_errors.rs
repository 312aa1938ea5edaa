//! Why an operation on a stream or a connector failed. The engine and the runner return these, and the HTTP API reads them.

use raftmq_mqtt::consent::UnreadLoss;

use crate::error::{ProposeError, ReadError};
use crate::queue_log::RecordsLost;
use crate::stream_files::StreamReadError;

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
    #[error("this change needs every node up and upgraded, but {0}")]
    NotUpgraded(String),
    /// The change is based on a definition that the stream no longer has.
    #[error("another change of the stream has come first")]
    Overtaken,
    /// The change needs consent.
    #[error(transparent)]
    LosesUnread(#[from] UnreadLoss),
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

/// Why an operation on a connector failed. The texts are for the operator, and have no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConnectorError {
    /// The request breaks a rule.
    #[error("{0}")]
    Invalid(String),
    /// A connector has this name already.
    #[error("connector {0:?} exists already")]
    Exists(String),
    /// No connector has this name.
    #[error("there is no connector {0:?}")]
    NoConnector(String),
    /// The number of connectors or the table is at its limit.
    #[error("{0}")]
    Full(String),
    /// A member could not apply the command.
    #[error("this change needs every node up and upgraded, but {0}")]
    NotUpgraded(String),
    /// The connector's state forbids the operation.
    #[error("{0}")]
    Conflict(String),
    /// The change needs consent.
    #[error(transparent)]
    LosesUnread(#[from] UnreadLoss),
    /// The cluster did not confirm the operation. It may have taken effect.
    #[error("{0}")]
    Unavailable(String),
}

impl From<StreamError> for ConnectorError {
    fn from(error: StreamError) -> ConnectorError {
        match error {
            StreamError::Invalid(why) => ConnectorError::Invalid(why),
            StreamError::Full(why) => ConnectorError::Full(why),
            StreamError::LosesUnread(loss) => loss.into(),
            _ => ConnectorError::Unavailable(error.to_string()),
        }
    }
}

impl From<ProposeError> for ConnectorError {
    fn from(error: ProposeError) -> ConnectorError {
        StreamError::from(error).into()
    }
}

impl From<ReadError> for ConnectorError {
    fn from(error: ReadError) -> ConnectorError {
        ConnectorError::Unavailable(error.to_string())
    }
}

impl From<StreamReadError> for ConnectorError {
    fn from(error: StreamReadError) -> ConnectorError {
        ConnectorError::Unavailable(error.to_string())
    }
}
