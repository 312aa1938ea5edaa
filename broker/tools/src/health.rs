//! `raftmq health`: checks whether the local node is ready. Like a load balancer, it sends `GET /ready`, which needs no
//! token. `raftmq dev` waits for the same check.
//!
//! Over TLS, the node must present the certificate from its configuration. That certificate is issued for the node's
//! public names, and need not cover the loopback address used here.

use raftmq_api::client::{Client, ClientError};
use raftmq_api_types::Code;
use raftmq_config::HttpConfig;
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

/// Timeout of one check. Health checkers retry soon, and docker waits for 3 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Why a node counts as not ready.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// The node reports that it is not ready.
    #[error("not ready: {0}")]
    Refused(String),
    /// The node is current, but takes no new clients.
    #[error("not ready: {0}")]
    Drained(String),
    /// The request failed.
    #[error("not ready: {0}")]
    Unreachable(#[from] ClientError),
    /// The request timed out.
    #[error("not ready: no answer in {ANSWER_WITHIN:?}")]
    Late,
    /// The async runtime could not be started.
    #[error("no runtime: {0}")]
    Runtime(std::io::Error),
}

/// A readiness check: the address of a node's HTTP API and the certificate to expect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    address: SocketAddr,
    /// The node's own certificate; `None` for plain HTTP.
    certificate: Option<PathBuf>,
}

impl Question {
    /// A check of the node with these settings.
    pub fn new(http: &HttpConfig) -> Question {
        let ip = match http.addr.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        let address = SocketAddr::new(ip, http.addr.port());
        Question::at(address, http.tls_certificate.clone())
    }

    /// A check of this address. `certificate` is the node's own, if it uses TLS.
    pub fn at(address: SocketAddr, certificate: Option<PathBuf>) -> Question {
        Question {
            address,
            certificate,
        }
    }

    /// A client of the node, which trusts only the node's own certificate.
    ///
    /// # Errors
    /// The certificate or the token cannot be used.
    pub fn client(&self, token: Option<&str>) -> Result<Client, ClientError> {
        match &self.certificate {
            Some(certificate) => {
                Client::beside(&format!("https://{}", self.address), token, certificate)
            }
            None => Client::new(&format!("http://{}", self.address), token, None),
        }
    }

    /// Runs the check once.
    ///
    /// # Errors
    /// [`NotReady`].
    pub async fn ask(&self) -> Result<(), NotReady> {
        // Read the file each time, because the node picks up a changed certificate within seconds.
        let client = self.client(None)?;
        let asking = client.get("/ready");
        let reply = tokio::time::timeout(ANSWER_WITHIN, asking).await;
        let reply = reply.map_err(|_| NotReady::Late)??;
        match reply.status {
            200 => Ok(()),
            status if is_drained(&reply.body) => {
                Err(NotReady::Drained(reason(status, &reply.body)))
            }
            status => Err(NotReady::Refused(reason(status, &reply.body))),
        }
    }
}

/// The condition under which `raftmq health` succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// The node has all data, so a rolling restart can go on. It may be drained.
    Current,
    /// The node takes new clients.
    AcceptsClients,
}

/// Runs the check once, on a runtime of its own.
///
/// # Errors
/// [`NotReady`].
pub fn run(question: &Question, demand: Demand) -> Result<(), NotReady> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(NotReady::Runtime)?;
    match runtime.block_on(question.ask()) {
        Err(NotReady::Drained(reason)) if demand == Demand::Current => {
            eprintln!("healthy, but takes no new clients: {reason}");
            Ok(())
        }
        answer => answer,
    }
}

fn is_drained(body: &[u8]) -> bool {
    let answer = serde_json::from_slice(body).unwrap_or_default();
    crate::ctl::error_of(&answer).code == Code::Draining.name()
}

/// The error message of the response, or else its status.
fn reason(status: u16, body: &[u8]) -> String {
    let answer = serde_json::from_slice(body).unwrap_or_default();
    let message = Some(crate::ctl::error_of(&answer).message).filter(|it| !it.is_empty());
    message.map_or_else(|| format!("status {status}"), str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    async fn answered_with(answer: &'static str) -> Result<(), NotReady> {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            let _ = stream.read(&mut [0; 1024]).await;
            stream.write_all(answer.as_bytes()).await.expect("written");
        });
        let asked = Question::at(address, None).ask().await;
        server.await.expect("the server");
        asked
    }

    #[tokio::test]
    async fn only_status_200_is_ready_and_other_responses_give_a_reason() {
        let ready = answered_with("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
        assert!(ready.is_ok(), "{ready:?}");
        let body = r#"{"code":"draining","message":"this node is draining"}"#;
        for (answer, why) in [
            (
                format!(
                    "HTTP/1.1 503 No\r\ncontent-length: {}\r\n\r\n{body}",
                    body.len()
                ),
                "this node is draining",
            ),
            (
                "HTTP/1.1 404 No\r\ncontent-length: 0\r\n\r\n".to_owned(),
                "status 404",
            ),
            ("nonsense of some length".to_owned(), "not ready"),
            (String::new(), "not ready"),
        ] {
            let refused = answered_with(answer.leak()).await.expect_err("not ready");
            assert!(refused.to_string().contains(why), "{refused}");
        }
    }

    #[tokio::test]
    async fn a_closed_port_is_not_ready() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address");
        drop(listener);
        let asked = Question::at(address, None).ask().await;
        assert_matches!(asked, Err(NotReady::Unreachable(_)));
    }

    #[test]
    fn a_node_on_a_wildcard_address_is_checked_on_loopback() {
        for (addr, asked) in [
            ("0.0.0.0:6060", "127.0.0.1:6060"),
            ("[::]:7", "[::1]:7"),
            ("10.0.0.9:80", "10.0.0.9:80"),
        ] {
            let http = HttpConfig {
                addr: addr.parse().expect("an address"),
                ..HttpConfig::default()
            };
            let expected = asked.parse().expect("an address");
            assert_eq!(Question::new(&http), Question::at(expected, None));
        }
    }
}
