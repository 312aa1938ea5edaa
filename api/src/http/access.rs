//! The scopes of tokens. A read-only token changes nothing, and reads nothing that may be a secret. An accounts token
//! reaches only users, groups and roles. The login of a user reaches only the messages of streams, and publishing.

use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::TryStreamExt;
use raftmq_api_types::Code;
use raftmq_plugin_api::token_name;

use super::caller::Caller;
use crate::error::ApiError;
use crate::reply;

/// The rights that a token grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    ReadOnly,
    Accounts,
    /// No token, but the login of an MQTT user.
    User,
    Full,
}

/// The tokens that an endpoint admits beside the full ones.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Admitted {
    pub(crate) read_only: bool,
    pub(crate) accounts: bool,
    pub(crate) users: bool,
}

tokio::task_local! {
    static GRANTED: Access;
}

/// Serves a request with the rights of its token. Handlers find the caller among its extensions.
pub(super) async fn serve(caller: Caller, mut request: Request, next: Next) -> Response {
    let granted = caller.access;
    request.extensions_mut().insert(caller);
    let response = GRANTED.scope(granted, next.run(request)).await;
    match granted {
        Access::ReadOnly => reply::with_access(without_tokens(response).await, "read-only"),
        Access::Accounts => reply::with_access(without_tokens(response).await, "accounts"),
        Access::User | Access::Full => response,
    }
}

/// Hides the tokens that clients send as their names. A part of a streamed answer ends with a row or an event, so no
/// token is split. Payloads are in Base64, and stay as they are.
async fn without_tokens(response: Response) -> Response {
    let hide = |part: Bytes| match str::from_utf8(&part).map(token_name::hidden) {
        Ok(std::borrow::Cow::Owned(shown)) => Bytes::from(shown),
        _ => part.clone(),
    };
    if response.body().size_hint().exact().is_none() {
        return response.map(|body| Body::from_stream(body.into_data_stream().map_ok(hide)));
    }
    let (mut head, body) = response.into_parts();
    match to_bytes(body, usize::MAX).await {
        Ok(whole) => {
            // The answer to HEAD has only its length.
            if !whole.is_empty() {
                head.headers.remove(axum::http::header::CONTENT_LENGTH);
            }
            Response::from_parts(head, hide(whole).into())
        }
        Err(error) => ApiError::internal(error.to_string()).into_response(),
    }
}

/// Whether the text has a client's token that the current request may not see.
pub(super) fn has_hidden_token(text: &str) -> bool {
    granted() != Access::Full && token_name::has_token(text)
}

/// Serves a request that has the login of a user among its extensions.
pub(super) async fn serve_user(request: Request, next: Next) -> Response {
    GRANTED.scope(Access::User, next.run(request)).await
}

/// A task that serves no request has the lower rights, so that a mistake reveals nothing.
fn granted() -> Access {
    let granted = GRANTED.try_with(|granted| *granted);
    granted.unwrap_or(Access::ReadOnly)
}

/// Refuses a request without the rights that its endpoint needs, before its parameters or body are checked.
pub(crate) async fn require(
    State(admitted): State<Admitted>,
    request: Request,
    next: Next,
) -> Response {
    let message = match granted() {
        Access::ReadOnly if !admitted.read_only => {
            "This token is read-only. The request needs the value of http.bearer_token, or another full token."
        }
        Access::Accounts if !admitted.accounts => {
            "This token only manages users, groups and roles. The request needs a full token."
        }
        Access::User if !admitted.users => "The request needs a token.",
        _ => return next.run(request).await,
    };
    ApiError::new(Code::Forbidden, message).into_response()
}

/// A plugin's text or JSON, as the current request may see it. Some services put their secret into the path of a web
/// hook, so the read-only token sees only the hosts of URLs.
pub(crate) fn visible(text: &str) -> String {
    match granted() {
        Access::Full => text.to_owned(),
        Access::ReadOnly | Access::Accounts | Access::User => without_url_paths(text),
    }
}

/// A connector's error without the words of its server, which follow the first ": ".
pub(crate) fn own_words(error: &str) -> &str {
    error.split_once(": ").map_or(error, |(own, _)| own)
}

/// A connector's error, as the current request may see it.
pub(crate) fn visible_error(error: &str) -> &str {
    match granted() {
        Access::Full => error,
        Access::ReadOnly | Access::Accounts | Access::User => own_words(error),
    }
}

/// Hides the path of each URL in a text.
pub fn without_url_paths(mut text: &str) -> String {
    let mut shown = String::new();
    while let Some((before, rest)) = text.split_once("://") {
        // A normalized URL contains none of these characters.
        let (url, behind) = rest.split_at(rest.find([' ', '"', '\\']).unwrap_or(rest.len()));
        shown.extend([before, "://"]);
        match url.split_once('/') {
            Some((host, path)) if !path.is_empty() => shown.extend([host, "/(hidden)"]),
            _ => shown.push_str(url),
        }
        text = behind;
    }
    shown + text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_full_token_sees_the_paths_of_urls() {
        for (text, shown) in [
            ("no URL in a/b", "no URL in a/b"),
            ("tls://b:1 and http://c/", "tls://b:1 and http://c/"),
            ("https://a/key fails", "https://a/(hidden) fails"),
            (
                r#"["http://a/key","\"http://b/x://y\""]"#,
                r#"["http://a/(hidden)","\"http://b/(hidden)\""]"#,
            ),
        ] {
            assert_eq!(
                GRANTED.sync_scope(Access::ReadOnly, || visible(text)),
                shown
            );
            assert_eq!(GRANTED.sync_scope(Access::Full, || visible(text)), text);
        }
    }
}
