//! A client of this API, for programs that ask a node as an operator would: HTTP/1.1 with or without TLS,
//! one connection for each request, the bearer token, bounded answers.
//!
//! It uses hyper directly, because reqwest removes the segments `.` and `..` from a path, also when they are encoded. Both
//! are valid topics and names.
//!
//! The client follows no redirects and keeps no state between requests. It sends no request to a server whose
//! certificate fails verification.

mod address;

use std::io;
use std::path::Path;
use std::time::Duration;

pub use address::Address;
use axum::body::{Body, BodyDataStream};
use axum::http::header::{self, HeaderValue};
use axum::http::{HeaderMap, Method, Request};
use bytes::Bytes;
use futures::StreamExt;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use raftmq_tls::{Distrust, Trust};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// How long connecting may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for a whole response. Longer than the server's own request timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(45);
/// The largest answer that is read.
const ANSWER_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The address or the token cannot be used.
    #[error("{0}")]
    Usage(String),
    /// No connection was made: the server does not run, or the address is wrong.
    #[error("{url}: {why}")]
    NotConnected {
        /// The server.
        url: String,
        /// The cause.
        why: String,
    },
    /// The server was reached, but sent no response or an incomplete one.
    #[error("{url}: {why}")]
    Unreachable {
        /// The server.
        url: String,
        /// The cause.
        why: String,
    },
}

/// An HTTP client for one server.
#[derive(Clone, Debug)]
pub struct Client {
    address: Address,
    authorization: Option<HeaderValue>,
    idempotency_key: Option<String>,
    /// Set only for `https`.
    trust: Option<Trust>,
}

/// A complete answer.
#[derive(Debug)]
pub struct Reply {
    /// Status code.
    pub status: u16,
    /// Headers.
    pub headers: HeaderMap,
    /// Body.
    pub body: Vec<u8>,
}

impl Reply {
    /// A header as text.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// A response whose body has not been read yet.
pub struct Incoming {
    url: String,
    status: u16,
    headers: HeaderMap,
    body: BodyDataStream,
}

impl Client {
    /// A client of the server at `url`, such as `http://127.0.0.1:6060` or `https://broker:6060`; see
    /// [`Address::parse`] for short forms. With `https`, `authorities` is a PEM file of trusted CA certificates; the
    /// default is the system's trust store. Does not connect yet.
    ///
    /// # Errors
    /// [`ClientError::Usage`]: a malformed URL, another scheme, a token that is invalid in a header, or a file without
    /// certificates.
    pub fn new(
        url: &str,
        token: Option<&str>,
        authorities: Option<&Path>,
    ) -> Result<Self, ClientError> {
        let client = Self::that_trusts(url, token, |host| Trust::new(host, authorities))?;
        if client.trust.is_none() && authorities.is_some() {
            let why = "is not https://, so there is no certificate to prove";
            return Err(ClientError::Usage(format!("'{url}' {why}")));
        }
        Ok(client)
    }

    /// A client of a server on the same machine. With `https`, the server must present the first certificate of this
    /// PEM file, which need not match the host in `url`.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn beside(url: &str, token: Option<&str>, certificate: &Path) -> Result<Self, ClientError> {
        Self::that_trusts(url, token, |host| Trust::exactly(host, certificate))
    }

    fn that_trusts(
        url: &str,
        token: Option<&str>,
        trust: impl FnOnce(&str) -> Result<Trust, String>,
    ) -> Result<Self, ClientError> {
        let address = Address::parse(url)?;
        let trust = address.encrypted.then(|| trust(&address.host));
        Ok(Self {
            trust: trust.transpose().map_err(ClientError::Usage)?,
            authorization: token.map(bearer).transpose()?,
            idempotency_key: None,
            address,
        })
    }

    /// The server's full URL, without a trailing slash.
    pub fn url(&self) -> &str {
        &self.address.url
    }

    /// The same client, whose requests carry this `Idempotency-Key`, or none.
    #[must_use]
    pub fn with_key(self, idempotency_key: Option<String>) -> Self {
        Self {
            idempotency_key,
            ..self
        }
    }

    /// Whether requests carry a token.
    pub fn has_token(&self) -> bool {
        self.authorization.is_some()
    }

    /// GET of a path.
    ///
    /// # Errors
    /// As [`send`](Self::send).
    pub async fn get(&self, path: &str) -> Result<Reply, ClientError> {
        self.send(Method::GET, path, None).await
    }

