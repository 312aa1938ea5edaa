//! The node that `raftmq ctl` asks if no URL is given: the one that the settings in the environment describe, as in a
//! container, or the installed one. Without settings that is `http://127.0.0.1:6060`.

use super::Environment;
use crate::health::Question;
use raftmq_api::client::{Client, ClientError};
use raftmq_config::{HttpConfig, Problems, Sources, installed};
use std::path::PathBuf;

const HTTP_PREFIX: &str = "RAFTMQ_HTTP_";

/// A client of that node. It sends the node's own token unless `token` is given.
///
/// # Errors
/// The certificate or the token cannot be used.
pub(super) fn client(http: &HttpConfig, token: Option<&str>) -> Result<Client, ClientError> {
    let own_token = http.bearer_token.as_ref().map(|token| token.expose());
    Question::new(http).client(token.or(own_token))
}

/// A running node has read its file before somebody made a mistake in it, so the variables alone are the second choice.
///
/// # Errors
/// The mistakes of a `file` that the command line names.
pub(super) fn settings(
    file: Option<PathBuf>,
    environment: &Environment,
) -> Result<HttpConfig, Problems> {
    let (is_named, environment) = (file.is_some(), environment.clone());
    let (mut sources, _) = installed::completed(Sources {
        file,
        environment,
        ..Sources::default()
    });
    let read = raftmq_config::read(&sources).map(|config| config.http);
    if is_named || read.is_ok() {
        return read;
    }
    sources.file = None;
    (sources.environment).retain(|(name, _)| name.to_string_lossy().starts_with(HTTP_PREFIX));
    Ok(raftmq_config::read(&sources)
        .map(|config| config.http)
        .unwrap_or_default())
}
