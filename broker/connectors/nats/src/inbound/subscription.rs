//! A plain subscription. The server neither waits nor repeats, so messages pass through a bounded buffer.

use super::{READ_WAIT, Translation, read_bytes};
use crate::link::Link;
use async_nats::{Message, Subscriber};
use futures::{StreamExt, future::BoxFuture};
use raftmq_connector_api::{Account, Failure, Holding, Incoming, QoS, Room, Source};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

/// The size of the buffer, or less on a node with little room. It always takes one message.
const BUFFER_BYTES_MAX: usize = 32 << 20;
/// The memory of a buffered message beside its bytes.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

/// A message, with its bytes in the account of the buffer and in that of the node.
type Buffered = (Message, [Holding; 2]);

pub(super) struct Subscription {
    link: Link,
    translation: Translation,
    /// [`fill`] bounds it.
    buffer: mpsc::UnboundedReceiver<Buffered>,
    filling: AbortHandle,
}

/// Returns when the server has accepted the subscription.
pub(super) async fn subscribe(
    link: &mut Link,
    subject: &str,
    queue_group: Option<String>,
) -> Result<Subscriber, Failure> {
    let subscriber = match queue_group {
        Some(group) => link.client.queue_subscribe(subject.to_owned(), group).await,
        None => link.client.subscribe(subject.to_owned()).await,
    };
    let subscriber = subscriber.map_err(|error| link.broken(&error))?;
    link.round_trip().await?;
    Ok(subscriber)
}

/// The library's own buffer has a limit only in messages.
async fn fill(
    mut subscriber: Subscriber,
    buffer: mpsc::UnboundedSender<Buffered>,
    dropped: Arc<AtomicU64>,
    room: Room,
) {
    let buffered = Arc::new(Account::new(0));
    while let Some(message) = subscriber.next().await {
        let (bytes, used) = (
            message.length + MESSAGE_OVERHEAD_BYTES,
            buffered.used_bytes() as usize,
        );
        let most = BUFFER_BYTES_MAX.min(room.own_bytes().saturating_sub(room.batch_bytes()));
        if used > 0 && used + bytes > most {
            dropped.fetch_add(1, Relaxed);
            continue;
        }
        let mut own = buffered.holding();
        own.set(bytes as u64);
        drop(buffer.send((message, [own, room.hold(bytes)])));
    }
}

impl Subscription {
    pub(super) fn new(link: Link, subscriber: Subscriber, translation: Translation) -> Self {
        let (sender, buffer) = mpsc::unbounded_channel();
        let filling = tokio::spawn(fill(
            subscriber,
            sender,
            link.dropped.clone(),
            link.room.clone(),
        ))
        .abort_handle();
        Self {
            link,
            translation,
            buffer,
            filling,
        }
    }

    /// A dead letter that reports the dropped messages. It reaches doctor and alerts, and keeps the subscription open.
    fn loss(&self) -> Option<Incoming> {
        let count = self.link.dropped.swap(0, Relaxed);
        (count > 0).then(|| Incoming {
            id: String::new(),
            topic: String::new(),
            fault: Some(format!(
                "{count} messages came too fast for a plain subscription, and are lost"
            )),
            payload: bytes::Bytes::new(),
            qos: QoS::AtMostOnce,
            retain: false,
            expiry_seconds: None,
            user_properties: Vec::new(),
        })
    }
}

impl Source for Subscription {
    fn read(&mut self, messages_max: usize) -> BoxFuture<'_, Result<Vec<Incoming>, Failure>> {
        Box::pin(async move {
            // The buffer is emptied before a failure ends the subscription.
            let mut next = match self.buffer.try_recv() {
                Ok(first) => Some(first),
                Err(_) => {
                    let waiting = tokio::time::timeout(READ_WAIT, self.buffer.recv());
                    self.link.guard(waiting).await?.ok().flatten()
                }
            };
            let (mut messages, mut bytes) = (Vec::from_iter(self.loss()), 0);
            while let Some((message, _room)) = next.take() {
                bytes += message.length;
                messages.extend(self.translation.of(message, None));
                if messages.len() < messages_max && bytes < read_bytes(&self.link) {
                    next = self.buffer.try_recv().ok();
                }
            }
            Ok(messages)
        })
    }

    fn commit(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    fn waiting(&self) -> Option<u64> {
        Some(self.buffer.len() as u64)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.filling.abort();
    }
}
