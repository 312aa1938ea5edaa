//! Starts a node. All ports are opened right after the checks, so that a port in use is the first error reported.

use super::{
    Addresses, Node, Switches,
    cluster_threads::ClusterThreads,
    cluster_watch, data_dir, history,
    http::{self, Http},
    local::LocalNode,
    preparation::{Preparation, store_config},
    query_threads::QuestionThreads,
    sampling::Sampler,
    start_error::StartError,
};
use crate::{
    delayed,
    disk_watch::DiskWatch,
    drain::{self, Draining},
    engine::Engine,
    fatal::permanent,
    link::{
        self, CONNECTION_WINDOW, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, LinkService, Links,
        STREAM_WINDOW,
    },
    metrics::{
        counters::Counters, gauges::Gauges, not_retained::NotRetainedLog, takeovers::Takeovers,
    },
    queues::{self, Duties},
    quic,
    router::PendingSubscriptions,
    shard::{self, ListenSockets, event_loop::mailbox::Mailbox},
    table_observer::TableObserver,
    upgrade,
};
use futures::FutureExt;
use raftmq_api::{Identity, Phase};
use raftmq_config::{Config, Loaded};
use raftmq_mqtt::budget::{Account, Budget};
use raftmq_net::{
    connection_limit::ConnectionLimit,
    connection_memory::ConnectionMemory,
    engine_settings::EngineSettings,
    listener::{
        self,
        open::{self, Opened},
    },
};
use raftmq_plugin_api::{ExtensionsView, Note};
use raftmq_store::Store;
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{Arc, atomic::AtomicU64},
};
use tokio::{
    net::TcpListener,
    runtime::Handle,
    sync::{Notify, Semaphore, watch},
    task::JoinHandle,
};
use tonic::transport::Server;

/// Each HTTP/2 frame costs its sender a system call, so a batch for the leader should fit into one.
const FRAME_BYTES_MAX: u32 = 256 << 10;

/// The memory of waiting commands on a node with ample memory. Half of it is their encoding, which so stays below the
/// store's `large_bytes_waiting`: clients are slowed, not refused.
const COMMANDS_BYTES_MAX: u64 = 96 << 20;

