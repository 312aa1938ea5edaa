//! The bearer token (RFC 6750 §2.1), which everything but `/live`, `/ready` and the files of the
//! dashboard needs when one is set.

use std::hint::black_box;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::http::header;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::access::{self, Access};
use super::code::Code;
use super::connection::ClientAddress;
use super::error::ApiError;
use super::rate::{UNLIMITED, Verdict};
use crate::api::Api;
use crate::dashboard;

/// Paths for load balancers, which hold no token.
const OPEN: [&str; 2] = UNLIMITED;

/// Refuses a request without the right token, before its parameters or body are checked.
pub(crate) async fn check(State(api): State<Api>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let open = OPEN.contains(&path) || dashboard::is_part(path);
    let config = api.config();
    let Some(token) = config.http_bearer_token.as_deref().filter(|_| !open) else {
        return access::serve(Access::Full, request, next).await;
    };
    let given = request.headers().get(header::AUTHORIZATION);
    let given = given.map(|value| value.as_bytes().to_vec());
    let from = ClientAddress::of(&request, &api);
    let is_full = grants(token, given.as_deref());
    let read_only = config.http_read_only_token.as_deref();
    let is_read_only = read_only.is_some_and(|token| grants(token, given.as_deref()));
    let granted = match is_full {
        true => Access::Full,
        false => Access::ReadOnly,
    };
    let verdict = api
        .rate_limits()
        .judge(from, Instant::now(), || is_full || is_read_only);
    match verdict {
        Ok(Verdict::Granted) => access::serve(granted, request, next).await,
        Ok(Verdict::Wrong) => unauthorized(given.as_deref()).into_response(),
        Ok(Verdict::WrongForTheLastTime) => {
            tracing::warn!(%from, "HTTP: too many requests without the right token from this address; it is not heard for a while");
            unauthorized(given.as_deref()).into_response()
        }
        Err(refusal) => refusal.into_response(),
    }
}

/// The messages use the setting's name in the node's configuration.
fn unauthorized(given: Option<&[u8]>) -> ApiError {
    let message = match given {
        None => {
            "A token is needed: send the header 'Authorization: Bearer TOKEN' with the value of http.bearer_token."
        }
        Some(given) if !has_scheme(given) => {
            "The header has another form than 'Authorization: Bearer TOKEN'."
        }
        Some(_) => {
            "The token was refused: it is not the value of http.bearer_token or http.read_only_token on this node."
        }
    };
    ApiError::new(Code::Unauthorized, message)
}

fn has_scheme(given: &[u8]) -> bool {
    let scheme = given.split_at_checked(SCHEME.len());
    scheme.is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case(SCHEME))
}

const SCHEME: &[u8] = b"Bearer ";

/// Checks `Bearer <token>`. The scheme is case-insensitive (RFC 9110 §11.1); the token must match exactly.
fn grants(token: &str, given: Option<&[u8]>) -> bool {
    let parts = given.and_then(|value| value.split_at_checked(SCHEME.len()));
    parts.is_some_and(|(scheme, given)| {
        scheme.eq_ignore_ascii_case(SCHEME) && same(given, token.as_bytes())
    })
}

/// Compares in a time that depends on the length of `given` only, so that a token cannot be found
/// out byte by byte.
fn same(given: &[u8], token: &[u8]) -> bool {
    let mut difference = given.len() ^ token.len();
    for (i, byte) in given.iter().enumerate() {
        let other = token.get(i % token.len().max(1)).copied().unwrap_or(0);
        difference |= usize::from(black_box(byte ^ other));
    }
    black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_whether_the_token_is_missing_or_wrong() {
        let cases: [(Option<&[u8]>, &str); 3] = [
            (None, "A token is needed"),
            (Some(b"Bearer wrong"), "The token was refused"),
            (Some(b"Basic x"), "another form"),
        ];
        for (given, expected) in cases {
            let told = format!("{:?}", unauthorized(given));
            assert!(told.contains(expected), "{told}");
        }
    }

    #[test]
    fn only_the_exact_token_grants_access() {
        let cases: [(Option<&[u8]>, bool); 10] = [
            (None, false),
            (Some(b"Bearer secret"), true),
            (Some(b"bearer secret"), true),
            (Some(b"Bearer SECRET"), false),
            (Some(b"Bearer secret "), false),
            (Some(b"Bearer  secret"), false),
            (Some(b"Bearer secretsecret"), false),
            (Some(b"Bearer secre"), false),
            (Some(b"Bearer "), false),
            (Some(b"Basic secret"), false),
        ];
        for (given, expected) in cases {
            assert_eq!(grants("secret", given), expected, "{given:?}");
        }
    }
}
