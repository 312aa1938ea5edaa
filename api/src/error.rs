//! The one shape of every error: `{"code": "<stable_snake_case>", "message": "<what to do>"}`.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use raftmq_api_types::{Code, ErrorBody};
use raftmq_mqtt::consent::UnreadLoss;

use crate::node::NodeError;
use crate::reply;

/// An error with its status. Clients may rely on `code`; `message` is for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) code: Code,
    pub(crate) message: String,
    unread_lost: Option<u64>,
}

impl ApiError {
    /// An error with the status of its code.
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            status: code.status(),
            code,
            message: message.into(),
            unread_lost: None,
        }
    }

    /// 500 (Internal Server Error): a fault of this node.
    pub(crate) fn internal(message: impl Into<String>) -> Self {
        Self::new(Code::InternalError, message)
    }

    /// An error that came from elsewhere, known by its status alone.
    pub(crate) fn foreign(status: StatusCode) -> Self {
        let code = match status.is_server_error() {
            true => Code::InternalError,
            false => Code::Refused,
        };
        Self {
            status,
            code,
            message: status.to_string(),
            unread_lost: None,
        }
    }

    pub(crate) fn unknown_client(client_id: &str) -> Self {
        let message = format!(
            "There is no client '{client_id}': it is not connected, and no node keeps a session for it."
        );
        Self::new(Code::UnknownClient, message)
    }

    pub(crate) fn unknown_node(id: u64) -> Self {
        let message = format!("The cluster has no node {id}.");
        Self::new(Code::UnknownNode, message)
    }
}

impl From<UnreadLoss> for ApiError {
    fn from(loss: UnreadLoss) -> Self {
        Self {
            unread_lost: Some(loss.messages),
            ..Self::new(Code::LosesUnread, format!("Nothing was changed: {loss}."))
        }
    }
}

impl From<NodeError> for ApiError {
    fn from(error: NodeError) -> Self {
        let message = match &error {
            NodeError::UnknownClient => "The client has no session any more.".to_owned(),
            NodeError::UnknownPlugin => {
                "The node has no plugin with this name. GET /api/v1/plugins lists them.".to_owned()
            }
            NodeError::ClientOffline => {
                r#"The client is offline. To change its session anyway, add "offline": true to the request."#.to_owned()
            }
            other => other.to_string(),
        };
        match error {
            NodeError::Unreachable { .. }
            | NodeError::Late(..)
            | NodeError::NotJoined(_)
            | NodeError::Incompatible(_) => Self::new(Code::NodeUnreachable, message),
            NodeError::NotServing(_) => Self::new(Code::NotReady, message),
            NodeError::UnknownClient => Self::new(Code::UnknownClient, message),
            NodeError::UnknownPlugin => Self::new(Code::UnknownPlugin, message),
            NodeError::ClientOffline => Self::new(Code::ClientOffline, message),
            NodeError::Refused(_) => Self::new(Code::Refused, message),
            NodeError::TooLarge(_) => Self::new(Code::MessageTooLarge, message),
            NodeError::TableFull(_) => Self::new(Code::TableFull, message),
            NodeError::QueuesFull(_) => Self::new(Code::QueuesFull, message),
            NodeError::LosesUnread(loss) => loss.into(),
            NodeError::NotKept(_) => Self::new(Code::NotKept, message),
            NodeError::Failed(_) => Self::internal(message),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if self.status == StatusCode::INTERNAL_SERVER_ERROR {
            tracing::error!(
                code = self.code.name(),
                message = self.message,
                "HTTP request failed"
            );
        }
        let body = ErrorBody {
            code: self.code.name(),
            message: &self.message,
            unread_lost: self.unread_lost,
        };
        let mut response = reply::json(&body);
        *response.status_mut() = self.status;
        if self.status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(header::RETRY_AFTER, 1.into());
        }
        if self.status == StatusCode::UNAUTHORIZED {
            let bearer = header::HeaderValue::from_static("Bearer");
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, bearer);
        }
        response
    }
}