/// File descriptors that a node needs in addition to its connections.
const FILES_RESERVED: u64 = 256;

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
            listeners,
            notes,
        } = Preparation::new(loaded)?;
        notes.iter().for_each(Note::log);
        super::clock_source::check(config.members().len());
        plugins.begin();
        let extensions = plugins.extensions();
        let ports = Ports::open(config, http_control.settings().address).await?;
        let addresses = ports.addresses;
        let (stopping, stopping_seen) = watch::channel(false);
        let (ended, ended_seen) = watch::channel(false);
        let (phase, phase_seen) = watch::channel(Phase::Starting);
        let switches = Switches {
            stopping,
            ended,
            phase,
        };
        let store = store_config(config, addresses.rpc, cluster_port.dialer());
        let budget = store.limits.budget.clone();
        tracing::info!(budget_mib = budget.total_bytes() >> 20, "memory");
        let mailboxes = Mailbox::for_shards(ports.listen_sockets.len(), &budget);
        let links = links(config, &mailboxes, &budget)?;
        let lives = Arc::new(AtomicU64::new(0));
        let counters = Counters::new(mailboxes.len());
        let gauges = Gauges::default();
        let takeovers = Arc::new(Takeovers::default());
        let moves = Arc::new(crate::moves::Moves::default());
        let delayed_due = Arc::new(Notify::new());
        let queue_duties = Arc::new(Duties::default());
        let observer = TableObserver {
            node_id: config.node.id,
            mailboxes: mailboxes.clone(),
            lives: lives.clone(),
            takeovers: takeovers.clone(),
            moves: moves.clone(),
            links: links.clone(),
            counters: counters.table(),
            delayed_due: delayed_due.clone(),
            queue_duties: queue_duties.clone(),
            gauges: gauges.clone(),
            extensions: ExtensionsView::new(extensions.clone()),
        };
        data_dir::create(&config.node.data_dir)?;
        data_dir::warn_if_in_memory(&config.node.data_dir);
        let cluster = ClusterThreads::start(mailboxes.len()).map_err(StartError::Thread)?;
        let store = cluster.run(Store::open(store, observer)).await?;
        plugins.forget_overruled().map_err(StartError::Plugins)?;
        let journal = upgrade::load(&config.node.data_dir, store.identity()).await?;
        let engine = Arc::new(Engine {
            node_id: config.node.id,
            settings: EngineSettings::new(config),
            commands: Arc::new(Account::new(budget.stage_bytes(COMMANDS_BYTES_MAX))),
            connection_memory: ConnectionMemory::new(&budget, &listeners),
            budget,
            cluster_port,
            pending: PendingSubscriptions::default(),
            lease: store.lease(),
            draining: Draining::new(&store),
            store,
            disk_watch: DiskWatch::default(),
            links,
            counters,
            mailboxes,
            events: Arc::default(),
            gauges,
            listeners,
            admission: ConnectionLimit::new(connections_max(config)),
            stopping: stopping_seen,
            ended: ended_seen,
            held_connects: Semaphore::new(shard::connect::wait_until_serving::HELD_MAX),
            not_retained: NotRetainedLog::default(),
            proposals: Semaphore::new(config.cluster.proposal_queue),
            proposals_max: config.cluster.proposal_queue,
            takeovers,
            moves,
            names_publishers: false.into(),
            uses_budgets: false.into(),
            lives,
            delayed_due,
            queue_duties,
            extensions,
        });
        let plugins = Arc::new(plugins);
        for listener in &engine.listeners[1..] {
            tracing::info!(
                listener = &*listener.name,
                transport = listener.transport.word(),
                address = listener.address,
                "MQTT: one more listener"
            );
        }
        queues::start(&engine);
        let shards = shard::start(&engine, ports.listen_sockets).map_err(StartError::Thread)?;
        let http = Http {
            listener: ports.http,
            later: later_listeners,
            tls,
            control: http_control,
            plugins: plugins.clone(),
            host,
        };
        quic::start(&engine, ports.quic).map_err(StartError::Thread)?;
        let http_face = http.face();
        let questions = QuestionThreads::start().map_err(StartError::Thread)?;
        let mut servers = servers(
            config,
            &engine,
            http,
            ports.rpc,
            phase_seen,
            questions.handle(),
            cluster.handle(),
        )?;
        let import = upgrade::run(engine.clone(), config.node.data_dir.clone(), journal);
        servers.push(tokio::spawn(import));
        switches.phase.send_replace(Phase::Serving);
        let stop_timeout = config.node.stop_timeout;
        Ok(Node {
            engine,
            plugins,
            shards,
            addresses,
            http: http_face,
            switches,
            servers,
            questions,
            _cluster: cluster,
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
        let rpc = config.rpc_listen_addr();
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

/// `mqtt.max_connections`, as far as the limit of open files allows.
fn connections_max(config: &Config) -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let files = limit.map_or(usize::MAX, |n| {
        n.saturating_sub(FILES_RESERVED)
            .try_into()
            .unwrap_or(usize::MAX)
    });
    config.mqtt.max_connections.min(files.max(1))
}

fn links(
    config: &Config,
    mailboxes: &[Arc<Mailbox>],
    budget: &Budget,
) -> Result<Arc<Links>, StartError> {
    let others = config
        .cluster
        .peers
        .iter()
        .filter(|peer| peer.id != config.node.id);
    let mut configured = BTreeMap::new();
    for peer in others {
        let address = link::endpoint(&peer.address);
        address.map_err(|error| StartError::Peer(format!("{peer}: {error}")))?;
        configured.insert(peer.id, peer.address.clone());
    }
    let count = configured.len().max(1) as u64;
    let wanted = config.cluster.link_window.get() as u64;
    let window = (budget.stage_bytes(wanted * count) / count) as usize;
    Ok(Arc::new(Links::new(configured, window, mailboxes.to_vec())))
}

fn watch_disk(config: &Config, engine: &Arc<Engine>) -> impl Future<Output = ()> + use<> {
    let (engine, dir) = (engine.clone(), config.node.data_dir.clone());
    async move { engine.disk_watch.run(&dir, engine.ended.clone()).await }
}

fn servers(
    config: &Config,
    engine: &Arc<Engine>,
    http: Http,
    rpc: TcpListener,
    phase: watch::Receiver<Phase>,
    questions: Handle,
    cluster: &Handle,
) -> Result<Vec<JoinHandle<()>>, StartError> {
    let identity = Arc::new(Identity::new(config.node.id).dialing(engine.cluster_port.dialer()));
    let sampler = Arc::new(Sampler::new(engine.clone()));
    let node = LocalNode::new(
        engine.clone(),
        http.plugins.clone(),
        config,
        sampler.clone(),
        phase.clone(),
        http.control.clone(),
    );
    let node = Arc::new(node);
    let local: Arc<dyn raftmq_api::Node> = node.clone();
    http.host.attach(&node);
    let links = LinkService::new(engine.clone());
    let router = Server::builder()
        .tcp_nodelay(true)
        .max_frame_size(FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .add_service(engine.store.service())
        .add_service(links.clone().into_server())
        .add_service(raftmq_api::query_server(
            identity.clone(),
            local.clone(),
            questions.clone(),
        ));
    let mut ended = engine.ended.clone();
    let served_engine = engine.clone();
    let for_nodes = async move {
        let port = &served_engine.cluster_port;
        let serving = port.serve(router, move |stream| links.accept(stream), rpc);
        let following = port.follow(|| served_engine.store.members());
        tokio::select! {
            served = serving => if let Err(error) = served {
                tracing::error!(%error, "the server for the other nodes ended");
            },
            () = following => {}
            _ = ended.wait_for(|end| *end) => {}
        }
    };
    let stopping = &engine.stopping;
    let mut servers = vec![cluster.spawn(permanent("the other nodes", stopping, for_nodes))];
    let (listeners, ended) = (engine.listeners.clone(), engine.ended.clone());
    servers.push(tokio::spawn(listener::follow_certificates(
        listeners, ended,
    )));
    let periodic = [
        ("gauges", sampler.run().boxed()),
        (
            "free memory",
            super::memory::give_back(engine.ended.clone()).boxed(),
        ),
        ("disk space", watch_disk(config, engine).boxed()),
        ("drains", drain::run(engine.clone()).boxed()),
        ("delayed messages", delayed::run(engine.clone()).boxed()),
        (
            "leader changes",
            cluster_watch::tell_leader(engine.clone()).boxed(),
        ),
        (
            "the history",
            history::sample(node, engine.ended.clone()).boxed(),
        ),
    ];
    servers.extend(periodic.map(|(name, task)| tokio::spawn(permanent(name, stopping, task))));
    servers.push(tokio::spawn(cluster_watch::raise_protocol(engine.clone())));
    let learning = cluster_watch::learn_cluster_id(engine.clone(), identity.clone());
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
        local,
        phase,
    )?;
    http.control.runs(api.clone());
    let serving = http::serve(api, http, engine.clone());
    servers.push(questions.spawn(permanent("the HTTP API", stopping, serving)));
    engine.links.run(engine, cluster);
    let following = link::follow_members(engine.clone());
    servers.push(tokio::spawn(permanent("links", stopping, following)));
    Ok(servers)
}
