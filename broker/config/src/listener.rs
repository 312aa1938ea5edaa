//! Listeners in addition to `mqtt.addr`. Each is a table `[listener.<name>]` and can be set in every configuration
//! layer. Client limits that a listener does not set come from the group `mqtt`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use super::load::Layers;
use super::origin::Problem;
use super::queue_length::QueueLength;
use super::settings::{MAX_PACKET_SIZE, Range};
use super::suggest::hint;
use super::types::{
    ByteCount, CertificateName, CertificateUse, ClientCertificates, Durability, ProxyProtocol,
    QueueDrop, TlsVersion, TransportKind, UrlPaths, WebOrigins,
};
use super::value::{Input, Value};

/// The name of the group in every layer.
pub(super) const GROUP: &str = "listener";
/// Maximum number of listeners.
const LISTENERS_MAX: usize = 32;
/// Maximum length of a listener's name.
const NAME_BYTES_MAX: usize = 32;

/// One setting of a listener.
pub(super) struct ListenerSetting {
    pub name: &'static str,
    doc: &'static str,
    pub range: Option<Range>,
    pub slot: for<'a> fn(&'a mut ListenerConfig) -> &'a mut dyn Value,
}

impl ListenerSetting {
    /// The description, as one paragraph of Markdown.
    pub fn doc(&self) -> &'static str {
        self.doc.trim()
    }
}

