//! Sends the requests of one kind. Each kind has its own permits, so that checks of topics cannot starve logins.
//!
//! Requests run on the node's main runtime; a shard only awaits the result. `http_timeout` covers the wait for a permit
//! and the whole request. The wait may take half of it.

use super::{
    File,
    health::Health,
    request::{Asker, Purpose, RequestSettings},
};
use raftmq_plugin_api::{Mistake, Outage};
use reqwest::{RequestBuilder, StatusCode, header::HeaderMap};
use std::time::Duration;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout, timeout_at},
};

/// Maximum number of requests in flight. Further clients wait for a permit.
pub(super) const REQUESTS_MAX: usize = 128;
/// A longer response counts as an error.
pub(super) const ANSWER_BYTES_MAX: usize = 64 << 10;

pub(super) struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

pub(super) struct Endpoint {
    pub asker: Asker,
    pub health: Health,
    /// The meaning of a failed request, by `deny_if_error`.
    pub on_error: Outage,
    permits: Semaphore,
    timeout: Duration,
}

impl Endpoint {
    pub fn new(
        file: &File,
        request: &RequestSettings,
        purpose: Purpose,
    ) -> Result<Endpoint, Mistake> {
        Ok(Endpoint {
            asker: Asker::new(file, request, purpose)?,
            health: Health::new(request.server_name(), purpose),
            on_error: if file.deny_if_error {
                Outage::Strict
            } else {
                Outage::Tolerated
            },
            permits: Semaphore::new(REQUESTS_MAX),
            timeout: file.timeout()?,
        })
    }

    pub async fn send(&self, request: RequestBuilder) -> Result<Response, Outage> {
        let deadline = Instant::now() + self.timeout;
        let Ok(Ok(_permit)) = timeout(self.timeout / 2, self.permits.acquire()).await else {
            // Regardless of deny_if_error: otherwise clients could bypass the server by flooding the queue.
            self.health
                .failed("more clients wait for its answers than it gives");
            return Err(Outage::Strict);
        };
        match timeout_at(deadline, fetch(request)).await {
            Ok(response) => response.map_err(|problem| self.failed(&problem)),
            Err(_) => Err(self.failed("no answer within http_timeout")),
        }
    }

    /// Records a request without a valid response.
    pub fn failed(&self, problem: &str) -> Outage {
        self.health.failed(problem);
        self.on_error
    }
}

async fn fetch(request: RequestBuilder) -> Result<Response, String> {
    // The URL may contain secrets.
    let render = |error: reqwest::Error| format!("{:?}", error.without_url());
    let mut response = request.send().await.map_err(render)?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(render)? {
        if body.len() + piece.len() > ANSWER_BYTES_MAX {
            return Err(format!("its answer has more than {ANSWER_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&piece);
    }
    Ok(Response {
        status: response.status(),
        headers: std::mem::take(response.headers_mut()),
        body,
    })
}
