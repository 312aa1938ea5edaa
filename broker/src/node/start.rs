//! Starts a node: checks the settings, opens the ports and the store, starts the shards that serve MQTT, and then the
//! connectors, the server for other nodes and the HTTP API.
//!
//! All ports are opened right after the checks, so that a port in use is the first error reported.

use super::{
    Addresses, Node,
    connectors::NodeConnectors,
    data_dir,
    health::HealthWatch,
    history,
    http::{self, Http},
    local::LocalNode,
    preparation::Preparation,
    private_files,
    protection_watch::ProtectionWatch,
    query_threads::QueryThreads,
    sampling::Sampler,
    start_error::StartError,
};
use futures::FutureExt;
use raftmq_api::{Api, Identity, Phase};
use raftmq_config::{Config, Loaded};
use raftmq_engine::{Engine, Lifecycle, ListenSockets, Parts, permanent, store_config};
use raftmq_net::listener::open::{self, Opened};
use raftmq_plugin_api::Note;
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch, task::JoinHandle};
use tonic::service::Routes;

impl Node {
    /// Checks everything, opens ports and disk and starts all parts. Does not wait for other nodes.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left running then.
    pub async fn start(loaded: &Loaded) -> Result<Node, StartError> {
        let config = &loaded.config;
        let Preparation {
            tls,
            cluster_port,
            http_control,
            later_listeners,
            host,
            mut plugins,
            protections,
            upgrade_step,
            bridges,
            listeners,
            notes,
        } = Preparation::new(loaded)?;
        notes.iter().for_each(Note::log);
        super::clock_source::check(config.members().len());
        plugins.begin();
        let extensions = plugins.extensions();
        let ports = Ports::open(config, http_control.settings().address).await?;
        let addresses = ports.addresses;
        let (phase, phase_seen) = watch::channel(Phase::Starting);
        let store = store_config(config, addresses.rpc, cluster_port.dialer());
        data_dir::create(&config.node.data_dir)?;
        private_files::create_only_private_files();
        private_files::protect(&config.node.data_dir);
        data_dir::warn_if_in_memory(&config.node.data_dir);
        let parts = Parts {
            store,
            cluster_port,
            listeners,
            extensions,
            password_checker: Some(raftmq_plugins::passwords::checker()),
            shards: ports.listen_sockets.len(),
        };
        let mut lifecycle = Lifecycle::open(config, parts).await?;
        let engine = lifecycle.engine().clone();
        upgrade_step.begin(config);
        raftmq_plugins::passwords::limit_memory(&engine.budget);
        raftmq_plugins::reserve_for_web_hook(&engine.budget);
        plugins
            .forget_overruled()
            .map_err(StartError::PluginLoads)?;
        // Queued messages that version 0.1.0 left on this node. `raftmq_legacy::run` imports them.
        let journal = raftmq_legacy::load(&config.node.data_dir, engine.store.identity()).await?;
        let plugins = Arc::new(plugins);
        let protection =
            ProtectionWatch::new(engine.clone(), plugins.clone(), protections, upgrade_step);
        for listener in &engine.listeners[1..] {
            tracing::info!(
                listener = &*listener.name,
                transport = listener.transport.word(),
                address = listener.address,
                "MQTT: one more listener"
            );
        }
        let started = lifecycle.start(config, ports.listen_sockets, ports.quic);
        started.map_err(StartError::Thread)?;
        let (connectors, supervision) = NodeConnectors::start(&engine);
        // The task for the connectors that RMQTT's plugin files define.
        let keeping = bridges.keep(connectors.cluster.clone());
        let is_closed = config.mqtt.closed;
        let of_files = async move {
            // A new connector would take the name of the backup's own, which has the unsent messages.
            if is_closed {
                std::future::pending::<()>().await;
            }
            keeping.await;
        };
        let http = Http {
            listener: ports.http,
            later: later_listeners,
            tls,
            control: http_control,
            protection,
            host,
        };
        let http_endpoint = http.endpoint(&config.node.data_dir);
        let query_threads = QueryThreads::start().map_err(StartError::Thread)?;
        let Servers {
            tasks: mut servers,
            api,
            client_history,
        } = servers(
            loaded,
            &lifecycle,
            http,
            ports.rpc,
            phase_seen,
            &query_threads,
            connectors,
        )?;
        let import = raftmq_legacy::run(engine.clone(), config.node.data_dir.clone(), journal);
        servers.push(tokio::spawn(import));
        let of_files = permanent("the connectors of files", &engine.stopping, of_files);
        let mut ended = engine.ended.clone();
        servers.push(tokio::spawn(async move {
            tokio::select! {
                () = of_files => {}
                _ = ended.wait_for(|end| *end) => {}
            }
        }));
        let members = super::members::ManagedMembers::new(config, &engine);
        servers.extend(members.map(|members| tokio::spawn(members.run())));
        phase.send_replace(Phase::Serving);
        let stop_timeout = config.node.stop_timeout;
        Ok(Node {
            api,
            engine,
            plugins,
            lifecycle,
            addresses,
            http: http_endpoint,
            phase,
            servers,
            supervision,
            client_history,
            query_threads,
            stop_timeout,
        })
    }
}

