//! One HTTP/1.1 connection: bounded headers, bounded waiting in every direction, an orderly end.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;

use super::client_address::client_address;
use super::foreign_pages::Port;
use super::head;
use super::locality::Hops;
use super::metered::{self, Metered};
use super::places::Place;
use super::priority::Priority;
use super::rate::UNLIMITED;
use super::stall::Stall;
use crate::{api::Api, config::ApiConfig};

/// How long a client may take to read the response to an unreadable request before the server closes the connection.
const LINGER_TIME: Duration = Duration::from_secs(1);
/// Maximum bytes that the server discards while it lingers.
const LINGER_BYTES_MAX: usize = 1 << 20;

/// The response to a header timeout, for which hyper sends none.
const HEADER_TIMEOUT: &str = concat!(
    "HTTP/1.1 408 Request Timeout\r\n",
    "content-type: application/json; charset=utf-8\r\n",
    "connection: close\r\ncontent-length: 91\r\n\r\n",
    r#"{"code":"request_timeout","message":"The header did not arrive in time; send it at once."}"#,
    "\n"
);

/// The peer address of a request's socket.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientAddress(IpAddr);

impl ClientAddress {
    /// Every connection tags its requests with the address. An untagged request did not come through a socket, and
    /// gets the loopback address.
    pub(crate) fn of(request: &Request, api: &Api) -> IpAddr {
        let marked = request.extensions().get::<Self>();
        let socket = marked.map_or(Ipv4Addr::LOCALHOST.into(), |Self(address)| *address);
        client_address(socket, request.headers(), &api.config().proxy_trusted)
    }
}

/// The server's knowledge of an accepted connection.
pub(crate) struct Accepted {
    pub(super) from: SocketAddr,
    pub(super) hops: Hops,
    pub(super) port: Port,
    pub(super) place: Arc<Place>,
    pub(super) priority: Priority,
}

/// Serves one connection to its end.
pub(crate) async fn run<S>(
    stream: S,
    accepted: Accepted,
    router: Router,
    config: &ApiConfig,
    mut stopped: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Accepted {
        from,
        hops,
        port,
        place,
        priority,
    } = accepted;
    let address = ClientAddress(from.ip());
    let stream = Metered {
        stream: Stall::new(stream, config.write_timeout),
        place: place.clone(),
    };
    let service = hyper::service::service_fn(move |request: hyper::Request<Incoming>| {
        let (mut request, place) = (request.map(Body::new), place.clone());
        place.begin_request();
        request.extensions_mut().insert(address);
        request.extensions_mut().insert(hops);
        request.extensions_mut().insert(port);
        request.extensions_mut().insert(place.clone());
        let is_health_check = UNLIMITED.contains(&request.uri().path());
        let priority = priority.clone();
        let router = router.clone();
        Box::pin(async move {
            if !is_health_check {
                priority.lower().await;
            }
            let response = tower::ServiceExt::oneshot(router, request).await;
            response.map(|response| metered::answer(response, place))
        })
    });
    let mut connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(config.header_timeout)
        .max_header_size(head::BUFFER_BYTES_MAX)
        .max_buf_size(head::BUFFER_BYTES_MAX)
        .max_headers(head::FIELDS_READ_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let stopped = async move { stopped.wait_for(|stopped| *stopped).await.is_ok() };
    let ended = tokio::select! {
        ended = poll_fn(|context| connection.poll_without_shutdown(context)) => ended,
        _ = stopped => {
            Pin::new(&mut connection).graceful_shutdown();
            poll_fn(|context| connection.poll_without_shutdown(context)).await
        }
    };
    let parts = connection.into_parts();
    let begun = !parts.read_buf.is_empty();
    drop(parts.read_buf);
    let closed = close(parts.io.into_inner().stream, ended.as_ref().err(), begun).await;
    let error = ended.err().map(|error| error.to_string());
    if let Some(error) = error.or(closed.err().map(|error| error.to_string())) {
        tracing::debug!(error, "HTTP: connection ended");
    }
}

/// Closes a connection so that its last response arrives. Closing a socket with unread input makes the operating system
/// discard the output.
async fn close<S>(mut stream: S, error: Option<&hyper::Error>, begun: bool) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let Some(error) = error else {
        return stream.shutdown().await;
    };
    if error.is_timeout() && begun {
        stream.write_all(HEADER_TIMEOUT.as_bytes()).await?;
    }
    stream.shutdown().await?;
    if error.is_timeout() || error.is_parse() {
        let _ = tokio::time::timeout(LINGER_TIME, discard(&mut stream)).await;
    }
    Ok(())
}

async fn discard(stream: &mut (impl AsyncRead + Unpin)) {
    let mut buffer = [0; 1_024];
    let mut bytes = 0;
    while let Ok(count @ 1..) = stream.read(&mut buffer).await {
        bytes += count;
        if bytes > LINGER_BYTES_MAX {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_timeout_response_has_the_right_content_length() {
        let (head, body) = HEADER_TIMEOUT.split_once("\r\n\r\n").unwrap();
        assert!(head.ends_with(&format!("content-length: {}", body.len())));
        let body: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(body["code"], "request_timeout");
    }
}
