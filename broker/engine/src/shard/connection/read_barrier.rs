//! Keeps a PUBLISH from overtaking a SUBSCRIBE that reached another shard first.
//!
//! On a busy machine, threads do not read their sockets in order of arrival. So a PUBLISH whose route is empty or not
//! cached waits until the other shards have read the bytes that they have already received. The packets of one read
//! wait only once, and all waiting connections of the shard share a round.

use super::PacketHandler;
use crate::{
    node::mailbox::{Mail, Mailbox},
    scheduler,
    session::{
        connection::ConnectionId,
        entries::{SessionKey, Sessions},
    },
    shard::ShardRef,
};
use std::{sync::Arc, time::Duration};
use tokio::sync::oneshot;

/// The longest wait for the other shards in one round.
const WAIT_MAX: Duration = Duration::from_millis(200);

/// Connections that wait for the other shards.
#[derive(Default)]
pub(crate) struct ReadBarrier {
    waiting: Vec<(SessionKey, ConnectionId)>,
    is_under_way: bool,
}

impl ReadBarrier {
    /// Adds a connection to the next round. Returns whether the caller must start the task that runs the rounds.
    #[must_use]
    fn join(&mut self, key: SessionKey, id: ConnectionId) -> bool {
        self.waiting.push((key, id));
        !std::mem::replace(&mut self.is_under_way, true)
    }

    /// The connections of the round that begins now. Without any, the task must end.
    fn next_round(&mut self) -> Vec<(SessionKey, ConnectionId)> {
        self.is_under_way = !self.waiting.is_empty();
        std::mem::take(&mut self.waiting)
    }

    /// Resumes the connections of a finished round, and returns the connections for the next round.
    pub fn finish_round(
        &mut self,
        waited: Vec<(SessionKey, ConnectionId)>,
        sessions: &mut Sessions,
    ) -> Vec<(SessionKey, ConnectionId)> {
        for (key, id) in waited {
            if let Some(connection) = sessions.connection_of(key, id) {
                connection.is_at_read_barrier = false;
                connection.has_passed_read_barrier = true;
                // The packets wait until the connection's task runs, and a CONNECT of the client may run before it.
                connection.has_yielded = true;
                connection.unpause();
            }
        }
        self.next_round()
    }
}

/// Whether the client's connection has packets that wait for the other shards, or for its next turn.
pub(crate) fn holds(sessions: &Sessions, client_id: &str) -> bool {
    let entry = sessions.of_client(client_id);
    let connection = entry.and_then(|entry| entry.connection.as_deref());
    connection.is_some_and(|connection| {
        connection.is_at_read_barrier || connection.has_yielded || connection.is_deferred
    })
}

impl PacketHandler<'_> {
    /// Pauses the connection until the other shards have read all bytes received so far.
    pub(crate) fn start_read_barrier(&mut self, key: SessionKey, id: ConnectionId) {
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        connection.paused = true;
        connection.is_at_read_barrier = true;
        if self.read_barrier.join(key, id) {
            self.deliverer().me.spawn(run_rounds);
        }
    }
}

/// Runs rounds until no connection waits. Each connection needs a round that began after its bytes were read.
async fn run_rounds(shard: ShardRef) {
    let mut waiting = shard.lock().read_barrier.next_round();
    while !waiting.is_empty() {
        let others: Vec<_> = {
            let shard = shard.lock();
            let mailboxes = shard.engine.mailboxes.iter().enumerate();
            let others = mailboxes.filter(|(index, _)| *index != shard.id.index());
            others.map(|(_, mailbox)| mailbox.clone()).collect()
        };
        let all = futures::future::join_all(others.iter().map(has_read));
        let _ = tokio::time::timeout(WAIT_MAX, all).await;
        let shard = &mut *shard.lock();
        waiting = shard
            .read_barrier
            .finish_round(waiting, &mut shard.sessions);
    }
}

/// Waits until a shard has read from all sockets that were readable at the time of the call.
async fn has_read(mailbox: &Arc<Mailbox>) {
    let (answer, answered) = oneshot::channel();
    mailbox.put(Mail::Run(Box::new(move |_: &ShardRef| {
        scheduler::spawn(async move {
            // A task that yields resumes after the runtime has polled the sockets, and after the tasks that read them.
            scheduler::yield_now().await;
            scheduler::yield_now().await;
            let _ = answer.send(());
        });
    })));
    let _ = answered.await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::keys;

    #[test]
    fn a_connection_needs_a_round_that_began_after_its_read() {
        let (mut barrier, [early, late], id) = (ReadBarrier::default(), keys(), ConnectionId(1));
        assert!(barrier.join(early, id));
        assert_eq!(barrier.next_round(), [(early, id)]);
        assert!(!barrier.join(late, id), "one task runs all rounds");
        assert_eq!(barrier.next_round(), [(late, id)]);
        assert!(barrier.next_round().is_empty());
        assert!(barrier.join(early, id));
    }
}
