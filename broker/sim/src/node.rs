//! One process of a node: the real engine and store on a tokio runtime whose clock moves only when it is stepped.

use crate::{
    connectors::Database,
    machine::Machine,
    network::{self, Network, PeerPort},
};
use raftmq_config::{Config, FlagValue, Sources};
use raftmq_connector_runner::Supervisor;
use raftmq_engine::{ClusterPort, Engine, Lifecycle, Parts, local_client, store_config};
use raftmq_plugin_api::{Extensions, ExtensionsCell, RetainLimits};
use raftmq_store::{Limits, health::NodeState, queues::IdSpace, table::BroadcastSizes};
use rand::{RngExt, rngs::StdRng};
use std::{
    collections::BTreeMap,
    error::Error,
    future::poll_fn,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::{
    runtime::{Handle, Runtime},
    sync::Notify,
};
use tonic::service::Routes;

/// The port of the listener at `mqtt.addr`, and of two with short queues. Named listeners follow by name.
pub const MQTT_PORT: usize = 1;
pub const SMALL_QUEUE_PORT: usize = 2;
pub const REFUSING_PORT: usize = 3;
/// The limit of a queue on these two ports.
pub const SMALL_QUEUE_MESSAGES: usize = 8;

/// Replaces the product's 2 hours, which no run lasts.
pub const ABANDONED_AFTER: Duration = Duration::from_secs(2);

/// The settings of a run. The limits are small, so that their rare cases become common.
#[derive(Clone, Debug)]
pub struct Setup {
    pub nodes: usize,
    /// All queues together have space for a few large messages only.
    pub has_little_room: bool,
    /// The policy of the queues that may lose messages.
    pub small_queue_drop: &'static str,
    /// The cluster admits empty disks without a command.
    pub manages_members: bool,
    pub queues_qos_0: bool,
    /// `mqtt.session_expiry_default` of the processes that start from now on.
    pub default_expiry_seconds: Option<u32>,
    /// For each node number, a few settings that replace the usual ones in the processes that start from now on.
    pub own_settings: BTreeMap<usize, Vec<(&'static str, String)>>,
    /// Whether the table has room for few sessions.
    pub has_small_table: bool,
    shards: usize,
    pub snapshot_log_bytes: u64,
    pub log_keep_bytes: u64,
    segment_bytes: u64,
    batch_bytes: usize,
    packet_ids: IdSpace,
    pub broadcasts: BroadcastSizes,
    /// Queues spill as if they had this much memory, while their real memory and the disks have space for all messages.
    pub spill_memory_bytes: Option<u64>,
    /// The least `flush_ms` of each node's disk, from node 1 on and repeated. On such volumes the leader sends entries during
    /// its own flush.
    pub flushes_ms_min: [u64; 3],
}

impl Setup {
    /// The time of a flush on the slowest disk, without faults.
    pub fn slowest_flush_ms(&self) -> u64 {
        self.flushes_ms_min.into_iter().max().unwrap_or(0)
    }

    pub fn new(dice: &mut StdRng) -> Setup {
        let highest = [12, 40, 1000][dice.random_range(0..3)];
        let mut setup = Setup {
            nodes: if dice.random_ratio(1, 4) { 5 } else { 3 },
            has_little_room: dice.random_ratio(1, 10),
            small_queue_drop: "newest",
            manages_members: dice.random_ratio(1, 3),
            queues_qos_0: dice.random_ratio(1, 3),
            default_expiry_seconds: None,
            own_settings: BTreeMap::new(),
            has_small_table: false,
            shards: dice.random_range(1..=2),
            snapshot_log_bytes: 2 << dice.random_range(10..16),
            log_keep_bytes: 1 << dice.random_range(4..14),
            segment_bytes: 16 << dice.random_range(10..14),
            batch_bytes: 1 << dice.random_range(10..17),
            packet_ids: IdSpace {
                highest,
                front: usize::from(highest / 2),
            },
            broadcasts: BroadcastSizes::default(),
            spill_memory_bytes: None,
            flushes_ms_min: [0; 3],
        };
        // With 2, the messages of a topic can become broadcasts during the run. With 100, none does. Slices are
        // committed one by one, so with slices of 1 the clients' wills come faster than a slow network takes them.
        let choice = setup.log_keep_bytes.ilog2() as usize;
        setup.broadcasts = BroadcastSizes {
            subscriptions_min: [100, 1, 2][choice % 3],
            slice: 2 + choice % 2,
        };
        setup
    }

    fn config(&self, machine: &Machine) -> Result<Config, Box<dyn Error>> {
        let peers: Vec<_> = (1..=self.nodes)
            .map(|id| format!("{id}@{}", network::address(id)))
            .collect();
        let settings = [
            ("node.id", machine.id.to_string()),
            (
                "node.data_dir",
                machine.disk.lock().path().display().to_string(),
            ),
            ("node.max_memory", "1GiB".to_owned()),
            // No result may depend on the spare memory of the host.
            ("node.memory_percent", "50".to_owned()),
            ("cluster.peers", peers.join(",")),
            ("cluster.auto_drain", "true".to_owned()),
            // Short, so that the faults of a run meet the later steps of a drain.
            ("node.drain_delay", "500ms".to_owned()),
            // Clients without a user name run beside the users, until the policy requires logins.
            ("mqtt.allow_anonymous", "true".to_owned()),
            ("mqtt.queue_qos0", self.queues_qos_0.to_string()),
            ("listener.small.addr", "0.0.0.0:1884".to_owned()),
            (
                "listener.small.max_queued_messages",
                SMALL_QUEUE_MESSAGES.to_string(),
            ),
            (
                "listener.small.queue_drop",
                self.small_queue_drop.to_owned(),
            ),
            ("listener.strict.addr", "0.0.0.0:1885".to_owned()),
            (
                "listener.strict.max_queued_messages",
                SMALL_QUEUE_MESSAGES.to_string(),
            ),
            ("listener.strict.queue_drop", "refuse".to_owned()),
            (
                "mqtt.max_queued_bytes",
                if self.has_little_room {
                    "24KiB"
                } else {
                    "auto"
                }
                .to_owned(),
            ),
        ];
        let mut settings = Vec::from(settings);
        if let Some(seconds) = self.default_expiry_seconds {
            settings.push(("mqtt.session_expiry_default", format!("{seconds}s")));
        }
        if self.has_small_table {
            settings.push(("mqtt.max_table_bytes", "64KiB".to_owned()));
        }
        for (key, value) in self.own_settings.get(&machine.id).into_iter().flatten() {
            settings.retain(|(usual, _)| usual != key);
            settings.push((key, value.clone()));
        }
        let flag = |(key, value): (&str, String)| FlagValue {
            flag: key.to_owned(),
            key: key.to_owned(),
            value,
        };
        let sources = Sources {
            flags: settings.into_iter().map(flag).collect(),
            ..Sources::default()
        };
        Ok(raftmq_config::load(&sources)?.config)
    }

    fn limits(&self, usual: Limits) -> Limits {
        Limits {
            snapshot_log_bytes: self.snapshot_log_bytes,
            log_keep_bytes: self.log_keep_bytes,
            segment_bytes: self.segment_bytes,
            batch_bytes: self.batch_bytes,
            packet_ids: self.packet_ids,
            broadcasts: self.broadcasts,
            spill_memory_bytes: self.spill_memory_bytes,
            // From 256 KiB a second, so that faults meet a copy of the streams.
            copy_bytes_per_second: 256 * self.batch_bytes as u64,
            ..usual
        }
    }
}

#[derive(Default)]
struct Shared {
    engine: OnceLock<Arc<Engine>>,
    exit: OnceLock<Result<(), String>>,
    stop: Notify,
}

pub struct Process {
    pub machine: Arc<Machine>,
    runtime: Runtime,
    shared: Arc<Shared>,
}

impl Process {
    pub fn start(
        machine: Machine,
        setup: &Setup,
        network: &Network,
        database: &Database,
    ) -> Process {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime");
        let (machine, shared) = (Arc::new(machine), Arc::<Shared>::default());
        let config = setup.config(&machine).expect("valid settings");
        let (setup, network, own) = (setup.clone(), network.clone(), shared.clone());
        let database = database.clone();
        runtime.spawn(async move {
            let exit = Box::pin(serve(config, setup, network, database, &own)).await;
            own.exit.get_or_init(|| exit);
        });
        Process {
            machine,
            runtime,
            shared,
        }
    }

    /// Runs all work that is ready, and moves the clock by a millisecond.
    pub fn step(&self) {
        self.run(async { tokio::time::sleep(Duration::from_millis(1)).await });
    }

    /// Moves the clock without running anything in between, as after SIGCONT.
    pub fn skip(&self, time: Duration) {
        self.run(tokio::time::advance(time));
    }

    fn run(&self, work: impl Future<Output = ()>) {
        self.machine.enter(|| self.runtime.block_on(work));
    }

    /// SIGTERM.
    pub fn ask_to_stop(&self) {
        self.shared.stop.notify_one();
    }

    pub fn exit(&self) -> Option<&Result<(), String>> {
        self.shared.exit.get()
    }

    /// Looks at the engine, as the HTTP API does. `None` while the store opens.
    pub fn ask<T>(&self, question: impl FnOnce(&Arc<Engine>) -> T) -> Option<T> {
        let _runtime = self.runtime.enter();
        self.machine
            .enter(|| self.shared.engine.get().map(question))
    }

    pub fn is_ready(&self) -> bool {
        self.ask(|engine| engine.store.health().state.is_current()) == Some(true)
    }

    pub fn state(&self) -> Option<NodeState> {
        self.ask(|engine| engine.store.health().state)
    }

    pub fn has_lease(&self) -> bool {
        self.ask(|engine| engine.lease.is_held()) == Some(true)
    }

    /// Starts work in this process. The cell stays empty if the process ends first.
    pub fn begin<T, F>(&self, work: impl FnOnce(Arc<Engine>) -> F) -> Arc<OnceLock<T>>
    where
        T: Send + Sync + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let result = Arc::new(OnceLock::new());
        self.ask(|engine| {
            let (work, result) = (work(engine.clone()), result.clone());
            tokio::spawn(async move {
                let answer = work.await;
                if crate::machine::has_power() {
                    _ = result.set(answer);
                }
            });
        });
        result
    }

    pub fn end(self) {
        let Process {
            machine,
            runtime,
            shared,
        } = self;
        machine.enter(|| drop((runtime, shared)));
    }
}

/// The order of `Node::start` and `Node::stop` in the program, without plugins and HTTP.
async fn serve(
    config: Config,
    setup: Setup,
    network: Network,
    database: Database,
    shared: &Shared,
) -> Result<(), String> {
    let id = config.node.id as usize;
    let port = ClusterPort::new(&config)
        .expect("no TLS")
        .over(Arc::new(PeerPort(network.clone(), id)));
    let mut store = store_config(&config, config.rpc_listen_addr(), port.dialer());
    store.limits = setup.limits(store.limits);
    if let Some(time) = &mut store.timing.abandoned_after {
        *time = ABANDONED_AFTER;
    }
    let wanted = raftmq_store::WantedMembers {
        peers: store.peers.clone(),
        is_drained: false,
    };
    let parts = Parts {
        store,
        cluster_port: port,
        password_checker: None,
        listeners: raftmq_net::listener::all(&config).expect("no TLS"),
        extensions: Arc::new(ExtensionsCell::new(Extensions {
            retain: Some(RetainLimits {
                messages_max: None,
                payload_bytes_max: None,
                age_max: None,
            }),
            ..Extensions::default()
        })),
        shards: setup.shards,
    };
    let mut lifecycle = Lifecycle::open(&config, parts)
        .await
        .map_err(|error| error.to_string())?;
    let engine = lifecycle.engine().clone();
    if setup.manages_members {
        engine.store.want_members(wanted);
    }
    let sockets = (0..setup.shards).map(|_| Vec::new()).collect();
    lifecycle
        .start(&config, sockets, Vec::new())
        .expect("no thread is needed");
    let import = tokio::spawn(raftmq_legacy::run(
        engine.clone(),
        config.node.data_dir.clone(),
        None,
    ));
    let servers = vec![lifecycle.serve_peers(None, Routes::default()), import];
    for port in [MQTT_PORT, SMALL_QUEUE_PORT, REFUSING_PORT] {
        let (engine, network) = (engine.clone(), network.clone());
        tokio::spawn(async move {
            for shard in 0..usize::MAX {
                let stream = poll_fn(|cx| network.poll_accept(id, port, cx)).await;
                local_client::accept(&engine, port - MQTT_PORT, shard, stream);
            }
        });
    }
    let supervision = Supervisor::launch(engine.clone(), vec![Arc::new(database)], || {
        Ok(Handle::current())
    });
    shared.engine.get_or_init(|| engine.clone());
    let exit = tokio::select! {
        () = shared.stop.notified() => Ok(()),
        reason = engine.store.failed() => Err(reason),
    };
    let limit = config.node.stop_timeout;
    let deadline = Instant::now() + limit;
    supervision.hand_over(limit / 3).await;
    lifecycle.leave(limit).await;
    lifecycle.await_sockets(deadline - limit / 3).await;
    lifecycle.stop(deadline, servers).await;
    exit
}