/// The open ports.
struct Ports {
    /// The listening sockets of each shard.
    listen_sockets: Vec<ListenSockets>,
    /// The QUIC sockets, each with the index of its listener.
    quic: Vec<(usize, std::net::UdpSocket)>,
    http: TcpListener,
    rpc: TcpListener,
    addresses: Addresses,
}

impl Ports {
    async fn open(config: &Config, http: SocketAddr) -> Result<Ports, StartError> {
        let mqtt_error = |error| StartError::Listen {
            purpose: "MQTT",
            setting: "mqtt.addr",
            address: config.mqtt.addr,
            error,
        };
        let shards = shard_count(config);
        let first = match config.mqtt.listen {
            true => open::tcp(config.mqtt.addr, shards).map_err(mqtt_error)?,
            false => Vec::new(),
        };
        let mqtt_address = open::address_of(&first);
        let mut listen_sockets: Vec<ListenSockets> = first
            .into_iter()
            .map(|listen_socket| vec![(0, listen_socket)])
            .collect();
        listen_sockets.resize_with(shards, Vec::new);
        let mut quic = Vec::new();
        for (index, (name, own)) in config.listeners.iter().enumerate() {
            // Index 0 is the listener at `mqtt.addr`.
            let place = index + 1;
            let opened = open::any(own, shards);
            let opened = opened.map_err(|error| StartError::listener(name, own, error))?;
            match opened {
                Opened::ListenSockets(opened) => {
                    for (all, listen_socket) in listen_sockets.iter_mut().zip(opened) {
                        all.push((place, listen_socket));
                    }
                }
                Opened::Quic(socket) => quic.push((place, socket)),
            }
        }
        let http_address = http;
        // Uses SO_REUSEPORT like the shards' sockets, so that the API can rebind between the wildcard address and a
        // specific one.
        let http = open::listen_alone(http).and_then(TcpListener::from_std);
        let http = http.map_err(no_port("the HTTP API", "http.addr", http_address))?;
        let rpc = reachable_rpc_addr(config).await;
        let rpc_error = no_port("the other nodes", "rpc.addr", rpc);
        let rpc = TcpListener::bind(rpc).await.map_err(rpc_error)?;
        let addresses = Addresses {
            mqtt: mqtt_address,
            http: http.local_addr().unwrap_or(http_address),
            rpc: rpc.local_addr().unwrap_or(config.rpc.addr),
        };
        Ok(Ports {
            listen_sockets,
            quic,
            http,
            rpc,
            addresses,
        })
    }
}

/// The address on which the node listens for other nodes. The IPv6 wildcard replaces that of IPv4 if the node's own name
/// has only IPv6 addresses. The lookup has a timeout, so that a slow name server does not hold up the start.
async fn reachable_rpc_addr(config: &Config) -> SocketAddr {
    const LOOKUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
    let mut addr = config.rpc_listen_addr();
    if addr.ip() == std::net::Ipv4Addr::UNSPECIFIED && config.cluster.peers.len() > 1 {
        let lookup = tokio::net::lookup_host(config.own_address());
        if let Ok(Ok(mut found)) = tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await
            && found.all(|own| own.is_ipv6())
        {
            addr.set_ip(std::net::Ipv6Addr::UNSPECIFIED.into());
        }
    }
    addr
}

