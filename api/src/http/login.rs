//! Admits a user of the broker to the messages of streams and to publishing, by its MQTT user name and password (RFC 7617).

use std::net::IpAddr;
use std::time::Instant;

use axum::extract::Request;
use axum::http::header;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::Code;
use raftmq_plugin_api::LoginError;

use super::caller::is_token_needed;
use super::{access, locality};
use crate::api::Api;
use crate::error::ApiError;

/// The only paths that take a login: below a stream, and for commands. Everywhere else, the header is a wrong token.
const STREAM_PATHS: [&str; 2] = ["messages", "follow"];
const COMMAND_PATHS: [&str; 2] = ["/api/v1/mqtt/publish", "/api/v1/mqtt/request"];
const SCHEME: &[u8] = b"Basic ";

/// The encoded credentials, if the request has some and may use them.
pub(super) fn offered(request: &Request, api: &Api) -> Option<Vec<u8>> {
    let value = request.headers().get(header::AUTHORIZATION)?.as_bytes();
    let (scheme, encoded) = value.split_at_checked(SCHEME.len())?;
    if !scheme.eq_ignore_ascii_case(SCHEME) {
        return None;
    }
    let path = request.uri().path();
    let is_offered = if request.method().is_safe() {
        let (_name, below) = path.strip_prefix("/api/v1/streams/")?.split_once('/')?;
        STREAM_PATHS.contains(&below)
    } else {
        COMMAND_PATHS.contains(&path) && !is_for_a_proxy(request, encoded, api)
    };
    is_offered.then(|| encoded.to_vec())
}

/// Whether the sender needs no credentials, and has some that name no user. A proxy before an open API passes those on.
fn is_for_a_proxy(request: &Request, encoded: &[u8], api: &Api) -> bool {
    let config = api.config();
    let is_open = !is_token_needed(api)
        && (config.allows_without_token || locality::is_local_request(request, &config));
    is_open
        && decoded(encoded)
            .is_none_or(|(name, _)| api.replicated().accounts().login(&name).is_none())
}

/// Serves a request with the rights of its user. Handlers find the login among its extensions. A wrong password counts
/// like a wrong token.
pub(super) async fn serve(
    api: Api,
    encoded: Vec<u8>,
    from: IpAddr,
    mut request: Request,
    next: Next,
) -> Response {
    if let Err(refusal) = api.rate_limits().judge(from, Instant::now(), || true) {
        return refusal.into_response();
    }
    let login = match decoded(&encoded) {
        Some((user, password)) => {
            api.replicated()
                .streams()
                .log_in(user, password, from)
                .await
        }
        None => Err(LoginError::Wrong(
            "the header is not the base64 of USER:PASSWORD".to_owned(),
        )),
    };
    let is_guess = matches!(login, Err(LoginError::Wrong(_)));
    // Concurrent guesses may have reached the limit meanwhile. Then the answer must not tell a right one.
    if let Err(refusal) = api.rate_limits().judge(from, Instant::now(), || !is_guess) {
        return refusal.into_response();
    }
    match login {
        Ok(login) => {
            request.extensions_mut().insert(login);
            access::serve_user(request, next).await
        }
        Err(refusal) => ApiError::from(refusal).into_response(),
    }
}

fn decoded(encoded: &[u8]) -> Option<(String, Vec<u8>)> {
    let pair = BASE64_STANDARD.decode(encoded).ok()?;
    let (user, password) = pair.split_at(pair.iter().position(|byte| *byte == b':')?);
    let user = std::str::from_utf8(user).ok()?;
    (!user.is_empty() && !user.contains('\0')).then(|| (user.to_owned(), password[1..].to_vec()))
}

impl From<LoginError> for ApiError {
    fn from(refusal: LoginError) -> ApiError {
        match refusal {
            LoginError::Wrong(why) => {
                ApiError::new(Code::Unauthorized, format!("The login was refused: {why}."))
            }
            LoginError::Denied(why) => {
                ApiError::new(Code::Forbidden, format!("The user is refused: {why}."))
            }
            LoginError::Undecided(why) => ApiError::new(
                Code::NotReady,
                format!("This node cannot check the login: {why}."),
            ),
        }
    }
}
