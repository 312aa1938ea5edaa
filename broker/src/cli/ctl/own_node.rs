//! The node that `raftmq ctl` asks if no URL is given: the one that the settings in the environment describe, as in a
//! container. Without settings that is `http://127.0.0.1:6060`.

use super::Environment;
use raftmq_api::client::{Client, ClientError};
use raftmq_config::{HttpConfig, Sources};
use raftmq_tools::health::Question;

const HTTP_PREFIX: &str = "RAFTMQ_HTTP_";

/// A client of that node. It sends the node's own token unless `token` is given.
///
/// # Errors
/// The certificate or the token cannot be used.
pub(super) fn client(
    environment: &Environment,
    token: Option<&str>,
) -> Result<Client, ClientError> {
    let http = settings(environment);
    let own_token = http.bearer_token.as_ref().map(|token| token.expose());
    Question::new(&http).client(token.or(own_token))
}

/// A running node has read its file before somebody made a mistake in it, so the variables alone are the second choice.
fn settings(environment: &Environment) -> HttpConfig {
    let read = |environment: Environment| {
        let sources = Sources {
            environment,
            ..Sources::default()
        };
        raftmq_config::read(&sources).ok().map(|config| config.http)
    };
    let mut of_http = environment.clone();
    of_http.retain(|(name, _)| name.to_string_lossy().starts_with(HTTP_PREFIX));
    read(environment.clone())
        .or_else(|| read(of_http))
        .unwrap_or_default()
}
