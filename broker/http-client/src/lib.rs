//! The HTTP client of plugins and connectors. It contacts only the server of a request's URL.
//!
//! Each user builds a client of its own, so none shares connections, limits, headers or trusted CAs with another.

mod budgeted;

use reqwest::{Client, ClientBuilder, Request, Response, header::HeaderMap, redirect::Policy};
use std::{
    error::Error,
    time::{Duration, Instant},
};

/// Below the 5 s after which Node.js and Apache close an idle connection. A request would race with their close.
const IDLE_TIME_MAX: Duration = Duration::from_secs(4);
/// A request that has lost such a race fails within one round trip, which is shorter than this.
const RACE_TIME_MAX: Duration = Duration::from_secs(1);

/// Begins a client that uses no proxy and follows no redirect. Without `tls`, it trusts no HTTPS server.
pub fn builder(headers: HeaderMap, tls: Option<rustls::ClientConfig>) -> ClientBuilder {
    let builder = Client::builder()
        // Firewalls such as that of AWS block requests without one. A configured header replaces it.
        .user_agent(concat!("raftmq/", env!("CARGO_PKG_VERSION")))
        .default_headers(headers)
        .pool_idle_timeout(IDLE_TIME_MAX)
        .redirect(Policy::none())
        .connector_layer(tower::layer::layer_fn(budgeted::Budgeted))
        .no_proxy();
    match tls {
        Some(config) => builder.use_preconfigured_tls(config),
        None => builder.tls_certs_only([]),
    }
}

/// A client for requests that are safe to send twice.
#[derive(Clone)]
pub struct RepeatingClient {
    /// Reuses connections.
    pub pooled: Client,
    /// The other idle connections are older than the one that the server has just closed.
    unpooled: Client,
}

impl RepeatingClient {
    /// # Errors
    /// The client cannot be built.
    pub fn new(builder: impl Fn() -> ClientBuilder) -> Result<Self, String> {
        Ok(Self {
            pooled: build(builder())?,
            unpooled: build(builder().pool_max_idle_per_host(0))?,
        })
    }

    /// Sends the request. If the server closes the connection at once, sends it again on a new connection.
    ///
    /// # Errors
    /// There is no response.
    pub async fn execute(&self, request: Request) -> reqwest::Result<Response> {
        let began = Instant::now();
        let copy = request.try_clone();
        match (self.pooled.execute(request).await, copy) {
            (Err(error), Some(copy)) if !error.is_connect() && began.elapsed() < RACE_TIME_MAX => {
                self.unpooled.execute(copy).await
            }
            (result, _) => result,
        }
    }
}

/// Finishes a client.
///
/// # Errors
/// The client cannot be built.
pub fn build(builder: ClientBuilder) -> Result<Client, String> {
    builder
        .build()
        .map_err(|error| format!("no HTTP client: {error}"))
}

/// The root cause of an error, in words. It leaves out the URL, which may contain secrets.
pub fn cause(error: reqwest::Error) -> String {
    let mut cause: &dyn Error = &error.without_url();
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
