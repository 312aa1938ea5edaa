//! Answers the node to which a client has moved, when the old connection has nothing on its way any more.

use super::old_connection::read_received_bytes;
use crate::{
    node::{engine::Engine, mailbox::Mail},
    scheduler,
    shard::{Shard, ShardRef, proposals},
};
use raftmq_plugin_api::NoticeKind;
use raftmq_proto::v1;
use std::{sync::atomic::Ordering, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

/// The longest wait before the answer. The caller waits twice as long, so the answer reaches it on a slow network, too.
const ROUND: Duration = Duration::from_millis(250);
/// A link acknowledges QoS 0 within 2 ms, and does not wake the shard for it.
const LINK_POLL: Duration = Duration::from_millis(1);

/// Serves the request of the client's new node.
pub(crate) async fn serve_hear_out(
    engine: &Engine,
    request: v1::HearOutRequest,
) -> v1::HearOutReply {
    let (answer, answered) = oneshot::channel();
    engine
        .mailbox_of(&request.client_id)
        .put(Mail::Run(Box::new(move |shard| {
            let shard = shard.clone();
            scheduler::spawn(async move {
                let deadline = Instant::now() + ROUND;
                let is_busy = timeout_at(deadline, messages_arrived(&shard, &request.client_id))
                    .await
                    .is_err();
                // The claim does not make events late, so they are not worth another round.
                let _ = timeout_at(deadline, events_arrived(&shard, &request.client_id)).await;
                let _ = answer.send(v1::HearOutReply { is_busy });
            });
        })));
    answered.await.unwrap_or_default()
}

/// The table comes first, because a record can wait for it.
async fn messages_arrived(shard: &ShardRef, client_id: &str) {
    read_received_bytes(shard, client_id).await;
    commands_applied(shard, client_id).await;
    output_arrived(shard).await;
}

async fn commands_applied(shard: &ShardRef, client_id: &str) {
    let has_open_retained = {
        let shard = shard.lock();
        shard.proposals.has_retained() && shard.releases.awaited(client_id).is_none()
    };
    if has_open_retained {
        // No claim has the epoch 0, so this command changes nothing. Like a release, it follows the client's commands.
        let kind = Some(v1::op::Kind::ReleaseSession(v1::ReleaseSession {
            client_id: client_id.to_owned(),
            ..Default::default()
        }));
        let _ = proposals::ask(shard, v1::Op { kind }).await;
    }
    loop {
        let Some(decided) = shard.lock().releases.awaited(client_id) else {
            return;
        };
        decided.notified().await;
    }
}

/// Waits for the shard's records and publications so far. Telling the client's from the others would cost every message.
pub(crate) async fn output_arrived(shard: &ShardRef) {
    let (id, applied, links) = {
        let mut shard = Shard::enter(shard);
        (
            shard.id,
            shard.records_applied(),
            shard.output.unconfirmed(),
        )
    };
    let _ = applied.await;
    for (link, position) in links {
        while link.acknowledged(id).load(Ordering::Acquire) < position && !link.is_stalled() {
            tokio::time::sleep(LINK_POLL).await;
        }
    }
}

/// Waits until the plugins have passed on the end of the connection, so that it precedes the next "connected".
async fn events_arrived(shard: &ShardRef, client_id: &str) {
    let (engine, passed_on) = {
        let mut shard = Shard::enter(shard);
        let is_connected = shard
            .sessions
            .of_client(client_id)
            .is_some_and(|entry| entry.connection.is_some());
        if is_connected || !shard.reporter().wants(NoticeKind::ClientDisconnected) {
            return;
        }
        shard.reporter().hand_over_notices();
        (
            shard.engine.clone(),
            shard.extensions.get().listeners.flushed(),
        )
    };
    passed_on.await;
    // A message below `$SYS` reaches this shard as mail.
    engine.mailbox_of(client_id).ask(|_| ()).await;
    output_arrived(shard).await;
}
