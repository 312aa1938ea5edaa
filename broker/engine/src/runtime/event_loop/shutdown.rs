//! Ends all connections at once: the node stops, or the cluster has declared it down.

use crate::{
    connect::hear_out::output_arrived,
    node::{engine::Engine, mailbox::Mail},
    scheduler,
    shard::deliver::Discard,
    shard::{
        Shard, ShardRef,
        disconnect::planned::{self, Plan},
    },
};
use futures::future::join_all;
use raftmq_mqtt::codec::ReasonCode;
use std::time::Duration;
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

/// The longest wait for the plugins. A message below `$SYS` needs a node that serves, and the webhook ends its own wait
/// after 100 ms.
const EVENTS_TIMEOUT: Duration = Duration::from_secs(1);

/// Disconnects the clients of a stopping node. Returns when its `NodeDown` can follow: that entry fails open records,
/// publishes the wills, and ends the wait of a client's new node for its messages and events.
pub(crate) async fn close_all(engine: &Engine) {
    on_all_shards(engine, close_connections).await;
    let flushed = engine.extensions.current().listeners.flushed();
    let _ = timeout(EVENTS_TIMEOUT, flushed).await;
    on_all_shards(engine, |shard| async move { output_arrived(&shard).await }).await;
}

async fn on_all_shards<F: Future<Output = ()> + Send + 'static>(
    engine: &Engine,
    work: fn(ShardRef) -> F,
) {
    let finished = engine.mailboxes.iter().map(|mailbox| {
        let (finish, finished) = oneshot::channel();
        mailbox.put(Mail::Run(Box::new(move |shard| {
            let work = work(shard.clone());
            scheduler::spawn(async move {
                work.await;
                let _ = finish.send(());
            });
        })));
        finished
    });
    join_all(finished).await;
}

async fn close_connections(shard: ShardRef) {
    Shard::enter(&shard).stop();
    while !shard.lock().sessions.connected_keys().is_empty() {
        sleep(planned::POLL).await;
    }
    Shard::enter(&shard).reporter().hand_over_notices();
}

impl Shard {
    /// Disconnects all clients because the node is stopping. The node's own `NodeDown` releases their sessions.
    fn stop(&mut self) {
        self.stopping = true;
        self.engine.store.begin_closing();
        self.flush();
        let connected = self.sessions.connected_keys().into_iter();
        self.disconnector()
            .close_when_answered(connected.map(|key| (key, Plan::Stop)));
    }

    /// Closes all connections after the cluster declared this running node down, and discards the session
    /// entries. Proposes nothing, because the cluster has already released the sessions.
    pub(super) fn lost_life(&mut self) {
        for key in self.sessions.keys() {
            self.disconnector()
                .drop_connection(key, ReasonCode::ServerBusy);
            let Some(entry) = self.sessions.get(key) else {
                continue;
            };
            if !entry.ownership.is_claiming() {
                self.disconnector().discard_for(key, Discard::NodeFailed);
            }
        }
        self.life = self.engine.life();
        self.routes.forget_all();
        self.reports.resume_disconnections();
    }
}
