//! The streams from peers: distributes batches to the shards that have subscribers, and sends acknowledgements back.

use super::progress::{BatchGate, Progress};
use crate::{
    engine::Engine,
    ids::{ShardId, shard_of},
    router::{ShardSet, TopicCache},
    shard::{event_loop::mailbox::Mail, finish_old_connection},
};
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use raftmq_mqtt::{
    codec::QoS,
    publication::{FRAME_VERSION, Publication},
};
use raftmq_proto::v1::{self, link_reply, link_request, link_server};
use std::{collections::HashMap, pin::Pin, sync::Arc};
use tonic::{Request, Response, Status, Streaming};

/// A peer's node id and incarnation.
type Sender = (u64, u64);

/// The node id used for a request that does not name its sender.
const UNNAMED: u64 = 0;

/// Polling interval while the table catches up with the sender's.
const CATCH_UP_POLL: std::time::Duration = std::time::Duration::from_millis(1);

/// Accepts links from peers.
#[derive(Clone)]
pub struct LinkService {
    engine: Arc<Engine>,
    /// The receive progress for each peer's current process.
    progress: Arc<Mutex<HashMap<Sender, Arc<Progress>>>>,
}

impl LinkService {
    /// Checks that the caller belongs to this cluster and uses a protocol version that this node supports.
    fn admit(&self, origin: Option<&v1::LinkOrigin>, from: u64) -> Result<(), Status> {
        let speaker = origin.and_then(|origin| origin.speaker.as_ref());
        let versions = self.engine.store.peer_versions();
        versions.admit(speaker, from)?;
        if origin.is_none_or(|origin| origin.cluster_id != self.engine.cluster_id()) {
            return Err(Status::failed_precondition(
                "this node is part of another cluster",
            ));
        }
        speaker
            .into_iter()
            .for_each(|speaker| versions.note(speaker));
        Ok(())
    }

    /// Creates the service for this engine's peers.
    pub fn new(engine: Arc<Engine>) -> LinkService {
        LinkService {
            engine,
            progress: Arc::default(),
        }
    }

