//! The limits of the read-only token: it changes nothing, and it reads nothing that may be a secret.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::code::Code;
use super::error::ApiError;
use super::reply;

/// The rights that a token grants, or that an endpoint needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    ReadOnly,
    Full,
}

tokio::task_local! {
    static GRANTED: Access;
}

/// Serves a request with the rights of its token.
pub(super) async fn serve(granted: Access, request: Request, next: Next) -> Response {
    let response = GRANTED.scope(granted, next.run(request)).await;
    match granted {
        Access::ReadOnly => reply::marked_read_only(response),
        Access::Full => response,
    }
}

/// A task that serves no request has the lower rights, so that a mistake reveals nothing.
fn granted() -> Access {
    let granted = GRANTED.try_with(|granted| *granted);
    granted.unwrap_or(Access::ReadOnly)
}

/// Refuses a request without the rights that its endpoint needs, before its parameters or body are checked.
pub(crate) async fn require(
    State(needed): State<Access>,
    request: Request,
    next: Next,
) -> Response {
    if needed == Access::Full && granted() != Access::Full {
        let message = "This token is read-only. The request needs the value of http.bearer_token.";
        return ApiError::new(Code::Forbidden, message).into_response();
    }
    next.run(request).await
}

/// A plugin's text or JSON, as the current request may see it. Some services put their secret into the path of a web
/// hook, so the read-only token sees only the hosts of URLs.
pub(crate) fn visible(text: &str) -> String {
    match granted() {
        Access::Full => text.to_owned(),
        Access::ReadOnly => without_url_paths(text),
    }
}

fn without_url_paths(mut text: &str) -> String {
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