macro_rules! listener_settings {
    ($(
        $(#[doc = $doc:literal])+
        $field:ident: $type:ty = $default:expr $(, $low:expr => $high:expr)?;
    )+) => {
        /// One listener, checked.
        #[derive(Clone, Debug, PartialEq)]
        pub struct ListenerConfig {$(
            $(#[doc = $doc])+
            pub $field: $type,
        )+}

        impl Default for ListenerConfig {
            fn default() -> Self {
                Self { $($field: $default,)+ }
            }
        }

        /// Every setting of a listener, in the order of the reference.
        pub(super) static LISTENER_SETTINGS: &[ListenerSetting] = &[$(
            ListenerSetting {
                name: stringify!($field),
                doc: concat!($($doc),+),
                range: listener_settings!(@range $($low => $high)?),
                slot: |listener| &mut listener.$field,
            },
        )+];
    };
    (@range) => { None };
    (@range $low:expr => $high:expr) => { Some(($low, $high)) };
}

const GIB: u64 = 1 << 30;
const SECOND: u64 = 1_000;

listener_settings! {
    /// Protocol below MQTT: TCP, TLS, WebSocket (`ws`), WebSocket over TLS (`wss`), a Unix socket, or QUIC.
    transport: TransportKind = TransportKind::Tcp;
    /// Address and port. Required for every transport except `unix`. For `quic` it is a UDP port.
    addr: Option<SocketAddr> = None;
    /// Path of the Unix socket, for `unix` only. The permissions of its directory and the umask decide who may open
    /// it.
    socket: Option<PathBuf> = None;
    /// URL path for `ws` and `wss`, or a list of paths. Requests for other paths get 404 (Not Found). `/*` stands
    /// for every path.
    http_path: UrlPaths = UrlPaths::usual(), 1 => 256;
    /// Origins of the web pages that may connect to a `ws` or `wss` listener, such as `https://app.example.org`. Other
    /// pages get 403 (Forbidden). Clients that send no `Origin` are accepted. An empty list accepts every page.
    allowed_origins: WebOrigins = WebOrigins::default();
    /// Networks of the HTTP proxies in front of a `ws` or `wss` listener that are trusted to name the client's address in
    /// `X-Forwarded-For`. Name only proxies that set this header or append to it.
    http_proxy_trusted: Vec<ipnet::IpNet> = Vec::new();
    /// PEM file with the certificate, followed by its intermediate certificates, for `tls`, `wss` and `quic`. New
    /// connections use a changed file within seconds.
    tls_certificate: Option<PathBuf> = None;
    /// PEM file with the private key of the certificate, not encrypted.
    tls_key: Option<PathBuf> = None;
    /// PEM file with a second certificate, such as `fullchain.pem` of Let's Encrypt. Clients that ask for one of its names
    /// (SNI) get it instead of `tls_certificate`.
    sni_certificate: Option<PathBuf> = None;
    /// PEM file with the private key of `sni_certificate`, not encrypted.
    sni_key: Option<PathBuf> = None;
    /// Oldest version of TLS that clients may use.
    tls_min_version: TlsVersion = TlsVersion::V1_2;
    /// Most bytes of data in one TLS record to a client, for devices with small buffers; for `tls` and `wss`. A client
    /// that asks for a smaller size in its handshake gets that, also without this setting.
    tls_max_record_size: Option<ByteCount> = None, 64 => 16_384;
    /// Whether clients of TLS 1.3 get tickets, with which they resume a session on the same node; for `tls` and `wss`.
    /// wolfSSL ends the connection at such a ticket, unless it is built with `WOLFSSL_TICKET_NONCE_MALLOC`.
    tls13_tickets: bool = false;
    /// Whether the node asks clients for a certificate. With `optional`, clients without one are admitted; with
    /// `required`, they are refused. Both need `client_ca`.
    client_certificates: ClientCertificates = ClientCertificates::Off;
    /// PEM file with the CA certificates that verify client certificates. A client may also show one of these
    /// certificates itself, such as a self-signed one.
    client_ca: Option<PathBuf> = None;
    /// PEM file with the certificate revocation lists (CRL) of the CAs in `client_ca`. When it changes, connected
    /// clients with a revoked certificate are disconnected.
    client_crl: Option<PathBuf> = None;
    /// Which name in a client's certificate identifies the client: `cn` is the common name of the subject, `san` the
    /// first alternative name (DNS name, mail address or URI), `subject` the whole subject (`CN=a,O=b,C=DE`). A
    /// certificate without that name is refused.
    certificate_name: CertificateName = CertificateName::Off;
    /// Use of the name from the certificate. `user_name`: it replaces the user name in CONNECT.
    /// `client_id`: it becomes the client identifier of a client that sends none, and a client that sends another one
    /// is refused. `both`: both of these.
    certificate_use: CertificateUse = CertificateUse::UserName;
    /// Replaces `mqtt.allow_anonymous` for this listener.
    allow_anonymous: Option<bool> = None;
    /// Whether authentication plugins check the clients of this listener. With `false`, clients of any machine connect
    /// without a login, and can claim any user name that the cluster's users do not have.
    check_logins: bool = true;
    /// Whether clients may send an empty client identifier, so that the node assigns one.
    allow_empty_client_id: bool = true;
    /// Text with which assigned client identifiers begin, in the place of `raftmq-`. It has no effect if certificates
    /// supply the identifiers.
    assigned_client_id_prefix: Option<String> = None, 1 => 1_024;
    /// Text with which the client identifier has to begin. An empty identifier is admitted only if
    /// `assigned_client_id_prefix` begins with this text.
    client_id_prefix: Option<String> = None, 1 => 1_024;
    /// Whether the user name replaces the client identifier, so that no user can take over the session of another.
    /// Clients without a user name are then refused.
    user_name_as_client_id: bool = false;
    /// Prefix that the node adds to all topics from the clients of this listener, and removes from all topics to them,
    /// such as `tenant-a/`. Access rules see the topics with the prefix.
    mount_point: Option<String> = None, 1 => 1_024;
    /// Replaces `mqtt.proxy_protocol` for this listener; not for `quic`. On a Unix socket, every program that can
    /// open the socket is trusted, and a header is required only if this setting is given here.
    proxy_protocol: Option<ProxyProtocol> = None;
    /// Replaces `mqtt.tcp_keepalive` for this listener.
    tcp_keepalive: Option<Duration> = None, 0 => 7_200 * SECOND;
    /// Maximum number of connections of this listener at the same time. `mqtt.max_connections` applies as well. `0`
    /// means no separate limit.
    max_connections: usize = 0, 0 => 100_000_000;
    /// New connections accepted per second. Further ones wait, first in the kernel. `0` means no limit.
    max_connects_per_second: u32 = 0, 0 => 1_000_000;
    /// Replaces `mqtt.max_messages_per_second` for this listener.
    max_messages_per_second: Option<u32> = None, 0 => 10_000_000;
    /// Replaces `mqtt.max_bytes_per_second` for this listener.
    max_bytes_per_second: Option<ByteCount> = None, 0 => GIB;
    /// Replaces `mqtt.max_packet_size` for this listener.
    max_packet_size: Option<ByteCount> = None, 20 => MAX_PACKET_SIZE;
    /// Replaces `mqtt.max_inflight` for this listener.
    max_inflight: Option<u16> = None, 1 => 65_535;
    /// Replaces `mqtt.min_inflight` for this listener.
    min_inflight: Option<u16> = None, 1 => 65_535;
    /// Replaces `mqtt.max_qos` for this listener.
    max_qos: Option<u8> = None, 0 => 2;
    /// Replaces `mqtt.topic_alias_max` for this listener.
    topic_alias_max: Option<u16> = None, 0 => 65_535;
    /// Replaces `mqtt.full_topic_aliases` for this listener.
    full_topic_aliases: Option<bool> = None;
    /// Replaces `mqtt.max_queued_messages` for the sessions whose latest CONNECT came through this listener.
    max_queued_messages: Option<QueueLength> = None, 0 => 10_000_000;
    /// Replaces `mqtt.queue_drop` for the sessions whose latest CONNECT came through this listener.
    queue_drop: Option<QueueDrop> = None;
    /// Replaces `mqtt.max_queue_time` for the subscribers of this listener.
    max_queue_time: Option<Duration> = None, 0 => super::settings::EXPIRY_MAX;
    /// Replaces `mqtt.sessions` for the sessions of clients whose latest CONNECT came through this listener.
    sessions: Option<Durability> = None;
    /// Replaces `mqtt.max_topic_levels` for this listener.
    max_topic_levels: Option<usize> = None, 1 => 256;
    /// Replaces `mqtt.min_keep_alive` for this listener.
    min_keep_alive: Option<Duration> = None, 0 => 65_535 * SECOND;
    /// Replaces `mqtt.max_keep_alive` for the MQTT 5 clients of this listener.
    max_keep_alive: Option<Duration> = None, SECOND => 65_535 * SECOND;
}

impl ListenerConfig {
    /// The address or socket path, for display.
    pub fn place(&self) -> String {
        match (&self.addr, &self.socket) {
            (_, Some(socket)) => format!("unix:{}", socket.display()),
            (Some(addr), None) => addr.to_string(),
            (None, None) => String::new(),
        }
    }
}

/// The listeners of a configuration, by name.
pub type Listeners = BTreeMap<String, ListenerConfig>;

/// Sets a value, overriding earlier layers. `key` is `<name>.<setting>`.
pub(super) fn set(layers: &mut Layers, key: &str, input: &Input) {
    let complain = |message: String| Problem::new(input.at.clone(), message);
    let Some((name, field)) = key.split_once('.') else {
        let message = format!("expected {GROUP}.<name>.<setting>, found {GROUP}.{key}");
        return layers.problems.push(complain(message));
    };
    let Some(setting) = LISTENER_SETTINGS.iter().find(|known| known.name == field) else {
        let known = LISTENER_SETTINGS.iter().map(|known| known.name);
        let hint = super::habits::advice(field).unwrap_or_else(|| hint(field, known));
        let message = format!("unknown key {field:?} of a listener{hint}");
        return layers.problems.push(complain(message));
    };
    if let Err(message) = check_name(name) {
        return layers.problems.push(complain(message));
    }
    let listeners = &mut layers.config.listeners;
    if listeners.len() >= LISTENERS_MAX && !listeners.contains_key(name) {
        let message = format!("at most {LISTENERS_MAX} listeners are possible");
        return layers.problems.push(complain(message));
    }
    let listener = listeners.entry(name.to_owned()).or_default();
    let read = (setting.slot)(listener).read(input, setting.range);
    layers.note(format!("{GROUP}.{key}"), input, read);
}

/// A name must be expressible in every layer. Underscores are excluded because they end the name in a variable.
fn check_name(name: &str) -> Result<(), String> {
    let fits = (1..=NAME_BYTES_MAX).contains(&name.len());
    let good = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if fits && name.chars().all(good) {
        return Ok(());
    }
    Err(format!(
        "the name of a listener is 1 to {NAME_BYTES_MAX} lower-case letters, digits and \"-\", not {name:?}"
    ))
}

/// Converts a variable name without `RAFTMQ_LISTENER_` to `<name>.<setting>`.
pub(super) fn key_of_variable(rest: &str) -> String {
    rest.replacen('_', ".", 1).to_lowercase()
}
