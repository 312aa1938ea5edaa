//! Takes the unsent events out of the queues of a stopping node, and puts them into those of a running one.

use super::{Listener, rule_settings::Method, rules::Target};
use bytes::Bytes;
use futures::future::BoxFuture;
use raftmq_plugin_api::EventQueue;
use raftmq_proto::v1::UnsentEvents;
use sha2::{Digest, Sha256};
use std::sync::atomic::Ordering::Relaxed;
use tokio::time::{Instant, timeout_at};

/// A piece takes no further event at this size. A request between nodes can have 4 MiB.
const PIECE_BYTES: usize = 1 << 20;

/// Names a target without its secrets. So a node sends only to the URLs of its own file.
fn digest(target: &Target) -> Bytes {
    let method = if target.method == Method::Get {
        "GET"
    } else {
        "POST"
    };
    Sha256::digest(format!("{method} {}", target.url))
        .to_vec()
        .into()
}

impl EventQueue for Listener {
    fn begin_stop(&self) {
        self.service.is_stopping.store(true, Relaxed);
    }

    fn take_unsent(&self, deadline: Instant) -> BoxFuture<'_, Vec<UnsentEvents>> {
        Box::pin(async move {
            let _ = timeout_at(deadline, self.service.sending().close()).await;
            let _ = timeout_at(deadline, self.service.inbox.all_finished()).await;
            let mut pieces = Vec::new();
            for outbox in self.service.take_outboxes() {
                let mut rest = outbox.unsent().into_iter().peekable();
                while rest.peek().is_some() {
                    let mut events = Vec::new();
                    let mut bytes = 0;
                    while let Some(event) = rest.next_if(|_| bytes < PIECE_BYTES) {
                        bytes += event.body.len();
                        events.push(event);
                    }
                    let target = digest(&outbox.target);
                    pieces.push(UnsentEvents { target, events });
                }
            }
            pieces
        })
    }

    fn adopt(&self, unsent: &UnsentEvents) -> Result<(), &'static str> {
        let target = self
            .rules
            .targets()
            .find(|target| digest(target) == unsent.target);
        self.service
            .adopt(target.ok_or("no rule has their URL")?, &unsent.events)
    }
}
