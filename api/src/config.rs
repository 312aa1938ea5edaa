//! The settings of the HTTP API.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use raftmq_mqtt::budget::{Budget, Part};
use raftmq_net::connection_limit::ConnectionLimit;
use raftmq_platform::descriptors;

/// Limits and the token. The defaults serve a cluster on one local network.
#[derive(Debug, Clone)]
pub struct ApiConfig {
    /// The token that every request below `/api/v1` must carry. Default: none.
    pub http_bearer_token: Option<String>,
    /// A second token, which may only read. It has no effect without the first one. Default: none.
    pub http_read_only_token: Option<String>,
    /// Whether other machines are served while there is no token. Default: false.
    pub allows_without_token: bool,
    /// Whether Docker publishes the port only on the host's loopback address, so that its callers are local. Default: false.
    pub is_published_on_loopback: bool,
    /// Whether the API listens on a loopback address. Default: false.
    pub listens_on_loopback: bool,
    /// Maximum rows in one page of a list, at least 1. Default 10,000.
    pub max_row_limit: u32,
    /// Whether an operator has chosen `max_row_limit`, so that it also limits `_limit`. Default: false.
    pub is_row_limit_set: bool,
    /// How long a node may take to answer. Default 5 s.
    pub peer_timeout: Duration,
    /// Maximum size of a request body. Default 2 MiB.
    pub max_body_bytes: usize,
    /// The largest payload of a message, if that is more than `max_body_bytes`. Default 0.
    pub max_payload_bytes: usize,
    /// Connections served at a time, 1 to 1,000,000. A further one replaces another. Default 1,024.
    pub max_connections: usize,
    /// How long a client may take for the header of a request, and how long a connection may be idle
    /// between two. Default 30 s.
    pub header_timeout: Duration,
    /// How long a TLS handshake may take. Default 10 s.
    pub handshake_timeout: Duration,
    /// How long a write may stall because the client does not read. Default 30 s.
    pub write_timeout: Duration,
    /// Requests per second from one client address (IPv6: one /64), with a burst of twice as many. Further requests get
    /// 429 (Too Many Requests). `/live` and `/ready` are not counted. Default 1,000; 0: no limit.
    pub max_requests_per_second_per_address: u32,
    /// Requests per second from all clients together, with a burst of twice as many. Further requests get 429 (Too Many
    /// Requests). Default 0: no limit.
    pub max_requests_per_second: u32,
    /// Requests with a missing or wrong token per client address and minute, and also the burst size. Above the limit,
    /// every request of that address that needs the token gets 429 (Too Many Requests). Default 60; 0: no limit.
    pub max_wrong_tokens_per_minute: u32,
    /// Networks of the proxies whose `X-Forwarded-For` and PROXY header are trusted. Default: none.
    pub proxy_trusted: Vec<IpNet>,
    /// Origins whose pages may call the API from a browser, as browsers write them. Default: none.
    pub allowed_origins: Vec<String>,
    /// Further host names, with or without a port, under which a browser may use a node without a token. Default: none.
    pub host_names: Vec<String>,
    /// Whether responses use RMQTT's format where it differs from the documented one. Default: false.
    pub rmqtt_answers: bool,
    /// This node's `cluster.name`.
    pub cluster_name: Option<String>,
    /// This node's `mqtt.require_login`.
    pub requires_login: bool,
    /// Whether the first user makes the clients of one of this node's listeners log in.
    pub users_require_login: bool,
    /// How long a client may take to send a body. A whole request may take this plus `peer_timeout`. Default 30 s.
    pub request_timeout: Duration,
    /// How long an `Idempotency-Key` is remembered. Default 1 h.
    pub idempotency_key_lifetime: Duration,
    /// How long requests in flight may take when the server stops. Default 5 s.
    pub drain_timeout: Duration,
    /// Maximum number of concurrent `/tail` listeners on this node. Default 64.
    pub max_listeners: usize,
    /// Heartbeat interval of an idle `/tail` stream. Default 15 s, because many proxies close an idle connection after
    /// 30 or 60 s.
    pub tail_heartbeat: Duration,
    /// The node's memory. Requests and answers count as `Part::Http`.
    pub budget: Budget,
    /// The node's MQTT connections, which have priority for file descriptors.
    pub clients: ConnectionLimit,
    /// The folder that holds a large backup during its import, or a long list. Default: the system's folder for temporary files.
    pub spool_dir: PathBuf,
}

impl ApiConfig {
    /// Whether `peer` may name its client, for rate limits and logs.
    pub(crate) fn trusts_proxy(&self, peer: IpAddr) -> bool {
        let mut trusted = self.proxy_trusted.iter();
        trusted.any(|network| network.contains(&peer.to_canonical()))
    }

    /// The most sockets that the budget of file descriptors leaves to HTTP at present.
    pub(crate) fn sockets_max(&self) -> usize {
        descriptors::http_connections_max(self.clients.open())
    }

    /// A page of messages takes no further one once it has this size. Each list reserves as much while it is read.
    pub(crate) fn message_page_bytes(&self) -> usize {
        (self.budget.of(Part::Http).limit_bytes() / 8).min(16 << 20) as usize
    }

    /// The approximate memory limit for a page of other rows, regardless of the row limit.
    pub fn row_page_bytes(budget: &Budget) -> usize {
        (budget.of(Part::Http).limit_bytes() / 2).min(64 << 20) as usize
    }
}

impl Default for ApiConfig {
    fn default() -> Self {
        Self {
            http_bearer_token: None,
            http_read_only_token: None,
            allows_without_token: false,
            is_published_on_loopback: false,
            listens_on_loopback: false,
            max_row_limit: 10_000,
            is_row_limit_set: false,
            peer_timeout: Duration::from_secs(5),
            max_body_bytes: 2 * 1024 * 1024,
            max_payload_bytes: 0,
            max_connections: 1_024,
            header_timeout: Duration::from_secs(30),
            handshake_timeout: Duration::from_secs(10),
            write_timeout: Duration::from_secs(30),
            max_requests_per_second_per_address: 1_000,
            max_requests_per_second: 0,
            max_wrong_tokens_per_minute: 60,
            proxy_trusted: Vec::new(),
            allowed_origins: Vec::new(),
            host_names: Vec::new(),
            rmqtt_answers: false,
            cluster_name: None,
            requires_login: false,
            users_require_login: false,
            request_timeout: Duration::from_secs(30),
            idempotency_key_lifetime: Duration::from_hours(1),
            drain_timeout: Duration::from_secs(5),
            max_listeners: 64,
            tail_heartbeat: Duration::from_secs(15),
            budget: Budget::default(),
            clients: ConnectionLimit::new(0),
            spool_dir: std::env::temp_dir(),
        }
    }
}
