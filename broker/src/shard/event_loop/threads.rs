//! The threads of the shards.

use super::{flusher, mailbox, queue_events, timers};
use crate::{
    engine::Engine,
    ids::ShardId,
    listener::open::ListenSocket,
    shard::{Shard, ShardRef, connect::accept, handle::Handle},
};
use parking_lot::Mutex;
use std::{sync::Arc, thread::JoinHandle};

/// A busy shard polls its sockets after this many tasks. That costs a system call, so the tasks of a turn should fit.
const TASKS_BETWEEN_POLLS: u32 = 256;

/// The running shards of a node.
pub struct ShardThreads {
    threads: Vec<JoinHandle<()>>,
}

impl ShardThreads {
    /// Waits until all shards have ended.
    pub fn join(self) {
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("the thread of a shard panicked: restart this node");
            }
        }
    }
}

/// The listening sockets of one shard, each with the index of its listener in the engine.
pub type ListenSockets = Vec<(usize, ListenSocket)>;

/// Starts one shard thread for each set of listening sockets.
///
/// # Errors
/// The operating system cannot create a thread.
pub fn start(
    engine: &Arc<Engine>,
    listen_sockets: Vec<ListenSockets>,
) -> std::io::Result<ShardThreads> {
    let mut threads = Vec::with_capacity(listen_sockets.len());
    for (index, listen_sockets) in listen_sockets.into_iter().enumerate() {
        let id = ShardId(index as u16);
        let engine = engine.clone();
        let thread = std::thread::Builder::new()
            .name(format!("shard-{index}"))
            .spawn(move || {
                if let Err(error) = run(id, engine, listen_sockets) {
                    tracing::error!(%error, shard = id.0, "a shard could not start, so some clients cannot connect: restart this node");
                }
            })?;
        threads.push(thread);
    }
    Ok(ShardThreads { threads })
}

fn run(id: ShardId, engine: Arc<Engine>, listen_sockets: ListenSockets) -> std::io::Result<()> {
    let mailbox = engine.mailboxes[id.index()].clone();
    let (parking, waking) = (mailbox.clone(), mailbox.clone());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .event_interval(TASKS_BETWEEN_POLLS)
        .on_thread_park(move || parking.door.open())
        .on_thread_unpark(move || waking.door.close())
        .build()?;
    runtime.block_on(async move {
        let mut ended = engine.ended.clone();
        let listeners = engine.listeners.clone();
        let shard: ShardRef =
            Arc::new_cyclic(|me| Mutex::new(Shard::new(id, engine, Handle::new(me.clone()))));
        mailbox.door.lead_to(&shard);
        for (place, listen_socket) in listen_sockets {
            accept::start(&shard, listen_socket, listeners[place].clone())?;
        }
        tokio::spawn(mailbox::receive_mail(shard.clone(), mailbox));
        tokio::spawn(flusher::flusher(shard.clone()));
        tokio::spawn(queue_events::await_outcomes(shard.clone()));
        tokio::spawn(timers::sweeper(shard.clone()));
        tokio::spawn(timers::resumer(shard));
        let _ = ended.wait_for(|end| *end).await;
        Ok(())
    })
}
