//! The stream to one peer: connects, identifies this node, resends batches that may be lost, then sends new ones.

use super::{
    framing::{self, Incoming},
    host::{Host, origin},
    outbox::Link,
};
use crate::cluster_port::{LINK_PREFACE, LinkReader, LinkStream};
use raftmq_mqtt::publication::FRAME_VERSION;
use raftmq_proto::v1::{self, link_reply};
use raftmq_store::cause;
use std::{io, sync::Arc, time::Duration};
use tokio::io::AsyncWriteExt;
use tonic::{Code, Status};

/// Pause before the stream is opened again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// Polling interval while the peer is not a member.
const REST: Duration = Duration::from_millis(200);
/// The same after a refusal that will last. It limits the lookups and handshakes.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);
/// How long a peer may take to accept the connection and answer its hello.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(3);
/// Polling interval while the table catches up with the peer's.
const CATCH_UP_POLL: Duration = Duration::from_millis(1);

/// Keeps the stream to a peer going until the node ends.
pub async fn run(host: Arc<Host>, link: Arc<Link>) {
    let mut ended = host.ended.clone();
    let forever = async {
        loop {
            give_up_if_down(&host, &link);
            let Some(address) = host.links.follow_address(&link) else {
                tokio::time::sleep(REST).await;
                continue;
            };
            let status = stream(&host, &link, &address).await;
            link.set_up(false);
            let refusal = host.store.peer_versions().refusal(link.peer(), &status);
            link.set_trouble(refusal.unwrap_or_else(|| cause(&status)));
            let mut pause = RECONNECT_PAUSE;
            if status.code() == Code::FailedPrecondition {
                link.redial();
                pause = REFUSED_PAUSE;
            }
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        () = forever => {}
        _ = ended.wait_for(|end| *end) => {}
    }
}

/// Drops the pending publications if the peer is down or removed. Usually the observer does this, but
/// installing a snapshot produces no events.
fn give_up_if_down(host: &Host, link: &Link) {
    let down_at = {
        let table = host.store.table().read();
        let is_up = table.is_node_up(link.peer().into());
        (!is_up).then(|| table.applied_index())
    };
    if let Some(index) = down_at {
        link.peer_is_down(index);
    }
}

/// Runs one stream, and returns the reason for its end. `cluster_log` reports it to the operator.
async fn stream(host: &Host, link: &Link, address: &str) -> Status {
    let opened = tokio::time::timeout(WELCOME_TIMEOUT, open(host, link, address)).await;
    let (stream, welcome) = match opened {
        Ok(Ok(opened)) => opened,
        Ok(Err(status)) => return status,
        Err(_) => return Status::deadline_exceeded("no welcome in time"),
    };
    if let Some(speaker) = &welcome.speaker {
        host.store.peer_versions().note(speaker);
    }
    tracing::debug!(peer = link.peer(), address, "the link is up");
    link.set_up(true);
    // Skip the batches that the peer has received. Only the acknowledgements say whether it has delivered them.
    let transmitting = link.transmit(stream.writer, welcome.last_seq);
    let error = tokio::select! {
        error = transmitting.run() => error,
        error = read_acks(host, link, stream.reader, welcome.last_seq) => error,
    };
    tracing::debug!(peer = link.peer(), %error, "the link is down");
    Status::unavailable(error.to_string())
}

/// Connects, and exchanges hello and welcome.
async fn open(
    host: &Host,
    link: &Link,
    address: &str,
) -> Result<(LinkStream<Incoming<LinkReader>>, v1::LinkWelcome), Status> {
    let identity = host.store.identity();
    if identity.cluster_id.is_none() {
        return Err(Status::unavailable(
            "this node does not belong to a cluster yet",
        ));
    }
    let port = &host.cluster_port;
    let dialed = port.dial_link(address).await;
    let LinkStream { reader, mut writer } = dialed.map_err(Status::from_error)?;
    let hello = v1::LinkHello {
        origin: origin(&host.store),
        from_node_id: host.node_id,
        from_incarnation: identity.incarnation,
        to_node_id: link.peer(),
        frame_version: FRAME_VERSION,
        first_seq: link.first_seq(),
        numbered_since: link.numbering,
    };
    let (mut reader, mut bytes) = (Incoming::new(reader), LINK_PREFACE.to_vec());
    framing::put(&hello, &mut bytes);
    let exchange = async {
        writer.write_all(&bytes).await?;
        writer.flush().await?;
        reader.next::<v1::LinkReply>().await
    };
    let reply = exchange.await;
    match reply
        .map_err(|error| Status::unavailable(port.explain(&error)))?
        .kind
    {
        Some(link_reply::Kind::Welcome(welcome)) => Ok((LinkStream { reader, writer }, welcome)),
        Some(link_reply::Kind::Refusal(refusal)) => Err(match refusal.is_passing {
            true => Status::unavailable(refusal.reason),
            false => Status::failed_precondition(refusal.reason),
        }),
        Some(link_reply::Kind::AckedSeq(_)) | None => {
            Err(Status::internal("the first reply is not a welcome"))
        }
    }
}

/// `come_before` is the last batch that an earlier stream has carried.
async fn read_acks(
    host: &Host,
    link: &Link,
    mut replies: Incoming<LinkReader>,
    come_before: u64,
) -> io::Error {
    let mut closed_upto = 0;
    loop {
        let reply = match replies.next::<v1::LinkReply>().await {
            Ok(reply) => reply,
            Err(error) => return error,
        };
        let Some(link_reply::Kind::AckedSeq(seq)) = reply.kind else {
            continue;
        };
        if reply.dropped_for > closed_upto {
            closed_upto = reply.dropped_for;
            Box::pin(until_closed(host, closed_upto)).await;
        }
        // For a batch of an earlier stream, the time would include the outage.
        if let Some(round_trip) = link.acknowledge(seq).filter(|_| seq > come_before) {
            link.measured(round_trip);
        }
    }
}

/// Waits until the shards have closed the connections that the table has ended up to the entry `index`. Their publishers
/// would otherwise get acknowledgements for the messages that the peer has dropped.
async fn until_closed(host: &Host, index: u64) {
    while host.store.status().applied_index < index {
        tokio::time::sleep(CATCH_UP_POLL).await;
    }
    for inbox in host.links.inboxes.iter() {
        inbox.caught_up().await;
    }
}
