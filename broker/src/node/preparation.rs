//! The startup checks that open no port, change no file and contact no other process.
//!
//! Both [`Node::start`](super::Node::start) and `raftmq check` run them, so both report the same errors in the same
//! words.

use super::{
    data_dir, http,
    plugins::{HttpControl, NodeHost},
    protections::{Protections, Substitutes},
    start_error::StartError,
    upgrade_step::UpgradeStep,
};
use raftmq_config::{
    Config, ListenerConfig, Loaded, Origin, Peer as Member, PluginsConfig, SocketKind,
};
use raftmq_connector_rmqtt::RmqttBridges;
use raftmq_engine::ClusterPort;
use raftmq_engine::store_config;
use raftmq_net::listener::{self, Listener};
use raftmq_plugin_api::Note;
use raftmq_plugins::{Deployment, PluginRegistry, Setup};
use raftmq_store::{Dialer, Identity, OpenError, Store};
use raftmq_tls::Tls;
use std::sync::Arc;
use tokio::{net::TcpListener, sync::mpsc};

/// The parts of a node that are built but not started.
pub(super) struct Preparation {
    pub tls: Option<Arc<Tls>>,
    pub cluster_port: ClusterPort,
    pub http_control: Arc<HttpControl>,
    pub later_listeners: mpsc::Receiver<TcpListener>,
    pub host: Arc<NodeHost>,
    pub plugins: PluginRegistry,
    pub protections: Arc<Protections>,
    pub upgrade_step: UpgradeStep,
    pub bridges: RmqttBridges,
    pub listeners: Vec<Arc<Listener>>,
    pub notes: Vec<Note>,
}

impl Preparation {
    /// Reads and checks all files. Needs a tokio runtime, because plugins keep a handle to it.
    ///
    /// # Errors
    /// All problems found.
    pub fn new(loaded: &Loaded) -> Result<Preparation, StartError> {
        let config = &loaded.config;
        let mut problems = Vec::new();
        let tls = http::tls(&config.http);
        let tls = tls.unwrap_or_else(|error| {
            problems.push(error);
            None
        });
        let row_limit_origin = loaded.origin("http.max_row_limit");
        let (http_control, later_listeners) =
            HttpControl::new(&config.http, &row_limit_origin, tls.clone());
        let host = Arc::new(NodeHost::new(config.node.id, config.node.data_dir.clone()));
        let plugins = plugins(loaded, &http_control, &host);
        let plugins = plugins.map_err(|error| problems.push(error));
        let listeners = listener::all(config);
        let listeners = listeners.map_err(|errors| {
            problems.extend(errors.into_iter().map(StartError::ListenerTls));
        });
        let cluster_port = ClusterPort::new(config);
        let cluster_port =
            cluster_port.map_err(|error| problems.push(StartError::ClusterTls(error)));
        if config.is_cluster_port_exposed() {
            problems.push(StartError::ExposedClusterPort(config.rpc.addr));
        }
        problems.extend(sockets(config));
        problems.extend(peers(config));
        let of_upgrade = data_directory(config).unwrap_or_else(|error| {
            problems.push(error);
            Vec::new()
        });
        let registry = plugins.as_ref().ok().map(|(registry, _, _)| registry);
        let extensions = registry.map(|registry| registry.extensions().current());
        let upgrade_step = UpgradeStep::new(loaded, &http_control, extensions.as_deref());
        if upgrade_step.forbids_start() || !problems.is_empty() {
            problems.extend(upgrade_step.errors());
        }
        let (Ok((plugins, bridges, mut notes)), Ok(listeners), Ok(cluster_port), true) =
            (plugins, listeners, cluster_port, problems.is_empty())
        else {
            return Err(StartError::all(problems));
        };
        notes.extend(of_upgrade);
        notes.extend(upgrade_step.notes());
        let protections = Arc::new(Protections::new(loaded, http_control.clone()));
        let substitutes = Substitutes::of_plugins(&plugins.extensions().current());
        notes.extend(protections.notes(substitutes));
        notes.extend(loaded.data_dir_warning().map(Note::warning));
        notes.extend(config.remarks().into_iter().map(Note::info));
        notes.extend(config.memory_warning().map(Note::warning));
        Ok(Preparation {
            tls,
            cluster_port,
            http_control,
            later_listeners,
            host,
            plugins,
            protections,
            upgrade_step,
            bridges,
            listeners,
            notes,
        })
    }
}

/// Checks a configuration and all its files, as startup would. Returns the notes that startup would log.
///
/// # Errors
/// Everything that would keep the node from starting.
pub fn check(loaded: &Loaded) -> Result<Vec<Note>, StartError> {
    notes_of(loaded, |preparation| preparation.notes)
}

