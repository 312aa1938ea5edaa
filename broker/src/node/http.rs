//! Sets up the HTTP API of this process: its listener, TLS and settings.

use super::{
    api_tokens,
    connectors::NodeConnectors,
    example_commands::reachable,
    plugins::{HttpControl, HttpSettings, NodeHost},
    protection_watch::ProtectionWatch,
    replicated::TableView,
    start_error::StartError,
};
use futures::future::OptionFuture;
use raftmq_api::{Api, ApiConfig, ApiParts, Identity, PeerNode, Phase};
use raftmq_config::{Compatibility, Config, HttpConfig};
use raftmq_engine::Engine;
use raftmq_tls::{ServerFiles, Tls, TlsFiles};
use raftmq_tools::own_node::Announcement;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
};

/// A request is in memory several times, so a higher `mqtt.max_packet_size` does not count for it.
const PAYLOAD_BYTES_MAX: usize = 16 << 20;

/// How a local client reaches the HTTP API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpEndpoint {
    /// Whether the API uses TLS.
    pub encrypted: bool,
    /// Whether requests need a token.
    pub needs_token: bool,
    /// The address for local clients.
    address: SocketAddr,
}

impl HttpEndpoint {
    /// The address with its scheme, without a slash at the end.
    pub fn url(&self) -> String {
        let scheme = if self.encrypted { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }
}

/// The resources that serve the HTTP API.
pub(super) struct Http {
    pub listener: TcpListener,
    /// Listeners that replace `listener` while the node runs.
    pub later: mpsc::Receiver<TcpListener>,
    pub tls: Option<Arc<Tls>>,
    pub control: Arc<HttpControl>,
    /// The API lists, loads and unloads the plugins through it.
    pub protection: Arc<ProtectionWatch>,
    /// The plugins' way to the engine. It is attached once the node exists.
    pub host: Arc<NodeHost>,
}

impl Http {
    pub fn endpoint(&self, data_dir: &Path) -> HttpEndpoint {
        let settings = self.control.settings();
        let address = self.listener.local_addr().unwrap_or(settings.address);
        HttpEndpoint {
            encrypted: self.tls.is_some(),
            needs_token: settings.token.is_some() || api_tokens::existed(data_dir),
            address: reachable(address),
        }
    }
}

/// Reads certificate and key, if there are any, before a port is opened.
pub(super) fn tls(http: &HttpConfig) -> Result<Option<Arc<Tls>>, StartError> {
    let Some(default) = TlsFiles::of(http.tls_certificate.as_deref(), http.tls_key.as_deref())
    else {
        return Ok(None);
    };
    let sni = TlsFiles::of(http.sni_certificate.as_deref(), http.sni_key.as_deref());
    Ok(Some(Arc::new(Tls::open(ServerFiles { default, sni })?)))
}

/// Tells the commands on this machine how to reach the API, until the node ends.
pub(super) async fn announce(
    data_dir: PathBuf,
    address: SocketAddr,
    tls: Option<Arc<Tls>>,
    mut ended: watch::Receiver<bool>,
) {
    loop {
        let (certificate, reloaded) = tls.as_deref().map(Tls::watch_certificate).unzip();
        let folder = data_dir.clone();
        let write = move || Announcement::write(&folder, address, certificate.as_deref());
        let announcement = tokio::task::spawn_blocking(write).await;
        if let Ok(Err(error)) = &announcement {
            tracing::warn!(%error, "cannot note the HTTP API in the data directory: raftmq ctl and health go by the settings");
        }
        tokio::select! {
            Some(()) = OptionFuture::from(reloaded) => {}
            _ = ended.wait_for(|end| *end) => return,
        }
    }
}

pub(super) async fn serve(
    api: Api,
    http: Http,
    engine: Arc<Engine>,
    queries: tokio::runtime::Handle,
) {
    let mut ended = engine.ended.clone();
    let shutdown = async move {
        let _ = ended.wait_for(|end| *end).await;
    };
    raftmq_api::serve(http.listener, http.later, http.tls, api, queries, shutdown).await;
}

pub(super) fn api(
    config: &Config,
    http: &HttpSettings,
    engine: &Arc<Engine>,
    identity: Arc<Identity>,
    local: Arc<super::local::LocalNode>,
    phase: watch::Receiver<Phase>,
    connectors: NodeConnectors,
) -> Result<Api, StartError> {
    let timeout = config.http.peer_timeout;
    let others = config.cluster.peers.iter();
    let others = others.filter(|peer| peer.id != config.node.id);
    let peers = others.map(|peer| {
        PeerNode::new(identity.clone(), peer.id, &peer.address, timeout)
            .map_err(|error| StartError::Peer(error.to_string()))
    });
    let parts = ApiParts {
        config: ApiConfig {
            budget: engine.budget.clone(),
            clients: engine.entrance.admission.clone(),
            cluster_name: config.cluster.name.clone(),
            spool_dir: config.node.data_dir.clone(),
            ..api_config(config, http)
        },
        replicated: Arc::new(TableView::new(
            engine.clone(),
            &config.node.data_dir,
            connectors,
            local.protection.protections.clone(),
        )),
        peers: peers.collect::<Result<_, _>>()?,
        identity,
        address: config.own_address(),
        timeline: local.timeline.clone(),
        local,
        phase,
    };
    Ok(Api::new(parts))
}

fn api_config(config: &Config, http: &HttpSettings) -> ApiConfig {
    let rmqtt_answers = config.node.compatibility == Compatibility::Rmqtt;
    let machine = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let members = config.members().into_iter().map(|member| member.address);
    let host_names = members
        .chain(config.mqtt.server_reference.clone())
        .chain([machine])
        .collect();
    let is_published_on_loopback = config.is_http_published_on_loopback();
    let users_require_login = !config.listeners_by_default().is_empty();
    let max_payload_bytes = config.max_packet_size().get().min(PAYLOAD_BYTES_MAX);
    let (requires_login, config) = (config.mqtt.require_login, &config.http);
    ApiConfig {
        requires_login,
        users_require_login,
        max_payload_bytes,
        host_names,
        rmqtt_answers,
        http_bearer_token: http.token.clone(),
        http_read_only_token: http.read_only_token.clone(),
        allows_without_token: config.allow_without_token,
        is_published_on_loopback,
        listens_on_loopback: http.address.ip().is_loopback(),
        max_row_limit: u32::try_from(http.max_row_limit).unwrap_or(u32::MAX),
        is_row_limit_set: http.is_row_limit_set,
        peer_timeout: config.peer_timeout,
        max_connections: config.max_connections,
        header_timeout: config.header_timeout,
        request_timeout: config.request_timeout,
        idempotency_key_lifetime: config.idempotency_key_lifetime,
        max_requests_per_second_per_address: config.max_requests_per_second_per_address,
        max_requests_per_second: config.max_requests_per_second,
        max_wrong_tokens_per_minute: config.max_wrong_tokens_per_minute,
        proxy_trusted: config.proxy_trusted.clone(),
        allowed_origins: config.allowed_origins.0.clone(),
        ..ApiConfig::default()
    }
}
