//! The connectors of this node: their targets, their threads and their supervisor.

use parking_lot::Mutex;
use raftmq_connector_api::{Failure, Setup, Target};
use raftmq_connector_runner::{Connectors, Status, Statuses, Supervisor};
use raftmq_engine::{Engine, permanent, survive_panics};
use std::{io, sync::Arc};
use tokio::{
    runtime::{Builder, Handle, Runtime},
    task::JoinHandle,
};

/// One thread encodes a batch while another serves its connection. More let several connectors work at once.
const THREADS_MIN: usize = 2;
const THREADS_MAX: usize = 4;

/// All kinds of servers that a connector can reach.
pub(crate) fn targets() -> Vec<Arc<dyn Target>> {
    vec![
        Arc::new(raftmq_connector_postgres::Postgres),
        Arc::new(raftmq_connector_kafka::Kafka),
        Arc::new(raftmq_connector_nats::Nats),
        Arc::new(raftmq_connector_http::Http),
    ]
}

/// Runs all calls of targets, so that a slow or faulty client library delays neither Raft nor the shards. The threads
/// start at their first use.
#[derive(Default)]
struct Threads(Mutex<Option<Runtime>>);

impl Threads {
    fn handle(&self) -> io::Result<Handle> {
        let mut runtime = self.0.lock();
        if let Some(runtime) = &*runtime {
            return Ok(runtime.handle().clone());
        }
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
        let started = Builder::new_multi_thread()
            .worker_threads(cores.clamp(THREADS_MIN, THREADS_MAX))
            .thread_name("connectors")
            .on_thread_start(survive_panics)
            .enable_all()
            .build()?;
        Ok(runtime.insert(started).handle().clone())
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

/// A handle to the connectors. Clones share them.
#[derive(Clone)]
pub(super) struct NodeConnectors {
    /// The definitions and positions, which all nodes share.
    pub cluster: Connectors,
    statuses: Statuses,
    threads: Arc<Threads>,
}

impl NodeConnectors {
    /// Starts the supervisor. Its task ends when the stopping node has handed its connectors over.
    pub fn start(engine: &Arc<Engine>) -> (NodeConnectors, JoinHandle<()>) {
        let threads = Arc::<Threads>::default();
        let shared = threads.clone();
        let supervisor = Supervisor::new(engine.clone(), targets(), move || shared.handle());
        let connectors = NodeConnectors {
            cluster: Connectors::new(engine.clone(), targets()),
            statuses: supervisor.statuses(),
            threads,
        };
        (
            connectors,
            tokio::spawn(permanent("connectors", &engine.stopping, supervisor.run())),
        )
    }

    /// The connectors that this node runs or has run.
    pub fn statuses(&self) -> Vec<Status> {
        self.statuses.all()
    }

    /// Tests a connection from this node, with the time limit of `setup`.
    pub async fn probe(
        &self,
        target: Arc<dyn Target>,
        setup: Setup,
    ) -> Result<Vec<String>, Failure> {
        let failed =
            |why: String| Failure::Unavailable(format!("this node could not run the test: {why}"));
        let threads = self
            .threads
            .handle()
            .map_err(|error| failed(error.to_string()))?;
        let probing =
            threads.spawn(async move { raftmq_connector_runner::probe(&*target, &setup).await });
        probing
            .await
            .map_err(|_| failed("its task has ended".to_owned()))?
    }
}
