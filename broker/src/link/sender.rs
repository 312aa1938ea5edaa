//! The stream to one peer: connects, identifies this node, resends batches that may be lost, then sends new ones.

use super::Link;
use crate::engine::Engine;
use raftmq_mqtt::publication::FRAME_VERSION;
use raftmq_proto::v1::{self, link_client::LinkClient, link_reply, link_request};
use raftmq_store::cause;
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, transport::Channel};

/// Pause before the stream is opened again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// Polling interval while the peer is not a member.
const REST: Duration = Duration::from_millis(200);
/// Batches handed to the transport and not yet sent.
const BATCHES_AHEAD: usize = 16;
/// How long a peer may take to answer a hello.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of probes on an idle link.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the stream to a peer going until the node ends.
pub async fn run(engine: Arc<Engine>, link: Arc<Link>) {
    let mut ended = engine.ended.clone();
    let forever = async {
        loop {
            give_up_if_down(&engine, &link);
            let Some(channel) = engine.links.channel(&engine, &link) else {
                tokio::time::sleep(REST).await;
                continue;
            };
            let ended = stream(&engine, &link, channel).await;
            link.set_up(false);
            if let Err(status) = ended {
                if status.code() == tonic::Code::FailedPrecondition {
                    link.redial();
                }
                let versions = engine.store.peer_versions();
                let refusal = versions.refusal(link.peer(), &status);
                link.set_trouble(refusal.unwrap_or_else(|| cause(&status)));
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    };
    tokio::select! {
        () = forever => {}
        _ = ended.wait_for(|end| *end) => {}
    }
}

/// Drops the pending publications if the peer is down or removed. Usually the observer does this, but
/// installing a snapshot produces no events.
fn give_up_if_down(engine: &Engine, link: &Link) {
    let down_at = {
        let table = engine.store.table().read();
        let is_up = table.is_node_up(link.peer().into());
        (!is_up).then(|| table.applied_index())
    };
    if let Some(index) = down_at {
        link.peer_is_down(index);
    }
}

/// Runs one stream until it ends. `Ok` means that the peer closed it. `cluster_log` reports failures to the operator.
async fn stream(engine: &Engine, link: &Link, channel: Channel) -> Result<(), Status> {
    let identity = engine.store.identity();
    if identity.cluster_id.is_none() {
        return Err(Status::unavailable(
            "this node does not belong to a cluster yet",
        ));
    }
    let (requests, outgoing) = mpsc::channel(BATCHES_AHEAD);
    let numbered_since = link.numbered_since(identity.incarnation);
    let hello = v1::LinkHello {
        origin: engine.link_origin(),
        from_node_id: engine.node_id,
        from_incarnation: identity.incarnation,
        to_node_id: link.peer(),
        frame_version: FRAME_VERSION,
        first_seq: link.first_seq(),
        numbered_since,
    };
    send(&requests, link_request::Kind::Hello(hello)).await?;
    let client = LinkClient::new(channel);
    let mut client = client.max_encoding_message_size(super::MESSAGE_BYTES_MAX);
    let opening = async {
        let mut replies = client
            .forward(ReceiverStream::new(outgoing))
            .await?
            .into_inner();
        let welcome = replies.message().await?;
        Ok::<_, Status>((replies, welcome))
    };
    let (mut replies, first) = tokio::time::timeout(WELCOME_TIMEOUT, opening)
        .await
        .map_err(|_| Status::deadline_exceeded("no welcome in time"))??;
    let Some(link_reply::Kind::Welcome(welcome)) = first.and_then(|reply| reply.kind) else {
        return Err(Status::internal("the first reply is not a welcome"));
    };
    if let Some(speaker) = &welcome.speaker {
        engine.store.peer_versions().note(speaker);
    }
    tracing::debug!(
        peer = link.peer(),
        address = link.address(),
        "the link is up"
    );
    link.set_up(true);
    // Skip the batches that the peer has received. Only the acknowledgements say whether it has delivered them.
    let come_before = welcome.last_seq;
    for batch in link.unacknowledged_after(come_before) {
        send(&requests, link_request::Kind::Batch(batch)).await?;
    }
    let sending = async {
        loop {
            while let Some(batch) = link.next_batch() {
                send(&requests, link_request::Kind::Batch(batch)).await?;
            }
            tokio::select! {
                () = link.wake.notified() => {}
                () = tokio::time::sleep(PROBE_INTERVAL) => {
                    if let Some(probe) = link.probe() {
                        send(&requests, link_request::Kind::Batch(probe)).await?;
                    }
                }
            }
        }
    };
    let receiving = async {
        while let Some(reply) = replies.message().await? {
            match reply.kind {
                Some(link_reply::Kind::AckedSeq(seq)) => {
                    let round_trip = link.acknowledge(seq);
                    // For a batch of an earlier stream, the time would include the outage.
                    if let Some(round_trip) = round_trip.filter(|_| seq > come_before) {
                        link.measured(round_trip);
                    }
                }
                Some(link_reply::Kind::Welcome(_)) | None => {}
            }
        }
        Ok::<(), Status>(())
    };
    let ended: Result<(), Status> = tokio::select! {
        ended = sending => ended,
        ended = receiving => ended,
    };
    tracing::debug!(peer = link.peer(), reason = ?ended, "the link is down");
    ended
}

async fn send(
    requests: &mpsc::Sender<v1::LinkRequest>,
    kind: link_request::Kind,
) -> Result<(), Status> {
    let request = v1::LinkRequest { kind: Some(kind) };
    requests
        .send(request)
        .await
        .map_err(|_| Status::unavailable("the stream is closed"))
}
