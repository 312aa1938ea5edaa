//! A plain subscription. The server neither waits nor repeats, so messages pass through a bounded buffer.

use super::{READ_BYTES, READ_WAIT, Translation};
use crate::link::Link;
use async_nats::{Message, Subscriber};
use futures::{StreamExt, future::BoxFuture};
use raftmq_connector_api::{Failure, Incoming, QoS, Source};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;

const BUFFER_BYTES: usize = 32 << 20;
/// The memory of a buffered message beside its bytes.
const MESSAGE_OVERHEAD_BYTES: usize = 256;

pub(super) struct Subscription {
    link: Link,
    translation: Translation,
    /// The permits bound it.
    buffer: mpsc::UnboundedReceiver<(Message, OwnedSemaphorePermit)>,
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
    let mut inbox = link.inbox().await?;
    link.round_trip(&mut inbox).await?;
    Ok(subscriber)
}

/// The library's own buffer has a limit only in messages.
async fn fill(
    mut subscriber: Subscriber,
    buffer: mpsc::UnboundedSender<(Message, OwnedSemaphorePermit)>,
    dropped: Arc<AtomicU64>,
) {
    let room = Arc::new(Semaphore::new(BUFFER_BYTES));
    while let Some(message) = subscriber.next().await {
        let bytes = (message.length + MESSAGE_OVERHEAD_BYTES).min(BUFFER_BYTES);
        match room.clone().try_acquire_many_owned(bytes as u32) {
            Ok(permit) => drop(buffer.send((message, permit))),
            Err(_) => _ = dropped.fetch_add(1, Relaxed),
        }
    }
}

impl Subscription {
    pub(super) fn new(link: Link, subscriber: Subscriber, translation: Translation) -> Self {
        let (sender, buffer) = mpsc::unbounded_channel();
        let filling = tokio::spawn(fill(subscriber, sender, link.dropped.clone())).abort_handle();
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
                if messages.len() < messages_max && bytes < READ_BYTES {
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
