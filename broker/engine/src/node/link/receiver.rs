//! The streams from peers: checks the sender, reads its batches in order, and sends acknowledgements back.

use super::{
    distribution::Distribution,
    framing::{self, BATCH_BYTES_MAX, Incoming},
    host::Host,
    progress::Progress,
};
use crate::cluster_port::{LINK_PREFACE, LinkReader, LinkStream, LinkWriter};
use futures::{StreamExt, future::BoxFuture};
use parking_lot::Mutex;
use raftmq_mqtt::publication::FRAME_VERSION;
use raftmq_proto::v1::{self, link_reply, link_server};
use std::{collections::HashMap, convert::Infallible, io, sync::Arc, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tonic::{Code, Request, Response, Status};

/// A peer's node id and incarnation.
type Sender = (u64, u64);

/// A peer's node id, and the name of its sequence numbers.
type Numbering = (u64, u64);

/// The reason for refusing the link of a node that is down, or is catching up.
pub(super) const SENDER_NOT_UP: &str = "the sender is not up in the table";

/// The node id used for a request that does not name its sender.
const UNNAMED: u64 = 0;

/// Polling interval while the table catches up with the sender's.
const CATCH_UP_POLL: Duration = Duration::from_millis(1);
/// How long a new connection may take to send its hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// Lets the shard of a client process the remaining packets of its old connection.
pub(crate) type HearOut =
    Arc<dyn Fn(v1::HearOutRequest) -> BoxFuture<'static, v1::HearOutReply> + Send + Sync>;

/// Accepts links from peers.
#[derive(Clone)]
pub struct LinkService {
    host: Arc<Host>,
    hear_out: HearOut,
    /// The receive progress for each peer's current process.
    progress: Arc<Mutex<HashMap<Numbering, Arc<Progress>>>>,
}

impl LinkService {
    /// Checks that the caller belongs to this cluster and uses a protocol version that this node supports.
    fn admit(&self, origin: Option<&v1::LinkOrigin>, from: u64) -> Result<(), Status> {
        let speaker = origin.and_then(|origin| origin.speaker.as_ref());
        let versions = self.host.store.peer_versions();
        versions.admit(speaker, from)?;
        let cluster_id = self.host.store.identity().cluster_id.unwrap_or_default();
        if cluster_id.is_empty() {
            // In a new cluster this passes within milliseconds, so the sender must try again soon.
            return Err(Status::unavailable(
                "it has an empty data directory, and is not part of the cluster yet",
            ));
        }
        if origin.is_none_or(|origin| origin.cluster_id != cluster_id) {
            return Err(Status::failed_precondition(
                "this node is part of another cluster",
            ));
        }
        speaker
            .into_iter()
            .for_each(|speaker| versions.note(speaker));
        Ok(())
    }

    /// Creates the service for this node's peers.
    pub(crate) fn new(host: Arc<Host>, hear_out: HearOut) -> LinkService {
        LinkService {
            host,
            hear_out,
            progress: Arc::default(),
        }
    }

    /// The gRPC service for requests.
    pub fn into_server(self) -> link_server::LinkServer<LinkService> {
        link_server::LinkServer::new(self)
    }

    /// Serves a peer's connection without HTTP/2 in a new task.
    pub fn accept(&self, stream: LinkStream) {
        let (service, mut ended) = (self.clone(), self.host.ended.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                // The sender reopens the stream.
                Err(error) = service.dispatch(stream) => tracing::debug!(%error, "a connection from a peer ended"),
                _ = ended.wait_for(|end| *end) => {}
            }
        });
    }

    async fn dispatch(
        &self,
        LinkStream { mut reader, writer }: LinkStream,
    ) -> io::Result<Infallible> {
        let mut preface = [0; LINK_PREFACE.len()];
        tokio::time::timeout(HELLO_TIMEOUT, reader.read_exact(&mut preface)).await??;
        match &preface {
            LINK_PREFACE => self.serve(Incoming::new(reader), writer).await,
            _ => Err(io::Error::other("the connection is not a link")),
        }
    }

    async fn serve(
        &self,
        mut batches: Incoming<LinkReader>,
        mut writer: LinkWriter,
    ) -> io::Result<Infallible> {
        let hello: v1::LinkHello = tokio::time::timeout(HELLO_TIMEOUT, batches.next()).await??;
        if let Err(status) = self.check(&hello) {
            let refusal = v1::LinkRefusal {
                reason: status.message().to_owned(),
                is_passing: status.code() == Code::Unavailable,
            };
            reply(&mut writer, link_reply::Kind::Refusal(refusal), 0).await?;
            return Err(io::Error::other(status));
        }
        let progress = self.progress_of((hello.from_node_id, hello.numbered_since));
        let last_seq = {
            let mut received = progress.received.lock().await;
            progress.begin_at(&mut received, hello.first_seq);
            *received
        };
        let welcome = v1::LinkWelcome {
            last_seq,
            speaker: Some(self.host.store.peer_versions().own()),
        };
        let sender = (hello.from_node_id, hello.from_incarnation);
        // Reading a backlog can use up the task's share of the runtime, and must not hold back the acknowledgements.
        let replies = send_replies(writer, welcome, progress.clone());
        tokio::select! {
            biased;
            ended = self.receive(sender, &progress, batches) => ended,
            ended = tokio::task::coop::unconstrained(replies) => ended,
        }
    }

    fn check(&self, hello: &v1::LinkHello) -> Result<(), Status> {
        self.admit(hello.origin.as_ref(), hello.from_node_id)?;
        if hello.to_node_id != self.host.node_id {
            return Err(Status::failed_precondition("this is another node"));
        }
        if hello.frame_version != FRAME_VERSION {
            return Err(Status::failed_precondition(
                "this node reads another version of frames",
            ));
        }
        self.check_alive((hello.from_node_id, hello.from_incarnation))
    }

    /// An incarnation that the cluster has declared down may not forward messages.
    fn check_alive(&self, (node, incarnation): Sender) -> Result<(), Status> {
        let table = self.host.store.table().read();
        let alive = table.is_up(node.into(), incarnation.into());
        if alive {
            Ok(())
        } else {
            Err(Status::unavailable(SENDER_NOT_UP))
        }
    }

    fn progress_of(&self, numbering: Numbering) -> Arc<Progress> {
        let mut progress = self.progress.lock();
        progress.retain(|known, _| known.0 != numbering.0 || *known == numbering);
        progress
            .entry(numbering)
            .or_insert_with(|| Arc::new(Progress::new()))
            .clone()
    }

    async fn receive(
        &self,
        sender: Sender,
        progress: &Arc<Progress>,
        mut incoming: Incoming<LinkReader>,
    ) -> io::Result<Infallible> {
        let mut distribution = Distribution::new(self.host.clone(), progress.clone());
        let mut batches: Vec<v1::LinkBatch> = Vec::new();
        incoming.bytes_max = BATCH_BYTES_MAX;
        loop {
            batches.push(incoming.next().await?);
            while let Some(batch) = incoming.next_buffered()? {
                batches.push(batch);
            }
            self.check_alive(sender).map_err(io::Error::other)?;
            let mut received = progress.received.lock().await;
            batches.retain(|batch| batch.seq > *received);
            let is_one_run = |a: &v1::LinkBatch, b: &v1::LinkBatch| {
                a.routed_at == b.routed_at && b.seq - 1 == a.seq
            };
            for run in batches.chunk_by(is_one_run) {
                if run[0].seq != *received + 1 {
                    return Err(io::Error::other("a batch is missing"));
                }
                self.catch_up(run).await;
                distribution.distribute(run).map_err(io::Error::other)?;
                *received += run.len() as u64;
            }
            batches.clear();
        }
    }

    /// Waits until the table has applied `routed_at`. The sender may have seen a subscription before this node
    /// has.
    ///
    /// No CONNACK waits for a drained node, so that one also waits for the claims of the publishers. Each of them can
    /// have published the will of an earlier connection, which must reach the offline sessions first (G6).
    async fn catch_up(&self, run: &[v1::LinkBatch]) {
        let owned_at = run.iter().map(|batch| batch.owned_at).max().unwrap_or(0);
        let is_behind = || {
            let table = self.host.store.table().read();
            let is_drained = || {
                let mut nodes = table.nodes();
                nodes.any(|(id, node)| id.0 == self.host.node_id && node.drain.is_some())
            };
            let applied = table.applied_index();
            applied < run[0].routed_at || (applied < owned_at && is_drained())
        };
        while is_behind() {
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    }
}

