//! Gets the replies to the commands of `POST /mqtt/request`.
//!
//! An internal client subscribes to each reply topic, so a reply comes like any other message, from any node. A node has
//! one such client for each [`Matching`], while requests need it.

mod listener;
mod topics;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_api::commands::{Reply, ReplyWait, WaitError};
use raftmq_engine::Engine;
use raftmq_mqtt::client_id::REPLY_LISTENER_PREFIX;
use std::{sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};
use topics::Waiter;

/// How long an answer waits until its topic is free again. It outlasts an election.
const RELEASE_TIME: Duration = Duration::from_secs(2);

/// How a reply finds its request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Matching {
    /// By its correlation data. The subscription stays for a while, which saves the next request a commit.
    ByCorrelation = 0,
    /// By its topic. The subscription lasts as long as the request, and so tells all nodes that the topic is taken.
    ByTopic = 1,
}

impl Matching {
    fn client_id(self, node: u64) -> String {
        let kind = match self {
            Matching::ByCorrelation => "replies",
            Matching::ByTopic => "sole-replies",
        };
        format!("{REPLY_LISTENER_PREFIX}{kind}-{node}")
    }
}

/// A message to the task of an internal client.
enum Order {
    Wait(String, Waiter),
    /// A request on this topic has ended. The sender is dropped when the topic is free.
    Release(String, Option<oneshot::Sender<()>>),
}

/// The internal clients of this node.
pub(super) struct Replies {
    engine: Arc<Engine>,
    /// By [`Matching`]. The API limits the waiting requests, and with them the orders.
    listeners: Mutex<[Option<mpsc::UnboundedSender<Order>>; 2]>,
}

/// One request's wait.
struct Wait {
    topic: String,
    matching: Matching,
    reply: oneshot::Receiver<Reply>,
    /// `None` once the topic is released.
    orders: Option<mpsc::UnboundedSender<Order>>,
}

impl Replies {
    pub fn new(engine: Arc<Engine>) -> Replies {
        Replies {
            engine,
            listeners: Mutex::default(),
        }
    }

    /// See [`raftmq_api::ReplicatedView::await_reply`].
    pub async fn begin(
        &self,
        topic: String,
        correlation: Option<Bytes>,
    ) -> Result<Box<dyn ReplyWait>, WaitError> {
        if !self.engine.lease.is_held() {
            let why = "it has no contact with the cluster";
            return Err(WaitError::Unavailable(why.to_owned()));
        }
        let matching = match correlation {
            Some(_) => Matching::ByCorrelation,
            None => Matching::ByTopic,
        };
        let mut wait = self.subscribe(matching, &topic, &correlation).await?;
        // An idle client may have ended just then.
        if wait.is_none() {
            wait = self.subscribe(matching, &topic, &correlation).await?;
        }
        let why = "its internal client is disconnected";
        let wait = wait.ok_or_else(|| WaitError::Unavailable(why.to_owned()))?;
        if matching == Matching::ByTopic && self.is_taken_elsewhere(&wait.topic) {
            Box::new(wait).end().await;
            return Err(WaitError::Busy);
        }
        Ok(Box::new(wait))
    }

    /// `None` if the client ends first.
    async fn subscribe(
        &self,
        matching: Matching,
        topic: &str,
        correlation: &Option<Bytes>,
    ) -> Result<Option<Wait>, WaitError> {
        let (subscribed, is_subscribed) = oneshot::channel();
        let (reply, replied) = oneshot::channel();
        let waiter = Waiter {
            correlation: correlation.clone(),
            subscribed: Some(subscribed),
            reply: Some(reply),
        };
        let wait = Wait {
            topic: topic.to_owned(),
            matching,
            reply: replied,
            orders: Some(self.send(matching, Order::Wait(topic.to_owned(), waiter))),
        };
        match is_subscribed.await {
            Ok(answer) => answer.map(|()| Some(wait)),
            Err(_) => Ok(None),
        }
    }

    /// Starts the client if it does not run. Returns the channel that has taken the order.
    fn send(&self, matching: Matching, mut order: Order) -> mpsc::UnboundedSender<Order> {
        let mut listeners = self.listeners.lock();
        let running = &mut listeners[matching as usize];
        if let Some(orders) = running {
            match orders.send(order) {
                Ok(()) => return orders.clone(),
                Err(returned) => order = returned.0,
            }
        }
        let (orders, ordered) = mpsc::unbounded_channel();
        _ = orders.send(order);
        tokio::spawn(listener::run(self.engine.clone(), matching, ordered));
        running.insert(orders).clone()
    }

    /// After its SUBACK, this node has all earlier subscriptions. So of two requests, at least the later one gives way.
    fn is_taken_elsewhere(&self, topic: &str) -> bool {
        let table = self.engine.store.table().read();
        let others = table
            .nodes()
            .filter(|(node, _)| node.0 != self.engine.node_id);
        let mut sessions =
            others.filter_map(|(node, _)| table.session(&Matching::ByTopic.client_id(node.0)));
        sessions.any(|session| session.is_subscribed(topic, None))
    }
}

impl Wait {
    fn release(&mut self, released: Option<oneshot::Sender<()>>) {
        self.reply.close();
        if let Some(orders) = self.orders.take() {
            // A client that has ended has no subscription.
            _ = orders.send(Order::Release(std::mem::take(&mut self.topic), released));
        }
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.release(None);
    }
}

impl ReplyWait for Wait {
    fn reply(&mut self) -> BoxFuture<'_, Option<Reply>> {
        Box::pin(async { (&mut self.reply).await.ok() })
    }

    fn end(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.matching == Matching::ByTopic {
                let (released, is_released) = oneshot::channel();
                self.release(Some(released));
                _ = tokio::time::timeout(RELEASE_TIME, is_released).await;
            }
        })
    }
}
