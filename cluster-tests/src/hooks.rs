//! A server for web hooks and HTTP connectors. It records the requests, and the test controls its responses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU16, Ordering::SeqCst};
use std::time::Duration;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::AbortHandle;
use tokio_rustls::TlsAcceptor;

use crate::wait::eventually;

/// The status that stands for no answer at all.
const SILENT: u16 = 0;

/// The server. It stops when dropped.
pub struct HookServer {
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    status: AtomicU16,
    /// A body with one of these texts gets 422.
    rejected: Mutex<Vec<String>>,
    rule: Mutex<Option<Rule>>,
    log: Mutex<Vec<HookRequest>>,
}

type Rule = Box<dyn Fn(&HookRequest) -> HookReply + Send>;

/// The reaction to one request.
#[derive(Clone, Copy, Debug)]
pub enum HookReply {
    /// An answer with this status.
    Status(u16),
    /// The same, with these seconds in `Retry-After`.
    RetryAfter(u16, u32),
    /// 200 with this body.
    Text(&'static str),
    /// 200 after this time.
    Late(Duration),
    /// The end of the connection.
    Close,
}

/// A request that the server has read.
#[derive(Clone, Debug)]
pub struct HookRequest {
    /// The request line and the headers.
    pub head: String,
    /// The body.
    pub body: String,
    /// The status of the answer; 0: none.
    pub status: u16,
}

impl HookRequest {
    /// The value of a header.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        Some(headers.find(|(key, _)| key.eq_ignore_ascii_case(name))?.1)
    }

    /// The events of the body, which is one JSON object, an array of them, or one on each line.
    ///
    /// # Panics
    /// When the body is not JSON.
    #[must_use]
    pub fn events(&self) -> Vec<Value> {
        let values = serde_json::Deserializer::from_str(&self.body).into_iter();
        let events = values.flat_map(|value| match value.expect("a body in JSON") {
            Value::Array(events) => events,
            event => vec![event],
        });
        events.collect()
    }
}

impl Drop for HookServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl HookServer {
    /// Listens at this address and answers 200.
    ///
    /// # Panics
    /// When the port cannot be bound.
    pub async fn start(address: SocketAddr) -> Self {
        Self::listen(address, None).await
    }

    /// As [`HookServer::start`], over TLS, with this certificate and its key, both in PEM.
    ///
    /// # Panics
    /// When the certificate or the key is invalid.
    pub async fn start_encrypted(address: SocketAddr, certificate: &str, key: &str) -> Self {
        let certificate = CertificateDer::from_pem_slice(certificate.as_bytes());
        let certificate = certificate.expect("a certificate");
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("a key");
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key)
            .expect("a key of the certificate");
        Self::listen(address, Some(TlsAcceptor::from(Arc::new(config)))).await
    }

    async fn listen(address: SocketAddr, tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind(address).await.expect("our own port");
        let shared = Arc::new(Shared {
            status: AtomicU16::new(200),
            rejected: Mutex::default(),
            rule: Mutex::default(),
            log: Mutex::default(),
        });
        let serving = shared.clone();
        let task = tokio::spawn(async move {
            // Connections end with the server.
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (serving, tls) = (serving.clone(), tls.clone());
                connections.spawn(async move {
                    match tls {
                        None => serve(stream, serving).await,
                        Some(tls) => serve(tls.accept(stream).await.ok()?, serving).await,
                    }
                });
            }
        });
        Self {
            shared,
            task: task.abort_handle(),
        }
    }

    /// Responds with this status from now on. Events are recorded only with status 200.
    pub fn answer(&self, status: u16) {
        self.shared.status.store(status, SeqCst);
    }

    /// Reads requests and answers none from now on.
    pub fn be_silent(&self) {
        self.answer(SILENT);
    }

    /// From now on, answers 422 instead of 200 to a body that contains one of these texts.
    ///
    /// # Panics
    /// When the server has panicked, or when a text could be part of a random identifier in a body.
    pub fn reject(&self, texts: &[&str]) {
        let is_of_uuid = |it: char| it.is_ascii_hexdigit() || it == '-';
        for text in texts {
            assert!(!text.chars().all(is_of_uuid), "{text} can occur in a UUID");
        }
        let texts = texts.iter().map(|text| (*text).to_owned());
        *self.shared.rejected.lock().expect("no panic") = texts.collect();
    }

    /// From now on, lets the rule alone decide on each request.
    ///
    /// # Panics
    /// When the server has panicked.
    pub fn reply_by(&self, rule: impl Fn(&HookRequest) -> HookReply + Send + 'static) {
        *self.shared.rule.lock().expect("no panic") = Some(Box::new(rule));
    }

    /// The number of requests that have been read.
    ///
    /// # Panics
    /// When the server has panicked.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.shared.log.lock().expect("no panic").len()
    }

    /// The requests that have been read, in order.
    ///
    /// # Panics
    /// When the server has panicked.
    #[must_use]
    pub fn log(&self) -> Vec<HookRequest> {
        self.shared.log.lock().expect("no panic").clone()
    }

    /// Like [`HookServer::log`], and forgets the requests.
    ///
    /// # Panics
    /// When the server has panicked.
    #[must_use]
    pub fn take_log(&self) -> Vec<HookRequest> {
        std::mem::take(&mut *self.shared.log.lock().expect("no panic"))
    }

    /// The accepted events, with batches flattened.
    ///
    /// # Panics
    /// When the server has panicked.
    #[must_use]
    pub fn taken(&self) -> Vec<Value> {
        let log = self.shared.log.lock().expect("no panic");
        let taken = log.iter().filter(|request| request.status == 200);
        taken.flat_map(HookRequest::events).collect()
    }

    /// Waits until the accepted events satisfy `are_all`, and returns them.
    ///
    /// # Panics
    /// On timeout.
    pub async fn taken_when(
        &self,
        what: &str,
        deadline: Duration,
        are_all: impl Fn(&[Value]) -> bool,
    ) -> Vec<Value> {
        eventually(what, deadline, async || {
            let taken = self.taken();
            match are_all(&taken) {
                true => Ok(taken),
                false => Err(format!("{} events: {taken:?}", taken.len())),
            }
        })
        .await
    }
}