#[tonic::async_trait]
impl link_server::Link for LinkService {
    async fn hear_out(
        &self,
        request: Request<v1::HearOutRequest>,
    ) -> Result<Response<v1::HearOutReply>, Status> {
        let request = request.into_inner();
        self.admit(request.origin.as_ref(), UNNAMED)?;
        Ok(Response::new((self.hear_out)(request).await))
    }

    async fn adopt_events(
        &self,
        request: Request<v1::AdoptEventsRequest>,
    ) -> Result<Response<v1::AdoptEventsReply>, Status> {
        let request = request.into_inner();
        self.admit(request.origin.as_ref(), UNNAMED)?;
        let events = request.events.unwrap_or_default();
        let adopted = self.host.extensions.current().adopt_events(&events);
        adopted.map_err(Status::failed_precondition)?;
        Ok(Response::new(v1::AdoptEventsReply {}))
    }
}

/// Sends the welcome, the current acknowledgement, then each later one. Batches up to the welcome's `last_seq` have been
/// received, but may not be delivered yet. Each beat repeats the acknowledgement, as a sign of life.
async fn send_replies(
    mut writer: impl AsyncWrite + Unpin,
    welcome: v1::LinkWelcome,
    progress: Arc<Progress>,
) -> io::Result<Infallible> {
    reply(&mut writer, link_reply::Kind::Welcome(welcome), 0).await?;
    let acks = progress.acks();
    let (mut acks, mut beats, mut acked) = (std::pin::pin!(acks), framing::beats(), 0);
    loop {
        tokio::select! {
            biased;
            Some(seq) = acks.next() => acked = seq,
            _ = beats.tick() => {}
        }
        let dropped_for = progress
            .dropped_for
            .load(std::sync::atomic::Ordering::Acquire);
        reply(&mut writer, link_reply::Kind::AckedSeq(acked), dropped_for).await?;
    }
}