/// Like [`check`], for the files that `raftmq convert` has made for a new cluster. The operator makes the
/// certificates of the nodes afterwards, so their absence is only a warning.
///
/// # Errors
/// Everything that would keep the node from starting.
pub fn check_converted(loaded: &Loaded) -> Result<Vec<Note>, StartError> {
    let mut loaded = loaded.clone();
    let mut exposed = None;
    if loaded.config.is_cluster_port_exposed() {
        let refusal = StartError::ExposedClusterPort(loaded.config.rpc.addr);
        exposed = Some(Note::warning(format!(
            "the nodes do not start yet: {refusal}"
        )));
        loaded.config.rpc.tls_required = Some(false);
    }
    notes_of(&loaded, |preparation| {
        let extensions = preparation.plugins.extensions().current();
        let mut notes = preparation.notes;
        notes.extend(super::closed_listeners::notes(&loaded.config, &extensions));
        notes.extend(exposed);
        notes
    })
}

fn notes_of(
    loaded: &Loaded,
    select: impl FnOnce(Preparation) -> Vec<Note>,
) -> Result<Vec<Note>, StartError> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().build().map_err(StartError::Thread)?;
    let mut notes = runtime.block_on(async { Preparation::new(loaded).map(select) })?;
    // A listener that starts logs its own.
    notes.extend(super::certificates::takeovers(&loaded.config));
    notes.extend(super::certificates::notes_on_skipped_parts());
    Ok(notes)
}

fn plugins(
    loaded: &Loaded,
    http: &Arc<HttpControl>,
    host: &Arc<NodeHost>,
) -> Result<(PluginRegistry, RmqttBridges, Vec<Note>), StartError> {
    let config = &loaded.config;
    let beside = loaded.file.as_deref().and_then(std::path::Path::parent);
    let deployment = Deployment {
        dir: config.plugins.dir.clone(),
        is_dir_required: config.plugins.dir != PluginsConfig::default().dir,
        wrong_dirs: beside.map_or(Vec::new(), |dir| vec![dir.join("plugins"), dir.to_owned()]),
        token_listeners: raftmq_plugins::TokenListener::all(config),
        offers_retain: config.mqtt.retain_available,
        startups: config.plugins.default_startups.clone(),
        disabled: config.plugins.disabled_default_startups.clone(),
        data_dir: config.node.data_dir.clone(),
        variables: loaded.rmqtt_variables.clone(),
        is_compatibility_given: loaded.origin("node.compatibility") != Origin::Default,
    };
    let members = config.members();
    let setup = Setup {
        host: host.clone(),
        compatibility: config.node.compatibility,
        allows_anonymous: config.mqtt.allow_anonymous == Some(true),
        packet_bytes_max: config.max_packet_size().get(),
        members: members.iter().map(|member| member.to_string()).collect(),
    };
    let (all, bridges) = super::plugins::all(&setup, http.clone());
    let prepared = PluginRegistry::prepare(deployment, all);
    let (plugins, notes) =
        prepared.map_err(|problems| StartError::Plugins(problems.join("\n  ")))?;
    Ok((plugins, bridges, notes))
}

/// Checks that the directory of each Unix socket exists. Startup creates the socket itself.
fn sockets(config: &Config) -> Vec<StartError> {
    let unix = config.listeners.iter();
    let unix = unix.filter(|(_, own)| own.transport.socket() == SocketKind::Unix);
    let problem = |(name, own): (&String, &ListenerConfig)| {
        let folder = own.socket.as_deref()?.parent()?;
        let folder = Some(folder).filter(|folder| !folder.as_os_str().is_empty())?;
        let error = std::fs::metadata(folder).err()?;
        Some(StartError::listener(name, own, error))
    };
    unix.filter_map(problem).collect()
}

/// Reports invalid peer addresses. Opens no connection.
fn peers(config: &Config) -> Vec<StartError> {
    let peers = config.cluster.peers.iter();
    let others = peers.filter(|peer| peer.id != config.node.id);
    let problem = |peer: &Member| {
        let error = raftmq_engine::endpoint(&peer.address).err()?;
        Some(StartError::Peer(format!("{peer}: {error}")))
    };
    others.filter_map(problem).collect()
}

fn data_directory(config: &Config) -> Result<Vec<Note>, StartError> {
    let data_dir = &config.node.data_dir;
    data_dir::check(data_dir)?;
    Store::check(&store_config(
        config,
        config.rpc_listen_addr(),
        Dialer::default(),
    ))?;
    let identity = Identity::inspect(data_dir, config.node.id).map_err(OpenError::from)?;
    let is_member = identity
        .as_ref()
        .is_some_and(|identity| identity.cluster_id.is_some());
    if !is_member && let Some(obstacle) = config.obstacle_to_first_start() {
        return Err(StartError::Peer(obstacle));
    }
    match identity {
        Some(identity) => Ok(raftmq_legacy::check(
            data_dir,
            &identity,
            config.members().len(),
        )?),
        None => Ok(Vec::new()),
    }
}
