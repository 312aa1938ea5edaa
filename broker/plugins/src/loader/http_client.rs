//! The HTTP and HTTPS client of plugins. It contacts only the configured servers and keeps secrets out of messages.

use raftmq_plugin_api::Mistake;
use raftmq_tls::{ServerNames, Setting, client_config};
use reqwest::{
    ClientBuilder, StatusCode, Url,
    header::{HeaderMap, HeaderName, HeaderValue},
    redirect::Policy,
};
use serde_json::Value;
use std::{collections::BTreeMap, path::Path};

/// Maximum number of redirects per request.
const REDIRECTIONS_MAX: usize = 5;

/// The TLS configuration that verifies HTTPS servers.
#[derive(Clone)]
pub(crate) struct Trust(Option<rustls::ClientConfig>);

impl Trust {
    /// Trusts the CAs in `authorities`, or else the system's. Reads nothing if no URL uses HTTPS. `owner` names the
    /// plugin in the log.
    ///
    /// # Errors
    /// The authorities cannot be read, or there are none.
    pub fn of<'u>(
        owner: &str,
        urls: impl IntoIterator<Item = &'u Url>,
        authorities: Option<&Path>,
    ) -> Result<Trust, Mistake> {
        let is_wanted = urls.into_iter().any(|url| url.scheme() == "https");
        let name = "tls_ca";
        match is_wanted {
            false => Ok(Trust(None)),
            true => client_config(Setting { owner, name }, authorities, ServerNames::Checked)
                .map(|config| Trust(Some(config)))
                .map_err(|problem| Mistake::new(name, problem)),
        }
    }
}

/// Begins a client that sends `headers` with every request.
pub(crate) fn builder(headers: HeaderMap, trust: &Trust) -> ClientBuilder {
    raftmq_http_client::builder(headers, trust.0.clone()).redirect(within_the_server())
}

/// Follows only 307 and 308 redirects to the same origin. Headers and bodies contain secrets that must not reach
/// another server, and other redirects would turn a POST into a GET.
fn within_the_server() -> Policy {
    Policy::custom(|attempt| {
        let repeats = matches!(
            attempt.status(),
            StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
        );
        let before = attempt.previous();
        let stays = before
            .last()
            .is_some_and(|from| from.origin() == attempt.url().origin());
        match repeats && stays && before.len() <= REDIRECTIONS_MAX {
            true => attempt.follow(),
            false => attempt.stop(),
        }
    })
}

/// Reads the URL of a server.
///
/// # Errors
/// The text is not an HTTP or HTTPS URL. The message does not quote it, because it may contain a password.
pub(crate) fn server_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("this is not a URL: {error}"))?;
    match url.scheme() {
        "http" | "https" => Ok(url),
        _ => Err("a URL that begins with neither http:// nor https://".into()),
    }
}

/// A URL without credentials and query, which may be secret. `None`: the text is not a URL.
pub(crate) fn shown_url(text: &str) -> Option<String> {
    let mut url = Url::parse(text).ok()?;
    let _ = url.set_username("");
    let _ = url.set_password(None);
    url.set_query(None);
    Some(url.into())
}

/// Scheme, host and port of a server, for logs and findings: a path can be a secret, too. A file keeps its path.
pub(crate) fn server_name(url: &str) -> String {
    match server_url(url) {
        Ok(url) => url.origin().ascii_serialization(),
        Err(_) => shown_url(url).unwrap_or_default(),
    }
}

/// The headers for display, with their values hidden.
pub(crate) fn without_values(headers: &BTreeMap<String, String>) -> Value {
    headers.keys().map(|name| (name, "hidden")).collect()
}

/// Reads headers; their values are hidden from logs.
///
/// # Errors
/// The name or the value of a header is invalid.
pub(crate) fn read_headers(settings: &BTreeMap<String, String>) -> Result<HeaderMap, Mistake> {
    let mut headers = HeaderMap::new();
    for (name, value) in settings {
        let wrong = |what: &str| Mistake::new(name, what);
        let header = HeaderName::from_bytes(name.as_bytes())
            .map_err(|_| wrong("this is not the name of a header"))?;
        let mut value = HeaderValue::from_str(value)
            .map_err(|_| wrong("its value cannot stand in a header"))?;
        value.set_sensitive(true);
        headers.insert(header, value);
    }
    Ok(headers)
}
