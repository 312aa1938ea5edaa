//! Keeps the messages of a new connection behind the wills of a node that has died, restarted or stopped (G6).
//!
//! A device can return under another client identifier, so nothing links its "online" to its will "offline". Every new
//! connection therefore waits for all such wills. CONNACK waits only briefly; after that, the client's PUBLISH waits.

use super::{old_connection::ARRIVAL_POLL, queue_claim::await_carried};
use crate::{
    scheduler,
    session::{connection::ConnectionId, entries::SessionKey},
    shard::{Shard, ShardRef},
};
use raftmq_store::table::WillPosition;
use std::time::Duration;
use tokio::{sync::watch, time::timeout};

/// The longest delay of CONNACK. It keeps a client's timeout for CONNECT independent of the size of the fleet.
const CONNACK_DELAY_MAX: Duration = Duration::from_millis(500);

/// The wait that all new connections of a shard share.
#[derive(Default)]
pub(super) struct LostWills {
    /// No later message of this shard can overtake the wills up to here.
    delivered: WillPosition,
    /// Set while [`follow`] runs. The channel closes at its end.
    wait: Option<watch::Sender<()>>,
}

/// Call this when the claim has passed the fence, because each other node has then either reported or gone down.
pub(super) async fn delay_connack(shard: &ShardRef) {
    if let Some(mut wait) = join_wait(shard) {
        let _ = Box::pin(timeout(CONNACK_DELAY_MAX, wait.changed())).await;
    }
}

/// Counts the rest of the wait as an open request of the connection, which pauses it at its first PUBLISH.
pub(super) fn delay_publishes(shard: &ShardRef, key: SessionKey, id: ConnectionId) {
    let Some(mut wait) = join_wait(shard) else {
        return;
    };
    shard.lock().subscriptions().request_begun(key);
    let shard = shard.clone();
    scheduler::spawn(async move {
        let _ = wait.changed().await;
        let mut shard = Shard::enter(&shard);
        shard.subscriptions().uncount_request(key, id);
        shard.deliverer().send_pending(key);
    });
}

/// `None`: no will is on its way.
fn join_wait(shard: &ShardRef) -> Option<watch::Receiver<()>> {
    let mut locked = shard.lock();
    let last = locked.engine.store.last_lost_will();
    let wills = &mut locked.arrivals.lost_wills;
    if last == Some(wills.delivered) {
        return None;
    }
    let wait = wills.wait.get_or_insert_with(|| {
        scheduler::spawn(follow(shard.clone()));
        watch::Sender::new(())
    });
    Some(wait.subscribe())
}

/// Waits until the queues, the mailboxes of all nodes and the subscribers of this shard have the wills.
async fn follow(shard: ShardRef) {
    let engine = shard.lock().engine.clone();
    let id = shard.lock().id;
    let store = &engine.store;
    let delivered = loop {
        let last = store.last_lost_will();
        let Some(last) = last.filter(|last| store.has_passed_fence(last.index)) else {
            tokio::time::sleep(ARRIVAL_POLL).await;
            continue;
        };
        await_carried(&shard, &engine, last.place).await;
        engine.mailboxes[id.index()].ask(|_| ()).await;
        // Another node can have died meanwhile.
        if store.last_lost_will() == Some(last) {
            break last;
        }
    };
    shard.lock().arrivals.lost_wills = LostWills {
        delivered,
        wait: None,
    };
}
