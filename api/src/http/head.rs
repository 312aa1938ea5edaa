//! Size limits for the request line and header. hyper has such limits too, but responds without a body. So the limits
//! here are lower, and hyper's only bound memory.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use raftmq_api_types::Code;

use crate::error::ApiError;

/// Maximum size of the request target. A topic name of 65,535 bytes does not fit, but such topics exist only in tests.
const TARGET_BYTES_MAX: usize = 60 * 1024;
/// Maximum size of request line and header together.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of header fields.
const FIELDS_MAX: usize = 100;

/// Maximum bytes that hyper buffers for an incomplete head.
pub(crate) const BUFFER_BYTES_MAX: usize = 2 * HEAD_BYTES_MAX;
/// Maximum number of fields that hyper parses.
pub(crate) const FIELDS_READ_MAX: usize = 4 * FIELDS_MAX;

/// Refuses a request that exceeds a limit.
pub(crate) async fn limit(request: Request, next: Next) -> Response {
    match refusal(&request) {
        None => next.run(request).await,
        Some(refusal) => refusal.into_response(),
    }
}

fn refusal(request: &Request) -> Option<ApiError> {
    let target = request.uri().to_string().len();
    if target > TARGET_BYTES_MAX {
        let message = format!("The path with its query has more than {TARGET_BYTES_MAX} bytes.");
        return Some(ApiError::new(Code::TargetTooLong, message));
    }
    let fields = request.headers().iter();
    let bytes: usize = fields
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();
    if request.headers().len() > FIELDS_MAX || target + bytes > HEAD_BYTES_MAX {
        let message =
            format!("The header has more than {FIELDS_MAX} fields or {HEAD_BYTES_MAX} bytes.");
        return Some(ApiError::new(Code::HeaderTooLarge, message));
    }
    None
}
