//! Startup errors, worded for the operator.

pub use super::data_dir::Unusable;
use raftmq_config::ListenerConfig;
use raftmq_legacy::JournalError;
use raftmq_store::OpenError;
use raftmq_tls::TlsError;
use std::{io, net::SocketAddr};

const EXPOSED_CLUSTER_PORT: &str = "Everybody who reaches it could read messages and change the cluster. Run \
    `raftmq cluster-ca --out DIR`, and add the settings that it prints. Or, if only the nodes can reach the port, set \
    rpc.tls_required = false (RAFTMQ_RPC_TLS_REQUIRED=false)";

/// The reason why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A port cannot be opened.
    #[error("cannot listen on {address} for {purpose} ({setting}): {error}{}", advice(.error, .setting))]
    Listen {
        /// The purpose of the port.
        purpose: &'static str,
        /// The setting that names the address.
        setting: &'static str,
        /// The address.
        address: SocketAddr,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The data directory cannot be used.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// The engine cannot be built.
    #[error(transparent)]
    Engine(#[from] raftmq_engine::OpenError),
    /// The journal of an earlier version cannot be read.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A plugin's file or name is invalid.
    #[error("the plugins cannot start (plugins.dir, plugins.default_startups):\n  {0}")]
    Plugins(String),
    /// The file with the plugins that were loaded at run time cannot be written.
    #[error("the plugins cannot start: {0}")]
    PluginLoads(String),
    /// The certificate or key of the HTTP API is unusable.
    #[error("the HTTP API cannot speak TLS (http.tls_certificate, http.tls_key): {0}")]
    Tls(#[from] TlsError),
    /// A listener's certificate, key or client CA is unusable.
    #[error("a listener cannot speak TLS (see its table [listener.<name>]): {0}")]
    ListenerTls(TlsError),
    /// The certificate, key or CA for TLS between nodes is unusable.
    #[error(
        "the port for other nodes cannot speak TLS (rpc.tls_certificate, rpc.tls_key, rpc.tls_ca): {0}"
    )]
    ClusterTls(TlsError),
    /// The port for other nodes would listen on this address, beyond loopback, without TLS.
    #[error("the port for other nodes would listen on {0} without TLS. {EXPOSED_CLUSTER_PORT}")]
    ExposedClusterPort(SocketAddr),
    /// A default has changed, and the settings of this older node do not decide on it.
    #[error("{0}")]
    UndecidedDefault(String),
    /// A listener's address or path cannot be opened.
    #[error("cannot listen on {address} for MQTT (listener.{name}): {error}{}", advice(.error, "its setting"))]
    Listener {
        /// The listener.
        name: String,
        /// Address or path.
        address: String,
        /// The error of the operating system.
        error: io::Error,
    },
    /// A peer's address is invalid, or the list does not suit a first start.
    #[error("cluster.peers: {0}")]
    Peer(String),
    /// This process cannot use the data directory.
    #[error(transparent)]
    DataDir(#[from] Unusable),
    /// Several errors at once.
    #[error("{}", lines(.0))]
    Several(Vec<StartError>),
    /// The operating system cannot create a thread.
    #[error("the operating system refuses a thread: {0}")]
    Thread(io::Error),
}

impl StartError {
    /// Combines the errors into one.
    pub(super) fn all(found: Vec<StartError>) -> StartError {
        match <[StartError; 1]>::try_from(found) {
            Ok([one]) => one,
            Err(found) => StartError::Several(found),
        }
    }

    /// Whether settings or plugin files that would leave the node unsafe, or are wrong, keep it from starting. The program
    /// then exits with 2, and systemd does not try again.
    pub fn is_wrong_configuration(&self) -> bool {
        match self {
            StartError::ExposedClusterPort(_)
            | StartError::Plugins(_)
            | StartError::UndecidedDefault(_) => true,
            StartError::Several(errors) => errors.iter().any(StartError::is_wrong_configuration),
            _ => false,
        }
    }

    pub(super) fn listener(name: &str, listener: &ListenerConfig, error: io::Error) -> StartError {
        StartError::Listener {
            name: name.to_owned(),
            address: listener.place(),
            error,
        }
    }
}

fn advice(error: &io::Error, setting: &str) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            format!("; another program has the port: stop it, or choose another one with {setting}")
        }
        io::ErrorKind::AddrNotAvailable => format!(
            "; this machine has no such address (`ip address` lists them): correct {setting}, or use 0.0.0.0 for all addresses"
        ),
        io::ErrorKind::PermissionDenied => format!(
            "; only root may open ports below 1024: choose a higher one with {setting}, or give the program the capability CAP_NET_BIND_SERVICE"
        ),
        _ => String::new(),
    }
}

fn lines(errors: &[StartError]) -> String {
    let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
    errors.join("\n")
}