async fn reply(
    writer: &mut (impl AsyncWrite + Unpin),
    kind: link_reply::Kind,
    dropped_for: u64,
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(16);
    framing::put(
        &v1::LinkReply {
            kind: Some(kind),
            dropped_for,
        },
        &mut bytes,
    );
    writer.write_all(&bytes).await?;
    writer.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use link_reply::Kind::{AckedSeq, Welcome};

    #[tokio::test]
    async fn a_new_stream_acknowledges_accepted_batches_and_not_merely_received_ones() {
        let progress = Arc::new(Progress::new());
        progress.taken(1..=3);
        let welcome = v1::LinkWelcome {
            last_seq: 5,
            speaker: None,
        };
        let (writer, reader) = tokio::io::duplex(100);
        tokio::spawn(send_replies(writer, welcome.clone(), progress.clone()));
        let mut replies = Incoming::new(reader);
        let mut next = async || replies.next::<v1::LinkReply>().await.unwrap().kind.unwrap();
        assert_eq!(next().await, Welcome(welcome));
        assert_eq!(next().await, AckedSeq(3));
        progress.taken(5..=5);
        assert_eq!(next().await, AckedSeq(3), "a sign of life");
        progress.taken(4..=4);
        assert_eq!(next().await, AckedSeq(5));
    }
}
