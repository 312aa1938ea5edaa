//! The types of settings that are more than a number, a flag or a word.

use std::fmt;

/// A number of bytes. Written as `"64KiB"`, `"1MiB"`, `"1GiB"` or a bare integer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteCount(pub usize);

impl ByteCount {
    /// The number of bytes.
    pub const fn get(self) -> usize {
        self.0
    }
}

impl fmt::Display for ByteCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, unit) = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")]
            .into_iter()
            .find(|(size, _)| self.0 >= *size && self.0.is_multiple_of(*size))
            .map_or((self.0, "B"), |(size, unit)| (self.0 / size, unit));
        write!(f, "{number}{unit}")
    }
}

/// A value that must stay out of logs: neither `Debug` nor any message shows it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    pub(super) fn new(value: String) -> Self {
        Self(value)
    }

    /// The secret itself, for the one place that compares it.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(hidden)")
    }
}

/// A member of the static list of the cluster. Written as `1@host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The node id, 1..=65535.
    pub id: u64,
    /// `host:port` at which the other nodes reach its RPC port. The host may be a name, which is
    /// resolved when it is needed and again after each failure, never here.
    pub address: String,
}

impl Peer {
    /// The host and the port of the address; the host of an IPv6 address has no brackets.
    pub fn host_and_port(&self) -> Option<(&str, u16)> {
        let (host, port) = self.address.rsplit_once(':')?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?,
            None => host,
        };
        Some((host, port.parse().ok()?))
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, self.address)
    }
}

/// Whether a load balancer may pass on the client's address in a PROXY protocol header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyProtocol {
    /// The address of a client is the address of its socket.
    Off,
    /// A connection from a trusted source must begin with a version 1 header, which gives the client's address.
    V1,
    /// A connection from a trusted source must begin with a version 2 header.
    V2,
    /// A connection from a trusted source may begin with a header of either version.
    Any,
}

/// Paths of URLs. Written as one string, or as a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UrlPaths(pub Vec<String>);

impl UrlPaths {
    /// The paths that MQTT clients use by default.
    pub fn usual() -> Self {
        Self(["/mqtt", "/mqtt/", "/", "/ws"].map(str::to_owned).into())
    }
}

/// Origins of web pages (RFC 6454 §6.2), as browsers write them: `https://grafana.example.org`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WebOrigins(pub Vec<String>);

/// Name of the listener at `mqtt.addr`.
pub const MQTT_LISTENER: &str = "mqtt";

/// The protocol below MQTT on a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransportKind {
    /// TCP.
    Tcp,
    /// TLS over TCP.
    Tls,
    /// WebSocket over TCP.
    WebSocket,
    /// WebSocket over TLS.
    SecureWebSocket,
    /// A Unix socket of this machine.
    Unix,
    /// A bidirectional stream of QUIC.
    Quic,
}

impl TransportKind {
    /// The name of the transport in the configuration.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::WebSocket => "ws",
            Self::SecureWebSocket => "wss",
            Self::Unix => "unix",
            Self::Quic => "quic",
        }
    }

    /// Whether the transport uses TLS, and so needs a certificate.
    pub const fn has_tls(self) -> bool {
        match self {
            Self::Tls | Self::SecureWebSocket | Self::Quic => true,
            Self::Tcp | Self::WebSocket | Self::Unix => false,
        }
    }

    /// The kind of socket that a listener opens for it.
    pub const fn socket(self) -> SocketKind {
        match self {
            Self::Tcp | Self::Tls | Self::WebSocket | Self::SecureWebSocket => SocketKind::Tcp,
            Self::Unix => SocketKind::Unix,
            Self::Quic => SocketKind::Udp,
        }
    }
}

/// The socket below a transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SocketKind {
    /// A TCP port.
    Tcp,
    /// A UDP port.
    Udp,
    /// A path in the file system.
    Unix,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificates {
    /// The node does not request a certificate.
    Off,
    /// The node requests a certificate, admits clients without one, and refuses an invalid one.
    Optional,
    /// The node refuses clients without a valid certificate.
    Required,
}

/// The certificate field that identifies a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// No field is used.
    Off,
    /// The common name of the subject.
    CommonName,
    /// The first subject alternative name.
    AlternativeName,
    /// The whole subject (RFC 4514).
    Subject,
}

/// The CONNECT field that the name in a client's certificate supplies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateUse {
    /// The user name.
    UserName,
    /// The client identifier.
    ClientId,
    /// Both.
    Both,
}

impl CertificateUse {
    /// Whether the certificate supplies the user name.
    pub const fn names_user(self) -> bool {
        matches!(self, Self::UserName | Self::Both)
    }

    /// Whether the certificate supplies the client identifier.
    pub const fn names_client(self) -> bool {
        matches!(self, Self::ClientId | Self::Both)
    }
}

/// Selects another broker's meaning of files and responses where RaftMQ's differs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compatibility {
    /// Files and responses have the meaning that this project documents.
    #[default]
    Off,
    /// Files and responses have the meaning that they have in RMQTT.
    Rmqtt,
}

/// The QoS 1 or 2 message that a full queue drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueDrop {
    /// The message that arrives.
    Newest,
    /// The message that has waited longest.
    Oldest,
}

/// Whether acknowledgements wait for the replicated queue of a persistent session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// They wait until a majority of the nodes has the record on disk.
    Disk,
    /// They do not wait.
    Memory,
}

/// A node's treatment of its clients while it is cut off from the majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionPolicy {
    /// The node accepts no CONNECT and no SUBSCRIBE, and acknowledges no QoS 1 or 2 PUBLISH. After the grace period it
    /// disconnects its clients, so that they reconnect to the majority through the load balancer.
    Pause,
}

/// The form of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One readable line per event.
    Text,
    /// One JSON object per line.
    Json,
}

/// The log filter: comma-separated levels, each global or for one target (`info`, `info,raftmq=debug`). Validated when
/// the configuration is read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFilter(pub(super) String);

impl LogFilter {
    /// The directives as written.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
