//! The listeners of a node: their addresses, transports and client limits.
//!
//! | module | concern |
//! | --- | --- |
//! | [`open`] | opens the listening sockets, before the rest of the node exists |
//! | [`ports`] | closes them while the node takes no clients |
//! | `connect_rate` | limits the connections accepted per second |
//! | [`gate`] | decides when a TLS handshake begins |
//! | `client_ids` | checks and replaces client identifiers |
//! | [`client_rate`] | limits the messages and bytes per second of one client |
//! | [`user_rate`] | limits the messages per second of all connections of one user |

mod client_ids;
pub mod client_rate;
mod connect_rate;
pub mod gate;
pub mod open;
pub mod ports;
pub mod user_rate;

use crate::{
    connect_request::ConnectRequest,
    connection_limit::{ConnectionLimit, Ticket},
    connection_memory::{ConnectionMemory, Reservation},
    engine_settings::EngineSettings,
    transport::tls::TlsSource,
};
use client_ids::ClientIdRules;
use client_rate::RateLimits;
use connect_rate::ConnectRate;
use raftmq_config::{
    CertificateName, CertificateUse, Config, ListenerConfig, MQTT_LISTENER, TransportKind,
};
use raftmq_telemetry::log_limit::LogLimit;
use raftmq_tls::TlsError;
use std::{
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

/// Idle time before TCP keep-alive probes a client without an MQTT keep alive, if `mqtt.tcp_keepalive` is unset. It is
/// below the shortest idle timeout of common NATs and load balancers (4 minutes), so the probes also keep their state
/// alive.
const TCP_KEEPALIVE_DEFAULT: Duration = Duration::from_secs(180);

/// One listener; all shards share it.
pub struct Listener {
    /// The configured name, or `mqtt` for the listener at `mqtt.addr`.
    pub name: Arc<str>,
    /// The address or socket path.
    pub address: String,
    /// The protocol below MQTT.
    pub transport: TransportKind,
    /// The settings that apply to the listener's clients.
    pub settings: EngineSettings,
    /// The rate limits of each client.
    pub rate_limits: Option<RateLimits>,
    /// The certificates, if the listener uses TLS.
    pub tls: Option<Arc<TlsSource>>,
    /// The accepted URL paths for WebSocket.
    pub http_paths: Vec<String>,
    /// The origins of the web pages that may connect; empty: all.
    pub allowed_origins: Vec<String>,
    /// The proxies whose `X-Forwarded-For` names the client of a WebSocket.
    pub http_proxy_trusted: Vec<ipnet::IpNet>,
    /// The certificate field that identifies a client.
    pub certificate_name: CertificateName,
    /// The CONNECT field that the name from the certificate supplies.
    pub certificate_use: CertificateUse,
    /// The rules for client identifiers.
    pub client_ids: ClientIdRules,
    /// Whether authentication plugins check the clients.
    pub checks_logins: bool,
    /// See [`ListenerConfig::trusts_clients`].
    pub trusts_clients: bool,
    /// See [`Config::is_mqtt_published_on_loopback`].
    pub is_published_on_loopback: bool,
    /// Rate-limits log lines about connections without a PROXY protocol header.
    pub headerless: LogLimit,
    /// Rate-limits log lines about such headers from untrusted senders.
    pub untrusted_headers: LogLimit,
    /// Rate-limits log lines about refused client certificates.
    pub uncertified: LogLimit,
    /// See `mqtt.tcp_keepalive`.
    tcp_keepalive: Option<Duration>,
    /// Whether the clients are parts of this process. They are not authenticated, and other clients may not use their
    /// identifiers.
    pub is_internal: bool,
    /// Counts and limits the connections of this listener.
    pub admission: ConnectionLimit,
    connect_rate: Option<ConnectRate>,
}

impl Listener {
    /// Creates the listener at `mqtt.addr`.
    ///
    /// # Errors
    /// Never fails, because this listener reads no files.
    fn at_mqtt_addr(config: &Config) -> Result<Listener, TlsError> {
        let own = ListenerConfig {
            addr: Some(config.mqtt.addr),
            ..ListenerConfig::default()
        };
        Ok(Listener {
            is_published_on_loopback: config.is_mqtt_published_on_loopback(),
            ..Listener::new(MQTT_LISTENER, &own, config)?
        })
    }

    fn new(name: &str, own: &ListenerConfig, config: &Config) -> Result<Listener, TlsError> {
        let mqtt = &config.mqtt;
        // QUIC requires ALPN. Clients of MQTT over TLS send various protocol names, or none.
        let alpn: &[&str] = match own.transport {
            TransportKind::Quic => &["mqtt", "mqttv5"],
            TransportKind::Tcp
            | TransportKind::Tls
            | TransportKind::WebSocket
            | TransportKind::SecureWebSocket
            | TransportKind::Unix => &[],
        };
        Ok(Listener {
            name: name.into(),
            address: own.place(),
            transport: own.transport,
            settings: EngineSettings::new(config).limited_by(own),
            rate_limits: RateLimits::new(
                own.max_messages_per_second
                    .unwrap_or(mqtt.max_messages_per_second),
                own.max_bytes_per_second
                    .unwrap_or(mqtt.max_bytes_per_second)
                    .get(),
            ),
            tls: TlsSource::open(name, own, alpn)?.map(Arc::new),
            http_paths: own.http_path.0.clone(),
            allowed_origins: own.allowed_origins.0.clone(),
            http_proxy_trusted: own.http_proxy_trusted.clone(),
            certificate_name: own.certificate_name,
            certificate_use: own.certificate_use,
            client_ids: ClientIdRules::new(own),
            checks_logins: own.check_logins,
            trusts_clients: own.trusts_clients(),
            is_published_on_loopback: false,
            headerless: LogLimit::new(1),
            untrusted_headers: LogLimit::new(1),
            uncertified: LogLimit::new(1),
            tcp_keepalive: own.tcp_keepalive.or(mqtt.tcp_keepalive),
            is_internal: false,
            admission: ConnectionLimit::new(match own.max_connections {
                0 => usize::MAX,
                limit => limit,
            }),
            connect_rate: ConnectRate::new(own.max_connects_per_second),
        })
    }

    /// Creates a listener without a socket, for clients that are parts of this process.
    pub fn internal(name: &str, settings: EngineSettings) -> Listener {
        Listener {
            name: name.into(),
            address: name.to_owned(),
            transport: TransportKind::Unix,
            settings,
            rate_limits: None,
            tls: None,
            http_paths: Vec::new(),
            allowed_origins: Vec::new(),
            http_proxy_trusted: Vec::new(),
            certificate_name: CertificateName::Off,
            certificate_use: CertificateUse::UserName,
            client_ids: ClientIdRules::default(),
            checks_logins: false,
            trusts_clients: true,
            is_published_on_loopback: false,
            headerless: LogLimit::new(1),
            untrusted_headers: LogLimit::new(1),
            uncertified: LogLimit::new(1),
            tcp_keepalive: None,
            is_internal: true,
            admission: ConnectionLimit::new(usize::MAX),
            connect_rate: None,
        }
    }

    /// Reserves one of this listener's connections. `None` if its limit is reached, or the memory is used up.
    pub fn enter(&self, node: Ticket, memory: &ConnectionMemory) -> Option<Tickets> {
        Some(Tickets {
            _node: node,
            _listener: self.admission.enter()?,
            _memory: memory.admit(self.transport)?,
        })
    }

    /// The idle time before TCP keep-alive probes this client. `None` disables the probes.
    pub fn tcp_keepalive(&self, request: &ConnectRequest) -> Option<Duration> {
        match self.tcp_keepalive {
            Some(silence) => (!silence.is_zero()).then_some(silence),
            None => {
                (self.settings.keep_alive_seconds(request) == 0).then_some(TCP_KEEPALIVE_DEFAULT)
            }
        }
    }

    /// Logs a refused client certificate, at most once a minute.
    pub fn log_refused_certificate(&self, address: SocketAddr, reason: &str) {
        if let Some(left_out) = self.uncertified.admit(Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(
                %address,
                listener = &*self.name,
                reason,
                left_out,
                "a client was refused for its certificate"
            );
        }
    }

    /// Reserves a token of the connection rate, and returns how long the connection has to wait.
    pub fn connect_wait(&self) -> Duration {
        let rate = self.connect_rate.as_ref();
        rate.map_or(Duration::ZERO, ConnectRate::take)
    }
}

/// A permit for one connection of a listener. Released on drop.
#[derive(Debug)]
pub struct Tickets {
    _node: Ticket,
    _listener: Ticket,
    _memory: Reservation,
}

/// All listeners of a configuration, the one at `mqtt.addr` first.
///
/// # Errors
/// A [`TlsError`] for each listener whose files are unusable.
pub fn all(config: &Config) -> Result<Vec<Arc<Listener>>, Vec<TlsError>> {
    let own = config.listeners.iter();
    let own = own.map(|(name, own)| Listener::new(name, own, config));
    let (mut all, mut errors) = (Vec::new(), Vec::new());
    for listener in std::iter::once(Listener::at_mqtt_addr(config)).chain(own) {
        match listener {
            Ok(listener) => all.push(Arc::new(listener)),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() {
        Ok(all)
    } else {
        Err(errors)
    }
}