    /// Sends a request and waits for the whole response, whatever its status.
    ///
    /// # Errors
    /// No response arrives, or it exceeds 45 s or 256 MiB.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        json: Option<Vec<u8>>,
    ) -> Result<Reply, ClientError> {
        let answer = async {
            let incoming = self.open(method, path, json).await?;
            incoming.collect().await
        };
        let late = || self.unreachable(format!("no answer in {ANSWER_TIMEOUT:?}"));
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, answer).await;
        answer.unwrap_or_else(|_| Err(late()))
    }

    /// Sends a request and returns when the response header has arrived.
    ///
    /// # Errors
    /// No response arrives.
    pub async fn open(
        &self,
        method: Method,
        path: &str,
        json: Option<Vec<u8>>,
    ) -> Result<Incoming, ClientError> {
        let request = self.request(method, path, json)?;
        let stream = self.connect().await?;
        let failed = |error: hyper::Error| self.unreachable(self.without_answer(&error));
        let mut sender = match &self.trust {
            None => handshake(stream).await.map_err(failed)?,
            Some(trust) => {
                let encrypting = tokio::time::timeout(CONNECT_TIMEOUT, trust.encrypt(stream)).await;
                let late = || {
                    let why = format!("no TLS handshake in {CONNECT_TIMEOUT:?}");
                    Err(Distrust::Failed(why))
                };
                let stream = encrypting.unwrap_or_else(|_| late());
                let stream = stream.map_err(|why| self.unreachable(self.distrust(why)))?;
                handshake(stream).await.map_err(failed)?
            }
        };
        let response = sender.send_request(request).await.map_err(failed)?;
        let (head, body) = response.into_parts();
        Ok(Incoming {
            url: self.url().to_owned(),
            status: head.status.as_u16(),
            headers: head.headers,
            body: Body::new(body).into_data_stream(),
        })
    }

    async fn connect(&self) -> Result<TcpStream, ClientError> {
        let Address { host, port, .. } = &self.address;
        let connecting = async {
            let addresses = tokio::net::lookup_host((host.as_str(), *port)).await;
            let unknown = |error| format!("the name {host} does not resolve: {error}");
            let addresses: Vec<_> = addresses.map_err(unknown)?.collect();
            let refused = |error: io::Error| match error.kind() {
                io::ErrorKind::ConnectionRefused => {
                    format!("connection refused: no program listens on port {port} there")
                }
                _ => error.to_string(),
            };
            raftmq_net::mqtt_client::connect_any(addresses)
                .await
                .map_err(refused)
        };
        let connected = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await;
        let late = |_| Err(format!("no connection in {CONNECT_TIMEOUT:?}"));
        let url = self.url().to_owned();
        connected
            .unwrap_or_else(late)
            .map_err(|why| ClientError::NotConnected { url, why })
    }

    /// Explains a failed request to the person who typed the address.
    fn without_answer(&self, error: &hyper::Error) -> String {
        match (error.is_parse(), self.url().strip_prefix("http://")) {
            (false, _) => format!(
                "the connection ended without an answer ({error}). Either the node has stopped, and the request may have taken effect, or this is not the port of the HTTP API"
            ),
            (true, None) => format!("this port does not speak HTTP ({error})"),
            (true, Some(rest)) => format!(
                "this port does not speak plain HTTP ({error}). Is it the port of the HTTP API? If it speaks TLS, use https://{rest}"
            ),
        }
    }

    fn distrust(&self, why: Distrust) -> String {
        match why {
            Distrust::NoTls => {
                let plain = self.url().replacen("https://", "http://", 1);
                format!("this port does not speak TLS: use {plain}")
            }
            Distrust::Failed(why) => why,
        }
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        json: Option<Vec<u8>>,
    ) -> Result<Request<Body>, ClientError> {
        let Address {
            host, port, prefix, ..
        } = &self.address;
        let host = match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{prefix}{path}"))
            .header(header::HOST, host)
            .header(header::CONNECTION, "close");
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        if let Some(key) = &self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        if json.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        request
            .body(Body::from(json.unwrap_or_default()))
            .map_err(|error| ClientError::Usage(format!("'{path}': {error}")))
    }

    fn unreachable(&self, why: String) -> ClientError {
        ClientError::Unreachable {
            url: self.url().to_owned(),
            why,
        }
    }
}

/// The token as a header value. Trims whitespace, which files and variables often add and a header cannot carry.
fn bearer(token: &str) -> Result<HeaderValue, ClientError> {
    let value = HeaderValue::try_from(format!("Bearer {}", token.trim()));
    value.map_err(|_| ClientError::Usage("the token has characters that no header can hold".into()))
}

async fn handshake<S>(stream: S) -> hyper::Result<http1::SendRequest<Body>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the response is complete or dropped.
    tokio::spawn(connection);
    Ok(sender)
}

impl Incoming {
    /// Status code.
    pub fn status(&self) -> u16 {
        self.status
    }

    /// The next bytes of the body; `None`: it is complete.
    ///
    /// # Errors
    /// The connection broke.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let broken = |error: axum::Error| ClientError::Unreachable {
            url: self.url.clone(),
            why: format!("the answer broke off: {error}"),
        };
        self.body.next().await.transpose().map_err(broken)
    }

    /// Reads the rest of the body.
    ///
    /// # Errors
    /// The connection broke, or the body has more than 256 MiB.
    pub async fn collect(mut self) -> Result<Reply, ClientError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if body.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(ClientError::Unreachable {
                    url: self.url,
                    why: "the answer is too large".to_owned(),
                });
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Reply {
            status: self.status,
            headers: self.headers,
            body,
        })
    }
}

#[cfg(test)]
mod tests;