    /// The gRPC service.
    pub fn into_server(self) -> link_server::LinkServer<LinkService> {
        link_server::LinkServer::new(self)
            .max_decoding_message_size(super::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(super::MESSAGE_BYTES_MAX)
    }

    fn check(&self, hello: &v1::LinkHello) -> Result<(), Status> {
        self.admit(hello.origin.as_ref(), hello.from_node_id)?;
        if hello.to_node_id != self.engine.node_id {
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
        let table = self.engine.store.table().read();
        let alive = table.is_up(node.into(), incarnation.into());
        if alive {
            Ok(())
        } else {
            Err(Status::unavailable("the sender is not up in the table"))
        }
    }

    fn progress_of(&self, sender: Sender) -> Arc<Progress> {
        let mut progress = self.progress.lock();
        progress.retain(|(node, incarnation), _| *node != sender.0 || *incarnation == sender.1);
        progress
            .entry(sender)
            .or_insert_with(|| Arc::new(Progress::new()))
            .clone()
    }

    async fn receive(
        self,
        sender: Sender,
        progress: Arc<Progress>,
        mut requests: Streaming<v1::LinkRequest>,
    ) -> Result<(), Status> {
        let mut topics = TopicCache::new(self.engine.store.table().clone());
        while let Some(request) = requests.message().await? {
            let Some(link_request::Kind::Batch(batch)) = request.kind else {
                continue;
            };
            self.check_alive(sender)?;
            let mut received = progress.received.lock().await;
            if batch.seq <= *received {
                continue;
            }
            if batch.seq != *received + 1 {
                return Err(Status::data_loss("a batch is missing"));
            }
            self.catch_up(batch.routed_at).await;
            self.distribute(&batch, &progress, &mut topics)?;
            *received = batch.seq;
        }
        Ok(())
    }

    /// Waits until the table has applied `routed_at`. The sender may have seen a subscription before this node
    /// has.
    async fn catch_up(&self, routed_at: u64) {
        while self.engine.store.table().read().applied_index() < routed_at {
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    }

    /// Gives each shard the publications that it has subscribers for.
    fn distribute(
        &self,
        batch: &v1::LinkBatch,
        progress: &Arc<Progress>,
        topics: &mut TopicCache<ShardSet>,
    ) -> Result<(), Status> {
        let (parts, qos) = self.sort(batch, topics)?;
        progress.arrived(batch.seq, batch.frames.len(), qos);
        let count = parts.iter().filter(|part| !part.is_empty()).count();
        if count == 0 {
            progress.batch_taken(batch.seq);
            return Ok(());
        }
        let gate = BatchGate::new(progress, batch.seq, count);
        for (mailbox, frames) in self.engine.mailboxes.iter().zip(parts) {
            if !frames.is_empty() {
                mailbox.put(Mail::Publications {
                    frames,
                    routed_at: batch.routed_at,
                    gate: Some(gate.clone()),
                });
            }
        }
        Ok(())
    }

    /// The frames for each shard, and their highest QoS.
    fn sort(
        &self,
        batch: &v1::LinkBatch,
        topics: &mut TopicCache<ShardSet>,
    ) -> Result<(Vec<Vec<u8>>, QoS), Status> {
        let shards = self.engine.mailboxes.len();
        let resolver = self.engine.resolver();
        let mut parts = vec![Vec::<u8>::new(); shards];
        let mut qos = QoS::AtMostOnce;
        let mut append = |shard: ShardId, frame: &[u8]| {
            let part = &mut parts[shard.index()];
            if part.is_empty() {
                part.reserve(frame.len().max(batch.frames.len() / shards));
            }
            part.extend_from_slice(frame);
        };
        let mut rest = &batch.frames[..];
        while !rest.is_empty() {
            let (publication, behind) = Publication::parse(rest)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            let frame = &rest[..rest.len() - behind.len()];
            (rest, qos) = (behind, qos.max(publication.qos));
            if let Some(target) = publication.target {
                append(shard_of(target.client_id, shards), frame);
                continue;
            }
            let topic = publication.topic;
            let wanted = match topics.get(topic) {
                Some(wanted) => wanted,
                None => topics.resolve(topic, |table| resolver.local_shards(table, topic)),
            };
            for shard in wanted.iter() {
                append(shard, frame);
            }
        }
        Ok((parts, qos))
    }
}

type Replies = Pin<Box<dyn Stream<Item = Result<v1::LinkReply, Status>> + Send>>;

#[tonic::async_trait]
impl link_server::Link for LinkService {
    type ForwardStream = Replies;

    async fn forward(
        &self,
        request: Request<Streaming<v1::LinkRequest>>,
    ) -> Result<Response<Replies>, Status> {
        let mut requests = request.into_inner();
        let first = requests.message().await?.and_then(|request| request.kind);
        let Some(link_request::Kind::Hello(hello)) = first else {
            return Err(Status::invalid_argument("the first message is not a hello"));
        };
        self.check(&hello)?;
        let sender = (hello.from_node_id, hello.from_incarnation);
        let progress = self.progress_of((hello.from_node_id, hello.numbered_since));
        let last_seq = {
            let mut received = progress.received.lock().await;
            progress.begin_at(&mut received, hello.first_seq);
            *received
        };
        let acked = progress.clone().acks();
        let receiving = self.clone().receive(sender, progress, requests);
        let welcome = v1::LinkWelcome {
            last_seq,
            speaker: Some(self.engine.store.peer_versions().own()),
        };
        Ok(Response::new(replies(welcome, acked, receiving)))
    }

    async fn hear_out(
        &self,
        request: Request<v1::HearOutRequest>,
    ) -> Result<Response<v1::HearOutReply>, Status> {
        let request = request.into_inner();
        self.admit(request.origin.as_ref(), UNNAMED)?;
        finish_old_connection(&self.engine, request).await;
        Ok(Response::new(v1::HearOutReply {}))
    }
}

/// The reply stream: the welcome, the current acknowledgement, then each later one, until `receiving` ends. Batches up
/// to the welcome's `last_seq` have been received, but may not be delivered yet.
fn replies(
    welcome: v1::LinkWelcome,
    acked: impl Stream<Item = u64> + Send + 'static,
    receiving: impl Future<Output = Result<(), Status>> + Send + 'static,
) -> Replies {
    let reply = |kind| Ok(v1::LinkReply { kind: Some(kind) });
    let welcome = futures::stream::once(async move { reply(link_reply::Kind::Welcome(welcome)) });
    let acks = acked.map(move |seq| reply(link_reply::Kind::AckedSeq(seq)));
    let (end, ended) = tokio::sync::oneshot::channel();
    tokio::spawn(async move {
        let _ = end.send(receiving.await);
    });
    let until_end = acks.take_until(async move {
        // The end of the stream carries no status; the sender reopens it.
        if let Ok(Err(status)) = ended.await {
            tracing::debug!(%status, "a link from a peer ended");
        }
    });
    Box::pin(welcome.chain(until_end))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn next(replies: &mut Replies) -> link_reply::Kind {
        let reply = replies.next().await.expect("a reply").expect("no error");
        reply.kind.expect("a kind")
    }

    #[tokio::test]
    async fn a_new_stream_acknowledges_accepted_batches_and_not_merely_received_ones() {
        let progress = Arc::new(Progress::new());
        (1..=3).for_each(|seq| progress.batch_taken(seq));
        let receiving = std::future::pending();
        let welcome = v1::LinkWelcome {
            last_seq: 5,
            speaker: None,
        };
        let acked = progress.clone().acks();
        let mut replies = replies(welcome.clone(), acked, receiving);
        assert_eq!(next(&mut replies).await, link_reply::Kind::Welcome(welcome));
        assert_eq!(next(&mut replies).await, link_reply::Kind::AckedSeq(3));
        progress.batch_taken(5);
        progress.batch_taken(4);
        assert_eq!(next(&mut replies).await, link_reply::Kind::AckedSeq(5));
    }
}
