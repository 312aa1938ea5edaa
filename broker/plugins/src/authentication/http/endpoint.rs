//! Sends the requests of one kind. Each kind has its own permits, so that checks of topics cannot starve logins.
//!
//! Requests run on the node's main runtime; a shard only awaits the result.

use super::{
    File,
    answer::is_refusal,
    health::{Health, Subject},
    pacer::{Missed, Pacer},
    request::{Asker, Purpose, RequestSettings},
};
use raftmq_http_client::{RepeatingClient, cause};
use raftmq_plugin_api::{Mistake, Outage};
use reqwest::{RequestBuilder, StatusCode, header::HeaderMap};
use std::sync::Arc;
use tokio::{runtime::Handle, sync::oneshot};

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
    pacer: Arc<Pacer>,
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
            pacer: Pacer::new(file.timeout()?, purpose),
        })
    }

    pub async fn send(
        &self,
        request: RequestBuilder,
        subject: Option<&Subject>,
    ) -> Result<Response, Outage> {
        let exchange = fetch(self.asker.client.clone(), request);
        // A gateway's 504 does not show that the server behind it is done.
        let is_answer = |result: &Result<Response, String>| {
            result
                .as_ref()
                .is_ok_and(|response| response.status.is_success() || is_refusal(response.status))
        };
        match self.pacer.run(exchange, is_answer).await {
            Ok(response) => response.map_err(|problem| self.failed(&problem, subject)),
            Err(Missed::Answer) => Err(self.failed("no answer within http_timeout", subject)),
            // Regardless of deny_if_error: otherwise clients could bypass the server by flooding the queue.
            Err(Missed::Turn) => {
                self.health
                    .failed("more clients wait for its answers than it gives", None);
                Err(Outage::Strict)
            }
        }
    }

    /// Records a request without a valid response.
    pub fn failed(&self, problem: &str, subject: Option<&Subject>) -> Outage {
        self.health.failed(problem, subject);
        self.on_error
    }
}

/// Runs `asking` on `runtime` until it ends, or until the caller drops the future. `None`: the node stops.
pub(super) fn on_runtime<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    runtime: &Handle,
    asking: F,
) -> impl Future<Output = Option<T>> + use<T, F> {
    let (mut caller, result) = oneshot::channel();
    runtime.spawn(async move {
        tokio::select! {
            biased;
            () = caller.closed() => {}
            result = asking => drop(caller.send(result)),
        }
    });
    async { result.await.ok() }
}

async fn fetch(client: RepeatingClient, request: RequestBuilder) -> Result<Response, String> {
    let request = request.build().map_err(cause)?;
    let mut response = client.execute(request).await.map_err(cause)?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(cause)? {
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
