//! Hands the messages of this node to an operator who watches a topic filter, at the API of any node.

use super::{dry_run::receivers, retained};
use futures::stream;
use raftmq_api::{
    NodeError,
    node::{MessageFeed, MessagesReply, PublishProperties, WatchedMessage},
};
use raftmq_engine::{Engine, Watched};
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// Each watcher costs this node up to 2 MiB, and each matching message one copy.
pub(super) const WATCHERS_MAX: usize = 16;
/// The pause before each batch. With the size of a batch, it limits a watcher to 4 MiB a second from this node.
const PAUSE: Duration = Duration::from_millis(250);

/// A batch is taken only when the previous one has been passed on. So a slow watcher gets a thinner sample.
pub(super) async fn feed(
    engine: &Engine,
    places: &Arc<Semaphore>,
    filter: String,
) -> Result<MessageFeed, NodeError> {
    let place = places.clone().try_acquire_owned().map_err(|_| {
        NodeError::NotServing(format!(
            "{WATCHERS_MAX} pages or commands watch the messages already; close one of them"
        ))
    })?;
    let watch = engine.watch(filter).await;
    let batches = stream::unfold((watch, place), async |(watch, place)| {
        tokio::time::sleep(PAUSE).await;
        let (messages, skipped) = watch.take();
        let messages = messages.into_iter().map(row).collect();
        Some((Ok(MessagesReply { messages, skipped }), (watch, place)))
    });
    Ok(Box::pin(batches))
}

fn row(message: Watched) -> WatchedMessage {
    let properties = PublishProperties {
        expiry_seconds: message.expiry_seconds,
        ..retained::properties(&message.properties)
    };
    WatchedMessage {
        at_ms: message.at_ms,
        topic: message.topic,
        client_id: message.publisher,
        qos: message.qos.into(),
        retain: message.retain,
        payload: message.payload.into(),
        payload_bytes: message.payload_bytes as u64,
        properties: (properties != PublishProperties::default()).then_some(properties),
        replaced: message.replaced,
    }
}

/// The events of one trace. It takes the place of a watcher, because it costs as much.
pub(super) async fn trace(
    engine: &Arc<Engine>,
    watchers: &Arc<Semaphore>,
    terms: raftmq_engine::Terms,
) -> Result<raftmq_api::node::EventFeed, NodeError> {
    let full = |_| {
        NodeError::NotServing(format!(
            "{WATCHERS_MAX} watch or trace on this node already"
        ))
    };
    let place = watchers.clone().try_acquire_owned().map_err(full)?;
    let begun = raftmq_engine::Trace::begin(engine, terms).await;
    let trace = begun.map_err(|full| NodeError::NotServing(full.to_string()))?;
    Ok(Box::pin(futures::stream::unfold(
        (trace, place),
        async |(mut trace, place)| Some((Ok(trace.next(receivers).await?), (trace, place))),
    )))
}