fn no_port(
    purpose: &'static str,
    setting: &'static str,
    address: SocketAddr,
) -> impl FnOnce(io::Error) -> StartError {
    move |error| StartError::Listen {
        purpose,
        setting,
        address,
        error,
    }
}

fn shard_count(config: &Config) -> usize {
    match config.mqtt.shards {
        0 => std::thread::available_parallelism().map_or(1, |n| n.get()),
        n => n,
    }
}

/// The result of [`servers`].
struct Servers {
    tasks: Vec<JoinHandle<()>>,
    api: Api,
    client_history: Arc<history::ClientHistory>,
}

/// Spawns the server for other nodes, the HTTP API and the periodic tasks that feed it.
fn servers(
    loaded: &Loaded,
    lifecycle: &Lifecycle,
    http: Http,
    rpc: TcpListener,
    phase: watch::Receiver<Phase>,
    threads: &QueryThreads,
    connectors: NodeConnectors,
) -> Result<Servers, StartError> {
    let config = &loaded.config;
    let engine = lifecycle.engine();
    let query_threads = threads.handle();
    let identity = Arc::new(Identity::new(config.node.id).dialing(engine.cluster_port.dialer()));
    let sampler = Arc::new(Sampler::new(
        engine.clone(),
        HealthWatch::new(phase.clone()),
    ));
    let node = LocalNode::new(
        engine.clone(),
        http.protection.clone(),
        loaded,
        sampler.clone(),
        phase.clone(),
        http.control.clone(),
        connectors.clone(),
    );
    let node = Arc::new(node);
    http.host.attach(&node);
    let client_history = node.client_history.clone();
    let queries = raftmq_api::query_server(identity.clone(), node.clone(), query_threads.clone());
    let mut servers = vec![lifecycle.serve_peers(rpc, Routes::new(queries))];
    servers.push(super::control::serve(engine, &query_threads));
    let stopping = &engine.stopping;
    let periodic = [
        ("gauges", sampler.run().boxed()),
        (
            "the watch of the protections",
            http.protection.clone().run().boxed(),
        ),
        (
            "free memory",
            super::memory::give_back(super::memory::interval(config), engine.ended.clone()).boxed(),
        ),
        (
            "the watch of the consumers",
            super::progress::run(node.clone(), config.node.stall_after).boxed(),
        ),
        (
            "the history",
            history::keep(node.clone(), engine.ended.clone()).boxed(),
        ),
    ];
    servers.extend(periodic.map(|(name, task)| tokio::spawn(permanent(name, stopping, task))));
    let learning = learn_cluster_id(engine.clone(), identity.clone());
    let mut ended = engine.ended.clone();
    servers.push(tokio::spawn(async move {
        // A node that never joins a cluster never learns its id.
        tokio::select! {
            () = learning => {}
            _ = ended.wait_for(|end| *end) => {}
        }
    }));
    let api = http::api(
        config,
        &http.control.settings(),
        engine,
        identity,
        node,
        phase,
        connectors,
    )?;
    http.control.runs(api.clone());
    let (watching, mut ended) = (raftmq_api::watch(api.clone()), engine.ended.clone());
    servers.push(query_threads.spawn(async move {
        tokio::select! {
            () = watching => {}
            _ = ended.wait_for(|end| *end) => {}
        }
    }));
    servers.push(tokio::spawn(http::announce(
        config.node.data_dir.clone(),
        config.http.addr,
        http.tls.clone(),
        engine.ended.clone(),
    )));
    let serving = http::serve(api.clone(), http, engine.clone(), query_threads);
    servers.push(
        threads
            .server_handle()
            .spawn(permanent("the HTTP API", stopping, serving)),
    );
    Ok(Servers {
        tasks: servers,
        api,
        client_history,
    })
}

/// Gives the API the cluster's id, once the node belongs to a cluster. The API needs the id to query other nodes.
async fn learn_cluster_id(engine: Arc<Engine>, identity: Arc<Identity>) {
    loop {
        let cluster_id = engine.cluster_id();
        if !cluster_id.is_empty() {
            identity.set_cluster_id(cluster_id);
            return;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
