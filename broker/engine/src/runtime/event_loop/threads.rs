//! The threads of the shards.

use super::{deferred, flusher, mail, queue_events, timers, tls_threads::TlsThreads};
use crate::{
    connect::accept,
    node::{
        engine::Engine,
        fatal::{self, permanent},
        ids::{SHARDS_OF_POOL, ShardId},
        mailbox::Handle,
    },
    scheduler::{self, Pool, Tasks},
    shard::{Shard, ShardRef},
};
use parking_lot::Mutex;
use raftmq_net::listener::open::ListenSocket;
use std::{sync::Arc, thread::JoinHandle};

/// The running shards of a node.
pub struct ShardThreads {
    threads: Vec<JoinHandle<()>>,
    _tls: TlsThreads,
}

impl ShardThreads {
    /// Waits until all shards have ended.
    pub fn join(self) {
        for thread in self.threads {
            // A panic has ended the process before this returns.
            let _ = thread.join();
        }
    }
}

/// The listening sockets of one shard, each with the index of its listener in the engine.
pub type ListenSockets = Vec<(usize, ListenSocket)>;

/// Starts one shard, and one thread, for each set of listening sockets. Sockets with TLS get threads of their own.
///
/// # Errors
/// The operating system cannot create a thread or a poller.
pub fn start(
    engine: &Arc<Engine>,
    mut listen_sockets: Vec<ListenSockets>,
) -> std::io::Result<ShardThreads> {
    let tls = TlsThreads::start(engine, &mut listen_sockets)?;
    let count = listen_sockets.len();
    let (mut threads, mut listen_sockets) = (Vec::new(), listen_sockets.into_iter());
    for first in (0..count).step_by(SHARDS_OF_POOL) {
        let indexes = first..count.min(first + SHARDS_OF_POOL);
        let pool = Arc::new(Pool::new(indexes.len(), scheduler::processor_times)?);
        let (tasks, mut ended) = (pool.tasks(0).clone(), engine.ended.clone());
        pool.tasks(0).spawn(async move {
            let _ = ended.wait_for(|end| *end).await;
            tasks.stop_pool();
        });
        for (index, listen_sockets) in indexes.zip(&mut listen_sockets) {
            let (id, tasks) = (ShardId(index as u16), pool.tasks(index - first));
            tasks.spawn(begin(id, engine.clone(), tasks.clone(), listen_sockets));
            threads.extend(pool.add_thread(index - first, format!("shard-{index}"))?);
        }
    }
    Ok(ShardThreads { threads, _tls: tls })
}

/// Builds a shard, and starts its tasks.
async fn begin(id: ShardId, engine: Arc<Engine>, tasks: Tasks, listen_sockets: ListenSockets) {
    let mailbox = engine.mailboxes[id.index()].clone();
    let (listeners, stopping) = (engine.listeners.clone(), engine.stopping.clone());
    let shard: ShardRef =
        Arc::new_cyclic(|me| Mutex::new(Shard::new(id, engine, Handle::new(me.clone()))));
    mailbox.door.attach(&shard, tasks);
    for (place, listen_socket) in listen_sockets {
        if let Err(error) = accept::start(&shard, listen_socket, listeners[place].clone()) {
            fatal::end(&format!(
                "shard {} cannot accept connections: {error}",
                id.0
            ));
        }
    }
    scheduler::spawn(permanent(
        "a shard's mail",
        &stopping,
        mail::receive_mail(shard.clone(), mailbox),
    ));
    scheduler::spawn_bounded(permanent(
        "a shard's output",
        &stopping,
        flusher::flusher(shard.clone()),
    ));
    scheduler::spawn_bounded(permanent(
        "a shard's deferred work",
        &stopping,
        deferred::serve(shard.clone()),
    ));
    scheduler::spawn(permanent(
        "a shard's records",
        &stopping,
        queue_events::await_outcomes(shard.clone()),
    ));
    scheduler::spawn(permanent(
        "a shard's timers",
        &stopping,
        timers::run(shard.clone()),
    ));
    scheduler::spawn(permanent(
        "a shard's paused connections",
        &stopping,
        timers::resumer(shard),
    ));
}
