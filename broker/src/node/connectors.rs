//! The connectors of this node: their targets, their threads and their supervisor.

use parking_lot::Mutex;
use raftmq_connector_api::{Definition, Failure, Message, Preview, Setup, Target};
use raftmq_connector_runner::{
    Connectors, Status, Statuses, Supervision, Supervisor, dry_run, probe, secrets, timeout_of,
};
use raftmq_engine::{Engine, survive_panics};
use raftmq_proto::v1::{ClaimConnector, ConnectorTestReply};
use std::{fmt::Display, io, sync::Arc, time::Duration};
use tokio::runtime::{Builder, Handle, Runtime};

/// One thread encodes a batch while another serves its connection. More let several connectors work at once.
const THREADS_MIN: usize = 2;
const THREADS_MAX: usize = 4;
/// An operator waits for a test, so it gets less time than a batch.
const PROBE_TIME_MAX: Duration = Duration::from_secs(15);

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
    /// Starts the supervisor.
    pub fn start(engine: &Arc<Engine>) -> (NodeConnectors, Supervision) {
        let threads = Arc::<Threads>::default();
        let shared = threads.clone();
        let supervision = Supervisor::launch(engine.clone(), targets(), move || shared.handle());
        let connectors = NodeConnectors {
            cluster: Connectors::new(engine.clone(), targets()),
            statuses: supervision.statuses.clone(),
            threads,
        };
        (connectors, supervision)
    }

    /// The connectors that this node runs or has run.
    pub fn statuses(&self) -> Vec<Status> {
        self.statuses.all()
    }

    /// Tests a target from this node, and proposes `claim` if it works.
    pub async fn test(
        &self,
        definition: &Definition,
        claim: Option<ClaimConnector>,
    ) -> ConnectorTestReply {
        let tested = async {
            let probing =
                |target: Arc<dyn Target>, setup| async move { probe(&*target, &setup).await };
            let remarks = self.on_threads(definition, probing).await?;
            if let Some(claim) = claim {
                let claimed = self.cluster.claim(claim).await;
                claimed.map_err(|error| Failure::Unavailable(error.to_string()))?;
            }
            Ok::<_, Failure>(remarks)
        };
        let tested = tested.await;
        ConnectorTestReply {
            failure: tested.as_ref().err().map(Failure::to_string),
            remarks: tested.unwrap_or_default(),
        }
    }

    /// The values that the target would store for a sample.
    pub async fn dry_run(
        &self,
        definition: &Definition,
        sample: Message<'_>,
    ) -> Result<Option<Vec<Preview>>, Failure> {
        let it = sample.publication;
        let [topic, publisher, user] = [it.topic, it.publisher, sample.user].map(str::to_owned);
        let (payload, at_ms) = (it.payload.to_vec(), sample.at_ms);
        let running = |target: Arc<dyn Target>, setup| async move {
            let mut message = Message::sample(&topic, &payload);
            (message.at_ms, message.user, message.publication.publisher) =
                (at_ms, &user, &publisher);
            dry_run(&*target, &setup, message).await
        };
        self.on_threads(definition, running).await
    }

    /// Reads the secrets, and runs a call of the target on the connectors' threads.
    async fn on_threads<
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    >(
        &self,
        definition: &Definition,
        call: impl FnOnce(Arc<dyn Target>, Setup) -> F,
    ) -> Result<T, Failure> {
        let failed = |why: &dyn Display| {
            Failure::Unavailable(format!("this node could not run the test: {why}"))
        };
        let target = self.cluster.target(definition);
        let target = target.map_err(|error| Failure::Misconfigured(error.to_string()))?;
        let threads = self.threads.handle().map_err(|error| failed(&error))?;
        let copy = definition.clone();
        let reading = threads
            .spawn_blocking(move || secrets::resolve(&copy))
            .await;
        let setup = Setup {
            secrets: reading.map_err(|_| failed(&"it stops"))??,
            timeout: timeout_of(definition).min(PROBE_TIME_MAX),
            ..self.cluster.setup_for_probe(definition)
        };
        let calling = threads.spawn(call(target, setup)).await;
        calling.map_err(|_| failed(&"its task has ended"))?
    }
}