async fn serve<S>(mut stream: S, shared: Arc<Shared>) -> Option<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut received = Vec::new();
    loop {
        let mut request = loop {
            if let Some(request) = whole_request(&received) {
                break request;
            }
            if stream.read_buf(&mut received).await.ok()? == 0 {
                return None;
            }
        };
        received.clear();
        let is_in_body = |text: &String| request.body.contains(text);
        let is_rejected = shared.rejected.lock().ok()?.iter().any(is_in_body);
        let reply = shared.rule.lock().ok()?.as_ref().map(|rule| rule(&request));
        let (status, header) = match (reply, shared.status.load(SeqCst)) {
            (None, 200) if is_rejected => (422, String::new()),
            (None, status) | (Some(HookReply::Status(status)), _) => (status, String::new()),
            (Some(HookReply::RetryAfter(status, seconds)), _) => {
                (status, format!("retry-after: {seconds}\r\n"))
            }
            (Some(HookReply::Late(_) | HookReply::Text(_)), _) => (200, String::new()),
            (Some(HookReply::Close), _) => (SILENT, String::new()),
        };
        // Some real servers quote the request in an error, secrets included.
        let quoted = match reply {
            Some(HookReply::Text(text)) => text,
            _ if status == 200 => "",
            _ => &request.head,
        };
        let length = quoted.len();
        let answer = format!(
            "HTTP/1.1 {status} Status\r\n{header}location: /moved\r\ncontent-length: {length}\r\n\r\n{quoted}"
        );
        request.status = status;
        shared.log.lock().ok()?.push(request);
        match reply {
            Some(HookReply::Close) => return None,
            Some(HookReply::Late(time)) => tokio::time::sleep(time).await,
            _ if status == SILENT => std::future::pending().await,
            _ => {}
        }
        stream.write_all(answer.as_bytes()).await.ok()?;
    }
}

/// A request that has arrived in full.
fn whole_request(received: &[u8]) -> Option<HookRequest> {
    let end = received.windows(4).position(|four| four == b"\r\n\r\n")?;
    let mut request = HookRequest {
        head: String::from_utf8_lossy(&received[..end]).into_owned(),
        body: String::new(),
        status: SILENT,
    };
    let length = request.header("content-length").unwrap_or("0");
    let body = received[end + 4..].get(..length.parse().ok()?)?;
    request.body = String::from_utf8_lossy(body).into_owned();
    Some(request)
}
