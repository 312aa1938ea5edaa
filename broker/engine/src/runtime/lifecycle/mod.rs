//! Starts and stops the threads and tasks of an engine.

mod availability;
mod cluster_threads;
mod cluster_watch;
pub(crate) mod open;
mod own_settings;
mod peer_server;
pub(crate) mod store_config;
mod unsent_events;

use super::{
    delayed, drain,
    event_loop::{
        shutdown::close_all,
        threads::{self, ListenSockets, ShardThreads},
    },
    leader_duties,
};
use crate::{
    connect::quic,
    node::{engine::Engine, fatal::permanent, link},
};
use cluster_threads::ClusterThreads;
use futures::FutureExt;
use raftmq_config::Config;
use std::{
    io,
    net::UdpSocket,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinHandle};

/// Polling interval while waiting for connections and links to finish.
const DRAIN_POLL: Duration = Duration::from_millis(10);

/// Owns the threads and tasks of an engine. The caller uses [`open`](Self::open), [`start`](Self::start),
/// [`serve_peers`](Self::serve_peers), [`leave`](Self::leave), [`await_sockets`](Self::await_sockets) and
/// [`stop`](Self::stop), in this order.
pub struct Lifecycle {
    engine: Arc<Engine>,
    stopping: watch::Sender<bool>,
    ended: watch::Sender<bool>,
    cluster: ClusterThreads,
    /// `None` before the start.
    shards: Option<ShardThreads>,
    tasks: Vec<JoinHandle<()>>,
    unsent: unsent_events::Unsent,
}

impl Lifecycle {
    /// The state that all threads share.
    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// Starts the shards on their sockets, and the periodic work on the current runtime. Each QUIC socket comes with
    /// the index of its listener.
    ///
    /// # Errors
    /// The operating system cannot create a thread.
    pub fn start(
        &mut self,
        config: &Config,
        sockets: Vec<ListenSockets>,
        quic_sockets: Vec<(usize, UdpSocket)>,
    ) -> io::Result<()> {
        let engine = &self.engine;
        self.unsent.load(engine);
        leader_duties::start(engine);
        self.shards = Some(threads::start(engine, sockets)?);
        quic::start(engine, quic_sockets)?;
        let host = engine.link_host();
        engine.links.run(&host, self.cluster.handle());
        let permanent_tasks = [
            ("disk space", watch_disk(config, engine).boxed()),
            (
                "drains",
                drain::run(engine.clone(), config.node.drain_delay).boxed(),
            ),
            (
                "MQTT ports",
                availability::Availability::new(config, engine)
                    .run()
                    .boxed(),
            ),
            ("delayed messages", delayed::run(engine.clone()).boxed()),
            (
                "leader changes",
                cluster_watch::tell_leader(engine.clone()).boxed(),
            ),
            ("links", link::follow_members(host).boxed()),
        ];
        let spawn = |(name, task)| tokio::spawn(permanent(name, &engine.stopping, task));
        self.tasks.extend(permanent_tasks.map(spawn));
        self.tasks
            .push(tokio::spawn(cluster_watch::raise_protocol(engine.clone())));
        self.tasks
            .push(tokio::spawn(own_settings::spread(engine.clone())));
        Ok(())
    }

    /// Sends DISCONNECT 0x8B (Server shutting down) to the clients, and leaves the cluster.
    ///
    /// From the first disconnect to the node's `NodeDown`, new connections of all nodes wait for its wills (G6). So
    /// this waits only for the things that must precede `NodeDown`. The limits matter only without a majority.
    pub async fn leave(&self, stop_timeout: Duration) {
        self.stopping.send_replace(true);
        if let Some(queue) = &self.engine.extensions.current().event_queue {
            queue.begin_stop();
        }
        let _ = tokio::time::timeout(stop_timeout / 3, close_all(&self.engine)).await;
        self.engine.store.shutdown(stop_timeout / 3).await;
    }

    /// Waits until all sockets are closed and the links are acknowledged, at most until `end`.
    pub async fn await_sockets(&self, end: Instant) {
        loop {
            let links_are_empty = self.engine.links.list();
            let links_are_empty = links_are_empty.iter().all(|link| link.held_bytes() == 0);
            if links_are_empty && self.engine.entrance.admission.open() == 0 {
                return;
            }
            if Instant::now() >= end {
                tracing::warn!("stopping with connections or links that were not finished in time");
                return;
            }
            tokio::time::sleep(DRAIN_POLL).await;
        }
    }

    /// Keeps the webhook's unsent events, and ends all threads. `others` are the caller's tasks that end with [`Engine::ended`].
    pub async fn stop(self, deadline: Instant, others: Vec<JoinHandle<()>>) {
        let left = || deadline.saturating_duration_since(Instant::now());
        let kept = self.unsent.hand_over(&self.engine).await;
        self.unsent.save(kept);
        self.ended.send_replace(true);
        for task in others.into_iter().chain(self.tasks) {
            let _ = tokio::time::timeout(left().max(DRAIN_POLL), task).await;
        }
        if let Some(shards) = self.shards {
            let joined = raftmq_platform::spawn_blocking(move || shards.join());
            let _ = tokio::time::timeout(left().max(DRAIN_POLL), joined).await;
        }
    }
}

fn watch_disk(config: &Config, engine: &Arc<Engine>) -> impl Future<Output = ()> + use<> {
    let (engine, dir) = (engine.clone(), config.node.data_dir.clone());
    async move { engine.disk_watch.run(&dir, engine.ended.clone()).await }
}
